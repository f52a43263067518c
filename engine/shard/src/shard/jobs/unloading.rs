//! Decides which records are in memory: loads those that expire, and unloads idle ones once the
//! cache is full. See [`crate::state::residency`].

use std::collections::BTreeSet;

use model::ids::{Micros, Now, SessionId};

use super::Job;
use crate::files::file_set::locks::Lock;
use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;
use crate::tables::keys::{self, Key, KeyRange, Section};

/// Slots and receipts that one turn looks at.
const SLOTS_PER_TURN: usize = 128;
const RECEIPTS_PER_TURN: usize = 64;
/// Sessions that one turn unloads, beyond two for each that has entered memory in it.
const UNLOADED_PER_TURN: usize = 16;
/// Sessions that walks may leave in memory while pages are read.
const PASSING_MAX: usize = 512;
/// Microseconds before its expiry from which on a record stays in memory.
const DUE_AHEAD_MICROS: u64 = 10_000_000;
/// Monotonic microseconds between two searches for such records.
const DUE_PAUSE_MICROS: u64 = 1_000_000;
/// The least pause after a search that could unload nothing, and between flushes that make room.
const PAUSE_MICROS: u64 = 100_000;
/// The longest pause between flushes that try to make room, and make none.
const FRUITLESS_PAUSE_MICROS_MAX: u64 = 5_000_000;

#[derive(Debug, Default)]
pub(crate) struct Unloading {
    /// The key before which due records are loaded, and the walk that has yet to reach it.
    due_end: Option<Key>,
    due: Option<Walk>,
    due_at: u64,
    /// The second of expiry whose sessions are being loaded for their deletion, when that began,
    /// and the walk.
    expired: Option<(u64, u64, Walk)>,
    expired_at: u64,
    /// Slots that the hand has passed since it last unloaded a session.
    passed: usize,
    unload_at: u64,
    /// The sessions that had ever entered memory at the end of the last turn.
    inserted: u64,
    /// Whether a flush ran in the last turn. Its end lets the next search begin at once.
    saw_flush: bool,
    /// Whether the last search has unloaded nothing.
    is_stuck: bool,
    /// The earliest time at which it requests the next flush.
    flush_at: u64,
    /// The pause after the last flush of a crowded shard, and its end. It grows until a search
    /// makes room, since no flush releases what the archiver or a reader holds.
    fruitless_pause: u64,
    crowded_flush_at: u64,
}

impl Job for Unloading {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        self.load_due(shard, now);
        self.load_expired(shard, now);
        self.follow_flushes(shard, now);
        self.unload(shard, now);
    }
}

impl Unloading {
    /// Only a flush lets dirty records leave. Requests one if nothing else can.
    fn follow_flushes(&mut self, shard: &mut Shard, now: Now) {
        let is_running = shard.files.locks.is_held(Lock::Checkpoint);
        if is_running && !self.saw_flush {
            self.flush_at = now.monotonic + PAUSE_MICROS;
        }
        match (std::mem::replace(&mut self.saw_flush, is_running), is_running) {
            (true, false) => self.unload_at = 0,
            (false, true) if 0 < crowding_bytes(shard) => {
                let pause =
                    (2 * self.fruitless_pause).clamp(PAUSE_MICROS, FRUITLESS_PAUSE_MICROS_MAX);
                (self.fruitless_pause, self.crowded_flush_at) = (pause, now.monotonic + pause);
            }
            (false, false)
                if self.is_stuck && self.flush_at.max(self.crowded_flush_at) <= now.monotonic =>
            {
                let has_dirty = 0 < shard.machine.residency.changes.dirty();
                if has_dirty && 0 < crowding_bytes(shard) && !shard.files.wants_checkpoint() {
                    shard.files.request_checkpoint();
                    shard.turn.more_work = true;
                }
            }
            _ => {}
        }
    }

    /// Loads the records that will soon expire.
    fn load_due(&mut self, shard: &mut Shard, now: Now) {
        let is_crowded = shard.options.is_crowded(&shard.machine);
        let residency = &mut shard.machine.residency;
        let is_time = self.due_at <= now.monotonic;
        let horizon = Micros(now.wall.0 + DUE_AHEAD_MICROS);
        // The horizon follows a clock that goes back, or it would keep records until then.
        if horizon < residency.horizon || (self.due.is_none() && is_time) {
            residency.horizon = horizon;
            let end = keys::due(horizon, "");
            let searched = self.due_end.replace(end.clone());
            let start = self.due.take().and_then(Walk::first_unvisited).or(searched);
            let start =
                start.unwrap_or_else(|| KeyRange::section(Section::Due).start).min(end.clone());
            self.due = Some(Walk::over(KeyRange { start, end, hash: None }).past_damage());
        }
        // A crowded shard takes one step after each pause, so expiry never stops.
        let Some(walk) = self.due.as_mut().filter(|_| is_time || !is_crowded) else { return };
        let outcome = shard.machine.walk(&mut shard.pages, walk);
        if outcome.is_ok() {
            self.due_at = now.monotonic + DUE_PAUSE_MICROS;
        }
        if walk.is_over() {
            // The disk may recover, so the next search begins with what this one could not read.
            let unread = self.due.take().and_then(Walk::first_unvisited);
            self.due_end = unread.or(self.due_end.take());
        } else {
            shard.turn.more_work |= outcome.is_ok();
        }
    }

    /// Loads the expired sessions that have waited long enough on disk.
    fn load_expired(&mut self, shard: &mut Shard, now: Now) {
        if self.expired.is_none() {
            let Some((second, range)) = shard.machine.residency.expired.next_due(now.monotonic)
            else {
                return;
            };
            self.expired = Some((second, now.monotonic, Walk::over(range).past_damage()));
        }
        let may_step =
            self.expired_at <= now.monotonic || !shard.options.is_crowded(&shard.machine);
        let Unloading { expired, expired_at, .. } = self;
        let Some((second, began_at, walk)) = expired.as_mut().filter(|_| may_step) else { return };
        if shard.machine.walk(&mut shard.pages, walk).is_err() {
            return;
        }
        (*expired_at, shard.turn.more_work) = (now.monotonic + DUE_PAUSE_MICROS, true);
        if walk.is_over() {
            let waiting = &mut shard.machine.residency.expired;
            if walk.losses.is_empty() {
                waiting.note_loaded(*second, *began_at);
            } else {
                // The disk may recover.
                waiting.postpone(*second, now.monotonic + DUE_AHEAD_MICROS);
            }
            *expired = None;
        }
    }

    /// How many sessions this turn may unload. The end of a flush or a snapshot makes thousands
    /// idle at once, and appends wait for the turn.
    fn unloads_max(&mut self, shard: &Shard) -> usize {
        let inserted = shard.machine.sessions.inserted();
        let new = inserted - std::mem::replace(&mut self.inserted, inserted);
        let least = if 0 < crowding_bytes(shard) { SLOTS_PER_TURN } else { UNLOADED_PER_TURN };
        least + 2 * usize::try_from(new).expect("they were in memory together")
    }

    fn unload(&mut self, shard: &mut Shard, now: Now) {
        let most = self.unloads_max(shard);
        let is_due = exceeds_cache(shard) && self.unload_at <= now.monotonic;
        // While pages are read, a walk may wait for the rest of its step.
        let passing = shard.machine.residency.passing.len();
        let has_passing = (0 < passing && shard.pages.is_idle()) || PASSING_MAX < passing;
        if !(is_due || has_passing) || !shard.machine.residency.is_converted {
            return;
        }
        let crowding_before = crowding_bytes(shard);
        shard.options.limit_backlog(&mut shard.machine);
        let read: BTreeSet<&SessionId> =
            shard.reads.sessions().chain(shard.queries.pages.sessions()).collect();
        let is_needed = |id: &SessionId, slot: Option<Slot>| {
            read.contains(id) || slot.is_some_and(|slot| shard.tails.reports.has(slot))
        };
        let (machine, mut freed) = (&mut shard.machine, Vec::new());
        machine.residency.whole_trees.clear();
        while has_passing
            && freed.len() < most
            && let Some(id) = machine.residency.passing.pop_front()
        {
            freed.extend(machine.unload_record(&id, &is_needed));
        }
        shard.turn.more_work |= has_passing && !machine.residency.passing.is_empty();
        if is_due {
            let most = freed.len() + most;
            for _ in 0..SLOTS_PER_TURN {
                if freed.len() < most {
                    freed.extend(machine.unload_next(&is_needed));
                }
            }
            let has_freed = machine.unload_some_receipts(RECEIPTS_PER_TURN, &is_needed);
            let is_fruitless = freed.is_empty() && !has_freed;
            self.passed = if is_fruitless { self.passed + SLOTS_PER_TURN } else { 0 };
            // The first circle may only have taken the sessions' second chances.
            self.is_stuck = 2 * machine.sessions.slots() < self.passed;
            if self.is_stuck {
                (self.passed, self.unload_at) =
                    (0, now.monotonic + PAUSE_MICROS.max(4 * machine.sessions.slots() as u64));
            }
            shard.turn.more_work |= !self.is_stuck;
        }
        freed.into_iter().for_each(|slot| shard.tails.forget(slot));
        if crowding_bytes(shard) < crowding_before {
            (self.fruitless_pause, self.crowded_flush_at) = (0, 0);
        }
    }
}

/// Bytes of the sessions if they are crowded, and likewise of the windows of contexts.
fn crowding_bytes(shard: &Shard) -> u64 {
    let sessions =
        if shard.options.is_crowded(&shard.machine) { shard.machine.budgeted_bytes() } else { 0 };
    sessions + if shard.are_contexts_crowded() { shard.machine.context_bytes } else { 0 }
}

fn exceeds_cache(shard: &Shard) -> bool {
    shard.options.cache_bytes() < shard.machine.budgeted_bytes()
        || shard.options.hot_bytes_max / 8 < shard.machine.context_bytes
}
