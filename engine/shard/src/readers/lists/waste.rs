//! Finds out whether a list spends most of its time on the keys of sessions that have left it. A
//! flush gives such keys their tombstones, and a merge then drops both.

use crate::tables::dead_keys::TablePair;

/// So many useless keys cost less than the rest of a list.
const USELESS_KEYS_MIN: usize = 128;
/// Each flush leaves a dead key of each active chat. The ordinary merges keep up with those.
const USELESS_PER_CURRENT_KEY: usize = 4;

/// What the lists of one turn ask of the background jobs.
#[derive(Debug, Default)]
pub(crate) struct Remedies {
    pub(crate) wants_flush: bool,
    pub(crate) dead_keys: Vec<TablePair>,
}

/// The keys that one list has met in the tables.
#[derive(Debug, Default)]
pub(super) struct Waste {
    /// The keys without a tombstone.
    set: usize,
    /// Those of them whose tombstones wait for a flush.
    outdated: usize,
    dead: usize,
}

impl Waste {
    pub(super) fn note_keys(&mut self, set: usize, dead: &[TablePair], remedies: &mut Remedies) {
        self.set += set;
        self.dead += dead.len();
        if self.is_excessive(self.dead) {
            remedies.dead_keys.extend_from_slice(dead);
        }
    }

    /// Notes that a key which [`Waste::note_keys`] has counted is outdated.
    pub(super) fn note_outdated(&mut self, remedies: &mut Remedies) {
        self.outdated += 1;
        remedies.wants_flush |= self.is_excessive(self.outdated);
    }

    fn is_excessive(&self, useless: usize) -> bool {
        let current = self.set.saturating_sub(self.outdated);
        USELESS_KEYS_MIN + USELESS_PER_CURRENT_KEY * current <= useless
    }
}
