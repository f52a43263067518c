//! Sweeps the archive for what hung or removed nodes have written of deleted sessions and redacted
//! events.

use std::time::Duration;

use super::STOP_POLL;
use crate::archiver::job::{Job, JobOutcome};
use crate::archiver::node::Node;

/// The time until the first sweep, and until the next one after a failure. A node that is restarted
/// every day must sweep too.
const FIRST_PAUSE: Duration = Duration::from_secs(10 * 60);

/// Sweeps twice within `erase_within`, until the server stops.
pub(super) async fn run(node: &impl Node, erase_within: Duration) {
    let period = erase_within / 2;
    let (mut next, mut after) = (node.now() + period.min(FIRST_PAUSE), None);
    while !node.is_stopping() {
        if node.now() < next || !node.status().may_write() {
            node.sleep(STOP_POLL).await;
            continue;
        }
        match node.perform(Job::Sweep { now: node.wall(), after: after.clone() }).await {
            Some(JobOutcome::Swept(None)) => (next, after) = (node.now() + period, None),
            Some(JobOutcome::Swept(page)) => after = page,
            _ => next = node.now() + period.min(FIRST_PAUSE),
        }
    }
}
