//! Writes of the log, and what waits for them.

use std::collections::VecDeque;

use model::aligned::AlignedBuffer;
use model::ids::{Duration, Instant, Now};
use model::limits::LOG_STALL_TIMEOUT;
use raft::{Message, Receipt};

use crate::effect::{BatchNumber, DiskOp, LogWrite};
use crate::shard::{GroupSlot, Shard};
use crate::wal::format::Header;

/// The time without a write after which a mark proves that the newest batch is durable.
const MARK_AFTER: Duration = Duration::from_millis(100);
/// How long after a write the log counts as in use.
const IN_USE_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct LogWrites {
    /// What waits for a batch to become durable, in batch order.
    pub(crate) waiting: VecDeque<AfterBatch>,
    /// When the log last had something to do.
    pub(crate) active_at: Instant,
    /// Whether this node has no room for new entries, but other nodes may have.
    pub(crate) lacks_room: bool,
    /// Whether this turn applies nothing, so that the next batch reaches the disk first. The disk
    /// then writes while the core applies the previous batch.
    pub(crate) goes_first: bool,
}

impl LogWrites {
    pub(crate) fn is_in_use(&self, now: Now) -> bool {
        now.monotonic < self.active_at + IN_USE_PERIOD
    }
}

/// What follows once a batch is durable: a receipt for the group's Raft node, and the messages that
/// it may send then.
#[derive(Debug)]
pub(crate) struct AfterBatch {
    pub(crate) batch: BatchNumber,
    pub(crate) slot: GroupSlot,
    pub(crate) receipt: Receipt,
    pub(crate) messages: Vec<Message>,
}

impl Shard {
    /// The time at which the shard needs a tick, so that a mark proves its newest batch.
    #[inline]
    pub fn mark_due_at(&self) -> Option<Instant> {
        self.wal.wants_mark().then(|| self.log_writes.active_at + MARK_AFTER)
    }

    pub(crate) fn write_log(&mut self, now: Now) {
        if self.files.space.may_prepare_segment(now) {
            let is_pinned = self.files.space.lacks_checkpoint_room();
            self.turn
                .ops
                .extend(self.wal.segments_wanted(self.recycling.is_rewriting(), is_pinned));
        }
        if let Some(write) = self.files.space.take_due_batch(now) {
            self.turn.ops.insert(0, DiskOp::LogWrite(write));
        }
        let idle = MARK_AFTER <= now.monotonic.since(self.log_writes.active_at);
        let write = match self.wal.seal() {
            None if self.recycling.wants_segment(self.wal.current_segment()) => {
                self.wal.begin_segment()
            }
            None if idle => self.wal.mark(),
            sealed => sealed,
        };
        if let Some(write) = write {
            self.log_writes.active_at = now.monotonic;
            self.facts.log_batches += 1;
            self.facts.log_records += u64::from(Header::records_of(write.buffer.as_slice()));
            self.facts.log_bytes += write.buffer.len() as u64;
            self.turn.ops.insert(0, DiskOp::LogWrite(write));
        }
        self.look_at_room(now);
    }

    /// Updates whether this node refuses writes that another node could take: the disk reports that
    /// it has no room, or no segment has been writable for a long time, or none yet since the
    /// start.
    fn look_at_room(&mut self, now: Now) {
        let is_stuck = self.wal.in_flight().is_none() && self.wal.pending();
        let stuck_since = self.files.space.set_log_stuck(is_stuck, now);
        let is_over = stuck_since.is_some_and(|at| now.monotonic.since(at) >= LOG_STALL_TIMEOUT);
        let is_full =
            !self.wal.has_room() || self.options.hot_bytes_max <= self.machine.hot_bytes.held;
        let is_refused = self.files.space.lacks_segment_room()
            || self.files.space.reserve().is_short()
            || (self.files.space.lacks_checkpoint_room() && is_full);
        let is_lacking = is_over || is_refused || !self.wal.has_begun();
        self.log_writes.lacks_room = !self.options.cluster.is_alone() && is_lacking;
    }

    /// Makes room for a batch that the disk has refused. The batch is repeated unchanged, since the
    /// disk may hold any part of it.
    pub(crate) fn batch_refused(&mut self, write: LogWrite, now: Now) {
        self.turn.ops.extend(self.wal.shrink());
        self.turn.ops.extend(self.files.space.on_batch_refused(write, now));
    }

    /// Takes back the buffer of a durable batch, and carries out what has waited for it.
    pub(crate) fn batch_durable(&mut self, batch: BatchNumber, buffer: AlignedBuffer, now: Now) {
        self.health.syncs.note(buffer.len(), self.log_writes.active_at, now.monotonic);
        self.wal.durable(batch, buffer);
        // A shard that is behind must apply in every turn, or a fast disk would outrun it.
        self.log_writes.goes_first = self.active_groups.behind.is_empty()
            && self.options.urgent_backlog_bytes <= self.wal.backlog_bytes();
        self.files.space.on_batch_durable();
        self.recycling.note_durable(batch, &mut self.wal);
        self.log_writes.active_at = now.monotonic;
        self.files.remove_unnamed();
        while let Some(after) = self.log_writes.waiting.pop_front_if(|after| after.batch <= batch) {
            self.groups[after.slot].node.persisted(after.receipt);
            if !after.messages.is_empty() {
                self.send_all(after.slot, after.messages);
            }
            self.active_groups.wake_for_entries(&mut self.groups, after.slot);
        }
    }
}
