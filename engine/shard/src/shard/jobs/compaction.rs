//! Compaction empties chunks, so that they can be removed. Its [reasons](Reason) differ in which
//! chunks it chooses, and in what it copies. It reads only the sessions that the directories of
//! those chunks name.
//!
//! 1. For an eviction, a [survey] chooses chunks and the events that leave them. The other reasons
//!    need only the chunks' live bytes.
//! 2. A [sweep] copies the events that stay to a new chunk, and gives sessions the new extents.
//! 3. A [check] visits the sessions of each chunk again. A chunk that one of them still refers to
//!    stays. It also decides about chunks whose live bytes have fallen to zero.
//! 4. The next checkpoint no longer names the chunks. When it is durable, they are removed.
//!
//! A crash before that leaves the old chunks, and perhaps a new one that no checkpoint names.
//!
//! A full disk has no room for all that stays in a large chunk, nor for the records of all its
//! sessions. An eviction then works in place: it takes some blocks, and leaves holes for them.
//!
//! Large chunks are never merged, so a session's record grows by one extent for each chunk with its
//! events. A chunk stays while it has the blocks of a damaged record. Compaction also replaces a
//! chunk in which an erasure has failed, and repairs its blocks on the way.
//!
//! Blocks that were evicted in place keep their space until their chunk goes, if the node crashes
//! before it has punched their holes, or if a backup links the chunk.

mod check;
mod choice;
mod rule;
mod survey;
mod sweep;
mod visit;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow::{Break, Continue};

use model::aligned::AlignedBuffer;
use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::{EVICTION_BYTES_MAX, EVICTION_PAUSE, MERGED_CHUNKS_MIN, SMALL_CHUNK_BYTES};

use self::check::Check;
use self::choice::{Choice, SWEPT_BLOCKS_MAX};
use self::rule::{Mismatched, Rule};
use self::survey::{Shares, Survey};
use self::sweep::{Progress, Sweep};
use self::visit::Visit;
use super::{Next, Notice, Offered};
use crate::effect::{DiskOp, EvictionOrder, Facts, FileName};
use crate::files::block_reads::{Purpose, Reads};
use crate::files::chunk::Format;
use crate::files::file_set::FileSet;
use crate::files::file_set::chunks::ChunkMeta;
use crate::files::file_set::locks::{Lock, Token};
use crate::shard::Options;
use crate::shard::groups::group::Groups;
use crate::state::machine::Machine;
use crate::tables::cache::PageCache;
use crate::wal::Wal;

const PAUSE: Duration = EVICTION_PAUSE;
/// The same on a full disk, where watermarks wait for each eviction.
const FULL_PAUSE: Duration = Duration::from_secs(1);
/// The pause between two surveys, for each session that they read.
const PAUSE_PER_SESSION: Duration = Duration::from_micros(64);
/// How long a chunk stays for a damaged record, while the tables have damage, until the next check.
const RECHECK_INTERVAL: Duration = PAUSE.saturating_mul(60);
/// The average pace of rewrites that free few bytes: of chunks of which little can leave, and of
/// checkpoints.
const REWRITE_BYTES_PER_MICRO: u64 = 8;
/// The pause before the first count of a chunk, for each of its blocks.
const COUNT_PAUSE: Duration = Duration::from_millis(2);
/// The longest such pause on a full disk. The node orders an eviction once a second, and an order
/// during a count is dropped.
const FULL_COUNT_PAUSE: Duration = Duration::from_secs(2);
/// The pause after a failed repacking doubles this often, to about ten minutes.
const REPACK_PAUSE_DOUBLINGS_MAX: u32 = 6;

#[derive(Debug, Clone, Copy)]
enum Reason {
    /// Archived events leave the disk, since the node's data directory exceeds its bound.
    Evict(Rule),
    /// The plain chunks of earlier releases become packs.
    Repack,
    /// Small chunks become one. On a quiet node most flushes serve an erasure, so it would collect
    /// thousands of them, with a block in each for a session in use.
    Merge,
    /// Single blocks are copied, since every copy omits redacted text.
    Redact,
    /// A chunk is damaged outside its blocks, so that a start or an erasure may fail.
    Salvage,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a Groups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) reads: &'a mut Reads,
    pub(crate) wal: &'a mut Wal,
    pub(crate) facts: &'a mut Facts,
    pub(crate) ops: &'a mut Vec<DiskOp>,
    /// Whether the start has read the whole log.
    pub(crate) is_log_read: bool,
    pub(crate) slice_records: usize,
}

#[derive(Debug, Default)]
pub(crate) struct Compaction {
    stage: Stage,
    /// Held unless it is idle.
    lock: Option<Token>,
    /// The node's request, until it is begun.
    order: Option<EvictionOrder>,
    shares: Shares,
    /// The records that surveys have visited since the last complete eviction.
    surveyed: u64,
    mismatched: Mismatched,
    /// Chunks with a block of a session whose record cannot be read, and when that was found.
    with_damaged_records: BTreeMap<u64, Instant>,
    /// When the next survey may begin, after one that found little to evict.
    backoff_until: Instant,
    /// When the next flush for an eviction may begin.
    flush_at: Instant,
    /// When the next repacking may begin, and how many in a row did not succeed.
    repack_at: Instant,
    repack_attempts: u32,
    /// When the next attempt to empty the damaged chunks is due.
    salvage_at: Instant,
    /// When small chunks are searched for next. The first search waits for a pause too.
    merge_at: Option<Instant>,
    /// When the pause before the next chunk's first count began.
    count_pause_began: Option<Instant>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Survey(Box<Survey>),
    Sweep(Box<Sweep>),
    Check(Box<Check>),
}

impl Stage {
    fn visit(&mut self) -> Option<&mut Visit> {
        match self {
            Stage::Idle => None,
            Stage::Survey(survey) => Some(&mut survey.visit),
            Stage::Sweep(sweep) => Some(&mut sweep.visit),
            Stage::Check(check) => Some(&mut check.visit),
        }
    }
}

impl Compaction {
    pub(crate) fn has_work(&self, files: &FileSet, now: Now) -> bool {
        self.lock.is_some()
            || self.order.is_some()
            || self.merge_at.is_none_or(|at| at <= now.monotonic)
            || files.chunks.has_unused()
            || !files.chunks.to_salvage.is_empty()
            || 0 < files.chunks.plain()
    }

    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        let outcome = match &mut self.stage {
            Stage::Idle => self.begin(parts, now).map_or(Continue(Next::Idle), Break),
            Stage::Survey(survey) => {
                let choice = survey.work(parts, &mut self.shares, &self.mismatched, now);
                let (rule, has_unflushed) = (survey.rule, survey.has_unflushed);
                self.surveyed += std::mem::take(&mut survey.records);
                choice.map_break(|choice| self.evict(parts, rule, choice, has_unflushed, now))
            }
            Stage::Sweep(sweep) => match sweep.work(parts, &self.mismatched, now) {
                Progress::Running(next) => Continue(next),
                Progress::Aborted => Break(Stage::Idle),
                Progress::Complete => {
                    self.repack_at = Instant::ZERO;
                    self.repack_attempts = 0;
                    if matches!(sweep.reason, Reason::Evict(_)) {
                        parts.facts.eviction_records +=
                            std::mem::take(&mut self.surveyed) + sweep.records;
                    }
                    if sweep.is_fruitless() {
                        self.backoff_until = now.monotonic + survey_pause(parts);
                    }
                    let merges = matches!(sweep.reason, Reason::Merge);
                    Break(Stage::Check(Check::new(std::mem::take(&mut sweep.chunks), merges)))
                }
            },
            Stage::Check(check) => check.work(parts).map_break(|damaged| {
                self.with_damaged_records.extend(damaged.into_iter().map(|it| (it, now.monotonic)));
                Stage::Idle
            }),
        };
        match outcome {
            Continue(next) => next,
            Break(stage) => self.enter(parts, stage),
        }
    }

    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        // The record may have healed, or only a read may have failed.
        let pause = parts.pages.damage.map_or(PAUSE, |_| RECHECK_INTERVAL);
        let due = self.with_damaged_records.extract_if(.., |_, at| *at + pause <= now.monotonic);
        due.for_each(|(chunk, _)| parts.files.chunks.suspect_unused(chunk));
        self.request_count(parts, now);
        self.request_salvage(parts, now);
        Next::Idle
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, _: Now) -> Offered {
        match (notice, &mut self.stage) {
            // During a compaction, the measured size does not show how much will be left.
            (Notice::Evict(order), Stage::Idle) if !parts.files.has_obsolete_chunks() => {
                self.order = Some(order);
            }
            (Notice::Evict(_), Stage::Sweep(sweep)) if matches!(sweep.reason, Reason::Merge) => {
                sweep.cut_short();
            }
            (Notice::ChunksNeeded, Stage::Sweep(sweep)) => sweep.cut_short(),
            (Notice::RewriteBlocks(blocks), stage) => {
                assert!(matches!(stage, Stage::Idle), "the chunks are not locked");
                let sweep = Sweep::of_blocks(parts, &blocks);
                return Break(self.enter(parts, Stage::Sweep(sweep)));
            }
            (
                Notice::BlockRead(Purpose::Move(number) | Purpose::Erasure(number), events),
                Stage::Sweep(sweep),
            ) => sweep.block_read(parts, number, events),
            (Notice::Compared(number, outcome), Stage::Sweep(sweep)) => {
                sweep.compared(parts, number, outcome, &mut self.mismatched);
            }
            (Notice::FileRead(read, bytes), stage) => {
                let piece = bytes.as_ref().map(AlignedBuffer::as_slice);
                let is_own = stage.visit().is_some_and(|visit| visit.read_done(read, piece));
                if !is_own {
                    return Continue(Notice::FileRead(read, bytes));
                }
            }
            (notice, _) => return Continue(notice),
        }
        Break(Next::Idle)
    }

    fn enter(&mut self, parts: &mut Parts, stage: Stage) -> Next {
        parts.files.locks.set(&mut self.lock, Lock::Chunks, !matches!(stage, Stage::Idle));
        parts.files.space.promised.eviction_bytes = 0;
        self.stage = stage;
        Next::Again
    }

    /// A count reads all sessions of its chunk. Without pauses, the shard would read all of its
    /// records at once after an upgrade.
    fn request_count(&mut self, parts: &mut Parts, now: Now) {
        let began = self.count_pause_began.take().unwrap_or(now.monotonic);
        let Some((chunk, blocks)) = parts.files.chunks.next_to_count() else { return };
        let is_counting = matches!(self.stage, Stage::Check(_)) || parts.files.chunks.has_unused();
        if is_counting && parts.files.space.no_space() {
            return;
        }
        let longest = if parts.files.space.no_space() { FULL_COUNT_PAUSE } else { Duration::MAX };
        if began + longest.min(COUNT_PAUSE * blocks) <= now.monotonic {
            parts.files.chunks.suspect_unused(chunk);
        } else {
            self.count_pause_began = Some(began);
        }
    }

    /// A chunk stays while one of its blocks has no intact copy. An attempt may visit all records.
    fn request_salvage(&mut self, parts: &mut Parts, now: Now) {
        if parts.files.damage.chunks.is_empty() {
            self.salvage_at = Instant::ZERO;
        } else if self.salvage_at <= now.monotonic && matches!(self.stage, Stage::Idle) {
            self.salvage_at = now.monotonic + survey_pause(parts);
            parts.files.chunks.to_salvage.extend(&parts.files.damage.chunks);
        }
    }

    fn begin(&mut self, parts: &mut Parts, now: Now) -> Option<Stage> {
        // A running flush changes what is in chunks, and obsolete ones how much must leave.
        if parts.files.locks.is_held(Lock::Checkpoint) || parts.files.has_obsolete_chunks() {
            return None;
        }
        if parts.files.chunks.has_unused() && !parts.files.locks.are_sessions_mixed() {
            return Some(Stage::Check(Check::new(parts.files.chunks.take_unused(), false)));
        }
        if let Some(order) = self.order.take().filter(|_| self.backoff_until <= now.monotonic) {
            let chunks = self.chunks(parts.files).map(|(chunk, _)| chunk).collect();
            let rule = Rule::new(parts.options, order, now);
            return Some(Stage::Survey(Survey::new(parts, rule, chunks, &mut self.shares, now)));
        }
        if !parts.files.chunks.to_salvage.is_empty() && self.may_rewrite(parts, now) {
            return begin_salvage(parts);
        }
        if 0 < parts.files.chunks.plain() && self.repack_at <= now.monotonic {
            return self.begin_repacking(parts, now);
        }
        self.begin_merge(parts, now)
    }

    /// The chunks that a sweep may be able to empty, the oldest first.
    fn chunks<'a>(&'a self, files: &'a FileSet) -> impl Iterator<Item = (u64, &'a ChunkMeta)> {
        files.chunks.iter().filter(|(chunk, _)| {
            !files.chunks.unreadable.contains(chunk)
                && !self.with_damaged_records.contains_key(chunk)
                && !files.is_open(FileName::Chunk(*chunk))
        })
    }

    fn begin_repacking(&mut self, parts: &mut Parts, now: Now) -> Option<Stage> {
        if !self.may_rewrite(parts, now) {
            return None;
        }
        let doublings = self.repack_attempts.min(REPACK_PAUSE_DOUBLINGS_MAX);
        self.repack_at = now.monotonic + PAUSE * (1 << doublings);
        self.repack_attempts = doublings + 1;
        let chunks =
            first_for_sweep(self.chunks(parts.files).filter(|it| it.1.format == Format::Plain));
        (!chunks.is_empty()).then(|| Stage::Sweep(Sweep::of_chunks(parts, Reason::Repack, chunks)))
    }

    fn begin_merge(&mut self, parts: &mut Parts, now: Now) -> Option<Stage> {
        let next_at = now.monotonic + parts.options.merge_pause?;
        if now.monotonic < *self.merge_at.get_or_insert(next_at) {
            return None;
        }
        self.merge_at = Some(next_at);
        let small =
            || self.chunks(parts.files).filter(|(_, meta)| meta.live_bytes() < SMALL_CHUNK_BYTES);
        // Each snapshot adds a chunk, so a node that joins would merge again and again.
        let may_begin = parts.files.locks.may_change_extents() && self.may_rewrite(parts, now);
        if !may_begin || small().count() < MERGED_CHUNKS_MIN {
            return None;
        }
        let chunks = first_for_sweep(small());
        Some(Stage::Sweep(Sweep::of_chunks(parts, Reason::Merge, chunks)))
    }

    /// Whether work that can wait may rewrite chunks. A start comes first: it needs the disk for
    /// the log. So does an eviction, since orders that come during a sweep are dropped.
    fn may_rewrite(&self, parts: &Parts, now: Now) -> bool {
        parts.wal.has_begun()
            && parts.is_log_read
            && (!parts.files.space.is_above_bound(now) || now.monotonic < self.backoff_until)
            && has_room_to_rewrite(parts)
    }

    /// Begins to evict what a survey has chosen.
    fn evict(
        &mut self,
        parts: &mut Parts,
        rule: Rule,
        choice: Choice,
        has_unflushed: bool,
        now: Now,
    ) -> Stage {
        if choice.is_wasteful {
            self.backoff_until = now.monotonic + rewrite_time(choice.bytes);
        }
        if !choice.chunks.is_empty() {
            self.shares.forget(&choice.chunks);
            let Choice { idle_min, is_in_place, .. } = choice;
            let reason = Reason::Evict(Rule { idle_min, is_in_place, ..rule });
            return Stage::Sweep(Sweep::of_chunks(parts, reason, choice.chunks));
        }
        self.shares = Shares::default();
        // On a full disk, the log continues only in those segments.
        if !parts.files.space.no_space_to_write() {
            parts.ops.extend(parts.wal.shrink());
        }
        // A flush brings events to a chunk, and lets segments of the log go.
        let applied = |group: GroupId| parts.groups[parts.options.slot_of(group)].applied().index.0;
        if self.flush_at <= now.monotonic && (has_unflushed || parts.wal.would_release(applied)) {
            self.flush_at = now.monotonic + PAUSE.max(rewrite_time(parts.machine.session_bytes));
            parts.files.request_checkpoint();
        } else {
            self.backoff_until = now.monotonic + survey_pause(parts);
        }
        Stage::Idle
    }
}

/// Also takes chunks that an earlier sweep could not read: another replica may be back.
fn begin_salvage(parts: &mut Parts) -> Option<Stage> {
    let files = &mut parts.files;
    let failed = std::mem::take(&mut files.chunks.to_salvage);
    let is_due = |chunk| failed.contains(&chunk) && !files.is_open(FileName::Chunk(chunk));
    let chunks = first_for_sweep(files.chunks.iter().filter(|it| is_due(it.0)));
    let later = failed.iter().filter(|it| chunks.last().is_some_and(|last| last < *it));
    files.chunks.to_salvage.extend(later);
    (!chunks.is_empty()).then(|| Stage::Sweep(Sweep::of_chunks(parts, Reason::Salvage, chunks)))
}

fn rewrite_time(bytes: u64) -> Duration {
    Duration::from_micros(bytes / REWRITE_BYTES_PER_MICRO)
}

/// The time between two surveys of a chunk that has little to evict. Surveys of all chunks then
/// take about a sixth of the time.
fn survey_pause(parts: &Parts) -> Duration {
    let pause = PAUSE.max(PAUSE_PER_SESSION * parts.machine.residency.unloaded);
    if !parts.files.space.no_space_to_write() {
        return pause;
    }
    pause.min(FULL_PAUSE.max(PAUSE_PER_SESSION * parts.machine.session_count()))
}

/// Whether the disk has room for the log's next segments, and for the checkpoint after which the
/// old chunks can go. How much the new chunk takes is not known before it is written.
fn has_room_to_rewrite(parts: &Parts) -> bool {
    let reserve = 3 * parts.options.segment_bytes + parts.machine.session_bytes;
    !parts.files.space.no_space_to_write() && parts.files.space.has_free(reserve)
}

/// As many chunks as one sweep takes, and at least one.
fn first_for_sweep<'a>(chunks: impl Iterator<Item = (u64, &'a ChunkMeta)>) -> BTreeSet<u64> {
    let (mut first, mut bytes, mut blocks) = (BTreeSet::new(), 0, 0);
    for (chunk, meta) in chunks {
        bytes += meta.live_bytes();
        blocks += meta.directory.entries;
        if !first.is_empty() && (EVICTION_BYTES_MAX < bytes || SWEPT_BLOCKS_MAX < blocks) {
            break;
        }
        first.insert(chunk);
    }
    first
}
