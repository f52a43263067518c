//! Finds out how much of each chunk can leave the disk.
//!
//! A survey begins with the oldest chunks, whose sessions have mostly been idle for longest, and
//! ends once it has found enough for one sweep. What it has learnt of the other chunks serves the
//! next surveys for a while, so that those do not read the same records again.
//!
//! If nothing can leave the oldest chunks, their age says little about the others. The survey then
//! continues with the largest blocks, which free the most for each record that it reads. A chunk
//! of short chats names a hundred thousand sessions, so a sample decides whether it can wait.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow::{self, Break, Continue};

use model::ids::{ArchiveId, Instant, Now, Seq};
use model::intent::is_reserved;

use super::choice::{Choice, Share, choose, choose_in_place};
use super::rule::{Evictable, Mismatched, RECENT, Rule, bytes_up_to};
use super::visit::Visit;
use super::{Next, Parts, survey_pause};
use crate::effect::ChunkBytes;
use crate::state::residency::loading::Reach;
use crate::state::sessions::Slot;

/// Bounds of the directory entries whose chunks are surveyed together.
const BATCH_ENTRIES_MIN: u64 = 16;
const BATCH_ENTRIES_MAX: u64 = 16 * 1024;
/// Sessions of a batch that show whether it is worth reading now.
const SAMPLE_SESSIONS: usize = 256;
/// Slots that one turn looks at for events in memory.
const SLOTS_PER_TURN: usize = 1024;

/// What surveys have found in chunks.
#[derive(Debug, Default)]
pub(super) struct Shares {
    /// The archive for which that holds, and whether it has tails.
    archive: Option<(ArchiveId, bool)>,
    by_chunk: BTreeMap<u64, Surveyed>,
}

#[derive(Debug, Default)]
struct Surveyed {
    share: Share,
    held: ChunkBytes,
    expires_at: Instant,
}

#[derive(Debug)]
pub(super) struct Survey {
    pub(super) rule: Rule,
    /// The chunks that it has yet to visit. Those that no earlier survey knows come first.
    unvisited: VecDeque<u64>,
    /// Whether those with the largest blocks come first, instead of the oldest.
    is_by_size: bool,
    /// Chunks from this number on were written after it began.
    first_new: u64,
    /// The chunks whose sessions are being visited.
    batch: BTreeMap<u64, Surveyed>,
    pub(super) visit: Visit,
    /// How many of those it has visited.
    visited: usize,
    /// The same for all batches, until the job takes the count.
    pub(super) records: u64,
    /// Once no chunk has anything to evict, the next slot to look at.
    next_slot: Option<usize>,
    /// Whether events in memory could leave once they are in a chunk.
    pub(super) has_unflushed: bool,
    /// The clients' sessions that have events only in memory.
    only_in_memory: u64,
}

impl Shares {
    pub(super) fn forget(&mut self, chunks: &BTreeSet<u64>) {
        self.by_chunk.retain(|chunk, _| !chunks.contains(chunk));
    }

    /// On a full disk, an eviction in place comes first. Then come the chunks whose remaining
    /// events fit into the room that is left.
    fn choose(&self, parts: &Parts, wanted: u64) -> Choice {
        let shares = || self.by_chunk.iter().map(|(chunk, it)| (*chunk, &it.share));
        let space = &parts.files.space;
        let in_place = space.is_nearly_full().then(|| choose_in_place(shares(), wanted));
        if let Some(choice) = in_place.filter(|choice| !choice.chunks.is_empty()) {
            return choice;
        }
        let shares =
            || shares().filter(|(_, share)| !(space.is_nearly_full() && share.costs_room()));
        let (step, free) = (space.reserve().room_to_rewrite(), space.free_bytes().unwrap_or(0));
        // Twice that room still leaves enough for a small flush.
        let rooms = [step, 2 * step].into_iter().filter(|_| space.no_space());
        rooms
            .map(|room| choose(shares(), wanted, room.saturating_add(free)))
            .find(|it| !it.chunks.is_empty())
            .unwrap_or_else(|| choose(shares(), wanted, u64::MAX))
    }
}

impl Survey {
    /// `chunks` are those that a sweep may take, ascending.
    pub(super) fn new(
        parts: &Parts,
        rule: Rule,
        chunks: Vec<u64>,
        shares: &mut Shares,
        now: Now,
    ) -> Box<Survey> {
        let archive = Some((rule.order.archive, rule.order.has_tails));
        let is_same = std::mem::replace(&mut shares.archive, archive) == archive;
        shares.by_chunk.retain(|chunk, it| {
            is_same && now.monotonic < it.expires_at && chunks.binary_search(chunk).is_ok()
        });
        let mut unvisited = chunks;
        unvisited.sort_by_key(|chunk| shares.by_chunk.contains_key(chunk));
        Box::new(Survey {
            rule,
            unvisited: unvisited.into(),
            is_by_size: false,
            first_new: parts.files.next_number(),
            batch: BTreeMap::new(),
            visit: Visit::default(),
            visited: 0,
            records: 0,
            next_slot: None,
            has_unflushed: false,
            only_in_memory: 0,
        })
    }

    /// Does a slice of work. Returns the choice at its end.
    pub(super) fn work(
        &mut self,
        parts: &mut Parts,
        shares: &mut Shares,
        mismatched: &Mismatched,
        now: Now,
    ) -> ControlFlow<Choice, Next> {
        if let Some(first) = self.next_slot {
            if !self.look_at_memory(parts, first, mismatched) {
                return Continue(Next::Again);
            }
            return Break(self.end(parts, shares, Choice::default()));
        }
        if self.batch.is_empty() {
            self.begin_batch(parts);
        }
        let was_sampled = SAMPLE_SESSIONS <= self.visited;
        let (slots, next) = self.visit.next(parts);
        for slot in slots {
            self.add(parts, slot, mismatched);
            self.visited += 1;
            self.records += 1;
        }
        let has_sample = !was_sampled && SAMPLE_SESSIONS <= self.visited && !self.visit.is_over();
        // A sample may have the first events of a chat that has since become long.
        let is_fruitless = self.batch.values().all(|Surveyed { share, .. }| {
            if has_sample { !share.is_worth_rewriting() } else { share.leaving.is_empty() }
        });
        if self.visit.is_over() {
            let expires_at = now.monotonic + survey_pause(parts);
            for (chunk, surveyed) in std::mem::take(&mut self.batch) {
                shares.by_chunk.insert(chunk, Surveyed { expires_at, ..surveyed });
            }
        } else if has_sample && is_fruitless && self.may_postpone(parts, shares) {
            let batch = std::mem::take(&mut self.batch).into_keys();
            batch.rev().for_each(|chunk| self.unvisited.push_front(chunk));
        } else {
            return Continue(next);
        }
        let choice = shares.choose(parts, self.rule.order.bytes);
        let has_unknown =
            self.unvisited.front().is_some_and(|it| !shares.by_chunk.contains_key(it));
        let may_end = match choice.idle_min {
            // Other chunks may spare the newest blocks of active chats.
            RECENT => is_fruitless && self.is_by_size,
            _ => choice.is_full || is_fruitless,
        };
        let is_enough = may_end && !choice.is_wasteful;
        // On a full disk, a later chunk may be the only one that fits.
        if has_unknown && (!is_enough || parts.files.space.no_space()) {
            if is_fruitless && !std::mem::replace(&mut self.is_by_size, true) {
                self.order_by_size(parts, shares);
            }
            return Continue(next);
        }
        if choice.chunks.is_empty() {
            self.next_slot = Some(0);
            return Continue(next);
        }
        Break(self.end(parts, shares, choice))
    }

    /// Whether other chunks may be better than those of the batch, or are known to be good enough.
    fn may_postpone(&self, parts: &Parts, shares: &Shares) -> bool {
        !parts.files.space.no_space()
            && self.batch.keys().all(|chunk| !shares.by_chunk.contains_key(chunk))
            && !(self.is_by_size && shares.choose(parts, self.rule.order.bytes).is_wasteful)
    }

    /// Among chunks with blocks of a similar size, the oldest still come first.
    fn order_by_size(&mut self, parts: &Parts, shares: &Shares) {
        self.unvisited.make_contiguous().sort_by_cached_key(|chunk| {
            (shares.by_chunk.contains_key(chunk), Reverse(block_class(parts, *chunk)))
        });
    }

    fn begin_batch(&mut self, parts: &Parts) {
        let share = parts.options.cache_bytes() / parts.machine.record_bytes();
        let (mut entries, most) = (0, share.clamp(BATCH_ENTRIES_MIN, BATCH_ENTRIES_MAX));
        let class = self.unvisited.front().and_then(|chunk| block_class(parts, *chunk));
        while let Some(&chunk) = self.unvisited.front() {
            entries += parts.files.chunks.get(chunk).map_or(0, |meta| meta.directory.entries);
            // One long chat in the batch would keep a sample from postponing many short ones.
            let needs_sample =
                (SAMPLE_SESSIONS as u64) < entries && block_class(parts, chunk) != class;
            if (most < entries || needs_sample) && !self.batch.is_empty() {
                break;
            }
            self.unvisited.pop_front();
            self.batch.insert(chunk, Surveyed::default());
        }
        self.visited = 0;
        // Which events may leave depends on a session's forks too.
        self.visit = Visit::new(self.batch.keys().copied(), Reach::Family);
    }

    fn add(&mut self, parts: &Parts, slot: Slot, mismatched: &Mismatched) {
        let (machine, session) = (&parts.machine, parts.machine.sessions.get(slot));
        let evictable = Evictable::new(machine, slot, self.rule, mismatched);
        // The server's own sessions are never archived, and count as its state.
        let is_own = is_reserved(machine.sessions.id(slot).as_str());
        let (mut is_counted, has_damaged_fork) = (is_own, machine.lacks_forks(slot));
        let mut record_bytes = machine.rewrite_bytes(slot);
        let has_holes = parts.files.space.is_nearly_full()
            && !has_damaged_fork
            && evictable.gains_by_holes(machine, slot);
        for (place, extent) in session.extents.iter().enumerate() {
            let Some(Surveyed { share, held, .. }) = self.batch.get_mut(&extent.chunk) else {
                continue;
            };
            let all = u64::from(extent.bytes);
            let up_to = |last: Seq| bytes_up_to(session, place, last);
            share.blocks += 1;
            share.bytes += all;
            share.record_bytes += std::mem::take(&mut record_bytes);
            held.sessions += u64::from(!std::mem::replace(&mut is_counted, true));
            if evictable.differs || extent.first <= evictable.after || has_damaged_fork {
                held.blocked += all;
                continue;
            }
            let (leaving, archived) = (up_to(evictable.of(extent)), up_to(evictable.archived));
            let older = leaving.min(up_to(evictable.before_recent));
            for (class, bytes) in [(evictable.idle, older), (RECENT, leaving - older)] {
                if 0 < bytes {
                    *share.leaving.entry(class).or_default() += bytes;
                }
            }
            if has_holes {
                share.hole_bytes += evictable.hole_bytes(session, place);
            }
            held.evictable += leaving;
            if !is_own {
                held.kept += archived - leaving;
                held.unarchived += all - archived;
            }
        }
    }

    /// Looks at some sessions for events in memory. Returns whether those were the last.
    fn look_at_memory(&mut self, parts: &Parts, first: usize, mismatched: &Mismatched) -> bool {
        let (machine, sessions) = (&parts.machine, &parts.machine.sessions);
        let end = sessions.slots().min(first + SLOTS_PER_TURN);
        for slot in (first..end).map(Slot::at) {
            let Some(session) = sessions.living(slot).filter(|it| it.hot_first() <= it.last_seq)
            else {
                continue;
            };
            let Evictable { after, last, .. } =
                Evictable::new(machine, slot, self.rule, mismatched);
            self.has_unflushed |= after < session.hot_first() && session.hot_first() <= last;
            let has_blocks = session.extents.iter().any(|extent| extent.archive().is_none());
            self.only_in_memory +=
                u64::from(!has_blocks && !is_reserved(sessions.id(slot).as_str()));
        }
        self.next_slot = Some(end);
        end == sessions.slots()
    }

    /// Reports why the bytes of the chunks are on the disk.
    fn end(&self, parts: &mut Parts, shares: &Shares, choice: Choice) -> Choice {
        let mut all = ChunkBytes { sessions: self.only_in_memory, ..ChunkBytes::default() };
        let unvisited: BTreeSet<&u64> = self.unvisited.iter().collect();
        for (chunk, meta) in parts.files.chunks.iter() {
            let (bytes, none) =
                (meta.live_bytes(), ChunkBytes { sessions: 1, ..Default::default() });
            let held = match shares.by_chunk.get(&chunk) {
                Some(surveyed) => surveyed.held,
                // It has ended early, since eviction makes progress.
                None if unvisited.contains(&chunk) => ChunkBytes { evictable: bytes, ..none },
                None if chunk < self.first_new => ChunkBytes { blocked: bytes, ..none },
                None => ChunkBytes { unarchived: bytes, ..none },
            };
            all.evictable += held.evictable;
            all.unarchived += held.unarchived;
            all.kept += held.kept;
            all.blocked += held.blocked;
            all.sessions += held.sessions;
        }
        parts.files.chunks.held = all;
        choice
    }
}

/// Grows by one each time that the mean size of a chunk's blocks doubles.
fn block_class(parts: &Parts, chunk: u64) -> Option<u32> {
    let meta = parts.files.chunks.get(chunk)?;
    meta.live_bytes().checked_div(meta.directory.entries)?.checked_ilog2()
}
