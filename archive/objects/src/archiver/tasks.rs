//! The archiver's background tasks. `rounds` and `packing` copy committed events to the archive:
//!
//! ```text
//!  shard: what is missing? -> events from memory or disk -> archive -> watermark -> shard
//! ```
//!
//! If the archive is unavailable, the next round retries. No client request waits for these tasks.

mod conflicts;
mod inheritance;
pub(crate) mod packing;
pub(super) mod redactions;
mod rounds;
mod sweeping;

use std::time::Duration;

use futures_util::future::{FutureExt, join_all};

use super::Node;
pub use super::copier::Pace;
use crate::store::Capabilities;

/// Covers the claim of an archive after a reboot, and the retries of a write.
const PATIENCE_MIN: Duration = Duration::from_secs(30);
/// The time between two checks of whether the node's access to the archive fails.
const ACCESS_CHECK_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy)]
pub struct Schedule {
    /// Its `interval` is also the time between two rounds.
    pub pace: Pace,
    /// How long a session's events wait for more events before they are archived.
    pub linger: Duration,
    pub erase_within: Duration,
}

impl Schedule {
    /// How long events may wait before the archive counts as stalled.
    pub fn patience(&self) -> Duration {
        PATIENCE_MIN + 2 * self.pace.interval + self.linger
    }
}

/// Runs the tasks for one core, and never returns. Those of a thread, or of the whole node, use its
/// first core.
pub async fn run(node: &impl Node, schedule: Schedule) {
    let mut tasks = vec![
        rounds::run(node, schedule).boxed_local(),
        evict(node).boxed_local(),
        report_access(node).boxed_local(),
    ];
    if node.core() < node.worker().threads().count() {
        tasks.push(packing::run(node, schedule.pace).boxed_local());
    }
    if node.core() == 0 {
        tasks.extend([
            sweeping::run(node, schedule.erase_within).boxed_local(),
            redactions::run(node, schedule.erase_within).boxed_local(),
            conflicts::dismiss_ended(node).boxed_local(),
            inheritance::run(node, schedule.pace.interval).boxed_local(),
        ]);
    }
    join_all(tasks).await;
}

/// Evicts archived events when the disk usage exceeds its limit, while the archive is readable.
async fn evict(node: &impl Node) {
    loop {
        let (bytes, status) = (node.next_excess().await, node.status());
        let is_usable = !status.refuses_reads && status.is_owner() && status.is_trusted();
        if let Some(archive) = status.id.filter(|_| 0 < bytes && is_usable) {
            node.evict(archive, bytes, status.can(Capabilities::has_tails)).await;
        }
    }
}

/// Tells the core's shards when the node's access to the archive begins or ceases to fail.
async fn report_access(node: &impl Node) {
    let mut was_failing = false;
    loop {
        node.sleep(ACCESS_CHECK_INTERVAL).await;
        let is_failing = node.board().access().is_failing(node.now());
        if is_failing != was_failing {
            node.set_archive_failing(is_failing).await;
            was_failing = is_failing;
        }
    }
}
