//! Eviction: archived events leave the disk when the node's data directory exceeds its bound.
//!
//! 1. A [survey] visits all sessions, and chooses chunks and the events that leave them.
//! 2. The chunks are read, some blocks at a time. The events that may leave are compared with the
//!    archive's copy. Only identical events leave, whatever the replicated progress of the archive
//!    says. The others are written to a new chunk. A session's blocks are compared together, since
//!    an object holds the events of several blocks.
//! 3. Once the new chunk is durable, the sessions get the new extents. No flush runs then, and no
//!    snapshot is installed: both hold extents that were copied earlier.
//! 4. All sessions are visited again: a chunk that one of them still refers to stays.
//! 5. The next checkpoint no longer names the chunks. When it is durable, they are removed.
//!
//! A crash before that leaves the old chunks, and perhaps a new one that no checkpoint names.
//!
//! The same steps *repack* the plain chunks of earlier releases, once packs may be written: no
//! event leaves, and adjacent blocks of a session become one pack. They [merge](merging) small
//! chunks in the same way. A pass of [erasure](super::erasure) uses them for single blocks, since
//! every copy omits redacted text.

mod merging;
mod survey;
mod unused;
mod visit;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::api::Event;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, GroupId, Now, Seq, SessionId};
use model::limits::{
    EVICTION_BLOCKS_MAX, EVICTION_BYTES_MAX, EVICTION_PAUSE_MS, PACK_EVENTS_MAX,
    READS_IN_FLIGHT_MAX,
};
use model::packed::Block;

use self::merging::Merging;
use self::survey::{Choice, Evictable, Rule, Survey};
use self::unused::Search;
use crate::effect::{ArchiveCompare, ChunkBytes, Compared, DiskOp, EvictionOrder, FileName};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::{Damage, Format};
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_writer::FileWriter;
use crate::files::flush::Flush;
use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::session::{Extent, Session};
use crate::state::sessions::Slot;
use crate::tables::Unread;

/// Blocks whose sessions get the new extents in one turn.
const MOVES_PER_TURN: usize = 4096;
/// Bytes a microsecond, on average, that are rewritten to free few bytes: of chunks of which little
/// can leave, and of checkpoints.
const REWRITE_PACE: u64 = 8;
/// Monotonic microseconds between two reads of blocks for repacking. That is about 100 MB a second,
/// and leaves the disk to the clients.
const REPACK_PAUSE_MICROS: u64 = 10_000;
/// The pause after a failed repacking doubles this often, to about ten minutes.
const REPACK_PAUSE_DOUBLINGS_MAX: u32 = 6;
/// Monotonic microseconds for which the node counts as above its bound after an order.
const ORDER_MICROS: u64 = 60_000_000;
/// Blocks that repacking reads at once. Those of short sessions are small.
const REPACK_BLOCKS_MAX: usize = 2 * READS_IN_FLIGHT_MAX;
/// Bytes of blocks after which no more are read at once.
const READ_BYTES: u32 = 1024 * 1024;

#[derive(Debug, Default)]
pub(crate) struct Eviction {
    /// The node's request, until it is begun.
    order: Option<EvictionOrder>,
    stage: Stage,
    /// The newest block number. Numbers are not reused, so a late answer to an abandoned sweep
    /// matches no block.
    newest: u64,
    /// Chunks that no session refers to. They stay until a durable checkpoint no longer names them.
    emptied: Vec<u64>,
    /// When the next survey may begin, after one that found nothing to evict.
    backoff_until: u64,
    /// Whether a flush must bring events to a chunk or free the log: no chunk can be emptied.
    pub(crate) needs_flush: bool,
    /// When the next such flush may begin.
    flush_at: u64,
    /// What the last survey has found.
    held: ChunkBytes,
    /// When the next survey may begin after a repacking that did not succeed.
    repack_at: u64,
    /// Repackings in a row that began and did not succeed.
    repack_attempts: u32,
    merging: Merging,
    /// Until when the node counts as above its bound.
    wanted_until: u64,
    /// Sessions of which the archive has other events. None of their events leave.
    mismatched: BTreeSet<(SessionId, u64)>,
    search: Option<Search>,
    /// Chunks with a block that cannot be read.
    unreadable: BTreeSet<u64>,
    /// The first checkpoint that has the new places of all blocks that were moved.
    saved_by: Option<u64>,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Survey(Survey),
    Sweep(Box<Sweep>),
    /// Checks which of the chunks sessions still refer to.
    Check(Check),
}

/// Chunks that are being emptied.
#[derive(Debug)]
struct Sweep {
    /// `None` if no event leaves.
    rule: Option<Rule>,
    /// Whether it rewrites only blocks with redacted text.
    removes_text: bool,
    /// Whether it merges small chunks.
    merges: bool,
    /// When the next blocks may be read.
    read_at: u64,
    chunks: BTreeSet<u64>,
    visit: Walk,
    /// Whether all sessions were visited to find blocks.
    is_visited: bool,
    waiting: VecDeque<OldBlock>,
    /// Blocks whose reads are in flight, and then those that were read.
    reading: BTreeMap<u64, OldBlock>,
    read: Vec<OldBlock>,
    /// Blocks that the archive compares, of one session each, and the bytes of the compared events.
    comparing: BTreeMap<u64, (Vec<OldBlock>, u64)>,
    evicted_bytes: u64,
    /// Writes the chunk with the events that stay.
    writer: ChunkWriter,
    /// Sorted by session once all are known.
    moves: Vec<Move>,
    step: Step,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Blocks are read, compared and written.
    Moving,
    /// The new chunk is being written to the disk.
    Writing,
    /// Sessions get the new extents.
    Placing,
}

#[derive(Debug)]
struct OldBlock {
    owner: NumberedLife,
    /// See [`ArchiveCompare::stored`].
    stored: Option<Point>,
    /// See [`Session::born`].
    born: u64,
    extent: Extent,
    last: Seq,
    /// The last event that may leave.
    evictable: Seq,
    /// `None` until it is read.
    events: Option<Block>,
}

impl OldBlock {
    /// The events that may leave: its first ones.
    fn leaving(&self) -> Vec<Event> {
        let events = self.events.as_ref().expect("it was read");
        events.events(self.extent.first..=self.evictable, usize::MAX)
    }

    fn count(&self) -> u64 {
        self.last.0 + 1 - self.extent.first.0
    }
}

/// Adjacent blocks of a session, and the extents that replace them.
#[derive(Debug)]
struct Move {
    session: SessionId,
    born: u64,
    before: Vec<Extent>,
    after: Vec<Extent>,
}

#[derive(Debug)]
struct Check {
    visit: Walk,
    chunks: BTreeSet<u64>,
    /// Whether a merge has moved their blocks.
    are_merged: bool,
}

impl Eviction {
    /// Takes the node's request to free space.
    pub(crate) fn order(&mut self, order: EvictionOrder, now: Now) {
        self.wanted_until = now.monotonic + ORDER_MICROS;
        // While an eviction is in progress, the measured size does not show how much will be left.
        if matches!(self.stage, Stage::Idle) && self.emptied.is_empty() {
            self.order = Some(order);
        }
        if matches!(&self.stage, Stage::Sweep(sweep) if sweep.merges) {
            self.cut_short();
        }
    }

    /// Whether the node was above its bound a short time ago.
    pub(crate) fn is_wanted(&self, now: Now) -> bool {
        now.monotonic < self.wanted_until
    }

    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.stage, Stage::Idle)
    }

    /// Has an eviction or a merge end after the blocks that it has begun. Those keep their new
    /// places, and a later sweep takes the others.
    pub(crate) fn cut_short(&mut self) {
        if let Stage::Sweep(sweep) = &mut self.stage
            && (sweep.rule.is_some() || sweep.merges)
        {
            sweep.waiting.clear();
            sweep.is_visited = true;
        }
    }

    pub(crate) fn removes_text(&self) -> bool {
        matches!(&self.stage, Stage::Sweep(sweep) if sweep.removes_text)
    }

    pub(crate) fn is_repacking(&self) -> bool {
        matches!(&self.stage, Stage::Sweep(sweep) if sweep.rule.is_none())
    }

    /// Whether a checkpoint is needed so that files can be removed.
    pub(crate) fn has_emptied_chunks(&self) -> bool {
        !self.emptied.is_empty()
    }

    /// Whether the durable checkpoint refers to no block at a place from which it was moved.
    pub(crate) fn is_saved(&self, flush: &Flush) -> bool {
        self.saved_by.is_none_or(|number| flush.has_published(number))
    }

    /// The number of the chunk that is being written, until sessions refer to it.
    pub(crate) fn unplaced(&self) -> Option<u64> {
        match &self.stage {
            Stage::Sweep(sweep) => Some(sweep.writer.number()),
            Stage::Idle | Stage::Survey(_) | Stage::Check(_) => None,
        }
    }

    /// Lets sweeps try a chunk again, since one of its blocks was replaced.
    pub(crate) fn note_repair(&mut self, chunk: u64) {
        self.unreadable.remove(&chunk);
    }

    fn writer(&mut self) -> Option<&mut ChunkWriter> {
        match &mut self.stage {
            Stage::Sweep(sweep) => Some(&mut sweep.writer),
            Stage::Idle | Stage::Survey(_) | Stage::Check(_) => None,
        }
    }

    /// The stream of the new chunk, if this is its file.
    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        self.writer()?.stream(file)
    }

    /// Notes that the new chunk is durable under its name. Returns whether the file was the new
    /// chunk.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        self.writer().is_some_and(|writer| writer.published(file))
    }

    /// Stops, since there was no room for the new chunk: all blocks stay as they are. Returns
    /// whether the file was the new chunk.
    pub(crate) fn give_up(&mut self, file: FileName) -> bool {
        let is_its = self.stream(file).is_some();
        if is_its {
            self.stage = Stage::Idle;
        }
        is_its
    }
}

impl Sweep {
    fn archive(&self) -> Option<ArchiveId> {
        self.rule.map(|rule| rule.order.archive)
    }

    fn add(&mut self, id: &SessionId, session: &Session, evictable: Evictable) {
        for (place, extent) in session.extents.iter().enumerate() {
            if self.chunks.contains(&extent.chunk) {
                self.waiting.push_back(OldBlock {
                    owner: session.numbered_life(id.clone()),
                    stored: self.archive().and_then(|archive| session.stored_in(archive)),
                    born: session.born,
                    extent: *extent,
                    last: Seq(session.end_of(place).0 - 1),
                    evictable: evictable.of(extent),
                    events: None,
                });
            }
        }
    }

    /// Writes blocks of one session to the new chunk, in seq order. With an archive, the events
    /// that may leave are evicted instead.
    fn place(&mut self, blocks: &[OldBlock], archive: Option<ArchiveId>) {
        let leaves = |old: &OldBlock| archive.filter(|_| old.extent.first <= old.evictable);
        let joins = |old: &OldBlock, next: &OldBlock| {
            old.last.next() == next.extent.first
                && old.owner == next.owner
                && leaves(old).or(leaves(next)).is_none()
        };
        for adjacent in blocks.chunk_by(joins) {
            let (old, last) = (&adjacent[0], adjacent[adjacent.len() - 1].last);
            let left = leaves(old).map(|archive| Extent::in_archive(old.extent.first, archive));
            let first = if left.is_some() { old.evictable.next() } else { old.extent.first };
            let staying = |old: &OldBlock| old.events.clone()?.within(first..=last);
            let staying: Vec<Block> = adjacent.iter().filter_map(staying).collect();
            let written = self.writer.put(old.owner.session().as_str(), &staying);
            let before = adjacent.iter().map(|old| old.extent).collect();
            let after = left.into_iter().chain(written).collect();
            self.moves.push(Move {
                session: old.owner.session().clone(),
                born: old.born,
                before,
                after,
            });
        }
    }
}

/// Replaces the extents of moved blocks. Both lists are in seq order. Blocks that are not found
/// were replaced meanwhile, by a repair.
fn replace(extents: &mut Vec<Extent>, moves: &[Move]) {
    let mut moves = moves.iter().peekable();
    let before = std::mem::take(extents);
    let mut rest = &before[..];
    while let Some(extent) = rest.first() {
        while moves.next_if(|known| known.before[0].first < extent.first).is_some() {}
        let known = moves.next_if(|known| rest.starts_with(&known.before));
        let (replaced, after) = known.map_or((1, &rest[..1]), |it| (it.before.len(), &it.after));
        after.iter().for_each(|place| place.push_to(extents));
        rest = &rest[replaced..];
    }
}

impl Shard {
    /// The archives that alone hold events of this shard. Visits every session in memory.
    pub fn archives(&self) -> BTreeSet<ArchiveId> {
        let sessions = self.machine.sessions.after(None);
        let extents = sessions.flat_map(|(_, slot)| &self.machine.sessions.get(slot).extents);
        let on_disk = self.machine.residency.archives.keys().copied();
        extents.filter_map(Extent::archive).chain(on_disk).collect()
    }

    /// Which events of a session may leave.
    fn evictable(&self, slot: Slot, rule: Option<Rule>) -> Evictable {
        let mismatched = &self.eviction.mismatched;
        let is_trusted = mismatched.is_empty() || !mismatched.contains(&self.machine.life_of(slot));
        Evictable::new(&self.machine, slot, rule, is_trusted)
    }

    /// Why events stay in chunks, as of the last order to evict.
    pub fn chunk_bytes(&self) -> ChunkBytes {
        self.eviction.held
    }

    pub(crate) fn work_on_eviction(&mut self, now: Now) {
        self.eviction.stage = match std::mem::take(&mut self.eviction.stage) {
            Stage::Idle => self.begin_survey(now),
            Stage::Survey(survey) => self.survey(survey, now),
            Stage::Sweep(sweep) => self.sweep(sweep, now),
            Stage::Check(check) => self.check_chunks(check),
        };
    }

    fn begin_survey(&mut self, now: Now) -> Stage {
        // The blocks of a running flush are not yet in the extents of their sessions.
        if self.flush.is_running() || self.eviction.has_emptied_chunks() {
            return Stage::Idle;
        }
        let order = self.eviction.order.take();
        let backs_off = now.monotonic < self.eviction.backoff_until;
        let (kept, in_use_micros) = (self.options.kept_events, self.options.in_use_micros);
        let rule = match order.filter(|_| !backs_off) {
            Some(order) => Some(Rule { order, kept, now: now.wall, in_use_micros, idle_min: 0 }),
            None if self.may_repack(now) => None,
            None => return self.begin_search(now).unwrap_or_else(|| self.begin_merge(now)),
        };
        if rule.is_none() {
            let doublings = self.eviction.repack_attempts.min(REPACK_PAUSE_DOUBLINGS_MAX);
            self.eviction.repack_at = now.monotonic + ((EVICTION_PAUSE_MS * 1_000) << doublings);
            self.eviction.repack_attempts = doublings + 1;
        }
        let is_surveyed = |chunk: &u64| {
            let is_left = self.flush.is_plain(*chunk) && !self.eviction.unreadable.contains(chunk);
            rule.is_some() || is_left
        };
        let chunks: Vec<u64> = self.flush.chunks().filter(is_surveyed).collect();
        if chunks.is_empty() && rule.is_none() {
            return Stage::Idle;
        }
        self.turn.more_work = true;
        Stage::Survey(Survey::new(rule, chunks))
    }

    fn may_repack(&self, now: Now) -> bool {
        self.has_plain_chunks()
            && self.eviction.repack_at <= now.monotonic
            && self.may_rewrite_chunks(now)
    }

    /// Whether work that can wait may rewrite chunks. A start comes first: it needs the disk for
    /// the log. So does an eviction, since orders that come during a sweep are dropped.
    fn may_rewrite_chunks(&self, now: Now) -> bool {
        self.chunk_format() == Format::Packed
            && self.wal.has_begun()
            && self.log_reads.is_over()
            && (!self.eviction.is_wanted(now) || now.monotonic < self.eviction.backoff_until)
            && self.has_room_to_repack()
    }

    /// Whether the disk has room for the log's next segments, and for the checkpoint after which
    /// the old chunks can go. How much the new chunk takes is not known before it is written.
    fn has_room_to_repack(&self) -> bool {
        let reserve = 3 * self.options.segment_bytes + self.machine.session_bytes;
        !self.no_space() && self.space.has_free(reserve)
    }

    fn survey(&mut self, mut survey: Survey, now: Now) -> Stage {
        for slot in self.visit_some(&mut survey.visit) {
            let (sessions, evictable) = (&self.machine.sessions, self.evictable(slot, survey.rule));
            survey.add(sessions.id(slot), sessions.get(slot), evictable);
        }
        if !survey.visit.is_over() {
            return Stage::Survey(survey);
        }
        self.turn.more_work = true;
        if survey.merges {
            return self.merge(survey);
        }
        let choice = self.choose_chunks(&survey);
        if survey.rule.is_some() {
            self.eviction.held = survey.held(&self.eviction.unreadable);
        }
        if choice.chunks.is_empty() {
            // On a full disk, the log continues only in those segments.
            if survey.rule.is_some() && !self.no_space() {
                self.turn.ops.extend(self.wal.shrink());
            }
            if !(survey.rule.is_some() && self.flushes_to_evict(&survey, now)) {
                // The disk is filling, so this pause is shorter than that of other visits.
                let pause = (EVICTION_PAUSE_MS * 1_000).max(self.visit_pause() / 16);
                self.eviction.backoff_until = now.monotonic + pause;
            }
            return Stage::Idle;
        }
        if choice.is_wasteful {
            self.eviction.backoff_until = now.monotonic + choice.bytes / REWRITE_PACE;
        }
        let rule = survey.rule.map(|rule| Rule { idle_min: choice.idle_min, ..rule });
        Stage::Sweep(self.new_sweep(rule, choice.chunks))
    }

    /// On a full disk, chunks come first whose remaining events fit into the room that is left.
    fn choose_chunks(&self, survey: &Survey) -> Choice {
        let choose = |room| survey.choose(&self.eviction.unreadable, EVICTION_BYTES_MAX, room);
        let room =
            self.space.reserve.room_to_rewrite().saturating_add(self.space.free_bytes.unwrap_or(0));
        let fitting = self.no_space().then(|| choose(room));
        fitting.filter(|choice| !choice.chunks.is_empty()).unwrap_or_else(|| choose(u64::MAX))
    }

    /// Begins to copy some blocks, each given with its last event, without their redacted text.
    pub(super) fn rewrite_blocks(&mut self, blocks: &[(Slot, Extent, Seq)]) {
        assert!(self.eviction.is_idle(), "one sweep at a time");
        let mut sweep = self.new_sweep(None, blocks.iter().map(|it| it.1.chunk).collect());
        (sweep.removes_text, sweep.is_visited) = (true, true);
        let sessions = &self.machine.sessions;
        sweep.waiting.extend(blocks.iter().map(|&(slot, extent, last)| OldBlock {
            owner: sessions.get(slot).numbered_life(sessions.id(slot).clone()),
            stored: None,
            born: sessions.get(slot).born,
            extent,
            last,
            evictable: Seq(0),
            events: None,
        }));
        self.eviction.stage = Stage::Sweep(sweep);
    }

    fn new_sweep(&mut self, rule: Option<Rule>, chunks: BTreeSet<u64>) -> Box<Sweep> {
        let number = self.flush.take_number();
        let writer = ChunkWriter::new(self.options.identity(), number, self.chunk_format());
        Box::new(Sweep {
            rule,
            removes_text: false,
            merges: false,
            read_at: 0,
            chunks,
            visit: survey::walk_for(rule),
            is_visited: false,
            waiting: VecDeque::new(),
            reading: BTreeMap::new(),
            read: Vec::new(),
            comparing: BTreeMap::new(),
            evicted_bytes: 0,
            writer,
            moves: Vec::new(),
            step: Step::Moving,
        })
    }

    /// Begins a flush if that would let events or log segments leave the disk. Returns whether it
    /// does.
    fn flushes_to_evict(&mut self, survey: &Survey, now: Now) -> bool {
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().1.0;
        let frees = survey.has_unflushed || self.wal.would_release(applied);
        if !frees || now.monotonic < self.eviction.flush_at {
            return false;
        }
        let pause = (EVICTION_PAUSE_MS * 1_000).max(self.machine.session_bytes / REWRITE_PACE);
        (self.eviction.needs_flush, self.eviction.flush_at) = (true, now.monotonic + pause);
        true
    }

    fn sweep(&mut self, mut sweep: Box<Sweep>, now: Now) -> Stage {
        let may_wait = sweep.archive().is_none() && !sweep.removes_text;
        if sweep.step == Step::Moving && may_wait && !self.has_room_to_repack() {
            self.turn.ops.push(DiskOp::FileRemove { file: FileName::Chunk(sweep.writer.number()) });
            return Stage::Idle;
        }
        if sweep.step == Step::Moving {
            self.move_blocks(&mut sweep, now);
        }
        sweep.writer.work(&mut self.turn.ops);
        // Both hold extents that were copied earlier.
        let waits = self.flush.is_running() || self.imports.running.is_some();
        if sweep.step == Step::Writing && sweep.writer.is_durable() && !waits {
            // From the next checkpoint on, the chunk must exist.
            self.flush.adopt_chunk(sweep.writer.number(), sweep.writer.format());
            sweep.step = Step::Placing;
        }
        if sweep.step == Step::Placing && !waits {
            self.place_blocks(&mut sweep);
            self.eviction.saved_by = Some(self.flush.next_number());
            if sweep.moves.is_empty() {
                self.facts.evicted_bytes += sweep.evicted_bytes;
                (self.eviction.repack_at, self.eviction.repack_attempts) = (0, 0);
                let (chunks, are_merged) = (sweep.chunks, sweep.merges);
                return Stage::Check(Check { visit: Walk::all(), chunks, are_merged });
            }
        }
        Stage::Sweep(sweep)
    }

    /// Reads the next blocks. Ends the new chunk after the last.
    fn move_blocks(&mut self, sweep: &mut Sweep, now: Now) {
        let blocks_max = sweep.archive().map_or(REPACK_BLOCKS_MAX, |_| EVICTION_BLOCKS_MAX);
        // A step of the visit may find only a few blocks. The visit therefore continues during a
        // pause or a comparison, which costs as much for one block as for many.
        if sweep.waiting.len() < blocks_max && !sweep.is_visited {
            for slot in self.visit_some(&mut sweep.visit) {
                let (id, session) =
                    (self.machine.sessions.id(slot), self.machine.sessions.get(slot));
                if session.extents.iter().any(|extent| sweep.chunks.contains(&extent.chunk)) {
                    sweep.add(id, session, self.evictable(slot, sweep.rule));
                }
            }
            sweep.is_visited = sweep.visit.is_over();
            self.turn.more_work |= sweep.is_visited;
        }
        let is_between = sweep.reading.is_empty() && sweep.comparing.is_empty();
        let (is_due, mut events, mut bytes) = (sweep.read_at <= now.monotonic, 0, 0);
        // The bound on events keeps their JSON within a few megabytes.
        while is_between
            && is_due
            && sweep.reading.len() < blocks_max
            && events < PACK_EVENTS_MAX as u64
            && bytes < READ_BYTES
            && !sweep.writer.is_full()
            && let Some(block) = sweep.waiting.pop_front()
        {
            self.eviction.newest += 1;
            let number = self.eviction.newest;
            self.reads.request(PendingRead {
                purpose: Purpose::Eviction(number),
                life: block.owner.clone(),
                stored: None,
                extent: block.extent,
                cursor: Seq(block.extent.first.0 - 1),
                last: block.last,
            });
            (events, bytes) = (events + block.count(), bytes + block.extent.bytes);
            sweep.reading.insert(number, block);
            if sweep.archive().is_none() {
                sweep.read_at = now.monotonic + REPACK_PAUSE_MICROS;
            }
        }
        if is_between && sweep.is_visited && sweep.waiting.is_empty() && sweep.reading.is_empty() {
            sweep.moves.sort_unstable_by_key(|known| (known.born, known.before[0].first));
            sweep.step = Step::Placing;
            if 0 < sweep.writer.blocks() {
                sweep.writer.end();
                sweep.step = Step::Writing;
            }
        }
    }

    /// Takes a block that was read, or cannot be read.
    pub(crate) fn eviction_block_fetched(&mut self, number: u64, events: Result<Block, Damage>) {
        let Stage::Sweep(sweep) = &mut self.eviction.stage else { return };
        let Some(block) = sweep.reading.remove(&number) else { return };
        match events.ok().filter(|events| events.last() == block.last) {
            Some(events) => {
                let owner = (block.owner.session(), block.owner.number);
                let events = Some(self.machine.without_text(owner, events));
                sweep.read.push(OldBlock { events, ..block });
            }
            None => {
                // The next reader of the block starts its repair. The chunk stays until then, or
                // until the next start.
                self.eviction.unreadable.insert(block.extent.chunk);
            }
        }
        if sweep.reading.is_empty() {
            self.compare_blocks();
        }
    }

    /// Has the archive compare the events that may leave of the blocks that were read.
    fn compare_blocks(&mut self) {
        let Stage::Sweep(sweep) = &mut self.eviction.stage else { return };
        let mut sessions: BTreeMap<u64, Vec<OldBlock>> = BTreeMap::new();
        for block in std::mem::take(&mut sweep.read) {
            sessions.entry(block.born).or_default().push(block);
        }
        for mut blocks in sessions.into_values() {
            blocks.sort_unstable_by_key(|block| block.extent.first);
            let events: Vec<Event> = blocks.iter().flat_map(OldBlock::leaving).collect();
            let Some(archive) = sweep.archive().filter(|_| !events.is_empty()) else {
                sweep.place(&blocks, None);
                continue;
            };
            let bytes = events.iter().map(|event| event.json.len() as u64).sum();
            self.eviction.newest += 1;
            let number = self.eviction.newest;
            let (life, stored) = (blocks[0].owner.clone(), blocks[0].stored);
            let compare = ArchiveCompare { number, archive, life, stored, events };
            self.turn.ops.push(DiskOp::ArchiveCompare(compare));
            sweep.comparing.insert(number, (blocks, bytes));
        }
    }

    /// Takes the archive's answer for some blocks.
    pub(crate) fn compared(&mut self, number: u64, outcome: Compared) {
        let Stage::Sweep(sweep) = &mut self.eviction.stage else { return };
        let Some((blocks, bytes)) = sweep.comparing.remove(&number) else { return };
        match outcome {
            Compared::Same => {
                sweep.evicted_bytes += bytes;
                sweep.place(&blocks, sweep.archive());
            }
            Compared::Different => {
                self.facts.evictions_refused += blocks.len() as u64;
                let life = |block: &OldBlock| (block.owner.session().clone(), block.owner.number);
                self.eviction.mismatched.extend(blocks.first().map(life));
                sweep.place(&blocks, None);
            }
            Compared::Unavailable => {
                let file = FileName::Chunk(sweep.writer.number());
                self.turn.ops.push(DiskOp::FileRemove { file });
                self.eviction.stage = Stage::Idle;
            }
        }
    }

    /// Gives some sessions the new extents of their blocks.
    fn place_blocks(&mut self, sweep: &mut Sweep) {
        let mut left = MOVES_PER_TURN;
        while let Some(Move { session: id, born, .. }) = sweep.moves.last()
            && 0 < left
        {
            let (id, born) = (id.clone(), *born);
            let loaded = self.load_moved(&sweep.moves);
            if loaded == Err(Unread::Pending) {
                return;
            }
            let moves = sweep.moves.split_off(sweep.moves.partition_point(|it| it.born < born));
            left = left.saturating_sub(moves.len());
            // A session that was deleted since has its blocks erased with the others. A damaged
            // record keeps its extents, and no chunk goes while it cannot be read.
            if let Some(slot) = self.machine.sessions.resident(id.as_str()) {
                self.machine.touch(id.as_str());
                replace(&mut self.machine.sessions.get_mut(slot).extents, &moves);
                self.machine.recount(slot);
            }
        }
        self.turn.more_work = true;
    }

    /// Loads the session of the last move. If that needs the disk, the next reads begin too.
    fn load_moved(&mut self, moves: &[Move]) -> Result<(), Unread> {
        let mut loads = moves
            .iter()
            .rev()
            .take(READS_IN_FLIGHT_MAX)
            .map(|it| self.machine.load_in_passing(&mut self.pages, it.session.as_str()));
        let outcome = loads.next().unwrap_or(Ok(()));
        if outcome == Err(Unread::Pending) {
            loads.for_each(|_| {});
        }
        outcome
    }

    /// Removes chunks from the list that a session still refers to. The rest go with the next
    /// checkpoint.
    fn check_chunks(&mut self, mut check: Check) -> Stage {
        for slot in self.visit_some(&mut check.visit) {
            for extent in &self.machine.sessions.get(slot).extents {
                check.chunks.remove(&extent.chunk);
            }
        }
        if !check.visit.is_over() && !check.chunks.is_empty() {
            return Stage::Check(check);
        }
        // A running flush has already named them in its checkpoint.
        if self.flush.is_running() {
            return Stage::Check(check);
        }
        let plain = self.flush.plain_chunks();
        self.flush.forget_chunks(&check.chunks);
        if self.chunk_format() == Format::Packed {
            self.facts.chunks_repacked += (plain - self.flush.plain_chunks()) as u64;
        }
        if check.are_merged {
            self.facts.chunks_merged += check.chunks.len() as u64;
        }
        self.eviction.emptied.extend(check.chunks);
        Stage::Idle
    }

    /// Removes the files of emptied chunks, once a checkpoint that does not name them is durable.
    pub(crate) fn drop_emptied_chunks(&mut self) {
        let emptied = self.eviction.emptied.drain(..);
        self.turn
            .ops
            .extend(emptied.map(|chunk| DiskOp::FileRemove { file: FileName::Chunk(chunk) }));
    }
}
