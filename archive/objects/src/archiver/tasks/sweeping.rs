//! Sweeps the archive for what hung or removed nodes have written of deleted sessions and redacted
//! events.

use std::time::Duration;

use crate::archiver::{Node, Writer};

/// The time until the first sweep, and until the next one after a failure. A node that is restarted
/// every day must sweep too.
const FIRST_PAUSE: Duration = Duration::from_secs(10 * 60);

/// Sweeps twice within `erase_within`.
pub(super) async fn run(node: &impl Node, erase_within: Duration) {
    let period = erase_within / 2;
    let mut after = None::<String>;
    node.sleep(period.min(FIRST_PAUSE)).await;
    loop {
        node.board().wait_until(|| node.status().may_write()).await;
        // A clock that is ahead would remove deletion tombstones early.
        if !node.trusts_clock() {
            node.sleep(period.min(FIRST_PAUSE)).await;
            continue;
        }
        let Ok(next) = node.writer().sweep(node.wall(), after.as_deref()).await else {
            node.sleep(period.min(FIRST_PAUSE)).await;
            continue;
        };
        after = next;
        // A stop halts the task in a sleep, also between two pages.
        node.sleep(if after.is_none() { period } else { Duration::ZERO }).await;
    }
}
