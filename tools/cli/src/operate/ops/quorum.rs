//! Warns if a restart of a node would leave a group without its quorum.
//!
//! During an upgrade the new command talks to the old server, so this uses only released routes.

use std::time::{Duration, Instant};

use super::console::{Console, words};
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
    let status = console.status().ok()?;
    let node = node.or(status["node"].as_str())?;
    let data_nodes = words(&status["write_nodes"]);
    let factor = usize::try_from(status["write_replication_factor"].as_u64()?).ok()?;
    if factor < VOTERS_MIN {
        return Some(Ok(()));
    }
    let ready = console.ready_nodes().ok()?;
    let visible = words(&status["observer"]["visible_nodes"]);
    let is_unavailable = |name: &&String| {
        // A node that is drained or being removed is never ready, but it votes.
        let is_leaving = status["observer"]["node_statuses"][name.as_str()] == "draining"
            || !data_nodes.contains(name);
        let votes = ready.contains(name) || (is_leaving && visible.contains(name));
        name.as_str() != node && !votes
    };
    let unavailable = data_nodes.iter().filter(is_unavailable).count();
    let has_spare_voter = 2 * (unavailable + 1) < factor.min(data_nodes.len());
    // Until the groups have moved, a removed node is still a voter.
    if has_spare_voter && console.members().ok()?["settled"] == true {
        return Some(Ok(()));
    }
    let began = Instant::now();
    for group in 0..status["num_groups"].as_u64()? {
        if SEARCH_TIMEOUT < began.elapsed() {
            return None;
        }
        let holders = console.group(&group.to_string()).ok()?;
        // Only a leader reports the voters.
        let voters =
            words(&holders[if holders["leader"].is_null() { "replicas" } else { "voters" }]);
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
