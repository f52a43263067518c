//! Tells whether a shard refuses new sessions. The use of its memory alone does not: a shard
//! refuses a session that does not fit, so it never reaches its bound exactly.

use std::time::{Duration, Instant};

/// How long a refusal counts. It may have been that of one unusually large session.
const COUNTS: Duration = Duration::from_mins(5);

#[derive(Debug, Default)]
pub(crate) struct SessionRefusals {
    count: u64,
    /// The time of the last refusal that counts, and the bytes of all sessions then.
    last: Option<(Instant, u64)>,
}

impl SessionRefusals {
    /// Takes the shard's number of refusals, and the bytes of its sessions if those are near the
    /// bound. Otherwise idle sessions have made room since the last refusal.
    pub(crate) fn update(&mut self, count: u64, bytes: Option<u64>, now: Instant) {
        if std::mem::replace(&mut self.count, count) < count {
            self.last = bytes.map(|bytes| (now, bytes));
        }
        self.last.take_if(|(at, bytes_then)| *at + COUNTS <= now || bytes < Some(*bytes_then));
    }

    pub(crate) fn are_current(&self) -> bool {
        self.last.is_some()
    }
}
