//! Deletes sessions that share events, so that forks stay whole and nothing else stays.
//!
//! 1. The session is marked as deleted. No request finds it any more, but its forks still read from
//!    it.
//! 2. The leader copies the events that forks show to a *keeper*, a session that no client can
//!    name. The copies go through the log, so a replica needs nothing of the deleted session to
//!    apply them.
//! 3. The keeper becomes the base of the forks. The session is deleted and erased like any other,
//!    and its id is free.
//!
//! A keeper leaves in the same way once it has events that no fork shows. The fork whose deletion
//! caused that is deleted after it, so that its receipt speaks of those events too.
//!
//! A session that holds redacted text takes the second step and hands its forks over, but stays.

use model::error::{Code, Refusal};
use model::fork::ArchivedKeepShared;
use model::ids::{GroupId, Micros, Seq, SessionId};
use raft::Index;

use crate::state::forks::{Role, Sharing};
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::Session;
use crate::state::sessions::Slot;

/// What the leader does next for a session that must go.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NextStep {
    /// Proposes its events behind `cursor`, up to `last`.
    Copy { cursor: Seq, last: Seq },
    /// Proposes a step without events.
    Finish,
    /// Nothing, until keepers of its tree have left.
    Wait,
}

/// The refusal of a new session whose id a deleted one still has.
pub(crate) fn id_is_not_free() -> Refusal {
    let cause = "the session with this id is still being deleted";
    Refusal::because(Code::EventStoreBackpressure, cause)
}

impl Machine {
    /// Whether the deletion of a session takes several entries.
    pub(crate) fn leaves_in_steps(&self, slot: Slot) -> bool {
        let is_hidden = |slot| self.sessions.get(slot).role() != Role::Shown;
        self.forks_of(slot).is_some()
            || self.keeper_of(slot).is_some()
            || self.sessions.chain(slot).take(2).any(is_hidden)
    }

    /// Marks a session as deleted.
    pub(crate) fn mark_deleted(&mut self, slot: Slot, at: Micros) {
        let id = self.sessions.id(slot).clone();
        self.change_sharing(slot, |sharing| sharing.role = Role::Deleted(at));
        self.set_expiry(id.as_str(), slot, None, at.0);
        self.sessions.mark(id.as_str());
        if let Some(archiving) = &mut self.archiving {
            archiving.forget(slot, self.sessions.get(slot));
        }
    }

    pub(crate) fn next_step(&self, slot: Slot) -> NextStep {
        let session = self.sessions.get(slot);
        let keeper = self.keeper_of(slot).map(|keeper| self.sessions.get(keeper));
        let cursor = keeper.map_or(session.shared_seq(), |keeper| keeper.last_seq);
        match self.needed_seq(slot) {
            Some(last) if cursor < last => NextStep::Copy { cursor, last },
            None if keeper.is_none()
                && session.base().is_none()
                && self.waits_for_keepers(slot) =>
            {
                NextStep::Wait
            }
            Some(_) | None => NextStep::Finish,
        }
    }

    /// The keeper that is being filled with a session's events.
    pub(crate) fn keeper_of(&self, slot: Slot) -> Option<Slot> {
        self.sessions.find(self.sessions.get(slot).sharing()?.keeper.as_ref()?.as_str())
    }

    fn waits_for_keepers(&self, slot: Slot) -> bool {
        let session = self.sessions.get(slot);
        let mut keepers = self.forks.leaving_keepers.get(&session.tree()).into_iter().flatten();
        // Replicas agree only on the sessions of the same hash slot: their groups may split at
        // different moments.
        let hash_slot = |slot| self.splits.placement.hash_slot(self.sessions.id(slot).as_str());
        matches!(session.role(), Role::Deleted(_))
            && keepers.any(|it| hash_slot(*it) == hash_slot(slot))
    }

    /// Applies a step. One that was proposed twice, or is out of date, copies nothing.
    pub(crate) fn keep_shared(
        &mut self,
        at: (GroupId, Index),
        step: &ArchivedKeepShared,
    ) -> Applied {
        let is_it = |slot: &Slot| {
            self.forks.leaving.contains(slot)
                && self.sessions.get(*slot).life == step.life.to_native()
        };
        let Some(slot) = self.sessions.find(step.session.as_str()).filter(is_it) else {
            return Applied::Noted;
        };
        if let NextStep::Copy { cursor, last } = self.next_step(slot)
            && cursor.next().0 == step.first.0.to_native()
            && let Some(keeper) = self.keeper_of(slot).or_else(|| self.new_keeper(slot, step))
        {
            self.fill_keeper(keeper, step, last, self.sessions.get(slot).last_at);
        }
        if self.next_step(slot) == NextStep::Finish {
            self.hand_over(slot);
            let session = self.sessions.get(slot);
            let now = later(session.created_at, step.at.to_native());
            let deleted_at = session.ended_at().unwrap_or(now);
            if session.role() != Role::Shown && !self.waits_for_keepers(slot) {
                self.delete_at_once(at, slot, deleted_at);
            }
        }
        Applied::Noted
    }

    fn new_keeper(&mut self, slot: Slot, step: &ArchivedKeepShared) -> Option<Slot> {
        let id = SessionId::new(step.keeper.as_ref()?.as_str())?;
        if self.sessions.find(id.as_str()).is_some() {
            return None;
        }
        let session = self.sessions.get(slot);
        let sharing = Sharing { role: Role::Keeper, ..session.sharing()?.clone() };
        let mut keeper = Session::new(session.group, later(session.last_at, step.at.to_native()));
        keeper.last_seq = sharing.shared;
        keeper.extras_mut().importing = true;
        keeper.extras_mut().sharing = Some(Box::new(sharing));
        let keeper = self.insert_new(id.clone(), keeper);
        self.note_row_to_archive(id.as_str(), keeper);
        self.change_sharing(slot, |sharing| sharing.keeper = Some(id));
        Some(keeper)
    }

    fn fill_keeper(&mut self, slot: Slot, step: &ArchivedKeepShared, last: Seq, last_at: Micros) {
        let id = self.sessions.id(slot).clone();
        let keeper = self.change(id.as_str(), slot);
        // A living session can share newer events during the copy. A redaction's mark in an archive
        // spares events that are younger than the redaction, whose time follows from this one.
        keeper.last_at = keeper.last_at.max(last_at);
        for (_, event) in (keeper.last_seq.next().0..=last.0).zip(step.events.iter()) {
            keeper.push_json(event);
        }
        self.note_events(id.as_str(), slot);
    }

    /// Makes the keeper the base of a session's forks. From then on no fork reads through the
    /// session.
    fn hand_over(&mut self, slot: Slot) {
        let mut keepers = self.keepers_before(slot);
        if let Some(keeper) = self.keeper_of(slot) {
            keepers.push(keeper);
            let base = self.life_of(keeper);
            for (_, fork) in self.forks_of(slot).cloned().unwrap_or_default() {
                self.change_sharing(fork, |sharing| sharing.base = Some(base.clone()));
            }
            self.change(base.0.as_str(), keeper).extras_mut().importing = false;
            self.index_sharing(keeper);
        }
        let stays = self.sessions.get(slot).role() == Role::Shown;
        if stays {
            self.release_held(slot);
        }
        self.change_sharing(slot, |sharing| {
            sharing.keeper = None;
            sharing.base.take_if(|_| !stays);
        });
        self.redact_unshown(keepers);
    }
}
