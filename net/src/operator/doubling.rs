//! Doubles the groups of the cluster. An operator's command has each group split. Once all have, a
//! node records that, and the new groups move to their own nodes.

use std::time::Duration;

use futures_lite::future::or;
use model::error::{Code, Refusal};
use model::ids::Placement;
use model::intent::{INTENT_SESSION, Intent, OperatorCommand};
use model::limits::GROUPS_MAX;
use node::{Gateway, NodeStatus};
use runtime::rt;
use serde_json::{Value, json};
use shard::cluster::tag;

use super::Operator;
use super::commands::{decided, say};

/// The pause between two checks whether all groups have split.
const PAUSE: Duration = Duration::from_millis(200);

/// Has each group split. `from` is the number of groups that the operator has seen: a command that
/// is repeated, or comes while groups are splitting, does not double them again.
///
/// # Errors
/// If there would be too many groups, or a node is not connected.
pub(crate) async fn double(
    operator: &Operator,
    gateway: &Gateway,
    from: Option<&str>,
) -> Result<Value, Refusal> {
    let from = from.and_then(|text| text.parse().ok()).ok_or_else(|| {
        Refusal::because(Code::InvalidParameter, "from must be the present number of groups")
    })?;
    let decide = |intent: &Intent| {
        let command = next_command(gateway.placement(), intent, from)?;
        if command.is_some() {
            operator.check_connections(gateway)?;
        }
        Ok(((), command))
    };
    let ((), seq) = decided(gateway, decide).await?;
    Ok(json!({"groups": 2 * from, "said": "double", "seq": seq.0}))
}

/// The command that doubles `from` groups; `None` if it is recorded already.
pub(crate) fn next_command(
    placement: Placement,
    intent: &Intent,
    from: u32,
) -> Result<Option<OperatorCommand>, Refusal> {
    let doublings = intent.doublings();
    let groups = placement.groups_after(doublings.ordered);
    if 0 < doublings.ordered && from == groups / 2 {
        return Ok(None);
    }
    if from != groups || doublings.is_running() {
        let present = placement.groups_after(doublings.complete);
        let why = format!("from is {from}, but the cluster has {present} groups");
        return Err(Refusal::because(Code::InvalidParameter, why));
    }
    if doublings.ordered == placement.doublings_max() {
        let why = format!("there are {groups}, and a cluster has at most {GROUPS_MAX}");
        return Err(Refusal::because(Code::TooManyGroups, why));
    }
    Ok(Some(OperatorCommand::Double(groups)))
}

impl Operator {
    /// Refuses unless all nodes are connected, routers too: a node that misses the doubling would
    /// look for sessions in the wrong groups.
    fn check_connections(&self, gateway: &Gateway) -> Result<(), Refusal> {
        let stopper = gateway.stopper();
        let status = stopper.status();
        let mut nodes = self.known(status);
        nodes.retain(|node| !self.is_gone(status, node) && !gateway.is_connected(node.tag()));
        if nodes.is_empty() {
            return Ok(());
        }

        let nodes = super::names(&nodes).join(", ");
        let text = format!("A doubling needs all nodes, including routers; not connected: {nodes}");
        Err(Refusal { message: text.into(), ..Code::ClusterUpgrading.into() })
    }
}

/// Records the end of each doubling, until the node stops. One node is enough for that: the one
/// that leads the group of the operators' commands.
pub(crate) async fn complete_doublings(gateway: Gateway) {
    let without_end = async {
        loop {
            rt::sleep(PAUSE).await;
            if gateway.doublings().is_running() {
                complete(&gateway).await;
            }
        }
    };
    or(without_end, gateway.stopped()).await;
}

async fn complete(gateway: &Gateway) {
    let stopper = gateway.stopper();
    let intent = stopper.status().intent();
    let (placement, doublings) = (gateway.placement(), intent.doublings());
    if !doublings.is_running() || !leads_commands(stopper.status(), placement) {
        return;
    }
    // A new group has a leader only if its parent's split is committed.
    let rows = gateway.groups(doublings.ordered).await;
    if rows[rows.len() / 2..].iter().all(Option::is_some) {
        let doubled = OperatorCommand::Doubled(placement.groups_after(doublings.ordered));
        if let Err(refusal) = say(gateway, doubled, Some(intent.seq())).await {
            tracing::debug!(cause = refusal.code.name(), "end of doubling not recorded yet");
        }
    }
}

fn leads_commands(status: &NodeStatus, placement: Placement) -> bool {
    let commands = placement.founding_group(INTENT_SESSION);
    let mut groups = status.shards().flatten().flat_map(|shard| shard.groups);
    groups.any(|(group, leader, _)| group == commands && leader.map(tag) == Some(status.own()))
}
