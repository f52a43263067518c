//! The response times that nodes exchange in their pulses, and how a shard measures them. Times are
//! monotonic microseconds.

use rkyv::{Archive, Deserialize, Serialize};

/// A larger batch counts by its time for this many bytes, because it takes long on any disk.
const SYNC_BYTES: usize = 1024 * 1024;
/// How long the last sync says something about the disk.
const SYNC_VALID_MICROS: u64 = 3_000_000;

/// The order of the fields is the wire format.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Vitals {
    /// The sender's clock.
    pub sent_at: u64,
    /// The receiver's last `sent_at`, plus the time for which the sender has held it.
    pub echo: Option<u64>,
    /// The round trip within which the sender reaches half of the other live data nodes.
    pub round_trip: u64,
    /// The longest of the sender's last log writes.
    pub sync: u64,
}

/// The last vitals of another node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReceivedVitals {
    pub(crate) vitals: Vitals,
    pub(crate) at: u64,
}

impl ReceivedVitals {
    pub(crate) fn echo(&self, now: u64) -> u64 {
        self.vitals.sent_at.saturating_add(now.saturating_sub(self.at))
    }

    /// The round trip to that node. An echo from the future belongs to an earlier process.
    pub(crate) fn round_trip(&self) -> Option<u64> {
        self.at.checked_sub(self.vitals.echo?)
    }
}

/// The durations of the last log writes.
#[derive(Debug, Default)]
pub(crate) struct SyncTimes {
    last: [u64; 4],
    ended_at: u64,
}

impl SyncTimes {
    pub(crate) fn note(&mut self, bytes: usize, began: u64, now: u64) {
        self.last.rotate_right(1);
        self.last[0] = now.saturating_sub(began) / bytes.div_ceil(SYNC_BYTES).max(1) as u64;
        self.ended_at = now;
    }

    pub(crate) fn longest(&self) -> u64 {
        self.last.into_iter().max().unwrap_or(0)
    }

    /// Zero for an idle log, whose disk may have recovered.
    pub(crate) fn shortest(&self, now: u64) -> u64 {
        let is_valid = now < self.ended_at + SYNC_VALID_MICROS;
        self.last.into_iter().min().filter(|_| is_valid).unwrap_or(0)
    }
}
