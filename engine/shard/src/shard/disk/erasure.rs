//! Erases what is left of deleted sessions and of redacted events.
//!
//! Each node makes passes over its own files. A pass covers the deletions that it finds at its
//! beginning, those that [others have completed](crate::state::ending::unerased), and the
//! [leftovers](crate::state::ending::leftovers) of groups that have left the node:
//!
//! 1. It waits until the log has them durably, and until all files that were begun before are
//!    complete: a flush, an eviction, a repair or a snapshot may still have brought events of those
//!    sessions to the disk.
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
//! If a chunk cannot be erased, the pass still erases all other files, but reports nothing. The
//! next pass covers the same deletions again. So does the pass that replaces one which finds no
//! room in step 3.
//!
//! Otherwise the node reports to the leader of each group, which
//! [empties the archives](super::archive_erasure).

mod records;
mod rewriting;

use std::collections::{BTreeMap, BTreeSet};
use std::iter::successors;
use std::sync::Arc;

use model::ending::NumberedLife;
use model::ids::{GroupId, Now, Seq, SessionId};
use model::limits::ERASED_PER_PASS;
use model::redaction::{Ranges, TextStep};
use raft::{Index, NodeId, Role};

use self::records::RecordErasure;
use self::rewriting::Redacted;
use crate::cluster::peer::PeerMessage;
use crate::effect::{
    ArchiveForget, BatchNumber, DiskOp, EraseBlocks, FileName, Forget, SegmentNumber,
};
use crate::shard::Shard;
use crate::state::ending::deletions::Key;
use crate::state::machine::Machine;
use crate::state::session::Extent;
use crate::state::sessions::Slot;
use crate::wal::RecordKind;

/// Monotonic microseconds between checks of what deletions wait for.
const LOOK_MICROS: u64 = 1_000_000;
/// The pause between passes while the disk is full.
const FULL_PAUSE_MICROS: u64 = 5_000_000;
/// The least time for which a pass waits for an eviction, which may wait long for the archive.
const EVICTION_WAIT_MICROS: u64 = 3_000_000;
/// Deletions that are looked at in one turn, to forget the old ones.
const LOOKED_AT_PER_TURN: usize = 1024;
/// Groups that a check visits in one turn. Each may propose to complete some deletions.
const GROUPS_PER_TURN: usize = 2;
/// Sessions that the archiver forgets at the same time for a pass. Its queue also serves reads and
/// uploads.
pub(super) const ARCHIVER_REQUESTS: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Erasure {
    pass: Option<Pass>,
    /// For each group and other member the entry up to which nothing is left there of deleted
    /// sessions.
    reports: BTreeMap<(GroupId, NodeId), Index>,
    /// When the next pass may begin, and when deletions are checked next.
    rests_until: u64,
    look_at: u64,
    /// Whether a pass has found nothing to cover since the last tick. That search visits all groups
    /// with pending deletions.
    has_none_due: bool,
    /// The groups that the present check has yet to visit.
    unchecked: BTreeSet<GroupId>,
    newest: u64,
    /// The last deletion that was checked for its age.
    checked: Option<Key>,
    /// Whether a checkpoint is needed that has the present places of blocks, or lacks the sessions
    /// that a pass has erased.
    pub(crate) needs_flush: bool,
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
    /// A checkpoint with this number or a later one has the deletions of all other lives.
    checkpoint: u64,
    /// The batch that records those deletions as committed.
    commits: Option<BatchNumber>,
    /// From when on it cuts an eviction short that it waits for, in monotonic microseconds.
    waits_until: u64,
    /// Whether a chunk may still hold events of the sessions.
    is_incomplete: bool,
    records: RecordErasure,
    step: Step,
}

/// What a pass takes of the pending deletions and redactions.
#[derive(Debug, Default)]
struct Due {
    up_to: BTreeMap<GroupId, Index>,
    /// The deleted sessions.
    sessions: BTreeSet<SessionId>,
    texts: BTreeMap<Slot, Ranges>,
    to_forget: Vec<(NumberedLife, Forget)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Redacted text leaves memory. The sessions before this one have none there.
    Flush(usize),
    /// Blocks with redacted text are replaced; see [`Shard::rewrite_text`].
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

impl Erasure {
    /// Whether the running pass covers an id.
    pub(crate) fn covers(&self, id: &SessionId) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.sessions.contains(id))
    }

    pub(crate) fn is_checking(&self) -> bool {
        !self.unchecked.is_empty()
    }

    pub(crate) fn erases_records(&self) -> bool {
        self.pass.as_ref().is_some_and(|pass| pass.step == Step::Records)
    }

    /// Whether the log must begin another segment.
    pub(crate) fn wants_segment(&self, current: Option<SegmentNumber>) -> bool {
        self.log_waits_for().is_some_and(|last| current <= Some(last))
    }

    /// Whether a checkpoint is needed so that old segments can go.
    pub(crate) fn wants_checkpoint(&self, current: Option<SegmentNumber>) -> bool {
        self.log_waits_for().is_some_and(|last| Some(last) < current)
    }

    /// The last segment that must go before the pass continues.
    pub(crate) fn log_waits_for(&self) -> Option<SegmentNumber> {
        match self.pass.as_ref()?.step {
            Step::Log(last) => Some(last),
            _ => None,
        }
    }

    /// Brings the next check of the deletions forward.
    pub(super) fn check_by(&mut self, at: u64) {
        self.look_at = self.look_at.min(at);
    }

    /// Takes the report of another member.
    pub(crate) fn reported(&mut self, from: NodeId, group: GroupId, index: Index) {
        let known = self.reports.entry((group, from)).or_insert(index);
        *known = index.max(*known);
    }
}

impl Shard {
    /// Continues the pass, or begins one.
    pub(crate) fn work_on_erasure(&mut self, now: Now) {
        self.free_deleted();
        let Some(mut pass) = self.erasure.pass.take() else { return self.begin_pass(now) };
        let before = pass.step;
        match pass.step {
            Step::Flush(next) => self.flush_text(&mut pass, next),
            Step::Rewrite { next, tried } => self.rewrite_text(&mut pass, next, tried),
            Step::Chunks(next) => self.erase_next_chunk(&mut pass, next, now),
            Step::Chunk(_) | Step::Removals => {}
            Step::Log(last) => {
                let is_new = |oldest| last < oldest;
                let has_file = self.files.snapshots.keys().any(|file| *file < pass.files);
                if self.wal.oldest_segment().is_some_and(is_new) && !has_file {
                    pass.step = self.step_after_log(&mut pass);
                }
            }
            Step::Records => self.erase_records(&mut pass),
            Step::Memory => {
                while pass.in_memory.pop_if(|it| self.forget_entries(it.0, it.1)).is_some() {}
                if pass.in_memory.is_empty() {
                    self.reads.kept.clear();
                    self.reads.ahead.clear();
                    self.pages.clear();
                    self.turn.ops.push(DiskOp::AwaitRemovals);
                    pass.step = Step::Removals;
                }
            }
            Step::Archiver => {
                if self.archiver_has_forgotten(&mut pass) {
                    return self.end_pass(pass, now);
                }
            }
        }
        let waits = match pass.step {
            Step::Rewrite { .. } => true,
            Step::Chunks(_) => self.eviction.unplaced().is_some_and(|file| file < pass.files),
            Step::Flush(_)
            | Step::Chunk(_)
            | Step::Log(_)
            | Step::Records
            | Step::Memory
            | Step::Removals
            | Step::Archiver => false,
        };
        if waits && pass.waits_until <= now.monotonic {
            self.eviction.cut_short();
        }
        self.turn.more_work |= pass.step != before;
        self.erasure.pass = Some(pass);
    }

    fn end_pass(&mut self, pass: Pass, now: Now) {
        // Deletions that found no room in this pass have waited already.
        if pass.is_incomplete || pass.sessions.len() < ERASED_PER_PASS {
            self.erasure.rests_until = now.monotonic + self.options.erase_pause_micros;
        }
        if pass.is_incomplete {
            return;
        }
        self.erasure.chunk_error = None;
        // A checkpoint without them spares the next start another pass.
        self.erasure.needs_flush |= self.machine.unerased.end_pass(pass.up_to);
        self.machine.leftovers.end_pass();
        self.turn.more_work = true;
        // Leaders are told at once.
        self.erasure.look_at = 0;
    }

    /// What keeps this shard from completing deletions until an operator acts.
    pub fn erasure_obstacle(&self) -> Option<String> {
        let archive =
            |archive| format!("archive {archive} has events of them and is not configured");
        let shared = |id| format!("the events that forks share with {id:?} cannot be read");
        (self.erasure.chunk_error.clone())
            .or_else(|| self.absent_archive().map(archive))
            .or_else(|| self.absent_archive_with_text().map(archive))
            .or_else(|| self.unreadable_for_keeper().map(SessionId::as_str).map(shared))
    }

    /// Whether a pass is erasing what groups have left on this node.
    pub(crate) fn erases_leftovers(&self) -> bool {
        self.erasure.pass.is_some() && self.machine.leftovers.are_in_pass()
    }

    /// Frees the memory of deleted sessions, once no flush and no snapshot needs their former
    /// state.
    fn free_deleted(&mut self) {
        if self.flush.is_running() || self.replaces_sessions() {
            return;
        }
        for slot in self.machine.free_deleted() {
            self.reads.kept.clear();
            self.tails.forget(slot);
            self.turn.more_work = true;
        }
    }

    fn begin_pass(&mut self, now: Now) {
        let rests = now.monotonic < self.erasure.rests_until;
        let pause = self.options.erase_pause_micros.saturating_sub(FULL_PAUSE_MICROS);
        let is_urgent =
            self.no_space() && self.erasure.rests_until < now.monotonic.saturating_add(pause);
        let Machine { deletions, pending_texts, leftovers, unerased, .. } = &self.machine;
        let has_pending = deletions.has_pending() || !pending_texts.is_empty();
        let has_work = has_pending || leftovers.are_due() || !unerased.is_empty();
        let waits = self.erasure.has_none_due || (rests && !is_urgent);
        if !has_work || waits || !self.is_state_logged() {
            return;
        }
        let Due { up_to, mut sessions, mut texts, to_forget } = self.due();
        let room = ERASED_PER_PASS.saturating_sub(sessions.len() + texts.len());
        let completed = self.machine.unerased.begin_pass(room);
        for slot in completed.iter().filter_map(|id| self.machine.sessions.find(id.as_str())) {
            let session = self.machine.sessions.get(slot);
            let released = session.released(Seq(1), session.last_seq);
            texts.extend((!released.is_empty()).then_some((slot, released)));
        }
        let redacted = texts.into_iter().map(|(slot, ranges)| {
            let (id, born) = (self.machine.sessions.id(slot), self.machine.sessions.get(slot).born);
            Redacted { id: id.clone(), slot, born, ranges, shares_id: !sessions.insert(id.clone()) }
        });
        let redacted: Vec<Redacted> = redacted.collect();
        // The group that a session would belong to now may not exist here.
        let hash_slots = completed.iter().map(|id| self.options.placement.hash_slot(id.as_str()));
        let homes: BTreeSet<_> = hash_slots.map(|it| self.machine.divisions.nearest(it)).collect();
        sessions.extend(completed);
        if sessions.is_empty() && !self.machine.leftovers.are_due() {
            self.erasure.has_none_due = true;
            return;
        }
        self.machine.leftovers.begin_pass();
        // The entries of a parent hold events of its children.
        let applied = self.groups.iter().filter(|it| it.is_dropped || homes.contains(&it.id));
        let applied = applied.map(|group| (group.id, group.applied().1));
        let in_memory = applied.chain(up_to.clone()).collect();
        let living = sessions.iter().filter_map(|id| Some((id.clone(), self.life_of(id)?)));
        let (in_use, sessions) = (living.collect(), Arc::new(sessions));
        self.machine.unerased.watch(Arc::clone(&sessions), in_use);
        let wait = self.options.erase_pause_micros.max(EVICTION_WAIT_MICROS);
        self.erasure.pass = Some(Pass {
            up_to,
            in_memory,
            sessions,
            step: if redacted.is_empty() { Step::Chunks(0) } else { Step::Flush(0) },
            redacted,
            to_forget,
            asked: BTreeSet::new(),
            batch: self.wal.newest_batch(),
            files: self.flush.next_number(),
            living: None,
            checkpoint: self.flush.next_number(),
            commits: None,
            waits_until: now.monotonic.saturating_add(wait),
            is_incomplete: false,
            records: RecordErasure::default(),
        });
        self.turn.more_work = true;
    }

    /// Whether the log has accepted all that the sessions show.
    fn is_state_logged(&self) -> bool {
        // A group that has just installed a snapshot has yet to give that to the log. While a
        // snapshot replaces sessions, earlier redactions may follow later ones.
        self.wal.has_begun() && self.active_groups.awake.is_empty() && !self.replaces_sessions()
    }

    fn life_of(&self, id: &SessionId) -> Option<u64> {
        let sessions = &self.machine.sessions;
        sessions.find(id.as_str()).map(|slot| sessions.get(slot).life)
    }

    /// The first and the present life of each id of the pass. A checkpoint that follows the end of
    /// the first also has the ends of the lives in between.
    fn lives_since_pass_began(&self) -> Vec<(SessionId, u64)> {
        let lives = self.machine.unerased.in_use().flat_map(|(id, first)| {
            let present = self.life_of(id).filter(|life| *life != first);
            [first].into_iter().chain(present).map(|life| (id.clone(), life))
        });
        lives.collect()
    }

    /// The oldest deletions and redactions that no pass has covered, as many as one pass takes.
    fn due(&self) -> Due {
        let Machine { deletions, pending_texts, sessions, unerased, .. } = &self.machine;
        let mut due = Due::default();
        for group in self.machine.erasing_groups() {
            let from = unerased.erased_up_to(group).unwrap_or(Index(0)).next();
            let room = ERASED_PER_PASS.saturating_sub(due.sessions.len() + due.texts.len());
            let deleted = deletions.pending_of(group, from).take(room).map(|it| it.0);
            let redacted = pending_texts.of(group, from).take(room).map(|it| it.0);
            let indexes: BTreeSet<Index> = deleted.chain(redacted).collect();
            let Some(last) = indexes.into_iter().take(room).next_back() else { continue };
            due.up_to.insert(group, last);
            for (_, key) in deletions.pending_of(group, from).take_while(|it| it.0 <= last) {
                let record = deletions.get(key).expect("what is pending is there");
                due.to_forget.push((record.life(key), Forget::Writes));
                due.sessions.insert(key.1.clone());
            }
            let entries = pending_texts.of(group, from).take_while(|it| it.0 <= last);
            for slot in entries.flat_map(|it| it.1).collect::<BTreeSet<_>>() {
                let session = sessions.get(*slot);
                let life = session.numbered_life(sessions.id(*slot).clone());
                let texts = session.pending_texts().iter();
                let texts = texts.filter(|it| (from..=last).contains(&it.index));
                let redactions: Vec<_> = texts.map(|it| it.redaction).collect();
                due.texts.insert(*slot, redactions.iter().map(|it| (it.from, it.to)).collect());
                due.to_forget.push((life, Forget::Text { redactions, step: TextStep::Writes }));
            }
        }
        due
    }

    /// Whether a file with a lower number is being written, or its sessions lack their extents.
    fn has_unplaced_before(&self, number: u64) -> bool {
        let import = self.imports.unplaced();
        let unplaced = [self.flush.unplaced(), self.eviction.unplaced(), self.repairs.unplaced()];
        unplaced.into_iter().chain([import]).flatten().any(|file| file < number)
    }

    /// Overwrites blocks in the next chunk, if everything that was begun before the pass is
    /// complete.
    fn erase_next_chunk(&mut self, pass: &mut Pass, next: u64, now: Now) {
        if self.wal.durable_batch() < pass.batch || self.has_unplaced_before(pass.files) {
            return;
        }
        let earlier = |chunk: &u64| *chunk < pass.files;
        #[cfg(feature = "sabotage")]
        let next = match self.options.sabotage
            == Some(crate::base::sabotage::Sabotage::SkipNewestChunk)
        {
            true if self.flush.chunks().filter(|it| earlier(it) && next <= *it).count() == 1 => {
                pass.files
            }
            _ => next,
        };
        let Some(chunk) = self.flush.chunks().filter(earlier).find(|chunk| next <= *chunk) else {
            let chunks = self.flush.chunks().filter(earlier).collect();
            self.look_for_unused(chunks, now);
            self.machine.unerased.end_watch();
            // All batches that may have the events are durable by now. Before, a slow disk could
            // still bring them to a segment that did not exist yet.
            let (last, ops) = self.wal.renew();
            self.turn.ops.extend(ops);
            pass.step = Step::Log(last);
            return;
        };
        // After a restart, a deletion that only the log has needs a quorum again. A member of that
        // quorum may first need a snapshot, and with it these blocks.
        // Blocks are found by their ids, so the same holds for a life that has ended since.
        let has_ended = |(id, life): &(SessionId, u64)| {
            pass.sessions.contains(id) && self.life_of(id) != Some(*life)
        };
        let living = pass.living.get_or_insert_with(|| self.lives_since_pass_began());
        if living.iter().any(has_ended) {
            // A follower may apply a deletion or a snapshot before its own log has it.
            if self.is_state_logged() {
                living.retain(|life| !has_ended(life));
                (pass.checkpoint, pass.commits) = (self.flush.next_number(), None);
                pass.batch = self.wal.newest_batch();
                self.turn.more_work = true;
            }
            return;
        }
        let is_final = self.options.cluster.is_alone() || self.flush.has_published(pass.checkpoint);
        if !is_final && !self.is_disk_full() {
            self.erasure.needs_flush = !self.flush.is_running();
            return;
        }
        if !is_final {
            let Some(commits) = pass.commits else { return self.record_commits(pass) };
            // Only this pass may be able to free the space that a full log needs.
            if self.wal.durable_batch() < commits && !self.log_writes.is_full() {
                return;
            }
        }
        if self.is_disk_full() && !self.eviction.is_saved(&self.flush) {
            pass.postpone_redactions();
        }
        pass.leave_removed(&self.machine);
        let find = |id: &SessionId| self.machine.sessions.find(id.as_str());
        let in_use = self.machine.unerased.in_use().map(|(id, _)| id);
        let found: Vec<Slot> =
            in_use.filter(|id| pass.sessions.contains(*id)).filter_map(find).collect();
        debug_assert_eq!(found, Vec::from_iter(pass.sessions.iter().filter_map(find)));
        // The durable checkpoint may still refer to blocks that an eviction has moved since.
        if !found.is_empty() && !self.eviction.is_saved(&self.flush) {
            self.erasure.needs_flush = !self.flush.is_running();
            return;
        }
        let extents = found.iter().flat_map(|slot| &self.machine.sessions.get(*slot).extents);
        let kept = extents.filter(|extent| extent.chunk == chunk).map(|extent| extent.offset);
        self.turn.ops.push(DiskOp::EraseBlocks(EraseBlocks {
            file: FileName::Chunk(chunk),
            sessions: Arc::clone(&pass.sessions),
            kept: kept.collect(),
            ranges: self.machine.leftovers.in_chunk(chunk),
            placement: self.options.placement,
            values: Vec::new(),
        }));
        pass.step = Step::Chunk(chunk);
    }

    /// Has a start apply the pass's deletions without a quorum. This takes no new file.
    fn record_commits(&mut self, pass: &mut Pass) {
        if !self.is_state_logged() {
            return;
        }
        let (placement, divisions) = (self.options.placement, &self.machine.divisions);
        let hash_slots = pass.sessions.iter().map(|id| placement.hash_slot(id.as_str()));
        // A deletion may precede a division.
        let lineage = |it| successors(Some(divisions.nearest(it)), |it| placement.parent(*it));
        for group in hash_slots.flat_map(lineage).collect::<BTreeSet<_>>() {
            let (term, index) = self.groups[self.slot_of(group)].applied();
            if index != Index(0) {
                self.wal.accept(group, RecordKind::Commit { term: term.0, index: index.0 });
            }
        }
        pass.commits = Some(self.wal.newest_batch());
        self.turn.more_work = true;
    }

    /// Notes that a file holds nothing more of the sessions, or cannot be written.
    pub(crate) fn blocks_erased(&mut self, file: FileName, erased: Result<u64, String>) {
        let Some(pass) = &mut self.erasure.pass else { return };
        if pass.step == Step::Records {
            pass.records.is_writing = false;
        } else {
            assert_eq!(pass.step, Step::Chunk(file.number()), "one chunk at a time");
            pass.step = Step::Chunks(file.number() + 1);
        }
        match erased {
            Ok(bytes) => self.facts.erased_bytes += bytes,
            // The next pass tries again. Until then the receipts of these deletions name this node.
            Err(error) => {
                self.facts.erasures_failed += 1;
                self.erasure.chunk_error = Some(error);
                pass.is_incomplete = true;
            }
        }
        self.turn.more_work = true;
    }

    pub(crate) fn removals_done(&mut self) {
        let pass = self.erasure.pass.as_mut().filter(|pass| pass.step == Step::Removals);
        pass.expect("a pass waits for them").step = Step::Archiver;
        self.turn.more_work = true;
    }

    /// Drops entries of a group from memory. Returns whether that is done: a follower that answers
    /// may still need them. One that is down gets a snapshot.
    fn forget_entries(&mut self, group: GroupId, up_to: Index) -> bool {
        // The entries before a division are those of the parent.
        let placement = self.options.placement;
        if let Some(parent) =
            placement.parent(group).filter(|it| self.machine.divisions.exists(*it))
        {
            let made_by =
                self.machine.divisions.lineage(group)[usize::from(placement.made_by(group)) - 1];
            let applied = self.groups[self.slot_of(parent)].applied().1;
            if !self.forget_entries(parent, up_to.min(made_by.1).min(applied)) {
                return false;
            }
        }
        let slot = self.slot_of(group);
        let is_passed = self.exports.passed(slot).is_none_or(|passed| up_to <= passed);
        let group = &mut self.groups[slot];
        let leads = group.node.status().role == Role::Leader;
        let is_needed =
            leads && group.node.progress().any(|peer| peer.active && peer.matched < up_to);
        if !is_passed || is_needed {
            return false;
        }
        let first = group.applied().1.0 + 1 - group.kept.len() as u64;
        let mut next = first;
        while next <= up_to.0
            && let Some(bytes) = group.kept.pop_front()
        {
            group.kept_bytes -= bytes as usize;
            next += 1;
        }
        if first < next {
            group.node.compact(Index(next - 1));
        }
        true
    }

    /// Has this node's archiver write nothing more of the sessions, a limited number at a time.
    /// Returns whether that is done for all.
    fn archiver_has_forgotten(&mut self, pass: &mut Pass) -> bool {
        if !self.options.has_archive {
            return true;
        }
        while pass.asked.len() < ARCHIVER_REQUESTS
            && let Some((life, what)) = pass.to_forget.pop()
        {
            pass.asked.insert(self.ask_to_forget(life, what));
        }
        pass.asked.is_empty()
    }

    /// Sends a request to the archiver, and returns its number.
    pub(super) fn ask_to_forget(&mut self, life: NumberedLife, what: Forget) -> u64 {
        #[cfg(feature = "sabotage")]
        let what = match what {
            Forget::Objects { .. } | Forget::All { .. }
                if self.options.sabotage
                    == Some(crate::base::sabotage::Sabotage::KeepDeletedObjects) =>
            {
                Forget::Writes
            }
            what => what,
        };
        self.erasure.newest += 1;
        let number = self.erasure.newest;
        self.turn.ops.push(DiskOp::ArchiveForget(ArchiveForget { number, life, what }));
        number
    }

    /// Takes the archiver's answer.
    pub(crate) fn archive_forgot(&mut self, number: u64, is_done: bool, now: Now) {
        self.turn.more_work = true;
        self.removal_answered(number, is_done, now);
        self.text_step_answered(number, is_done, now);
        // An answer may also be for a pass that has ended since.
        let asked = self.erasure.pass.as_mut().is_some_and(|pass| pass.asked.remove(&number));
        if asked && !is_done {
            // The next pass asks again.
            self.erasure.pass = None;
            self.erasure.rests_until = now.monotonic + self.options.erase_pause_micros;
        }
    }

    /// Begins a check of what deletions wait for, if one is due.
    pub(crate) fn check_erasures(&mut self, now: Now) {
        self.erasure.has_none_due = false;
        if now.monotonic < self.erasure.look_at || self.erasure.is_checking() {
            return;
        }
        self.erasure.look_at = now.monotonic + LOOK_MICROS;
        self.restart_pass_without_room();
        self.mark_leaving();
        let checked = self.erasure.checked.take();
        self.erasure.checked =
            self.machine.forget_old(checked.as_ref(), now.wall, LOOKED_AT_PER_TURN);
        self.erasure.unchecked = self.machine.erasing_groups();
    }

    /// Abandons a pass that waits for room, if later deletions could free some. The next pass
    /// covers them all.
    fn restart_pass_without_room(&mut self) {
        let Some(pass) = &self.erasure.pass else { return };
        let has_later = |group: GroupId| {
            let covered = pass.up_to.get(&group).copied();
            let covered = covered.or(self.machine.unerased.erased_up_to(group));
            let from = covered.unwrap_or(Index(0)).next();
            self.machine.deletions.pending_of(group, from).next().is_some()
        };
        if matches!(pass.step, Step::Log(_))
            && self.is_disk_full()
            && pass.sessions.len() < ERASED_PER_PASS
            && self.machine.erasing_groups().into_iter().any(has_later)
        {
            (self.erasure.pass, self.erasure.rests_until) = (None, 0);
        }
    }

    /// Continues that check. It reports to leaders what is erased here, and completes the deletions
    /// of groups that this node leads.
    pub(crate) fn check_erasing_groups(&mut self, now: Now) {
        for _ in 0..GROUPS_PER_TURN {
            let Some(group) = self.erasure.unchecked.pop_first() else { return };
            let slot = self.slot_of(group);
            if self.groups[slot].is_serving() {
                self.complete_deletions(slot, now);
                self.complete_redactions(slot, now);
            } else if let Some(leader) = self.groups[slot].node.status().leader
                && let Some(index) = self.machine.unerased.erased_up_to(group)
                && leader != self.options.cluster.own
            {
                self.turn.sends.push((leader, PeerMessage::Erased { group, index }));
            }
        }
    }

    /// The entry up to which nothing is left of deleted sessions at a member.
    pub(super) fn erased_at_member(&self, group: GroupId, member: NodeId) -> Index {
        let known = if member == self.options.cluster.own {
            self.machine.unerased.erased_up_to(group)
        } else {
            self.erasure.reports.get(&(group, member)).copied()
        };
        known.unwrap_or(Index(0))
    }

    /// Deletions and redactions that are not complete. Those of groups that have left this node do
    /// not count: it never learns their end.
    pub(crate) fn deletions_pending(&self) -> usize {
        let Machine { deletions, pending_texts, forks, sessions, .. } = &self.machine;
        let is_hosted =
            |group| self.groups[self.slot_of(group)].is_hosted(self.options.cluster.own);
        let left = deletions.pending_groups().into_iter().filter(|group| !is_hosted(*group));
        let left = left.flat_map(|group| deletions.pending_of(group, Index(0))).count();
        let begun = forks.leaving.iter().filter(|slot| is_hosted(sessions.get(**slot).group));
        let texts_left = pending_texts.groups().into_iter().filter(|group| !is_hosted(*group));
        let texts_left = texts_left.flat_map(|group| pending_texts.of(group, Index(0))).count();
        deletions.pending_count() + pending_texts.len() - left - texts_left + begun.count()
    }
}
