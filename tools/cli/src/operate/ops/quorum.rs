//! Warns if a restart of a node would leave a group without its quorum.
//!
//! During an upgrade the new command talks to the old server, so this uses only released routes.

use std::time::{Duration, Instant};

use super::console::Console;
use super::responses::{ClusterStatus, Observer};
use crate::base::output;

/// A smaller group loses its quorum in every restart, which is no news to its operator.
const VOTERS_MIN: usize = 3;
/// The time limit for reading groups. Each group without a leader takes seconds.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints the warning for a node, by default the console's. The command succeeds in any case.
pub(super) fn warn(console: &Console, node: Option<&str>) {
    let unknown = || Err("cannot tell whether a restart would cost the quorum".to_owned());
    if let Err(risk) = check(console, node).unwrap_or_else(unknown) {
        output::note(&format!("warning: {risk}; see `starcite status`"));
    }
}

/// Whether a restart is safe, or else why not; `None` if the server does not respond in time.
fn check(console: &Console, node: Option<&str>) -> Option<Result<(), String>> {
    let status = console.cluster_status().ok()?;
    let ClusterStatus { write_nodes: data_nodes, write_replication_factor: factor, .. } = status;
    let node = node.unwrap_or(&status.node);
    if factor < VOTERS_MIN {
        return Some(Ok(()));
    }
    let ready = console.ready_nodes().ok()?;
    let Observer { visible_nodes: visible, node_statuses } = status.observer;
    let is_unavailable = |name: &&String| {
        // A node that is drained or being removed is never ready, but it votes.
        let is_leaving = node_statuses.get(*name).is_some_and(|status| status == "draining")
            || !data_nodes.contains(name);
        let votes = ready.contains(name) || (is_leaving && visible.contains(name));
        name.as_str() != node && !votes
    };
    let unavailable = data_nodes.iter().filter(is_unavailable).count();
    let has_spare_voter = 2 * (unavailable + 1) < factor.min(data_nodes.len());
    // Until the groups have moved, a removed node is still a voter.
    if has_spare_voter && console.members().ok()?.settled {
        return Some(Ok(()));
    }
    let began = Instant::now();
    for group in 0..status.num_groups {
        if SEARCH_TIMEOUT < began.elapsed() {
            return None;
        }
        let holders = console.group(&group.to_string()).ok()?;
        let voters = if holders.leader.is_some() { holders.voters } else { holders.replicas };
        let absent: Vec<&str> = voters.iter().filter(is_unavailable).map(String::as_str).collect();
        let is_voter = voters.iter().any(|name| name == node);
        if is_voter && VOTERS_MIN <= voters.len() && voters.len() <= 2 * (absent.len() + 1) {
            return Some(Err(format!(
                "restarting {node} now would cost the quorum of group {group} (voters: {}; not \
                 ready: {})",
                voters.join(", "),
                absent.join(", ")
            )));
        }
    }
    Some(Ok(()))
}
