//! The node's cluster membership: which cluster its directory belongs to, and the configuration of
//! shards and connections that follows from it.

use std::time::SystemTime;

use model::cluster::MemberId;
use model::config::{
    Adapter, AuthMode, CLUSTER_NODES, DNS_CLUSTER_QUERY, ServeConfig, WRITE_NODE_IDS,
};
use model::error::Fatal;
use model::intent::Intent;
use net::{Credentials, Links, NewNode, PeerConfig, Startup};
use node::storage::data_dir::provenance::Provenance;
use node::{DataDir, Founding, Manifest, StartProgress};
use shard::NodeId;
use shard::cluster::Cluster;
use shard::timing::Timing;

use crate::copied;
use crate::failure::Failure;

#[derive(Debug)]
pub(crate) struct Membership {
    founding: Founding,
    member: MemberId,
    made_at: u64,
    started_at: u64,
    startup: Startup,
    credentials: Option<Credentials>,
    /// What the directory was before the operator said as which member the node goes on.
    provenance: Provenance,
}

/// Finds the cluster that the directory belongs to. A new directory joins the cluster that other
/// nodes know, or founds one, and waits for that; `progress` shows it. If the configuration does
/// not name the data nodes, it is completed.
///
/// # Errors
/// If the peer port cannot be opened, the directory cannot be written, or the certificates for
/// other nodes are unusable.
pub(crate) fn join(
    data_dir: &mut DataDir,
    config: &mut ServeConfig,
    progress: &StartProgress,
) -> Result<Membership, Failure> {
    let credentials = Credentials::load(&config.cluster).map_err(Failure::failed)?;
    // A clock before 1970 counts as 1970.
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    let started_at = u64::try_from(now.as_micros()).expect("five hundred thousand years");
    if config.cluster.is_alone() {
        tracing::info!(
            "{} names no other node: this node runs alone, with the only copy of its events",
            CLUSTER_NODES.name
        );
    }
    let new_node = |manifest: &Manifest| NewNode {
        cluster: config.cluster.clone(),
        groups: manifest.placement.groups(),
        configured_groups: config.groups,
        has_archive: config.archive.adapter != Adapter::None,
        member: manifest.member(),
        made_at: manifest.made_at,
        started_at,
        credentials: credentials.clone(),
        progress: progress.clone(),
    };
    let before = new_node(data_dir.manifest());
    let provenance = copied::settle(data_dir, before)?;
    let new_node = new_node(data_dir.manifest());
    let (member, made_at) = (new_node.member, new_node.made_at);
    let (founding, startup) = match data_dir.manifest().founding.clone() {
        Some(founding) => (founding, Startup::Restart),
        None => {
            let founding = net::meet(&new_node).map_err(Failure::failed)?;
            data_dir.join(founding.clone())?;
            let began = founding.members.contains(&member);
            (founding, if began { Startup::Founding } else { Startup::Joining })
        }
    };
    if config.cluster.discovery.as_ref().is_some_and(|discovery| discovery.founds) {
        if founding.names.is_empty() {
            let (write, query) = (WRITE_NODE_IDS.name, DNS_CLUSTER_QUERY.name);
            let text = format!(
                "the cluster was not founded with {query} alone; set {write} to its original value"
            );
            return Err(Failure::new(Fatal::Configuration, text));
        }
        config.cluster = config.cluster.clone().begun_with(&founding.names);
    }
    tracing::info!(
        node = %config.cluster.own,
        %member,
        cluster = format!("{:016x}", founding.cluster),
        founder = founding.members.contains(&member),
        startup = startup.name(),
        tls = credentials.is_some(),
        "joined the cluster"
    );
    Ok(Membership { founding, member, made_at, started_at, startup, credentials, provenance })
}

impl Membership {
    /// The random number that all nodes of the cluster share.
    pub(crate) fn cluster(&self) -> u64 {
        self.founding.cluster
    }

    pub(crate) fn credentials(&self) -> Option<Credentials> {
        self.credentials.clone()
    }

    pub(crate) fn startup(&self) -> Startup {
        self.startup
    }

    /// What the directory is to other nodes: the original, unless they may have more of its data.
    pub(crate) fn provenance(&self) -> Provenance {
        self.provenance
    }

    /// The configuration of the shards, with the operators' last known orders.
    pub(crate) fn for_shards(&self, config: &ServeConfig, intent: &Intent) -> Cluster {
        Cluster {
            own: NodeId(self.member.0),
            founders: self.founding.members.iter().map(|member| NodeId(member.0)).collect(),
            founding_factor: self.founding.factor,
            write: intent.data_nodes(&config.cluster.write),
            factor: config.cluster.factor,
            timing: Timing::default(),
            is_copy: self.provenance == Provenance::Moved,
        }
    }

    /// Continues as the member of a directory that was emptied.
    pub(crate) fn rejoin(&mut self, manifest: &Manifest) {
        (self.member, self.made_at) = (manifest.member(), manifest.made_at);
        self.startup = Startup::Joining;
    }

    /// The connections to other nodes, if there are any.
    pub(crate) fn links(&self, config: &ServeConfig) -> Option<Links> {
        Links::new(PeerConfig {
            cluster: config.cluster.clone(),
            founding: self.founding.clone(),
            member: self.member,
            made_at: self.made_at,
            started_at: self.started_at,
            credentials: self.credentials.clone(),
            asks_for_tokens: config.auth != AuthMode::None,
        })
    }
}
