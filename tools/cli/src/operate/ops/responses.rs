//! The server's responses about its groups and members. A missing key is an error.

use std::collections::BTreeMap;

use serde::Deserialize;

/// The part of `/ops/status` that describes the cluster. A starting node lacks it.
#[derive(Debug, Deserialize)]
pub(super) struct ClusterStatus {
    pub(super) node: String,
    pub(super) num_groups: u64,
    pub(super) write_nodes: Vec<String>,
    pub(super) write_replication_factor: usize,
    pub(super) observer: Observer,
}

#[derive(Debug, Deserialize)]
pub(super) struct Observer {
    pub(super) visible_nodes: Vec<String>,
    pub(super) node_statuses: BTreeMap<String, String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Group {
    pub(crate) leader: Option<String>,
    pub(crate) preferred: Option<String>,
    /// The nodes that should hold the group.
    pub(crate) replicas: Vec<String>,
    /// Only a leader reports them.
    pub(crate) voters: Vec<String>,
}

#[derive(Debug, Deserialize)]
pub(crate) struct Members {
    pub(super) members: Vec<Member>,
    pub(super) preferred: Vec<Preference>,
    pub(super) groups_moving: u64,
    pub(super) groups_without_leader: u64,
    pub(super) settled: bool,
}

#[derive(Debug, Deserialize)]
pub(super) struct Member {
    pub(super) node: String,
    pub(super) address: Option<String>,
    pub(super) zone: Option<String>,
    pub(super) status: String,
    pub(super) data: bool,
    pub(super) groups: u64,
    pub(super) leads: u64,
    pub(super) learning: u64,
    pub(super) leaving: u64,
}

#[derive(Debug, Deserialize)]
pub(super) struct Preference {
    pub(super) group: u32,
    pub(super) node: String,
    pub(super) leader: Option<String>,
}
