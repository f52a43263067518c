//! Where the blocks of a snapshot's sessions lie. A flush writes the blocks of a group next to each
//! other, so one read can bring those of many short sessions.

use std::collections::BTreeMap;
use std::ops::Range;

use model::limits::{BLOCK_BYTES, EXPORTS_PER_SHARD, READ_AHEAD_BYTES_PER_SHARD};

use crate::state::session::Extent;

/// The sizes of a region. A smaller one would save too few reads.
const REGION_BYTES_MIN: u64 = 16 * 1024;
const REGION_BYTES_MAX: u64 = 64 * 1024;
/// Each chunk needs room for a region, or regions would be dropped before their next use.
const BYTES_PER_SNAPSHOT: u64 = (READ_AHEAD_BYTES_PER_SHARD / EXPORTS_PER_SHARD / 2) as u64;

#[derive(Debug, Default)]
pub(crate) struct Spans(BTreeMap<u64, Span>);

/// The part of a chunk from the group's first block to its last.
#[derive(Debug)]
struct Span {
    part: Range<u64>,
    /// Bytes of the group's blocks within it.
    own_bytes: u64,
}

impl Spans {
    pub(crate) fn add(&mut self, extents: &[Extent]) {
        for extent in extents.iter().filter(|extent| extent.archive().is_none()) {
            let block = extent.offset..extent.offset + u64::from(extent.bytes);
            let new = Span { part: block.clone(), own_bytes: 0 };
            let span = self.0.entry(extent.chunk).or_insert(new);
            span.part = span.part.start.min(block.start)..span.part.end.max(block.end);
            span.own_bytes += u64::from(extent.bytes);
        }
    }

    /// The *region* of a block: whole sectors that hold it and its neighbours. Regions of one size
    /// do not overlap. `None` if the block should be read by itself.
    pub(crate) fn region(&self, extent: Extent) -> Option<Range<u64>> {
        let Span { part, own_bytes } = self.0.get(&extent.chunk)?;
        let share = (BYTES_PER_SNAPSHOT / self.0.len() as u64).min(REGION_BYTES_MAX);
        // In chunks of earlier releases the blocks of all groups are mixed.
        if share < REGION_BYTES_MIN || 2 * own_bytes < part.end - part.start {
            return None;
        }
        let (size, sector) = (1 << share.ilog2(), BLOCK_BYTES as u64);
        let start = extent.offset / size * size;
        // A read beyond the span could pass the end of the file.
        let end = (start + size).min(part.end.next_multiple_of(sector));
        let region = start.max(part.start / sector * sector)..end;
        let has_it =
            region.start <= extent.offset && extent.offset + u64::from(extent.bytes) <= end;
        (has_it && u64::from(extent.bytes) <= size / 4).then_some(region)
    }
}
