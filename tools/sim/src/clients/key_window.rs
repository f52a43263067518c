//! Keeps the writers of a session to the protocol's rule for idempotency keys: a session recognizes
//! a retry only among its latest keys. So writers take no new key while that could push out one
//! whose append may still be retried.

use std::collections::BTreeMap;

use model::limits::IDEMPOTENCY_KEYS_PER_SESSION;

#[derive(Debug, Clone, Default)]
pub(crate) struct KeyWindow {
    taken: usize,
    /// Appends without an outcome, by their places in the history. Each has the number of keys
    /// whose appends had an outcome when it began. All other keys may be stored after it.
    open: BTreeMap<usize, usize>,
}

impl KeyWindow {
    pub(crate) fn has_room(&self) -> bool {
        self.open.values().all(|earlier| self.taken - earlier < IDEMPOTENCY_KEYS_PER_SESSION)
    }

    pub(crate) fn take(&mut self, place: usize) {
        self.open.insert(place, self.taken - self.open.len());
        self.taken += 1;
    }

    /// Notes that an append will not be retried.
    pub(crate) fn release(&mut self, place: usize) {
        self.open.remove(&place);
    }
}
