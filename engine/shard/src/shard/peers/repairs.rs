//! Repairs blocks that cannot be read here, with events from other replicas.
//!
//! 1. A block fails its checksum, or the disk cannot read it. The reader waits.
//! 2. The other members of its group are asked for its events, one after the other. Only a
//!    redaction changes events, so these are the block's content. The reader gets them now.
//! 3. They are written to a new chunk, without redacted text. Once it is durable and no flush runs,
//!    the new block replaces the damaged one. The next checkpoint records that. A crash before it
//!    leaves an unused file, and the block as it was.
//!
//! If no member has the events, they are read from the archive, if it has them. If not, the reader
//! gets an error, and so do all other readers for a while. Without that pause, members that lack
//! the same events would ask each other in circles.

use std::collections::{BTreeMap, VecDeque};

use model::api::Event;
use model::ids::{ArchiveId, Now, Seq, SessionId};
use model::limits::{REPAIR_TIMEOUT_MS, REPAIRS_PER_SHARD, SNAPSHOT_SILENCE_MS};
use model::packed::Block;
use raft::NodeId;

use crate::cluster::peer::{PeerMessage, Run, SnapshotStep, Want};
use crate::effect::{DiskOp, FileName};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_writer::FileWriter;
use crate::shard::Shard;
use crate::state::session::Extent;

/// Blocks in one file.
const BLOCKS_PER_PATCH: usize = 256;

/// Blocks that are fetched from other replicas, one after the other, and the file for them.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The first one is being fetched.
    lost: VecDeque<Lost>,
    patch: Option<Patch>,
    /// Blocks that no member could send, by chunk and offset, and until when no member is asked
    /// again. While there are many, no new repair begins: there are at most twice
    /// [`REPAIRS_PER_SHARD`].
    unavailable: BTreeMap<(u64, u64), u64>,
    /// The number of the newest request to another member.
    newest: u64,
}

/// A block that cannot be read.
#[derive(Debug)]
struct Lost {
    session: SessionId,
    /// The life of its id.
    life: u64,
    extent: Extent,
    /// Its last event.
    last: Seq,
    waiting: Vec<PendingRead>,
    /// Events received so far.
    events: Vec<Event>,
    /// Members that were asked. All but perhaps the last could not send the events.
    asked: Vec<NodeId>,
    /// The request in flight: member, number and time.
    request: Option<(NodeId, u64, u64)>,
}

/// A chunk of repaired blocks.
#[derive(Debug)]
struct Patch {
    chunk: ChunkWriter,
    /// The damaged extent of each block, and the extents that replace it.
    replaced: Vec<(SessionId, Extent, Vec<Extent>)>,
}

impl Repairs {
    /// The stream of the new chunk, if this is its file.
    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        self.patch.as_mut()?.chunk.stream(file)
    }

    /// Notes that the new chunk is durable under its name. Returns whether the file was the new
    /// chunk.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        self.patch.as_mut().is_some_and(|patch| patch.chunk.published(file))
    }

    /// Drops the new chunk, since there was no room for it. The readers have got their events all
    /// the same. Returns whether the file was the new chunk.
    pub(crate) fn give_up(&mut self, file: FileName) -> bool {
        self.patch.take_if(|patch| patch.chunk.stream(file).is_some()).is_some()
    }

    /// Whether this request is in flight.
    pub(crate) fn awaits(&self, from: NodeId, number: u64) -> bool {
        let request = self.lost.front().and_then(|lost| lost.request);
        request.is_some_and(|(member, asked, _)| (member, asked) == (from, number))
    }

    /// The number of the chunk that is being written, until sessions refer to it.
    pub(crate) fn unplaced(&self) -> Option<u64> {
        self.patch.as_ref().map(|patch| patch.chunk.number())
    }

    /// The sessions whose blocks are being repaired.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        let patched = self.patch.iter().flat_map(|patch| &patch.replaced).map(|(id, ..)| id);
        self.lost.iter().map(|lost| &lost.session).chain(patched)
    }

    /// Drops the pending reads of a reader that is gone.
    pub(crate) fn forget(&mut self, purpose: Purpose) {
        for lost in &mut self.lost {
            lost.waiting.retain(|read| read.purpose != purpose);
        }
    }
}

impl Lost {
    /// Takes events, if they are the next ones.
    fn take(&mut self, runs: &[Run]) {
        let runs = runs.iter().filter(|run| run.session == self.session);
        for block in runs.filter_map(|run| run.block.as_ref()) {
            let next = Seq(self.extent.first.0 + self.events.len() as u64);
            if block.first() <= next {
                self.events.extend(block.events(next..=self.last, usize::MAX));
            }
        }
    }

    fn is_here(&self) -> bool {
        self.events.last().is_some_and(|event| event.seq == self.last)
    }

    fn want(&self) -> Want {
        let after = Seq(self.extent.first.0 - 1 + self.events.len() as u64);
        Want { session: self.session.clone(), life: self.life, after, last: self.last }
    }
}

impl Patch {
    fn has_room(&self) -> bool {
        self.chunk.is_open() && !self.chunk.is_full() && self.chunk.blocks() < BLOCKS_PER_PATCH
    }

    fn add(&mut self, lost: &Lost, block: Block) {
        let extents = self.chunk.put(lost.session.as_str(), &[block]);
        self.replaced.push((lost.session.clone(), lost.extent, extents));
    }
}

impl Shard {
    /// Begins to repair a block that a reader waits for.
    pub(crate) fn block_lost(&mut self, read: PendingRead, damage: Damage) {
        if matches!(read.purpose, Purpose::Eviction(_)) && !self.eviction.removes_text() {
            return self.fetched(read.purpose, Err(damage));
        }
        let found = self.machine.sessions.find(read.life.session().as_str());
        let session = found.map(|slot| self.machine.sessions.get(slot));
        let Some(session) = session.filter(|session| session.life == read.life.number) else {
            return self.fetched(read.purpose, Err(damage));
        };
        let block = session.block_of(read.cursor.next());
        let Some((extent, last)) = block else { return self.fetched(read.purpose, Err(damage)) };
        if extent != read.extent {
            // The block was replaced since the read began.
            let stored = extent.archive().and_then(|archive| session.stored_in(archive));
            let last = last.min(read.last);
            return self.reads.request(PendingRead { extent, stored, last, ..read });
        }
        // A request of another replica does not wait: that replica can ask other members, and this
        // node may be waiting for it.
        let waits = !matches!(read.purpose, Purpose::EventRequest(..));
        let known = self.repairs.lost.iter().position(|lost| lost.extent == extent);
        let is_unavailable = self.repairs.unavailable.contains_key(&(extent.chunk, extent.offset))
            || REPAIRS_PER_SHARD <= self.repairs.unavailable.len()
            || self.options.cluster.is_alone();
        let has_room = self.repairs.lost.len() < REPAIRS_PER_SHARD && !is_unavailable;
        let purpose = read.purpose;
        let waiting = if waits { vec![read.clone()] } else { Vec::new() };
        match known {
            Some(place) => self.repairs.lost[place].waiting.extend(waiting),
            None if has_room => self.repairs.lost.push_back(Lost {
                session: read.life.life.session,
                life: read.life.number,
                extent,
                last,
                waiting,
                events: Vec::new(),
                asked: Vec::new(),
                request: None,
            }),
            None => return self.read_from_archive(read, damage),
        }
        self.turn.more_work = true;
        if !waits {
            self.fetched(purpose, Err(damage));
        }
    }

    /// Reads events from the archive if no node can read their block.
    fn read_from_archive(&mut self, read: PendingRead, damage: Damage) {
        if read.purpose == Purpose::Scrub {
            return self.fetched(read.purpose, Err(damage));
        }
        let slot = self.machine.sessions.find(read.life.session().as_str());
        let session = slot.map(|slot| self.machine.sessions.get(slot));
        let session = session.filter(|session| session.life == read.life.number);
        let archive = session.and_then(|session| session.extras.as_ref()?.archive).map(ArchiveId);
        match session.zip(archive) {
            Some((session, archive)) if read.cursor < session.evictable(archive, true) => {
                let last = read.last.min(session.evictable(archive, true));
                let stored = session.stored_in(archive);
                let extent = Extent::in_archive(read.extent.first, archive);
                self.reads.request(PendingRead { extent, stored, last, ..read });
            }
            Some(_) | None => self.fetched(read.purpose, Err(damage)),
        }
    }

    /// Asks for the next block, and continues to write the file.
    pub(crate) fn work_on_repairs(&mut self, now: Now) {
        while self.repairs.lost.front().is_some_and(|lost| lost.request.is_none()) {
            self.ask_for_block(now);
        }
        let is_last = self.repairs.lost.is_empty();
        let Some(patch) = &mut self.repairs.patch else { return };
        if patch.chunk.is_durable() {
            if !self.flush.is_running() {
                self.put_patch();
            }
            return;
        }
        if patch.chunk.is_open() && (is_last || !patch.has_room()) {
            patch.chunk.end();
        }
        patch.chunk.work(&mut self.turn.ops);
    }

    /// Asks the next member for the first block. If none is left, ends its repair.
    fn ask_for_block(&mut self, now: Now) {
        let Some(mut lost) = self.repairs.lost.pop_front() else { return };
        let slot = self.home(lost.session.as_str());
        let group = &self.groups[slot];
        let own = self.options.cluster.own;
        let fit = |id: &NodeId| *id != own && !lost.asked.contains(id) && self.is_alive(*id, slot);
        let Some(member) = group.node.membership().members().find(fit) else {
            let place = (lost.extent.chunk, lost.extent.offset);
            self.repairs.unavailable.insert(place, now.monotonic + SNAPSHOT_SILENCE_MS * 1_000);
            for read in lost.waiting {
                self.read_from_archive(read, "block cannot be read, and no other replica has it");
            }
            return;
        };
        self.repairs.newest += 1;
        let number = self.repairs.newest;
        let step = SnapshotStep::PullEvents { number, wants: vec![lost.want()] };
        self.turn.sends.push((member, PeerMessage::Snapshot { group: group.id, step }));
        lost.asked.push(member);
        lost.request = Some((member, number, now.monotonic));
        self.repairs.lost.push_front(lost);
    }

    /// Asks the next member if one does not answer.
    pub(crate) fn look_at_repairs(&mut self, now: Now) {
        self.repairs.unavailable.retain(|_, until| now.monotonic < *until);
        let timeout = REPAIR_TIMEOUT_MS * 1_000;
        if let Some(lost) = self.repairs.lost.front_mut() {
            let late = |(_, _, at): &(_, _, u64)| timeout <= now.monotonic.saturating_sub(*at);
            self.turn.more_work |= lost.request.take_if(|request| late(request)).is_some();
        }
    }

    /// Takes the events that a repair [awaits](Repairs::awaits).
    pub(crate) fn block_came(&mut self, from: NodeId, runs: &[Run]) {
        let lost = self.repairs.lost.front_mut().expect("a repair awaits the response");
        let had = lost.events.len();
        lost.take(runs);
        lost.request = None;
        if had < lost.events.len() {
            // The member has more events than fit into one answer.
            lost.asked.retain(|id| *id != from);
        }
        self.turn.more_work = true;
        if lost.is_here()
            && let Some(lost) = self.repairs.lost.pop_front()
        {
            self.keep_block(&lost);
            for read in lost.waiting {
                let known = usize::try_from(read.cursor.next().0 - lost.extent.first.0);
                let behind = lost.events[known.expect("within a block")..].to_vec();
                self.fetched(read.purpose, Ok(Block::Plain(behind)));
            }
        }
    }

    /// Adds a repaired block to the new chunk.
    fn keep_block(&mut self, lost: &Lost) {
        // The pass that erases a session which was deleted meanwhile would miss a later chunk.
        let sessions = &self.machine.sessions;
        let slot = sessions.find(lost.session.as_str());
        if slot.is_none_or(|slot| sessions.get(slot).life != lost.life) {
            return;
        }
        if self.repairs.patch.is_none() {
            let identity = self.options.identity();
            let number = self.flush.take_number();
            let chunk = ChunkWriter::new(identity, number, self.chunk_format());
            self.repairs.patch = Some(Patch { chunk, replaced: Vec::new() });
        }
        if let Some(patch) = self.repairs.patch.as_mut().filter(|patch| patch.has_room()) {
            let block = Block::Plain(lost.events.clone());
            patch.add(lost, self.machine.without_text((&lost.session, lost.life), block));
        }
    }

    /// Replaces the damaged blocks with those of the new chunk.
    fn put_patch(&mut self) {
        let Some(Patch { chunk, replaced }) = self.repairs.patch.take() else { return };
        let number = chunk.number();
        let mut used = 0;
        for (id, before, extents) in replaced {
            let Some(slot) = self.machine.sessions.find(id.as_str()) else { continue };
            self.machine.touch(id.as_str());
            let known = &mut self.machine.sessions.get_mut(slot).extents;
            if let Some(place) = known.iter().position(|extent| *extent == before) {
                known.splice(place..=place, extents);
                self.machine.recount(slot);
                self.eviction.note_repair(before.chunk);
                used += 1;
            }
        }
        self.facts.chunk_blocks_repaired += used;
        if used == 0 {
            return self.turn.ops.push(DiskOp::FileRemove { file: FileName::Chunk(number) });
        }
        self.flush.adopt_chunk(number, chunk.format());
        self.flush.has_changes = true;
    }
}
