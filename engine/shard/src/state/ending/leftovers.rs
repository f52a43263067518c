//! Hash ranges whose sessions have left this node, and whose events may still be in its files. An
//! erasure pass overwrites those, but only after a checkpoint without the sessions is durable: an
//! older one would refer to them.

use std::collections::{BTreeMap, BTreeSet};

use model::doubling::HashRange;

/// A range that has left this node, and the number of the first chunk that may hold events of its
/// sessions if they have come back.
pub(crate) type Leftover = (HashRange, u64);

#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    /// Ranges that were added since the last flush began.
    added: BTreeSet<HashRange>,
    ranges: BTreeMap<HashRange, u64>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The next checkpoint would differ from the last one.
    Changed,
    /// A flush is writing the ranges.
    Saving,
    #[default]
    Saved,
    /// An erasure pass covers them.
    Erasing,
}

impl Leftovers {
    /// Those of a checkpoint.
    pub(crate) fn of(leftovers: &[Leftover]) -> Leftovers {
        Leftovers { ranges: leftovers.iter().copied().collect(), ..Leftovers::default() }
    }

    /// Adds a range whose sessions are about to be dropped. No flush may run until they are gone.
    pub(crate) fn add(&mut self, range: HashRange) {
        self.added.insert(range);
        self.stage = Stage::Changed;
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.stage == Stage::Changed
    }

    /// Returns the leftovers for a checkpoint that begins. `absent` gives the parts of a range of
    /// which this node has no session. A session that comes back later gets no block in a chunk
    /// before `chunk`.
    pub(crate) fn begin_checkpoint(
        &mut self,
        chunk: u64,
        absent: impl Fn(HashRange) -> Vec<HashRange>,
    ) -> Vec<Leftover> {
        let parts = std::mem::take(&mut self.added).into_iter().flat_map(absent);
        self.ranges.extend(parts.map(|part| (part, chunk)));
        if self.stage == Stage::Changed {
            self.stage = Stage::Saving;
        }
        self.ranges.iter().map(|(range, chunk)| (*range, *chunk)).collect()
    }

    pub(crate) fn checkpoint_is_durable(&mut self) {
        if self.stage == Stage::Saving {
            self.stage = Stage::Saved;
        }
    }

    /// Whether a pass that begins now would erase something.
    pub(crate) fn are_due(&self) -> bool {
        matches!(self.stage, Stage::Saved | Stage::Erasing) && !self.ranges.is_empty()
    }

    pub(crate) fn begin_pass(&mut self) {
        if self.are_due() {
            self.stage = Stage::Erasing;
        }
    }

    /// Whether the running pass covers the ranges. If another one is added meanwhile, all wait for
    /// the next pass.
    pub(crate) fn are_in_pass(&self) -> bool {
        self.stage == Stage::Erasing
    }

    /// The ranges whose blocks the running pass erases in a chunk.
    pub(crate) fn in_chunk(&self, chunk: u64) -> BTreeSet<HashRange> {
        let ranges = self.ranges.iter().filter(|(_, first)| self.are_in_pass() && chunk < **first);
        ranges.map(|(range, _)| *range).collect()
    }

    pub(crate) fn end_pass(&mut self) {
        if self.are_in_pass() {
            // A checkpoint without them spares the next start another pass.
            *self = Leftovers { stage: Stage::Changed, ..Leftovers::default() };
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.added.len() + self.ranges.len()
    }
}
