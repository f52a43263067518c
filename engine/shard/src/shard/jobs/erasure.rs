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
//!    the deletions. On a full disk it records that they are committed, if its log has room.
//! 3. The log moves on to new segments. Once a checkpoint covers the old ones, they are removed and
//!    not recycled, and so is the checkpoint before.
//! 4. The entries leave the memory of the Raft nodes, and the archiver of this node forgets the
//!    sessions whose deletions wait for it.
//!
//! A pass also covers pending [redactions](crate::state::redaction). It first [rewrites](rewriting)
//! the blocks with their text. The steps above then erase the old blocks, entries and checkpoints.
//!
//! If a chunk cannot be erased, the pass still erases all other files, but reports nothing. A
//! damaged chunk is marked for replacement. The next pass covers the same deletions again. So does
//! the pass that replaces one which finds no room in step 3.
//!
//! Otherwise the node reports to the leader of each group, which empties the archives.

mod records;
mod rewriting;
mod selection;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;

use model::ending::NumberedLife;
use model::ids::{GroupId, Now, Seq, SessionId};
use raft::{Index, Role};

use self::records::RecordErasure;
use self::rewriting::Redacted;
use self::selection::{IDS_PER_RECORD, Selection};
use super::{Job, Notice};
use crate::effect::{BatchNumber, EraseBlocks, EraseError, FileName, Forget, SegmentNumber};
use crate::files::file_set::Barrier;
use crate::files::file_set::locks::{Lock, Token};
use crate::shard::Shard;
use crate::shard::disk::archiver::{ARCHIVER_REQUESTS, request_forget};
use crate::state::machine::Machine;
use crate::state::session::Extent;
use crate::state::sessions::Slot;
use crate::wal::RecordKind;

/// Monotonic microseconds between checks of a pass that waits for room.
const CHECK_MICROS: u64 = 1_000_000;
/// The pause between passes while the disk is full.
const FULL_PAUSE_MICROS: u64 = 5_000_000;
/// The least time for which a pass waits for an eviction, which may wait long for the archive.
const EVICTION_WAIT_MICROS: u64 = 3_000_000;

#[derive(Debug, Default)]
pub(crate) struct Erasure {
    pass: Option<Pass>,
    /// What the next pass covers, until it begins.
    selection: Option<Selection>,
    /// When the next pass may begin, and when the running one is checked next.
    rests_until: u64,
    check_at: u64,
    /// Whether a pass has found nothing to cover since the last tick. That search visits all groups
    /// with pending deletions.
    has_none_due: bool,
    /// Why a chunk could not be erased, until a pass succeeds.
    chunk_error: Option<String>,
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
    /// The living sessions among them that have redacted text.
    redacted: Vec<Redacted>,
    /// Sessions and text that the archiver has yet to forget.
    to_forget: Vec<(NumberedLife, Forget)>,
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
    /// From when on it cuts an eviction short that it waits for, in monotonic microseconds.
    waits_until: u64,
    /// Whether it has taken as many sessions as a pass may.
    is_capped: bool,
    /// Whether a chunk may still hold events of the sessions.
    is_incomplete: bool,
    /// The newest reason for that, until it is reported.
    error: Option<String>,
    records: RecordErasure,
    step: Step,
    /// Held during [`Step::Records`].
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
    Memory,
    /// The removal of an old file may still wait for the disk, behind a new segment.
    Removals,
    /// The archiver forgets the sessions.
    Archiver,
}

impl Job for Erasure {
    /// Continues the pass, or begins one.
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        free_deleted(shard);
        let Some(pass) = &mut self.pass else {
            if self.selection.is_some() || self.is_due(shard, now) {
                self.select(shard, now);
            }
            return;
        };
        let is_over = pass.work(shard, now);
        self.chunk_error = pass.error.take().or(self.chunk_error.take());
        if is_over {
            self.end_pass(shard, now);
        }
    }

    fn tick(&mut self, shard: &mut Shard, now: Now) {
        self.has_none_due = false;
        if self.check_at <= now.monotonic {
            self.check_at = now.monotonic + CHECK_MICROS;
            self.restart_pass_without_room(shard);
        }
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, now: Now) -> Option<Notice> {
        let Some(pass) = &mut self.pass else { return Some(notice) };
        match notice {
            Notice::BlocksErased(file, erased) => pass.blocks_erased(shard, file, erased),
            Notice::RemovalsDone => {
                assert_eq!(pass.step, Step::Removals, "the pass waits for them");
                pass.step = Step::Archiver;
            }
            Notice::ArchiveForgot { number, is_done } if pass.asked.remove(&number) => {
                if !is_done {
                    // The next pass asks again.
                    self.take_pass(shard);
                    self.rests_until = now.monotonic + shard.options.erase_pause_micros;
                }
            }
            _ => return Some(notice),
        }
        shard.turn.more_work = true;
        None
    }

    fn obstacle(&self, shard: &Shard) -> Option<String> {
        let damage = shard.pages.damage.filter(|_| shard.machine.lacks_pinned());
        damage.map(|it| it.to_string()).or_else(|| self.chunk_error.clone())
    }
}

impl Erasure {
    fn is_due(&self, shard: &Shard, now: Now) -> bool {
        let Machine { deletions, pending_texts, leftovers, unerased, .. } = &shard.machine;
        let has_pending = deletions.has_pending() || !pending_texts.is_empty();
        if !(has_pending || leftovers.are_due() || !unerased.is_empty()) || self.has_none_due {
            return false;
        }
        let pause = shard.options.erase_pause_micros.saturating_sub(FULL_PAUSE_MICROS);
        let is_urgent =
            shard.files.space.no_space() && self.rests_until < now.monotonic.saturating_add(pause);
        (self.rests_until <= now.monotonic || is_urgent) && is_state_logged(shard)
    }

    fn select(&mut self, shard: &mut Shard, now: Now) {
        self.selection.get_or_insert_with(|| Selection::new(&mut shard.machine)).work(shard);
        if let Some(selection) =
            self.selection.take_if(|it| it.is_complete() && is_state_logged(shard))
        {
            self.begin_pass(shard, selection, now);
        }
    }

    fn begin_pass(&mut self, shard: &mut Shard, mut selection: Selection, now: Now) {
        // A group dropped since its slice has lost the texts that the archiver must forget.
        selection
            .up_to
            .retain(|group, _| !shard.groups[shard.slot_of(*group)].replica.is_dropped());
        let (mut texts, room) = (selection.collect_texts(&shard.machine), selection.room);
        let mut completed = shard.machine.unerased.begin_pass(room);
        let is_capped = completed.len() == room;
        // An id that memory lacks may have a session, whose blocks must stay.
        completed.retain(|id| !shard.machine.residency.unread_unerased.contains(id));
        for slot in completed.iter().filter_map(|id| shard.machine.sessions.find(id.as_str())) {
            let session = shard.machine.sessions.get(slot);
            let released = session.released(Seq(1), session.last_seq);
            texts.extend((!released.is_empty()).then_some((slot, released)));
        }
        if selection.is_partial {
            texts.clear();
        }
        let redacted = texts.into_iter().map(|(slot, ranges)| {
            let (id, born) =
                (shard.machine.sessions.id(slot), shard.machine.sessions.get(slot).born);
            Redacted {
                id: id.clone(),
                slot,
                born,
                ranges,
                shares_id: selection.sessions.contains(id),
            }
        });
        let redacted: Vec<Redacted> = redacted.collect();
        // The group that a session would belong to now may not exist here.
        let hash_slots = completed.iter().map(|id| shard.options.placement.hash_slot(id.as_str()));
        let homes: BTreeSet<_> = hash_slots.map(|it| shard.machine.divisions.nearest(it)).collect();
        selection.add(shard, redacted.iter().map(|it| it.id.clone()).chain(completed));
        let Selection { up_to, sessions, to_forget, is_partial, .. } = selection;
        if sessions.is_empty() && !shard.machine.leftovers.are_due() {
            (self.has_none_due, shard.machine.residency.holds.erased) = (true, None);
            return;
        }
        shard.machine.leftovers.begin_pass();
        // The entries of a parent hold events of its children.
        let applied =
            shard.groups.iter().filter(|it| it.replica.is_dropped() || homes.contains(&it.id));
        let applied = applied.map(|group| (group.id, group.applied().1));
        let in_memory: Vec<_> = applied.chain(up_to.clone()).collect();
        let wait = shard.options.erase_pause_micros.max(EVICTION_WAIT_MICROS);
        self.pass = Some(Pass {
            up_to,
            in_memory,
            sessions,
            step: if redacted.is_empty() { Step::Chunks(0) } else { Step::Flush(0) },
            redacted,
            to_forget,
            asked: BTreeSet::new(),
            batch: shard.wal.newest_batch(),
            files: shard.files.next_number(),
            living: None,
            checkpoint: shard.files.barrier(),
            commits: None,
            waits_until: now.monotonic.saturating_add(wait),
            is_capped,
            is_incomplete: is_partial,
            error: None,
            records: RecordErasure::default(),
            lock: None,
        });
        shard.turn.more_work = true;
    }

    /// Takes the pass, and releases what it holds.
    fn take_pass(&mut self, shard: &mut Shard) -> Pass {
        (shard.machine.residency.holds.erased, shard.recycling.must_go) = (None, None);
        self.pass.take().expect("a pass is running")
    }

    fn end_pass(&mut self, shard: &mut Shard, now: Now) {
        let pass = self.take_pass(shard);
        // Deletions that found no room in this pass have waited already.
        if pass.is_incomplete || !pass.is_capped {
            self.rests_until = now.monotonic + shard.options.erase_pause_micros;
        }
        if pass.is_incomplete {
            return;
        }
        self.chunk_error = None;
        if shard.machine.unerased.end_pass(pass.up_to) {
            // A checkpoint without them spares the next start another pass.
            shard.files.request_checkpoint();
        }
        shard.machine.leftovers.end_pass();
        shard.turn.more_work = true;
        // Leaders are told at once.
        shard.turn.notices.push_back(Notice::ReceiptsDue(0));
    }

    /// Abandons a pass that waits for room, if later deletions could free some. The next pass
    /// covers them all.
    fn restart_pass_without_room(&mut self, shard: &mut Shard) {
        let Some(pass) = &self.pass else { return };
        let has_later = |group: GroupId| {
            let covered = pass.up_to.get(&group).copied();
            let covered = covered.or(shard.machine.unerased.erased_up_to(group));
            let from = covered.unwrap_or(Index(0)).next();
            shard.machine.deletions.pending_of(group, from).next().is_some()
        };
        let waits_for_log = matches!(pass.step, Step::Log(_))
            || (matches!(pass.step, Step::Chunks(_)) && shard.files.space.is_log_full());
        if waits_for_log
            && shard.files.space.is_disk_full()
            && !pass.is_capped
            && (shard.machine.erasing_groups().into_iter().any(has_later)
                || shard.machine.unerased.has_uncovered())
        {
            self.take_pass(shard);
            self.rests_until = 0;
        }
    }
}

impl Pass {
    /// Does a slice of work. Returns whether the pass is over.
    fn work(&mut self, shard: &mut Shard, now: Now) -> bool {
        let before = self.step;
        match self.step {
            Step::Flush(next) => self.flush_text(shard, next),
            Step::Rewrite { next, tried } => self.rewrite_text(shard, next, tried),
            Step::Chunks(next) => self.erase_next_chunk(shard, next),
            Step::Chunk(_) | Step::Removals => {}
            Step::Log(last) => {
                let is_gone = shard.wal.oldest_segment().is_some_and(|oldest| last < oldest);
                if is_gone && !shard.files.has_snapshot_before(self.files) {
                    (self.step, shard.recycling.must_go) = (self.step_after_log(shard), None);
                }
            }
            Step::Records => self.erase_records(shard),
            Step::Memory => {
                while self.in_memory.pop_if(|it| forget_entries(shard, it.0, it.1)).is_some() {}
                if self.in_memory.is_empty() {
                    shard.reads.kept.clear();
                    shard.reads.ahead.clear();
                    shard.pages.clear();
                    shard.files.await_removals();
                    self.step = Step::Removals;
                }
            }
            Step::Archiver => return self.archiver_has_forgotten(shard) && self.free_ids(shard),
        }
        shard.files.locks.set(&mut self.lock, Lock::Values, self.step == Step::Records);
        let waits = matches!(self.step, Step::Rewrite { .. })
            || (matches!(self.step, Step::Chunks(_)) && shard.files.has_open_before(self.files));
        if waits && shard.files.locks.is_held(Lock::Chunks) && self.waits_until <= now.monotonic {
            shard.turn.notices.push_back(Notice::ChunksNeeded);
        }
        shard.turn.more_work |= self.step != before;
        false
    }

    /// Overwrites blocks in the next chunk, if everything that was begun before the pass is
    /// complete.
    fn erase_next_chunk(&mut self, shard: &mut Shard, next: u64) {
        // A full log may need the space that this pass frees. A deletion that it lacks is durable
        // on a quorum of other nodes.
        let is_logged = self.batch <= shard.wal.durable_batch() || shard.files.space.is_log_full();
        if !is_logged || shard.files.has_open_before(self.files) {
            return;
        }
        // On a full disk, the checkpoint that lets retired chunks go may need their room.
        let from = |next| shard.files.first_chunk_from(next).filter(|chunk| *chunk < self.files);
        let chunk = from(next);
        #[cfg(feature = "sabotage")]
        let chunk = chunk.filter(|chunk| {
            let skips = Some(crate::base::sabotage::Sabotage::SkipNewestChunk);
            shard.options.sabotage != skips || from(chunk + 1).is_some()
        });
        let Some(chunk) = chunk else {
            if shard.wal.durable_batch() < self.batch {
                return;
            }
            shard.machine.unerased.end_watch();
            // All batches that may have the events are durable by now. Before, a slow disk could
            // still bring them to a segment that did not exist yet.
            let (last, ops) = shard.wal.renew();
            shard.turn.ops.extend(ops);
            (self.step, shard.recycling.must_go) = (Step::Log(last), Some(last));
            return;
        };
        // After a restart, a deletion that only the log has needs a quorum again. A member of that
        // quorum may first need a snapshot, and with it these blocks.
        // Blocks are found by their ids, so the same holds for a life that has ended since.
        let has_ended = |(id, life): &(SessionId, u64)| {
            self.sessions.contains(id) && life_of(shard, id) != Some(*life)
        };
        let living = self.living.get_or_insert_with(|| lives_since_pass_began(shard));
        if living.iter().any(has_ended) {
            // A follower may apply a deletion or a snapshot before its own log has it.
            if is_state_logged(shard) {
                living.retain(|life| !has_ended(life));
                (self.checkpoint, self.commits) = (shard.files.barrier(), None);
                self.batch = shard.wal.newest_batch();
                shard.turn.more_work = true;
            }
            return;
        }
        let is_final = shard.options.cluster.is_alone() || shard.files.has_passed(self.checkpoint);
        if !is_final && !shard.files.space.is_disk_full() {
            shard.files.require(self.checkpoint);
            return;
        }
        if !is_final {
            let Some(commits) = self.commits else { return self.record_commits(shard) };
            // Only this pass may be able to free the space that a full log needs.
            if shard.wal.durable_batch() < commits && !shard.files.space.is_log_full() {
                return;
            }
        }
        let moved = shard.files.last_moves();
        if shard.files.space.is_disk_full() && !shard.files.has_passed(moved) {
            self.postpone_redactions();
            self.postpone_reused_ids(&shard.machine);
        }
        self.leave_removed(&shard.machine);
        let find = |id: &SessionId| shard.machine.sessions.find(id.as_str());
        let in_use = shard.machine.unerased.in_use().map(|(id, _)| id);
        let found: Vec<Slot> =
            in_use.filter(|id| self.sessions.contains(*id)).filter_map(find).collect();
        debug_assert_eq!(found, Vec::from_iter(self.sessions.iter().filter_map(find)));
        // The durable checkpoint may still refer to blocks that were moved since.
        if !found.is_empty() && !shard.files.require(moved) {
            return;
        }
        let extents = found.iter().flat_map(|slot| &shard.machine.sessions.get(*slot).extents);
        let kept = extents.filter(|extent| extent.chunk == chunk).map(|extent| extent.offset);
        shard.files.erase(EraseBlocks {
            file: FileName::Chunk(chunk),
            sessions: Arc::clone(&self.sessions),
            kept: kept.collect(),
            ranges: shard.machine.leftovers.in_chunk(chunk),
            placement: shard.options.placement,
            values: Vec::new(),
        });
        self.step = Step::Chunk(chunk);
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
    fn record_commits(&mut self, shard: &mut Shard) {
        if !is_state_logged(shard) {
            return;
        }
        let (placement, divisions) = (shard.options.placement, &shard.machine.divisions);
        let hash_slots = self.sessions.iter().map(|id| placement.hash_slot(id.as_str()));
        // A deletion may precede a division.
        let lineage = |it| successors(Some(divisions.nearest(it)), |it| placement.parent(*it));
        for group in hash_slots.flat_map(lineage).collect::<BTreeSet<_>>() {
            let (term, index) = shard.groups[shard.slot_of(group)].applied();
            if index != Index(0) {
                shard.wal.accept(group, RecordKind::Commit { term: term.0, index: index.0 });
            }
        }
        self.commits = Some(shard.wal.newest_batch());
        shard.turn.more_work = true;
    }

    /// Notes that a file holds nothing more of the sessions, or cannot be written.
    fn blocks_erased(
        &mut self,
        shard: &mut Shard,
        file: FileName,
        erased: Result<u64, EraseError>,
    ) {
        shard.files.erased();
        if self.step == Step::Records {
            self.records.is_writing = false;
        } else {
            assert_eq!(self.step, Step::Chunk(file.number()), "one chunk at a time");
            self.step = Step::Chunks(file.number() + 1);
            shard.files.chunks.release(file.number(), *erased.as_ref().unwrap_or(&0));
            let is_damaged = erased.as_ref().is_err_and(|error| error.is_damage);
            shard.files.chunks.to_salvage.extend(is_damaged.then_some(file.number()));
        }
        match erased {
            Ok(bytes) => shard.facts.erased_bytes += bytes,
            Err(error) => self.fail(shard, error.text),
        }
    }

    /// The next pass tries again. Until then the receipts of these deletions name this node.
    fn fail(&mut self, shard: &mut Shard, error: String) {
        shard.facts.erasures_failed += 1;
        (self.error, self.is_incomplete) = (Some(error), true);
    }

    /// Has this node's archiver write nothing more of the sessions, a limited number at a time.
    /// Returns whether that is done for all.
    fn archiver_has_forgotten(&mut self, shard: &mut Shard) -> bool {
        if !shard.options.has_archive {
            return true;
        }
        while self.asked.len() < ARCHIVER_REQUESTS
            && let Some((life, what)) = self.to_forget.pop()
        {
            self.asked.insert(request_forget(&mut shard.reads, life, what, &mut shard.turn.ops));
        }
        self.asked.is_empty()
    }

    /// Frees a slice of its ids. Returns whether those were the last.
    fn free_ids(&mut self, shard: &mut Shard) -> bool {
        (shard.machine.residency.holds.erased, shard.turn.more_work) = (Some(Arc::default()), true);
        let ids = Arc::make_mut(&mut self.sessions);
        (0..shard.slice_records() * IDS_PER_RECORD).any(|_| ids.pop_first().is_none())
    }
}

/// Frees the memory of deleted sessions, once no flush needs their former state.
fn free_deleted(shard: &mut Shard) {
    if shard.files.locks.is_held(Lock::Checkpoint) {
        return;
    }
    for (slot, born) in shard.machine.free_deleted() {
        shard.reads.kept.forget(born);
        shard.tails.forget(slot);
        shard.turn.more_work = true;
    }
}

/// Whether the log has accepted all that the sessions show.
fn is_state_logged(shard: &Shard) -> bool {
    // A group that has just installed a snapshot has yet to give that to the log. While a
    // snapshot replaces sessions, earlier redactions may follow later ones.
    shard.wal.has_begun()
        && shard.active_groups.awake.is_empty()
        && !shard.files.locks.are_sessions_mixed()
}

fn life_of(shard: &Shard, id: &SessionId) -> Option<u64> {
    let sessions = &shard.machine.sessions;
    sessions.find(id.as_str()).map(|slot| sessions.get(slot).life)
}

/// The first and the present life of each id of the pass. A checkpoint that follows the end of
/// the first also has the ends of the lives in between.
fn lives_since_pass_began(shard: &Shard) -> Vec<(SessionId, u64)> {
    let lives = shard.machine.unerased.in_use().flat_map(|(id, first)| {
        let present = life_of(shard, id).filter(|life| *life != first);
        [first].into_iter().chain(present).map(|life| (id.clone(), life))
    });
    lives.collect()
}

/// Drops entries of a group from memory. Returns whether that is done: a follower that answers
/// may still need them. One that is down gets a snapshot.
fn forget_entries(shard: &mut Shard, group: GroupId, up_to: Index) -> bool {
    // The entries before a division are those of the parent.
    let placement = shard.options.placement;
    if let Some(parent) = placement.parent(group).filter(|it| shard.machine.divisions.exists(*it)) {
        let made_by =
            shard.machine.divisions.lineage(group)[usize::from(placement.made_by(group)) - 1];
        let applied = shard.groups[shard.slot_of(parent)].applied().1;
        if !forget_entries(shard, parent, up_to.min(made_by.1).min(applied)) {
            return false;
        }
    }
    let slot = shard.slot_of(group);
    let is_passed = shard.exports.passed(slot).is_none_or(|passed| up_to <= passed);
    let group = &mut shard.groups[slot];
    let leads = group.node.status().role == Role::Leader;
    let is_needed = leads && group.node.progress().any(|peer| peer.active && peer.matched < up_to);
    if !is_passed || is_needed {
        return false;
    }
    group.drop_kept(|index, _| index <= up_to);
    true
}
