//! The nodes that hold data, as text.

use super::responses::{Member, Members, Preference};

/// A line for each node, one for each group with a preferred leader, and one that shows whether
/// groups are being moved.
pub(crate) fn members(members: &Members) -> String {
    let node = |member: &Member| {
        let Member { node, address, zone, status, data, groups, leads, learning, leaving } = member;
        let address = address.as_deref().unwrap_or("-");
        let zone = zone.as_ref().map(|zone| format!(" zone={zone}")).unwrap_or_default();
        format!(
            "node={node} address={address}{zone} status={status} data={data} groups={groups} \
             leads={leads} learning={learning} leaving={leaving}"
        )
    };
    let preferred = |Preference { group, node, leader }: &Preference| {
        format!("group={group} preferred={node} leader={}", leader.as_deref().unwrap_or("-"))
    };
    let mut lines: Vec<String> = members.members.iter().map(node).collect();
    lines.extend(members.preferred.iter().map(preferred));
    lines.push(format!(
        "settled={} groups_moving={} groups_without_leader={}",
        members.settled, members.groups_moving, members.groups_without_leader
    ));
    lines.join("\n")
}
