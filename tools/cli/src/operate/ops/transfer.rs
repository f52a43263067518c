//! `ops transfer`: selects a group's leader, waits for it, and explains a timeout.

use serde_json::Value;

use super::{Console, WAIT_MS, items};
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
    if console.wait_until(WAIT_MS, || console.group(group).is_ok_and(|it| it["leader"] == node)) {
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
pub(crate) fn obstacle(node: &str, group: &Value, overview: &Value) -> String {
    let Some(leader) = group["leader"].as_str() else {
        return "the group has no leader, and needs a majority of its nodes".to_owned();
    };
    let mut nodes = items(&overview["nodes"]).iter();
    let row = nodes.find(|row| row["node"] == node).unwrap_or(&Value::Null);
    let (state, report) = (row["state"].as_str().unwrap_or("lost"), &row["report"]);
    let lag = row["lag_entries"].as_u64().unwrap_or(0);
    if group["preferred"] != node {
        "a later order has replaced this one".to_owned()
    } else if !items(&group["voters"]).iter().any(|voter| voter == node) {
        format!("{node} no longer holds the group")
    } else if matches!(state, "suspect" | "lost" | "elsewhere") {
        format!("{node} is unreachable")
    } else if state == "draining" || report["reason"] == "draining" {
        format!("{node} is drained or stopping")
    } else if report["no_space"] == true {
        format!("the disk of {node} is full")
    } else if let Some(damage) = report["damaged_table"].as_str() {
        format!("{node} has a damaged table ({damage})")
    } else if let Some(reason) = report["reason"].as_str() {
        format!("{node} is not ready ({reason})")
    } else if model::limits::LEARNER_LAG_MAX < lag {
        format!("{node} is {lag} entries behind its leaders")
    } else if report["slow"] == true {
        format!("{node} is too short of CPU to take over from {leader}")
    } else {
        format!(
            "{node} is ready, but has not taken over from {leader}; check the latency of its disk, \
             and the network between the two"
        )
    }
}
