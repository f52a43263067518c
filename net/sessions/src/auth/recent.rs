//! A bounded cache.

use std::borrow::Borrow;
use std::collections::BTreeMap;

/// Caches what was inserted or looked up last: at least half of its capacity, at most all of it.
/// Old entries are dropped together, so that no order of use has to be kept.
#[derive(Debug)]
pub(super) struct Recent<K, V> {
    young: BTreeMap<K, V>,
    old: BTreeMap<K, V>,
    half: usize,
}

impl<K: Ord, V: Clone> Recent<K, V> {
    pub(super) fn new(room: usize) -> Recent<K, V> {
        assert!(2 <= room);
        Recent { young: BTreeMap::new(), old: BTreeMap::new(), half: room / 2 }
    }

    pub(super) fn get<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        if let Some(value) = self.young.get(key) {
            return Some(value.clone());
        }
        let (key, value) = self.old.remove_entry(key)?;
        self.put(key, value.clone());
        Some(value)
    }

    /// Inserts an entry, in place of an earlier one with the same key.
    pub(super) fn put(&mut self, key: K, value: V) {
        if self.half <= self.young.len() {
            self.old = std::mem::take(&mut self.young);
        }
        self.young.insert(key, value);
    }
}
