//! The identities of a cluster's nodes, and which of them hold a group. Only computation: every
//! node that knows the same names gets the same result.

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{GroupId, hash};

/// The oldest and the newest peer protocol that this program speaks.
pub const PEER_PROTOCOLS: (u16, u16) = (7, 7);

/// The lower half of the id of a cluster that serves no clients until the order `open`. The id is
/// the one fact that every node stores before it runs, and that nodes of 0.7.0 pass on unchanged.
const BEGINS_CLOSED: u64 = 0xc105_ed08;
const LOWER_HALF: u64 = 0xffff_ffff;

/// Turns a random number into the id of a cluster that begins closed.
pub fn closed_cluster_id(random: u64) -> u64 {
    (random & !LOWER_HALF) | BEGINS_CLOSED
}

pub fn begins_closed(cluster: u64) -> bool {
    cluster & LOWER_HALF == BEGINS_CLOSED
}

/// A node's name in the configuration: unique in its cluster, and the same after every restart.
/// Never empty.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeName(Box<str>);

impl NodeName {
    /// Wraps a non-empty name; `None` if it is empty.
    pub fn new(name: impl Into<Box<str>>) -> Option<NodeName> {
        let name = name.into();
        if name.is_empty() { None } else { Some(NodeName(name)) }
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// The name's 32-bit tag.
    pub fn tag(&self) -> NameTag {
        name_tag(&self.0)
    }
}

impl fmt::Display for NodeName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A 32-bit hash of a node's name, never 0. The configuration refuses two names in one cluster that
/// have the same tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NameTag(pub u32);

/// The tag of a name. The placement of every group depends on it, so it must never change.
pub fn name_tag(name: &str) -> NameTag {
    let folded = hash(name.as_bytes());
    let tag = u32::try_from((folded ^ (folded >> 32)) & u64::from(u32::MAX)).expect("32 bits");
    NameTag(tag.max(1))
}

/// A member of Raft groups: a node with one particular data directory. A node that lost its disk
/// returns under its old name but as another member. It has forgotten its votes and its log, so it
/// must not count as the member that gave them.
#[derive(
    Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash,
)]
pub struct MemberId(pub u64);

impl MemberId {
    /// The member id for a data directory: the tag of the node's name, and a random number that is
    /// created with the directory.
    pub fn new(tag: NameTag, incarnation: u32) -> MemberId {
        MemberId(u64::from(tag.0) << 32 | u64::from(incarnation))
    }

    /// The tag of its node's name.
    pub fn tag(self) -> NameTag {
        NameTag(u32::try_from(self.0 >> 32).expect("the upper half"))
    }
}

impl fmt::Display for MemberId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A 32-bit hash of a zone's name.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ZoneTag(pub u32);

impl ZoneTag {
    /// The tag of a name. The placement of groups depends on it, so it must never change.
    pub fn of(zone: &str) -> ZoneTag {
        ZoneTag(name_tag(zone).0)
    }
}

/// A node that should hold data.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataNode {
    pub name: NameTag,
    /// Where it stands: nodes of one zone may fail together. A node without a zone shares it with
    /// no other.
    pub zone: Option<ZoneTag>,
}

impl From<NameTag> for DataNode {
    fn from(name: NameTag) -> DataNode {
        DataNode { name, zone: None }
    }
}

/// The nodes that hold a group, the preferred leader first. Rendezvous hashing selects them, so a
/// node that joins or leaves moves few groups between two others, and none where there are no
/// zones. They stand in as many zones as possible. At most `factor`; fewer if there are fewer
/// nodes.
pub fn replicas<N: Copy + Into<DataNode>>(
    group: GroupId,
    nodes: &[N],
    factor: u32,
) -> Vec<NameTag> {
    let nodes: Vec<DataNode> = nodes.iter().map(|&node| node.into()).collect();
    choose(group, &nodes, usize::try_from(factor).expect("a number of 32 bits"))
}

/// Few of many nodes are taken, for thousands of groups at a start. So the nodes are not sorted.
fn choose(group: GroupId, nodes: &[DataNode], factor: usize) -> Vec<NameTag> {
    let scores: Vec<u64> = nodes.iter().map(|node| score(group, node.name)).collect();
    let mut chosen = Vec::with_capacity(factor.min(nodes.len()));
    // Each round takes one node of each zone.
    let mut zones = Vec::new();
    while chosen.len() < factor {
        let (mut best, mut least) = (None, u64::MAX);
        for (&score, &node) in scores.iter().zip(nodes) {
            if score <= least
                && best.is_none_or(|best| (score, node) < (least, best))
                && node.zone.is_none_or(|zone| !zones.contains(&zone))
                && !chosen.contains(&node.name)
            {
                (best, least) = (Some(node), score);
            }
        }
        match best {
            Some(node) => {
                chosen.push(node.name);
                zones.extend(node.zone);
            }
            None if zones.is_empty() => break,
            None => zones.clear(),
        }
    }
    chosen
}

fn score(group: GroupId, node: NameTag) -> u64 {
    let mut bytes = [0; 8];
    bytes[..4].copy_from_slice(&group.0.to_le_bytes());
    bytes[4..].copy_from_slice(&node.0.to_le_bytes());
    hash(&bytes)
}
