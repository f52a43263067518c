//! How a cluster begins. Nodes whose data directories belong to no cluster report this to each
//! other. Once all nodes that are to hold data are reachable, the one with the lowest name decides
//! how the cluster begins, makes the decision durable and only then sends it to the others. A node
//! that learns of an existing cluster joins it.
//!
//! Why two clusters cannot begin: only the node with the lowest name founds one, and only when
//! every other node that is to hold data reports that it belongs to no cluster and has the same
//! list of nodes in its configuration. A node that lost its disk, even the one with the lowest
//! name, finds other nodes that belong to the cluster, or waits.
//!
//! This file contains the rules; it does no IO.

use std::collections::{BTreeMap, BTreeSet};

use model::cluster::{MemberId, NodeName};
use model::config::ClusterConfig;
use node::{FOUNDERS_MAX, Founding};
use shard::Take;

/// The state that nodes report to each other during bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum BootstrapState {
    /// The node belongs to no cluster.
    Empty {
        /// The cluster that it would found or join; see [`plan`].
        plan: u64,
    },
    /// The node belongs to this cluster.
    Founded(Founding),
}

impl BootstrapState {
    /// Encodes the body of a `State` frame.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut body = Vec::new();
        match self {
            BootstrapState::Empty { plan } => {
                body.push(0);
                body.extend_from_slice(&plan.to_le_bytes());
            }
            BootstrapState::Founded(Founding { cluster, groups, factor, members, names }) => {
                body.push(if names.is_empty() { 1 } else { 2 });
                body.extend_from_slice(&cluster.to_le_bytes());
                body.extend_from_slice(&groups.to_le_bytes());
                body.extend_from_slice(&factor.to_le_bytes());
                let count = u16::try_from(members.len()).expect("founders are few");
                body.extend_from_slice(&count.to_le_bytes());
                members.iter().for_each(|member| body.extend_from_slice(&member.0.to_le_bytes()));
                for name in names {
                    let name = name.as_str().as_bytes();
                    let length = u16::try_from(name.len()).expect("names are short");
                    body.extend_from_slice(&length.to_le_bytes());
                    body.extend_from_slice(name);
                }
            }
        }
        body
    }

    /// Decodes such a body; `None` if it is invalid.
    pub(crate) fn decode(body: &[u8]) -> Option<BootstrapState> {
        let mut rest = Take(body);
        let state = match rest.take(1)? {
            [0] => BootstrapState::Empty { plan: rest.u64()? },
            [form @ (1 | 2)] => {
                let (cluster, groups, factor) = (rest.u64()?, rest.u32()?, rest.u32()?);
                let count = usize::from(rest.u16()?);
                if FOUNDERS_MAX < count {
                    return None;
                }
                let members: Option<Vec<MemberId>> =
                    (0..count).map(|_| rest.u64().map(MemberId)).collect();
                let mut names = Vec::new();
                for _ in 0..if *form == 2 { count } else { 0 } {
                    let length = rest.u16()?;
                    let name = std::str::from_utf8(rest.take(usize::from(length))?).ok()?;
                    names.push(NodeName::new(name)?);
                }
                let founding = Founding { cluster, groups, factor, members: members?, names };
                BootstrapState::Founded(founding.is_sound().then_some(founding)?)
            }
            _ => return None,
        };
        rest.0.is_empty().then_some(state)
    }
}

/// A number that is equal on two nodes if they would found the same cluster.
pub(crate) fn plan(cluster: &ClusterConfig, groups: u32) -> u64 {
    plan_of(&cluster.write, groups, cluster.factor)
}

/// The same for a list of nodes, whose order counts, a number of groups and a replication factor.
pub(crate) fn plan_of(nodes: &[NodeName], groups: u32, factor: u32) -> u64 {
    let mut hasher = blake3::Hasher::new();
    hasher.update(&groups.to_le_bytes());
    hasher.update(&factor.to_le_bytes());
    for name in nodes {
        hasher.update(&(name.as_str().len() as u64).to_le_bytes());
        hasher.update(name.as_str().as_bytes());
    }
    let digest = hasher.finalize();
    u64::from_le_bytes(*digest.as_bytes().first_chunk().expect("a digest has 32 bytes"))
}

/// What another node reported, or why there is no report.
pub(crate) type Heard = Result<(MemberId, BootstrapState), String>;

/// What a node without a cluster does next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Step {
    Join(Founding),
    /// Found a cluster with these members, in ascending order.
    Found(Vec<MemberId>),
    Wait(String),
}

/// Decides what a node without a cluster does, from what other nodes report. Nodes that it cannot
/// reach are missing in `heard`, or there with the reason.
pub(crate) fn decide(
    cluster: &ClusterConfig,
    own: MemberId,
    plan: u64,
    heard: &BTreeMap<NodeName, Heard>,
) -> Step {
    if let Some(step) = join(heard) {
        return step;
    }
    let lowest = cluster.write.first().expect("some node holds data");
    if *lowest != cluster.own {
        let why = match heard.get(lowest) {
            Some(Err(why)) => format!(": {why}"),
            None => ": it was not reached yet".to_owned(),
            Some(Ok((_, BootstrapState::Empty { plan: other }))) if *other != plan => {
                format!(": {OTHER}")
            }
            Some(Ok(_)) => String::new(),
        };
        return Step::Wait(format!("{lowest} is to found the cluster{why}"));
    }
    let mut members = BTreeSet::from([own]);
    let mut missing = Vec::new();
    for name in cluster.write.iter().filter(|name| **name != cluster.own) {
        match heard.get(name) {
            Some(Ok((member, BootstrapState::Empty { plan: other }))) if *other == plan => {
                members.insert(*member);
            }
            Some(Ok(_)) => missing.push(format!("{name} ({OTHER})")),
            Some(Err(why)) => missing.push(format!("{name} ({why})")),
            None => missing.push(format!("{name} (not reached yet)")),
        }
    }
    if missing.is_empty() {
        assert!(members.len() == cluster.write.len(), "each node is another member");
        return Step::Found(members.into_iter().collect());
    }
    Step::Wait(format!("a cluster is founded when all are there; missing: {}", missing.join(", ")))
}

/// Joins an existing cluster that another node reports; `None` if there is none.
pub(crate) fn join(heard: &BTreeMap<NodeName, Heard>) -> Option<Step> {
    let founded = |(name, heard): (&NodeName, &Heard)| match heard {
        Ok((_, BootstrapState::Founded(founding))) => Some((name.clone(), founding.clone())),
        Ok((_, BootstrapState::Empty { .. })) | Err(_) => None,
    };
    let founded: Vec<(NodeName, Founding)> = heard.iter().filter_map(founded).collect();
    let (first, founding) = founded.first()?;
    Some(match founded.iter().find(|(_, other)| other != founding) {
        None => Step::Join(founding.clone()),
        Some((other, _)) => Step::Wait(format!("{first} and {other} belong to different clusters")),
    })
}

/// Whether one of several nodes belongs to a cluster; if that is not known yet, why.
pub(crate) fn find_cluster(
    cluster: u64,
    nodes: &BTreeSet<NodeName>,
    heard: &BTreeMap<NodeName, Heard>,
) -> Result<bool, String> {
    let belongs = |heard: &Heard| matches!(heard, Ok((_, BootstrapState::Founded(it))) if it.cluster == cluster);
    if heard.values().any(belongs) {
        return Ok(true);
    }
    let silent = nodes.iter().filter_map(|name| match heard.get(name) {
        Some(Ok(_)) => None,
        Some(Err(why)) => Some(format!("{name} ({why})")),
        None => Some(format!("{name} (not reached yet)")),
    });
    let silent: Vec<String> = silent.collect();
    if silent.is_empty() {
        return Ok(false);
    }
    Err(format!(
        "this data directory is a backup, and nodes that may have gone on without it do not answer: {}",
        silent.join(", ")
    ))
}

const OTHER: &str = "it is configured with other nodes that hold data, or other numbers of groups or \
                     copies";
