//! Waits for conditions, never for a fixed time.

use std::thread;
use std::time::{Duration, Instant};

use crate::harness::TIMEOUT;

#[track_caller]
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < TIMEOUT, "{what}: not in time");
        thread::sleep(Duration::from_millis(10));
    }
}
