//! Copies the live blocks of some chunks to a new one.
//!
//! The blocks are read some at a time. In an eviction, the events that may leave are compared with
//! the archive's copy. Only identical events leave, whatever the replicated progress of the archive
//! says. A session's blocks are compared together, since an object holds the events of several
//! blocks. Adjacent blocks that stay become one pack.
//!
//! Once the new chunk is durable, the sessions get the new extents, while no job has copies of the
//! old ones.
//!
//! An eviction takes only as many blocks as the disk has room for, with their sessions' records. If
//! it leaves some, their chunks stay, and the blocks that it has taken are freed in place.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use model::api::Event;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Duration, Instant, Now, Seq};
use model::limits::{EVICTION_BLOCKS_MAX, PACK_EVENTS_MAX, READS_IN_FLIGHT_MAX};
use model::packed::Block;

use super::rule::{Evictable, Mismatched, bytes_up_to};
use super::visit::Visit;
use super::{Next, Parts, Reason, has_room_to_rewrite};
use crate::base::sort_key::SortKey;
use crate::effect::{ArchiveCompare, Compared, DiskOp, EraseBlocks, FileName};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::Origin;
use crate::files::file_writer::FileState;
use crate::shard::jobs::RECORD_COST_BYTES;
use crate::state::residency::loading::Reach;
use crate::state::session::Extent;
use crate::state::sessions::Slot;
use crate::tables::{Unread, keys};

/// The time between two reads of blocks that all stay. That is about 100 MB a second, and leaves
/// the disk to the clients.
const COPY_PAUSE: Duration = Duration::from_millis(10);
/// Blocks of such a read. Those of short sessions are small.
const COPIED_BLOCKS_MAX: usize = 2 * READS_IN_FLIGHT_MAX;
/// Bytes of blocks after which no more are read at once.
const READ_BYTES: u32 = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Sweep {
    pub(super) reason: Reason,
    /// The chunks that it empties.
    pub(super) chunks: BTreeSet<u64>,
    pub(super) visit: Visit,
    /// How many sessions it has visited.
    pub(super) records: u64,
    /// When the next blocks may be read.
    read_at: Instant,
    waiting: VecDeque<OldBlock>,
    /// Blocks whose reads are in flight, and then those that were read, by their sessions.
    reading: BTreeMap<u64, OldBlock>,
    read: BTreeMap<SortKey, Vec<OldBlock>>,
    /// Blocks that the archive compares, of one session each, and the bytes of the compared events.
    comparing: BTreeMap<u64, (Vec<OldBlock>, u64)>,
    evicted_bytes: u64,
    /// Writes the chunk with the events that stay.
    writer: ChunkWriter,
    /// By the key of their session's record, and in seq order.
    moves: BTreeMap<SortKey, Vec<Move>>,
    /// Whether it has passed over a block, so that a chunk stays.
    is_partial: bool,
    /// The former places of the blocks that it has moved in that case, by chunk.
    vacated: BTreeMap<u64, Vec<Range<u64>>>,
    step: Step,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    /// Blocks are read, compared and written.
    Moving,
    /// The archive cannot compare them.
    Failed,
    /// The new chunk is being written to the disk.
    Writing,
    /// Sessions get the new extents.
    Placing,
}

#[derive(Debug, Clone, Copy)]
pub(super) enum Progress {
    Running(Next),
    /// All blocks stay as they are.
    Aborted,
    Complete,
}

#[derive(Debug)]
struct OldBlock {
    owner: NumberedLife,
    /// See [`ArchiveCompare::stored`].
    stored: Option<Point>,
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
    before: Vec<Extent>,
    after: Vec<Extent>,
}

impl Sweep {
    pub(super) fn of_chunks(
        parts: &mut Parts,
        reason: Reason,
        chunks: BTreeSet<u64>,
    ) -> Box<Sweep> {
        let number = parts.files.take_number();
        let reach = if matches!(reason, Reason::Evict(_)) { Reach::Family } else { Reach::Bases };
        Box::new(Sweep {
            reason,
            visit: Visit::new(chunks.iter().copied(), reach),
            chunks,
            records: 0,
            read_at: Instant::ZERO,
            waiting: VecDeque::new(),
            reading: BTreeMap::new(),
            read: BTreeMap::new(),
            comparing: BTreeMap::new(),
            evicted_bytes: 0,
            writer: ChunkWriter::create(parts.files, number, Origin::Local),
            moves: BTreeMap::new(),
            is_partial: false,
            vacated: BTreeMap::new(),
            step: Step::Moving,
        })
    }

    /// Copies some blocks, each given with its last event, without their redacted text.
    pub(super) fn of_blocks(parts: &mut Parts, blocks: &[(Slot, Extent, Seq)]) -> Box<Sweep> {
        let mut sweep = Sweep::of_chunks(parts, Reason::Redact, BTreeSet::new());
        let sessions = &parts.machine.sessions;
        sweep.waiting.extend(blocks.iter().map(|&(slot, extent, last)| {
            let owner = sessions.get(slot).numbered_life(sessions.id(slot).clone());
            OldBlock { owner, stored: None, extent, last, evictable: Seq(0), events: None }
        }));
        sweep
    }

    /// Has an eviction or a merge end after the blocks that it has begun. Those keep their new
    /// places, and a later sweep takes the others.
    pub(super) fn cut_short(&mut self) {
        if matches!(self.reason, Reason::Evict(_) | Reason::Merge) {
            self.waiting = VecDeque::new();
            self.visit = Visit::default();
        }
    }

    /// Whether it has passed over blocks, and has evicted nothing.
    pub(super) fn is_fruitless(&self) -> bool {
        self.is_partial && self.evicted_bytes == 0
    }

    fn archive(&self) -> Option<ArchiveId> {
        if let Reason::Evict(rule) = self.reason { Some(rule.order.archive) } else { None }
    }

    pub(super) fn work(
        &mut self,
        parts: &mut Parts,
        mismatched: &Mismatched,
        now: Now,
    ) -> Progress {
        let file = self.writer.file();
        let can_wait = matches!(self.reason, Reason::Repack | Reason::Merge | Reason::Salvage);
        let state = parts.files.state(file);
        let space = &parts.files.space;
        let has_room = match self.step {
            Step::Moving => Some(!can_wait || has_room_to_rewrite(parts)),
            Step::Writing if can_wait && space.no_space_to_write() => Some(false),
            Step::Writing if state != FileState::Durable => None,
            Step::Writing if can_wait => space.reserve().is_measured().then_some(true),
            Step::Writing => parts.files.can_keep_rewrite(self.writer.block_bytes()),
            Step::Failed | Step::Placing => Some(true),
        };
        if self.step == Step::Failed || state == FileState::NoSpace || has_room == Some(false) {
            assert!(parts.files.chunks.get(file.number()).is_none(), "no session refers to it");
            parts.files.discard(file);
            return Progress::Aborted;
        }
        let next = match self.step {
            Step::Moving => self.move_blocks(parts, mismatched, now),
            Step::Writing if state != FileState::Durable => {
                Next::again_if(self.writer.finish(parts.files))
            }
            Step::Writing if has_room.is_none() => Next::Idle,
            _ if !parts.files.locks.may_change_extents() => Next::Idle,
            Step::Writing | Step::Failed => {
                // From the next checkpoint on, the chunk must exist.
                self.writer.adopt(parts.files);
                self.step = Step::Placing;
                Next::Again
            }
            Step::Placing if self.moves.is_empty() => {
                parts.facts.evicted_bytes += self.evicted_bytes;
                if self.writer.entries.is_empty() {
                    parts.files.discard(file);
                } else {
                    parts.files.close(file);
                }
                for (chunk, mut places) in std::mem::take(&mut self.vacated) {
                    places.sort_unstable_by_key(|place| place.start);
                    let (file, placement) = (FileName::Chunk(chunk), parts.options.placement);
                    parts.files.retire_blocks(EraseBlocks::at_places(file, places, placement));
                }
                return Progress::Complete;
            }
            Step::Placing => self.place_blocks(parts),
        };
        Progress::Running(next)
    }

    /// Finds and reads the next blocks.
    fn move_blocks(&mut self, parts: &mut Parts, mismatched: &Mismatched, now: Now) -> Next {
        if self.reading.is_empty() && !self.read.is_empty() {
            self.compare_blocks(parts);
            return Next::Again;
        }
        let blocks_max = self.archive().map_or(COPIED_BLOCKS_MAX, |_| EVICTION_BLOCKS_MAX);
        // A step of the visit may find only a few blocks. The visit therefore continues during a
        // pause or a comparison, which costs as much for one block as for many.
        let visits = self.waiting.len() < blocks_max && !self.visit.is_over();
        let (slots, next) = if visits { self.visit.next(parts) } else { (Vec::new(), Next::Idle) };
        slots.into_iter().for_each(|slot| self.add(parts, slot, mismatched));
        if !(self.reading.is_empty() && self.comparing.is_empty()) {
            return next;
        }
        if self.visit.is_over() && self.waiting.is_empty() {
            self.step = if self.writer.entries.is_empty() { Step::Placing } else { Step::Writing };
            return Next::Again;
        }
        if self.read_at <= now.monotonic && !parts.files.is_full(self.writer.file()) {
            self.read_blocks(parts, blocks_max, now);
        }
        next
    }

    fn add(&mut self, parts: &mut Parts, slot: Slot, mismatched: &Mismatched) {
        let machine = &*parts.machine;
        let session = machine.sessions.get(slot);
        self.records += 1;
        let evictable = match self.reason {
            // A fork that cannot be read may be in use.
            Reason::Evict(rule) if !machine.lacks_forks(slot) => {
                Evictable::new(machine, slot, rule, mismatched)
            }
            _ => Evictable::default(),
        };
        let is_in_place = matches!(self.reason, Reason::Evict(rule) if rule.is_in_place);
        let has_holes = is_in_place && evictable.gains_by_holes(machine, slot);
        let mut record_bytes = machine.rewrite_bytes(slot);
        let extents = session.extents.iter().enumerate();
        for (place, extent) in extents.filter(|(_, it)| self.chunks.contains(&it.chunk)) {
            if matches!(self.reason, Reason::Evict(_)) {
                let leaving = bytes_up_to(session, place, evictable.of(extent));
                let bytes = record_bytes + u64::from(extent.bytes) - leaving;
                let is_wanted =
                    !is_in_place || (has_holes && evictable.hole_bytes(session, place) > 0);
                if !(is_wanted
                    && parts.files.space.promise_to_eviction(bytes, machine.flush_bytes()))
                {
                    self.is_partial = true;
                    continue;
                }
                record_bytes = 0;
            }
            self.waiting.push_back(OldBlock {
                owner: session.numbered_life(machine.sessions.id(slot).clone()),
                stored: self.archive().and_then(|archive| session.stored_in(archive)),
                extent: *extent,
                last: Seq(session.end_of(place).0 - 1),
                evictable: evictable.of(extent),
                events: None,
            });
        }
    }

    fn read_blocks(&mut self, parts: &mut Parts, blocks_max: usize, now: Now) {
        let purpose = if matches!(self.reason, Reason::Redact | Reason::Salvage) {
            Purpose::Erasure
        } else {
            Purpose::Move
        };
        let (mut events, mut bytes) = (0, 0);
        // The bound on events keeps their JSON within a few megabytes.
        while self.reading.len() < blocks_max
            && events < PACK_EVENTS_MAX as u64
            && bytes < READ_BYTES
            && let Some(block) = self.waiting.pop_front()
        {
            // A repair needs the session, which stays in memory while its block is read.
            if matches!(self.reason, Reason::Salvage) {
                match parts.machine.load_in_passing(parts.pages, block.owner.session().as_str()) {
                    Ok(()) => {}
                    Err(Unread::Pending) => return self.waiting.push_front(block),
                    Err(Unread::Damaged(_)) => continue,
                }
            }
            let number = parts.reads.take_number();
            let life = block.owner.clone();
            let read = PendingRead::whole(purpose(number), life, (block.extent, block.last));
            parts.reads.request(read);
            events += block.count();
            bytes += block.extent.bytes;
            self.reading.insert(number, block);
            if self.archive().is_none() {
                self.read_at = now.monotonic + COPY_PAUSE;
            }
        }
    }

    /// Takes a block that was read, or cannot be read.
    pub(super) fn block_read(
        &mut self,
        parts: &mut Parts,
        number: u64,
        events: Result<Block, Damage>,
    ) {
        let Some(block) = self.reading.remove(&number) else { return };
        match events.ok().filter(|events| events.last() == block.last) {
            Some(events) => {
                let owner = (block.owner.session(), block.owner.number);
                let events = Some(parts.machine.without_text(owner, events));
                self.read
                    .entry(key_of(parts, &block))
                    .or_default()
                    .push(OldBlock { events, ..block });
            }
            // The next reader of the block starts its repair. The chunk stays until then, or until
            // the next start.
            None => drop(parts.files.chunks.unreadable.insert(block.extent.chunk)),
        }
    }

    /// Takes a slice of the blocks that were read. The archive compares the events that may leave.
    fn compare_blocks(&mut self, parts: &mut Parts) {
        let mut cost = 0;
        while cost < parts.files.slice_bytes
            && let Some((_, mut blocks)) = self.read.pop_first()
        {
            cost += RECORD_COST_BYTES;
            cost += blocks.iter().map(|block| block.extent.bytes as usize).sum::<usize>();
            blocks.sort_unstable_by_key(|block| block.extent.first);
            let events: Vec<Event> = blocks.iter().flat_map(OldBlock::leaving).collect();
            let Some(archive) = self.archive().filter(|_| !events.is_empty()) else {
                self.write_blocks(parts, &blocks, None);
                continue;
            };
            let bytes = events.iter().map(|event| event.json.len() as u64).sum();
            let (number, life) = (parts.reads.take_number(), blocks[0].owner.clone());
            let compare =
                ArchiveCompare { number, archive, life, stored: blocks[0].stored, events };
            parts.ops.push(DiskOp::ArchiveCompare(compare));
            self.comparing.insert(number, (blocks, bytes));
        }
    }

    /// Takes the archive's response for some blocks.
    pub(super) fn compared(
        &mut self,
        parts: &mut Parts,
        number: u64,
        outcome: Compared,
        mismatched: &mut Mismatched,
    ) {
        let Some((blocks, bytes)) = self.comparing.remove(&number) else { return };
        match outcome {
            Compared::Same => {
                self.evicted_bytes += bytes;
                self.write_blocks(parts, &blocks, self.archive());
            }
            Compared::Different => {
                parts.facts.evictions_refused += blocks.len() as u64;
                mismatched.insert((blocks[0].owner.session().clone(), blocks[0].owner.number));
                self.write_blocks(parts, &blocks, None);
            }
            Compared::Unavailable => self.step = Step::Failed,
        }
    }

    /// Writes blocks of one session to the new chunk, in seq order. With an archive, the events
    /// that may leave are evicted instead.
    fn write_blocks(&mut self, parts: &mut Parts, blocks: &[OldBlock], archive: Option<ArchiveId>) {
        let leaves = |old: &OldBlock| archive.filter(|_| old.extent.first <= old.evictable);
        // The repair of one block would void the move of all that were joined with it.
        let may_join = !matches!(self.reason, Reason::Salvage);
        let joins = |old: &OldBlock, next: &OldBlock| {
            may_join
                && old.last.next() == next.extent.first
                && leaves(old).or(leaves(next)).is_none()
        };
        let moves = self.moves.entry(key_of(parts, &blocks[0])).or_default();
        for adjacent in blocks.chunk_by(joins) {
            let (old, last) = (&adjacent[0], adjacent[adjacent.len() - 1].last);
            let left = leaves(old).map(|archive| Extent::in_archive(old.extent.first, archive));
            let first = if left.is_some() { old.evictable.next() } else { old.extent.first };
            let staying = |old: &OldBlock| old.events.clone()?.within(first..=last);
            let staying: Vec<Block> = adjacent.iter().filter_map(staying).collect();
            let written = self.writer.put(parts.files, old.owner.session().as_str(), &staying);
            let count: u64 = written.iter().map(|entry| u64::from(entry.count)).sum();
            assert_eq!(count, last.next().0.saturating_sub(first.0), "no staying event is lost");
            let after = left.into_iter().chain(written.iter().map(|entry| entry.extent)).collect();
            moves.reserve_exact(usize::from(moves.is_empty()));
            moves.push(Move { before: adjacent.iter().map(|old| old.extent).collect(), after });
        }
    }

    /// Gives some sessions the new extents of their blocks.
    fn place_blocks(&mut self, parts: &mut Parts) -> Next {
        let is_adopted = parts.files.chunks.get(self.writer.file().number()).is_some();
        assert!(is_adopted || self.writer.entries.is_empty(), "the new blocks are durable");
        assert!(parts.files.locks.may_change_extents(), "no job brings the old extents back");
        let next = self.moves.keys().take(parts.slice_records);
        let machine = &mut parts.machine;
        let ids: Vec<_> = next.map(|key| keys::id_of(&key.to_bytes())).collect();
        let loads = ids.iter().map(|id| machine.load_in_passing(parts.pages, id.as_str()));
        if 0 < loads.filter(|load| *load == Err(Unread::Pending)).count() {
            return Next::Idle;
        }
        for id in &ids {
            let (_, moves) = self.moves.pop_first().expect("each id has some");
            // A session that was deleted since has its blocks erased with the others. A damaged
            // record keeps its extents, and its chunks stay.
            if let Some(slot) = machine.sessions.resident(id.as_str()) {
                let extents = after_moves(&machine.sessions.get(slot).extents, &moves);
                if self.is_partial {
                    self.note_vacated(&moves, &extents);
                }
                machine.replace_extents(id.as_str(), slot, extents);
            }
        }
        parts.files.note_moves();
        Next::Again
    }

    /// Records the places of moved blocks that a session's new extents no longer name.
    fn note_vacated(&mut self, moves: &[Move], extents: &[Extent]) {
        for old in moves.iter().flat_map(|it| &it.before) {
            let found = extents.binary_search_by_key(&old.first, |extent| extent.first);
            if !found.is_ok_and(|place| extents[place] == *old) {
                let place = old.offset..old.offset + u64::from(old.bytes);
                self.vacated.entry(old.chunk).or_default().push(place);
            }
        }
    }
}

fn key_of(parts: &Parts, block: &OldBlock) -> SortKey {
    SortKey::new(keys::record(parts.options.placement, block.owner.session().as_str()))
}

/// Replaces the extents of moved blocks. Both lists are in seq order. Blocks that are not found
/// were replaced meanwhile, by a repair.
fn after_moves(mut rest: &[Extent], moves: &[Move]) -> Vec<Extent> {
    let mut moves = moves.iter().peekable();
    let mut extents = Vec::new();
    while let Some(extent) = rest.first() {
        while moves.next_if(|known| known.before[0].first < extent.first).is_some() {}
        let known = moves.next_if(|known| rest.starts_with(&known.before));
        let (replaced, after) = known.map_or((1, &rest[..1]), |it| (it.before.len(), &it.after));
        after.iter().for_each(|place| place.push_to(&mut extents));
        rest = &rest[replaced..];
    }
    extents
}
