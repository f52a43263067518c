//! Waits for conditions, never for a fixed time.

use std::thread;
use std::time::{Duration, Instant};

use model::limits::SLOW_PAUSE_MAX;

use crate::harness::TIMEOUT;

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Checks a condition until it holds.
#[track_caller]
pub(crate) fn until(what: &str, is_so: impl FnMut() -> bool) {
    until_after(Duration::ZERO, what, is_so);
}

/// The same if a timer of the server must run out first. That time is added to the timeout.
#[track_caller]
pub(crate) fn until_after(timer: Duration, what: &str, is_so: impl FnMut() -> bool) {
    assert!(holds_within(timer + TIMEOUT, is_so), "{what}: not in time");
}

/// How long a node that has been short of CPU may neither take nor balance leaderships.
pub(crate) fn quarantine_max() -> Duration {
    Duration::from_millis(SLOW_PAUSE_MAX.as_millis())
}

/// Whether a condition comes to hold in time. The pauses grow, because a check often starts a
/// program or renders all metrics, and takes the CPU from the work that the test waits for.
pub(crate) fn holds_within(limit: Duration, mut is_so: impl FnMut() -> bool) -> bool {
    let start = Instant::now();
    while !is_so() {
        if start.elapsed() >= limit {
            return false;
        }
        thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
    }
    true
}

/// Repeats an attempt until one takes less than `limit`. A pause delays one attempt, but a fault of
/// the server delays all of them.
#[track_caller]
pub(crate) fn once_within(limit: Duration, what: &str, mut attempt: impl FnMut()) {
    until(what, || {
        let start = Instant::now();
        attempt();
        start.elapsed() < limit
    });
}

/// Runs an attempt that must act before a timer of the server runs out. An attempt that has
/// measured its own delay returns `None`, and the next one gets a timer that is twice as long.
#[track_caller]
pub(crate) fn beat_timer<T>(first: Duration, mut attempt: impl FnMut(Duration) -> Option<T>) -> T {
    let outcome = [1, 2, 4, 8].into_iter().find_map(|factor| attempt(factor * first));
    outcome.expect("the machine is too slow even for the longest timer")
}

/// Checks that a condition keeps holding, where the server has no event to wait for. A slow machine
/// may hide a fault from this check, but never makes it fail.
#[track_caller]
pub(crate) fn throughout(time: Duration, what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while start.elapsed() < time {
        thread::sleep(PAUSE_MAX);
        assert!(is_so(), "{what}: no longer after {:?}", start.elapsed());
    }
}
