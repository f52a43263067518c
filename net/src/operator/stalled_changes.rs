//! Notices moves, doublings and drains that make no progress. No start of theirs is stored, so each
//! node counts from its own first look.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use node::Gateway;
use runtime::rt;

use super::Operator;
use super::members::shares;

const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The time without progress after which `status` warns.
const PATIENCE: Duration = Duration::from_secs(60 * 60);

/// The warnings of the last check.
#[derive(Debug, Clone, Default)]
pub(super) struct StalledChanges(Arc<Mutex<Vec<String>>>);

/// The steps that a change had left at the last check, and when that number last fell.
#[derive(Debug, Default)]
pub(crate) struct ChangeProgress(Option<(usize, Instant)>);

impl StalledChanges {
    pub(super) fn lock(&self) -> MutexGuard<'_, Vec<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl ChangeProgress {
    /// Takes the steps that are left now, and returns whether the change has stalled.
    pub(crate) fn update(&mut self, steps: usize, now: Instant) -> bool {
        let since = match self.0 {
            Some((before, since)) if steps >= before => since,
            Some(_) | None => now,
        };
        self.0 = (steps > 0).then_some((steps, since));
        now.duration_since(since) >= PATIENCE
    }
}

/// Checks the cluster's changes until the server stops.
pub(crate) async fn watch_changes(gateway: Gateway, operator: Operator) {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let cluster = &operator.config.cluster;
    let watch = async {
        let mut progress: [ChangeProgress; 3] = Default::default();
        loop {
            rt::sleep(CHECK_INTERVAL).await;
            let rows = gateway.groups(gateway.doublings().complete).await;
            // A group without a leader is a problem of its own, and hides its members.
            if rows.contains(&None) {
                continue;
            }

            let intent = status.intent();
            let (_, moving) = shares(&rows, &intent.data_nodes(&cluster.write), cluster.factor);
            let undrained = rows.iter().flatten();
            let undrained = undrained
                .filter(|row| row.voters.len() > 1 && status.is_draining(row.leader.tag()));
            let changes = [
                ("the move of groups", moving),
                ("the doubling of groups", usize::from(intent.doublings().is_running())),
                ("a drain", undrained.count()),
            ];

            let mut warnings = Vec::new();
            for (progress, (change, steps)) in progress.iter_mut().zip(changes) {
                if progress.update(steps, Instant::now()) {
                    warnings.push(format!("{change} has made no progress for over an hour"));
                }
            }
            *operator.stalled_changes.lock() = warnings;
        }
    };
    or(watch, gateway.stopped()).await;
}
