//! What a shard knows of the room on its disk.

use model::ids::{Duration, Instant, Now};

use super::FileSet;
use super::locks::Lock;
use super::reserve::Reserve;
use crate::effect::{DiskOp, LogWrite, SegmentNumber};

/// The time between two attempts to write a batch for which the disk has no room.
const REFUSED_RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The time between retries when the disk has no room.
const SPACE_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// How long the node counts as above its bound after an order to evict.
const ORDER_TTL: Duration = Duration::from_secs(60);

/// A disk is nearly full if its free space is less than what so many small evictions may write.
const NEARLY_FULL_EVICTIONS: u64 = 4;

/// A batch in flight for which the disk had no room.
#[derive(Debug)]
struct RefusedBatch {
    /// `None` while it is being written again.
    write: Option<LogWrite>,
    retry_at: Instant,
    /// Whether the room that the reserve has released was not enough.
    is_stuck: bool,
}

/// What the next flush and the running eviction are going to write, beyond the dirty records.
#[derive(Debug, Default)]
pub(crate) struct Promised {
    /// The records of the watermarks that are proposed.
    pub(crate) watermark_bytes: u64,
    /// The records of the eviction's sessions, and the events that it copies.
    pub(crate) eviction_bytes: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Space {
    reserve: Reserve,
    /// The shard's share of the free bytes on the disk, once it is known.
    free_bytes: Option<u64>,
    /// The reserve's size at that measurement. It has grown at the cost of those bytes since.
    reserved_beside_free: u64,
    pub(crate) promised: Promised,
    /// When to retry after the disk had no room for a segment.
    segment_retry_at: Option<Instant>,
    /// The newest segment in which each batch takes room, from the reserve if need be.
    sparse: Option<SegmentNumber>,
    refused_batch: Option<RefusedBatch>,
    /// Since when records wait that cannot be submitted to the disk.
    log_stuck_since: Option<Instant>,
    /// When to retry a checkpoint that has found no room. Set until one is durable.
    checkpoint_retry_at: Option<Instant>,
    /// Whether a group waits for a snapshot that has found no room.
    lacks_snapshot_room: bool,
    above_bound_until: Instant,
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

    /// Whether the disk is full, or has little more room than the reserve.
    pub(crate) fn is_nearly_full(&self) -> bool {
        self.no_space() || !self.has_free(NEARLY_FULL_EVICTIONS * self.reserve.room_to_rewrite())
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

    /// The bytes that are left of the free space and the reserve after a flush of so many bytes,
    /// and after what is promised. Work that needs more would keep every flush from ending.
    pub(crate) fn spare_bytes(&self, flush_bytes: u64) -> u64 {
        let mut bytes = self.reserve.bytes();
        if !self.reserve.is_short() {
            let free = self.free_bytes.unwrap_or(u64::MAX);
            bytes = bytes.max(free.saturating_add(self.reserved_beside_free));
        }
        let Promised { watermark_bytes, eviction_bytes } = self.promised;
        bytes.saturating_sub(flush_bytes + watermark_bytes + eviction_bytes)
    }

    /// Promises more bytes to the running eviction, if they leave a margin for errors of the
    /// estimates and for the checkpoint itself.
    pub(crate) fn promise_to_eviction(&mut self, bytes: u64, flush_bytes: u64) -> bool {
        let all = self.promised.eviction_bytes + bytes;
        let margin = all.min(self.reserve.room_to_rewrite() / 2) + all / 8;
        let fits = bytes == 0 || bytes + margin <= self.spare_bytes(flush_bytes);
        if fits {
            self.promised.eviction_bytes = all;
        }
        fits
    }

    pub(crate) fn free_bytes(&self) -> Option<u64> {
        self.free_bytes
    }

    pub(crate) fn reserve(&self) -> &Reserve {
        &self.reserve
    }

    pub(crate) fn reserve_mut(&mut self) -> &mut Reserve {
        &mut self.reserve
    }

    pub(crate) fn lacks_segment_room(&self) -> bool {
        self.segment_retry_at.is_some()
    }

    pub(crate) fn lacks_batch_room(&self) -> bool {
        self.refused_batch.is_some()
    }

    pub(crate) fn lacks_checkpoint_room(&self) -> bool {
        self.checkpoint_retry_at.is_some()
    }

    pub(crate) fn lacks_snapshot_room(&self) -> bool {
        self.lacks_snapshot_room
    }

    pub(crate) fn is_sparse(&self, current: Option<SegmentNumber>) -> bool {
        self.sparse.is_some_and(|sparse| current <= Some(sparse))
    }

    pub(crate) fn may_prepare_segment(&self, now: Now) -> bool {
        self.segment_retry_at.is_none_or(|at| at <= now.monotonic)
    }

    pub(crate) fn may_begin_checkpoint(&self, now: Now) -> bool {
        self.checkpoint_retry_at.is_none_or(|at| at <= now.monotonic)
    }

    pub(crate) fn set_free_bytes(&mut self, bytes: u64) {
        self.free_bytes = Some(bytes);
        self.reserved_beside_free = self.reserve.bytes();
    }

    pub(crate) fn set_lacks_snapshot_room(&mut self, lacks_room: bool) {
        self.lacks_snapshot_room = lacks_room;
    }

    /// Returns since when the log is stuck, if it is.
    pub(crate) fn set_log_stuck(&mut self, is_stuck: bool, now: Now) -> Option<Instant> {
        self.log_stuck_since = is_stuck.then_some(self.log_stuck_since.unwrap_or(now.monotonic));
        self.log_stuck_since
    }

    pub(crate) fn on_segment_ready(&mut self, number: SegmentNumber, is_sparse: bool) {
        if is_sparse {
            self.sparse = Some(number);
        }
        self.segment_retry_at = None;
    }

    pub(crate) fn on_segment_refused(&mut self, now: Now) {
        self.segment_retry_at = Some(now.monotonic + SPACE_RETRY_INTERVAL);
    }

    /// Keeps the batch for a retry. Returns the request that frees room for it.
    pub(crate) fn on_batch_refused(&mut self, write: LogWrite, now: Now) -> Option<DiskOp> {
        // A file system that copies on write refuses batches in any segment.
        self.sparse = self.sparse.max(Some(write.segment));
        let is_stuck = self.refused_batch.is_some();
        let pause = if is_stuck { REFUSED_RETRY_INTERVAL } else { Duration::ZERO };
        let bytes = write.buffer.len() as u64;
        let retry_at = now.monotonic + pause;
        self.refused_batch = Some(RefusedBatch { write: Some(write), retry_at, is_stuck });
        self.reserve.release(bytes, now)
    }

    /// Takes the refused batch, if its retry is due.
    #[inline]
    pub(crate) fn take_due_batch(&mut self, now: Now) -> Option<LogWrite> {
        let refused = self.refused_batch.as_mut()?;
        refused.write.take_if(|_| refused.retry_at <= now.monotonic && !self.reserve.is_resizing())
    }

    pub(crate) fn on_batch_durable(&mut self) {
        self.refused_batch = None;
    }

    pub(crate) fn on_checkpoint_refused(&mut self, now: Now) {
        self.checkpoint_retry_at = Some(now.monotonic + SPACE_RETRY_INTERVAL);
    }

    pub(crate) fn on_checkpoint_durable(&mut self) {
        self.checkpoint_retry_at = None;
        // A segment that it releases makes room for the next one.
        self.segment_retry_at = self.segment_retry_at.map(|_| Instant::ZERO);
    }

    pub(crate) fn note_above_bound(&mut self, now: Now) {
        self.above_bound_until = now.monotonic + ORDER_TTL;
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
