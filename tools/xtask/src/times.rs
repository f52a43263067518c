//! Measures the stages of the gate, and prints tables of times.

use std::time::{Duration, Instant};

/// How long a stage or a test took.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Timing {
    pub(crate) name: String,
    pub(crate) elapsed: Duration,
}

/// Runs a stage, and adds its time to `timings`.
pub(crate) fn measure<T>(timings: &mut Vec<Timing>, name: &str, stage: impl FnOnce() -> T) -> T {
    let start = Instant::now();
    let result = stage();
    timings.push(Timing { name: name.to_owned(), elapsed: start.elapsed() });
    result
}

/// Prints a table in the format of `.ci/run`, which adds its own stages.
pub(crate) fn print(heading: &str, timings: &[Timing]) {
    println!("== {heading}");
    for timing in timings {
        println!("{:7.1} s  {}", timing.elapsed.as_secs_f64(), timing.name);
    }
}
