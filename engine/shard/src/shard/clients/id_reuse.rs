//! Holds back a request for a new session while the session that has its id is about to go.
//!
//! The leader checks a client's fence against the applied state. If a new session were proposed
//! right behind the end of the old one, a command that was checked against the old one could follow
//! it in the log, and change a session of another tenant. A deleted session with forks also keeps
//! its id until a [keeper](crate::state::forks::keepers) has its events.
//!
//! A new session deletes an expired one with its id on every replica, whatever their clocks say. So
//! the request also waits until the clocks confirm the expiry, or the leader has taken it back.

use std::collections::BTreeMap;

use model::command::Command;
use model::error::{Code, Refusal};
use model::ids::{Duration, Instant, Now, SessionId};
use model::limits::{ANSWER_SECONDS, ID_WAITERS_PER_SHARD};
use model::request::{Request, What};
use raft::Index;

use crate::effect::Ticket;
use crate::shard::clients::deadlines::Verdict;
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
    pub(crate) fn holder_of_id(&self, request: &Request, now: Now) -> Option<Slot> {
        let What::Do(command) = &request.what else { return None };
        let id = command.makes_session().then(|| command.session())?;
        // A session that is only on disk has not ended, and its end is not proposed.
        let slot = self.machine.sessions.resident(id.as_str())?;
        let is_leaving =
            self.machine.sessions.get(slot).has_ended() && self.machine.leaves_in_steps(slot);
        let is_ending = self.waiting.id_reuse.ending.contains_key(id);
        (is_leaving || is_ending || self.is_expiry_in_doubt(slot, now)).then_some(slot)
    }

    fn is_expiry_in_doubt(&self, slot: Slot, now: Now) -> bool {
        self.machine.sessions.get(slot).is_expired()
            && self.judge_expiry(slot, now).is_some_and(|verdict| verdict != Verdict::Past)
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
            let holder = self.holder_of_id(&request, now);
            if until <= now.monotonic {
                let is_in_doubt = holder.is_some_and(|it| self.is_expiry_in_doubt(it, now));
                let refusal = if is_in_doubt { expiry_is_in_doubt() } else { id_is_not_free() };
                self.turn.replies.push((ticket, refusal.into()));
            } else if let Some(holder) = holder {
                self.decide_if_expired(holder, now);
                self.waiting.id_reuse.waiters.push((until, ticket, request));
            } else {
                self.ask(ticket, request, now);
                self.turn.next = Next::Again;
            }
        }
    }

    /// Deletes an expired session or takes its mark back, which would otherwise follow later.
    fn decide_if_expired(&mut self, slot: Slot, now: Now) {
        let is_ending = |shard: &Shard| {
            shard.waiting.id_reuse.ending.contains_key(shard.machine.sessions.id(slot))
        };
        if self.machine.sessions.get(slot).is_expired() && !is_ending(self) {
            self.propose_expiry_step(slot, now);
            self.turn.next |= Next::again_if(is_ending(self));
        }
    }
}

fn expiry_is_in_doubt() -> Refusal {
    let cause = "the session with this id has expired, but too few nodes' clocks confirm that";
    Refusal::because(Code::EventStoreBackpressure, cause)
}
