//! Operators' commands. Each command is checked first. One that is impossible, or would leave too
//! few nodes, is refused. A valid one is recorded only if no other command was recorded since the
//! check.

use std::time::{Duration, Instant};

use model::cluster::NodeName;
use model::config::{NODES_MAX, NodeEntry};
use model::error::{Code, Refusal};
use model::ids::{GroupId, Seq};
use model::intent::{self, Intent, OperatorCommand};
use node::Gateway;
use runtime::rt;
use serde_json::{Value, json};

use super::{Operator, name_of};

/// How long a command waits until the node that received it has applied it.
const APPLY_TIMEOUT: Duration = Duration::from_secs(1);
/// Polling interval while it waits.
const APPLY_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// How often a command is checked again because another one was recorded meanwhile.
const TRIES: u32 = 5;

/// A node, and the command to record for it, if one is needed.
pub(crate) type Decided = (NodeName, Option<OperatorCommand>);

/// Starts or ends the drain of a node, or of this one if none is named.
///
/// # Errors
/// If there is no such node that holds data, or why the command was not recorded, or may not have
/// been. Repeating it does no harm. The same holds for the functions below.
pub(super) async fn drain(
    operator: &Operator,
    gateway: &Gateway,
    node: Option<&str>,
    command: fn(NodeName) -> OperatorCommand,
) -> Result<Value, Refusal> {
    let node = operator.write_node(gateway.stopper().status(), node)?;
    let command = command(node.clone());
    let (said, seq) = (command.name(), say(gateway, command, None).await?);
    Ok(json!({"node": node.as_str(), "said": said, "seq": seq.0}))
}

/// Makes a node the preferred leader of a group. It leads the group whenever it can.
///
/// # Errors
/// If the node could not lead the group now.
pub(crate) async fn prefer(
    operator: &Operator,
    gateway: &Gateway,
    group: GroupId,
    node: &str,
) -> Result<Value, Refusal> {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let node = operator.write_node(status, Some(node))?;
    let row = gateway.group(group).await.ok_or(Code::RaftUnavailable)?;
    if !row.voters.iter().any(|voter| voter.tag() == node.tag()) {
        let known = operator.known(status);
        let voters: Vec<String> =
            row.voters.iter().map(|voter| name_of(&known, voter.tag())).collect();
        let text = format!("Group {} is held by {}, not by {node}", group.0, voters.join(", "));
        return Err(Refusal { message: text.into(), ..Code::NodeNotMember.into() });
    }
    if status.is_draining(node.tag()) {
        return Err(Code::NodeDraining.into());
    }
    if !operator.is_alive(status, &node) {
        return Err(Code::NodeUnreachable.into());
    }
    let seq = say(gateway, OperatorCommand::Prefer(group, node.clone()), None).await?;
    Ok(json!({"group": group.0, "node": node.as_str(), "said": "prefer", "seq": seq.0}))
}

/// Removes the preferred leader of a group, so that the group's first node leads it again.
pub(super) async fn release(gateway: &Gateway, group: GroupId) -> Result<Value, Refusal> {
    let seq = say(gateway, OperatorCommand::Release(group), None).await?;
    Ok(json!({"group": group.0, "said": "release", "seq": seq.0}))
}

/// Adds a node to those that hold data, or removes one.
pub(super) async fn change_members(
    gateway: &Gateway,
    said: &str,
    decide: impl Fn(&Intent) -> Result<Decided, Refusal>,
) -> Result<Value, Refusal> {
    let (node, seq) = decided(gateway, decide).await?;
    Ok(json!({"node": node.as_str(), "said": said, "seq": seq.0}))
}

impl Operator {
    /// The node that an operator wants to remove, and the command for it; `None` if it is removed
    /// already.
    pub(crate) fn leaver(&self, intent: &Intent, name: &str) -> Result<Decided, Refusal> {
        let cluster = &self.config.cluster;
        let write = intent.write(&cluster.write);
        let short = name.split_once('@').map_or(name, |(short, _)| short);
        let called = |wanted: &str| NodeName::new(wanted).filter(|node| write.contains(node));
        let Some(node) = called(name).or_else(|| called(short)) else {
            let gone = |wanted: &str| NodeName::new(wanted).filter(|node| intent.is_removed(node));
            let node = gone(name).or_else(|| gone(short)).ok_or(Code::InvalidWriteNode)?;
            return Ok((node, None));
        };
        if write.len() <= usize::try_from(cluster.factor).expect("a number of 32 bits") {
            let (left, factor) = (write.len() - 1, cluster.factor);
            let text = format!("{left} nodes would be left to hold {factor} copies");
            return Err(Refusal { message: text.into(), ..Code::TooFewMembers.into() });
        }
        Ok((node.clone(), Some(OperatorCommand::Remove(node))))
    }

    /// The nodes that this one reaches, itself included.
    pub(super) fn connected(&self, gateway: &Gateway) -> Vec<NodeName> {
        let mut nodes = self.known(gateway.stopper().status());
        nodes.retain(|node| gateway.is_connected(node.tag()));
        nodes
    }

    /// The node that an operator wants to add or to give a new address, and the command for it;
    /// `None` if it holds data there already.
    pub(crate) fn new_member(
        &self,
        intent: &Intent,
        text: &str,
        connected: &[NodeName],
    ) -> Result<Decided, Refusal> {
        let cluster = &self.config.cluster;
        if cluster.is_alone() {
            return Err(Code::ClusterAlone.into());
        }
        let places: Vec<&NodeEntry> = intent.places().chain(&cluster.nodes).collect();
        let named = places.iter().find(|node| node.name.as_str() == text).copied().cloned();
        let node = named.or_else(|| cluster.new_member(text)).ok_or(Code::InvalidMember)?;
        let invalid = |text: String| Refusal { message: text.into(), ..Code::InvalidMember.into() };
        for known in &places {
            if known.name != node.name && known.name.tag() == node.name.tag() {
                let text =
                    format!("{} and {} share a number; call it another", known.name, node.name);
                return Err(invalid(text));
            }
        }
        let is_connected = connected.contains(&node.name);
        let known = places.iter().copied().find(|known| known.name == node.name);
        let former = known.filter(|known| **known != node);
        let configured = cluster.nodes.iter().find(|known| known.name == node.name);
        if let Some(NodeEntry { name, host, port }) = former
            && is_connected
            && configured != Some(&node)
            && !intent.is_removed(name)
        {
            let text = format!("{name} is running at {host}:{port}; stop it before you replace it");
            return Err(Refusal { message: text.into(), ..Code::MemberExists.into() });
        }
        let mut names: Vec<&NodeName> = places.iter().map(|node| &node.name).collect();
        names.push(&node.name);
        names.sort_unstable();
        names.dedup();
        if NODES_MAX < names.len() {
            return Err(invalid(format!("At most {NODES_MAX} nodes form a cluster")));
        }
        let holds = intent.write(&cluster.write).contains(&node.name);
        // Only this node's settings may have the new address of a node that does not respond.
        let is_known_to_all = is_connected || intent.places().any(|place| *place == node);
        let is_needed = !holds || former.is_some() || !is_known_to_all;
        Ok((node.name.clone(), is_needed.then_some(OperatorCommand::Add(node))))
    }
}

/// Records the command that `decide` returns, unless another command was recorded meanwhile. In
/// that case decides again. Records nothing if no change is needed.
pub(super) async fn decided<T>(
    gateway: &Gateway,
    decide: impl Fn(&Intent) -> Result<(T, Option<OperatorCommand>), Refusal>,
) -> Result<(T, Seq), Refusal> {
    let stopper = gateway.stopper();
    let mut left = TRIES;
    loop {
        let intent = stopper.status().intent();
        let (subject, word) = decide(&intent)?;
        let Some(word) = word else { return Ok((subject, intent.seq())) };
        match say(gateway, word, Some(intent.seq())).await {
            Ok(seq) => return Ok((subject, seq)),
            Err(refusal) if refusal.code == Code::ExpectedSeqConflict && 0 < left => {
                left -= 1;
                await_heard(gateway, intent.seq().next()).await;
            }
            Err(refusal) => return Err(refusal),
        }
    }
}

/// Records a command, if `expected` is given only directly after that seq. Then waits a moment
/// until this node has applied it.
pub(super) async fn say(
    gateway: &Gateway,
    word: OperatorCommand,
    expected: Option<Seq>,
) -> Result<Seq, Refusal> {
    let append = || gateway.request(intent::append(&word, expected));
    let mut reply = append().await;
    if matches!(&reply, Err(refusal) if refusal.code == Code::SessionNotFound) {
        // Another node may have created the session meanwhile; the next append shows whether it
        // exists.
        reply = match gateway.request(intent::create()).await {
            Err(refusal) if refusal.code != Code::SessionExists => return Err(refusal),
            _ => append().await,
        };
    }
    let appended = reply?;
    tracing::info!(word = word.name(), seq = appended.seq.0, "operator command recorded");
    await_heard(gateway, appended.seq).await;
    Ok(appended.seq)
}

async fn await_heard(gateway: &Gateway, seq: Seq) {
    let (began, stopper) = (Instant::now(), gateway.stopper());
    let status = stopper.status();
    status.note_said(seq);
    while status.intent().seq() < seq && began.elapsed() < APPLY_TIMEOUT {
        rt::sleep(APPLY_POLL_INTERVAL).await;
    }
}
