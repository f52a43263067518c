//! An ordered map from the keys of dirty records to the filings that the tables have for them.
//!
//! Keys begin with a hash, so each insertion meets other nodes of the tree. Small entries and few
//! comparisons through pointers keep those cache misses from slowing the creation of sessions.

use std::collections::BTreeMap;
use std::ops::Bound;

use super::filing::Filing;
use crate::tables::keys::{self, Key};

/// A new record has no filing, and so no allocation for it.
#[derive(Debug, Default)]
pub(super) struct FormerFilings(BTreeMap<(u64, Key), Option<Box<Filing>>>);

fn headed(key: Key) -> (u64, Key) {
    (keys::head(&key), key)
}

impl FormerFilings {
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    pub(super) fn has(&self, key: &[u8]) -> bool {
        !self.0.is_empty() && self.0.contains_key(&headed(key.into()))
    }

    /// Keeps the filing that a key already has, since that one is earlier.
    pub(super) fn add(&mut self, key: Key, filing: Filing) {
        self.0.entry(headed(key)).or_insert_with(|| filing.exists.then(|| Box::new(filing)));
    }

    /// The same for all keys of a later map.
    pub(super) fn add_all(&mut self, later: FormerFilings) {
        for (key, filing) in later.0 {
            self.0.entry(key).or_insert(filing);
        }
    }

    /// The entries from a bound on, ascending.
    pub(super) fn from(
        &self,
        start: Bound<&[u8]>,
    ) -> impl Iterator<Item = (&Key, Option<&Filing>)> {
        let entries = self.0.range((start.map(|key| headed(key.into())), Bound::Unbounded));
        entries.map(|((_, key), filing)| (key, filing.as_deref()))
    }

    /// Returns whether there was an entry.
    pub(super) fn remove_first(&mut self) -> bool {
        self.0.pop_first().is_some()
    }
}
