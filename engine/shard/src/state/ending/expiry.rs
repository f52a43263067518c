//! Expired sessions in the state machine. A session whose time is over keeps its place in the
//! index, but no request finds it. It is deleted later, or as soon as its id is used again.

use model::ending::Deletion;
use model::error::Code;
use model::expiry::{Expire, Expiry, ExpiryStep};
use model::ids::{Duration, GroupId, Instant, Micros, SessionId};
use raft::Index;

use crate::state::forks::Role;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::Session;
use crate::state::sessions::Slot;

/// When a session expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ExpiryState {
    pub(crate) rule: Expiry,
    /// When this was last set.
    pub(crate) set_at: Micros,
    /// When the session expired.
    pub(crate) marked_at: Option<Micros>,
    /// When this process saw that. Not replicated.
    pub(crate) seen_at: Instant,
}

impl Session {
    pub(crate) fn expiry(&self) -> Option<&ExpiryState> {
        self.extras.as_ref()?.expiry.as_ref()
    }

    /// When it expires, as of its last event.
    pub(crate) fn expires_at(&self) -> Option<Micros> {
        let ExpiryState { rule, set_at, .. } = self.expiry()?;
        Some(match rule {
            Expiry::At(time) => *time,
            Expiry::After(seconds) => {
                self.last_at.max(*set_at).saturating_add(Duration::from_secs((*seconds).into()))
            }
        })
    }

    /// After how many seconds without an event it expires, if that is its rule.
    pub(crate) fn ttl_seconds(&self) -> Option<u32> {
        match self.expiry()?.rule {
            Expiry::After(seconds) => Some(seconds),
            Expiry::At(_) => None,
        }
    }

    /// When it expired or was deleted, if it still has its place in the index.
    pub(crate) fn ended_at(&self) -> Option<Micros> {
        match self.role() {
            Role::Deleted(at) => Some(at),
            Role::Shown | Role::Keeper => self.expiry()?.marked_at,
        }
    }

    /// Whether requests no longer find it.
    pub(crate) fn has_ended(&self) -> bool {
        self.ended_at().is_some()
    }

    pub(crate) fn is_expired(&self) -> bool {
        self.expiry().is_some_and(|expiry| expiry.marked_at.is_some())
    }
}

impl Machine {
    /// Sets when a session expires; `None` for never.
    pub(crate) fn set_expiry(&mut self, id: &str, slot: Slot, rule: Option<Expiry>, at: u64) {
        let session = self.change(id, slot);
        let set_at = later(session.created_at, at);
        let state =
            rule.map(|rule| ExpiryState { rule, set_at, marked_at: None, seen_at: Instant::ZERO });
        session.extras_mut().expiry = state;
        self.note_expiry(slot);
    }

    /// Has a session that expires after a silence begin a new one.
    pub(crate) fn renew_expiry(&mut self, id: &str, slot: Slot, at: u64) {
        if let Some(seconds) = self.sessions.get(slot).ttl_seconds() {
            self.set_expiry(id, slot, Some(Expiry::After(seconds)), at);
            // A restore would take the session for expired by the time that the archive has.
            self.note_row_to_archive(id, slot);
        }
    }

    /// Carries out what the leader has found about a session whose time is over.
    pub(crate) fn expire(&mut self, (group, index): (GroupId, Index), command: &Expire) -> Applied {
        let id = command.session.as_str();
        let Some(slot) = self.sessions.find(id) else { return Code::SessionNotFound.into() };
        let session = self.sessions.get(slot);
        let is_same = session.life == command.life
            && session.expires_at() == Some(command.expires_at)
            && session.last_seq.0 == command.last_seq
            && session.is_expired() == (command.step != ExpiryStep::Mark);
        if !is_same {
            return Applied::Noted;
        }
        let at = later(session.updated_at, command.at);
        match command.step {
            ExpiryStep::Mark => {
                self.mark_expired(id, slot, Some(at));
                Applied::Expired(slot)
            }
            ExpiryStep::TakeBack => {
                self.mark_expired(id, slot, None);
                Applied::Session(slot)
            }
            ExpiryStep::Delete => self.delete_expired((group, index), slot),
        }
    }

    fn mark_expired(&mut self, id: &str, slot: Slot, at: Option<Micros>) {
        let clock = self.clock;
        let expiry = self.change(id, slot).extras_mut().expiry.as_mut();
        let expiry = expiry.expect("its time is known");
        (expiry.marked_at, expiry.seen_at) = (at, clock);
        self.note_row(id, slot);
        self.note_expiry(slot);
    }

    /// Deletes an expired session. Its receipt says that it was deleted when it expired.
    fn delete_expired(&mut self, at: (GroupId, Index), slot: Slot) -> Applied {
        let marked_at = self.sessions.get(slot).expiry().and_then(|expiry| expiry.marked_at);
        self.delete_slot(at, slot, marked_at.expect("it has expired"))
    }

    /// The receipt of a session that has ended. It counts as deleted, though that follows later.
    pub(crate) fn ended(&self, id: &SessionId, created_at: Option<Micros>) -> Option<Deletion> {
        let session = self.sessions.get(self.sessions.find(id.as_str())?);
        let deleted_at = session.ended_at()?;
        let is_it = created_at.is_none_or(|at| at == session.created_at);
        is_it.then(|| Deletion {
            session: id.clone(),
            creator: session.creator(),
            created_at: session.created_at,
            deleted_at,
            erased_at: None,
            waiting_for: Vec::new(),
        })
    }

    /// Makes an id free that an expired session still has. Returns `false` if a session that has
    /// ended keeps it for now.
    pub(crate) fn free_id(&mut self, at: (GroupId, Index), id: &str) -> bool {
        let Some(slot) = self.sessions.find(id) else { return true };
        if self.sessions.get(slot).is_expired() {
            self.delete_expired(at, slot);
        }
        self.sessions.is_gone(slot) || !self.sessions.get(slot).has_ended()
    }

    /// Notes when a session must be looked at because of its expiry.
    pub(crate) fn note_expiry(&mut self, slot: Slot) {
        let session = self.sessions.get(slot);
        match session.expires_at() {
            Some(_) if session.is_expired() => {
                self.expiries.remove(slot);
                self.times.set(slot, self.clock);
            }
            Some(at) => self.expiries.set(slot, at),
            None => self.expiries.remove(slot),
        }
    }
}
