//! An ordered map from the keys of dirty records to the filings that the tables have for them.
//!
//! Keys begin with a hash, so each insertion into one tree would miss the CPU's cache several
//! times. The keys of new sessions therefore wait unordered, in parts by their first bytes. A part
//! is ordered as a whole, once enough keys wait or a reader needs it.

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
pub(crate) struct FormerFilings {
    touched: BTreeMap<SortKey, Option<Box<Filing>>>,
    new: RefCell<NewKeys>,
}

#[derive(Debug)]
pub(crate) enum Former {
    /// A session that no table has, with the slot in which it was created.
    New(Slot),
    /// Any other record. One that no table has is without a filing.
    Touched(Option<Box<Filing>>),
}

#[derive(Debug, Default)]
struct NewKeys {
    parts: BTreeMap<u32, Part>,
    latest: Vec<(SortKey, Slot)>,
    len: usize,
}

#[derive(Debug, Default)]
struct Part {
    ordered: BTreeMap<SortKey, Slot>,
    waiting: Vec<(SortKey, Slot)>,
}

impl Part {
    fn order(&mut self) -> &mut BTreeMap<SortKey, Slot> {
        let mut keys = std::mem::take(&mut self.waiting);
        keys.sort_unstable();
        if self.ordered.is_empty() {
            // This builds the tree without a search.
            self.ordered = keys.into_iter().collect();
        } else {
            self.ordered.extend(keys);
        }
        &mut self.ordered
    }
}

impl NewKeys {
    fn distribute(&mut self) {
        for (key, slot) in self.latest.drain(..) {
            let part = self.parts.entry(key.head()).or_default();
            part.waiting.push((key, slot));
            if part.waiting.len() == PART_KEYS_MAX {
                part.order();
            }
        }
    }

    /// The only tree that can have a key.
    fn ordered_for(&mut self, key: &SortKey) -> Option<&mut BTreeMap<SortKey, Slot>> {
        self.distribute();
        self.parts.get_mut(&key.head()).map(Part::order)
    }

    /// The keys from a bound on. A part is ordered when the iterator reaches it.
    fn from(&mut self, start: Bound<&SortKey>) -> impl Iterator<Item = (&SortKey, &Slot)> {
        self.distribute();
        let first = match start {
            Bound::Included(key) | Bound::Excluded(key) => key.head(),
            Bound::Unbounded => 0,
        };
        let parts = self.parts.range_mut(first..);
        parts.flat_map(move |(_, part)| part.order().range((start, Bound::Unbounded)))
    }
}

impl FormerFilings {
    pub(crate) fn len(&self) -> usize {
        self.touched.len() + self.new.borrow().len
    }

    pub(crate) fn has(&self, key: &SortKey) -> bool {
        self.has_touched(key)
            || self.new.borrow_mut().ordered_for(key).is_some_and(|new| new.contains_key(key))
    }

    /// Like [`FormerFilings::has`], but misses a key that was only added as new.
    pub(crate) fn has_touched(&self, key: &SortKey) -> bool {
        self.touched.contains_key(key)
    }

    /// Returns whether the map has a key. If so, the key counts as touched from now on.
    pub(crate) fn touch(&mut self, key: &SortKey) -> bool {
        let new = self.new.get_mut();
        if let Some((key, _)) = new.ordered_for(key).and_then(|keys| keys.remove_entry(key)) {
            new.len -= 1;
            self.add(key, None);
        }
        self.has_touched(key)
    }

    /// Adds a key that the map lacks.
    pub(crate) fn add(&mut self, key: SortKey, filing: Option<Box<Filing>>) {
        self.touched.insert(key, filing);
    }

    /// The same for a session that no table has.
    pub(crate) fn add_new(&mut self, key: SortKey, slot: Slot) {
        let new = self.new.get_mut();
        new.latest.push((key, slot));
        new.len += 1;
        if new.latest.len() == LATEST_MAX {
            new.distribute();
        }
    }

    /// Joins two maps, whose keys all count as touched then. For a key in both, the earlier filing
    /// is the one that the tables have.
    pub(crate) fn joined(earlier: FormerFilings, later: FormerFilings) -> FormerFilings {
        let mut touched = later.into_touched();
        touched.append(&mut earlier.into_touched());
        FormerFilings { touched, new: RefCell::default() }
    }

    fn into_touched(mut self) -> BTreeMap<SortKey, Option<Box<Filing>>> {
        let NewKeys { parts, latest, .. } = self.new.into_inner();
        let parts = parts.into_values().flat_map(|it| it.ordered.into_iter().chain(it.waiting));
        self.touched.extend(parts.chain(latest).map(|(key, _)| (key, None)));
        self.touched
    }

    /// The first entries from a bound on: at most `most`, ascending.
    pub(crate) fn first_from(&self, start: Bound<&SortKey>, most: usize) -> Vec<(SortKey, Former)> {
        let mut new = self.new.borrow_mut();
        let mut new = new.from(start).peekable();
        let mut touched = self.touched.range((start, Bound::Unbounded)).peekable();
        let next = || match new.next_if(|(key, _)| touched.peek().is_none_or(|it| *key < it.0)) {
            Some((key, slot)) => Some((key.clone(), Former::New(*slot))),
            None => touched.next().map(|(key, it)| (key.clone(), Former::Touched(it.clone()))),
        };
        std::iter::from_fn(next).take(most).collect()
    }

    /// Removes about `most` entries. Returns whether those were the last.
    pub(crate) fn remove_some(&mut self, mut most: usize) -> bool {
        while 0 < most && self.touched.pop_last().is_some() {
            most -= 1;
        }
        let new = self.new.get_mut();
        while 0 < most
            && let Some(mut part) = new.parts.last_entry()
        {
            let keys = part.get_mut().order();
            let removed = if keys.len() <= PART_KEYS_MAX {
                part.remove().ordered.len()
            } else {
                (0..most).map_while(|_| keys.pop_last()).count()
            };
            (new.len, most) = (new.len - removed, most.saturating_sub(removed));
        }
        self.len() == 0
    }
}
