//! Reads the blocks for a snapshot in [regions](crate::state::snapshot_frames::spans). A read for
//! each idle chat would take hours on a disk that limits its operations, and would delay the log.
//!
//! If a region lacks an intact block, the block is read again by itself. That read reports damage.
//!
//! A group's blocks are adjacent in each chunk. The sender reads single blocks where the groups are
//! mixed, as in the chunks of early releases, or if the group has blocks in very many chunks.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;

use model::aligned::AlignedBuffer;
use model::limits::{BLOCK_BYTES, READ_AHEAD_BYTES_PER_SHARD, READS_AHEAD_IN_FLIGHT_MAX};

use crate::effect::{DiskOp, FileName, ReadId, ReadSource};
use crate::files::block_reads::PendingRead;

/// A part of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Region {
    chunk: u64,
    pub(crate) start: u64,
    end: u64,
}

#[derive(Debug, Default)]
pub(crate) struct ReadAhead {
    kept: BTreeMap<Region, AlignedBuffer>,
    /// The same regions, the oldest first.
    order: VecDeque<Region>,
    kept_bytes: usize,
    in_flight: BTreeMap<ReadId, Reading>,
}

#[derive(Debug)]
pub(crate) struct Reading {
    pub(crate) region: Region,
    pub(crate) waiting: Vec<PendingRead>,
    /// Whether the regions were dropped since the read began.
    is_outdated: bool,
}

impl Region {
    pub(crate) fn new(chunk: u64, part: Range<u64>) -> Region {
        Region { chunk, start: part.start, end: part.end }
    }
}

impl ReadAhead {
    pub(crate) fn kept(&self, region: Region) -> Option<&[u8]> {
        self.kept.get(&region).map(AlignedBuffer::as_slice)
    }

    /// The reads that wait for a region, if that is being read.
    pub(crate) fn waiting_for(&mut self, region: Region) -> Option<&mut Vec<PendingRead>> {
        self.in_flight.values_mut().find(|it| it.region == region).map(|it| &mut it.waiting)
    }

    pub(crate) fn oldest_read(&self) -> Option<ReadId> {
        self.in_flight.keys().next().copied()
    }

    pub(crate) fn is_busy(&self) -> bool {
        READS_AHEAD_IN_FLIGHT_MAX <= self.in_flight.len()
    }

    /// Begins to read a region for its first block.
    pub(crate) fn begin(&mut self, read: ReadId, region: Region, first: PendingRead) -> DiskOp {
        self.in_flight.insert(read, Reading { region, waiting: vec![first], is_outdated: false });
        let bytes = usize::try_from(region.end - region.start).expect("a region is small");
        DiskOp::FileRead {
            read,
            file: FileName::Chunk(region.chunk),
            offset: region.start,
            bytes,
            source: ReadSource::Disk,
        }
    }

    pub(crate) fn is_own(&self, read: ReadId) -> bool {
        self.in_flight.contains_key(&read)
    }

    pub(crate) fn waiting(&self) -> impl Iterator<Item = &PendingRead> {
        self.in_flight.values().flat_map(|reading| &reading.waiting)
    }

    pub(crate) fn end(&mut self, read: ReadId) -> Reading {
        self.in_flight.remove(&read).expect("the read is in flight")
    }

    /// Keeps a region that has arrived, in place of the oldest ones.
    pub(crate) fn keep(&mut self, reading: &Reading, bytes: AlignedBuffer) {
        if reading.is_outdated {
            return;
        }
        self.kept_bytes += held_bytes(&bytes);
        let before = self.kept.insert(reading.region, bytes);
        assert!(before.is_none(), "a kept region is not read");
        self.order.push_back(reading.region);
        while READ_AHEAD_BYTES_PER_SHARD < self.kept_bytes {
            let oldest = self.order.pop_front().and_then(|region| self.kept.remove(&region));
            self.kept_bytes -= held_bytes(&oldest.expect("both have the region"));
        }
    }

    /// Drops all regions, since they may hold erased text or no snapshot needs them.
    pub(crate) fn clear(&mut self) {
        (self.kept, self.order, self.kept_bytes) = Default::default();
        self.in_flight.values_mut().for_each(|reading| reading.is_outdated = true);
    }
}

/// The alignment takes one more block.
fn held_bytes(buffer: &AlignedBuffer) -> usize {
    buffer.capacity() + BLOCK_BYTES
}
