//! Holds back a request for a new session while the session that has its id is about to go.
//!
//! The leader checks a client's fence against the applied state. If a new session were proposed
//! right behind the end of the old one, a command that was checked against the old one could follow
//! it in the log, and change a session of another tenant. A deleted session with forks also keeps
//! its id until a [keeper](crate::state::forks::keepers) has its events.

use std::collections::BTreeMap;

use model::command::Command;
use model::expiry::{Expire, ExpiryStep};
use model::ids::{Duration, Instant, Now, SessionId};
use model::limits::{ANSWER_SECONDS, ID_WAITERS_PER_SHARD};
use model::request::{Request, What};
use raft::Index;

use crate::effect::Ticket;
use crate::shard::jobs::Next;
use crate::shard::{GroupSlot, Shard};
use crate::state::forks::keepers::id_is_not_free;
use crate::state::sessions::Slot;

/// How long a request waits.
const WAIT_MAX: Duration = Duration::from_secs(ANSWER_SECONDS / 2);

#[derive(Debug, Default)]
pub(crate) struct IdReuse {
    /// Sessions whose end this node has proposed and not applied yet: the slot of the group, and
    /// the entry.
    ending: BTreeMap<SessionId, (GroupSlot, Index)>,
    /// The requests, and until when each waits.
    waiters: Vec<(Instant, Ticket, Request)>,
}

impl Shard {
    /// Notes a command that was just proposed, if it may end its session.
    pub(crate) fn note_ending(&mut self, group: GroupSlot, command: &Command) {
        if matches!(command, Command::Delete(_) | Command::Expire(_)) {
            let index = self.groups[group].node.status().last;
            self.waiting.id_reuse.ending.insert(command.session().clone(), (group, index));
        }
    }

    /// The session for whose id a request must wait.
    pub(crate) fn holder_of_id(&self, request: &Request) -> Option<Slot> {
        let What::Do(command) = &request.what else { return None };
        let id = command.makes_session().then(|| command.session())?;
        // A session that is only on disk has not ended, and its end is not proposed.
        let slot = self.machine.sessions.resident(id.as_str())?;
        let is_leaving =
            self.machine.sessions.get(slot).has_ended() && self.machine.leaves_in_steps(slot);
        (is_leaving || self.waiting.id_reuse.ending.contains_key(id)).then_some(slot)
    }

    pub(crate) fn wait_for_id(&mut self, ticket: Ticket, request: Request, now: Now) {
        if self.waiting.id_reuse.waiters.len() == ID_WAITERS_PER_SHARD {
            return self.turn.replies.push((ticket, id_is_not_free().into()));
        }
        self.waiting.id_reuse.waiters.push((now.monotonic + WAIT_MAX, ticket, request));
    }

    pub(crate) fn look_at_id_waiters(&mut self, now: Now) {
        if self.waiting.id_reuse.ending.is_empty() && self.waiting.id_reuse.waiters.is_empty() {
            return;
        }
        self.waiting.id_reuse.ending.retain(|_, (group, index)| {
            self.groups[*group].is_serving() && self.groups[*group].applied().index < *index
        });
        for (until, ticket, request) in std::mem::take(&mut self.waiting.id_reuse.waiters) {
            if until <= now.monotonic {
                self.turn.replies.push((ticket, id_is_not_free().into()));
            } else if let Some(holder) = self.holder_of_id(&request) {
                self.delete_if_expired(holder, now);
                self.waiting.id_reuse.waiters.push((until, ticket, request));
            } else {
                self.ask(ticket, request, now);
                self.turn.next = Next::Again;
            }
        }
    }

    /// Begins the deletion of an expired session, which would otherwise follow in an hour.
    fn delete_if_expired(&mut self, slot: Slot, now: Now) {
        let (id, session) = (self.machine.sessions.id(slot), self.machine.sessions.get(slot));
        let is_due = session.is_expired() && !self.waiting.id_reuse.ending.contains_key(id);
        let Some(expires_at) = session.expires_at().filter(|_| is_due) else { return };
        let (life, last_seq, step) = (session.life, session.last_seq.0, ExpiryStep::Delete);
        let expire = Expire { session: id.clone(), life, expires_at, last_seq, step, at: 0 };
        self.propose_own(self.slot_of(session.group), Command::Expire(Box::new(expire)), now);
        self.turn.next |= Next::again_if(
            self.waiting.id_reuse.ending.contains_key(self.machine.sessions.id(slot)),
        );
    }
}
