//! Times at which sessions must be looked at. Each session has one at most. It may be too early:
//! the code that looks at the session then sets the next time. So an append does not have to move
//! it.

use std::collections::{BTreeMap, BTreeSet};

use crate::state::sessions::Slot;

#[derive(Debug, Default)]
pub(crate) struct Timetable {
    times: BTreeMap<Slot, u64>,
    order: BTreeSet<(u64, Slot)>,
}

impl Timetable {
    pub(crate) fn is_empty(&self) -> bool {
        self.times.is_empty()
    }

    pub(crate) fn get(&self, slot: Slot) -> Option<u64> {
        self.times.get(&slot).copied()
    }

    /// Sets a session's time.
    pub(crate) fn set(&mut self, slot: Slot, at: u64) {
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
    pub(crate) fn take_due(&mut self, now: u64) -> Option<Slot> {
        let (at, slot) = *self.order.first()?;
        if now < at {
            return None;
        }
        self.order.pop_first();
        self.times.remove(&slot);
        Some(slot)
    }
}
