//! An ordered map from the keys of dirty records to the filings that the tables have for them.
//!
//! Keys begin with a hash, so each insertion into one tree would miss the CPU's cache several
//! times. The keys of new sessions therefore wait unordered, in parts by their first bytes. A part
//! enters the tree as a whole, once it is full or a reader needs it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use super::filing::Filing;
use crate::tables::keys::{self, Key};

/// The keys that wait in one part at most. Ordering them takes about a millisecond.
const PART_KEYS_MAX: usize = 4_096;

#[derive(Debug, Default)]
pub(super) struct FormerFilings(RefCell<Entries>);

#[derive(Debug, Default)]
struct Entries {
    /// A record that no table has needs no filing.
    ordered: BTreeMap<Key, Option<Box<Filing>>>,
    waiting: BTreeMap<u32, Vec<Key>>,
    waiting_count: usize,
}

impl Entries {
    fn order(&mut self, part: u32) {
        let Some(mut keys) = self.waiting.remove(&part) else { return };
        self.waiting_count -= keys.len();
        keys.sort_unstable();
        self.ordered.extend(keys.into_iter().map(|key| (key, None)));
    }

    fn into_ordered(mut self) -> BTreeMap<Key, Option<Box<Filing>>> {
        while let Some(part) = self.waiting.keys().next().copied() {
            self.order(part);
        }
        self.ordered
    }
}

impl FormerFilings {
    pub(super) fn len(&self) -> usize {
        let entries = self.0.borrow();
        entries.ordered.len() + entries.waiting_count
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        self.0.borrow_mut().order(keys::head(key));
        self.has_ordered(key)
    }

    /// Like [`FormerFilings::has`], but may miss a key that was only added as new.
    pub(super) fn has_ordered(&self, key: &[u8]) -> bool {
        self.0.borrow().ordered.contains_key(key)
    }

    /// Adds a key that the map lacks.
    pub(super) fn add(&mut self, key: Key, filing: Filing) {
        self.0.get_mut().ordered.insert(key, filing.exists.then(|| Box::new(filing)));
    }

    /// The same for a record that no table has.
    pub(super) fn add_new(&mut self, key: Key) {
        let (entries, part) = (self.0.get_mut(), keys::head(&key));
        let keys = entries.waiting.entry(part).or_default();
        keys.push(key);
        entries.waiting_count += 1;
        if keys.len() == PART_KEYS_MAX {
            entries.order(part);
        }
    }

    /// Joins two maps. For a key in both, the earlier filing is the one that the tables have.
    pub(super) fn joined(earlier: FormerFilings, later: FormerFilings) -> FormerFilings {
        let mut ordered = later.0.into_inner().into_ordered();
        ordered.append(&mut earlier.0.into_inner().into_ordered());
        FormerFilings(RefCell::new(Entries { ordered, ..Entries::default() }))
    }

    /// The first entry from a bound on.
    pub(super) fn first_from(&self, start: Bound<&[u8]>) -> Option<(Key, Filing)> {
        let mut entries = self.0.borrow_mut();
        let first_part = match start {
            Bound::Included(key) | Bound::Excluded(key) => keys::head(key),
            Bound::Unbounded => 0,
        };
        loop {
            let found = entries.ordered.range::<[u8], _>((start, Bound::Unbounded)).next();
            let last_part = found.map_or(u32::MAX, |(key, _)| keys::head(key));
            let Some((&part, _)) = entries.waiting.range(first_part..=last_part).next() else {
                let filing = |it: &Option<Box<Filing>>| it.as_deref().cloned().unwrap_or_default();
                return found.map(|(key, former)| (key.clone(), filing(former)));
            };
            entries.order(part);
        }
    }

    /// Removes an entry of a map that was read to its end. Returns whether there was one.
    pub(super) fn remove_first(&mut self) -> bool {
        self.0.get_mut().ordered.pop_first().is_some()
    }
}
