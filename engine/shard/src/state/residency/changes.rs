//! The dirty records, and their capture for a flush. A record that changes before the flush has
//! reached it is captured first, so the checkpoint shows one moment.

use std::collections::BTreeMap;
use std::iter::successors;
use std::ops::Bound;

use model::ids::SessionId;

use super::filing::Filing;
use super::former_filings::FormerFilings;
use crate::state::capture::Run;
use crate::state::encoding::{put_deletion, put_session};
use crate::state::machine::Machine;
use crate::tables::keys::{self, Key};

#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The flushes that have begun. See [`crate::state::session::Session::dirty_until`].
    pub(crate) flushes: u64,
    /// The records that have changed since the last flush began, each with its filing before that.
    dirty: FormerFilings,
    /// The same for the records of the running flush.
    flushing: FormerFilings,
    /// The last of those that the flush has taken.
    taken: Option<Key>,
    /// Those after it that were captured since they changed.
    early: BTreeMap<Key, Captured>,
}

/// A record at the moment of a checkpoint.
#[derive(Debug)]
pub(crate) struct Captured {
    /// The frames of its session and receipts.
    pub(crate) frames: Vec<u8>,
    pub(crate) is_unarchived: bool,
    /// Its events that are in memory.
    pub(crate) run: Option<Run>,
    pub(crate) filing: Filing,
}

impl Changes {
    pub(crate) fn has(&self, key: &[u8]) -> bool {
        self.dirty.has(key) || self.flushing.has(key)
    }

    /// The same for an id without a session in memory. Its removal has ordered the key.
    pub(super) fn has_removed(&self, key: &[u8]) -> bool {
        self.dirty.has_ordered(key) || self.flushing.has_ordered(key)
    }

    /// The number of records for the next flush.
    pub(crate) fn dirty(&self) -> usize {
        self.dirty.len()
    }

    /// The first keys of dirty records from one on: at most `most`, ascending.
    pub(super) fn keys_from(&self, start: &[u8], most: usize) -> Vec<Key> {
        let first = |start: Bound<&[u8]>| {
            let maps = [&self.dirty, &self.flushing].into_iter();
            maps.filter_map(|map| map.first_from(start)).map(|(key, _)| key).min()
        };
        successors(first(Bound::Included(start)), |key| first(Bound::Excluded(key)))
            .take(most)
            .collect()
    }

    /// Hands the dirty records to a flush.
    pub(crate) fn begin_flush(&mut self) {
        assert!(self.flushing.len() == 0, "one flush at a time");
        (self.flushing, self.taken) = (std::mem::take(&mut self.dirty), None);
        self.flushes += 1;
    }

    /// Takes the records back from a flush that has published nothing.
    pub(crate) fn give_up_flush(&mut self) {
        let (earlier, later) =
            (std::mem::take(&mut self.flushing), std::mem::take(&mut self.dirty));
        self.dirty = FormerFilings::joined(earlier, later);
        self.early.clear();
    }

    /// Forgets some records of a flush that is durable. Returns whether those were the last.
    pub(crate) fn end_flush(&mut self, most: usize) -> bool {
        (0..most).any(|_| !self.flushing.remove_first())
    }
}

impl Machine {
    /// Makes a loaded record dirty. Must be called before it changes.
    pub(crate) fn touch(&mut self, id: &str) {
        let key = keys::record(self.divisions.placement, id);
        let changes = &self.residency.changes;
        if changes.dirty.has(&key) {
            return;
        }
        let id = keys::id_of(&key);
        if changes.taken.as_ref().is_none_or(|it| *it < key) && changes.flushing.has(&key) {
            let captured = self.capture_record(&id);
            self.residency.changes.early.insert(key.clone(), captured);
        }
        let filing = self.filing(&id);
        self.residency.changes.dirty.add(key, filing);
    }

    /// The same for a session that is about to be inserted.
    pub(crate) fn touch_new(&mut self, id: &SessionId) {
        let key = keys::record(self.divisions.placement, id.as_str());
        if self.is_loaded(id, &key) {
            self.touch(id.as_str());
        } else {
            self.residency.changes.dirty.add_new(key);
        }
    }

    /// The next record of the running flush: its key, its former filing, and its state.
    pub(crate) fn next_flushed(&mut self) -> Option<(Key, Filing, Captured)> {
        let changes = &mut self.residency.changes;
        let start = changes.taken.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
        let (key, before) = changes.flushing.first_from(start)?;
        changes.taken = Some(key.clone());
        let early = changes.early.remove(&key);
        let captured = early.unwrap_or_else(|| self.capture_record(&keys::id_of(&key)));
        Some((key, before, captured))
    }

    fn capture_record(&mut self, id: &SessionId) -> Captured {
        let (mut frames, mut run, mut is_unarchived) = (Vec::new(), None, false);
        if let Some(slot) = self.sessions.resident(id.as_str()) {
            is_unarchived = self.may_be_unarchived(slot);
            let session = self.sessions.get_mut(slot);
            session.is_filed_unarchived = is_unarchived;
            put_session(&mut frames, id.as_str(), session, &session.extents);
            let (first, last) = (session.hot_first(), session.last_seq);
            if first <= last {
                session.seal();
                run = Some(Run { id: id.clone(), slot, first, last });
            }
        }
        self.receipts(id).for_each(|(key, receipt)| put_deletion(&mut frames, key, receipt));
        Captured { frames, is_unarchived, run, filing: self.filing(id) }
    }
}
