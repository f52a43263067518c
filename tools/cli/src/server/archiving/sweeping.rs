//! Sweeps the archive for what hung or removed nodes have written of deleted sessions and redacted
//! events.

use std::time::{Duration, Instant};

use archive::{Archiver, Job, JobOutcome};
use node::Gateway;
use runtime::rt;

use super::STOP_POLL;
use super::calls::{ask, wall_clock};

/// The time until the first sweep, and until the next one after a failure. A node that is restarted
/// every day must sweep too.
const FIRST_PAUSE: Duration = Duration::from_secs(10 * 60);

/// Sweeps twice within `erase_within`, until the server stops.
pub(super) async fn run(gateway: Gateway, archiver: Archiver, erase_within: Duration) {
    let period = erase_within / 2;
    let (mut next, mut after) = (Instant::now() + period.min(FIRST_PAUSE), None);
    while !gateway.stopping() {
        if Instant::now() < next || archiver.status().cluster.is_none() {
            rt::sleep(STOP_POLL).await;
            continue;
        }
        match ask(&archiver, Job::Sweep { now: wall_clock(), after: after.clone() }).await {
            Some(JobOutcome::Swept(None)) => (next, after) = (Instant::now() + period, None),
            Some(JobOutcome::Swept(page)) => after = page,
            _ => next = Instant::now() + period.min(FIRST_PAUSE),
        }
    }
}
