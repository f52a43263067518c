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
use model::limits::{BLOCK_BYTES, SEGMENTS_MAX};

use crate::effect::{BatchNumber, DiskOp, SegmentNumber};
use crate::wal::Wal;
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

impl Wal {
    /// Segments that hold batches.
    pub fn segments_in_use(&self) -> usize {
        self.segments.used.len()
    }

    /// The oldest segment that holds batches.
    pub fn oldest_segment(&self) -> Option<SegmentNumber> {
        self.segments.used.front().map(|segment| segment.start.segment)
    }

    /// The current segment. The next batch goes there, or to the spare if it does not fit.
    pub fn current_segment(&self) -> Option<SegmentNumber> {
        self.segments.used.back().map(|segment| segment.start.segment)
    }

    /// Whether there is a spare segment, or one can still be made. If not, new appends are refused,
    /// so that the rest of the current segment is left for votes.
    pub fn has_room(&self) -> bool {
        let segments = &self.segments;
        if SEGMENTS_MAX <= segments.used.len() {
            return false;
        }
        match segments.spare {
            Spare::Ready => true,
            Spare::Preparing | Spare::Missing => !segments.no_space,
        }
    }

    /// Whether anything could be written since the log was opened: the disk first has to make a
    /// segment.
    pub fn has_begun(&self) -> bool {
        let segments = &self.segments;
        segments.own_from < segments.spare_number || segments.can_rotate()
    }

    /// The disk operation that prepares the next spare segment in time, if one is needed. After a
    /// failure it is returned again, so the caller decides when to retry. `frees` means that
    /// accepted records will allow old segments to be released once they are durable: a full log
    /// accepts those all the same, and the only bound is the disk's. `is_pinned` means that
    /// no segment will be released soon, because the checkpoint has found no room.
    pub fn segments_wanted(&mut self, frees: bool, is_pinned: bool) -> Option<DiskOp> {
        let segments = &mut self.segments;
        if segments.spare != Spare::Missing || !(frees || segments.may_prepare()) {
            return None;
        }
        segments.spare = Spare::Preparing;
        let recycle = segments.recyclable.pop_front();
        let next_bytes = self.batches.front().map_or(0, |batch| batch.builder.bytes());
        let fits = segments.fits(next_bytes.next_multiple_of(BLOCK_BYTES));
        let has_ended = recycle.is_none() && (segments.used.len() == 1 || is_pinned) && !fits;
        Some(DiskOp::SegmentPrepare { number: segments.spare_number, recycle, has_ended })
    }

    /// Notes that a requested segment can be written to.
    pub fn segment_ready(&mut self, number: SegmentNumber) {
        let segments = &mut self.segments;
        assert_eq!(segments.spare, Spare::Preparing, "a segment is ready after it was asked for");
        assert_eq!(segments.spare_number, number, "one segment is prepared at a time");
        segments.spare = Spare::Ready;
        segments.no_space = false;
    }

    /// Notes that there was no room for a requested segment.
    pub fn prepare_failed(&mut self, number: SegmentNumber) {
        let segments = &mut self.segments;
        assert_eq!(segments.spare, Spare::Preparing, "a segment fails after it was asked for");
        assert_eq!(segments.spare_number, number, "one segment is prepared at a time");
        segments.spare = Spare::Missing;
        segments.no_space = true;
    }

    /// The groups that would keep the oldest segment if a checkpoint covered each group up to
    /// `covered(group)`.
    pub fn pinning(&self, covered: impl Fn(GroupId) -> u64) -> Vec<GroupId> {
        let oldest = self.segments.used.front();
        oldest.map_or_else(Vec::new, |oldest| self.segments.pinned_by(oldest, &covered).collect())
    }

    /// Notes that all entries of a group that a checkpoint does not cover are durable from this
    /// segment on. A scan may read only a part of the older ones: the first may be gone, and the
    /// last may have been replaced.
    pub fn note_rewritten(&mut self, group: GroupId, from: SegmentNumber) {
        let known = self.segments.rewritten.entry(group).or_insert(from);
        *known = from.max(*known);
    }

    /// From now on, old segments are removed in place of being recycled, up to the one that is
    /// returned: their content must not stay in files. Also returns the operations for those that
    /// wait to be recycled.
    pub fn renew(&mut self) -> (SegmentNumber, Vec<DiskOp>) {
        self.segments.recycled_from = SegmentNumber(self.segments.spare_number.0 + 1);
        (self.segments.spare_number, self.shrink())
    }

    /// Removes the segments that wait to be recycled. New ones must then be filled with zeros.
    pub fn shrink(&mut self) -> Vec<DiskOp> {
        self.segments.recyclable.drain(..).map(|number| DiskOp::SegmentRemove { number }).collect()
    }

    /// Releases the segments before `floor`. This must be the floor stored in a checkpoint that is
    /// already durable: recovery needs every segment from there on, and a newly computed floor
    /// could be later than the stored one. Returns the operations for the disk.
    pub fn release(&mut self, floor: LogFloor) -> Vec<DiskOp> {
        assert!(floor.batch <= self.durable, "the floor is durable");
        let segments = &mut self.segments;
        let mut ops = Vec::new();
        while let Some(oldest) =
            segments.used.pop_front_if(|used| used.start.segment < floor.segment)
        {
            let number = oldest.start.segment;
            // A late write of a process that was killed may still reach one of its files, so such a
            // file is never written to again.
            if segments.recycled_from <= number {
                segments.recyclable.push_back(number);
            } else {
                ops.push(DiskOp::SegmentRemove { number });
            }
        }
        let oldest = segments.used.front().expect("the floor is in a segment used");
        assert_eq!(oldest.start, floor, "the floor is the start of a segment used");
        ops
    }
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

    fn may_prepare(&self) -> bool {
        // After an open, the log continues in a new segment however many it has. Otherwise nothing
        // could be committed that would allow the old ones to be released.
        let is_first = self.spare_number == self.own_from;
        // Appends stop at a quarter of this bound. So there is always room for what Raft itself
        // must write: votes, and entries that commit or replace old ones.
        !self.recyclable.is_empty() || self.used.len() < 4 * SEGMENTS_MAX || is_first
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
}
