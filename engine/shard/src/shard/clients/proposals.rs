//! Commands that this node has proposed as leader, and that are not applied yet.

use std::sync::Arc;

use model::api::Reply;
use model::cluster::MemberId;
use model::command::{Command, Encoder};
use model::context::{Action, Change};
use model::error::{Code, Refusal};
use model::expiry::Expiry;
use model::ids::{Micros, Now};
use model::limits::{RECORD_BYTES_MAX, REQUEST_BYTES_PER_SHARD, REQUESTS_PER_SHARD};
use model::request::Attempt;
use model::run::Appends;

use crate::effect::Ticket;
use crate::shard::clients::watermarks::Watermarks;
use crate::shard::disk::space::frees_space;
use crate::shard::groups::group::Reserved;
use crate::shard::{GroupSlot, Shard};
use crate::state::machine::UNKNOWN;

/// What these commands take of the shard's bounds.
#[derive(Debug, Default)]
pub(crate) struct Proposals {
    requests: usize,
    pub(crate) bytes: usize,
    /// Bytes by which they may make sessions grow beside their events.
    pub(crate) growth: u64,
    pub(super) watermarks: Watermarks,
    encoder: Encoder,
}

impl Proposals {
    pub(crate) fn is_empty(&self) -> bool {
        self.requests == 0
    }

    /// Whether there may be one more.
    pub(crate) fn has_place(&self) -> bool {
        self.requests < REQUESTS_PER_SHARD
    }

    pub(crate) fn add(&mut self, reserved: Reserved) {
        self.requests += 1;
        self.bytes += reserved.bytes;
        self.growth += reserved.growth;
    }

    /// Frees what a request reserved: its entry is applied or lost, or its client has stopped
    /// waiting.
    pub(crate) fn release(&mut self, reserved: Reserved) {
        self.requests -= 1;
        self.bytes -= reserved.bytes;
        self.growth -= reserved.growth;
    }
}

impl Shard {
    /// Proposes a command, unless there is no room. Room is checked here and never when a command
    /// is applied: replicas must agree on what an entry does.
    pub(crate) fn propose(
        &mut self,
        slot: GroupSlot,
        ticket: Ticket,
        mut command: Command,
        attempt: Option<&Attempt>,
        now: Now,
    ) {
        if attempt.is_some_and(|attempt| !self.groups[slot].admits_attempt(attempt)) {
            let leader = self.groups[slot].leader();
            return self.turn.replies.push((ticket, Reply::NotLeader { leader }));
        }
        if !self.trusts_clock(now) {
            // The request waits for the next leader, or for samples that end the doubt.
            return self.turn.replies.push((ticket, Reply::NotLeader { leader: None }));
        }
        // A time from a slow clock would end the session early, once the others outvote that clock.
        if self.may_clock_be_slow(now) && self.starts_ttl(&command) {
            let cause = "the session has a TTL, and too few nodes run to tell whose clock is wrong";
            let refusal = Refusal::because(Code::EventStoreBackpressure, cause);
            return self.turn.replies.push((ticket, refusal.into()));
        }
        if command.makes_session() {
            command = match self.prepare_import(slot, command, now) {
                Ok(command) => command,
                Err(refusal) => return self.turn.replies.push((ticket, refusal.into())),
            };
        }
        let (bytes, safety) = (command.bytes(), command.properties().retry_safety);
        if self.refuses_to_grow(&command) {
            return self.refuse(ticket, Code::EventStoreBackpressure);
        }
        let Some(growth) = self.growth(&command) else { return self.refuse_growth(ticket) };
        // A deletion frees room, so it needs none but a few bytes of the log.
        let frees = matches!(command, Command::Delete(_)) && self.proposals.has_place();
        if !(frees || self.admits(slot, &command, bytes)) || self.is_discarding(slot) {
            return self.refuse(ticket, Code::EventStoreBackpressure);
        }
        if command.marks_archived() && !self.admit_watermarks(slot, &mut command, now) {
            return self.refuse(ticket, Code::EventStoreBackpressure);
        }
        if let Command::Delete(delete) = &mut command
            && let Some(slot) = self.machine.sessions.find(delete.session.as_str())
        {
            delete.life = self.machine.sessions.get(slot).life;
        }
        let at = self.time_of_change(&command, now);
        let at = if command.makes_session() { self.birth(slot, &command, at) } else { at };
        command.set_at(at.0);
        let encoder = &mut self.proposals.encoder;
        let encoded = match encoder.packed(&command) {
            Some(packed) => packed,
            None => encoder.plain(&command),
        };
        let payload: Arc<[u8]> = match attempt {
            Some(attempt) => attempt.mark(encoded).into(),
            None => encoded.into(),
        };
        if RECORD_BYTES_MAX < payload.len() {
            return self.refuse(ticket, Code::InvalidEvent);
        }
        let reserved = Reserved { bytes, growth };
        if let Err(not) = self.groups[slot].propose(payload, ticket, reserved, safety) {
            let leader = not.leader.map(|id| MemberId(id.0));
            return self.turn.replies.push((ticket, Reply::NotLeader { leader }));
        }
        self.proposals.add(reserved);
        self.note_ending(slot, &command);
        self.active_groups.wake_for_entries(&mut self.groups, slot);
    }

    /// Proposes a command of the shard itself, if this node leads the group. No client waits for
    /// it.
    pub(crate) fn propose_own(&mut self, slot: GroupSlot, mut command: Command, now: Now) {
        if !self.groups[slot].is_serving()
            || self.is_discarding(slot)
            || !self.trusts_clock(now)
            || !(self.wal.has_room() || self.may_use_reserve(&command))
        {
            return;
        }
        command.set_at(now.wall.0);
        let payload: Arc<[u8]> = self.proposals.encoder.plain(&command).into();
        if self.groups[slot].node.propose(payload).is_ok() {
            self.note_ending(slot, &command);
            self.wake(slot);
        }
    }

    /// Whether a session's TTL may count from the time of a command.
    fn starts_ttl(&self, command: &Command) -> bool {
        let sessions = &self.machine.sessions;
        let session = sessions.find(command.session().as_str()).map(|slot| sessions.get(slot));
        let session = session.filter(|session| !session.has_ended());
        let is_ttl = |expiry| matches!(expiry, Some(Expiry::After(_)));
        match command {
            Command::CreateSession(create) => session.is_none() && is_ttl(create.fields.expiry),
            Command::Append(_) | Command::AppendBatch(_) | Command::AppendWith(_) => {
                session.is_some_and(|session| session.ttl_seconds().is_some())
            }
            _ => command.patch().is_some_and(|patch| is_ttl(patch.expiry.flatten())),
        }
    }

    /// The time of a command. The archive orders the states of a session by `updated_at`, unless
    /// they differ in events or version. That time must therefore advance after a clock was set
    /// back.
    fn time_of_change(&self, command: &Command, now: Now) -> Micros {
        let is_of_state = |change: &Change| !matches!(change.action, Action::Append(_));
        let changes_only_state = match command {
            // It repeats an archive's mark. A new time would hide the archive's later changes.
            Command::Redact(redact) if 0 < redact.at => return Micros(redact.at),
            Command::SetHidden(_) | Command::Close(_) | Command::MoveTenant(_) => true,
            Command::Context(change) => is_of_state(change),
            Command::NumberedContext(numbered) => is_of_state(&numbered.change),
            Command::AppendWith(with) if with.closes => match &with.events {
                Appends::Lines(lines) => lines.lines.is_empty(),
                Appends::Stream(append) => append.messages.is_empty(),
                Appends::One(_) | Appends::Batch(_) => false,
            },
            _ => false,
        };
        let sessions = &self.machine.sessions;
        let slot = changes_only_state.then(|| sessions.find(command.session().as_str())).flatten();
        let ahead = slot.map(|slot| sessions.get(slot).updated_at).filter(|at| now.wall < *at);
        ahead.map_or(now.wall, |at| Micros(at.0 + 1))
    }

    /// The time of a command that may create a session. It names the life, so it differs from that
    /// of earlier lives even if the clock stands still or was set back.
    fn birth(&self, slot: GroupSlot, command: &Command, mut at: Micros) -> Micros {
        let (group, id, sessions) =
            (self.groups[slot].id, command.session(), &self.machine.sessions);
        let holder = sessions.find(id.as_str()).map(|slot| sessions.get(slot).created_at);
        while holder == Some(at) || self.machine.deletion(group, id, Some(at)).is_some() {
            at.0 += 1;
        }
        at
    }

    /// Whether there is room for a client's command of so many bytes.
    fn admits(&self, slot: GroupSlot, command: &Command, bytes: usize) -> bool {
        // No flush may be able to free memory before such a command has freed the disk.
        let is_urgent = self.files.space.no_space_to_write() && frees_space(command);
        let has_disk_room = self.has_disk_room() && !self.needs_full_member(slot);
        let has_room = (is_urgent || self.has_memory_for(bytes))
            && (has_disk_room || self.may_use_reserve(command));
        has_room && self.has_place_for(bytes) && !self.waits_for_learner(slot)
    }

    /// Whether there is room to copy events to a keeper. A deletion waits for that, so the copy
    /// continues while the reserve is short.
    pub(crate) fn has_room_to_keep(&self, bytes: usize) -> bool {
        self.has_place_for(bytes) && self.has_memory_for(bytes) && self.wal.has_room()
    }

    fn has_place_for(&self, bytes: usize) -> bool {
        self.proposals.has_place() && self.proposals.bytes + bytes <= REQUEST_BYTES_PER_SHARD
    }

    fn has_memory_for(&self, bytes: usize) -> bool {
        let (hot_bytes, pending) = (self.machine.hot_bytes.held, self.proposals.bytes + bytes);
        // A single request may exceed the limit. Otherwise a large event would be refused for ever.
        hot_bytes + pending as u64 <= self.options.hot_bytes_max
            || (self.proposals.is_empty() && hot_bytes < self.options.hot_bytes_max)
    }

    /// Ends requests whose entries another leader may or may not commit: this node will not learn
    /// their outcome in time. Takes `all` of them, or only those that a client may retry.
    pub(crate) fn give_up_waiting(&mut self, slot: GroupSlot, all: bool) {
        for resolved in self.groups[slot].give_up_waiting(all) {
            self.proposals.release(resolved.reserved);
            self.turn.replies.push((resolved.ticket, Refusal::from(UNKNOWN).into()));
        }
    }
}
