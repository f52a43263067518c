//! The progress of a long command, on standard error. A short command prints none.

use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use crate::base::output;

/// The time before the first line, and between two lines.
const INTERVAL: Duration = Duration::from_secs(5);

/// Counts the sessions and events that the threads of a command have handled.
#[derive(Debug)]
pub(crate) struct Progress {
    command: &'static str,
    began: Instant,
    counts: Mutex<Counts>,
}

#[derive(Debug, Default)]
struct Counts {
    sessions: u64,
    events: u64,
    /// When the last line was printed, since the command began.
    printed: Duration,
    hint: String,
}

impl Progress {
    pub(crate) fn new(command: &'static str) -> Progress {
        Progress { command, began: Instant::now(), counts: Mutex::default() }
    }

    /// Counts further sessions and events, and prints a line if one is due.
    pub(crate) fn add(&self, sessions: u64, events: u64) {
        if let Some(line) = self.line_after(sessions, events, self.began.elapsed()) {
            output::note(&line);
        }
    }

    /// Sets the text that ends each further line.
    pub(crate) fn set_hint(&self, hint: &str) {
        self.counts.lock().unwrap_or_else(PoisonError::into_inner).hint = format!("; {hint}");
    }

    pub(crate) fn line_after(&self, sessions: u64, events: u64, now: Duration) -> Option<String> {
        let mut counts = self.counts.lock().unwrap_or_else(PoisonError::into_inner);
        counts.sessions += sessions;
        counts.events += events;
        if now < counts.printed + INTERVAL {
            return None;
        }
        counts.printed = now;
        let Counts { sessions, events, hint, .. } = &*counts;
        let (command, seconds) = (self.command, now.as_secs());
        // `delete` handles no events.
        let events = if *events == 0 { String::new() } else { format!(" and {events} events") };
        Some(format!("{command}: {sessions} sessions{events} after {seconds} s{hint}"))
    }
}
