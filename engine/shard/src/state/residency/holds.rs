//! The records that background jobs keep in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::doubling::HashRange;
use model::ids::{GroupId, SessionId};

use super::loading::Reach;
use super::walk::Walk;
use crate::state::machine::Machine;
use crate::tables::PageSource;
use crate::tables::keys::KeyRange;

type Ids = Arc<BTreeSet<SessionId>>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum HoldReason {
    Erasure,
    Repair,
    /// The group's sessions are being replaced. All its forks stay, as they may lack their bases.
    Replacement(GroupId),
}

/// The proof that a job holds records, and the only means to change or release that hold.
#[derive(Debug)]
pub(crate) struct HoldToken(HoldReason);

#[derive(Debug, Default)]
pub(crate) struct Holds {
    ranges: Vec<KeyRange>,
    ids: BTreeMap<HoldReason, Ids>,
}

/// Keeps all records of a range in memory, until it is [released](Machine::release).
#[derive(Debug)]
pub(crate) struct Hold {
    range: KeyRange,
    walk: Walk,
}

impl Holds {
    pub(crate) fn get(&self, reason: HoldReason) -> Option<&Ids> {
        self.ids.get(&reason)
    }

    /// Holds `ids` in place of those that `token` holds.
    pub(crate) fn set(&mut self, token: &mut Option<HoldToken>, reason: HoldReason, ids: Ids) {
        self.release(token.replace(HoldToken(reason)));
        assert!(self.ids.insert(reason, ids).is_none(), "another job holds for {reason:?}");
    }

    pub(crate) fn release(&mut self, token: Option<HoldToken>) {
        if let Some(HoldToken(reason)) = token {
            self.ids.remove(&reason);
        }
    }

    pub(super) fn has(&self, id: &SessionId, key: &[u8]) -> bool {
        self.ids.values().any(|ids| ids.contains(id))
            || self.ranges.iter().any(|range| range.contains(key))
    }
}

impl Hold {
    /// Whether memory has all records of the range that can be read.
    pub(crate) fn is_loaded(&self) -> bool {
        self.walk.is_over()
    }

    /// Whether some cannot be read. Only work that replaces or drops all of them may continue.
    pub(crate) fn has_losses(&self) -> bool {
        !self.walk.losses.is_empty()
    }
}

impl Machine {
    /// Begins to hold a range. Its loading passes damaged records.
    pub(crate) fn hold(&mut self, range: HashRange) -> Hold {
        let mut hold = self.hold_resident(range);
        if !self.residency.tables.files.is_empty() {
            hold.walk = Walk::over(hold.range.clone()).with(Reach::Family);
            hold.walk.passes_damage = true;
        }
        hold
    }

    /// Holds the records of a range that are in memory, and loads no others.
    pub(crate) fn hold_resident(&mut self, range: HashRange) -> Hold {
        let range = KeyRange::records(self.splits.placement, range);
        self.residency.holds.ranges.push(range.clone());
        Hold { range, walk: Walk::listed() }
    }

    /// Loads some records of a hold. Returns whether it has made progress.
    pub(crate) fn load_held(&mut self, source: &mut dyn PageSource, hold: &mut Hold) -> bool {
        !hold.is_loaded() && self.walk(source, &mut hold.walk).is_ok()
    }

    pub(crate) fn release(&mut self, hold: Hold) {
        let ranges = &mut self.residency.holds.ranges;
        let place = ranges.iter().position(|range| *range == hold.range);
        ranges.swap_remove(place.expect("a hold is released once"));
    }
}
