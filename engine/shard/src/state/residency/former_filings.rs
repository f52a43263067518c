//! An ordered map from the keys of dirty records to the filings that the tables have for them.
//!
//! Keys begin with a hash, so each insertion into one tree would miss the CPU's cache several
//! times. The keys of new sessions therefore wait unordered, in parts by their first bytes. A part
//! enters its tree as a whole, once it is full or a reader needs it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use super::filing::Filing;
use crate::base::sort_key::SortKey;
use crate::state::sessions::Slot;

/// The keys that wait in one part at most. Ordering them takes about a millisecond.
const PART_KEYS_MAX: usize = 4_096;
/// New keys that go to their parts together, so that their cache misses overlap.
const LATEST_MAX: usize = 512;

/// No key is in both maps.
#[derive(Debug, Default)]
pub(super) struct FormerFilings {
    touched: BTreeMap<SortKey, Former>,
    /// Sessions that no table has, and that are still in memory.
    new: RefCell<NewKeys>,
}

#[derive(Debug, Clone)]
pub(super) struct Former {
    /// `None` for a record that no table has.
    pub(super) filing: Option<Box<Filing>>,
    /// Where its session was when it became dirty.
    pub(super) slot: Option<Slot>,
}

impl Former {
    fn of_new(slot: Slot) -> Former {
        Former { filing: None, slot: Some(slot) }
    }
}

#[derive(Debug, Default)]
struct NewKeys {
    ordered: BTreeMap<SortKey, Slot>,
    parts: BTreeMap<u32, Vec<(SortKey, Slot)>>,
    latest: Vec<(SortKey, Slot)>,
    /// The number of keys in `parts` and `latest`.
    waiting: usize,
}

impl NewKeys {
    fn distribute(&mut self) {
        while let Some((key, slot)) = self.latest.pop() {
            let part = key.head();
            let keys = self.parts.entry(part).or_default();
            keys.push((key, slot));
            if keys.len() == PART_KEYS_MAX {
                self.order(part);
            }
        }
    }

    fn order(&mut self, part: u32) {
        let Some(mut keys) = self.parts.remove(&part) else { return };
        self.waiting -= keys.len();
        keys.sort_unstable();
        self.ordered.extend(keys);
    }

    /// The tree, once it has a key if the key is new.
    fn ordered_for(&mut self, key: &SortKey) -> &mut BTreeMap<SortKey, Slot> {
        self.distribute();
        self.order(key.head());
        &mut self.ordered
    }

    /// Has the tree include the first `most` keys from a bound on.
    fn order_from(&mut self, start: Bound<&SortKey>, most: usize) {
        self.distribute();
        let first = match start {
            Bound::Included(key) | Bound::Excluded(key) => key.head(),
            Bound::Unbounded => 0,
        };
        while let Some((&part, _)) = self.parts.range(first..).next() {
            let after = self.ordered.range((start, Bound::Unbounded)).nth(most);
            if after.is_some_and(|(key, _)| key.head() < part) {
                return;
            }
            self.order(part);
        }
    }
}

impl FormerFilings {
    pub(super) fn len(&self) -> usize {
        let new = self.new.borrow();
        self.touched.len() + new.ordered.len() + new.waiting
    }

    pub(super) fn has(&self, key: &SortKey) -> bool {
        self.has_touched(key) || self.new.borrow_mut().ordered_for(key).contains_key(key)
    }

    /// Like [`FormerFilings::has`], but misses a key that was only added as new.
    pub(super) fn has_touched(&self, key: &SortKey) -> bool {
        self.touched.contains_key(key)
    }

    /// Returns whether the map has a key. If so, the key counts as touched from now on.
    pub(super) fn touch(&mut self, key: &SortKey) -> bool {
        if let Some((key, slot)) = self.new.get_mut().ordered_for(key).remove_entry(key) {
            self.add(key, Former::of_new(slot));
        }
        self.has_touched(key)
    }

    /// Adds a key that the map lacks.
    pub(super) fn add(&mut self, key: SortKey, former: Former) {
        self.touched.insert(key, former);
    }

    /// The same for a session that no table has.
    pub(super) fn add_new(&mut self, key: SortKey, slot: Slot) {
        let new = self.new.get_mut();
        new.latest.push((key, slot));
        new.waiting += 1;
        if new.latest.len() == LATEST_MAX {
            new.distribute();
        }
    }

    /// Joins two maps, whose keys all count as touched then. For a key in both, the earlier filing
    /// is the one that the tables have.
    pub(super) fn joined(earlier: FormerFilings, later: FormerFilings) -> FormerFilings {
        let mut touched = later.into_touched();
        touched.append(&mut earlier.into_touched());
        FormerFilings { touched, new: RefCell::default() }
    }

    fn into_touched(mut self) -> BTreeMap<SortKey, Former> {
        let NewKeys { ordered, parts, latest, .. } = self.new.into_inner();
        let new = ordered.into_iter().chain(parts.into_values().flatten()).chain(latest);
        self.touched.extend(new.map(|(key, slot)| (key, Former::of_new(slot))));
        self.touched
    }

    /// The first entries from a bound on: at most `most`, ascending.
    pub(super) fn first_from(&self, start: Bound<&SortKey>, most: usize) -> Vec<(SortKey, Former)> {
        let (mut new, range) = (self.new.borrow_mut(), (start, Bound::Unbounded));
        new.order_from(start, most);
        let mut new = new.ordered.range(range).peekable();
        let mut touched = self.touched.range(range).peekable();
        let next = || match new.next_if(|(key, _)| touched.peek().is_none_or(|it| *key < it.0)) {
            Some((key, slot)) => Some((key.clone(), Former::of_new(*slot))),
            None => touched.next().map(|(key, former)| (key.clone(), former.clone())),
        };
        std::iter::from_fn(next).take(most).collect()
    }

    /// Removes an entry of a map that was read to its end. Returns whether there was one.
    pub(super) fn remove_one(&mut self) -> bool {
        self.touched.pop_last().is_some() || self.new.get_mut().ordered.pop_last().is_some()
    }
}
