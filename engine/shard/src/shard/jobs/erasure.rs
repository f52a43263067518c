//! Erases what is left of deleted sessions and of redacted events.
//!
//! Each node makes passes over its own files. A pass covers the deletions of a
//! [selection], those that [others have completed](crate::state::ending::unerased), and the
//! [leftovers](crate::state::ending::leftovers) of groups that have left the node:
//!
//! 1. It waits until the log has them durably or is full, and until all files that were begun
//!    before are complete: a flush, an eviction, a repair or a snapshot may still have brought
//!    events of those sessions to the disk.
//! 2. Their blocks in chunks are overwritten, whose directories name the session of each block.
//!    This needs no free space, and frees some. A node of a cluster first writes a checkpoint with
//!    the deletions. On a full disk it records that they are committed, if its log has room. The
//!    pass skips a chunk whose [filter](crate::effect::SessionFilter) has none of the ids.
//! 3. The log moves on to new segments. Once a checkpoint covers the old ones, they are removed and
//!    not recycled, and so is the checkpoint before.
//! 4. The entries leave the memory of the Raft nodes, or are [held](held_entries) for a member. The
//!    archiver of this node forgets the sessions whose deletions wait for it.
//!
//! A pass also covers pending [redactions](crate::state::redaction). It first [rewrites](rewriting)
//! the blocks with their text. The steps above then erase the old blocks, entries and checkpoints.
//!
//! A leader leaves a group out of one pass if a member [has just gone down](absences).
//!
//! If a chunk cannot be erased, the pass still erases all other files, but reports nothing. A
//! damaged chunk is marked for replacement. The next pass covers the same deletions again. So does
//! the pass that replaces one which finds no room in step 3.
//!
//! Otherwise the node reports to the leader of each group, which empties the archives.
//!
//! If a full log has no room for the commit record of step 2, the blocks are overwritten without
//! it. After a restart, that node cannot send the group's snapshot until the group has a quorum
//! without the receiver.
//!
//! A pass waits for a running eviction, and ends it early after one pause between passes. All
//! receipts of the shard wait while a block around redacted text cannot be rewritten, because the
//! disk is full or no intact copy exists.

mod absences;
mod held_entries;
mod records;
mod rewriting;
mod selection;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::iter::successors;
use std::ops::ControlFlow;
use std::sync::Arc;

use model::ending::NumberedLife;
use model::ids::{Duration, GroupId, Instant, Now, Seq, SessionId};
use raft::{EntryId, Index, NodeId};

use self::absences::Absences;
use self::held_entries::HeldEntries;
use self::records::RecordErasure;
use self::rewriting::Redacted;
use self::selection::{IDS_PER_RECORD, Selection};
use super::{Next, Notice, Offered};
use crate::effect::{
    BatchNumber, DiskOp, EraseBlocks, EraseError, EraseStep, Erased, Facts, FileName, SegmentNumber,
};
use crate::files::block_reads::Reads;
use crate::files::file_set::locks::{Lock, Token};
use crate::files::file_set::{Barrier, FileSet};
use crate::readers::tails::Tails;
use crate::shard::disk::archiver::{ARCHIVER_REQUESTS, request_erase_step};
use crate::shard::groups::group::{Group, Groups};
use crate::shard::peers::neighbours::Neighbours;
use crate::shard::peers::snapshot_export::Exports;
use crate::shard::{GroupSlot, Options};
use crate::state::machine::Machine;
use crate::state::residency::holds::{HoldReason, HoldToken};
use crate::state::session::Extent;
use crate::state::sessions::Slot;
use crate::tables::cache::PageCache;
use crate::wal::{RecordKind, Wal};

/// The time between checks of a pass that waits for room.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The pause between passes while the disk is full.
const FULL_PAUSE: Duration = Duration::from_secs(5);
/// The least time for which a pass waits for an eviction, which may wait long for the archive.
const EVICTION_WAIT: Duration = Duration::from_secs(3);
/// A filter errs once in 1,000 probes, so more ids would match most chunks anyway.
const FILTERED_IDS_MAX: usize = 2_048;

#[derive(Debug, Default)]
pub(crate) struct Erasure {
    state: State,
    absences: Absences,
    held: HeldEntries,
    /// When the next pass may begin, and when the running one is checked next.
    rests_until: Instant,
    check_at: Instant,
    /// Why a chunk could not be erased, until a pass succeeds.
    chunk_error: Option<String>,
}

#[derive(Debug, Default)]
enum State {
    #[default]
    Resting,
    /// A selection has found nothing since the last tick. That search visits all groups with
    /// pending deletions.
    NoneDue,
    Selecting(Selection),
    Passing(Box<Pass>),
}

/// A pass over the files of this shard.
#[derive(Debug)]
struct Pass {
    /// The last deletion or redaction of each group that it covers.
    up_to: BTreeMap<GroupId, Index>,
    /// The entries that have yet to leave memory: those of `up_to`, and all of each group that was
    /// dropped, or had a session whose deletion others have completed.
    in_memory: Vec<(GroupId, Index)>,
    sessions: Arc<BTreeSet<SessionId>>,
    hold: Option<HoldToken>,
    /// The living sessions among them that have redacted text.
    redacted: Vec<Redacted>,
    /// The steps that it has yet to request from the archiver.
    erase_steps: Vec<(NumberedLife, EraseStep)>,
    /// The numbers of requests that it has not answered.
    asked: BTreeSet<u64>,
    /// The batch that makes the deletions durable.
    batch: BatchNumber,
    /// Files with a lower number were begun before the pass.
    files: u64,
    /// The lives of its ids that may have blocks in those files, and are not known to have ended.
    /// `None` until the files are complete.
    living: Option<Vec<(SessionId, u64)>>,
    /// The moment from which on checkpoints have the deletions of all other lives.
    checkpoint: Barrier,
    /// The batch that records those deletions as committed.
    commits: Option<BatchNumber>,
    /// From when on it cuts an eviction short that it waits for.
    waits_until: Instant,
    /// Whether it has taken as many sessions as a pass may.
    is_capped: bool,
    /// Whether a chunk may still hold events of the sessions.
    is_incomplete: bool,
    /// The newest reason for that, until it is reported.
    error: Option<String>,
    records: RecordErasure,
    step: Step,
    /// Held during [`Step::Records`] and [`Step::Table`].
    lock: Option<Token>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Redacted text leaves memory. The sessions before this one have none there.
    Flush(usize),
    /// Blocks with redacted text are replaced; see [`Pass::rewrite_text`].
    Rewrite {
        next: usize,
        tried: Option<Extent>,
    },
    /// Waits for the log and for earlier files. The chunks before this one are done.
    Chunks(u64),
    /// A chunk is being overwritten.
    Chunk(u64),
    /// The log moves on. Segments up to this one may hold the events.
    Log(SegmentNumber),
    /// Earlier versions of the [records] in tables are overwritten.
    Records,
    /// A table is being overwritten.
    Table,
    Memory,
    /// The removal of an old file may still wait for the disk, behind a new segment.
    Removals,
    /// The archiver forgets the sessions.
    Archiver,
    Done,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a mut Groups,
    pub(crate) exports: &'a Exports,
    pub(crate) neighbours: &'a Neighbours,
    pub(crate) machine: &'a mut Machine,
    pub(crate) wal: &'a mut Wal,
    /// The last segment that the log must remove.
    pub(crate) must_go: &'a mut Option<SegmentNumber>,
    pub(crate) files: &'a mut FileSet,
    pub(crate) reads: &'a mut Reads,
    pub(crate) tails: &'a mut Tails,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) facts: &'a mut Facts,
    pub(crate) ops: &'a mut Vec<DiskOp>,
    pub(crate) notices: &'a mut VecDeque<Notice>,
    pub(crate) has_awake_groups: bool,
    pub(crate) slice_records: usize,
    /// The snapshots that the scheduler must end, since nodes that are no members fetch them.
    pub(crate) outdated_exports: Vec<(GroupSlot, NodeId)>,
}

impl Parts<'_> {
    fn group(&self, id: GroupId) -> &Group {
        &self.groups[self.options.slot_of(id)]
    }
}

impl Erasure {
    #[inline]
    pub(crate) fn has_work(&self, machine: &Machine, files: &FileSet, now: Now) -> bool {
        let Machine { deletions, pending_texts, leftovers, unerased, .. } = machine;
        let has_pending = deletions.has_pending() || !pending_texts.is_empty();
        match self.state {
            State::Resting => {
                (has_pending || leftovers.are_due() || !unerased.is_empty())
                    && (self.rests_until <= now.monotonic || files.space.no_space())
            }
            State::NoneDue => false,
            State::Selecting(_) | State::Passing(_) => true,
        }
    }

    /// Continues the pass, or begins one.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        let State::Passing(pass) = &mut self.state else { return self.select(parts, now) };
        let next = pass.work(parts, (&self.absences, &mut self.held), now);
        self.chunk_error = pass.error.take().or(self.chunk_error.take());
        if pass.step == Step::Done {
            self.end_pass(parts, now);
        }
        next
    }

    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        if matches!(self.state, State::NoneDue) {
            self.state = State::Resting;
        }
        self.held.release(parts, now);
        if self.check_at <= now.monotonic {
            self.check_at = now.monotonic + CHECK_INTERVAL;
            self.restart_pass_without_room(parts);
        }
        Next::Idle
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        let State::Passing(pass) = &mut self.state else { return ControlFlow::Continue(notice) };
        match notice {
            Notice::BlocksErased(file, erased) => pass.blocks_erased(parts, file, erased),
            Notice::RemovalsDone => {
                assert_eq!(pass.step, Step::Removals, "the pass waits for them");
                pass.step = Step::Archiver;
            }
            Notice::ArchiveErased { number, is_done } if pass.asked.remove(&number) => {
                if !is_done {
                    // The next pass asks again.
                    self.take_pass(parts);
                    self.rests_until = now.monotonic + parts.options.erase_pause;
                }
            }
            _ => return ControlFlow::Continue(notice),
        }
        ControlFlow::Break(Next::Again)
    }

    pub(crate) fn obstacle(&self, machine: &Machine, pages: &PageCache) -> Option<String> {
        let damage = pages.damage.filter(|_| machine.lacks_pinned());
        damage.map(|it| it.to_string()).or_else(|| self.chunk_error.clone())
    }

    fn is_due(&self, parts: &Parts, now: Now) -> bool {
        let pause = parts.options.erase_pause.saturating_sub(FULL_PAUSE);
        let is_urgent =
            parts.files.space.no_space() && self.rests_until < now.monotonic.saturating_add(pause);
        (self.rests_until <= now.monotonic || is_urgent) && is_state_logged(parts)
    }

    fn select(&mut self, parts: &mut Parts, now: Now) -> Next {
        if matches!(self.state, State::Resting) && self.is_due(parts, now) {
            let mut groups = parts.machine.erasing_groups();
            self.absences.retain(&groups);
            groups.retain(|group| !self.absences.postpone(parts, *group, now));
            self.state = State::Selecting(Selection::new(parts.machine, groups));
        }
        let State::Selecting(selection) = &mut self.state else { return Next::Idle };
        let next = selection.work(parts);
        if !(selection.is_complete() && is_state_logged(parts)) {
            return next;
        }
        let selection = std::mem::take(selection);
        self.begin_pass(parts, selection, now)
    }

    fn begin_pass(&mut self, parts: &mut Parts, mut selection: Selection, now: Now) -> Next {
        // A group dropped since its slice has lost the texts that the archiver must forget.
        selection.up_to.retain(|group, _| !parts.group(*group).replica.is_dropped());
        let (mut texts, room) = (selection.collect_texts(parts.machine), selection.room);
        let mut completed = parts.machine.unerased.begin_pass(room);
        let is_capped = completed.len() == room;
        // An id that memory lacks may have a session, whose blocks must stay.
        completed.retain(|id| !parts.machine.residency.unread_unerased.contains(id));
        for slot in completed.iter().filter_map(|id| parts.machine.sessions.find(id.as_str())) {
            let session = parts.machine.sessions.get(slot);
            let released = session.released(Seq(1), session.last_seq);
            texts.extend((!released.is_empty()).then_some((slot, released)));
        }
        if selection.is_partial {
            texts.clear();
        }
        let redacted = texts.into_iter().map(|(slot, ranges)| {
            let id = parts.machine.sessions.id(slot).clone();
            let born = parts.machine.sessions.get(slot).born;
            Redacted { shares_id: selection.sessions.contains(&id), id, slot, born, ranges }
        });
        let redacted: Vec<Redacted> = redacted.collect();
        // The group that a session would belong to now may not exist here.
        let hash_slots = completed.iter().map(|id| parts.options.placement.hash_slot(id.as_str()));
        let homes: BTreeSet<_> = hash_slots.map(|it| parts.machine.splits.nearest(it)).collect();
        selection.add(parts, redacted.iter().map(|it| it.id.clone()).chain(completed));
        let Selection { up_to, sessions, hold, erase_steps, is_partial, .. } = selection;
        if sessions.is_empty() && !parts.machine.leftovers.are_due() {
            self.state = State::NoneDue;
            parts.machine.residency.holds.release(hold);
            return Next::Idle;
        }
        parts.machine.leftovers.begin_pass();
        // The entries of a parent hold events of its children.
        let applied =
            parts.groups.iter().filter(|it| it.replica.is_dropped() || homes.contains(&it.id));
        let applied = applied.map(|group| (group.id, group.applied().index));
        let in_memory: Vec<_> = applied.chain(up_to.clone()).collect();
        let wait = parts.options.erase_pause.max(EVICTION_WAIT);
        self.state = State::Passing(Box::new(Pass {
            up_to,
            in_memory,
            sessions,
            hold,
            step: if redacted.is_empty() { Step::Chunks(0) } else { Step::Flush(0) },
            redacted,
            erase_steps,
            asked: BTreeSet::new(),
            batch: parts.wal.newest_batch(),
            files: parts.files.next_number(),
            living: None,
            checkpoint: parts.files.barrier(),
            commits: None,
            waits_until: now.monotonic.saturating_add(wait),
            is_capped,
            is_incomplete: is_partial,
            error: None,
            records: RecordErasure::default(),
            lock: None,
        }));
        Next::Again
    }

    /// Takes the pass, and releases what it holds.
    fn take_pass(&mut self, parts: &mut Parts) -> Pass {
        *parts.must_go = None;
        let State::Passing(mut pass) = std::mem::take(&mut self.state) else {
            unreachable!("a pass is running")
        };
        assert!(pass.lock.is_none(), "a pass leaves the tables before it ends");
        parts.machine.residency.holds.release(pass.hold.take());
        *pass
    }

    fn end_pass(&mut self, parts: &mut Parts, now: Now) {
        let pass = self.take_pass(parts);
        // Deletions that found no room in this pass have waited already.
        if pass.is_incomplete || !pass.is_capped {
            self.rests_until = now.monotonic + parts.options.erase_pause;
        }
        if pass.is_incomplete {
            return;
        }
        self.chunk_error = None;
        self.absences.end_pass(&pass.up_to);
        if parts.machine.unerased.end_pass(&pass.up_to) {
            // A checkpoint without them spares the next start another pass.
            parts.files.request_checkpoint();
        }
        pass.up_to.into_iter().for_each(|(group, index)| self.held.report(parts, group, index));
        parts.machine.leftovers.end_pass();
        // Leaders are told at once.
        parts.notices.push_back(Notice::ReceiptsDue(Instant::ZERO));
    }

    /// Abandons a pass that waits for room, if later deletions could free some. The next pass
    /// covers them all.
    fn restart_pass_without_room(&mut self, parts: &mut Parts) {
        let State::Passing(pass) = &self.state else { return };
        let has_later = |group: GroupId| {
            let covered = pass.up_to.get(&group).copied();
            let covered = covered.or(parts.machine.unerased.covered_up_to(group));
            let from = covered.unwrap_or(Index(0)).next();
            parts.machine.deletions.pending_of(group, from).next().is_some()
        };
        let waits_for_log = matches!(pass.step, Step::Log(_))
            || (matches!(pass.step, Step::Chunks(_)) && parts.files.space.is_log_full());
        if waits_for_log
            && parts.files.space.is_disk_full()
            && !pass.is_capped
            && (parts.machine.erasing_groups().into_iter().any(has_later)
                || parts.machine.unerased.has_uncovered())
        {
            self.take_pass(parts);
            self.rests_until = Instant::ZERO;
        }
    }
}

impl Pass {
    /// Does a slice of work.
    fn work(
        &mut self,
        parts: &mut Parts,
        (absences, held): (&Absences, &mut HeldEntries),
        now: Now,
    ) -> Next {
        let before = self.step;
        let mut next = Next::Idle;
        match self.step {
            Step::Flush(place) => self.flush_text(parts, place),
            Step::Rewrite { next: place, tried } => self.rewrite_text(parts, place, tried),
            Step::Chunks(first) => next = self.erase_next_chunk(parts, first),
            Step::Chunk(_) | Step::Table | Step::Removals | Step::Done => {}
            Step::Log(last) => {
                let is_gone = parts.wal.oldest_segment().is_some_and(|oldest| last < oldest);
                if is_gone && !parts.files.has_snapshot_before(self.files) {
                    self.step = self.step_after_log(parts);
                    *parts.must_go = None;
                }
            }
            Step::Records => next = self.erase_records(parts),
            #[cfg(feature = "sabotage")]
            Step::Memory if self.awaits_lagging_follower(parts) => {}
            Step::Memory => {
                for entries in self.in_memory.drain(..) {
                    held.add(parts, entries, absences.deadline(entries.0), now);
                }
                parts.reads.kept.clear();
                parts.tails.drop_blocks();
                parts.reads.ahead.clear();
                parts.pages.clear();
                parts.files.await_removals();
                self.step = Step::Removals;
            }
            Step::Archiver => next = self.finish(parts),
        }
        let erases_values = matches!(self.step, Step::Records | Step::Table);
        parts.files.locks.set(&mut self.lock, Lock::Values, erases_values);
        let waits = matches!(self.step, Step::Rewrite { .. })
            || (matches!(self.step, Step::Chunks(_)) && parts.files.has_open_before(self.files));
        if waits && parts.files.locks.is_held(Lock::Chunks) && self.waits_until <= now.monotonic {
            parts.notices.push_back(Notice::ChunksNeeded);
        }
        // The write to a table ends with a notice.
        next | Next::again_if(self.step != before && self.step != Step::Table)
    }

    #[cfg(feature = "sabotage")]
    fn awaits_lagging_follower(&self, parts: &Parts) -> bool {
        let lags = |&(group, index): &(GroupId, Index)| {
            parts.group(group).node.progress().any(|peer| peer.active && peer.matched < index)
        };
        parts.options.sabotage == Some(crate::base::sabotage::Sabotage::AwaitLaggingFollower)
            && self.in_memory.iter().any(lags)
    }

    /// Overwrites blocks in the next chunk, if everything that was begun before the pass is
    /// complete.
    fn erase_next_chunk(&mut self, parts: &mut Parts, next: u64) -> Next {
        // A full log may need the space that this pass frees. A deletion that it lacks is durable
        // on a quorum of other nodes.
        let is_logged = self.batch <= parts.wal.durable_batch() || parts.files.space.is_log_full();
        if !is_logged || parts.files.has_open_before(self.files) || parts.files.is_freeing_blocks()
        {
            return Next::Idle;
        }
        // On a full disk, the checkpoint that lets retired chunks go may need their room.
        let from = |next| parts.files.first_chunk_from(next).filter(|chunk| *chunk < self.files);
        let chunk = from(next);
        #[cfg(feature = "sabotage")]
        let chunk = chunk.filter(|chunk| {
            let skips = Some(crate::base::sabotage::Sabotage::SkipNewestChunk);
            parts.options.sabotage != skips || from(chunk + 1).is_some()
        });
        let Some(chunk) = chunk else {
            if parts.wal.durable_batch() < self.batch {
                return Next::Idle;
            }
            parts.machine.unerased.end_watch();
            // All batches that may have the events are durable by now. Before, a slow disk could
            // still bring them to a segment that did not exist yet.
            let (last, ops) = parts.wal.renew();
            parts.ops.extend(ops);
            self.step = Step::Log(last);
            *parts.must_go = Some(last);
            return Next::Idle;
        };
        // After a restart, a deletion that only the log has needs a quorum again. A member of that
        // quorum may first need a snapshot, and with it these blocks.
        // Blocks are found by their ids, so the same holds for a life that has ended since.
        let has_ended = |(id, life): &(SessionId, u64)| {
            self.sessions.contains(id) && life_of(parts, id) != Some(*life)
        };
        let living = self.living.get_or_insert_with(|| lives_since_pass_began(parts));
        if living.iter().any(has_ended) {
            // A follower may apply a deletion or a snapshot before its own log has it.
            if is_state_logged(parts) {
                living.retain(|life| !has_ended(life));
                self.checkpoint = parts.files.barrier();
                self.commits = None;
                self.batch = parts.wal.newest_batch();
                return Next::Again;
            }
            return Next::Idle;
        }
        let is_final = parts.options.cluster.is_alone() || parts.files.has_passed(self.checkpoint);
        if !is_final && !parts.files.space.is_disk_full() {
            parts.files.require(self.checkpoint);
            return Next::Idle;
        }
        if !is_final {
            let Some(commits) = self.commits else { return self.record_commits(parts) };
            // Only this pass may be able to free the space that a full log needs.
            if parts.wal.durable_batch() < commits && !parts.files.space.is_log_full() {
                return Next::Idle;
            }
        }
        self.erase_chunk(parts, chunk);
        Next::Idle
    }

    /// Overwrites the blocks of the pass's ids in a chunk, except those that sessions refer to.
    fn erase_chunk(&mut self, parts: &mut Parts, chunk: u64) {
        let is_recorded = parts.files.has_passed(self.checkpoint) || self.commits.is_some();
        assert!(is_recorded || parts.options.cluster.is_alone(), "the deletions need no quorum");
        let held = parts.machine.residency.holds.get(HoldReason::Erasure).map(|ids| ids.len());
        assert!(Some(self.sessions.len()) <= held, "memory has each session whose blocks stay");
        let moved = parts.files.last_moves();
        if parts.files.space.is_disk_full() && !parts.files.has_passed(moved) {
            self.postpone_redactions();
            self.postpone_reused_ids(parts.machine);
        }
        self.leave_removed(parts.machine);
        let find = |id: &SessionId| parts.machine.sessions.find(id.as_str());
        let in_use = parts.machine.unerased.in_use().map(|(id, _)| id);
        let found: Vec<Slot> =
            in_use.filter(|id| self.sessions.contains(*id)).filter_map(find).collect();
        debug_assert_eq!(found, Vec::from_iter(self.sessions.iter().filter_map(find)));
        // The durable checkpoint may still refer to blocks that were moved since.
        if !found.is_empty() && !parts.files.require(moved) {
            return;
        }
        let ranges = parts.machine.leftovers.in_chunk(chunk);
        // A filter knows ids, and leftovers are ranges of hashes.
        if ranges.is_empty() && !self.may_have_blocks_in(parts, chunk) {
            self.step = Step::Chunks(chunk + 1);
            return;
        }
        let extents = found.iter().flat_map(|slot| &parts.machine.sessions.get(*slot).extents);
        let kept = extents.filter(|extent| extent.chunk == chunk).map(|extent| extent.offset);
        parts.files.erase(EraseBlocks {
            file: FileName::Chunk(chunk),
            sessions: Arc::clone(&self.sessions),
            kept: kept.collect(),
            ranges,
            placement: parts.options.placement,
            values: Vec::new(),
            only_frees: false,
        });
        self.step = Step::Chunk(chunk);
    }

    fn may_have_blocks_in(&self, parts: &Parts, chunk: u64) -> bool {
        let Some(filter) = parts.files.chunks.filter(chunk) else { return true };
        #[cfg(feature = "sabotage")]
        if parts.options.sabotage == Some(crate::base::sabotage::Sabotage::FilterChunksByOneId) {
            return self.sessions.first().is_some_and(|id| filter.may_have(id.as_str()));
        }
        FILTERED_IDS_MAX < self.sessions.len()
            || self.sessions.iter().any(|id| filter.may_have(id.as_str()))
    }

    /// Leaves the ids that have a new session to the next pass. They need a checkpoint, and the
    /// other ids free room for it.
    fn postpone_reused_ids(&mut self, machine: &Machine) {
        for (id, _) in machine.unerased.in_use() {
            if self.sessions.contains(id) && machine.sessions.find(id.as_str()).is_some() {
                self.is_incomplete |= Arc::make_mut(&mut self.sessions).remove(id);
            }
        }
    }

    /// Has a start apply the pass's deletions without a quorum. This takes no new file.
    fn record_commits(&mut self, parts: &mut Parts) -> Next {
        if !is_state_logged(parts) {
            return Next::Idle;
        }
        let (placement, splits) = (parts.options.placement, &parts.machine.splits);
        let hash_slots = self.sessions.iter().map(|id| placement.hash_slot(id.as_str()));
        // A deletion may precede a split.
        let lineage = |it| successors(Some(splits.nearest(it)), |it| placement.parent(*it));
        for group in hash_slots.flat_map(lineage).collect::<BTreeSet<_>>() {
            let EntryId { term, index } = parts.group(group).applied();
            if index != Index(0) {
                parts.wal.accept(group, RecordKind::Commit { term: term.0, index: index.0 });
            }
        }
        self.commits = Some(parts.wal.newest_batch());
        Next::Again
    }

    /// Notes that a file holds nothing more of the sessions, or cannot be written.
    fn blocks_erased(
        &mut self,
        parts: &mut Parts,
        file: FileName,
        erased: Result<Erased, EraseError>,
    ) {
        parts.files.erased();
        if self.step == Step::Table {
            self.step = Step::Records;
        } else {
            assert_eq!(self.step, Step::Chunk(file.number()), "one chunk at a time");
            self.step = Step::Chunks(file.number() + 1);
            parts.files.chunks.release(file.number(), erased.as_ref().map_or(0, |it| it.bytes));
            let is_damaged = erased.as_ref().is_err_and(|error| error.is_damage);
            parts.files.chunks.to_salvage.extend(is_damaged.then_some(file.number()));
        }
        match erased {
            Ok(Erased { bytes, sessions }) => {
                parts.facts.erased_bytes += bytes;
                if let Some(filter) = sessions {
                    parts.files.chunks.set_filter(file.number(), *filter);
                }
            }
            Err(error) => self.fail(parts, error.text),
        }
    }

    /// The next pass tries again. Until then the receipts of these deletions name this node.
    fn fail(&mut self, parts: &mut Parts, error: String) {
        parts.facts.erasures_failed += 1;
        self.error = Some(error);
        self.is_incomplete = true;
    }

    /// Has this node's archiver write nothing more of the sessions, a limited number at a time.
    /// Then frees the pass's ids, a slice at a time.
    fn finish(&mut self, parts: &mut Parts) -> Next {
        while parts.options.has_archive
            && self.asked.len() < ARCHIVER_REQUESTS
            && let Some((life, what)) = self.erase_steps.pop()
        {
            self.asked.insert(request_erase_step(parts.reads, life, what, parts.ops));
        }
        if !self.asked.is_empty() {
            return Next::Idle;
        }
        parts.machine.residency.holds.set(&mut self.hold, HoldReason::Erasure, Arc::default());
        let ids = Arc::make_mut(&mut self.sessions);
        if (0..parts.slice_records * IDS_PER_RECORD).any(|_| ids.pop_first().is_none()) {
            self.step = Step::Done;
        }
        Next::Again
    }
}

/// Whether the log has accepted all that the sessions show.
fn is_state_logged(parts: &Parts) -> bool {
    // A group that has just installed a snapshot has yet to give that to the log. While a
    // snapshot replaces sessions, earlier redactions may follow later ones.
    parts.wal.has_begun() && !parts.has_awake_groups && !parts.files.locks.are_sessions_mixed()
}

fn life_of(parts: &Parts, id: &SessionId) -> Option<u64> {
    let sessions = &parts.machine.sessions;
    sessions.find(id.as_str()).map(|slot| sessions.get(slot).life)
}

/// The first and the present life of each id of the pass. A checkpoint that follows the end of
/// the first also has the ends of the lives in between.
fn lives_since_pass_began(parts: &Parts) -> Vec<(SessionId, u64)> {
    let lives = parts.machine.unerased.in_use().flat_map(|(id, first)| {
        let present = life_of(parts, id).filter(|life| *life != first);
        [first].into_iter().chain(present).map(|life| (id.clone(), life))
    });
    lives.collect()
}
