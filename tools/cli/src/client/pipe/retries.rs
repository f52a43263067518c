//! The pauses between the attempts of an upload, and their bound.

use std::time::Duration;

/// The attempts in a row that may fail. The pauses between them add up to 25 seconds.
const ATTEMPTS_MAX: u32 = 16;
/// The pause after the first failure; it doubles each time.
const PAUSE_MIN: Duration = Duration::from_millis(200);
/// A run's lease is not renewed during a pause.
const PAUSE_MAX: Duration = Duration::from_secs(2);
/// An attempt that lasts this long has worked. A proxy may end each request after a fixed time,
/// which must not limit the length of an answer.
const WORKING_MIN: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(crate) struct Retries {
    failures: u32,
}

impl Retries {
    /// Notes for how long an attempt has carried the source's bytes.
    pub(crate) fn note_duration(&mut self, duration: Duration) {
        if WORKING_MIN <= duration {
            self.failures = 0;
        }
    }

    /// Counts a failure. Returns the pause before the next attempt, or `None` if there is none.
    pub(crate) fn next_pause(&mut self) -> Option<Duration> {
        self.failures += 1;
        if ATTEMPTS_MAX <= self.failures {
            return None;
        }
        Some(PAUSE_MAX.min(PAUSE_MIN * 2_u32.pow(self.failures - 1)))
    }
}
