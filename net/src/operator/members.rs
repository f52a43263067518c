//! Shows which nodes hold which groups, as the groups' leaders report it.

use std::collections::{BTreeMap, BTreeSet};

use model::api::GroupRow;
use model::cluster::{DataNode, MemberId, NameTag, NodeName, replicas};
use model::config::ClusterConfig;
use model::ids::GroupId;
use model::intent::Intent;
use node::{Gateway, NodeStatus};
use serde_json::{Value, json};

use super::{Operator, name_of};

/// A node's roles in the groups.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    /// Groups in which it votes.
    pub(crate) votes: u32,
    pub(crate) leads: u32,
    /// Groups in which it is a learner.
    pub(crate) learns: u32,
    /// Groups that it is about to leave.
    pub(crate) leaves: u32,
}

/// The roles of all nodes in the known groups. Also returns how many groups are not held by exactly
/// the nodes that should hold them, or are unknown.
pub(crate) fn shares(
    rows: &[Option<GroupRow>],
    write: &[DataNode],
    factor: u32,
) -> (BTreeMap<NameTag, Share>, usize) {
    let mut shares: BTreeMap<NameTag, Share> = BTreeMap::new();
    let mut moving = rows.len();
    for row in rows.iter().flatten() {
        let wanted: BTreeSet<NameTag> = replicas(row.group, write, factor).into_iter().collect();
        let tags = |members: &[MemberId]| members.iter().map(|member| member.tag()).collect();
        let voters: BTreeSet<NameTag> = tags(&row.voters);
        let outgoing: BTreeSet<NameTag> = tags(&row.outgoing);
        for voter in &voters {
            shares.entry(*voter).or_default().votes += 1;
        }
        for leaving in outgoing.difference(&voters).chain(voters.difference(&wanted)) {
            shares.entry(*leaving).or_default().leaves += 1;
        }
        for learner in &row.learners {
            shares.entry(learner.tag()).or_default().learns += 1;
        }
        shares.entry(row.leader.tag()).or_default().leads += 1;
        // A node that lost its disk is two members with one name for a while.
        let settled = voters == wanted
            && voters.len() == row.voters.len()
            && row.outgoing.is_empty()
            && row.learners.is_empty();
        moving -= usize::from(settled);
    }
    (shares, moving)
}

/// The nodes, their roles, and whether all groups are where they should be.
pub(crate) async fn members(operator: &Operator, gateway: &Gateway) -> Value {
    let rows = gateway.groups(gateway.doublings().complete).await;
    let stopper = gateway.stopper();
    let status = stopper.status();
    let (cluster, intent) = (&operator.config.cluster, status.intent());
    let (known, write) = (operator.known(status), operator.write(status));
    let data = intent.data_nodes(&cluster.write);
    let (shares, moving) = shares(&rows, &data, cluster.factor);
    let share = |tag: NameTag| shares.get(&tag).copied().unwrap_or_default();
    let listed = known.iter().filter(|name| operator.is_listed(status, name, &shares));
    let node = |name: &NodeName| {
        let Share { votes, leads, learns, leaves } = share(name.tag());
        json!({
            "node": name.as_str(),
            "address": address(cluster, &intent, name),
            "zone": intent.zone(name),
            "status": operator.word(status, name),
            "data": write.contains(name),
            "groups": votes,
            "leads": leads,
            "learning": learns,
            "leaving": leaves,
        })
    };
    let preferred = |(group, node): (&GroupId, &NodeName)| {
        let row = rows.get(group.0 as usize).and_then(Option::as_ref);
        let leader = row.map(|row| name_of(&known, row.leader.tag()));
        json!({"group": group.0, "node": node.as_str(), "leader": leader})
    };
    let is_doubled =
        rows.len() == gateway.placement().groups_after(intent.doublings().ordered) as usize;
    json!({
        "members": listed.map(node).collect::<Vec<Value>>(),
        "preferred": intent.preferred().iter().map(preferred).collect::<Vec<Value>>(),
        "groups_moving": moving,
        "groups_without_leader": rows.iter().filter(|row| row.is_none()).count(),
        "settled": moving == 0 && status.is_up_to_date() && is_doubled,
    })
}

impl Operator {
    /// Whether a node is listed. One that was removed and has stopped is listed as long as it is a
    /// member of a group.
    pub(super) fn is_listed(
        &self,
        status: &NodeStatus,
        node: &NodeName,
        shares: &BTreeMap<NameTag, Share>,
    ) -> bool {
        !self.is_gone(status, node) || shares.contains_key(&node.tag())
    }
}

/// The address of a node, if it is known. An order overrides the settings.
pub(super) fn address(cluster: &ClusterConfig, intent: &Intent, name: &NodeName) -> Option<String> {
    let node = intent.places().chain(&cluster.nodes).find(|node| node.name == *name)?;
    Some(format!("{}:{}", node.host, node.port))
}
