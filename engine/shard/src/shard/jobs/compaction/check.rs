//! Counts the live bytes of some chunks, and retires those that no session refers to.

use std::collections::BTreeSet;

use super::visit::Visit;
use crate::files::chunk::Format;
use crate::shard::Shard;
use crate::state::residency::loading::Reach;

#[derive(Debug, Default)]
pub(super) struct Check {
    unchecked: BTreeSet<u64>,
    /// The chunk whose sessions are being visited, and its live bytes so far.
    present: Option<(u64, u64)>,
    pub(super) visit: Visit,
    unused: Vec<u64>,
    with_damaged_records: Vec<u64>,
    /// Whether a merge has moved their blocks.
    are_merged: bool,
}

impl Check {
    pub(super) fn new(unchecked: BTreeSet<u64>, are_merged: bool) -> Box<Check> {
        Box::new(Check { unchecked, are_merged, ..Check::default() })
    }

    /// Does a slice of work. At its end, returns the chunks that stay for a damaged record.
    pub(super) fn work(&mut self, shard: &mut Shard) -> Option<Vec<u64>> {
        // A snapshot file then has extents that no session shows.
        if shard.files.locks.are_sessions_mixed() {
            return None;
        }
        if self.present.is_none() {
            let Some(chunk) = self.unchecked.pop_first() else { return Some(self.retire(shard)) };
            (self.present, self.visit) =
                (Some((chunk, 0)), Visit::new([chunk].into_iter(), Reach::Bases));
        }
        let (chunk, live) = self.present.as_mut()?;
        for slot in self.visit.next(shard) {
            let extents = shard.machine.sessions.get(slot).extents.iter();
            *live +=
                extents.filter(|it| it.chunk == *chunk).map(|it| u64::from(it.bytes)).sum::<u64>();
        }
        match self.present.take_if(|_| self.visit.is_over())? {
            (chunk, _) if self.visit.has_losses() => self.with_damaged_records.push(chunk),
            (chunk, 0) => self.unused.push(chunk),
            (chunk, live) => shard.files.chunks.set_live(chunk, live),
        }
        None
    }

    /// All go together, so that one checkpoint serves them.
    fn retire(&mut self, shard: &mut Shard) -> Vec<u64> {
        let plain = shard.files.chunks.plain();
        self.unused.iter().for_each(|chunk| shard.files.retire_chunk(*chunk));
        if shard.files.chunk_format == Format::Packed {
            shard.facts.chunks_repacked += (plain - shard.files.chunks.plain()) as u64;
        }
        if self.are_merged {
            shard.facts.chunks_merged += self.unused.len() as u64;
        }
        std::mem::take(&mut self.with_damaged_records)
    }
}
