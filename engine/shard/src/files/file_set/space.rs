//! What a shard knows of the room on its disk.

use model::ids::Now;

use super::FileSet;
use super::locks::Lock;
use super::reserve::Reserve;
use crate::effect::{LogWrite, SegmentNumber};

/// Monotonic microseconds between retries when the disk has no room.
pub(crate) const SPACE_RETRY_MICROS: u64 = 500_000;
/// Monotonic microseconds for which the node counts as above its bound after an order to evict.
const ORDER_MICROS: u64 = 60_000_000;

/// A batch in flight for which the disk had no room.
#[derive(Debug)]
pub(crate) struct RefusedBatch {
    /// `None` while it is being written again.
    pub(crate) write: Option<LogWrite>,
    pub(crate) retry_at: u64,
    /// Whether the room that the reserve has released was not enough.
    pub(crate) is_stuck: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Space {
    pub(crate) reserve: Reserve,
    /// The shard's share of the free bytes on the disk, once it is known.
    pub(crate) free_bytes: Option<u64>,
    /// When to retry after the disk had no room for a segment.
    pub(crate) segment_retry_at: Option<u64>,
    /// The newest segment in which each batch takes room, from the reserve if need be.
    pub(crate) sparse: Option<SegmentNumber>,
    pub(crate) refused_batch: Option<RefusedBatch>,
    /// Since when records wait that cannot be submitted to the disk.
    pub(crate) log_stuck_since: Option<u64>,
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
        Space { reserve: Reserve::new(segment_bytes), ..Space::default() }
    }

    /// Whether the disk lacks room for the reserve, the log, a flush or a snapshot.
    pub(crate) fn no_space(&self) -> bool {
        self.no_space_to_write() || self.lacks_snapshot_room
    }

    /// The same without snapshots. While only one of those lacks room, other groups still grow.
    pub(crate) fn no_space_to_write(&self) -> bool {
        self.reserve.is_short() || self.is_disk_full()
    }

    /// Whether the last attempt to write the log, a segment or a checkpoint found no room.
    pub(crate) fn is_disk_full(&self) -> bool {
        self.segment_retry_at.is_some()
            || self.refused_batch.is_some()
            || self.checkpoint_retry_at.is_some()
    }

    /// Whether records wait for room on the disk.
    pub(crate) fn is_log_full(&self) -> bool {
        (self.log_stuck_since.is_some() && self.segment_retry_at.is_some())
            || self.refused_batch.as_ref().is_some_and(|refused| refused.is_stuck)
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

impl FileSet {
    /// Whether a sweep may keep its new, durable chunk. It may have taken the reserve, and only the
    /// next flush frees what it replaces. `None` until that is known.
    pub(crate) fn can_keep_rewrite(&self, chunk_bytes: u64) -> Option<bool> {
        if chunk_bytes <= self.space.reserve.room_to_rewrite() {
            return Some(true);
        }
        self.has_room_to_flush()
    }

    /// Whether the reserve covers the next flush. `None` until that is known.
    pub(crate) fn has_room_to_flush(&self) -> Option<bool> {
        let Space { reserve, refused_batch, .. } = &self.space;
        if refused_batch.as_ref().is_some_and(|refused| refused.is_stuck) {
            return Some(false);
        }
        if !reserve.is_measured() {
            return None;
        }
        if !reserve.is_short() {
            return Some(true);
        }
        // A running flush has taken an unknown part of what it needs.
        (!self.locks.is_held(Lock::Checkpoint)).then(|| reserve.covers_flush())
    }
}
