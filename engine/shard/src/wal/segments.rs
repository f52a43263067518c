//! Manages the files of a log: the current segment, the spare, the segments with entries that no
//! checkpoint covers, and the files that can be recycled.
//!
//! ```text
//!   used, oldest first                      spare
//!  +-------+-------+-------+---------+     +---------+
//!  | full  | full  | full  | current | --> | prepared|     recyclable: files released before, their
//!  +-------+-------+-------+---------+     +---------+     old content is noise under a new number
//!      ^ floor: everything before it is in a checkpoint
//! ```

use std::collections::{BTreeMap, VecDeque};

use model::ids::GroupId;
use model::limits::SEGMENTS_MAX;

use crate::effect::{BatchNumber, DiskOp, SegmentNumber};
use crate::wal::format::LogFloor;

/// A segment that holds batches.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Segment {
    /// Its number and first batch.
    pub start: LogFloor,
    /// The highest index of each group that has an entry in it, ordered by group.
    pub highest: Vec<(GroupId, u64)>,
}

impl Segment {
    pub(super) fn note(&mut self, group: GroupId, index: u64) {
        match self.highest.binary_search_by_key(&group, |(group, _)| *group) {
            Ok(place) => self.highest[place].1 = index.max(self.highest[place].1),
            Err(place) => self.highest.insert(place, (group, index)),
        }
    }
}

/// The segment after the current one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Spare {
    Missing,
    Preparing,
    Ready,
}

/// Invariant: the used segments are numbered without a hole, and the spare follows the last.
#[derive(Debug)]
pub(super) struct Segments {
    segment_bytes: usize,
    used: VecDeque<Segment>,
    /// The offset of the next batch in the last used segment; `segment_bytes` if it takes none.
    offset: usize,
    /// The number of the spare, whatever its state.
    spare_number: SegmentNumber,
    spare: Spare,
    /// Whether the last attempt to prepare a spare found no room.
    no_space: bool,
    /// The first number that this process has used.
    own_from: SegmentNumber,
    recyclable: VecDeque<SegmentNumber>,
    /// Segments before this one are removed in place of being recycled.
    recycled_from: SegmentNumber,
    /// Groups whose entries were rewritten. All their entries that no checkpoint covers are in this
    /// segment and later ones.
    rewritten: BTreeMap<GroupId, SegmentNumber>,
}

impl Segments {
    /// Begins with the recovered segments, none of which is ever written to again.
    pub(super) fn new(
        segment_bytes: usize,
        used: Vec<Segment>,
        spare_number: SegmentNumber,
    ) -> Segments {
        Segments {
            segment_bytes,
            used: used.into(),
            offset: segment_bytes,
            spare_number,
            spare: Spare::Missing,
            no_space: false,
            own_from: spare_number,
            recyclable: VecDeque::new(),
            recycled_from: spare_number,
            rewritten: BTreeMap::new(),
        }
    }

    pub(super) fn in_use(&self) -> usize {
        self.used.len()
    }

    /// Whether `bytes` fit after the newest batch.
    pub(super) fn fits(&self, bytes: usize) -> bool {
        bytes <= self.segment_bytes - self.offset
    }

    pub(super) fn can_rotate(&self) -> bool {
        self.spare == Spare::Ready
    }

    /// Makes the spare the current segment. Its first batch is `batch`, after `chain`.
    pub(super) fn rotate(&mut self, batch: BatchNumber, chain: u64) {
        assert_eq!(self.spare, Spare::Ready, "only a prepared segment is written to");
        let start = LogFloor { segment: self.spare_number, batch, chain };
        if let Some(last) = self.used.back() {
            assert_eq!(last.start.segment.0 + 1, start.segment.0, "numbers have no hole");
            assert!(last.start.batch < batch, "a segment used has a batch");
        }
        self.used.push_back(Segment { start, highest: Vec::new() });
        self.offset = 0;
        self.spare_number.0 += 1;
        self.spare = Spare::Missing;
    }

    /// The place of the next batch.
    pub(super) fn place(&self) -> (SegmentNumber, usize) {
        let current = self.used.back().expect("a batch is placed after the first rotation");
        (current.start.segment, self.offset)
    }

    /// Records a batch of `bytes` with these highest indexes at [`Segments::place`].
    pub(super) fn advance(&mut self, bytes: usize, highest: &[(GroupId, u64)]) {
        assert!(self.fits(bytes), "a batch lies within its segment");
        self.offset += bytes;
        let current = self.used.back_mut().expect("a batch is placed after the first rotation");
        for &(group, index) in highest {
            current.note(group, index);
        }
    }

    /// Ends the current segment: the next batch begins another one.
    pub(super) fn end_current(&mut self) {
        self.offset = self.segment_bytes;
    }

    /// Has all present segments removed in time, the spare included. Returns the last of them, and
    /// the operations for those that could be recycled.
    pub(super) fn renew(&mut self) -> (SegmentNumber, Vec<DiskOp>) {
        self.recycled_from = SegmentNumber(self.spare_number.0 + 1);
        (self.spare_number, self.shrink())
    }

    /// Removes the files that wait to be recycled.
    pub(super) fn shrink(&mut self) -> Vec<DiskOp> {
        self.recyclable.drain(..).map(|number| DiskOp::SegmentRemove { number }).collect()
    }

    /// Whether there is a spare, or one can still be made.
    pub(super) fn has_room(&self) -> bool {
        if SEGMENTS_MAX <= self.used.len() {
            return false;
        }
        match self.spare {
            Spare::Ready => true,
            Spare::Preparing | Spare::Missing => !self.no_space,
        }
    }

    /// Whether there was a segment to write to since the log was opened.
    pub(super) fn has_begun(&self) -> bool {
        self.own_from < self.spare_number || self.can_rotate()
    }

    fn may_prepare(&self) -> bool {
        // After an open, the log continues in a new segment however many it has. Otherwise nothing
        // could be committed that would allow the old ones to be released.
        let is_first = self.spare_number == self.own_from;
        // Appends stop at a quarter of this bound. So there is always room for what Raft itself
        // must write: votes, and entries that commit or replace old ones.
        !self.recyclable.is_empty() || self.used.len() < 4 * SEGMENTS_MAX || is_first
    }

    /// The disk operation that prepares a spare, if one is needed. `frees` means that pending
    /// records will allow old segments to be released once they are durable. Then the only bound is
    /// the disk's. `next_bytes` is the size of the batch that waits.
    pub(super) fn wanted(&mut self, frees: bool, next_bytes: usize) -> Option<DiskOp> {
        if self.spare != Spare::Missing || !(frees || self.may_prepare()) {
            return None;
        }
        self.spare = Spare::Preparing;
        let recycle = self.recyclable.pop_front();
        let has_ended = recycle.is_none() && self.used.len() == 1 && !self.fits(next_bytes);
        Some(DiskOp::SegmentPrepare { number: self.spare_number, recycle, has_ended })
    }

    /// Notes that the spare is on disk.
    pub(super) fn ready(&mut self, number: SegmentNumber) {
        assert_eq!(self.spare, Spare::Preparing, "a segment is ready after it was asked for");
        assert_eq!(self.spare_number, number, "one segment is prepared at a time");
        self.spare = Spare::Ready;
        self.no_space = false;
    }

    /// Notes that there was no room for the spare.
    pub(super) fn failed(&mut self, number: SegmentNumber) {
        assert_eq!(self.spare, Spare::Preparing, "a segment fails after it was asked for");
        assert_eq!(self.spare_number, number, "one segment is prepared at a time");
        self.spare = Spare::Missing;
        self.no_space = true;
    }

    /// Where a scan must begin once a checkpoint covers each group up to `covered`. This is the
    /// oldest segment with a later entry, or the newest one that surely has a durable batch.
    pub(super) fn floor_after(
        &self,
        covered: impl Fn(GroupId) -> u64,
        durable: BatchNumber,
    ) -> Option<LogFloor> {
        let mut floor = None;
        for segment in self.used.iter().take_while(|segment| segment.start.batch <= durable) {
            floor = Some(segment.start);
            if self.pinned_by(segment, &covered).next().is_some() {
                break;
            }
        }
        floor
    }

    /// The groups with entries in a segment that a scan needs.
    fn pinned_by<'a>(
        &'a self,
        segment: &'a Segment,
        covered: &'a impl Fn(GroupId) -> u64,
    ) -> impl Iterator<Item = GroupId> + 'a {
        let needed = move |(group, index): &&(GroupId, u64)| {
            let moved = self.rewritten.get(group).is_some_and(|from| segment.start.segment < *from);
            !moved && covered(*group) < *index
        };
        segment.highest.iter().filter(needed).map(|(group, _)| *group)
    }

    /// The groups that keep the oldest segment.
    pub(super) fn pinning(&self, covered: impl Fn(GroupId) -> u64) -> Vec<GroupId> {
        let oldest = self.used.front();
        oldest.map_or_else(Vec::new, |oldest| self.pinned_by(oldest, &covered).collect())
    }

    /// The oldest segment that holds batches.
    pub(super) fn oldest(&self) -> Option<SegmentNumber> {
        self.used.front().map(|segment| segment.start.segment)
    }

    /// The current segment. The next batch goes there, or to the spare if it does not fit.
    pub(super) fn current(&self) -> Option<SegmentNumber> {
        self.used.back().map(|segment| segment.start.segment)
    }

    /// Notes that all entries of a group that a checkpoint does not cover are durable from this
    /// segment on. A scan may read only a part of the older ones: the first may be gone, and the
    /// last may have been replaced.
    pub(super) fn note_rewritten(&mut self, group: GroupId, from: SegmentNumber) {
        self.rewritten.entry(group).and_modify(|known| *known = from.max(*known)).or_insert(from);
    }

    /// Releases the segments before `floor`. Returns those to remove; the others are recycled.
    pub(super) fn release(&mut self, floor: LogFloor) -> Vec<DiskOp> {
        let mut ops = Vec::new();
        while let Some(oldest) = self.used.pop_front_if(|used| used.start.segment < floor.segment) {
            let number = oldest.start.segment;
            // A late write of a process that was killed may still reach one of its files, so such a
            // file is never written to again.
            if self.recycled_from <= number {
                self.recyclable.push_back(number);
            } else {
                ops.push(DiskOp::SegmentRemove { number });
            }
        }
        let oldest = self.used.front().expect("the floor is in a segment used");
        assert_eq!(oldest.start, floor, "the floor is the start of a segment used");
        ops
    }
}
