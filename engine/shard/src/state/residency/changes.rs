//! The dirty records, and their capture for a flush. A record that changes before the flush has
//! reached it is captured first, so the checkpoint shows one moment.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Bound;

use model::ids::{Seq, SessionId};

use super::filing::Filing;
use super::former_filings::{Former, FormerFilings};
use crate::base::sort_key::SortKey;
use crate::state::encoding::{put_deletion, put_session};
use crate::state::index::list_keys::Keys;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;
use crate::tables::keys::{self, Key};

/// Records whose sessions a flush fetches together, so that their cache misses overlap.
const RECORDS_AHEAD: usize = 64;
/// Room for the frames of most records.
const FRAMES_BYTES: usize = 512;
/// About the most that a record and its keys add to a table, beside the session's counted bytes.
pub(crate) const RECORD_OVERHEAD_BYTES: u64 = 640;

#[derive(Debug, Default)]
pub(crate) struct Changes {
    /// The flushes that have begun. See [`crate::state::session::Session::dirty_until`].
    pub(crate) flushes: u64,
    /// The records that have changed since the last flush began, each with its filing before that.
    dirty: FormerFilings,
    /// The same for the records of the running flush.
    flushing: FormerFilings,
    /// Bytes of the sessions and contexts in both, at their largest.
    dirty_bytes: u64,
    flushing_bytes: u64,
    /// The last record that the flush has taken.
    taken: Option<SortKey>,
    /// The next ones after it.
    ahead: VecDeque<(SortKey, Former)>,
    /// Those after it that were captured since they changed.
    early: BTreeMap<SortKey, Captured>,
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

/// Events `[first, last]` of a session, in memory.
#[derive(Debug)]
pub(crate) struct Run {
    pub(crate) id: SessionId,
    pub(crate) slot: Slot,
    pub(crate) first: Seq,
    pub(crate) last: Seq,
}

/// A record as a flush takes it.
#[derive(Debug)]
pub(crate) struct Flushed {
    pub(crate) key: Key,
    pub(crate) id: SessionId,
    /// The filing that the tables have.
    pub(crate) before: Filing,
    pub(crate) captured: Captured,
}

impl Changes {
    /// Whether a session is dirty because a command has created or changed it.
    pub(super) fn has_changed(&self, session: &Session) -> bool {
        self.flushes < session.dirty_until
            || (self.flushes == session.dirty_until && 0 < self.flushing.len())
    }

    /// Whether a record is dirty for any other reason. The removal of a session is one.
    pub(super) fn has_touched(&self, key: &[u8]) -> bool {
        let key = SortKey::new(key);
        self.dirty.has_touched(&key) || self.flushing.has_touched(&key)
    }

    /// The number of records for the next flush.
    pub(crate) fn dirty(&self) -> usize {
        self.dirty.len()
    }

    /// About the most that the running flush writes for records.
    pub(crate) fn flushing_record_bytes(&self) -> u64 {
        match self.flushing.len() as u64 {
            0 => 0,
            records => self.flushing_bytes + records * RECORD_OVERHEAD_BYTES,
        }
    }

    /// Notes that a dirty session has grown.
    pub(crate) fn add_bytes(&mut self, bytes: u64) {
        self.dirty_bytes += bytes;
    }

    /// The first keys of dirty records from one on: at most `most`, ascending.
    pub(super) fn keys_from(&self, start: &[u8], most: usize) -> Vec<Key> {
        let (start, maps) = (SortKey::new(start), [&self.dirty, &self.flushing].into_iter());
        let entries = maps.flat_map(|map| map.first_from(Bound::Included(&start), most));
        let keys: BTreeSet<SortKey> = entries.map(|(key, _)| key).collect();
        keys.iter().take(most).map(SortKey::to_bytes).collect()
    }

    /// Hands the dirty records to a flush.
    pub(crate) fn begin_flush(&mut self) {
        assert!(self.flushing.len() == 0, "one flush at a time");
        (self.flushing, self.taken) = (std::mem::take(&mut self.dirty), None);
        self.flushing_bytes = std::mem::take(&mut self.dirty_bytes);
        self.flushes += 1;
    }

    /// Takes the records back from a flush that has published nothing.
    pub(crate) fn give_up_flush(&mut self) {
        let (earlier, later) =
            (std::mem::take(&mut self.flushing), std::mem::take(&mut self.dirty));
        self.dirty = FormerFilings::joined(earlier, later);
        self.dirty_bytes += self.flushing_bytes;
        self.early.clear();
        self.ahead.clear();
    }

    /// Forgets some records of a flush that is durable. Returns whether those were the last.
    pub(crate) fn end_flush(&mut self, most: usize) -> bool {
        self.flushing.remove_some(most)
    }
}

fn context_bytes(session: &Session) -> u64 {
    session.context().map_or(0, |context| context.bytes())
}

impl Machine {
    /// About the most that the next flush writes for records. An average would not do, because the
    /// sessions that change are often the largest ones.
    pub(crate) fn dirty_record_bytes(&self) -> u64 {
        let changes = &self.residency.changes;
        let bytes = changes.dirty_bytes.min(self.session_bytes + self.context_bytes);
        bytes + changes.dirty() as u64 * RECORD_OVERHEAD_BYTES
    }

    /// About the most that the running flush and the next one write.
    pub(crate) fn flush_bytes(&self) -> u64 {
        let flushing = self.residency.changes.flushing_record_bytes();
        self.hot_bytes.held + self.dirty_record_bytes() + flushing
    }

    /// What a change of a session adds to that.
    pub(crate) fn rewrite_bytes(&self, slot: Slot) -> u64 {
        let session = self.sessions.get(slot);
        if session.dirty_until > self.residency.changes.flushes {
            return 0;
        }
        session.counted_bytes + context_bytes(session) + RECORD_OVERHEAD_BYTES
    }

    /// Whether a record that the tables may have has changed since.
    pub(crate) fn is_touched(&self, id: &SessionId) -> bool {
        self.residency.changes.has_touched(&keys::record(self.splits.placement, id.as_str()))
    }

    /// Counts a change in the size of a dirty session's context.
    pub(crate) fn recount_context(&mut self, before: u64, after: u64) {
        self.context_bytes = self.context_bytes - before + after;
        self.residency.changes.add_bytes(after.saturating_sub(before));
    }

    /// Makes a loaded record dirty. Must be called before it changes.
    pub(crate) fn touch(&mut self, id: &str) {
        let bytes = keys::record(self.splits.placement, id);
        let (key, changes) = (SortKey::new(&bytes), &mut self.residency.changes);
        if changes.dirty.touch(&key) {
            return;
        }
        let id = keys::id_of(&bytes);
        let slot = self.sessions.resident(id.as_str());
        if changes.taken.as_ref().is_none_or(|it| *it < key) && changes.flushing.has(&key) {
            let captured = self.capture_record(&id, slot);
            self.residency.changes.early.insert(key.clone(), captured);
        }
        let filing = Some(self.filing(&id, slot)).filter(|filing| filing.exists).map(Box::new);
        let bytes = slot
            .map(|it| self.sessions.get(it))
            .map_or(0, |it| it.counted_bytes + context_bytes(it));
        let changes = &mut self.residency.changes;
        // The record must count only once if that flush fails.
        if changes.flushing.has(&key) {
            changes.flushing_bytes = changes.flushing_bytes.saturating_sub(bytes);
        }
        changes.dirty.add(key, filing);
        changes.add_bytes(bytes);
        // Its keys in the tables are about to be outdated, so lists must find it in memory.
        if let Some(slot) = slot.filter(|slot| self.sessions.key_bytes(*slot) == 0) {
            self.sessions.index_loaded(id.as_str());
            self.recount(slot);
            if let Some(ids) = &mut self.residency.newly_indexed {
                ids.push(id);
            }
        }
    }

    /// Adds a session that no table has.
    pub(crate) fn insert(&mut self, id: SessionId, session: Session) -> Slot {
        let key = keys::record(self.splits.placement, id.as_str());
        let session = Session { dirty_until: self.residency.changes.flushes + 1, ..session };
        let list_keys = Keys::of(&session);
        self.residency.changes.add_bytes(context_bytes(&session));
        for frames in self.frames.values_mut() {
            frames.pass(id.as_str(), session.group);
        }
        if self.is_loaded(&id, &key) {
            self.touch(id.as_str());
            return self.admit(id, session, list_keys);
        }
        let slot = self.admit(id, session, list_keys);
        self.residency.changes.dirty.add_new(SortKey::new(key), slot);
        slot
    }

    /// The next record of the running flush.
    pub(crate) fn next_flushed(&mut self) -> Option<Flushed> {
        let changes = &mut self.residency.changes;
        if changes.ahead.is_empty() {
            let start = changes.taken.as_ref().map_or(Bound::Unbounded, Bound::Excluded);
            changes.ahead = changes.flushing.first_from(start, RECORDS_AHEAD).into();
            self.sessions.prefetch(changes.ahead.iter().filter_map(|(_, former)| match former {
                Former::New(slot) => Some(*slot),
                Former::Touched(_) => None,
            }));
        }
        let (sort_key, former) = changes.ahead.pop_front()?;
        let (key, early) = (sort_key.to_bytes(), changes.early.remove(&sort_key));
        changes.taken = Some(sort_key);
        let (id, flushes) = (keys::id_of(&key), changes.flushes);
        let captured = early.unwrap_or_else(|| {
            let slot = match former {
                Former::New(slot) => {
                    let is_own = self.sessions.get(slot).dirty_until == flushes;
                    assert!(is_own, "a change or a removal captures a record early");
                    Some(slot)
                }
                Former::Touched(_) => self.sessions.resident(id.as_str()),
            };
            debug_assert_eq!(slot, self.sessions.resident(id.as_str()));
            self.capture_record(&id, slot)
        });
        let before = match former {
            Former::Touched(Some(filing)) => *filing,
            Former::Touched(None) | Former::New(_) => Filing::default(),
        };
        Some(Flushed { key, id, before, captured })
    }

    fn capture_record(&mut self, id: &SessionId, slot: Option<Slot>) -> Captured {
        let mut frames = Vec::with_capacity(FRAMES_BYTES);
        let (mut run, mut is_unarchived) = (None, false);
        if let Some(slot) = slot {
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
        Captured { frames, is_unarchived, run, filing: self.filing(id, slot) }
    }
}
