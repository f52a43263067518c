//! Repairs blocks that cannot be read here, with events from other replicas or from the archive.
//!
//! 1. A block fails its checksum, or the disk cannot read it. The reader waits.
//! 2. The other members of its group are asked for its events, one after the other. Only a
//!    redaction changes events, so these are the block's content. The reader gets them now.
//! 3. They are written to a new chunk, without redacted text. Once it is durable and no job has
//!    copies of extents, the new block replaces the damaged one. The next checkpoint records that.
//!    A crash before it leaves an unused file, and the block as it was.
//!
//! If no member has the events, the reader and the repair each read them from the archive. If that
//! lacks them too, the reader gets an error. No member is asked again for a while: members that
//! lack the same events would otherwise ask each other in circles. The node then reports the
//! session and retries by itself. The member with the last copy keeps its files meanwhile.

use std::collections::{BTreeMap, VecDeque};

use model::api::Event;
use model::ids::{ArchiveId, Now, Seq, SessionId};
use model::limits::{REPAIR_TIMEOUT_MS, REPAIRS_PER_SHARD, SNAPSHOT_SILENCE_MS};
use model::packed::Block;
use raft::NodeId;

use super::{Job, Notice};
use crate::cluster::peer::{PeerMessage, Run, SnapshotStep, Want};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::Origin;
use crate::files::file_writer::FileState;
use crate::shard::Shard;
use crate::state::session::{Extent, Session};
use crate::tables::Unread;

/// Blocks in one file.
const BLOCKS_PER_PATCH: usize = 256;
/// Monotonic microseconds between two attempts to repair a block that no reader needs.
const RETRY_MICROS: u64 = 3 * SNAPSHOT_SILENCE_MS * 1_000;
const NO_REPLICA: Damage = "block cannot be read, and no other replica has it";

/// Blocks that are fetched from other replicas, one after the other, and the file for them.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The first one is being fetched.
    lost: VecDeque<Lost>,
    /// Blocks that are being read from the archive or the disk, by the numbers of their reads.
    restoring: BTreeMap<u64, Lost>,
    patch: Option<Patch>,
    /// Blocks that no member could send, by chunk and offset, and until when no member is asked
    /// again. While there are many, no new repair begins: there are at most three times
    /// [`REPAIRS_PER_SHARD`].
    unavailable: BTreeMap<(u64, u64), u64>,
    /// At most [`REPAIRS_PER_SHARD`] unrepaired blocks, each with the time of its next attempt.
    retries: VecDeque<(u64, SessionId, Extent)>,
    /// Those of them that no member could send.
    failed: Vec<Extent>,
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
    damage: Damage,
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

impl Lost {
    fn new(session: SessionId, life: u64, (extent, last): (Extent, Seq), damage: Damage) -> Lost {
        let (waiting, events, asked, request) = Default::default();
        Lost { session, life, extent, last, damage, waiting, events, asked, request }
    }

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

    /// The last event that has arrived.
    fn cursor(&self) -> Seq {
        Seq(self.extent.first.0 - 1 + self.events.len() as u64)
    }

    /// The read of the events that have yet to arrive.
    fn read(&self, session: &Session, number: u64) -> PendingRead {
        PendingRead {
            purpose: Purpose::Repair(number),
            life: session.numbered_life(self.session.clone()),
            stored: None,
            extent: self.extent,
            cursor: self.cursor(),
            last: self.last,
            nearby: None,
        }
    }

    fn want(&self) -> Want {
        Want {
            session: self.session.clone(),
            life: self.life,
            after: self.cursor(),
            last: self.last,
        }
    }
}

impl Job for Repairs {
    /// Asks for the next block, and continues to write the file.
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        if !self.retries.is_empty() {
            self.retry(shard, now);
        }
        let holds = &shard.machine.residency.holds;
        if self.lost.is_empty() && self.restoring.is_empty() && holds.repaired.is_empty() {
            return;
        }
        while self.lost.front().is_some_and(|lost| lost.request.is_none()) {
            self.ask_for_block(shard, now);
        }
        self.write_patch(shard);
        let patched = self.patch.iter().flat_map(|patch| &patch.replaced).map(|(id, ..)| id);
        let lost = self.lost.iter().chain(self.restoring.values()).map(|lost| &lost.session);
        shard.machine.residency.holds.repaired = lost.chain(patched).cloned().collect();
    }

    /// Asks the next member if one does not answer.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        self.unavailable.retain(|_, until| now.monotonic < *until);
        shard.files.damage.lacks_blocks = !(self.lost.is_empty() && self.retries.is_empty());
        self.failed.retain(|failed| self.retries.iter().any(|(.., extent)| extent == failed));
        let failed = self.retries.iter().find(|(.., extent)| self.failed.first() == Some(extent));
        shard.files.damage.unrepaired = failed.map(|(_, session, _)| session.clone());
        let timeout = REPAIR_TIMEOUT_MS * 1_000;
        if let Some(lost) = self.lost.front_mut() {
            let late = |(_, _, at): &(_, _, u64)| timeout <= now.monotonic.saturating_sub(*at);
            shard.turn.more_work |= lost.request.take_if(|request| late(request)).is_some();
        }
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, now: Now) -> Option<Notice> {
        match notice {
            Notice::BlockLost(read, damage) => self.block_lost(shard, *read, damage, now),
            Notice::Snapshot { from, step, .. } if self.awaits(from, &step) => {
                let SnapshotStep::Events { runs, .. } = *step else { return None };
                let runs = runs.into_iter().map_while(|run| shard.reads.checked(run));
                let runs: Vec<Run> = runs.collect();
                self.block_came(shard, from, &runs);
            }
            Notice::BlockRead(Purpose::Repair(number), events) => {
                let mut lost = self.restoring.remove(&number).expect("a repair waits for it");
                lost.events.extend(events.ok()?.to_events());
                if lost.is_here() {
                    self.keep_block(shard, &lost);
                } else {
                    self.restore(shard, lost);
                }
            }
            Notice::ReaderGone(purpose) => {
                self.lost.iter_mut().for_each(|it| it.waiting.retain(|it| it.purpose != purpose));
            }
            _ => return Some(notice),
        }
        None
    }
}

impl Repairs {
    /// Whether a message is the response to the request in flight.
    fn awaits(&self, from: NodeId, step: &SnapshotStep) -> bool {
        let SnapshotStep::Events { number, .. } = step else { return false };
        let request = self.lost.front().and_then(|lost| lost.request);
        request.is_some_and(|(member, asked, _)| (member, asked) == (from, *number))
    }

    /// Begins to repair a block that a reader waits for.
    fn block_lost(&mut self, shard: &mut Shard, read: PendingRead, damage: Damage, now: Now) {
        if matches!(read.purpose, Purpose::Move(_)) {
            self.retry_later(read.life.session(), read.extent, now);
            return shard.fetched(read.purpose, Err(damage));
        }
        let Some(session) = session_of(shard, read.life.session(), read.life.number) else {
            return shard.fetched(read.purpose, Err(damage));
        };
        let block = session.block_of(read.cursor.next());
        let Some((extent, last)) = block else { return shard.fetched(read.purpose, Err(damage)) };
        if extent != read.extent {
            // The block was replaced since the read began.
            let stored = extent.archive().and_then(|archive| session.stored_in(archive));
            let last = last.min(read.last);
            return shard.reads.request(PendingRead { extent, stored, last, ..read });
        }
        self.retry_later(read.life.session(), extent, now);
        shard.files.damage.lacks_blocks = true;
        // A request of another replica does not wait: that replica can ask other members, and this
        // node may be waiting for it.
        let waits = !matches!(read.purpose, Purpose::EventRequest(..));
        let known = self.lost.iter().position(|lost| lost.extent == extent);
        let is_unavailable = self.unavailable.contains_key(&(extent.chunk, extent.offset))
            || REPAIRS_PER_SHARD + self.retries.len() <= self.unavailable.len();
        let has_room = self.lost.len() < REPAIRS_PER_SHARD && !is_unavailable;
        let purpose = read.purpose;
        let waiting = if waits { vec![read.clone()] } else { Vec::new() };
        match known {
            Some(place) => self.lost[place].waiting.extend(waiting),
            None if has_room => {
                let lost =
                    Lost::new(read.life.life.session, read.life.number, (extent, last), damage);
                self.lost.push_back(Lost { waiting, ..lost });
            }
            None => return read_from_archive(shard, read, damage),
        }
        shard.turn.more_work = true;
        if !waits {
            shard.fetched(purpose, Err(damage));
        }
    }

    fn retry_later(&mut self, session: &SessionId, extent: Extent, now: Now) {
        let is_new = self.retries.iter().all(|(.., known)| *known != extent);
        if is_new && self.retries.len() < REPAIRS_PER_SHARD {
            self.retries.push_back((now.monotonic + RETRY_MICROS, session.clone(), extent));
        }
    }

    /// Begins the next attempt that is due, unless its block was replaced, evicted or deleted.
    fn retry(&mut self, shard: &mut Shard, now: Now) {
        let (machine, is_idle) = (&mut shard.machine, self.lost.is_empty() && self.patch.is_none());
        let next = self.retries.front().filter(|(due, ..)| is_idle && *due <= now.monotonic);
        let Some((_, id, extent)) = next.cloned() else { return };
        let loaded = machine.load_in_passing(&mut shard.pages, id.as_str());
        if loaded == Err(Unread::Pending) {
            return;
        }
        self.retries.pop_front();
        if let Some(slot) = machine.sessions.resident(id.as_str())
            && let Some(session) = machine.sessions.living(slot)
            && let Some(block) = session.block_of(extent.first).filter(|it| it.0 == extent)
        {
            let lost = Lost::new(id.clone(), session.life, block, NO_REPLICA);
            if !shard.options.cluster.is_alone() {
                self.lost.push_back(lost);
            } else if self.may_restore(&lost) {
                // Its disk may have failed only for a while. If not, the archive serves the read.
                let number = shard.reads.take_number();
                shard.reads.request(lost.read(session, number));
                self.restoring.insert(number, lost);
            }
        } else if loaded.is_ok() {
            return;
        }
        self.retry_later(&id, extent, now);
    }

    /// Asks the next member for the first block. If none is left, ends its repair.
    fn ask_for_block(&mut self, shard: &mut Shard, now: Now) {
        let Some(mut lost) = self.lost.pop_front() else { return };
        let slot = shard.home(lost.session.as_str());
        let group = &shard.groups[slot];
        let own = shard.options.cluster.own;
        let fit = |id: &NodeId| *id != own && !lost.asked.contains(id) && shard.is_alive(*id, slot);
        let Some(member) = group.node.membership().members().find(fit) else {
            let place = (lost.extent.chunk, lost.extent.offset);
            self.unavailable.insert(place, now.monotonic + SNAPSHOT_SILENCE_MS * 1_000);
            if !self.failed.contains(&lost.extent) {
                self.failed.push(lost.extent);
            }
            if !shard.options.cluster.is_alone() {
                lost.damage = NO_REPLICA;
            }
            for read in std::mem::take(&mut lost.waiting) {
                read_from_archive(shard, read, lost.damage);
            }
            return self.restore(shard, lost);
        };
        self.newest += 1;
        let number = self.newest;
        let step = SnapshotStep::PullEvents { number, wants: vec![lost.want()] };
        shard.turn.sends.push((member, PeerMessage::Snapshot { group: group.id, step }));
        lost.asked.push(member);
        lost.request = Some((member, number, now.monotonic));
        self.lost.push_front(lost);
    }

    fn may_restore(&self, lost: &Lost) -> bool {
        let is_known = self.restoring.values().any(|known| known.extent == lost.extent);
        !is_known && self.restoring.len() < REPAIRS_PER_SHARD
    }

    /// Reads the next events of a block from the archive, if that has all of them.
    fn restore(&mut self, shard: &mut Shard, lost: Lost) {
        if !self.may_restore(&lost) {
            return;
        }
        let number = shard.reads.take_number();
        let Some(session) = session_of(shard, &lost.session, lost.life) else { return };
        let read = lost.read(session, number);
        if let Some(read) = in_archive(session, read).filter(|read| read.last == lost.last) {
            shard.reads.request(read);
            self.restoring.insert(number, lost);
        }
    }

    /// Takes the events that the first block waits for.
    fn block_came(&mut self, shard: &mut Shard, from: NodeId, runs: &[Run]) {
        let lost = self.lost.front_mut().expect("a repair awaits the response");
        let had = lost.events.len();
        lost.take(runs);
        lost.request = None;
        if had < lost.events.len() {
            // The member has more events than fit into one answer.
            lost.asked.retain(|id| *id != from);
        }
        shard.turn.more_work = true;
        if lost.is_here()
            && let Some(lost) = self.lost.pop_front()
        {
            self.keep_block(shard, &lost);
            for read in lost.waiting {
                let known = usize::try_from(read.cursor.next().0 - lost.extent.first.0);
                let behind = lost.events[known.expect("within a block")..].to_vec();
                shard.fetched(read.purpose, Ok(Block::Plain(behind)));
            }
        }
    }

    /// Adds a repaired block to the new chunk.
    fn keep_block(&mut self, shard: &mut Shard, lost: &Lost) {
        // The pass that erases a session which was deleted meanwhile would miss a later chunk.
        if session_of(shard, &lost.session, lost.life).is_none() {
            return;
        }
        let (format, files) = (shard.files.chunk_format, &mut shard.files);
        let Patch { chunk, replaced } = self.patch.get_or_insert_with(|| {
            let number = files.take_number();
            let chunk = ChunkWriter::create(files, number, format, Origin::Remote);
            Patch { chunk, replaced: Vec::new() }
        });
        if chunk.is_open() && !files.is_full(chunk.file()) && replaced.len() < BLOCKS_PER_PATCH {
            let block = Block::Plain(lost.events.clone());
            let block = shard.machine.without_text((&lost.session, lost.life), block);
            let entries = chunk.put(files, lost.session.as_str(), &[block]);
            let extents = entries.iter().map(|entry| entry.extent).collect();
            replaced.push((lost.session.clone(), lost.extent, extents));
            shard.machine.residency.holds.repaired.insert(lost.session.clone());
        }
    }

    fn write_patch(&mut self, shard: &mut Shard) {
        let Some(Patch { chunk, replaced }) = &mut self.patch else { return };
        let files = &mut shard.files;
        let is_last = self.lost.is_empty() && self.restoring.is_empty();
        let is_full = files.is_full(chunk.file()) || BLOCKS_PER_PATCH <= replaced.len();
        match files.state(chunk.file()) {
            FileState::Open if is_last || is_full || !chunk.is_open() => {
                shard.turn.more_work |= chunk.finish(files);
            }
            FileState::Durable if files.locks.may_change_extents() => self.put_patch(shard),
            // The readers have got their events all the same.
            FileState::NoSpace => {
                files.discard(chunk.file());
                self.patch = None;
            }
            FileState::Open | FileState::Ending | FileState::Durable => {}
        }
    }

    /// Replaces the damaged blocks with those of the new chunk.
    fn put_patch(&mut self, shard: &mut Shard) {
        let Some(Patch { chunk, replaced }) = self.patch.take() else { return };
        let (machine, files, mut used) = (&mut shard.machine, &mut shard.files, 0);
        for (id, before, extents) in replaced {
            let Some(slot) = machine.sessions.find(id.as_str()) else { continue };
            machine.touch(id.as_str());
            let known = &mut machine.sessions.get_mut(slot).extents;
            if let Some(place) = known.iter().position(|extent| *extent == before) {
                known.splice(place..=place, extents);
                machine.recount(slot);
                files.chunks.unreadable.remove(&before.chunk);
                files.chunks.release(before.chunk, before.bytes.into());
                self.retries.retain(|(.., extent)| *extent != before);
                used += 1;
            }
        }
        shard.facts.chunk_blocks_repaired += used;
        if used == 0 {
            return files.discard(chunk.file());
        }
        chunk.adopt(files);
        files.close(chunk.file());
        files.has_changes = true;
    }
}

fn session_of<'a>(shard: &'a Shard, id: &SessionId, life: u64) -> Option<&'a Session> {
    let sessions = &shard.machine.sessions;
    sessions.find(id.as_str()).map(|slot| sessions.get(slot)).filter(|it| it.life == life)
}

/// The same read from the archive, as far as that has the events.
fn in_archive(session: &Session, read: PendingRead) -> Option<PendingRead> {
    let archive = ArchiveId(session.extras.as_ref()?.archive?);
    let last = read.last.min(session.evictable(archive, true));
    let (stored, extent) =
        (session.stored_in(archive), Extent::in_archive(read.extent.first, archive));
    (read.cursor < last).then_some(PendingRead { extent, stored, last, ..read })
}

/// Gives a reader its events from the archive if no node can read their block.
fn read_from_archive(shard: &mut Shard, read: PendingRead, damage: Damage) {
    let (purpose, session) =
        (read.purpose, session_of(shard, read.life.session(), read.life.number));
    match session.filter(|_| purpose != Purpose::Scrub).and_then(|it| in_archive(it, read)) {
        Some(read) => shard.reads.request(read),
        None => shard.fetched(purpose, Err(damage)),
    }
}
