//! The leader's part in the deletion and redaction of sessions that share events: it reads their
//! events and proposes them for [keepers](crate::state::forks::keepers). All progress is in the
//! replicated state, so the next leader goes on where this one ends.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::api::Event;
use model::command::Command;
use model::fork::KeepShared;
use model::ids::{Now, Seq};
use model::limits::{KEEPER_COPIES_PER_SHARD, RECORD_BYTES_MAX, SNAPSHOT_PART_BYTES};
use model::packed::Block;
use raft::Index;

use super::{Job, Notice};
use crate::files::block_reads::Purpose;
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

impl Job for KeeperCopies {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        if self.running.is_empty() && shard.machine.forks.leaving.is_empty() {
            return;
        }
        for (born, (slot, stage)) in std::mem::take(&mut self.running) {
            let stage = match stage {
                Stage::Read(events) if events.is_empty() => {
                    shard.facts.erasures_failed += 1;
                    self.unreadable = Some((born, slot));
                    Stage::PausedUntil(now.monotonic + RETRY_MICROS)
                }
                Stage::Read(events) if leads_leaving(shard, slot) == Some(born) => {
                    self.unreadable.take_if(|it| it.0 == born);
                    propose_step(shard, slot, &events, now)
                }
                Stage::Proposed(group, index)
                    if shard.groups[group].is_serving()
                        && shard.groups[group].applied().1 < index =>
                {
                    stage
                }
                Stage::PausedUntil(until) if now.monotonic < until => stage,
                Stage::Reading => stage,
                Stage::Read(_) | Stage::Proposed(..) | Stage::PausedUntil(_) => continue,
            };
            self.running.insert(born, (slot, stage));
        }
        for _ in 0..shard.machine.forks.leaving.len().min(LOOKED_AT_PER_TURN) {
            if self.running.len() == KEEPER_COPIES_PER_SHARD {
                break;
            }
            let leaving = &shard.machine.forks.leaving;
            let behind = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
            let next = leaving.range((behind, Bound::Unbounded)).next().or(leaving.first());
            let slot = *next.expect("there are some");
            self.cursor = Some(slot);
            if let Some(born) = leads_leaving(shard, slot)
                && !self.running.contains_key(&born)
                && let Some(stage) = begin_step(shard, slot, now)
            {
                self.running.insert(born, (slot, stage));
            }
        }
    }

    fn receive(&mut self, _: &mut Shard, notice: Notice, _: Now) -> Option<Notice> {
        let Notice::BlockRead(Purpose::Keeper(born), block) = notice else { return Some(notice) };
        let (_, stage) = self.running.get_mut(&born).expect("a copy waits for its read");
        let events = block.map(|block| match block {
            Block::Plain(events) => events,
            Block::Packed { .. } => block.events(block.seqs(), SNAPSHOT_PART_BYTES),
        });
        *stage = Stage::Read(events.unwrap_or_default());
        None
    }

    fn obstacle(&self, shard: &Shard) -> Option<String> {
        let (_, slot) = self.unreadable.filter(|it| leads_leaving(shard, it.1) == Some(it.0))?;
        let id = shard.machine.sessions.id(slot).as_str();
        Some(format!("the events that forks share with {id:?} cannot be read"))
    }
}

/// The `born` of a session that must go, if this node leads its group.
fn leads_leaving(shard: &Shard, slot: Slot) -> Option<u64> {
    let session = shard.machine.sessions.get(*shard.machine.forks.leaving.get(&slot)?);
    shard.groups[shard.slot_of(session.group)].is_serving().then_some(session.born)
}

fn begin_step(shard: &mut Shard, slot: Slot, now: Now) -> Option<Stage> {
    let (cursor, last) = match shard.machine.next_step(slot) {
        NextStep::Copy { cursor, last } => (cursor, last),
        NextStep::Finish => return Some(propose_step(shard, slot, &[], now)),
        NextStep::Wait => return None,
    };
    let (id, session) = (shard.machine.sessions.id(slot), shard.machine.sessions.get(slot));
    if session.hot_first() <= cursor.next() {
        let events = session.hot_events(cursor.next()..=last, SNAPSHOT_PART_BYTES);
        return Some(propose_step(shard, slot, &events, now));
    }
    let read = Source { id, session, last }.read(Purpose::Keeper(session.born), cursor)?;
    shard.reads.request(read);
    Some(Stage::Reading)
}

fn propose_step(shard: &mut Shard, slot: Slot, events: &[Event], now: Now) -> Stage {
    let (session, life) = shard.machine.life_of(slot);
    let group = shard.home(session.as_str());
    let index = shard.groups[group].node.status().last.next();
    let first = events.first().map_or(Seq(0), |event| event.seq);
    let needed = shard.machine.needed_seq(slot);
    let mut room = shard.options.segment_bytes.min(shard.options.hot_bytes_max) / 4;
    let fits = |event: &&Event| {
        room = room.saturating_sub(event.json.len() as u64);
        Some(event.seq) <= needed && (0 < room || event.seq == first)
    };
    let mut events: Vec<Event> = events.iter().take_while(fits).cloned().collect();
    let last = events.last().map_or(first, |event| event.seq);
    shard.machine.sessions.get(slot).released(first, last).mask(&mut events);
    let events: Vec<Box<[u8]>> = events.iter().map(|event| event.json[..].into()).collect();
    let copies = !events.is_empty();
    let keeper = (copies && shard.machine.keeper_of(slot).is_none()).then(|| {
        let prefix = format!("{}{}-{}-", shard.machine.keeper_mark(slot), now.wall.0, index.0);
        shard.options.placement.id_beside(session.as_str(), &prefix)
    });
    let step = KeepShared { session, life, keeper, first, events, at: 0 };
    let command = Command::KeepShared(Box::new(step));
    let bytes = command.bytes();
    let has_room = bytes <= RECORD_BYTES_MAX
        && shard.has_room_to_keep(bytes)
        && !shard.waits_for_learner(group);
    if has_room || !copies {
        shard.propose_own(group, command, now);
    }
    if shard.groups[group].node.status().last < index {
        return Stage::PausedUntil(now.monotonic + RETRY_MICROS);
    }
    shard.turn.more_work = true;
    Stage::Proposed(group, index)
}
