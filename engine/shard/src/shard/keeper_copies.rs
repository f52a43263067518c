//! The leader's part in the deletion of sessions that share events: it reads their events and proposes them for
//! [keepers](crate::keepers). All progress is in the replicated state, so the next leader goes on where this one ends.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;

use model::api::Event;
use model::ask::{Ask, What};
use model::command::Command;
use model::expiry::{Expire, ExpiryStep};
use model::fork::{KEEPER_PREFIX, KeepShared};
use model::ids::{Now, Seq};
use model::limits::{
    ANSWER_SECONDS, ID_WAITERS_PER_SHARD, KEEPER_COPIES_PER_SHARD, RECORD_BYTES_MAX,
    SNAPSHOT_PART_BYTES,
};
use raft::Index;

use crate::chunk::Damage;
use crate::effect::Ticket;
use crate::forks::Source;
use crate::keepers::{NextStep, id_is_not_free};
use crate::reads::Purpose;
use crate::sessions::Slot;
use crate::shard::Shard;
use crate::tails::hot_events;

/// Monotonic microseconds before a step is tried again that found no room, or could not read its events.
const RETRY_MICROS: u64 = 500_000;
/// The same for which a request waits for an id.
const WAIT_MICROS: u64 = ANSWER_SECONDS * 1_000_000 / 2;
/// Sessions that are looked at in one turn.
const LOOKED_AT_PER_TURN: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct KeeperCopies {
    /// By the session's `born`: its slot may get another session meanwhile.
    running: BTreeMap<u64, (Slot, Stage)>,
    /// The last session that was looked at.
    cursor: Option<Slot>,
    /// Requests for an id that is not free yet, and until when each waits.
    waiters: VecDeque<(u64, Ticket, Ask)>,
}

#[derive(Debug)]
enum Stage {
    Reading,
    /// Empty if the read failed.
    Read(Vec<Event>),
    /// The group in this slot has not applied the entry yet.
    Proposed(usize, Index),
    PausedUntil(u64),
}

impl KeeperCopies {
    pub(crate) fn fetched(&mut self, born: u64, events: Result<Vec<Event>, Damage>) {
        let (_, stage) = self.running.get_mut(&born).expect("a copy waits for its read");
        *stage = Stage::Read(events.unwrap_or_default());
    }
}

impl Shard {
    pub(crate) fn work_on_keepers(&mut self, now: Now) {
        for (born, (slot, stage)) in std::mem::take(&mut self.keeper_copies.running) {
            let stage = match stage {
                Stage::Read(events) if events.is_empty() => {
                    Stage::PausedUntil(now.monotonic + RETRY_MICROS)
                }
                Stage::Read(events) if self.leads_leaving(slot) == Some(born) => {
                    self.propose_step(slot, &events, now)
                }
                Stage::Proposed(group, index)
                    if self.groups[group].is_serving()
                        && self.groups[group].applied().1 < index =>
                {
                    stage
                }
                Stage::PausedUntil(until) if now.monotonic < until => stage,
                Stage::Reading => stage,
                Stage::Read(_) | Stage::Proposed(..) | Stage::PausedUntil(_) => continue,
            };
            self.keeper_copies.running.insert(born, (slot, stage));
        }
        for _ in 0..self.machine.forks.leaving.len().min(LOOKED_AT_PER_TURN) {
            if self.keeper_copies.running.len() == KEEPER_COPIES_PER_SHARD {
                break;
            }
            let leaving = &self.machine.forks.leaving;
            let behind = self.keeper_copies.cursor.map_or(Bound::Unbounded, Bound::Excluded);
            let next = leaving.range((behind, Bound::Unbounded)).next().or(leaving.first());
            let slot = *next.expect("there are some");
            self.keeper_copies.cursor = Some(slot);
            if let Some(born) = self.leads_leaving(slot)
                && !self.keeper_copies.running.contains_key(&born)
                && let Some(stage) = self.begin_step(slot, now)
            {
                self.keeper_copies.running.insert(born, (slot, stage));
            }
        }
        self.look_at_id_waiters(now);
    }

    /// The `born` of a session that must go, if this node leads its group.
    fn leads_leaving(&self, slot: Slot) -> Option<u64> {
        let session = self.machine.sessions.get(*self.machine.forks.leaving.get(&slot)?);
        self.groups[self.slot_of(session.group)].is_serving().then_some(session.born)
    }

    fn begin_step(&mut self, slot: Slot, now: Now) -> Option<Stage> {
        let (cursor, last) = match self.machine.next_step(slot) {
            NextStep::Copy { cursor, last } => (cursor, last),
            NextStep::Finish => return Some(self.propose_step(slot, &[], now)),
            NextStep::Wait => return None,
        };
        let (id, session) = (self.machine.sessions.id(slot), self.machine.sessions.get(slot));
        if session.hot_first() <= cursor.next() {
            let events = hot_events(session, cursor.next()..=last, SNAPSHOT_PART_BYTES as u64);
            return Some(self.propose_step(slot, &events, now));
        }
        let read = Source { id, session, last }.read(Purpose::Keeper(session.born), cursor)?;
        self.reads.request(read);
        Some(Stage::Reading)
    }

    fn propose_step(&mut self, slot: Slot, events: &[Event], now: Now) -> Stage {
        let (session, life) = self.machine.life_of(slot);
        let group = self.home(session.as_str());
        let index = self.groups[group].node.status().last.next();
        let first = events.first().map_or(Seq(0), |event| event.seq);
        let (needed, mut room) = (self.machine.needed_seq(slot), self.room_to_apply());
        let fits = |event: &&Event| {
            room = room.saturating_sub(event.json.len());
            Some(event.seq) <= needed && (0 < room || event.seq == first)
        };
        let events: Vec<Box<[u8]>> =
            events.iter().take_while(fits).map(|event| event.json[..].into()).collect();
        let copies = !events.is_empty();
        let keeper = (copies && self.machine.keeper_of(slot).is_none()).then(|| {
            let prefix = format!("{KEEPER_PREFIX}{}-{}-", now.wall.0, index.0);
            self.options.placement.id_beside(session.as_str(), &prefix)
        });
        let step = KeepShared { session, life, keeper, first, events, at: 0 };
        let command = Command::KeepShared(Box::new(step));
        let bytes = command.bytes();
        let has_room =
            bytes <= RECORD_BYTES_MAX && self.has_room(bytes) && !self.waits_for_learner(group);
        if has_room || !copies {
            self.propose_own(group, command, now);
        }
        if self.groups[group].node.status().last < index {
            return Stage::PausedUntil(now.monotonic + RETRY_MICROS);
        }
        self.turn.more_work = true;
        Stage::Proposed(group, index)
    }

    /// The session that has ended, but cannot give its id to the new session of a request at once.
    pub(crate) fn holder_of_id(&self, ask: &Ask) -> Option<Slot> {
        let What::Do(command) = &ask.what else { return None };
        let id = command.makes_session().then(|| command.session())?;
        let slot = self.machine.sessions.find(id.as_str())?;
        let holds =
            self.machine.sessions.get(slot).has_ended() && self.machine.leaves_in_steps(slot);
        holds.then_some(slot)
    }

    /// Has a request wait until the id of `holder` is free.
    pub(crate) fn wait_for_id(&mut self, holder: Slot, ticket: Ticket, ask: Ask, now: Now) {
        let session = self.machine.sessions.get(holder);
        if let Some(expires_at) = session.expires_at() {
            let (last_seq, group) = (session.last_seq.0, self.slot_of(session.group));
            let (session, life) = self.machine.life_of(holder);
            let expire =
                Expire { session, life, expires_at, last_seq, step: ExpiryStep::Delete, at: 0 };
            self.propose_own(group, Command::Expire(Box::new(expire)), now);
        }
        if self.keeper_copies.waiters.len() == ID_WAITERS_PER_SHARD {
            return self.turn.replies.push((ticket, id_is_not_free().into()));
        }
        self.keeper_copies.waiters.push_back((now.monotonic + WAIT_MICROS, ticket, ask));
    }

    fn look_at_id_waiters(&mut self, now: Now) {
        for (until, ticket, ask) in std::mem::take(&mut self.keeper_copies.waiters) {
            if until <= now.monotonic {
                self.turn.replies.push((ticket, id_is_not_free().into()));
            } else if self.holder_of_id(&ask).is_some() {
                self.keeper_copies.waiters.push_back((until, ticket, ask));
            } else {
                self.ask(ticket, ask, now);
                self.turn.more_work = true;
            }
        }
    }
}
