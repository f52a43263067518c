//! Times at which sessions must be looked at. Each session has one at most. It may be too early:
//! the code that looks at the session then sets the next time. So an append does not have to move
//! it.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use crate::state::sessions::Slot;

#[derive(Debug, Default)]
pub(crate) struct Timetable<T> {
    times: BTreeMap<Slot, T>,
    order: BTreeSet<(T, Slot)>,
}

impl<T: Copy + Ord> Timetable<T> {
    pub(crate) fn get(&self, slot: Slot) -> Option<T> {
        self.times.get(&slot).copied()
    }

    /// The sessions from one on, or all of them, in the order of their slots.
    pub(crate) fn slots_from(&self, first: Option<Slot>) -> impl Iterator<Item = Slot> {
        let start = first.map_or(Bound::Unbounded, Bound::Included);
        self.times.range((start, Bound::Unbounded)).map(|(slot, _)| *slot)
    }

    /// Sets a session's time.
    pub(crate) fn set(&mut self, slot: Slot, at: T) {
        self.remove(slot);
        self.times.insert(slot, at);
        self.order.insert((at, slot));
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        if let Some(at) = self.times.remove(&slot) {
            self.order.remove(&(at, slot));
        }
    }

    /// Takes the session with the earliest time, if that is over.
    pub(crate) fn take_due(&mut self, now: T) -> Option<Slot> {
        let (at, slot) = *self.order.first()?;
        if now < at {
            return None;
        }
        self.order.pop_first();
        self.times.remove(&slot);
        Some(slot)
    }
}
