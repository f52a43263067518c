//! A node's report about itself. Nodes and commands of other versions read it, so each field may be
//! absent. They are sorted by name, as their keys always were.

use std::collections::BTreeMap;

use model::json::{Json, JsonBuf};
use serde::{Deserialize, Deserializer, Serialize};

use crate::operator::archive::ArchiveReport;

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct NodeReport {
    /// Warnings about settings. Only nodes before 0.8.0 have any.
    pub advice: Vec<String>,
    /// `Some(None)` for a node without an archive; `None` if the node does not say.
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub archive: Option<Option<ArchiveReport>>,
    pub avoided_nodes: Vec<String>,
    /// What only the backups in the data directory keep on the disk.
    pub backup_exclusive_bytes: u64,
    pub backup_shared_bytes: u64,
    pub broken_links: Vec<String>,
    pub chunks_repacked: u64,
    pub chunks_to_repack: u64,
    /// By how much a wrong clock is ahead, or behind if negative.
    pub clock_error_seconds: Option<i64>,
    pub core_loads: Vec<CoreLoad>,
    /// How the threads are pinned.
    pub cores: Option<String>,
    pub cores_for_groups: Option<usize>,
    /// Its crashes in a row, while it is on probation for them; else 0.
    pub crashes: u32,
    pub damaged_chunk: Option<String>,
    pub damaged_table: Option<String>,
    /// The parts of `deletions_pending`, for the groups that have some.
    pub deletions_by_group: Vec<(u32, usize)>,
    pub deletions_pending: u64,
    /// The data nodes whose clocks differ from this node's.
    pub differing_clocks: Vec<String>,
    pub disk_bytes: u64,
    pub disk_free_bytes: u64,
    pub disk_free_inodes: Option<u64>,
    pub disk_is_filled_by_design: bool,
    /// Whether the node takes no appends for lack of space.
    pub disk_is_full: bool,
    pub disk_used_bytes: u64,
    pub divided: bool,
    pub erasure_obstacle: Option<String>,
    pub groups_hosted: u32,
    pub groups_not_ready: u64,
    pub io: Option<String>,
    pub memory_bytes: u64,
    pub minutes: Option<JsonBuf>,
    /// Whether the disk lacks space for anything, be it only the copy of one group.
    pub no_space: bool,
    /// The cause of each notice.
    pub notice_causes: Vec<String>,
    pub notices: Vec<String>,
    /// Why the node is not ready. `Some(None)` if it is ready; `None` if it does not say.
    #[serde(deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub reason: Option<Option<String>>,
    /// This node, if it has `crashes`. A node of 0.7.0 lists others here, by a guess.
    pub restarting_nodes: Vec<String>,
    pub session_store_percent: u64,
    pub sessions: u64,
    pub sickness: Option<String>,
    pub signing_key: Option<String>,
    pub slow: bool,
    pub snapshot_failure: Option<String>,
    /// Warnings about moves, doublings and drains.
    pub stalled_changes: Vec<String>,
    pub start: Option<StartReport>,
    /// `backup` or `copy`, until the node is up to date.
    pub started_on: Option<String>,
    pub tails: u64,
    pub ten_seconds: Option<JsonBuf>,
    pub unhealable_group: Option<u32>,
    pub unrepaired_session: Option<String>,
    pub uptime_ms: u128,
    pub uptime_seconds: Option<u64>,
    pub version: Option<String>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct StartReport {
    pub percent: u64,
    pub step: String,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct CoreLoad {
    pub cpu_ms: Option<u64>,
    pub leads: u64,
    pub sessions: u64,
    pub slow: bool,
    pub tails: u64,
}

/// A report as its node has sent it. It is written unchanged, with the keys of newer versions.
#[derive(Debug, Clone, Serialize)]
#[serde(transparent)]
pub struct ReceivedReport {
    json: JsonBuf,
    #[serde(skip)]
    pub(crate) fields: NodeReport,
    /// The keys whose values this version cannot read. Their fields have the defaults.
    #[serde(skip)]
    pub(crate) unreadable: Vec<String>,
}

impl NodeReport {
    pub fn archive(&self) -> Option<&ArchiveReport> {
        self.archive.as_ref()?.as_ref()
    }

    pub fn reason(&self) -> Option<&str> {
        self.reason.as_ref()?.as_deref()
    }
}

impl ReceivedReport {
    pub(crate) fn parse(json: &[u8]) -> ReceivedReport {
        ReceivedReport::of_json(Json::parse(json).unwrap_or_default().into())
    }

    /// Reads each key by itself, so that an unreadable one hides no other problem.
    fn of_json(json: JsonBuf) -> ReceivedReport {
        let read = |members: &[(&str, Json<'_>)]| -> serde_json::Result<NodeReport> {
            let object = JsonBuf::of(&BTreeMap::from_iter(members.iter().copied()));
            serde_json::from_str(object.text())
        };
        let Some(members) = json.as_json().as_object() else {
            let unreadable = vec!["any key".to_owned()];
            return ReceivedReport { json, fields: NodeReport::default(), unreadable };
        };

        let members = members.iter().map(|(key, value)| (&**key, *value));
        let (readable, rest): (Vec<_>, Vec<_>) = members.partition(|one| read(&[*one]).is_ok());
        let fields = read(&readable).expect("each member is readable, and occurs once");
        let unreadable = rest.iter().map(|(key, _)| format!("`{key}`")).collect();
        ReceivedReport { json, fields, unreadable }
    }
}

impl From<NodeReport> for ReceivedReport {
    fn from(report: NodeReport) -> ReceivedReport {
        ReceivedReport::of_json(JsonBuf::of(&report))
    }
}

impl<'de> Deserialize<'de> for ReceivedReport {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<ReceivedReport, D::Error> {
        JsonBuf::deserialize(deserializer).map(ReceivedReport::of_json)
    }
}

/// Tells `null` from an absent key.
fn present<'de, T: Deserialize<'de>, D: Deserializer<'de>>(json: D) -> Result<Option<T>, D::Error> {
    T::deserialize(json).map(Some)
}
