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
//!
//! The shard remembers a bounded number of unrepaired blocks, and only until it stops. A read or
//! the scrub finds the others again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::ControlFlow::{Break, Continue};

use model::api::Event;
use model::ids::{ArchiveId, Duration, Instant, Now, Seq, SessionId};
use model::limits::{REPAIR_TIMEOUT, REPAIRS_PER_SHARD, SNAPSHOT_TIMEOUT};
use model::packed::Block;
use raft::NodeId;

use super::{Next, Notice, Offered};
use crate::cluster::peer::{PeerMessage, Run, SnapshotStep, Want};
use crate::effect::Facts;
use crate::files::block_reads::{PendingRead, Purpose, Reads};
use crate::files::chunk::Damage;
use crate::files::chunk_writer::ChunkWriter;
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::FileState;
use crate::shard::Options;
use crate::shard::groups::group::Groups;
use crate::shard::peers::neighbours::Neighbours;
use crate::state::machine::Machine;
use crate::state::residency::holds::{HoldReason, HoldToken};
use crate::state::session::{Extent, Session};
use crate::tables::Unread;
use crate::tables::cache::PageCache;

/// Blocks in one file.
const BLOCKS_PER_PATCH: usize = 256;
/// The time between two attempts to repair a block that no reader needs.
const RETRY_INTERVAL: Duration = SNAPSHOT_TIMEOUT.saturating_mul(3);
const NO_REPLICA: Damage = "block cannot be read, and no other replica has it";

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a Groups,
    pub(crate) neighbours: &'a Neighbours,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) reads: &'a mut Reads,
    pub(crate) facts: &'a mut Facts,
    pub(crate) sends: &'a mut Vec<(NodeId, PeerMessage)>,
    /// The results that the scheduler gives to readers.
    pub(crate) fetched: Vec<(Purpose, Result<Block, Damage>)>,
}

/// Blocks that are fetched from other replicas, one after the other, and the file for them.
#[derive(Debug, Default)]
pub(crate) struct Repairs {
    /// The first one is being fetched.
    lost: VecDeque<Lost>,
    /// Blocks that are being read from the archive or the disk, by the numbers of their reads.
    restoring: BTreeMap<u64, Lost>,
    patch: Option<Patch>,
    hold: Option<HoldToken>,
    /// Blocks that no member could send, by chunk and offset, and until when no member is asked
    /// again. While there are many, no new repair begins: there are at most three times
    /// [`REPAIRS_PER_SHARD`].
    unavailable: BTreeMap<(u64, u64), Instant>,
    /// At most [`REPAIRS_PER_SHARD`] unrepaired blocks, each with the time of its next attempt.
    retries: VecDeque<(Instant, SessionId, Extent)>,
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
    request: Option<(NodeId, u64, Instant)>,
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
        let life = session.numbered_life(self.session.clone());
        let whole = PendingRead::whole(Purpose::Repair(number), life, (self.extent, self.last));
        PendingRead { cursor: self.cursor(), ..whole }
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

impl Repairs {
    /// Asks for the next block, and continues to write the file.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.retry(parts, now);
        if self.lost.is_empty() && self.restoring.is_empty() && self.hold.is_none() {
            return if self.retries.is_empty() { Next::ASLEEP } else { Next::Idle };
        }
        while self.lost.front().is_some_and(|lost| lost.request.is_none()) {
            self.ask_for_block(parts, now);
        }
        let next = self.write_patch(parts);
        self.hold_sessions(parts);
        next
    }

    fn hold_sessions(&mut self, parts: &mut Parts) {
        let patched = self.patch.iter().flat_map(|patch| &patch.replaced).map(|(id, ..)| id);
        let lost = self.lost.iter().chain(self.restoring.values()).map(|lost| &lost.session);
        let ids: BTreeSet<_> = lost.chain(patched).cloned().collect();
        if ids.is_empty() {
            parts.machine.residency.holds.release(self.hold.take());
        } else {
            parts.machine.residency.holds.set(&mut self.hold, HoldReason::Repair, ids.into());
        }
    }

    /// Asks the next member if one does not answer.
    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.unavailable.retain(|_, until| now.monotonic < *until);
        parts.files.damage.lacks_blocks = !(self.lost.is_empty() && self.retries.is_empty());
        self.failed.retain(|failed| self.retries.iter().any(|(.., extent)| extent == failed));
        let failed = self.retries.iter().find(|(.., extent)| self.failed.first() == Some(extent));
        parts.files.damage.unrepaired = failed.map(|(_, session, _)| session.clone());
        let late = |(_, _, at): &mut (_, _, Instant)| now.monotonic.since(*at) >= REPAIR_TIMEOUT;
        Next::again_if(self.lost.front_mut().and_then(|lost| lost.request.take_if(late)).is_some())
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        match notice {
            Notice::BlockLost(read, damage) => {
                return Break(self.block_lost(parts, *read, damage, now));
            }
            Notice::Snapshot { from, step, .. } if self.awaits(from, &step) => {
                let SnapshotStep::Events { runs, .. } = *step else { return Break(Next::Idle) };
                let runs = runs.into_iter().map_while(|run| parts.reads.checked(run));
                let runs: Vec<Run> = runs.collect();
                self.block_came(parts, from, &runs);
                return Break(Next::Again);
            }
            Notice::BlockRead(Purpose::Repair(number), events) => {
                let mut lost = self.restoring.remove(&number).expect("a repair waits for it");
                let Ok(events) = events else { return Break(Next::Idle) };
                lost.events.extend(events.to_events());
                if lost.is_here() {
                    self.keep_block(parts, &lost);
                } else {
                    self.restore(parts, lost);
                }
            }
            Notice::ReaderGone(purpose) => {
                self.lost.iter_mut().for_each(|it| it.waiting.retain(|it| it.purpose != purpose));
            }
            _ => return Continue(notice),
        }
        Break(Next::Idle)
    }

    /// Whether a message is the response to the request in flight.
    fn awaits(&self, from: NodeId, step: &SnapshotStep) -> bool {
        let SnapshotStep::Events { number, .. } = step else { return false };
        let request = self.lost.front().and_then(|lost| lost.request);
        request.is_some_and(|(member, asked, _)| (member, asked) == (from, *number))
    }

    /// Begins to repair a block that a reader waits for.
    fn block_lost(
        &mut self,
        parts: &mut Parts,
        read: PendingRead,
        damage: Damage,
        now: Now,
    ) -> Next {
        let session = if matches!(read.purpose, Purpose::Move(_)) {
            self.retry_later(read.life.session(), read.extent, now);
            None
        } else {
            session_of(parts, read.life.session(), read.life.number)
        };
        let block = session.and_then(|session| session.block_of(read.cursor.next()));
        let Some((session, (extent, last))) = session.zip(block) else {
            parts.fetched.push((read.purpose, Err(damage)));
            return Next::Idle;
        };
        if extent != read.extent {
            // The block was replaced since the read began.
            let stored = extent.archive().and_then(|archive| session.stored_in(archive));
            let last = last.min(read.last);
            parts.reads.request(PendingRead { extent, stored, last, ..read });
            return Next::Idle;
        }
        self.retry_later(read.life.session(), extent, now);
        parts.files.damage.lacks_blocks = true;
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
            None => {
                read_from_archive(parts, read, damage);
                return Next::Idle;
            }
        }
        if !waits {
            parts.fetched.push((purpose, Err(damage)));
        }
        Next::Again
    }

    fn retry_later(&mut self, session: &SessionId, extent: Extent, now: Now) {
        let is_new = self.retries.iter().all(|(.., known)| *known != extent);
        if is_new && self.retries.len() < REPAIRS_PER_SHARD {
            self.retries.push_back((now.monotonic + RETRY_INTERVAL, session.clone(), extent));
        }
    }

    /// Begins the next attempt that is due, unless its block was replaced, evicted or deleted.
    fn retry(&mut self, parts: &mut Parts, now: Now) {
        let (machine, is_idle) = (&mut parts.machine, self.lost.is_empty() && self.patch.is_none());
        let next = self.retries.front().filter(|(due, ..)| is_idle && *due <= now.monotonic);
        let Some((_, id, extent)) = next.cloned() else { return };
        let loaded = machine.load_in_passing(parts.pages, id.as_str());
        if loaded == Err(Unread::Pending) {
            return;
        }
        self.retries.pop_front();
        if let Some(slot) = machine.sessions.resident(id.as_str())
            && let Some(session) = machine.sessions.living(slot)
            && let Some(block) = session.block_of(extent.first).filter(|it| it.0 == extent)
        {
            let lost = Lost::new(id.clone(), session.life, block, NO_REPLICA);
            if !parts.options.cluster.is_alone() {
                self.lost.push_back(lost);
            } else if self.may_restore(&lost) {
                // Its disk may have failed only for a while. If not, the archive serves the read.
                let number = parts.reads.take_number();
                parts.reads.request(lost.read(session, number));
                self.restoring.insert(number, lost);
            }
        } else if loaded.is_ok() {
            return;
        }
        self.retry_later(&id, extent, now);
    }

    /// Asks the next member for the first block. If none is left, ends its repair.
    fn ask_for_block(&mut self, parts: &mut Parts, now: Now) {
        let Some(mut lost) = self.lost.pop_front() else { return };
        let group = &parts.groups[parts.options.home(parts.machine, lost.session.as_str())];
        let own = parts.options.cluster.own;
        let is_alive = |id: NodeId| id != own && parts.neighbours.is_alive(id, group.id);
        let fit = |id: &NodeId| !lost.asked.contains(id) && is_alive(*id);
        let Some(member) = group.node.membership().members().find(fit) else {
            let place = (lost.extent.chunk, lost.extent.offset);
            self.unavailable.insert(place, now.monotonic + SNAPSHOT_TIMEOUT);
            if !self.failed.contains(&lost.extent) {
                self.failed.push(lost.extent);
            }
            if !parts.options.cluster.is_alone() {
                lost.damage = NO_REPLICA;
            }
            for read in std::mem::take(&mut lost.waiting) {
                read_from_archive(parts, read, lost.damage);
            }
            return self.restore(parts, lost);
        };
        self.newest += 1;
        let number = self.newest;
        let step = SnapshotStep::PullEvents { number, wants: vec![lost.want()] };
        parts.sends.push((member, PeerMessage::Snapshot { group: group.id, step }));
        lost.asked.push(member);
        lost.request = Some((member, number, now.monotonic));
        self.lost.push_front(lost);
    }

    fn may_restore(&self, lost: &Lost) -> bool {
        let is_known = self.restoring.values().any(|known| known.extent == lost.extent);
        !is_known && self.restoring.len() < REPAIRS_PER_SHARD
    }

    /// Reads the next events of a block from the archive, if that has all of them.
    fn restore(&mut self, parts: &mut Parts, lost: Lost) {
        if !self.may_restore(&lost) {
            return;
        }
        let number = parts.reads.take_number();
        let Some(session) = session_of(parts, &lost.session, lost.life) else { return };
        let read = lost.read(session, number);
        if let Some(read) = in_archive(session, read).filter(|read| read.last == lost.last) {
            parts.reads.request(read);
            self.restoring.insert(number, lost);
        }
    }

    /// Takes the events that the first block waits for.
    fn block_came(&mut self, parts: &mut Parts, from: NodeId, runs: &[Run]) {
        let lost = self.lost.front_mut().expect("a repair awaits the response");
        let had = lost.events.len();
        lost.take(runs);
        lost.request = None;
        if had < lost.events.len() {
            // The member has more events than fit into one answer.
            lost.asked.retain(|id| *id != from);
        }
        if lost.is_here()
            && let Some(lost) = self.lost.pop_front()
        {
            self.keep_block(parts, &lost);
            for read in lost.waiting {
                let known = usize::try_from(read.cursor.next().0 - lost.extent.first.0);
                let behind = lost.events[known.expect("within a block")..].to_vec();
                parts.fetched.push((read.purpose, Ok(Block::Plain(behind))));
            }
        }
    }

    /// Adds a repaired block to the new chunk.
    fn keep_block(&mut self, parts: &mut Parts, lost: &Lost) {
        // The pass that erases a session which was deleted meanwhile would miss a later chunk.
        if session_of(parts, &lost.session, lost.life).is_none() {
            return;
        }
        let files = &mut parts.files;
        let Patch { chunk, replaced } = self.patch.get_or_insert_with(|| {
            let number = files.take_number();
            let chunk = ChunkWriter::create(files, number, Origin::Remote);
            Patch { chunk, replaced: Vec::new() }
        });
        if chunk.is_open() && !files.is_full(chunk.file()) && replaced.len() < BLOCKS_PER_PATCH {
            let block = Block::Plain(lost.events.clone());
            let block = parts.machine.without_text((&lost.session, lost.life), block);
            let entries = chunk.put(files, lost.session.as_str(), &[block]);
            let extents = entries.iter().map(|entry| entry.extent).collect();
            replaced.push((lost.session.clone(), lost.extent, extents));
            self.hold_sessions(parts);
        }
    }

    fn write_patch(&mut self, parts: &mut Parts) -> Next {
        let Some(Patch { chunk, replaced }) = &mut self.patch else { return Next::Idle };
        let files = &mut parts.files;
        let is_last = self.lost.is_empty() && self.restoring.is_empty();
        let is_full = files.is_full(chunk.file()) || BLOCKS_PER_PATCH <= replaced.len();
        match files.state(chunk.file()) {
            FileState::Open if is_last || is_full || !chunk.is_open() => {
                return Next::again_if(chunk.finish(files));
            }
            FileState::Durable if files.locks.may_change_extents() => self.put_patch(parts),
            // The readers have got their events all the same.
            FileState::NoSpace => {
                files.discard(chunk.file());
                self.patch = None;
            }
            FileState::Open | FileState::Ending | FileState::Durable => {}
        }
        Next::Idle
    }

    /// Replaces the damaged blocks with those of the new chunk.
    fn put_patch(&mut self, parts: &mut Parts) {
        let Some(Patch { chunk, replaced }) = self.patch.take() else { return };
        let (machine, files, mut used) = (&mut parts.machine, &mut parts.files, 0);
        assert_eq!(files.state(chunk.file()), FileState::Durable, "the new blocks exist");
        assert!(files.locks.may_change_extents(), "no job brings the old extents back");
        for (id, before, extents) in replaced {
            let Some(slot) = machine.sessions.find(id.as_str()) else { continue };
            let known = &machine.sessions.get(slot).extents;
            if let Some(place) = known.iter().position(|extent| *extent == before) {
                assert_eq!(extents[0].first, before.first, "a repair keeps the seqs");
                let patched = [&known[..place], &extents[..], &known[place + 1..]].concat();
                machine.replace_extents(id.as_str(), slot, patched);
                files.chunks.unreadable.remove(&before.chunk);
                files.chunks.release(before.chunk, before.bytes.into());
                self.retries.retain(|(.., extent)| *extent != before);
                used += 1;
            }
        }
        parts.facts.chunk_blocks_repaired += used;
        if used == 0 {
            return files.discard(chunk.file());
        }
        chunk.adopt(files);
        files.close(chunk.file());
        files.has_changes = true;
    }
}

fn session_of<'a>(parts: &'a Parts, id: &SessionId, life: u64) -> Option<&'a Session> {
    let sessions = &parts.machine.sessions;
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
fn read_from_archive(parts: &mut Parts, read: PendingRead, damage: Damage) {
    let (purpose, session) =
        (read.purpose, session_of(parts, read.life.session(), read.life.number));
    match session.filter(|_| purpose != Purpose::Scrub).and_then(|it| in_archive(it, read)) {
        Some(read) => parts.reads.request(read),
        None => parts.fetched.push((purpose, Err(damage))),
    }
}
