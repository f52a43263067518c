//! Waits for conditions, never for a fixed time.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::TIMEOUT;

const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Checks a condition until it holds. The pauses grow, because a check often starts a program or
/// renders all metrics, and takes the CPU from the work that the test waits for.
#[track_caller]
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < TIMEOUT, "{what}: not in time");
        thread::sleep((start.elapsed() / 4).clamp(PAUSE_MIN, PAUSE_MAX));
    }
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
