use std::io;
use std::time::{Duration, Instant};

use model::limits::LOG_STALL_TIMEOUT;
use rustix::io::Errno;

use crate::enter::enter;

/// The result and the number of tries of a call that fails `refusals` times, with each of these
/// errors in turn.
fn outcome(refusals: usize, errors: &[Errno]) -> (io::Result<usize>, usize) {
    let mut tries = 0;
    let outcome = enter(|| {
        tries += 1;
        if refusals < tries { Ok(2) } else { Err(errors[tries % errors.len()].into()) }
    });
    (outcome, tries)
}

#[test]
fn a_refusal_that_passes_is_survived() {
    let (outcome, tries) = outcome(8, &[Errno::AGAIN, Errno::BUSY, Errno::INTR]);
    assert_eq!((outcome.unwrap(), tries), (2, 9));
}

#[test]
fn one_that_stays_counts_before_the_log_stalls() {
    let began = Instant::now();
    let (outcome, tries) = outcome(usize::MAX, &[Errno::BUSY]);
    assert_eq!(outcome.unwrap_err().raw_os_error(), Some(Errno::BUSY.raw_os_error()));
    assert!(1 < tries, "it was tried again");
    assert!(began.elapsed() < Duration::from_millis(2 * LOG_STALL_TIMEOUT.as_millis()));
}

#[test]
fn others_count_at_once() {
    assert_eq!(outcome(usize::MAX, &[Errno::NOMEM]).1, 1);
}
