//! Hash ranges whose sessions have left this node, and whose events may still be in its files. An erasure pass
//! overwrites those, but only after a checkpoint without the sessions is durable: an older one would refer to them.

use std::collections::BTreeSet;

use model::doubling::HashRange;

#[derive(Debug, Default)]
pub(crate) struct Leftovers {
    ranges: BTreeSet<HashRange>,
    stage: Stage,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stage {
    /// The ranges have changed since the last flush began.
    Changed,
    /// A flush is writing them.
    Saving,
    #[default]
    Saved,
    /// An erasure pass covers them.
    Erasing,
}

impl Leftovers {
    /// The ranges of a checkpoint.
    pub(crate) fn of(ranges: &[HashRange]) -> Leftovers {
        Leftovers { ranges: ranges.iter().copied().collect(), stage: Stage::Saved }
    }

    /// Adds a range whose sessions are about to be dropped. No flush may run until they are gone.
    pub(crate) fn add(&mut self, range: HashRange) {
        self.ranges.insert(range);
        self.stage = Stage::Changed;
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.stage == Stage::Changed
    }

    /// The ranges for the checkpoint that begins.
    pub(crate) fn begin_checkpoint(&mut self) -> Vec<HashRange> {
        if self.stage == Stage::Changed {
            self.stage = Stage::Saving;
        }
        self.ranges.iter().copied().collect()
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

    /// The ranges that the running pass erases. If another one is added meanwhile, all wait for the next pass.
    pub(crate) fn erasing(&self) -> impl Iterator<Item = HashRange> {
        self.ranges.iter().copied().filter(|_| self.stage == Stage::Erasing)
    }

    pub(crate) fn end_pass(&mut self) {
        if self.stage == Stage::Erasing {
            // A checkpoint without them spares the next start another pass.
            *self = Leftovers { ranges: BTreeSet::new(), stage: Stage::Changed };
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.ranges.len()
    }
}
