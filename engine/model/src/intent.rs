//! Operators' commands for a cluster. They are the events of a session of its own. So they are
//! replicated and as durable as all events, and an operator can send a command about any node to
//! any node. The present targets are the fold over these events.

mod caller_name;
mod restrictions;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Map, Value, json};

use crate::cluster::{DataNode, NodeName, ZoneTag};
use crate::command::{Append, Create, Dedupe, Principal};
use crate::config::{Host, NodeEntry};
use crate::doubling::Doublings;
use crate::fork::{BRIDGE_PREFIX, is_keeper};
use crate::ids::{GroupId, Seq, SessionId};
use crate::json::Json;

pub use caller_name::CallerName;
pub use restrictions::{CallerAction, CallerOrder, Restrictions};

/// The session with these events. No client can name it, and no list shows it.
pub const INTENT_SESSION: &str = "\u{0}starcite.intent";

/// A read of this session is answered by each node itself, with one event that reports its own
/// state; no log has it. In this form, a node of any version can answer. No client can name this
/// session either.
pub const REPORT_SESSION: &str = "\u{0}starcite.report";

/// Whether a session's id is reserved, so that no client can name it.
pub fn is_reserved(session: &str) -> bool {
    matches!(session, INTENT_SESSION | REPORT_SESSION)
}

/// What the ids of sessions begin with that hold the state of subscriptions to streams. They are
/// replicated and archived like all others.
pub const SUBSCRIPTION_STATE: &str = "__ds/";

/// The same for those among them that hold the positions of feeds. There can be thousands, so only
/// a list that filters by metadata returns them.
pub const FEED_STATE: &str = "__ds/feeds/";

/// What the id of the session ends with that holds a feed's positions of the lowest ids.
pub const FEED_FIRST_LEAF: &str = "first";

/// The prefix of the sessions whose metadata carries the [`Restrictions`] into the archive. It
/// extends [`SUBSCRIPTION_STATE`], which every release hides from clients.
pub const RESTRICTION_COPIES: &str = "__ds/restrictions/";

/// The ids of those sessions. There are several, because an archive keeps one session for an id,
/// and a new cluster must not displace the copy of the cluster that it has yet to restore.
pub fn restriction_copies() -> Vec<SessionId> {
    (0..8).filter_map(|number| SessionId::new(format!("{RESTRICTION_COPIES}{number}"))).collect()
}

/// Whether no client can name a session, and no client sees it: the server keeps something of its
/// own there.
pub fn is_private(session: &str) -> bool {
    is_reserved(session)
        || session.starts_with(SUBSCRIPTION_STATE)
        || is_keeper(session)
        || session.starts_with(BRIDGE_PREFIX)
}

/// An operator's command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum OperatorCommand {
    /// Drains a node: it gives up the work that others can do, and counts as not ready.
    Drain(NodeName),
    /// Ends the draining of a node.
    Undrain(NodeName),
    /// Has a node lead a group, whenever the node can and is not being drained.
    Prefer(GroupId, NodeName),
    /// Allows any node to lead a group.
    Release(GroupId),
    /// Has a node hold data, whatever is configured.
    Add(NodeEntry),
    /// Has a node hold no data, whatever is configured.
    Remove(NodeName),
    /// Records where a node stands, or that it has no zone. Each node says this of itself.
    Zone(NodeName, Option<Box<str>>),
    /// Has each of so many groups split.
    Double(u32),
    /// Records that all groups have split, so that there are so many. A node says this once it
    /// sees it.
    Doubled(u32),
    /// Records that all nodes speak this peer protocol. Only other releases record it.
    Upgraded(u16),
    /// Suspends or resumes a caller, or revokes its tokens.
    Caller(CallerOrder),
    /// Lets a cluster that [began closed](crate::cluster::begins_closed) serve clients.
    Open,
}

impl OperatorCommand {
    /// The `type` of its event.
    pub fn name(&self) -> &'static str {
        match self {
            OperatorCommand::Drain(_) => "drain",
            OperatorCommand::Undrain(_) => "undrain",
            OperatorCommand::Prefer(..) => "prefer",
            OperatorCommand::Release(_) => "release",
            OperatorCommand::Add(_) => "add",
            OperatorCommand::Remove(_) => "remove",
            OperatorCommand::Zone(..) => "zone",
            OperatorCommand::Double(_) => "double",
            OperatorCommand::Doubled(_) => "doubled",
            OperatorCommand::Upgraded(_) => "upgraded",
            OperatorCommand::Open => "open",
            OperatorCommand::Caller(order) => match order.action {
                CallerAction::Suspend => "suspend",
                CallerAction::Resume => "resume",
                CallerAction::Revoke => "revoke",
            },
        }
    }

    fn payload(&self) -> Value {
        match self {
            OperatorCommand::Drain(node)
            | OperatorCommand::Undrain(node)
            | OperatorCommand::Remove(node) => {
                json!({"node": node.as_str()})
            }
            OperatorCommand::Prefer(group, node) => {
                json!({"group": group.0, "node": node.as_str()})
            }
            OperatorCommand::Release(group) => json!({"group": group.0}),
            OperatorCommand::Add(node) => place(node),
            OperatorCommand::Zone(node, zone) => json!({"node": node.as_str(), "zone": zone}),
            OperatorCommand::Double(groups) | OperatorCommand::Doubled(groups) => {
                json!({"groups": groups})
            }
            OperatorCommand::Upgraded(protocol) => json!({"protocol": protocol}),
            OperatorCommand::Caller(order) => order.to_json(),
            OperatorCommand::Open => json!({}),
        }
    }

    /// Decodes its event; `None` if this version does not know it.
    fn of(event: Json<'_>) -> Option<OperatorCommand> {
        let payload = event.member("payload");
        let node = || node_name(payload);
        let number = |name| u32::try_from(payload.member(name).as_u64()?).ok();
        let group = || number("group").map(GroupId);
        let caller = |action| CallerOrder::from_json(action, payload).map(OperatorCommand::Caller);
        Some(match &*event.member("type").as_str()? {
            "drain" => OperatorCommand::Drain(node()?),
            "undrain" => OperatorCommand::Undrain(node()?),
            "prefer" => OperatorCommand::Prefer(group()?, node()?),
            "release" => OperatorCommand::Release(group()?),
            "add" => OperatorCommand::Add(entry(payload)?),
            "remove" => OperatorCommand::Remove(node()?),
            "zone" if payload.member("zone").is_null() => OperatorCommand::Zone(node()?, None),
            "zone" => OperatorCommand::Zone(node()?, Some(payload.member("zone").as_str()?.into())),
            "double" => OperatorCommand::Double(number("groups")?),
            "doubled" => OperatorCommand::Doubled(number("groups")?),
            "upgraded" => OperatorCommand::Upgraded(number("protocol")?.try_into().ok()?),
            "suspend" => caller(CallerAction::Suspend)?,
            "resume" => caller(CallerAction::Resume)?,
            "revoke" => caller(CallerAction::Revoke)?,
            "open" => OperatorCommand::Open,
            _ => return None,
        })
    }
}

/// The targets that follow from the operators' commands so far.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Intent {
    /// The last event that is included.
    seq: Seq,
    /// The nodes that are being drained, each with the event that began it.
    draining: BTreeMap<NodeName, Seq>,
    /// The groups that operators want a certain node to lead.
    preferred: BTreeMap<GroupId, NodeName>,
    /// Nodes that operators have added, with their addresses.
    added: BTreeMap<NodeName, NodeEntry>,
    /// Nodes that operators have removed, with the addresses of those that were added before.
    removed: BTreeMap<NodeName, Option<NodeEntry>>,
    /// The zones of nodes that have one.
    zones: BTreeMap<NodeName, Box<str>>,
    doublings: Doublings,
    protocol: u16,
    restrictions: Arc<Restrictions>,
    is_opened: bool,
}

impl Intent {
    /// The last event that is included; 0 before the first.
    pub fn seq(&self) -> Seq {
        self.seq
    }

    /// The nodes that are being drained, each with the event that began it.
    pub fn draining(&self) -> &BTreeMap<NodeName, Seq> {
        &self.draining
    }

    /// The groups that operators want a certain node to lead.
    pub fn preferred(&self) -> &BTreeMap<GroupId, NodeName> {
        &self.preferred
    }

    pub fn doublings(&self) -> Doublings {
        self.doublings
    }

    /// The peer protocol that all nodes are recorded to speak; 0 if there is no such record.
    pub fn protocol(&self) -> u16 {
        self.protocol
    }

    pub fn restrictions(&self) -> &Arc<Restrictions> {
        &self.restrictions
    }

    pub fn is_opened(&self) -> bool {
        self.is_opened
    }

    /// Whether operators have removed a node, so that it holds no data whatever is configured.
    pub fn is_removed(&self, node: &NodeName) -> bool {
        self.removed.contains_key(node)
    }

    /// The addresses of nodes that were added, including those that have been removed since.
    pub fn places(&self) -> impl Iterator<Item = &NodeEntry> {
        self.added.values().chain(self.removed.values().flatten())
    }

    /// The nodes that should hold data, in the order of their names, if `configured` are the
    /// configured ones. If operators have removed all, it is the configured nodes.
    pub fn write(&self, configured: &[NodeName]) -> Vec<NodeName> {
        let all = configured.iter().chain(self.added.keys());
        let mut write: Vec<NodeName> = all.filter(|node| !self.is_removed(node)).cloned().collect();
        write.sort_unstable();
        write.dedup();
        if write.is_empty() { configured.to_vec() } else { write }
    }

    /// The same with their zones, in the same order.
    pub fn data_nodes(&self, configured: &[NodeName]) -> Vec<DataNode> {
        let zone = |node| self.zone(node).map(ZoneTag::of);
        let write = self.write(configured);
        write.iter().map(|node| DataNode { name: node.tag(), zone: zone(node) }).collect()
    }

    /// Where a node stands, as it has said itself.
    pub fn zone(&self, node: &NodeName) -> Option<&str> {
        self.zones.get(node).map(|zone| &**zone)
    }

    /// Applies the next event, as the JSON object that clients of a session would read. An event
    /// that this version does not know only advances `seq`.
    ///
    /// # Panics
    /// If the event is not the next one.
    pub fn take(&mut self, seq: Seq, event: &[u8]) {
        assert_eq!(seq, self.seq.next(), "events come in order, each once");
        self.seq = seq;
        match OperatorCommand::of(Json::parse(event).unwrap_or_default()) {
            Some(OperatorCommand::Drain(node)) => {
                self.draining.entry(node).or_insert(seq);
            }
            Some(OperatorCommand::Undrain(node)) => {
                self.draining.remove(&node);
            }
            Some(OperatorCommand::Prefer(group, node)) => {
                self.preferred.insert(group, node);
            }
            Some(OperatorCommand::Release(group)) => {
                self.preferred.remove(&group);
            }
            Some(OperatorCommand::Add(node)) => {
                self.removed.remove(&node.name);
                self.added.insert(node.name.clone(), node);
            }
            Some(OperatorCommand::Remove(node)) => {
                self.draining.remove(&node);
                self.preferred.retain(|_, preferred| *preferred != node);
                let place = self.added.remove(&node);
                let known = self.removed.entry(node).or_default();
                *known = place.or(known.take());
            }
            Some(OperatorCommand::Zone(node, Some(zone))) => {
                self.zones.insert(node, zone);
            }
            Some(OperatorCommand::Zone(node, None)) => {
                self.zones.remove(&node);
            }
            // Nodes record these two only right behind the event that they have checked them
            // against.
            Some(OperatorCommand::Double(groups)) => {
                self.doublings.ordered += 1;
                for (group, node) in self.preferred.clone() {
                    self.preferred.insert(GroupId(group.0 + groups), node);
                }
            }
            Some(OperatorCommand::Doubled(_)) => self.doublings.complete = self.doublings.ordered,
            Some(OperatorCommand::Upgraded(protocol)) => {
                self.protocol = self.protocol.max(protocol)
            }
            Some(OperatorCommand::Caller(order)) => {
                Arc::make_mut(&mut self.restrictions).apply(order)
            }
            Some(OperatorCommand::Open) => self.is_opened = true,
            None => {}
        }
    }

    /// All targets as one line of JSON. A node stores it, so that it has them at its start without
    /// asking other nodes.
    pub fn encode(&self) -> String {
        let draining: Map<String, Value> = self
            .draining
            .iter()
            .map(|(node, since)| (node.as_str().to_owned(), json!(since.0)))
            .collect();
        let preferred: Vec<Value> = self
            .preferred
            .iter()
            .map(|(group, node)| json!({"group": group.0, "node": node.as_str()}))
            .collect();
        let removed: Vec<Value> = self
            .removed
            .iter()
            .map(|(node, known)| known.as_ref().map_or(json!({"node": node.as_str()}), place))
            .collect();
        let zones: Map<String, Value> =
            self.zones.iter().map(|(node, zone)| (node.as_str().to_owned(), json!(zone))).collect();
        let mut line = json!({
            "seq": self.seq.0,
            "draining": draining,
            "preferred": preferred,
            "added": self.added.values().map(place).collect::<Vec<Value>>(),
            "removed": removed,
            "zones": zones,
            "doublings": {"ordered": self.doublings.ordered, "complete": self.doublings.complete},
            "protocol": self.protocol,
            "opened": self.is_opened,
        });
        if !self.restrictions.is_empty() {
            self.restrictions.write_into(&mut line);
        }
        line.to_string()
    }

    /// Decodes such a line; `None` if it is invalid.
    pub fn decode(line: &str) -> Option<Intent> {
        let value = Json::parse(line).ok()?;
        let mut intent = Intent { seq: Seq(value.member("seq").as_u64()?), ..Intent::default() };
        for (node, since) in value.member("draining").as_object()? {
            let node = NodeName::new(node)?;
            intent.draining.insert(node, Seq(since.as_u64()?));
        }
        for item in value.member("preferred").as_array()? {
            let group = GroupId(u32::try_from(item.member("group").as_u64()?).ok()?);
            intent.preferred.insert(group, node_name(item)?);
        }
        for item in value.member("added").as_array()? {
            let node = entry(item)?;
            intent.added.insert(node.name.clone(), node);
        }
        for item in value.member("removed").as_array()? {
            intent.removed.insert(node_name(item)?, entry(item));
        }
        // 0.1.0 stored neither zones nor doublings, and 0.2.0 no protocol.
        for (node, zone) in value.member("zones").as_object().into_iter().flatten() {
            intent.zones.insert(NodeName::new(node)?, zone.as_str()?.into());
        }
        let count =
            |name| u8::try_from(value.member("doublings").member(name).as_u64().unwrap_or(0)).ok();
        intent.doublings = Doublings { ordered: count("ordered")?, complete: count("complete")? };
        intent.protocol = value.member("protocol").as_u64().unwrap_or(0).try_into().ok()?;
        intent.restrictions = Arc::new(Restrictions::from_json(value)?);
        // Earlier releases serve every cluster, and skip the order.
        intent.is_opened = value.member("opened").as_bool().unwrap_or(true);
        Some(intent)
    }
}

fn place(node: &NodeEntry) -> Value {
    json!({"node": node.name.as_str(), "host": node.host.to_string(), "port": node.port})
}

fn node_name(object: Json<'_>) -> Option<NodeName> {
    object.member("node").as_str().and_then(NodeName::new)
}

fn entry(object: Json<'_>) -> Option<NodeEntry> {
    let name = node_name(object)?;
    let host = Host::parse(&object.member("host").as_str()?)?;
    let port = u16::try_from(object.member("port").as_u64()?).ok()?;
    (port > 0).then_some(NodeEntry { name, host, port })
}

/// The id of the session with the events.
///
/// # Panics
/// Never.
pub fn session() -> SessionId {
    SessionId::new(INTENT_SESSION).expect("a name that is not empty")
}

/// The command that creates the session.
pub fn create() -> Create {
    Create {
        session: session(),
        title: None,
        metadata: "{}".into(),
        creator: Principal::service(),
        at: 0,
    }
}

/// The append for a command. If `expected` is given, it succeeds only if there is no later event. A
/// command without that condition changes nothing when it is repeated, so retries need not be
/// recognized.
pub fn append(word: &OperatorCommand, expected: Option<Seq>) -> Append {
    let event = own_event(session(), word.name(), &word.payload().to_string());
    Append { expected_seq: expected.map(|seq| seq.0), ..event }
}

/// An event of the server itself for one of its private sessions. `payload` is a JSON object.
pub fn own_event(session: SessionId, kind: &str, payload: &str) -> Append {
    let kind = json!(kind);
    let fragment = format!(
        "\"type\":{kind},\"payload\":{payload},\"actor\":\"service:service\",\
         \"tenant_id\":\"service\",\"metadata\":{{}},\"refs\":{{}},\"idempotency_key\":null"
    );
    Append {
        session,
        fragment: fragment.into(),
        dedupe: Dedupe::Nothing,
        expected_seq: None,
        fingerprint: [0; 16],
        at: 0,
    }
}
