//! Decides which records are in memory: loads those that groups and expiries need, and unloads idle
//! ones once the cache is full. See [`crate::state::residency`].

use std::collections::BTreeSet;

use model::doubling::HashRange;
use model::ids::{Micros, Now, SessionId};

use crate::shard::Shard;
use crate::state::residency::loading::Reach;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;
use crate::tables::TableDamage;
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
/// The least pause after a search that could unload nothing, and between flushes for dirty records.
const PAUSE_MICROS: u64 = 100_000;
/// The longest pause between flushes that try to make room, and make none.
const FRUITLESS_PAUSE_MICROS_MAX: u64 = 5_000_000;
/// The least time between two attempts to convert the checkpoint. Each may fill the disk.
const CONVERT_PAUSE_MICROS: u64 = 60_000_000;
/// About the memory of a dirty record without a session.
const RECORD_BYTES_MIN: u64 = 512;

#[derive(Debug, Default)]
pub(crate) struct Unloading {
    /// The slots of groups whose next entry waits for pages of tables.
    pub(crate) loading_groups: Vec<usize>,
    /// Ranges whose records all stay in memory, each with the walk that loads them.
    holds: Vec<(KeyRange, Walk)>,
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
    flush_at: u64,
    /// The pause after the last flush of a crowded shard, and its end. It grows until a search
    /// makes room, since no flush releases what the archiver or a reader holds.
    fruitless_pause: u64,
    crowded_flush_at: u64,
    /// When the next attempt to convert the checkpoint may begin.
    convert_at: u64,
}

impl Shard {
    /// Bytes up to which idle sessions stay in memory. The rest of the budget is for pages, and for
    /// sessions that become dirty during a flush.
    fn cache_bytes(&self) -> u64 {
        self.options.session_cache_bytes.unwrap_or(self.options.session_bytes_max / 2)
    }

    /// The size of a table's pages. A small cache must still hold several.
    pub(crate) fn page_bytes(&self) -> usize {
        usize::try_from((self.cache_bytes() / 16).clamp(256, 16 * 1024)).expect("it is small")
    }

    /// The memory for the keys of a table that a flush writes. Those of a chat take about a
    /// quarter of its own memory, and a flush begins at a third of the cache. The sessions of a
    /// conversion can far exceed the budget, and would otherwise take thousands of tables.
    pub(crate) fn flush_key_bytes(&self) -> usize {
        let bytes = self.cache_bytes().max(self.machine.budgeted_bytes() / 2) / 12;
        usize::try_from(bytes.clamp(1 << 10, 1 << 27)).expect("it is small")
    }

    /// Whether sessions take most of their budget. Background work must then wait before it keeps
    /// further ones in memory.
    pub fn is_crowded(&self) -> bool {
        self.options.session_bytes_max / 4 * 3 < self.machine.budgeted_bytes()
    }

    /// Bytes of the sessions if they are crowded, and likewise of the windows of contexts.
    fn crowding_bytes(&self) -> u64 {
        let sessions = if self.is_crowded() { self.machine.budgeted_bytes() } else { 0 };
        sessions + if self.are_contexts_crowded() { self.machine.context_bytes } else { 0 }
    }

    /// The last damage that was found in a table.
    pub fn damaged_table(&self) -> Option<TableDamage> {
        self.pages.damage
    }

    /// Whether memory has all records of a range, and keeps them.
    pub(crate) fn is_held(&self, range: HashRange) -> bool {
        self.machine.residency.tables.files.is_empty()
            || self.complete_holds(range).any(|walk| walk.losses.is_empty())
    }

    /// Whether memory has all records of a range but some that cannot be read. Only work that
    /// replaces or drops all of them gets so far.
    pub(crate) fn is_held_with_losses(&self, range: HashRange) -> bool {
        !self.is_held(range) && self.complete_holds(range).next().is_some()
    }

    fn complete_holds(&self, range: HashRange) -> impl Iterator<Item = &Walk> {
        let range = KeyRange::records(self.options.placement, range);
        let holds = self.unloading.holds.iter();
        holds.filter(move |(held, walk)| *held == range && walk.is_over()).map(|(_, walk)| walk)
    }

    /// Whether dirty records keep so much memory that a flush should write them.
    pub(crate) fn wants_records_flushed(&self, now: Now) -> bool {
        let (machine, dirty) = (&self.machine, self.machine.residency.changes.dirty() as u64);
        if dirty == 0 || now.monotonic < self.unloading.flush_at || !self.writes_tables(now) {
            return false;
        }
        let average = machine.session_bytes / machine.sessions.len().max(1) as u64;
        self.cache_bytes() / 3 <= dirty * average.max(RECORD_BYTES_MIN)
            || (self.unloading.is_stuck
                && 0 < self.crowding_bytes()
                && self.unloading.crowded_flush_at <= now.monotonic)
    }

    /// Whether the next flush writes tables. Without room for the conversion, flushes keep the
    /// smaller, earlier format.
    pub(crate) fn writes_tables(&self, now: Now) -> bool {
        let needed = self.machine.session_bytes + self.options.segment_bytes;
        self.machine.residency.is_converted
            || (!self.writes_old_files()
                && self.unloading.convert_at <= now.monotonic
                && self.flush.retry_at.is_none()
                && self.space.has_free(needed))
    }

    /// Notes that a flush has begun.
    pub(crate) fn pause_record_flushes(&mut self, now: Now) {
        self.unloading.flush_at = now.monotonic + PAUSE_MICROS;
        if 0 < self.crowding_bytes() {
            let pause = &mut self.unloading.fruitless_pause;
            *pause = (2 * *pause).clamp(PAUSE_MICROS, FRUITLESS_PAUSE_MICROS_MAX);
            self.unloading.crowded_flush_at = now.monotonic + *pause;
        }
        if self.writes_tables(now) {
            self.unloading.convert_at = now.monotonic + CONVERT_PAUSE_MICROS;
        }
    }

    /// Has all that has waited for pages try again, if some have arrived.
    pub(crate) fn resume_loads(&mut self, now: Now) {
        if !self.pages.take_news(now.monotonic) {
            return;
        }
        for slot in std::mem::take(&mut self.unloading.loading_groups) {
            self.groups[slot].is_loading = false;
            self.wake(slot);
        }
        self.queries.resume();
        self.resume_parked(now);
        self.resume_event_requests();
    }

    /// The last work of a turn: all that holds a slot is known by then.
    pub(crate) fn work_on_residency(&mut self, now: Now) {
        self.load_held();
        self.load_due(now);
        self.load_expired(now);
        self.unload(now);
        self.pages.end_turn(self.cache_bytes() / 4, &mut self.turn.ops);
    }

    /// Snapshots and drops work on a whole group in memory.
    fn load_held(&mut self) {
        let range_of = |slot: usize| self.machine.divisions.range(self.groups[slot].id);
        let sent = self.exports.slots().map(|slot| (range_of(slot), false));
        let replaced = self.cleanup.slots().map(range_of).chain(self.imports.held_range());
        let replaced = replaced.map(|range| (range, self.may_supersede()));
        let ranges: BTreeSet<(HashRange, bool)> = sent.chain(replaced).collect();
        let mut before = std::mem::take(&mut self.unloading.holds);
        for (range, passes_damage) in ranges {
            let range = KeyRange::records(self.options.placement, range);
            let is_same = |(held, walk): &mut (KeyRange, Walk)| {
                *held == range && walk.passes_damage == passes_damage
            };
            let known = before.extract_if(.., is_same).next().map(|(_, walk)| walk);
            let mut walk = known.unwrap_or_else(|| Walk::over(range.clone()).with(Reach::Family));
            walk.passes_damage = passes_damage;
            if !walk.is_over() {
                self.turn.more_work |= self.machine.walk(&mut self.pages, &mut walk).is_ok();
            }
            self.unloading.holds.push((range, walk));
        }
    }

    /// Loads the records that will soon expire.
    fn load_due(&mut self, now: Now) {
        let is_crowded = self.is_crowded();
        let (unloading, residency) = (&mut self.unloading, &mut self.machine.residency);
        let is_time = unloading.due_at <= now.monotonic;
        let horizon = Micros(now.wall.0 + DUE_AHEAD_MICROS);
        // The horizon follows a clock that goes back, or it would keep records until then.
        if horizon < residency.horizon || (unloading.due.is_none() && is_time) {
            residency.horizon = horizon;
            let end = keys::due(horizon, "");
            let searched = unloading.due_end.replace(end.clone());
            let start = unloading.due.take().and_then(Walk::first_unvisited).or(searched);
            let start =
                start.unwrap_or_else(|| KeyRange::section(Section::Due).start).min(end.clone());
            unloading.due = Some(Walk::over(KeyRange { start, end, hash: None }).past_damage());
        }
        // A crowded shard takes one step after each pause, so expiry never stops.
        let Some(walk) = unloading.due.as_mut().filter(|_| is_time || !is_crowded) else { return };
        let outcome = self.machine.walk(&mut self.pages, walk);
        if outcome.is_ok() {
            unloading.due_at = now.monotonic + DUE_PAUSE_MICROS;
        }
        if walk.is_over() {
            // The disk may recover, so the next search begins with what this one could not read.
            let unread = unloading.due.take().and_then(Walk::first_unvisited);
            unloading.due_end = unread.or(unloading.due_end.take());
        } else {
            self.turn.more_work |= outcome.is_ok();
        }
    }

    /// Loads the expired sessions that have waited long enough on disk.
    fn load_expired(&mut self, now: Now) {
        if self.unloading.expired.is_none() {
            let Some((second, range)) = self.machine.residency.expired.next_due(now.monotonic)
            else {
                return;
            };
            self.unloading.expired = Some((second, now.monotonic, Walk::over(range).past_damage()));
        }
        let may_step = self.unloading.expired_at <= now.monotonic || !self.is_crowded();
        let Unloading { expired, expired_at, .. } = &mut self.unloading;
        let Some((second, began_at, walk)) = expired.as_mut().filter(|_| may_step) else { return };
        if self.machine.walk(&mut self.pages, walk).is_err() {
            return;
        }
        (*expired_at, self.turn.more_work) = (now.monotonic + DUE_PAUSE_MICROS, true);
        if walk.is_over() {
            let waiting = &mut self.machine.residency.expired;
            if walk.losses.is_empty() {
                waiting.note_loaded(*second, *began_at);
            } else {
                // The disk may recover.
                waiting.postpone(*second, now.monotonic + DUE_AHEAD_MICROS);
            }
            *expired = None;
        }
    }

    fn exceeds_cache(&self) -> bool {
        self.cache_bytes() < self.machine.budgeted_bytes()
            || self.options.hot_bytes_max / 8 < self.machine.context_bytes
    }

    /// How many sessions this turn may unload. The end of a flush or a snapshot makes thousands
    /// idle at once, and appends wait for the turn.
    fn unloads_max(&mut self) -> usize {
        let inserted = self.machine.sessions.inserted();
        let new = inserted - std::mem::replace(&mut self.unloading.inserted, inserted);
        let least = if 0 < self.crowding_bytes() { SLOTS_PER_TURN } else { UNLOADED_PER_TURN };
        least + 2 * usize::try_from(new).expect("they were in memory together")
    }

    fn unload(&mut self, now: Now) {
        let most = self.unloads_max();
        if std::mem::replace(&mut self.unloading.saw_flush, self.flush.is_running())
            && !self.flush.is_running()
        {
            self.unloading.unload_at = 0;
        }
        let is_due = self.exceeds_cache() && self.unloading.unload_at <= now.monotonic;
        // While pages are read, a walk may wait for the rest of its step.
        let passing = self.machine.residency.passing.len();
        let has_passing = (0 < passing && self.pages.is_idle()) || PASSING_MAX < passing;
        if !(is_due || has_passing) || !self.machine.residency.is_converted {
            return;
        }
        let crowding_bytes = self.crowding_bytes();
        let read = self.reads.sessions().chain(self.repairs.sessions());
        let read: BTreeSet<&SessionId> = read.chain(self.queries.pages.sessions()).collect();
        let is_needed = |id: &SessionId, key: &[u8], slot: Option<Slot>| {
            read.contains(id)
                || self.erasure.covers(id)
                || self.unloading.holds.iter().any(|(range, _)| range.contains(key))
                || slot.is_some_and(|slot| self.tails.reports.has(slot))
        };
        let (machine, mut freed) = (&mut self.machine, Vec::new());
        machine.residency.whole_trees.clear();
        while has_passing
            && freed.len() < most
            && let Some(id) = machine.residency.passing.pop_front()
        {
            freed.extend(machine.unload_record(&id, &is_needed));
        }
        self.turn.more_work |= has_passing && !machine.residency.passing.is_empty();
        if is_due {
            let most = freed.len() + most;
            for _ in 0..SLOTS_PER_TURN {
                if freed.len() < most {
                    freed.extend(machine.unload_next(&is_needed));
                }
            }
            let has_freed = machine.unload_some_receipts(RECEIPTS_PER_TURN, &is_needed);
            let unloading = &mut self.unloading;
            let is_fruitless = freed.is_empty() && !has_freed;
            unloading.passed = if is_fruitless { unloading.passed + SLOTS_PER_TURN } else { 0 };
            // The first circle may only have taken the sessions' second chances.
            unloading.is_stuck = 2 * machine.sessions.slots() < unloading.passed;
            if unloading.is_stuck {
                (unloading.passed, unloading.unload_at) =
                    (0, now.monotonic + PAUSE_MICROS.max(4 * machine.sessions.slots() as u64));
            }
            self.turn.more_work |= !unloading.is_stuck;
        }
        freed.into_iter().for_each(|slot| self.tails.forget(slot));
        if self.crowding_bytes() < crowding_bytes {
            (self.unloading.fruitless_pause, self.unloading.crowded_flush_at) = (0, 0);
        }
    }
}
