//! Limits repeated log lines: a node that is gone is dialed twice a second, and any client can try
//! to connect as often as it likes.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The least time between two equal lines.
const QUIET: Duration = Duration::from_secs(10);
/// The most different lines that are remembered.
const REMEMBERED: usize = 256;

/// The lines that were logged recently.
#[derive(Debug, Default)]
pub(crate) struct LogThrottle(Mutex<BTreeMap<String, Instant>>);

impl LogThrottle {
    /// Whether a line is to be logged now.
    pub(crate) fn is_new(&self, text: &str, now: Instant) -> bool {
        let mut logged = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        logged.retain(|_, at| now < *at + QUIET);
        if logged.contains_key(text) || REMEMBERED <= logged.len() {
            return false;
        }
        logged.insert(text.to_owned(), now);
        true
    }
}
