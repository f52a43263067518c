//! The write-ahead log of a shard: group commit into one sequence of batches, shared by all its
//! groups.
//!
//! ```text
//!  accept --> building --> closed ... --> in flight --> durable
//!             a batch      full ones,     one batch     what waits for it
//!             that grows   in order                     continues
//! ```
//!
//! Invariants, by name:
//!
//! *One in flight.* Batch N + 1 is submitted only after N is durable. So anything with a number
//! beyond N proves that N was durable, and `recover` can tell a torn write from damage.
//!
//! *Fresh start.* After every open the log continues in a new segment. No batch is ever added to a
//! file of an earlier process. So a late write of a killed process can only add to the end of a
//! segment whose successor says where it ended.
//!
//! *Repeated hard states.* The first batch of each segment ends with the hard state of every group.
//! So a segment can be released as soon as a checkpoint covers its entries, whatever votes it
//! holds.
//!
//! *Mark.* When the log is idle, a batch without records is written to prove that the batch before
//! it is durable.

pub mod end;
pub mod format;
pub mod inspect;
pub mod recover;
pub(crate) mod salvage;
mod segments;

use std::collections::{BTreeMap, VecDeque};

use model::aligned::AlignedBuffer;
use model::ids::GroupId;
use model::limits::{
    BACKLOG_BATCH_BYTES, BATCH_BYTES, BLOCK_BYTES, GROUPS_MAX, RECORD_BYTES_MAX, SEGMENT_BYTES,
};

pub use crate::wal::format::{HardState, LogFloor, LogIdentity, LogPlace, Record, RecordKind};
pub use crate::wal::recover::{Corruption, Image, Recovered, Recovery, is_foreign};
pub use crate::wal::segments::Segment;

use crate::effect::{BatchNumber, LogWrite};
use crate::wal::format::{Builder, Seal};
pub(crate) use crate::wal::format::{entry_payload, record_bytes};
use crate::wal::segments::Segments;

/// Buffers kept for reuse: one is filled while another is in flight.
const BUFFERS_KEPT: usize = 2;

/// The largest batch. It has one record that exceeds every bound except its own, or many small
/// ones, and the repeated hard states of the largest possible number of groups.
const BATCH_BYTES_MAX: usize = BACKLOG_BATCH_BYTES
    + format::record_bytes(RECORD_BYTES_MAX)
    + GROUPS_MAX as usize * format::record_bytes(size_of::<u64>());
const _: () = assert!(BATCH_BYTES_MAX.next_multiple_of(BLOCK_BYTES) as u64 <= SEGMENT_BYTES);

/// The writer of a log.
///
/// Invariant: accepted >= submitted >= durable, as batch numbers.
#[derive(Debug)]
pub struct Wal {
    identity: LogIdentity,
    /// A batch takes no more records beyond this many bytes.
    batch_bytes: usize,
    /// The same for a batch behind another one that is not yet submitted.
    backlog_batch_bytes: usize,
    segments: Segments,
    /// Batches not yet submitted, oldest first. Only the last still takes records.
    batches: VecDeque<Building>,
    submitted: BatchNumber,
    durable: BatchNumber,
    /// The chain value of the batch submitted last.
    chain: u64,
    /// The hard state of every group as of the batch submitted last.
    hard_states: BTreeMap<GroupId, HardState>,
    /// Whether the last submitted batch needs no proof: it is a mark, or there is none.
    proven: bool,
    buffers: Vec<AlignedBuffer>,
}

/// A batch that takes records, and what must be recorded of them once their place is known.
#[derive(Debug)]
struct Building {
    builder: Builder,
    /// The highest index of each run of records of one group.
    highest: Vec<(GroupId, u64)>,
    hard_states: BTreeMap<GroupId, HardState>,
}

impl Wal {
    /// Continues a recovered log, in segments of `segment_bytes`.
    ///
    /// # Panics
    /// If `segment_bytes` is no multiple of `BLOCK_BYTES` or does not fit the memory.
    pub fn new(identity: LogIdentity, segment_bytes: u64, recovered: Recovered) -> Wal {
        let segment_bytes = usize::try_from(segment_bytes).expect("a segment fits the memory");
        assert!(segment_bytes.is_multiple_of(BLOCK_BYTES), "a segment is made of blocks");
        assert!(0 < recovered.next.batch.0, "batches count from 1");
        let newest = BatchNumber(recovered.next.batch.0 - 1);
        let next = recovered.next.segment;
        Wal {
            identity,
            batch_bytes: BATCH_BYTES.min(segment_bytes / 4),
            backlog_batch_bytes: BACKLOG_BATCH_BYTES.min(segment_bytes / 4),
            segments: Segments::new(segment_bytes, recovered.segments, next),
            batches: VecDeque::new(),
            submitted: newest,
            durable: newest,
            chain: recovered.next.chain,
            hard_states: recovered.hard_states,
            proven: newest.0 == 0,
            buffers: Vec::new(),
        }
    }

    /// Accepts an entry with a command, or the empty entry of a new leader; see [`Wal::accept`].
    ///
    /// # Panics
    /// If the payload exceeds `RECORD_BYTES_MAX` or does not fit a segment.
    pub fn accept_entry(
        &mut self,
        group: GroupId,
        term: u64,
        index: u64,
        payload: &[u8],
    ) -> BatchNumber {
        self.accept(group, RecordKind::Entry { term, index, payload })
    }

    /// Accepts a hard state; see [`Wal::accept`].
    pub fn accept_hard_state(
        &mut self,
        group: GroupId,
        term: u64,
        vote: Option<u64>,
    ) -> BatchNumber {
        self.accept(group, RecordKind::HardState { term, vote })
    }

    /// Accepts a record and returns its batch: the record is durable once that batch is. Its bytes
    /// are copied.
    ///
    /// # Panics
    /// If the payload exceeds `RECORD_BYTES_MAX` or does not fit a segment.
    pub fn accept(&mut self, group: GroupId, kind: RecordKind<'_>) -> BatchNumber {
        let bytes = kind.bytes();
        assert!(bytes <= format::record_bytes(RECORD_BYTES_MAX), "requests are bounded");
        let (building, batch) = self.room_for(bytes);
        building.builder.push(&Record { group, kind });
        match kind {
            RecordKind::HardState { term, vote } => {
                building.hard_states.insert(group, HardState { term, vote });
            }
            RecordKind::Entry { index, .. }
            | RecordKind::Membership { index, .. }
            | RecordKind::Snapshot { index, .. }
            | RecordKind::Commit { index, .. }
            | RecordKind::EntryAgain { index, .. }
            | RecordKind::MembershipAgain { index, .. } => {
                assert!(0 < index, "a group's log counts from 1");
                match building.highest.last_mut() {
                    Some((last, highest)) if *last == group => *highest = index.max(*highest),
                    Some(_) | None => building.highest.push((group, index)),
                }
            }
        }
        batch
    }

    /// The batch that takes the next record, and its number.
    fn room_for(&mut self, bytes: usize) -> (&mut Building, BatchNumber) {
        let limit =
            if 1 < self.batches.len() { self.backlog_batch_bytes } else { self.batch_bytes };
        let is_full =
            |last: &Building| !last.builder.is_empty() && limit < last.builder.bytes() + bytes;
        if self.batches.back().is_none_or(is_full) {
            let building = self.building();
            self.batches.push_back(building);
        }
        let batch = BatchNumber(self.submitted.0 + self.batches.len() as u64);
        let last = self.batches.back_mut().expect("one was just added if there was none");
        (last, batch)
    }

    fn building(&mut self) -> Building {
        let buffer = self.buffers.pop();
        let buffer =
            buffer.unwrap_or_else(|| AlignedBuffer::with_capacity(self.backlog_batch_bytes));
        Building {
            builder: Builder::new(buffer),
            highest: Vec::new(),
            hard_states: BTreeMap::new(),
        }
    }

    /// Bytes of records that wait to be submitted.
    pub fn backlog_bytes(&self) -> usize {
        self.batches.iter().map(|building| building.builder.bytes()).sum()
    }

    /// Whether records wait to be submitted.
    pub fn pending(&self) -> bool {
        !self.batches.is_empty()
    }

    /// The batch that was submitted and is not yet durable.
    pub fn in_flight(&self) -> Option<BatchNumber> {
        (self.durable < self.submitted).then_some(self.submitted)
    }

    /// The newest durable batch; 0 if there is none.
    pub fn durable_batch(&self) -> BatchNumber {
        self.durable
    }

    /// The next batch to write. `None` while a batch is in flight, if no records wait, or if no
    /// segment has room. The records then stay for a later call.
    pub fn seal(&mut self) -> Option<LogWrite> {
        if self.in_flight().is_some() || !self.pending() {
            return None;
        }
        self.submit()
    }

    /// Whether no later batch proves yet that the newest durable batch is durable, and none is
    /// about to.
    pub fn wants_mark(&self) -> bool {
        !self.proven && self.in_flight().is_none() && !self.pending()
    }

    /// Has the next mark written although no batch needs it.
    pub(crate) fn request_mark(&mut self) {
        self.proven = false;
    }

    /// A batch without records that proves the newest durable one, if that needs proof. It delays
    /// the next batch by one sync, so it should be written only when the log has been idle for a
    /// while.
    pub fn mark(&mut self) -> Option<LogWrite> {
        if !self.wants_mark() {
            return None;
        }
        let building = self.building();
        self.batches.push_back(building);
        let write = self.submit();
        if write.is_none() {
            let unused = self.batches.pop_back().expect("it was just added");
            self.keep(unused.builder.into_buffer());
        }
        write
    }

    /// Seals the oldest batch for its place, if there is one.
    fn submit(&mut self) -> Option<LogWrite> {
        assert_eq!(self.submitted, self.durable, "one batch is in flight");
        let batch = BatchNumber(self.submitted.0 + 1);
        let bytes = self.batches.front()?.builder.bytes().next_multiple_of(BLOCK_BYTES);
        let rotates = !self.segments.fits(bytes);
        if rotates {
            if !self.segments.can_rotate() {
                return None;
            }
            self.segments.rotate(batch, self.chain);
        }
        let mut building = self.batches.pop_front()?;
        self.proven = building.builder.is_empty();
        self.hard_states.append(&mut building.hard_states);
        if rotates {
            for (&group, &HardState { term, vote }) in &self.hard_states {
                building
                    .builder
                    .push(&Record { group, kind: RecordKind::HardState { term, vote } });
            }
        }
        let (segment, offset) = self.segments.place();
        let (identity, previous) = (self.identity, self.chain);
        let durable = self.durable;
        let seal = Seal { identity, segment, offset, batch, durable, previous };
        let (buffer, chain) = building.builder.seal(&seal);
        self.segments.advance(buffer.len(), &building.highest);
        self.submitted = batch;
        self.chain = chain;
        let offset = u64::try_from(offset).expect("an offset fits 64 bits");
        Some(LogWrite { segment, offset, buffer, batch })
    }

    /// A batch without records that begins the next segment. `None` while a batch is in flight or
    /// records wait: those fill the segment in time, or can be moved on later.
    pub fn begin_segment(&mut self) -> Option<LogWrite> {
        if self.in_flight().is_some() || self.pending() || !self.segments.can_rotate() {
            return None;
        }
        self.segments.end_current();
        let building = self.building();
        self.batches.push_back(building);
        self.submit()
    }

    /// The newest batch that takes records or was written.
    pub fn newest_batch(&self) -> BatchNumber {
        BatchNumber(self.submitted.0 + self.batches.len() as u64)
    }

    /// Notes that a batch is durable, and with it every batch before. Its buffer is reused.
    ///
    /// # Panics
    /// If another batch is in flight.
    pub fn durable(&mut self, batch: BatchNumber, buffer: AlignedBuffer) {
        assert_eq!(self.in_flight(), Some(batch), "one batch is in flight");
        self.durable = batch;
        self.keep(buffer);
    }

    fn keep(&mut self, buffer: AlignedBuffer) {
        // A batch with one large record needs a large buffer, which is rarely needed again.
        if self.buffers.len() < BUFFERS_KEPT
            && buffer.capacity() <= self.backlog_batch_bytes.max(2 * self.batch_bytes)
        {
            self.buffers.push(buffer);
        }
    }

    /// Where a scan must begin once a checkpoint covers each group's entries up to
    /// `covered(group)`. The checkpoint stores this floor.
    ///
    /// # Panics
    /// If no batch is durable: a checkpoint could not cover anything.
    pub fn floor_after(&self, covered: impl Fn(GroupId) -> u64) -> LogFloor {
        let floor = self.segments.floor_after(covered, self.durable);
        floor.expect("a checkpoint holds the effect of durable entries")
    }

    /// Whether a checkpoint that covers each group up to `covered(group)` would release a segment.
    pub fn would_release(&self, covered: impl Fn(GroupId) -> u64) -> bool {
        let floor = self.segments.floor_after(covered, self.durable);
        floor.is_some_and(|floor| self.oldest_segment() < Some(floor.segment))
    }
}
