//! The state of the archive for operators: which archive it is, how far it lags behind, what it
//! waits for, and which sessions it refuses.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::archived::Ownership;
use model::health::Cause;
use model::ids::{ArchiveId, SessionId};
use model::json::JsonBuf;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::overview::response::{ArchiveRow, NodeRow};

/// The most refused sessions that are listed by id; the others are counted.
const NAMED_MAX: usize = 10;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveState {
    /// Its type and location, without credentials.
    pub place: String,
    /// Its id, once it was reached.
    pub id: Option<ArchiveId>,
    /// The archive that the node may evict to, once it knows one.
    pub trusted: Option<ArchiveId>,
    /// The name of its layout, once that is known.
    pub layout: Option<&'static str>,
    /// The id by which the archive knows this cluster.
    pub cluster: u64,
    pub ownership: Ownership,
    /// How the archive knows this node and its directory. `archive take-over` needs it.
    pub holder: Value,
    /// Some sessions of a former owner or a predecessor that this cluster has not restored.
    pub unrestored: Vec<SessionId>,
    /// Why it cannot be used; `None` if it can.
    pub error: Option<String>,
    /// Why the last step of an erasure in it has failed.
    pub erase_error: Option<String>,
    /// What operators should change, although it works.
    pub advice: Option<String>,
    /// How long the error has lasted.
    pub lasts: Duration,
    /// Whether the last events of each session are archived only when an object is complete,
    /// because the store cannot replace an object safely.
    pub takes_whole_objects: bool,
    /// The backlog of the sessions that this node leads; `None` before it was counted.
    pub pending: Option<ArchiveBacklog>,
    /// Sessions that are not archived, because the archive has different events for them.
    pub refused: Vec<SessionId>,
}

/// What is not archived yet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ArchiveBacklog {
    pub sessions: u64,
    /// The number of new events.
    pub events: u64,
}

/// An [`ArchiveState`] in a node's report. Fields are sorted by name, and only ever added.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ArchiveReport {
    pub advice: Option<String>,
    pub cluster: Option<String>,
    pub error: Option<String>,
    pub holder: Option<JsonBuf>,
    pub id: Option<String>,
    pub is_rejected_copy: bool,
    pub lasts_seconds: u64,
    pub layout: Option<String>,
    pub owner: Option<String>,
    pub ownership: ArchiveOwnership,
    pub pending_events: Option<u64>,
    pub pending_sessions: Option<u64>,
    pub place: String,
    /// The first of the `refused_sessions`.
    pub refused: Vec<String>,
    pub refused_sessions: usize,
    pub takes_whole_objects: bool,
    pub trusted: Option<String>,
    pub unrestored: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ArchiveOwnership {
    Owner,
    Claiming,
    Rejected,
    #[default]
    #[serde(other)]
    Unknown,
}

impl ArchiveState {
    pub(super) fn owns(&self, archive: ArchiveId) -> bool {
        self.id == Some(archive) && self.ownership == Ownership::Owner
    }

    pub(super) fn report(self) -> ArchiveReport {
        let (ownership, owner) = match self.ownership {
            Ownership::Unknown => (ArchiveOwnership::Unknown, None),
            Ownership::Owner => (ArchiveOwnership::Owner, Some(self.cluster)),
            Ownership::Claiming { owner } => (ArchiveOwnership::Claiming, Some(owner)),
            Ownership::Rejected { owner } | Ownership::RejectedCopy { owner } => {
                (ArchiveOwnership::Rejected, Some(owner))
            }
        };
        let hex = |cluster: u64| format!("{cluster:016x}");
        let name = |session: &SessionId| session.as_str().to_owned();
        ArchiveReport {
            place: self.place,
            layout: self.layout.map(str::to_owned),
            ownership,
            is_rejected_copy: matches!(self.ownership, Ownership::RejectedCopy { .. }),
            holder: Some(JsonBuf::of(&self.holder)),
            unrestored: self.unrestored.iter().map(name).collect(),
            owner: owner.map(hex),
            cluster: Some(hex(self.cluster)),
            id: self.id.map(|id| id.to_string()),
            trusted: self.trusted.map(|id| id.to_string()),
            error: self.error,
            advice: self.advice,
            lasts_seconds: self.lasts.as_secs(),
            takes_whole_objects: self.takes_whole_objects,
            pending_sessions: self.pending.map(|pending| pending.sessions),
            pending_events: self.pending.map(|pending| pending.events),
            refused_sessions: self.refused.len(),
            refused: self.refused.iter().take(NAMED_MAX).map(name).collect(),
        }
    }
}

/// Returns the current state of the archive. Cheap to clone.
#[derive(Clone)]
pub struct ArchiveWatch(Arc<dyn Fn() -> ArchiveState + Send + Sync>);

impl ArchiveWatch {
    /// `look` returns the state, and must not block.
    pub fn new(look: impl Fn() -> ArchiveState + Send + Sync + 'static) -> ArchiveWatch {
        ArchiveWatch(Arc::new(look))
    }

    pub(super) fn look(&self) -> ArchiveState {
        (self.0)()
    }
}

impl fmt::Debug for ArchiveWatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ArchiveWatch").field(&self.look()).finish()
    }
}

/// Warnings about one node's archive; each text follows the node's name.
pub(super) fn troubles(archive: &ArchiveReport) -> Vec<(Cause, String)> {
    // A new field does not compile until someone has decided whether it shows a problem.
    #[rustfmt::skip]
    let ArchiveReport {
        error, pending_events, refused, refused_sessions,
        // `ownership_problem` and `disagreement` read these.
        cluster: _, id: _, is_rejected_copy: _, owner: _, ownership: _, place: _, unrestored: _,
        // These show no problem.
        advice: _, holder: _, lasts_seconds: _, layout: _, pending_sessions: _,
        takes_whole_objects: _, trusted: _,
    } = archive;

    let mut troubles = Vec::new();
    if let Some(error) = error {
        let waiting = match pending_events {
            Some(events) => format!("{events} events wait"),
            None => "new events wait".to_owned(),
        };
        troubles.push((Cause::ArchiveDown, format!("cannot use its archive, {waiting}: {error}")));
    }
    if *refused_sessions > 0 {
        let sessions = match refused_sessions {
            1 => "a session".to_owned(),
            count => format!("{count} sessions"),
        };
        let more = if refused.len() < *refused_sessions { ", ..." } else { "" };
        let text = format!(
            "does not archive {sessions} of which the archive holds other events: {}{more}; \
             `starcite archive verify` names the objects",
            refused.join(", ")
        );
        troubles.push((Cause::ArchiveConflict, text));
    }
    troubles
}

/// Why a node does not own its archive, or which sessions only the archive has.
pub(super) fn ownership_problem(archive: &ArchiveReport) -> Option<(Cause, String)> {
    if archive.ownership != ArchiveOwnership::Rejected {
        let text = format!(
            "has an archive with sessions that this cluster has not restored, such as {}; check \
             that the right volume is mounted, and that the archive's prefix is right, then run \
             `starcite archive restore --all`",
            archive.unrestored.join(", ")
        );
        return (!archive.unrestored.is_empty()).then_some((Cause::ArchiveNotRestored, text));
    }
    let why = if archive.is_rejected_copy {
        "its data directory is a copy, and another server owns the archive; if this copy replaces \
         that server for good, run `starcite archive take-over`"
            .to_owned()
    } else if archive.owner == archive.cluster {
        "a server on a copy of its data directory owns the archive; stop that server and restart \
         this node"
            .to_owned()
    } else {
        let owner = archive.owner.as_deref().unwrap_or_default();
        format!(
            "cluster {owner} owns the archive; stop that cluster and restart this node, or \
             configure another archive"
        )
    };
    let text = format!("archives, evicts and erases nothing in its archive: {why}");
    Some((Cause::ArchiveNotOwned, text))
}

/// A warning if nodes use different archives. A node that has not reached its archive does not know
/// its id.
pub(super) fn disagreement(nodes: &[NodeRow]) -> Option<String> {
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node.data) {
        let known = match &node.report().archive {
            Some(None) => "none".to_owned(),
            Some(Some(ArchiveReport { place, id: Some(id), .. })) => format!("{place} ({id})"),
            Some(Some(_)) | None => continue,
        };
        seen.entry(known).or_insert(&node.node);
    }
    let each: Vec<String> =
        seen.iter().map(|(archive, node)| format!("{node} has {archive}")).collect();
    (1 < each.len()).then(|| format!("nodes have different archives: {}", each.join("; ")))
}

/// All archives that nodes use.
pub(super) fn archives(nodes: &[NodeRow]) -> Vec<ArchiveRow> {
    let mut rows: BTreeMap<&str, ArchiveRow> = BTreeMap::new();
    let add = |sum: Option<u64>, count: Option<u64>| Some(sum? + count?);
    for archive in nodes.iter().filter_map(|node| node.report().archive()) {
        let row = rows.entry(&archive.place).or_insert_with(|| ArchiveRow {
            place: archive.place.clone(),
            pending_events: Some(0),
            pending_sessions: Some(0),
            ..ArchiveRow::default()
        });
        row.layout = archive.layout.clone().or(row.layout.take());
        row.advice = archive.advice.clone().or(row.advice.take());
        row.pending_events = add(row.pending_events, archive.pending_events);
        row.pending_sessions = add(row.pending_sessions, archive.pending_sessions);
        if matches!(archive.ownership, ArchiveOwnership::Claiming | ArchiveOwnership::Rejected) {
            row.other_owner = archive.owner.clone();
            row.is_own_cluster = archive.owner == archive.cluster;
            row.is_claiming = archive.ownership == ArchiveOwnership::Claiming;
        }
    }
    rows.into_values().collect()
}
