//! The time of each session's last activity, by slot. A list by activity searches these eight bytes
//! for each session, and checks only the sessions that can get on its page. An ordered index would
//! make every append move an entry.

use std::ops::{Range, RangeInclusive};

use model::ids::Micros;

use crate::base::slab::Slot;

/// Times in one page. Growth allocates a page and moves nothing.
const PAGE: usize = 8 * 1024;
/// The entry of a slot without a session. Other entries are one more than their time.
const VACANT: u64 = 0;
/// The entry of a session that may have any time.
const UNKNOWN: u64 = u64::MAX;

/// Bytes of memory for each session.
pub(crate) const ACTIVITY_TIME_BYTES: usize = size_of::<u64>();

#[derive(Debug, Default)]
pub(crate) struct ActivityTimes {
    pages: Vec<Vec<u64>>,
}

impl ActivityTimes {
    /// Adds a session.
    pub(crate) fn insert(&mut self, slot: Slot, time: Micros) {
        if self.pages.len() == slot.index() / PAGE {
            self.pages.push(Vec::new());
        }
        let page = &mut self.pages[slot.index() / PAGE];
        page.resize(page.len().max(slot.index() % PAGE + 1), VACANT);
        *self.entry(slot) = entry_of(time);
    }

    pub(crate) fn remove(&mut self, slot: Slot) {
        *self.entry(slot) = VACANT;
    }

    /// Sets a session's time, unless the session was removed. With `None`, every search finds it.
    pub(crate) fn update(&mut self, slot: Slot, time: Option<Micros>) {
        let entry = self.entry(slot);
        if *entry != VACANT {
            *entry = time.map_or(UNKNOWN, entry_of);
        }
    }

    /// The last of some slots whose session may have a time within a range.
    pub(crate) fn last_within(
        &self,
        mut slots: Range<usize>,
        times: &RangeInclusive<Micros>,
    ) -> Option<Slot> {
        let entries = entry_of(*times.start())..=entry_of(*times.end());
        let may_match = |entry: &u64| entries.contains(entry) || *entry == UNKNOWN;
        while !slots.is_empty() {
            let page = (slots.end - 1) / PAGE;
            let first = slots.start.max(page * PAGE);
            let part = &self.pages[page][first - page * PAGE..slots.end - page * PAGE];
            if let Some(place) = part.iter().rposition(may_match) {
                return Some(Slot::at(first + place));
            }
            slots.end = first;
        }
        None
    }

    fn entry(&mut self, slot: Slot) -> &mut u64 {
        &mut self.pages[slot.index() / PAGE][slot.index() % PAGE]
    }
}

fn entry_of(time: Micros) -> u64 {
    time.0.saturating_add(1)
}
