//! Closes and deletes sessions. A deleted session leaves the index at once, and its id can be used
//! again. It keeps its slot until no flush needs its former state.

pub(crate) mod deletions;
pub(crate) mod expiry;
pub(crate) mod leftovers;
pub(crate) mod unerased;

use std::collections::BTreeMap;

use model::archived::LivesInArchive;
use model::command::Principal;
use model::ending::{ArchivedClose, ArchivedDelete, ArchivedMarkErased, Deletion};
use model::error::Code;
use model::ids::{GroupId, Micros, SessionId};
use model::run::RunId;
use raft::Index;

use crate::state::context::Context;
use crate::state::ending::deletions::{InArchive, Key, Record};
use crate::state::forks::Role;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session_budget::fixed_bytes;
use crate::state::sessions::Slot;

/// Sessions whose slots are freed in one turn.
const FREED_PER_TURN: usize = 256;

/// Why this node may have parts of sessions that a snapshot shows as erased.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Doubts {
    /// The snapshot takes the place of entries that are in the log and were never applied.
    pub(crate) has_skipped_entries: bool,
    /// It supersedes records that cannot be read.
    pub(crate) has_lost_records: bool,
}

impl Machine {
    pub(crate) fn close(&mut self, close: &ArchivedClose) -> Applied {
        let id = close.session.as_str();
        let Some(slot) = self.find(id, None) else {
            return Code::SessionNotFound.into();
        };
        if self.sessions.get(slot).is_importing() {
            return Code::SessionImporting.into();
        }
        self.close_slot(id, slot, None, close.at.to_native());
        Applied::Session(slot)
    }

    /// Closes a session. `run` is the run whose events are its last ones.
    pub(crate) fn close_slot(&mut self, id: &str, slot: Slot, run: Option<RunId>, at: u64) {
        if self.sessions.get(slot).closed {
            return;
        }
        self.end_run_of_closed(id, slot, run, at);
        let session = self.change(id, slot);
        session.closed = true;
        session.updated_at = later(session.updated_at, at);
        self.note_row_to_archive(id, slot);
    }

    /// Deletes a session. A repetition gets the answer of the first time.
    pub(crate) fn delete(
        &mut self,
        group: GroupId,
        index: Index,
        command: &ArchivedDelete,
    ) -> Applied {
        let session = SessionId::new(command.session.as_str()).expect("a command names a session");
        let life = command.life.to_native();
        let key = (group, session, life);
        let found = self.sessions.find(key.1.as_str());
        let Some(slot) = found.filter(|slot| self.sessions.get(*slot).life == life) else {
            return match self.deletions.get(&key) {
                Some(record) => Applied::Deleted(None, Box::new(deletion(&key, record))),
                None => Code::SessionNotFound.into(),
            };
        };
        let session = self.sessions.get(slot);
        let at = later(session.updated_at.max(session.last_at), command.at.to_native());
        self.delete_slot((group, index), slot, at)
    }

    /// Deletes the session in a slot, or begins to if it shares events.
    pub(crate) fn delete_slot(
        &mut self,
        at: (GroupId, Index),
        slot: Slot,
        deleted_at: Micros,
    ) -> Applied {
        if !self.leaves_in_steps(slot) {
            return self.delete_at_once(at, slot, deleted_at);
        }
        let is_new = self.sessions.get(slot).role() == Role::Shown;
        if is_new {
            self.mark_deleted(slot, deleted_at);
        }
        match self.ended(self.sessions.id(slot), None) {
            Some(deletion) => Applied::Deleted(is_new.then_some(slot), Box::new(deletion)),
            // A keeper leaves by itself.
            None => Code::SessionNotFound.into(),
        }
    }

    /// Deletes a session that is the base of no fork.
    pub(crate) fn delete_at_once(
        &mut self,
        (group, index): (GroupId, Index),
        slot: Slot,
        deleted_at: Micros,
    ) -> Applied {
        assert!(self.forks_of(slot).is_none(), "no fork reads from a deleted session");
        let session = self.sessions.get(slot);
        let key = (group, self.sessions.id(slot).clone(), session.life);
        let record = Record {
            index,
            creator: session.creator.clone(),
            created_at: session.created_at,
            deleted_at,
            erased_at: None,
            archives: session.archives(),
            generation: session.generation(),
            in_archive: InArchive::default(),
        };
        let keepers = self.keepers_before(slot);
        self.remove(key.1.as_str());
        self.redact_unshown(keepers);
        let deletion = deletion(&key, &record);
        self.deletions.add(key, record);
        Applied::Deleted(Some(slot), Box::new(deletion))
    }

    /// Takes a session out of the index. Its tails must be closed before the end of the turn.
    pub(crate) fn remove(&mut self, id: &str) -> Slot {
        let slot = self.sessions.find(id).expect("the caller has found it");
        // `change` skips this for a dirty session, whose key a later load must find in order.
        self.touch(id);
        // A running flush or snapshot still shows it.
        self.change(id, slot);
        if let Some(archiving) = &mut self.archiving {
            archiving.forget(slot, self.sessions.get(slot));
        }
        self.unindex(slot);
        self.sessions.unlink(id)
    }

    /// Removes a session from the indexes beside that by id.
    pub(crate) fn unindex(&mut self, slot: Slot) {
        self.times.remove(slot);
        self.expiries.remove(slot);
        self.pending_texts.remove(slot, self.sessions.get(slot));
        self.unindex_sharing(slot);
    }

    /// Frees the memory of some deleted sessions. No flush may be running. Returns their slots.
    /// Each slot comes with the `born` of its session.
    pub(crate) fn free_deleted(&mut self) -> Vec<(Slot, u64)> {
        let gone = self.sessions.gone().take(FREED_PER_TURN);
        let free: Vec<_> = gone.map(|slot| (slot, self.sessions.get(slot).born)).collect();
        free.iter().for_each(|(slot, _)| self.free(*slot));
        free
    }

    /// Frees the memory of a session that is out of the index.
    pub(crate) fn free(&mut self, slot: Slot) {
        let (id, session) = self.sessions.free(slot);
        self.by_group.remove(session.group, slot);
        self.hot_bytes.release(&session);
        self.context_bytes -= session.context().map_or(0, Context::bytes);
        let bytes = fixed_bytes(id.as_str()) + session.counted_bytes;
        self.session_bytes -= bytes;
        self.owners.remove(session.holder, bytes);
    }

    /// The sessions of a group, with the lives of their ids.
    pub(crate) fn lives_of(&self, group: GroupId) -> BTreeMap<SessionId, u64> {
        let sessions = &self.sessions;
        let slots = self.of_group(group).filter(|slot| !sessions.is_gone(*slot));
        slots.map(|slot| (sessions.id(slot).clone(), sessions.get(slot).life)).collect()
    }

    /// The receipt of the newest deletion of an id, or of the session that was created then.
    pub(crate) fn deletion(
        &self,
        group: GroupId,
        session: &SessionId,
        created_at: Option<Micros>,
    ) -> Option<(&Key, &Record)> {
        let mut of_it = self.deletions.of(group, session);
        of_it.rfind(|(_, record)| created_at.is_none_or(|at| at == record.created_at))
    }

    pub(crate) fn mark_erased(&mut self, group: GroupId, command: &ArchivedMarkErased) -> Applied {
        for erased in command.sessions.iter() {
            let session = SessionId::new(erased.session.as_str()).expect("it is not empty");
            let key = (group, session, erased.life.to_native());
            if let Some(record) = self.deletions.get(&key).filter(|it| it.erased_at.is_none()) {
                self.unerased.add_deleted(group, record.index, &key.1);
            }
            self.touch(key.1.as_str());
            self.deletions.erased(&key, Micros(command.at.to_native()));
        }
        Applied::Noted
    }

    /// Has deletions no longer wait for one of their archives.
    pub(crate) fn mark_emptied(&mut self, group: GroupId, command: LivesInArchive) -> Applied {
        for (session, life) in command.lives {
            self.touch(session.as_str());
            if let Some(record) = self.deletions.get_mut(&(group, session, life)) {
                record.archives.retain(|archive| *archive != command.archive);
            }
        }
        Applied::Noted
    }

    /// Removes a session that a snapshot lacks. Returns its slot, and whether it was deleted. If
    /// not, it belongs to a group that was split from the snapshot's.
    pub(crate) fn remove_missing(&mut self, id: &SessionId) -> (Slot, bool) {
        let slot = self.remove(id.as_str());
        let is_deleted = self.splits.home(id.as_str()) == self.sessions.get(slot).group;
        if is_deleted {
            self.unerased.add(id.clone());
        }
        (slot, is_deleted)
    }

    /// Has this node erase the sessions of a group's pending deletions, since a snapshot is about
    /// to replace their receipts.
    pub(crate) fn erase_pending(&mut self, group: GroupId) {
        for (index, key) in self.deletions.pending_of(group, Index(0)) {
            self.unerased.add_deleted(group, index, &key.1);
        }
    }

    /// Takes a receipt from a snapshot. Its id must be loaded.
    pub(crate) fn install_receipt(&mut self, key: Key, record: Record, doubts: &mut Doubts) {
        // A pass for any one session renews the whole log.
        if record.erased_at.is_some()
            && (std::mem::take(&mut doubts.has_skipped_entries)
                || (doubts.has_lost_records && self.deletions.get(&key).is_none()))
        {
            self.unerased.add(key.1.clone());
        }
        self.forget_receipt(&key);
        self.deletions.add(key, record);
    }

    /// Forgets a receipt, if there is one. Its id must be loaded.
    pub(crate) fn forget_receipt(&mut self, key: &Key) {
        self.touch(key.1.as_str());
        if self.deletions.get(key).is_some() {
            self.deletions.remove(key);
        }
    }

    /// Forgets the deletions of a group. They must all be in memory.
    pub(crate) fn forget_deletions(&mut self, group: GroupId) {
        let keys: Vec<Key> = self.deletions.of_group(group, None).map(|it| it.0.clone()).collect();
        keys.iter().for_each(|key| self.forget_receipt(key));
    }

    /// Forgets some deletions that are remembered for long enough, after the last one that was
    /// looked at. Returns where to go on.
    pub(crate) fn forget_old(
        &mut self,
        after: Option<&Key>,
        now: Micros,
        most: usize,
    ) -> Option<Key> {
        let (old, next) = self.deletions.old(after, now, most);
        old.iter().for_each(|key| self.forget_receipt(key));
        next
    }
}

/// A deletion's receipt. What it waits for is known to the leader alone.
pub(crate) fn deletion((_, session, _): &Key, record: &Record) -> Deletion {
    Deletion {
        session: session.clone(),
        creator: record.creator.as_deref().cloned().unwrap_or_else(Principal::service),
        created_at: record.created_at,
        deleted_at: record.deleted_at,
        erased_at: record.erased_at,
        waiting_for: Vec::new(),
    }
}
