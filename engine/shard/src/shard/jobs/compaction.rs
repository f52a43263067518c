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

mod check;
mod choice;
mod rule;
mod survey;
mod sweep;
mod visit;

use std::collections::{BTreeMap, BTreeSet};

use model::aligned::AlignedBuffer;
use model::ids::{GroupId, Now};
use model::limits::{EVICTION_BYTES_MAX, EVICTION_PAUSE_MS, MERGED_CHUNKS_MIN, SMALL_CHUNK_BYTES};

use self::check::Check;
use self::choice::{Choice, SWEPT_BLOCKS_MAX};
use self::rule::{Mismatched, Rule};
use self::survey::{Shares, Survey};
use self::sweep::{Progress, Sweep};
use self::visit::Visit;
use super::{Job, Notice};
use crate::effect::{EvictionOrder, FileName};
use crate::files::block_reads::Purpose;
use crate::files::chunk::Format;
use crate::files::file_set::chunks::ChunkMeta;
use crate::files::file_set::locks::{Lock, Token};
use crate::shard::Shard;

const PAUSE_MICROS: u64 = EVICTION_PAUSE_MS * 1_000;
/// How long a chunk stays for a damaged record, while the tables have damage, until the next check.
const RECHECK_MICROS: u64 = 60 * PAUSE_MICROS;
/// Bytes a microsecond, on average, that are rewritten to free few bytes: of chunks of which little
/// can leave, and of checkpoints.
const REWRITE_PACE: u64 = 8;
/// The pause before the first count of a chunk, for each of its blocks.
const COUNT_PAUSE_MICROS: u64 = 2_000;
/// The longest such pause on a full disk. The node orders an eviction once a second, and an order
/// during a count is dropped.
const FULL_COUNT_PAUSE_MICROS: u64 = 2_000_000;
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
    with_damaged_records: BTreeMap<u64, u64>,
    /// When the next survey may begin, after one that found little to evict.
    backoff_until: u64,
    /// When the next flush for an eviction may begin.
    flush_at: u64,
    /// When the next repacking may begin, and how many in a row did not succeed.
    repack_at: u64,
    repack_attempts: u32,
    /// When the next attempt to empty the damaged chunks is due.
    salvage_at: u64,
    /// When small chunks are searched for next. The first search waits for a pause too.
    merge_at: Option<u64>,
    /// When the pause before the next chunk's first count began.
    count_pause_began: Option<u64>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Survey(Box<Survey>),
    Sweep(Box<Sweep>),
    Check(Box<Check>),
}

impl Job for Compaction {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        let next = match &mut self.stage {
            Stage::Idle => self.begin(shard, now),
            Stage::Survey(survey) => {
                let choice = survey.work(shard, &mut self.shares, &self.mismatched, now);
                let (rule, has_unflushed) = (survey.rule, survey.has_unflushed);
                self.surveyed += std::mem::take(&mut survey.records);
                choice.map(|choice| self.evict(shard, rule, choice, has_unflushed, now))
            }
            Stage::Sweep(sweep) => match sweep.work(shard, &self.mismatched, now) {
                Progress::Running => None,
                Progress::Aborted => Some(Stage::Idle),
                Progress::Complete => {
                    (self.repack_at, self.repack_attempts) = (0, 0);
                    if matches!(sweep.reason, Reason::Evict(_)) {
                        shard.facts.eviction_records +=
                            std::mem::take(&mut self.surveyed) + sweep.records;
                    }
                    let merges = matches!(sweep.reason, Reason::Merge);
                    Some(Stage::Check(Check::new(std::mem::take(&mut sweep.chunks), merges)))
                }
            },
            Stage::Check(check) => check.work(shard).map(|damaged| {
                self.with_damaged_records.extend(damaged.into_iter().map(|it| (it, now.monotonic)));
                Stage::Idle
            }),
        };
        if let Some(stage) = next {
            self.enter(shard, stage);
        }
    }

    fn tick(&mut self, shard: &mut Shard, now: Now) {
        // The record may have healed, or only a read may have failed.
        let pause = shard.pages.damage.map_or(PAUSE_MICROS, |_| RECHECK_MICROS);
        let due = self.with_damaged_records.extract_if(.., |_, at| *at + pause <= now.monotonic);
        due.for_each(|(chunk, _)| shard.files.chunks.suspect_unused(chunk));
        self.request_count(shard, now);
        self.request_salvage(shard, now);
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, _: Now) -> Option<Notice> {
        match (notice, &mut self.stage) {
            // During a compaction, the measured size does not show how much will be left.
            (Notice::Evict(order), Stage::Idle) if !shard.files.has_obsolete_chunks() => {
                self.order = Some(order);
            }
            (Notice::Evict(_), Stage::Sweep(sweep)) if matches!(sweep.reason, Reason::Merge) => {
                sweep.cut_short();
            }
            (Notice::ChunksNeeded, Stage::Sweep(sweep)) => sweep.cut_short(),
            (Notice::RewriteBlocks(blocks), stage) => {
                assert!(matches!(stage, Stage::Idle), "the chunks are not locked");
                let sweep = Sweep::of_blocks(shard, &blocks);
                self.enter(shard, Stage::Sweep(sweep));
            }
            (
                Notice::BlockRead(Purpose::Move(number) | Purpose::Erasure(number), events),
                Stage::Sweep(sweep),
            ) => sweep.block_read(shard, number, events),
            (Notice::Compared(number, outcome), Stage::Sweep(sweep)) => {
                sweep.compared(shard, number, outcome, &mut self.mismatched);
            }
            (Notice::FileRead(read, bytes), stage) => {
                let piece = bytes.as_ref().map(AlignedBuffer::as_slice);
                let is_own = stage.visit().is_some_and(|visit| visit.read_done(read, piece));
                return (!is_own).then_some(Notice::FileRead(read, bytes));
            }
            (notice, _) => return Some(notice),
        }
        None
    }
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
    fn enter(&mut self, shard: &mut Shard, stage: Stage) {
        shard.files.locks.set(&mut self.lock, Lock::Chunks, !matches!(stage, Stage::Idle));
        shard.turn.more_work = true;
        self.stage = stage;
    }

    /// A count reads all sessions of its chunk. Without pauses, the shard would read all of its
    /// records at once after an upgrade.
    fn request_count(&mut self, shard: &mut Shard, now: Now) {
        let began = self.count_pause_began.take().unwrap_or(now.monotonic);
        let Some((chunk, blocks)) = shard.files.chunks.next_to_count() else { return };
        let is_counting = matches!(self.stage, Stage::Check(_)) || shard.files.chunks.has_unused();
        if is_counting && shard.files.space.no_space() {
            return;
        }
        let longest = if shard.files.space.no_space() { FULL_COUNT_PAUSE_MICROS } else { u64::MAX };
        if began + longest.min(blocks * COUNT_PAUSE_MICROS) <= now.monotonic {
            shard.files.chunks.suspect_unused(chunk);
        } else {
            self.count_pause_began = Some(began);
        }
    }

    /// A chunk stays while one of its blocks has no intact copy. An attempt may visit all records.
    fn request_salvage(&mut self, shard: &mut Shard, now: Now) {
        if shard.files.damage.chunks.is_empty() {
            self.salvage_at = 0;
        } else if self.salvage_at <= now.monotonic && matches!(self.stage, Stage::Idle) {
            self.salvage_at = now.monotonic + survey_pause(shard);
            shard.files.chunks.to_salvage.extend(&shard.files.damage.chunks);
        }
    }

    fn begin(&mut self, shard: &mut Shard, now: Now) -> Option<Stage> {
        // A running flush changes what is in chunks, and obsolete ones how much must leave.
        if shard.files.locks.is_held(Lock::Checkpoint) || shard.files.has_obsolete_chunks() {
            return None;
        }
        if shard.files.chunks.has_unused() && !shard.files.locks.are_sessions_mixed() {
            return Some(Stage::Check(Check::new(shard.files.chunks.take_unused(), false)));
        }
        if let Some(order) = self.order.take().filter(|_| self.backoff_until <= now.monotonic) {
            let chunks = self.chunks(shard).map(|(chunk, _)| chunk).collect();
            let survey =
                Survey::new(shard, Rule::new(shard, order, now), chunks, &mut self.shares, now);
            return Some(Stage::Survey(survey));
        }
        if !shard.files.chunks.to_salvage.is_empty() && self.may_rewrite(shard, now) {
            return begin_salvage(shard);
        }
        if 0 < shard.files.chunks.plain() && self.repack_at <= now.monotonic {
            return self.begin_repacking(shard, now);
        }
        self.begin_merge(shard, now)
    }

    /// The chunks that a sweep may be able to empty, the oldest first.
    fn chunks<'a>(&'a self, shard: &'a Shard) -> impl Iterator<Item = (u64, &'a ChunkMeta)> {
        shard.files.chunks.iter().filter(|(chunk, _)| {
            !shard.files.chunks.unreadable.contains(chunk)
                && !self.with_damaged_records.contains_key(chunk)
                && !shard.files.is_open(FileName::Chunk(*chunk))
        })
    }

    fn begin_repacking(&mut self, shard: &mut Shard, now: Now) -> Option<Stage> {
        if !self.may_rewrite(shard, now) {
            return None;
        }
        let doublings = self.repack_attempts.min(REPACK_PAUSE_DOUBLINGS_MAX);
        (self.repack_at, self.repack_attempts) =
            (now.monotonic + (PAUSE_MICROS << doublings), doublings + 1);
        let chunks = first_for_sweep(self.chunks(shard).filter(|it| it.1.format == Format::Plain));
        (!chunks.is_empty()).then(|| Stage::Sweep(Sweep::of_chunks(shard, Reason::Repack, chunks)))
    }

    fn begin_merge(&mut self, shard: &mut Shard, now: Now) -> Option<Stage> {
        let next_at = now.monotonic + shard.options.merge_pause_micros?;
        if now.monotonic < *self.merge_at.get_or_insert(next_at) {
            return None;
        }
        self.merge_at = Some(next_at);
        let small = || self.chunks(shard).filter(|(_, meta)| meta.live_bytes() < SMALL_CHUNK_BYTES);
        // Each snapshot adds a chunk, so a node that joins would merge again and again.
        let may_begin = shard.files.locks.may_change_extents() && self.may_rewrite(shard, now);
        if !may_begin || small().count() < MERGED_CHUNKS_MIN {
            return None;
        }
        let chunks = first_for_sweep(small());
        Some(Stage::Sweep(Sweep::of_chunks(shard, Reason::Merge, chunks)))
    }

    /// Whether work that can wait may rewrite chunks. A start comes first: it needs the disk for
    /// the log. So does an eviction, since orders that come during a sweep are dropped.
    fn may_rewrite(&self, shard: &Shard, now: Now) -> bool {
        shard.files.chunk_format == Format::Packed
            && shard.wal.has_begun()
            && shard.log_reads.is_over()
            && (!shard.files.space.is_above_bound(now) || now.monotonic < self.backoff_until)
            && has_room_to_rewrite(shard)
    }

    /// Begins to evict what a survey has chosen.
    fn evict(
        &mut self,
        shard: &mut Shard,
        rule: Rule,
        choice: Choice,
        has_unflushed: bool,
        now: Now,
    ) -> Stage {
        if choice.is_wasteful {
            self.backoff_until = now.monotonic + choice.bytes / REWRITE_PACE;
        }
        if !choice.chunks.is_empty() {
            self.shares.forget(&choice.chunks);
            let reason = Reason::Evict(Rule { idle_min: choice.idle_min, ..rule });
            return Stage::Sweep(Sweep::of_chunks(shard, reason, choice.chunks));
        }
        self.shares = Shares::default();
        // On a full disk, the log continues only in those segments.
        if !shard.files.space.no_space_to_write() {
            shard.turn.ops.extend(shard.wal.shrink());
        }
        // A flush brings events to a chunk, and lets segments of the log go.
        let applied = |group: GroupId| shard.groups[shard.slot_of(group)].applied().1.0;
        if self.flush_at <= now.monotonic && (has_unflushed || shard.wal.would_release(applied)) {
            self.flush_at =
                now.monotonic + PAUSE_MICROS.max(shard.machine.session_bytes / REWRITE_PACE);
            shard.files.request_checkpoint();
        } else {
            self.backoff_until = now.monotonic + survey_pause(shard);
        }
        Stage::Idle
    }
}

/// Also takes chunks that an earlier sweep could not read: another replica may be back.
fn begin_salvage(shard: &mut Shard) -> Option<Stage> {
    let files = &mut shard.files;
    let failed = std::mem::take(&mut files.chunks.to_salvage);
    let is_due = |chunk| failed.contains(&chunk) && !files.is_open(FileName::Chunk(chunk));
    let chunks = first_for_sweep(files.chunks.iter().filter(|it| is_due(it.0)));
    let later = failed.iter().filter(|it| chunks.last().is_some_and(|last| last < *it));
    files.chunks.to_salvage.extend(later);
    (!chunks.is_empty()).then(|| Stage::Sweep(Sweep::of_chunks(shard, Reason::Salvage, chunks)))
}

/// Monotonic microseconds between two surveys of a chunk that has little to evict. Surveys of all
/// chunks then take about a sixth of the time.
fn survey_pause(shard: &Shard) -> u64 {
    PAUSE_MICROS.max(shard.machine.residency.unloaded * 64)
}

/// Whether the disk has room for the log's next segments, and for the checkpoint after which the
/// old chunks can go. How much the new chunk takes is not known before it is written.
fn has_room_to_rewrite(shard: &Shard) -> bool {
    let reserve = 3 * shard.options.segment_bytes + shard.machine.session_bytes;
    !shard.files.space.no_space_to_write() && shard.files.space.has_free(reserve)
}

/// As many chunks as one sweep takes, and at least one.
fn first_for_sweep<'a>(chunks: impl Iterator<Item = (u64, &'a ChunkMeta)>) -> BTreeSet<u64> {
    let (mut first, mut bytes, mut blocks) = (BTreeSet::new(), 0, 0);
    for (chunk, meta) in chunks {
        (bytes, blocks) = (bytes + meta.live_bytes(), blocks + meta.directory.entries);
        if !first.is_empty() && (EVICTION_BYTES_MAX < bytes || SWEPT_BLOCKS_MAX < blocks) {
            break;
        }
        first.insert(chunk);
    }
    first
}
