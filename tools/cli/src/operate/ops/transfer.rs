//! `ops transfer`: selects a group's leader, waits for it, and explains a timeout.

use net::{NodeRow, Overview};

use super::responses::Group;
use super::{Console, WAIT_MS};
use crate::base::failure::Failure;
use crate::client::remote::escape;

/// Selects `node`, or cancels the selection without one. Returns the line to print.
pub(super) fn run(console: &Console, group: &str, node: Option<&str>) -> Result<String, Failure> {
    let Some(node) = node else {
        console.post(&format!("/ops/release?group={}", escape(group)))?;
        return Ok(format!("group {group} may be led by any node that holds it"));
    };
    let path = format!("transfer?group={}&node={}", escape(group), escape(node));
    let node = console.command(&path, None)?;
    let leads = || console.group(group).is_ok_and(|group| group.leader.as_ref() == Some(&node));
    if console.wait_until(WAIT_MS, leads) {
        return Ok(format!("group {group} led by {node}"));
    }
    let cause = match (console.group(group), console.overview()) {
        (Ok(group), Ok(overview)) => obstacle(&node, &group, &overview),
        (Err(error), _) | (_, Err(error)) => Failure::from(error).to_string(),
    };
    Err(Failure::failed(format!(
        "timed out after {} s: {node} does not lead group {group} yet: {cause}; \
         the group's latest transfer stays requested",
        WAIT_MS / 1_000
    )))
}

/// Why a node does not lead a group, from the responses of `/ops/groups/N` and `/ops/overview`.
pub(crate) fn obstacle(node: &str, group: &Group, overview: &Overview) -> String {
    let Some(leader) = &group.leader else {
        return "the group has no leader, and needs a majority of its nodes".to_owned();
    };
    let lost = NodeRow { state: "lost".to_owned(), ..NodeRow::default() };
    let row = overview.nodes.iter().find(|row| row.node == node).unwrap_or(&lost);
    let NodeRow { state, lag_entries: lag, .. } = row;
    let report = row.report();
    if group.preferred.as_deref() != Some(node) {
        "a later order has replaced this one".to_owned()
    } else if !group.voters.iter().any(|voter| voter == node) {
        format!("{node} no longer holds the group")
    } else if !row.is_reachable() {
        format!("{node} is unreachable")
    } else if state == "draining" || report.reason() == Some("draining") {
        format!("{node} is drained or stopping")
    } else if report.no_space {
        format!("the disk of {node} is full")
    } else if let Some(damage) = &report.damaged_table {
        format!("{node} has a damaged table ({damage})")
    } else if let Some(reason) = report.reason() {
        format!("{node} is not ready ({reason})")
    } else if *lag > model::limits::LEARNER_LAG_MAX {
        format!("{node} is {lag} entries behind its leaders")
    } else if report.slow {
        format!("{node} is too short of CPU to take over from {leader}")
    } else {
        format!(
            "{node} is ready, but has not taken over from {leader}; check the latency of its disk, \
             and the network between the two"
        )
    }
}
