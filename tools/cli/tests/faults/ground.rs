//! Requirements on the machine, sizes of the drills, and timeouts.

use std::fs::File;
use std::time::{Duration, Instant};
use std::{fmt, thread};

/// The timeout of a start, a stop or a response. The drills share their CPUs with other processes.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(180);

/// Runs one drill at a time: each uses both cores.
pub(crate) fn alone() -> File {
    services::lock("drill")
}

/// Reports what the machine does not allow.
pub(crate) fn skipped(what: &str, why: impl fmt::Display) {
    services::skipped(&format!("{what}: {why}"));
}

/// The seed of a drill's choices. It is printed, so that a failed drill can be repeated.
pub(crate) fn seed() -> u64 {
    let seed = size("DRILL_SEED", 1);
    println!("DRILL_SEED={seed}");
    seed
}

/// A size of a drill: the value of the variable, or the default that every change is tested with.
pub(crate) fn size(variable: &str, usual: u64) -> u64 {
    let given = std::env::var(variable).ok();
    given.map_or(usual, |text| text.parse().expect("the size of a drill is a number"))
}

/// Waits for a condition.
///
/// # Panics
/// If the condition does not hold in time.
#[track_caller]
pub(crate) fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    let start = Instant::now();
    while !is_so() {
        assert!(start.elapsed() < TIMEOUT, "{what}: not in time");
        thread::sleep(Duration::from_millis(10));
    }
}

/// Lets the load run for some time.
pub(crate) fn rest(milliseconds: u64) {
    thread::sleep(Duration::from_millis(milliseconds));
}
