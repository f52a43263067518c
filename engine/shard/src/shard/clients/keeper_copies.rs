//! The leader's part in the deletion and redaction of sessions that share events: it reads their
//! events and proposes them for [keepers](crate::state::forks::keepers). All progress is in the
//! replicated state, so the next leader goes on where this one ends.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::api::Event;
use model::command::Command;
use model::fork::KeepShared;
use model::ids::{Now, Seq, SessionId};
use model::limits::{KEEPER_COPIES_PER_SHARD, RECORD_BYTES_MAX, SNAPSHOT_PART_BYTES};
use model::packed::Block;
use raft::Index;

use crate::files::block_reads::Purpose;
use crate::files::chunk::Damage;
use crate::shard::Shard;
use crate::state::forks::Source;
use crate::state::forks::keepers::NextStep;
use crate::state::sessions::Slot;

/// Monotonic microseconds before a step is tried again that found no room, or could not read its
/// events.
const RETRY_MICROS: u64 = 500_000;
/// Sessions that are looked at in one turn.
const LOOKED_AT_PER_TURN: usize = 64;

#[derive(Debug, Default)]
pub(crate) struct KeeperCopies {
    /// By the session's `born`: its slot may get another session meanwhile.
    running: BTreeMap<u64, (Slot, Stage)>,
    /// The last session that was looked at.
    cursor: Option<Slot>,
    /// The `born` and the slot of a session whose last read has failed.
    unreadable: Option<(u64, Slot)>,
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
    pub(crate) fn fetched(&mut self, born: u64, block: Result<Block, Damage>) {
        let (_, stage) = self.running.get_mut(&born).expect("a copy waits for its read");
        let events = block.map(|block| match block {
            Block::Plain(events) => events,
            Block::Packed { .. } => block.events(block.seqs(), SNAPSHOT_PART_BYTES),
        });
        *stage = Stage::Read(events.unwrap_or_default());
    }
}

impl Shard {
    pub(crate) fn work_on_keepers(&mut self, now: Now) {
        for (born, (slot, stage)) in std::mem::take(&mut self.keeper_copies.running) {
            let stage = match stage {
                Stage::Read(events) if events.is_empty() => {
                    self.facts.erasures_failed += 1;
                    self.keeper_copies.unreadable = Some((born, slot));
                    Stage::PausedUntil(now.monotonic + RETRY_MICROS)
                }
                Stage::Read(events) if self.leads_leaving(slot) == Some(born) => {
                    self.keeper_copies.unreadable.take_if(|it| it.0 == born);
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
    }

    /// A session whose deletion waits because its shared events cannot be read.
    pub(crate) fn unreadable_for_keeper(&self) -> Option<&SessionId> {
        let (born, slot) = self.keeper_copies.unreadable?;
        (self.leads_leaving(slot) == Some(born)).then(|| self.machine.sessions.id(slot))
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
            let events = session.hot_events(cursor.next()..=last, SNAPSHOT_PART_BYTES);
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
        let needed = self.machine.needed_seq(slot);
        let mut room = self.options.segment_bytes.min(self.options.hot_bytes_max) / 4;
        let fits = |event: &&Event| {
            room = room.saturating_sub(event.json.len() as u64);
            Some(event.seq) <= needed && (0 < room || event.seq == first)
        };
        let mut events: Vec<Event> = events.iter().take_while(fits).cloned().collect();
        let last = events.last().map_or(first, |event| event.seq);
        self.machine.sessions.get(slot).released(first, last).mask(&mut events);
        let events: Vec<Box<[u8]>> = events.iter().map(|event| event.json[..].into()).collect();
        let copies = !events.is_empty();
        let keeper = (copies && self.machine.keeper_of(slot).is_none()).then(|| {
            let prefix = format!("{}{}-{}-", self.machine.keeper_mark(slot), now.wall.0, index.0);
            self.options.placement.id_beside(session.as_str(), &prefix)
        });
        let step = KeepShared { session, life, keeper, first, events, at: 0 };
        let command = Command::KeepShared(Box::new(step));
        let bytes = command.bytes();
        let has_room = bytes <= RECORD_BYTES_MAX
            && self.has_room_to_keep(bytes)
            && !self.waits_for_learner(group);
        if has_room || !copies {
            self.propose_own(group, command, now);
        }
        if self.groups[group].node.status().last < index {
            return Stage::PausedUntil(now.monotonic + RETRY_MICROS);
        }
        self.turn.more_work = true;
        Stage::Proposed(group, index)
    }
}
