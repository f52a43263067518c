//! The state of the archive for operators: which archive it is, how far it lags behind, what it
//! waits for, and which sessions it refuses.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use model::archived::Ownership;
use model::health::Cause;
use model::ids::{ArchiveId, SessionId};
use serde_json::{Value, json};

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

impl ArchiveState {
    pub(super) fn owns(&self, archive: ArchiveId) -> bool {
        self.id == Some(archive) && self.ownership == Ownership::Owner
    }

    /// The JSON for other nodes and for operators.
    pub(super) fn to_json(&self) -> Value {
        let refused: Vec<&str> =
            self.refused.iter().take(NAMED_MAX).map(SessionId::as_str).collect();
        let (ownership, owner) = match self.ownership {
            Ownership::Unknown => ("unknown", None),
            Ownership::Owner => ("owner", Some(self.cluster)),
            Ownership::Claiming { owner } => ("claiming", Some(owner)),
            Ownership::Rejected { owner } | Ownership::RejectedCopy { owner } => {
                ("rejected", Some(owner))
            }
        };
        let hex = |cluster: u64| format!("{cluster:016x}");
        json!({
            "place": self.place,
            "layout": self.layout,
            "ownership": ownership,
            "is_rejected_copy": matches!(self.ownership, Ownership::RejectedCopy { .. }),
            "holder": self.holder,
            "unrestored": self.unrestored.iter().map(SessionId::as_str).collect::<Vec<_>>(),
            "owner": owner.map(hex),
            "cluster": hex(self.cluster),
            "id": self.id.map(|id| id.to_string()),
            "trusted": self.trusted.map(|id| id.to_string()),
            "error": self.error,
            "advice": self.advice,
            "lasts_seconds": self.lasts.as_secs(),
            "takes_whole_objects": self.takes_whole_objects,
            "pending_sessions": self.pending.map(|pending| pending.sessions),
            "pending_events": self.pending.map(|pending| pending.events),
            "refused_sessions": self.refused.len(),
            "refused": refused,
        })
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
pub(super) fn troubles(archive: &Value) -> Vec<(Cause, String)> {
    let mut troubles = Vec::new();
    if let Some(error) = archive["error"].as_str() {
        let waiting = match archive["pending_events"].as_u64() {
            Some(events) => format!("{events} events wait"),
            None => "new events wait".to_owned(),
        };
        troubles.push((Cause::ArchiveDown, format!("cannot use its archive, {waiting}: {error}")));
    }
    let refused = archive["refused_sessions"].as_u64().unwrap_or(0);
    if 0 < refused {
        let named: Vec<&str> =
            archive["refused"].as_array().into_iter().flatten().filter_map(Value::as_str).collect();
        let sessions =
            if refused == 1 { "a session".to_owned() } else { format!("{refused} sessions") };
        let more = if (named.len() as u64) < refused { ", ..." } else { "" };
        let text = format!(
            "does not archive {sessions} of which the archive holds other events: {}{more}; \
             `starcite archive verify` names the objects",
            named.join(", ")
        );
        troubles.push((Cause::ArchiveConflict, text));
    }
    troubles
}

/// Why a node does not own its archive, or which sessions only the archive has.
pub(super) fn ownership_problem(archive: &Value) -> Option<(Cause, String)> {
    if archive["ownership"] != "rejected" {
        let named: Vec<&str> =
            archive["unrestored"].as_array()?.iter().filter_map(Value::as_str).collect();
        let text = format!(
            "has an archive with sessions that this cluster has not restored, such as {}; check \
             that the right data directory is mounted, then run `starcite archive restore --all` \
             or `starcite archive discard`",
            named.join(", ")
        );
        return (!named.is_empty()).then_some((Cause::ArchiveNotRestored, text));
    }
    let why = if archive["is_rejected_copy"] == true {
        "its data directory is a copy, and another server owns the archive; if this copy replaces \
         that server for good, run `starcite archive take-over`"
            .to_owned()
    } else if archive["owner"] == archive["cluster"] {
        "a server on a copy of its data directory owns the archive; stop that server and restart \
         this node"
            .to_owned()
    } else {
        let owner = archive["owner"].as_str().unwrap_or_default();
        format!(
            "cluster {owner} owns the archive; stop that cluster and restart this node, or \
             configure another archive"
        )
    };
    let text = format!("archives, evicts and erases nothing in its archive: {why}");
    Some((Cause::ArchiveNotOwned, text))
}

/// A warning if nodes use different archives. Nodes of older versions do not report theirs, and a
/// node that has not reached its archive does not know its id.
pub(super) fn disagreement(nodes: &[Value]) -> Option<String> {
    let mut seen: BTreeMap<String, &str> = BTreeMap::new();
    for node in nodes.iter().filter(|node| node["data"] == Value::Bool(true)) {
        let Some(archive) = node["report"].get("archive") else { continue };
        let known = match (archive, archive["id"].as_str()) {
            (Value::Null, _) => "none".to_owned(),
            (_, Some(id)) => format!("{} ({id})", archive["place"].as_str().unwrap_or_default()),
            (_, None) => continue,
        };
        seen.entry(known).or_insert_with(|| node["node"].as_str().unwrap_or_default());
    }
    let each: Vec<String> =
        seen.iter().map(|(archive, node)| format!("{node} has {archive}")).collect();
    (1 < each.len()).then(|| format!("nodes have different archives: {}", each.join("; ")))
}

/// All archives that nodes use, each with its layout, its advice, another cluster that owns it,
/// and the backlog of all nodes together, which is `null` while one of them has not counted its
/// own.
pub(super) fn archives(nodes: &[Value]) -> Vec<Value> {
    let mut archives: BTreeMap<&str, Option<ArchiveBacklog>> = BTreeMap::new();
    let mut advice: BTreeMap<&str, &str> = BTreeMap::new();
    let mut layouts: BTreeMap<&str, &str> = BTreeMap::new();
    let mut not_owned: BTreeMap<&str, &Value> = BTreeMap::new();
    for archive in nodes.iter().map(|node| &node["report"]["archive"]) {
        let Some(place) = archive["place"].as_str() else { continue };
        layouts.extend(archive["layout"].as_str().map(|name| (place, name)));
        if matches!(archive["ownership"].as_str(), Some("claiming" | "rejected")) {
            not_owned.insert(place, archive);
        }
        advice.extend(archive["advice"].as_str().map(|text| (place, text)));
        let sum = archives.entry(place).or_insert_with(|| Some(ArchiveBacklog::default()));
        let counted = archive["pending_sessions"].as_u64().zip(archive["pending_events"].as_u64());
        *sum = sum.zip(counted).map(|(sum, (sessions, events))| ArchiveBacklog {
            sessions: sum.sessions + sessions,
            events: sum.events + events,
        });
    }
    let write = |(place, backlog): (&str, Option<ArchiveBacklog>)| {
        json!({
            "place": place,
            "layout": layouts.get(place),
            "other_owner": not_owned.get(place).map(|archive| &archive["owner"]),
            "is_own_cluster": not_owned.get(place).is_some_and(|it| it["owner"] == it["cluster"]),
            "is_claiming": not_owned.get(place).is_some_and(|it| it["ownership"] == "claiming"),
            "advice": advice.get(place),
            "pending_sessions": backlog.map(|backlog| backlog.sessions),
            "pending_events": backlog.map(|backlog| backlog.events),
        })
    };
    archives.into_iter().map(write).collect()
}
