//! Decides which records are in memory: loads those that expire, and unloads idle ones once the
//! cache is full. See [`crate::state::residency`].

use std::collections::BTreeSet;

use model::ids::{Duration, Instant, Now, SessionId};

use super::Next;
use crate::files::block_reads::Reads;
use crate::files::file_set::FileSet;
use crate::files::file_set::locks::Lock;
use crate::readers::pages::Pages;
use crate::readers::tails::Tails;
use crate::shard::Options;
use crate::state::machine::Machine;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;
use crate::tables::cache::PageCache;
use crate::tables::keys::{self, Key, KeyRange, Section};

/// Slots and receipts that one turn looks at.
const SLOTS_PER_TURN: usize = 128;
const RECEIPTS_PER_TURN: usize = 64;
/// Sessions that one turn unloads, beyond two for each that has entered memory in it.
const UNLOADED_PER_TURN: usize = 16;
/// Sessions that walks may leave in memory while pages are read.
const PASSING_MAX: usize = 512;
/// How long before its expiry a record stays in memory.
const DUE_AHEAD: Duration = Duration::from_secs(10);
/// The time between two searches for such records.
const DUE_PAUSE: Duration = Duration::from_secs(1);
/// The least pause after a search that could unload nothing, and between flushes that make room.
const PAUSE: Duration = Duration::from_millis(100);
/// The longest pause between flushes that try to make room, and make none.
const FRUITLESS_PAUSE_MAX: Duration = Duration::from_secs(5);

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) reads: &'a Reads,
    pub(crate) page_readers: &'a Pages,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) tails: &'a mut Tails,
}

#[derive(Debug, Default)]
pub(crate) struct Unloading {
    /// The key before which due records are loaded, and the walk that has yet to reach it.
    due_end: Option<Key>,
    due: Option<Walk>,
    due_at: Instant,
    /// The second of expiry whose sessions are being loaded for their deletion, when that began,
    /// and the walk.
    expired: Option<(u64, Instant, Walk)>,
    expired_at: Instant,
    /// Slots that the hand has passed since it last unloaded a session.
    passed: usize,
    unload_at: Instant,
    /// The sessions that had ever entered memory at the end of the last turn.
    inserted: u64,
    /// Whether a flush ran in the last turn. Its end lets the next search begin at once.
    saw_flush: bool,
    /// Whether the last search has unloaded nothing.
    is_stuck: bool,
    /// The earliest time at which it requests the next flush.
    flush_at: Instant,
    /// The pause after the last flush of a crowded shard, and its end. It grows until a search
    /// makes room, since no flush releases what the archiver or a reader holds.
    fruitless_pause: Duration,
    crowded_flush_at: Instant,
}

impl Unloading {
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.load_due(parts, now)
            | self.load_expired(parts, now)
            | self.follow_flushes(parts, now)
            | self.unload(parts, now)
    }

    /// Only a flush lets dirty records leave. Requests one if nothing else can.
    fn follow_flushes(&mut self, parts: &mut Parts, now: Now) -> Next {
        let is_crowded = || 0 < crowding_bytes(parts.options, parts.machine);
        let is_running = parts.files.locks.is_held(Lock::Checkpoint);
        if is_running && !self.saw_flush {
            self.flush_at = now.monotonic + PAUSE;
        }
        match (std::mem::replace(&mut self.saw_flush, is_running), is_running) {
            (true, false) => self.unload_at = Instant::ZERO,
            (false, true) if is_crowded() => {
                let pause = (self.fruitless_pause * 2).clamp(PAUSE, FRUITLESS_PAUSE_MAX);
                self.fruitless_pause = pause;
                self.crowded_flush_at = now.monotonic + pause;
            }
            (false, false)
                if self.is_stuck && self.flush_at.max(self.crowded_flush_at) <= now.monotonic =>
            {
                let has_dirty = 0 < parts.machine.residency.changes.dirty();
                if has_dirty && is_crowded() && !parts.files.wants_checkpoint() {
                    parts.files.request_checkpoint();
                    return Next::Again;
                }
            }
            _ => {}
        }
        Next::Idle
    }

    /// Loads the records that will soon expire.
    fn load_due(&mut self, parts: &mut Parts, now: Now) -> Next {
        let residency = &mut parts.machine.residency;
        let is_time = self.due_at <= now.monotonic;
        let horizon = now.wall + DUE_AHEAD;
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
        let may_step = || is_time || !parts.options.is_crowded(parts.machine);
        let Some(walk) = self.due.as_mut().filter(|_| may_step()) else { return Next::Idle };
        let outcome = parts.machine.walk(parts.pages, walk);
        if outcome.is_ok() {
            self.due_at = now.monotonic + DUE_PAUSE;
        }
        if walk.is_over() {
            // The disk may recover, so the next search begins with what this one could not read.
            let unread = self.due.take().and_then(Walk::first_unvisited);
            self.due_end = unread.or(self.due_end.take());
        }
        Next::again_if(outcome.is_ok() && self.due.is_some())
    }

    /// Loads the expired sessions that have waited long enough on disk.
    fn load_expired(&mut self, parts: &mut Parts, now: Now) -> Next {
        if self.expired.is_none() {
            let Some((second, range)) = parts.machine.residency.expired.next_due(now.monotonic)
            else {
                return Next::Idle;
            };
            self.expired = Some((second, now.monotonic, Walk::over(range).past_damage()));
        }
        let may_step = self.expired_at <= now.monotonic || !parts.options.is_crowded(parts.machine);
        let Unloading { expired, expired_at, .. } = self;
        let Some((second, began_at, walk)) = expired.as_mut().filter(|_| may_step) else {
            return Next::Idle;
        };
        if parts.machine.walk(parts.pages, walk).is_err() {
            return Next::Idle;
        }
        *expired_at = now.monotonic + DUE_PAUSE;
        if walk.is_over() {
            let waiting = &mut parts.machine.residency.expired;
            if walk.losses.is_empty() {
                waiting.note_loaded(*second, *began_at);
            } else {
                // The disk may recover.
                waiting.postpone(*second, now.monotonic + DUE_AHEAD);
            }
            *expired = None;
        }
        Next::Again
    }

    fn unload(&mut self, parts: &mut Parts, now: Now) -> Next {
        let inserted = parts.machine.sessions.inserted();
        let new = inserted - std::mem::replace(&mut self.inserted, inserted);
        let is_due = exceeds_cache(parts.options, parts.machine) && self.unload_at <= now.monotonic;
        // While pages are read, a walk may wait for the rest of its step.
        let passing = parts.machine.residency.passing.len();
        let has_passing = (0 < passing && parts.pages.is_idle()) || PASSING_MAX < passing;
        if !(is_due || has_passing) {
            return Next::Idle;
        }
        let crowding_before = crowding_bytes(parts.options, parts.machine);
        // The end of a flush or a snapshot makes thousands of sessions idle at once, and appends
        // wait for the turn.
        let least = if 0 < crowding_before { SLOTS_PER_TURN } else { UNLOADED_PER_TURN };
        let most = least + 2 * usize::try_from(new).expect("they were in memory together");
        parts.options.limit_backlog(parts.machine);
        let read: BTreeSet<&SessionId> =
            parts.reads.sessions().chain(parts.page_readers.sessions()).collect();
        let is_needed = |id: &SessionId, slot: Option<Slot>| {
            read.contains(id) || slot.is_some_and(|slot| parts.tails.reports.has(slot))
        };
        let (machine, mut freed) = (&mut *parts.machine, Vec::new());
        machine.residency.whole_trees.clear();
        while has_passing
            && freed.len() < most
            && let Some(id) = machine.residency.passing.pop_front()
        {
            freed.extend(machine.unload_record(&id, &is_needed));
        }
        let mut can_continue = has_passing && !machine.residency.passing.is_empty();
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
                self.passed = 0;
                self.unload_at = now.monotonic
                    + PAUSE.max(Duration::from_micros(4) * machine.sessions.slots() as u64);
            }
            can_continue |= !self.is_stuck;
        }
        freed.into_iter().for_each(|slot| parts.tails.forget(slot));
        if crowding_bytes(parts.options, parts.machine) < crowding_before {
            self.fruitless_pause = Duration::ZERO;
            self.crowded_flush_at = Instant::ZERO;
        }
        Next::again_if(can_continue)
    }
}

/// Bytes of the sessions if they are crowded, and likewise of the windows of contexts.
fn crowding_bytes(options: &Options, machine: &Machine) -> u64 {
    let sessions = if options.is_crowded(machine) { machine.budgeted_bytes() } else { 0 };
    let contexts = machine.context_bytes;
    sessions + if options.are_contexts_crowded(contexts) { contexts } else { 0 }
}

fn exceeds_cache(options: &Options, machine: &Machine) -> bool {
    options.cache_bytes() < machine.budgeted_bytes()
        || options.hot_bytes_max / 8 < machine.context_bytes
}
