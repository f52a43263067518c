//! The leader's part in the deletion and redaction of sessions that share events: it reads their
//! events and proposes them for [keepers](crate::state::forks::keepers). All progress is in the
//! replicated state, so the next leader goes on where this one ends.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};

use model::api::Event;
use model::fork::KeepShared;
use model::ids::{Duration, Instant, Now, Seq};
use model::limits::{KEEPER_COPIES_PER_SHARD, SNAPSHOT_PART_BYTES};
use model::packed::{Block, Rendering};
use raft::Index;

use super::{Next, Notice, Offered};
use crate::effect::Facts;
use crate::files::block_reads::{Purpose, Reads};
use crate::shard::groups::group::Groups;
use crate::shard::{GroupSlot, Options};
use crate::state::forks::Source;
use crate::state::forks::keepers::NextStep;
use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// The time before a step is tried again that found no room, or could not read its events.
const RETRY_INTERVAL: Duration = Duration::from_millis(500);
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
    Proposed(GroupSlot, Index),
    PausedUntil(Instant),
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a Groups,
    pub(crate) machine: &'a Machine,
    pub(crate) reads: &'a mut Reads,
    pub(crate) facts: &'a mut Facts,
    /// The steps that the scheduler should propose, each with its session.
    pub(crate) steps: Vec<(Slot, KeepShared)>,
}

impl KeeperCopies {
    pub(crate) fn has_work(&self, machine: &Machine) -> bool {
        !(self.running.is_empty() && machine.forks.leaving.is_empty())
    }

    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        let Parts { options, groups, machine, .. } = *parts;
        let leads = |slot| leads_leaving(options, groups, machine, slot);
        for (born, (slot, stage)) in std::mem::take(&mut self.running) {
            let stage = match stage {
                Stage::Read(events) if events.is_empty() => {
                    parts.facts.erasures_failed += 1;
                    self.unreadable = Some((born, slot));
                    Stage::PausedUntil(now.monotonic + RETRY_INTERVAL)
                }
                Stage::Read(events) if leads(slot) == Some(born) => {
                    self.unreadable.take_if(|it| it.0 == born);
                    propose_step(parts, slot, &events, now)
                }
                Stage::Proposed(group, index)
                    if groups[group].is_serving() && groups[group].applied().index < index =>
                {
                    stage
                }
                Stage::PausedUntil(until) if now.monotonic < until => stage,
                Stage::Reading => stage,
                Stage::Read(_) | Stage::Proposed(..) | Stage::PausedUntil(_) => continue,
            };
            self.running.insert(born, (slot, stage));
        }
        for _ in 0..machine.forks.leaving.len().min(LOOKED_AT_PER_TURN) {
            if self.running.len() == KEEPER_COPIES_PER_SHARD {
                break;
            }
            let leaving = &machine.forks.leaving;
            let behind = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
            let next = leaving.range((behind, Bound::Unbounded)).next().or(leaving.first());
            let slot = *next.expect("there are some");
            self.cursor = Some(slot);
            if let Some(born) = leads(slot)
                && !self.running.contains_key(&born)
                && let Some(stage) = begin_step(parts, slot, now)
            {
                self.running.insert(born, (slot, stage));
            }
        }
        Next::Idle
    }

    /// Notes that a session's step has become an entry of the group in a slot.
    pub(crate) fn proposed(&mut self, born: u64, group: GroupSlot, index: Index) {
        self.running.get_mut(&born).expect("its copy runs").1 = Stage::Proposed(group, index);
    }

    pub(crate) fn receive(&mut self, notice: Notice) -> Offered {
        let Notice::BlockRead(Purpose::Keeper(born), block) = notice else {
            return ControlFlow::Continue(notice);
        };
        let (_, stage) = self.running.get_mut(&born).expect("a copy waits for its read");
        let events = block.map(|block| match block {
            Block::Plain(events) => events,
            Block::Packed { .. } => block.events(block.seqs(), SNAPSHOT_PART_BYTES),
        });
        *stage = Stage::Read(events.unwrap_or_default());
        ControlFlow::Break(Next::Idle)
    }

    pub(crate) fn obstacle(
        &self,
        options: &Options,
        groups: &Groups,
        machine: &Machine,
    ) -> Option<String> {
        let leads = |slot| leads_leaving(options, groups, machine, slot);
        let (_, slot) = self.unreadable.filter(|(born, slot)| leads(*slot) == Some(*born))?;
        let id = machine.sessions.id(slot).as_str();
        Some(format!("the events that forks share with {id:?} cannot be read"))
    }
}

/// The `born` of a session that must go, if this node leads its group.
fn leads_leaving(options: &Options, groups: &Groups, machine: &Machine, slot: Slot) -> Option<u64> {
    let session = machine.sessions.get(*machine.forks.leaving.get(&slot)?);
    groups[options.slot_of(session.group)].is_serving().then_some(session.born)
}

fn begin_step(parts: &mut Parts, slot: Slot, now: Now) -> Option<Stage> {
    let (cursor, last) = match parts.machine.next_step(slot) {
        NextStep::Copy { cursor, last } => (cursor, last),
        NextStep::Finish => return Some(propose_step(parts, slot, &[], now)),
        NextStep::Wait => return None,
    };
    let (id, session) = (parts.machine.sessions.id(slot), parts.machine.sessions.get(slot));
    if session.hot_first() <= cursor.next() {
        let events = session.hot_events(cursor.next()..=last, SNAPSHOT_PART_BYTES, Rendering::Json);
        return Some(propose_step(parts, slot, &events, now));
    }
    let read = Source { id, session, last }.read(Purpose::Keeper(session.born), cursor)?;
    parts.reads.request(read);
    Some(Stage::Reading)
}

/// The step is retried after a pause, unless it is [proposed](KeeperCopies::proposed).
fn propose_step(parts: &mut Parts, slot: Slot, events: &[Event], now: Now) -> Stage {
    let (session, life) = parts.machine.life_of(slot);
    let first = events.first().map_or(Seq(0), |event| event.seq);
    let needed = parts.machine.needed_seq(slot);
    let mut room = parts.options.segment_bytes.min(parts.options.hot_bytes_max) / 4;
    let fits = |event: &&Event| {
        room = room.saturating_sub(event.json.len() as u64);
        Some(event.seq) <= needed && (0 < room || event.seq == first)
    };
    let mut events: Vec<Event> = events.iter().take_while(fits).cloned().collect();
    let last = events.last().map_or(first, |event| event.seq);
    parts.machine.sessions.get(slot).released(first, last).mask(&mut events);
    let events: Vec<Box<[u8]>> = events.iter().map(|event| event.json[..].into()).collect();
    parts.steps.push((slot, KeepShared { session, life, keeper: None, first, events, at: 0 }));
    Stage::PausedUntil(now.monotonic + RETRY_INTERVAL)
}
