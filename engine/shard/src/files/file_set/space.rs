//! What a shard knows of the room on its disk.

use model::ids::Now;

use super::reserve::Reserve;

/// Monotonic microseconds between retries when the disk has no room.
pub(crate) const SPACE_RETRY_MICROS: u64 = 500_000;
/// Monotonic microseconds for which the node counts as above its bound after an order to evict.
const ORDER_MICROS: u64 = 60_000_000;

#[derive(Debug)]
pub(crate) struct Space {
    pub(crate) reserve: Reserve,
    /// The shard's share of the free bytes on the disk, once it is known.
    pub(crate) free_bytes: Option<u64>,
    /// When to retry a checkpoint that has found no room. Set until one is durable.
    pub(crate) checkpoint_retry_at: Option<u64>,
    /// Whether a group waits for a snapshot that has found no room.
    pub(crate) lacks_snapshot_room: bool,
    /// When the next attempt to convert the checkpoint to tables may begin.
    pub(crate) convert_at: u64,
    above_bound_until: u64,
}

impl Space {
    pub(super) fn new(segment_bytes: u64) -> Space {
        Space {
            reserve: Reserve::new(segment_bytes),
            free_bytes: None,
            checkpoint_retry_at: None,
            lacks_snapshot_room: false,
            convert_at: 0,
            above_bound_until: 0,
        }
    }

    /// Whether so many bytes are free beside the reserve, as far as that is known.
    pub(crate) fn has_free(&self, bytes: u64) -> bool {
        self.free_bytes.is_none_or(|free| bytes <= free)
    }

    pub(crate) fn note_above_bound(&mut self, now: Now) {
        self.above_bound_until = now.monotonic + ORDER_MICROS;
    }

    /// Whether the node was above its bound a short time ago.
    pub(crate) fn is_above_bound(&self, now: Now) -> bool {
        now.monotonic < self.above_bound_until
    }
}
