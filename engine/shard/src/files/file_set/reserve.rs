//! The reserve of disk space. Freeing space needs space: a checkpoint must be written before the
//! log, deleted sessions or evicted events can go. The shard therefore keeps as much allocated as
//! its next flush may write, and some more. While the disk cannot supply that, the shard refuses
//! clients' writes. Deletions, elections and some of the archiver's watermarks continue.
//!
//! A file system without `fallocate` has no reserve.

use model::ids::{Duration, Instant, Now};

use crate::effect::DiskOp;

/// The time between two attempts to complete the reserve.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The reserve grows in steps of this fraction of a segment, as a divisor.
const STEP_SHARE: u64 = 16;
/// A batch and the head of a checkpoint do not shrink with the segments.
const STEP_BYTES_MIN: u64 = 8 * 1024;
/// Steps beyond the unflushed bytes. They are for the chunk of an eviction, for the log after a
/// start, and for the writes that arrive while the reserve grows.
const SPARE_STEPS: u64 = 3;

#[derive(Debug, Default)]
pub(crate) struct Reserve {
    step_bytes: u64,
    /// Its size in the disk's last response.
    bytes: u64,
    /// About the most that a flush would write.
    unflushed_bytes: u64,
    /// The records that a snapshot has yet to add to those. Their room is allocated in advance, so
    /// that two shards cannot count on the same free space.
    pub(crate) snapshot_bytes: u64,
    /// What is left of its size at the start, until the log is replayed. The unflushed bytes are
    /// not known before that, and new segments would take the room that it gave up meanwhile.
    pub(crate) inherited_bytes: u64,
    /// The size that the request in flight asks for.
    requested: Option<u64>,
    /// Whether a write may have taken from it since that response.
    may_be_used: bool,
    /// When to retry, while the disk has no room for all of it.
    retry_at: Option<Instant>,
}

impl Reserve {
    pub(crate) fn new(segment_bytes: u64) -> Reserve {
        let step_bytes = STEP_BYTES_MIN.max(segment_bytes / STEP_SHARE);
        Reserve { step_bytes, ..Reserve::default() }
    }

    /// Whether the disk has no room for all of it.
    pub(crate) fn is_short(&self) -> bool {
        self.retry_at.is_some()
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Whether a flush of so many bytes lets the reserve shrink.
    pub(crate) fn shrinks_after(&self, unflushed_bytes: u64) -> bool {
        self.step_bytes <= unflushed_bytes
    }

    /// Bytes that an eviction may write, and still leave room for the checkpoint after it.
    pub(crate) fn room_to_rewrite(&self) -> u64 {
        self.step_bytes
    }

    /// Whether it has room for the next flush, with the snapshot's records.
    pub(super) fn covers_flush(&self) -> bool {
        self.covers(self.unflushed_bytes + self.snapshot_bytes)
    }

    /// Whether it has room for a flush of so many bytes.
    pub(crate) fn covers(&self, flush_bytes: u64) -> bool {
        flush_bytes + self.step_bytes / 2 <= self.bytes
    }

    /// The request that brings it to the size for so many unflushed bytes, if one is due.
    pub(crate) fn adjust(&mut self, unflushed_bytes: u64, now: Now) -> Option<DiskOp> {
        self.unflushed_bytes = unflushed_bytes;
        let steps = (unflushed_bytes + self.snapshot_bytes) / self.step_bytes;
        let bytes = self.inherited_bytes.max((steps + SPARE_STEPS) * self.step_bytes);
        let is_due = match self.retry_at {
            Some(at) => self.may_be_used || at <= now.monotonic,
            None => self.may_be_used || bytes != self.bytes,
        };
        (is_due && self.requested.is_none()).then(|| self.request(bytes))
    }

    /// The request that frees room for a batch of the log, unless a request is in flight.
    pub(crate) fn release(&mut self, batch_bytes: u64, now: Now) -> Option<DiskOp> {
        self.retry_at = Some(now.monotonic + RETRY_INTERVAL);
        // A file system that copies on write needs room for its own structures too.
        let bytes = self.bytes.saturating_sub(batch_bytes + self.step_bytes / 4);
        self.requested.is_none().then(|| self.request(bytes))
    }

    fn request(&mut self, bytes: u64) -> DiskOp {
        (self.requested, self.may_be_used) = (Some(bytes), false);
        DiskOp::Reserve { bytes }
    }

    /// Takes the disk's response. `is_for_log` says that a batch waits for the released room.
    pub(crate) fn resized(&mut self, bytes: u64, is_for_log: bool, now: Now) {
        let requested = self.requested.take().expect("the disk responds to a request");
        self.bytes = bytes;
        // The reserve must not stay short for room that a flush or the log has used.
        self.inherited_bytes = self.inherited_bytes.min(bytes);
        self.retry_at = (bytes < requested || is_for_log).then_some(now.monotonic + RETRY_INTERVAL);
    }

    /// Notes that a file is complete or was abandoned.
    pub(crate) fn note_write(&mut self) {
        self.may_be_used = true;
    }

    /// Whether the disk has reported its size since the last file was complete.
    pub(crate) fn is_measured(&self) -> bool {
        !self.may_be_used && !self.is_resizing()
    }

    pub(crate) fn is_resizing(&self) -> bool {
        self.requested.is_some()
    }
}
