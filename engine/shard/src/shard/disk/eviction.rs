//! Eviction: archived events leave the disk when the node's data directory exceeds its bound.
//!
//! 1. A survey visits all sessions: how much of each chunk could leave, and how much would stay.
//! 2. The oldest chunks of which enough could leave are read, some blocks at a time. Events of
//!    objects that are complete in the archive are compared with the archive's copy. Only identical
//!    events leave, whatever the replicated progress of the archive says. The others are written to
//!    a new chunk. A session's blocks are compared together, since an object holds the events of
//!    several blocks.
//! 3. Once the new chunk is durable, the sessions get the new extents. No flush runs then, and no
//!    snapshot is installed: both hold extents that were copied earlier.
//! 4. All sessions are visited again: a chunk that one of them still refers to stays.
//! 5. The next checkpoint no longer names the chunks. When it is durable, they are removed.
//!
//! A crash before that leaves the old chunks, and perhaps a new one that no checkpoint names.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use model::api::Event;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, Now, Seq, SessionId};
use model::limits::{EVICTION_BLOCKS_MAX, EVICTION_BYTES_MAX, EVICTION_PAUSE_MS};

use crate::effect::{ArchiveCompare, Compared, DiskOp, EvictionOrder, FileName};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_writer::FileWriter;
use crate::files::flush::Flush;
use crate::shard::Shard;
use crate::state::session::{Extent, Session};
use crate::state::sessions::{Sessions, Slot};
use crate::state::unarchived::left_to_others;

const SESSIONS_PER_TURN: usize = 512;
/// Blocks whose sessions get the new extents in one turn.
const MOVES_PER_TURN: usize = 4096;
/// A chunk is emptied if at least this fraction of it can leave, as a divisor: the rest must be
/// rewritten.
const LEAVING_SHARE: u64 = 4;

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
    /// Sessions of which the archive has other events. None of their events leave.
    mismatched: BTreeSet<Slot>,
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

/// How much could leave.
#[derive(Debug)]
struct Survey {
    order: EvictionOrder,
    cursor: Option<SessionId>,
    shares: BTreeMap<u64, Share>,
}

/// Bytes of a chunk's blocks that could leave, and that would stay.
#[derive(Debug, Clone, Copy, Default)]
struct Share {
    leaving: u64,
    staying: u64,
}

/// Chunks that are being emptied.
#[derive(Debug)]
struct Sweep {
    archive: ArchiveId,
    chunks: BTreeSet<u64>,
    cursor: Option<SessionId>,
    /// Whether all sessions were visited to find blocks.
    is_visited: bool,
    waiting: VecDeque<Block>,
    /// Blocks whose reads are in flight, and then those that were read.
    reading: BTreeMap<u64, Block>,
    read: Vec<Block>,
    /// Blocks that the archive compares, of one session each.
    comparing: BTreeMap<u64, Vec<Block>>,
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
struct Block {
    owner: NumberedLife,
    slot: Slot,
    extent: Extent,
    last: Seq,
    /// The last event that may leave.
    evictable: Seq,
    events: Vec<Event>,
}

impl Block {
    /// How many of its events may leave, counted from its first one.
    fn leaving(&self) -> usize {
        self.events.partition_point(|event| event.seq <= self.evictable)
    }
}

/// A block and the extents that replace it.
#[derive(Debug)]
struct Move {
    slot: Slot,
    before: Extent,
    after: Vec<Extent>,
    evicted_bytes: u64,
}

#[derive(Debug)]
struct Check {
    cursor: Option<SessionId>,
    chunks: BTreeSet<u64>,
}

/// Which events of a session may leave for an archive.
#[derive(Debug, Clone, Copy)]
struct Evictable {
    /// Events up to here belong to another archive.
    after: Seq,
    last: Seq,
}

impl Evictable {
    fn new(sessions: &Sessions, slot: Slot, archive: ArchiveId, is_trusted: bool) -> Evictable {
        let last = if is_trusted { sessions.get(slot).evictable(archive) } else { Seq(0) };
        Evictable { after: left_to_others(sessions, slot, archive), last }
    }

    /// These events, except the session's newest `kept` ones.
    fn without(self, session: &Session, kept: u64) -> Evictable {
        Evictable { last: self.last.min(Seq(session.last_seq.0.saturating_sub(kept))), ..self }
    }

    /// The last event of a block that may leave. It is before the block if none may.
    fn of(self, extent: &Extent) -> Seq {
        if extent.first <= self.after { Seq(0) } else { self.last }
    }
}

impl Eviction {
    /// Takes the node's request to free space.
    pub(crate) fn order(&mut self, order: EvictionOrder) {
        // While an eviction is in progress, the measured size does not show how much will be left.
        if matches!(self.stage, Stage::Idle) && self.emptied.is_empty() {
            self.order = Some(order);
        }
    }

    /// Whether a checkpoint is needed so that files can be removed.
    pub(crate) fn has_emptied_chunks(&self) -> bool {
        !self.emptied.is_empty()
    }

    /// Whether the durable checkpoint refers to no block at a place from which it was moved.
    pub(crate) fn is_saved(&self, flush: &Flush) -> bool {
        self.saved_by.is_none_or(|number| flush.has_published(number))
    }

    /// Looks for chunks to which no session refers, unless an eviction is in progress, which does
    /// so itself.
    pub(crate) fn look_for_unused(&mut self, chunks: BTreeSet<u64>) {
        if matches!(self.stage, Stage::Idle) && self.emptied.is_empty() {
            self.stage = Stage::Check(Check { cursor: None, chunks });
        }
    }

    /// The number of the chunk that is being written, until sessions refer to it.
    pub(crate) fn unplaced(&self) -> Option<u64> {
        match &self.stage {
            Stage::Sweep(sweep) => Some(sweep.writer.number()),
            Stage::Idle | Stage::Survey(_) | Stage::Check(_) => None,
        }
    }

    /// Forgets a session whose slot is freed.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.mismatched.remove(&slot);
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

impl Survey {
    fn add(&mut self, session: &Session, evictable: Evictable) {
        for (place, extent) in session.extents.iter().enumerate() {
            let evictable = evictable.of(extent);
            let Some(share) = self.shares.get_mut(&extent.chunk) else { continue };
            let events = session.end_of(place).0 - extent.first.0;
            let leaving = (evictable.0 + 1).saturating_sub(extent.first.0).min(events);
            let leaving = u64::from(extent.bytes) * leaving / events.max(1);
            share.leaving += leaving;
            share.staying += u64::from(extent.bytes) - leaving;
        }
    }

    /// The oldest chunks of which enough can leave, until the requested bytes are reached.
    fn choose(&self, unreadable: &BTreeSet<u64>) -> BTreeSet<u64> {
        let (mut free, mut bytes) = (0, 0);
        let mut chosen = BTreeSet::new();
        for (chunk, share) in &self.shares {
            let all = share.leaving + share.staying;
            if share.leaving * LEAVING_SHARE < all || unreadable.contains(chunk) {
                continue;
            }
            if self.order.bytes <= free || (0 < bytes && EVICTION_BYTES_MAX < bytes + all) {
                break;
            }
            free += share.leaving;
            bytes += all;
            chosen.insert(*chunk);
        }
        chosen
    }
}

impl Sweep {
    fn add(&mut self, (id, slot): (&SessionId, Slot), session: &Session, evictable: Evictable) {
        for (place, extent) in session.extents.iter().enumerate() {
            if self.chunks.contains(&extent.chunk) {
                self.waiting.push_back(Block {
                    owner: NumberedLife::new(id.clone(), session.created_at, session.life),
                    slot,
                    extent: *extent,
                    last: Seq(session.end_of(place).0 - 1),
                    evictable: evictable.of(extent),
                    events: Vec::new(),
                });
            }
        }
    }

    /// Evicts the first events of a block, and writes the others to the new chunk.
    fn place(&mut self, block: &Block, leaving: usize) {
        let (leave, stay) = block.events.split_at(leaving);
        let mut after = Vec::new();
        if !leave.is_empty() {
            after.push(Extent::in_archive(block.extent.first, self.archive));
        }
        after.extend(self.writer.put(block.owner.session().as_str(), stay));
        let evicted_bytes = leave.iter().map(|event| event.json.len() as u64).sum();
        self.moves.push(Move { slot: block.slot, before: block.extent, after, evicted_bytes });
    }
}

/// Visits some sessions after `cursor` and advances it. Returns whether those were the last.
fn visit(
    sessions: &Sessions,
    cursor: &mut Option<SessionId>,
    mut visitor: impl FnMut(&SessionId, Slot, &Session),
) -> bool {
    let after = cursor.take();
    for (count, (id, slot)) in
        (1..=SESSIONS_PER_TURN).zip(sessions.after(after.as_ref().map(SessionId::as_str)))
    {
        visitor(id, slot, sessions.get(slot));
        if count == SESSIONS_PER_TURN {
            *cursor = Some(id.clone());
        }
    }
    cursor.is_none()
}

/// Replaces the extents of moved blocks. Both lists are in seq order. A block that is not found was
/// replaced meanwhile, by a repair.
fn replace(extents: &mut Vec<Extent>, moves: &[Move]) {
    let mut moves = moves.iter().peekable();
    let before = std::mem::take(extents);
    extents.reserve(before.len());
    for extent in before {
        while moves.next_if(|known| known.before.first < extent.first).is_some() {}
        match moves.next_if(|known| known.before == extent) {
            Some(known) => known.after.iter().for_each(|place| place.push_to(extents)),
            None => extent.push_to(extents),
        }
    }
}

impl Shard {
    /// The archives that alone hold events of this shard. Visits every session.
    pub fn archives(&self) -> BTreeSet<ArchiveId> {
        let sessions = self.machine.sessions.after(None);
        let extents = sessions.flat_map(|(_, slot)| &self.machine.sessions.get(slot).extents);
        extents.filter_map(Extent::archive).collect()
    }

    pub(crate) fn work_on_eviction(&mut self, now: Now) {
        self.eviction.stage = match std::mem::take(&mut self.eviction.stage) {
            Stage::Idle => self.begin_survey(now),
            Stage::Survey(survey) => self.survey(survey, now),
            Stage::Sweep(sweep) => self.sweep(sweep),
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
        let Some(order) = order.filter(|_| !backs_off) else { return Stage::Idle };
        self.turn.more_work = true;
        let shares = self.flush.chunks().map(|chunk| (chunk, Share::default())).collect();
        Stage::Survey(Survey { order, cursor: None, shares })
    }

    fn survey(&mut self, mut survey: Survey, now: Now) -> Stage {
        self.turn.more_work = true;
        let (archive, mismatched) = (survey.order.archive, &self.eviction.mismatched);
        let kept = self.options.kept_events;
        let mut cursor = survey.cursor.take();
        let is_last = visit(&self.machine.sessions, &mut cursor, |_, slot, session| {
            let is_trusted = !mismatched.contains(&slot);
            survey.add(
                session,
                Evictable::new(&self.machine.sessions, slot, archive, is_trusted)
                    .without(session, kept),
            );
        });
        if !is_last {
            return Stage::Survey(Survey { cursor, ..survey });
        }
        let chunks = survey.choose(&self.eviction.unreadable);
        if chunks.is_empty() {
            self.eviction.backoff_until = now.monotonic + EVICTION_PAUSE_MS * 1_000;
            return Stage::Idle;
        }
        let writer = ChunkWriter::new(self.options.identity(), self.flush.take_number());
        Stage::Sweep(Box::new(Sweep {
            archive,
            chunks,
            cursor: None,
            is_visited: false,
            waiting: VecDeque::new(),
            reading: BTreeMap::new(),
            read: Vec::new(),
            comparing: BTreeMap::new(),
            writer,
            moves: Vec::new(),
            step: Step::Moving,
        }))
    }

    fn sweep(&mut self, mut sweep: Box<Sweep>) -> Stage {
        if sweep.step == Step::Moving {
            self.move_blocks(&mut sweep);
        }
        sweep.writer.work(&mut self.turn.ops);
        // Both hold extents that were copied earlier.
        let waits = self.flush.is_running() || self.imports.running.is_some();
        if sweep.step == Step::Writing && sweep.writer.is_durable() && !waits {
            // From the next checkpoint on, the chunk must exist.
            self.flush.adopt_chunk(sweep.writer.number());
            sweep.step = Step::Placing;
        }
        if sweep.step == Step::Placing && !waits {
            self.turn.more_work = true;
            self.place_blocks(&mut sweep);
            self.eviction.saved_by = Some(self.flush.next_number());
            if sweep.moves.is_empty() {
                return Stage::Check(Check { cursor: None, chunks: sweep.chunks });
            }
        }
        Stage::Sweep(sweep)
    }

    /// Reads the next blocks. Ends the new chunk after the last.
    fn move_blocks(&mut self, sweep: &mut Sweep) {
        if sweep.waiting.is_empty() && !sweep.is_visited {
            self.turn.more_work = true;
            let (mismatched, kept) = (&self.eviction.mismatched, self.options.kept_events);
            let (archive, mut cursor) = (sweep.archive, sweep.cursor.take());
            sweep.is_visited = visit(&self.machine.sessions, &mut cursor, |id, slot, session| {
                let is_trusted = !mismatched.contains(&slot);
                sweep.add(
                    (id, slot),
                    session,
                    Evictable::new(&self.machine.sessions, slot, archive, is_trusted)
                        .without(session, kept),
                );
            });
            sweep.cursor = cursor;
        }
        let is_between = sweep.reading.is_empty() && sweep.comparing.is_empty();
        while is_between
            && sweep.reading.len() < EVICTION_BLOCKS_MAX
            && !sweep.writer.is_full()
            && let Some(block) = sweep.waiting.pop_front()
        {
            self.eviction.newest += 1;
            let number = self.eviction.newest;
            self.reads.request(PendingRead {
                purpose: Purpose::Eviction(number),
                session: block.owner.session().clone(),
                life: block.owner.number,
                created_at: block.owner.life.created_at,
                extent: block.extent,
                cursor: Seq(block.extent.first.0 - 1),
                last: block.last,
            });
            sweep.reading.insert(number, block);
        }
        if is_between && sweep.is_visited && sweep.waiting.is_empty() && sweep.reading.is_empty() {
            sweep.moves.sort_unstable_by_key(|known| (known.slot, known.before.first));
            sweep.step = Step::Placing;
            if 0 < sweep.writer.blocks() {
                sweep.writer.end();
                sweep.step = Step::Writing;
            }
        }
    }

    /// Takes a block that was read, or cannot be read.
    pub(crate) fn eviction_block_fetched(
        &mut self,
        number: u64,
        events: Result<Vec<Event>, Damage>,
    ) {
        let Stage::Sweep(sweep) = &mut self.eviction.stage else { return };
        let Some(mut block) = sweep.reading.remove(&number) else { return };
        let is_whole = |events: &Vec<Event>| events.last().is_some_and(|it| it.seq == block.last);
        match events.ok().filter(is_whole) {
            Some(events) => {
                block.events = events;
                sweep.read.push(block);
            }
            None => {
                // The next reader of the block starts its repair. The chunk stays until the next
                // start.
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
        let mut sessions: BTreeMap<Slot, Vec<Block>> = BTreeMap::new();
        for block in std::mem::take(&mut sweep.read) {
            sessions.entry(block.slot).or_default().push(block);
        }
        for mut blocks in sessions.into_values() {
            blocks.sort_unstable_by_key(|block| block.extent.first);
            let leaving = blocks.iter().flat_map(|block| &block.events[..block.leaving()]);
            let events: Vec<Event> = leaving.cloned().collect();
            if events.is_empty() {
                blocks.iter().for_each(|block| sweep.place(block, 0));
                continue;
            }
            self.eviction.newest += 1;
            let number = self.eviction.newest;
            let life = blocks[0].owner.clone();
            let compare = ArchiveCompare { number, archive: sweep.archive, life, events };
            self.turn.ops.push(DiskOp::ArchiveCompare(compare));
            sweep.comparing.insert(number, blocks);
        }
    }

    /// Takes the archive's answer for some blocks.
    pub(crate) fn compared(&mut self, number: u64, outcome: Compared) {
        let Stage::Sweep(sweep) = &mut self.eviction.stage else { return };
        let Some(blocks) = sweep.comparing.remove(&number) else { return };
        match outcome {
            Compared::Same => {
                blocks.iter().for_each(|block| sweep.place(block, block.leaving()));
            }
            Compared::Different => {
                self.facts.evictions_refused += blocks.len() as u64;
                self.eviction.mismatched.extend(blocks.first().map(|block| block.slot));
                blocks.iter().for_each(|block| sweep.place(block, 0));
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
        while let Some(slot) = sweep.moves.last().map(|known| known.slot)
            && 0 < left
        {
            let begin = sweep.moves.partition_point(|known| known.slot < slot);
            let moves = sweep.moves.split_off(begin);
            left = left.saturating_sub(moves.len());
            // A session that was deleted since may have lost its slot. Its blocks are erased with
            // the others.
            if let Some(session) = self.machine.sessions.get_mut_if(slot) {
                replace(&mut session.extents, &moves);
            }
            self.facts.evicted_bytes += moves.iter().map(|known| known.evicted_bytes).sum::<u64>();
        }
    }

    /// Removes chunks from the list that a session still refers to. The rest go with the next
    /// checkpoint.
    fn check_chunks(&mut self, mut check: Check) -> Stage {
        let mut cursor = check.cursor.take();
        let chunks = &mut check.chunks;
        let is_last = visit(&self.machine.sessions, &mut cursor, |_, _, session| {
            for extent in &session.extents {
                chunks.remove(&extent.chunk);
            }
        });
        self.turn.more_work |= !is_last;
        if !is_last {
            return Stage::Check(Check { cursor, ..check });
        }
        // A running flush has already named them in its checkpoint.
        if self.flush.is_running() {
            return Stage::Check(check);
        }
        self.flush.forget_chunks(&check.chunks);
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
