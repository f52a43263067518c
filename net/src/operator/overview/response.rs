//! The response of `/ops/overview`. A starting node omits fields. They are sorted by name, as their
//! keys always were.

use std::sync::LazyLock;

use serde::{Deserialize, Serialize};

use super::node_report::{NodeReport, ReceivedReport};

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Overview {
    pub archives: Vec<ArchiveRow>,
    pub causes: Vec<CauseRow>,
    pub deletions_pending: u64,
    pub groups_doubling: bool,
    pub groups_lost_with_a_zone: usize,
    /// Includes the groups without a leader.
    pub groups_moving: usize,
    pub groups_without_leader: usize,
    /// The leader of each group.
    pub leaders: Vec<Option<String>>,
    pub node: String,
    pub nodes: Vec<NodeRow>,
    pub problems: Vec<String>,
    pub verdict: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeRow {
    pub address: Option<String>,
    /// Whether the node should hold data.
    pub data: bool,
    pub groups: u32,
    pub lag_entries: u64,
    pub leads: u32,
    pub node: String,
    pub other_auth_mode: bool,
    pub report: Option<ReceivedReport>,
    pub state: String,
    pub zone: Option<String>,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveRow {
    pub advice: Option<String>,
    pub is_claiming: bool,
    pub is_own_cluster: bool,
    pub layout: Option<String>,
    pub other_owner: Option<String>,
    /// The backlog of all nodes; `None` while one of them has not counted its own.
    pub pending_events: Option<u64>,
    pub pending_sessions: Option<u64>,
    pub place: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct CauseRow {
    pub cause: String,
    pub problem: String,
    pub verdict: String,
}

impl NodeRow {
    pub fn is_reachable(&self) -> bool {
        !matches!(self.state.as_str(), "suspect" | "lost" | "elsewhere")
    }

    /// The node's report; an empty one if it has sent none.
    pub fn report(&self) -> &NodeReport {
        static EMPTY: LazyLock<NodeReport> = LazyLock::new(NodeReport::default);
        self.report.as_ref().map_or(&EMPTY, |report| &report.fields)
    }
}
