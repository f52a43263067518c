//! How long a shard that was too slow accepts no leaderships. A shard that leads nothing often
//! seems to have recovered, so each relapse doubles the time.

use model::ids::{Duration, Instant};
use model::limits::{SLOW_PAUSE_MAX, SLOW_PAUSE_MIN};

#[derive(Debug, Default)]
pub(crate) struct Quarantine {
    until: Option<Instant>,
    length: Duration,
    ended_at: Instant,
}

impl Quarantine {
    /// Begins the quarantine, or restarts it.
    pub(crate) fn extend(&mut self, now: Instant) {
        if !self.is_active() {
            let length = if self.is_recent(now) { self.length * 2 } else { SLOW_PAUSE_MIN };
            self.length = length.min(SLOW_PAUSE_MAX);
        }
        self.until = Some(now + self.length);
    }

    /// Returns whether the quarantine ends now.
    pub(crate) fn end_if_due(&mut self, now: Instant) -> bool {
        let is_due = self.until.take_if(|until| *until <= now).is_some();
        if is_due {
            self.ended_at = now;
        }
        is_due
    }

    pub(crate) fn is_active(&self) -> bool {
        self.until.is_some()
    }

    /// Whether the last quarantine ended so recently that slowness is a relapse.
    pub(crate) fn is_recent(&self, now: Instant) -> bool {
        now < self.ended_at.saturating_add(self.length)
    }
}
