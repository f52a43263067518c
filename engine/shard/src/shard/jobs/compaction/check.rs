//! Counts the live bytes of some chunks, and retires those that no session refers to.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};

use super::visit::Visit;
use super::{Next, Parts};
use crate::effect::FileName;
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
    pub(super) fn work(&mut self, parts: &mut Parts) -> ControlFlow<Vec<u64>, Next> {
        // A snapshot file then has extents that no session shows.
        if parts.files.locks.are_sessions_mixed() {
            return Continue(Next::Idle);
        }
        if self.present.is_none() {
            let Some(chunk) = self.unchecked.pop_first() else { return Break(self.retire(parts)) };
            self.present = Some((chunk, 0));
            self.visit = Visit::new([chunk].into_iter(), Reach::Bases);
        }
        let (chunk, live) = self.present.as_mut().expect("a visit has begun");
        let (slots, next) = self.visit.next(parts);
        for slot in slots {
            let extents = parts.machine.sessions.get(slot).extents.iter();
            *live +=
                extents.filter(|it| it.chunk == *chunk).map(|it| u64::from(it.bytes)).sum::<u64>();
        }
        match self.present.take_if(|_| self.visit.is_over()) {
            Some((chunk, _)) if self.visit.has_losses() => self.with_damaged_records.push(chunk),
            Some((chunk, 0)) => self.unused.push(chunk),
            Some((chunk, live)) => parts.files.chunks.set_live(chunk, live),
            None => {}
        }
        Continue(next)
    }

    /// All go together, so that one checkpoint serves them.
    fn retire(&mut self, parts: &mut Parts) -> Vec<u64> {
        let plain = parts.files.chunks.plain();
        assert!(!parts.files.locks.are_sessions_mixed(), "the sessions show all extents");
        for &chunk in &self.unused {
            assert!(!parts.files.is_open(FileName::Chunk(chunk)), "no session awaits its blocks");
            parts.files.retire_chunk(chunk);
        }
        parts.facts.chunks_repacked += (plain - parts.files.chunks.plain()) as u64;
        if self.are_merged {
            parts.facts.chunks_merged += self.unused.len() as u64;
        }
        std::mem::take(&mut self.with_damaged_records)
    }
}
