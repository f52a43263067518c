//! Shows how much of each group's log this node has stored, as the groups' leaders report it.

use model::api::GroupRow;
use model::cluster::replicas;
use model::ids::GroupId;
use node::Gateway;
use serde_json::{Value, json};

use super::Operator;

/// For each group that this node should hold, the leader's `last` index and the index that this
/// node has `stored`. Both are `null` if no leader responds.
pub(crate) async fn progress(operator: &Operator, gateway: &Gateway) -> Value {
    let (stopper, doublings, own) = (gateway.stopper(), gateway.doublings(), gateway.member());
    if stopper.status().is_alone() {
        return json!({"alone": true, "groups": [], "other_groups": 0});
    }
    let rows = gateway.groups(doublings.ordered).await;
    let cluster = &operator.config.cluster;
    let nodes = stopper.status().intent().data_nodes(&cluster.write);
    let stored = |row: &GroupRow| {
        let matched = row.matched.iter().find(|(member, _)| *member == own);
        if row.leader == own { Some(row.last) } else { matched.map(|(_, index)| *index) }
    };
    let complete = gateway.placement().groups_after(doublings.complete);
    let (mut groups, mut other_groups) = (Vec::new(), 0);
    // During a doubling, some children do not exist yet.
    for (group, row) in (0..).zip(&rows).filter(|(group, row)| *group < complete || row.is_some()) {
        let (last, stored) = (row.as_ref().map(|row| row.last), row.as_ref().and_then(stored));
        if stored.is_some() || replicas(GroupId(group), &nodes, cluster.factor).contains(&own.tag())
        {
            groups.push(json!({"group": group, "last": last, "stored": stored}));
        } else {
            other_groups += 1;
        }
    }
    json!({"alone": false, "groups": groups, "other_groups": other_groups})
}
