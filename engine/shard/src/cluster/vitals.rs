//! The response times that nodes exchange in their pulses, and how a shard measures them.

use model::ids::{Duration, Instant};
use rkyv::{Archive, Deserialize, Serialize};

/// A larger batch counts by its time for this many bytes, because it takes long on any disk.
const SYNC_BYTES: usize = 1024 * 1024;
/// How long the last sync says something about the disk.
const SYNC_TTL: Duration = Duration::from_secs(3);

/// The order of the fields is the wire format.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vitals {
    /// The sender's clock.
    pub sent_at: Instant,
    /// The receiver's last `sent_at`, plus the time for which the sender has held it.
    pub echo: Option<Instant>,
    /// The round trip within which the sender reaches half of the other live data nodes.
    pub round_trip: Duration,
    /// The longest of the sender's last log writes.
    pub sync: Duration,
}

/// The last vitals of another node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceivedVitals {
    pub(crate) vitals: Vitals,
    pub(crate) at: Instant,
}

impl ReceivedVitals {
    pub(crate) fn echo(&self, now: Instant) -> Instant {
        self.vitals.sent_at.saturating_add(now.since(self.at))
    }

    /// The round trip to that node. An echo from the future belongs to an earlier process.
    pub(crate) fn round_trip(&self) -> Option<Duration> {
        self.vitals.echo.filter(|echo| *echo <= self.at).map(|echo| self.at.since(echo))
    }
}

/// The durations of the last log writes.
#[derive(Debug, Default)]
pub(crate) struct SyncTimes {
    last: [Duration; 4],
    ended_at: Instant,
}

impl SyncTimes {
    pub(crate) fn note(&mut self, bytes: usize, began: Instant, now: Instant) {
        self.last.rotate_right(1);
        self.last[0] = now.since(began) / bytes.div_ceil(SYNC_BYTES).max(1) as u64;
        self.ended_at = now;
    }

    pub(crate) fn longest(&self) -> Duration {
        self.last.into_iter().max().unwrap_or_default()
    }

    /// Zero for an idle log, whose disk may have recovered.
    pub(crate) fn shortest(&self, now: Instant) -> Duration {
        let is_valid = now < self.ended_at + SYNC_TTL;
        self.last.into_iter().min().filter(|_| is_valid).unwrap_or_default()
    }
}
