//! Reads of sealed blocks and of the archive, a bounded number at a time. Each tail or page has at
//! most one pending read, so the queues are bounded by the tails and pages of the shard.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use model::aligned::AlignedBuffer;
use model::api::Event;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use model::limits::{
    ARCHIVE_READS_PER_SHARD, BLOCK_BYTES, PACK_BYTES_MAX, READS_IN_FLIGHT_BYTES_MAX,
    READS_IN_FLIGHT_MAX,
};
use model::packed::{Block, Decompressor};

use crate::cluster::peer::Run;
use crate::effect::{ArchiveRead, DiskOp, FileName, ReadId, ReadSource, TailId, Ticket};
use crate::files::block_check::BlockCheck;
use crate::files::chunk::{Damage, read_block};
use crate::files::kept_blocks::KeptBlocks;
use crate::files::read_ahead::{ReadAhead, Region};
use crate::state::forks::Source;
use crate::state::session::Extent;

/// The JSON of the small blocks that a turn checks, unless it also works on a large one. Each block
/// counts as [`BLOCK_BYTES`] more, for its decompressor's tables.
const SMALL_BYTES_PER_TURN: usize = 32 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Tail(TailId),
    Page(Ticket),
    /// A part of a page of blocks. Its reader unpacks the block itself.
    Blocks(Ticket, usize),
    /// A part of a request for events from another replica.
    EventRequest(u64, usize),
    /// A block that is moved to another chunk, by the number of the request.
    Move(u64),
    /// The same for a block that erasure moves. That cannot wait until a reader repairs it.
    Erasure(u64),
    /// The archive's copy of a damaged block, by the number of the request.
    Repair(u64),
    /// A copy for a keeper, by the `born` of the session that is read.
    Keeper(u64),
    /// The scrub, which needs only the checksum.
    Scrub,
}

impl Purpose {
    /// Clients read the same blocks again. All others read a block once, or must check the disk.
    fn source(self) -> ReadSource {
        match self {
            Purpose::Tail(_) | Purpose::Page(_) | Purpose::Blocks(..) => ReadSource::Cache,
            Purpose::EventRequest(..)
            | Purpose::Move(_)
            | Purpose::Erasure(_)
            | Purpose::Repair(_)
            | Purpose::Keeper(_)
            | Purpose::Scrub => ReadSource::Disk,
        }
    }
}

/// A read that a tail, a page or another task waits for.
#[derive(Debug, Clone)]
pub(crate) struct PendingRead {
    pub(crate) purpose: Purpose,
    pub(crate) life: NumberedLife,
    /// See [`ArchiveRead::stored`].
    pub(crate) stored: Option<Point>,
    pub(crate) extent: Extent,
    /// The reader has all events up to here.
    pub(crate) cursor: Seq,
    /// The last event that the reader needs. A block is read whole all the same; an archive has no
    /// blocks.
    pub(crate) last: Seq,
    /// See [`ArchiveRead::nearby`].
    pub(crate) nearby: Option<RangeInclusive<Seq>>,
}

/// Reads in flight and reads that wait for their turn. An archive may take seconds, so its reads
/// have a queue of their own and do not delay reads from disk.
#[derive(Debug, Default)]
pub(crate) struct Reads {
    next: u64,
    in_flight: BTreeMap<ReadId, (PendingRead, ReadSource)>,
    waiting: VecDeque<PendingRead>,
    /// The same for events that only the archive has.
    archive_in_flight: BTreeMap<ReadId, PendingRead>,
    archive_waiting: VecDeque<PendingRead>,
    /// Reads of tails and pages whose blocks have arrived. They still count as in flight.
    checking: VecDeque<(PendingRead, BlockCheck)>,
    /// The same for blocks that need one step. A list with `last_event` reads many at once.
    small: VecDeque<(PendingRead, Block)>,
    /// Operations for the disk, submitted at the end of the turn.
    pub(crate) ops: Vec<DiskOp>,
    pub(crate) kept: KeptBlocks,
    pub(crate) ahead: ReadAhead,
    pub(crate) decompressor: Decompressor,
}

impl Reads {
    pub(crate) fn request(&mut self, pending: PendingRead) {
        assert!(pending.extent.first <= pending.cursor.next(), "the block holds the next event");
        assert!(pending.cursor < pending.last, "an event is wanted");
        match pending.extent.archive() {
            Some(_) => self.archive_waiting.push_back(pending),
            None => self.waiting.push_back(pending),
        }
        self.start();
    }

    /// Requests a block as a part of a region. Returns its events if the region is in memory.
    pub(crate) fn request_within(
        &mut self,
        shard: u32,
        pending: PendingRead,
        region: Region,
    ) -> Option<Block> {
        if let Some(bytes) = self.ahead.kept(region) {
            match pending.decode(shard, (bytes, region.start), &mut self.decompressor) {
                Ok(block) => return Some(block),
                Err(_) => self.request(pending),
            }
        } else if let Some(waiting) = self.ahead.waiting_for(region) {
            waiting.push(pending);
        } else if self.ahead.is_busy() {
            self.request(pending);
        } else {
            let read = self.name();
            self.ops.push(self.ahead.begin(read, region, pending));
        }
        None
    }

    /// Completes the read of a region. Returns the intact blocks that readers wait for.
    pub(crate) fn region_done(
        &mut self,
        shard: u32,
        read: ReadId,
        bytes: Option<AlignedBuffer>,
    ) -> Vec<(Purpose, Block)> {
        let (mut reading, mut blocks) = (self.ahead.end(read), Vec::new());
        for pending in std::mem::take(&mut reading.waiting) {
            let part = bytes.as_ref().map(|bytes| (bytes.as_slice(), reading.region.start));
            match part.and_then(|part| pending.decode(shard, part, &mut self.decompressor).ok()) {
                Some(block) => blocks.push((pending.purpose, block)),
                None => self.request(pending),
            }
        }
        if let Some(bytes) = bytes {
            self.ahead.keep(&reading, bytes);
        }
        blocks
    }

    fn start(&mut self) {
        while self.in_flight.len() + self.checking.len() + self.small.len() < READS_IN_FLIGHT_MAX
            && self.waiting.front().is_some_and(|next| self.has_memory_for(next))
            && let Some(pending) = self.waiting.pop_front()
        {
            let source = pending.purpose.source();
            self.read_file(pending, source);
        }
        while self.archive_in_flight.len() < ARCHIVE_READS_PER_SHARD
            && let Some(pending) = self.archive_waiting.pop_front()
        {
            let read = self.name();
            self.ops.push(DiskOp::ArchiveRead(ArchiveRead {
                read,
                archive: pending.extent.archive().expect("it waited with those of archives"),
                life: pending.life.clone(),
                stored: pending.stored,
                first: pending.cursor.next(),
                last: pending.last,
                nearby: pending.nearby.clone(),
            }));
            self.archive_in_flight.insert(read, pending);
        }
    }

    /// A large event waits for others of its kind. Their completions start it.
    fn has_memory_for(&self, next: &PendingRead) -> bool {
        let bytes = |read: &PendingRead| read.extent.bytes as usize;
        let in_flight = || self.in_flight.values().map(|(read, _)| bytes(read)).sum::<usize>();
        bytes(next) <= PACK_BYTES_MAX || in_flight() < READS_IN_FLIGHT_BYTES_MAX
    }

    fn read_file(&mut self, pending: PendingRead, source: ReadSource) {
        let block = BLOCK_BYTES as u64;
        let begin = pending.extent.offset / block * block;
        let end = (pending.extent.offset + u64::from(pending.extent.bytes)).next_multiple_of(block);
        let read = self.name();
        self.ops.push(DiskOp::FileRead {
            read,
            file: FileName::Chunk(pending.extent.chunk),
            offset: begin,
            bytes: usize::try_from(end - begin).expect("a block is bounded by a record"),
            source,
        });
        self.in_flight.insert(read, (pending, source));
    }

    /// The oldest read from disk of a single block, or else of a region.
    pub(crate) fn oldest_read(&self) -> Option<ReadId> {
        self.in_flight.keys().next().copied().or_else(|| self.ahead.oldest_read())
    }

    /// The sessions whose blocks are being read, or will be.
    pub(crate) fn sessions(&self) -> impl Iterator<Item = &SessionId> {
        let from_files = self.in_flight.values().map(|(read, _)| read);
        let in_flight = from_files.chain(self.archive_in_flight.values());
        let waiting = self.waiting.iter().chain(&self.archive_waiting).chain(self.ahead.waiting());
        let checking = self.checking.iter().map(|(read, _)| read);
        let small = self.small.iter().map(|(read, _)| read);
        in_flight.chain(waiting).chain(checking).chain(small).map(|read| read.life.session())
    }

    /// A number for a request to the disk or the archive. None is used twice, so a late response
    /// matches no later request.
    pub(crate) fn take_number(&mut self) -> u64 {
        self.next += 1;
        self.next
    }

    fn name(&mut self) -> ReadId {
        ReadId(self.take_number())
    }

    /// Checks the block that another replica has sent.
    pub(crate) fn checked(&mut self, run: Run) -> Option<Run> {
        let block = run.block.map(|block| block.checked(&mut self.decompressor));
        Some(Run { block: block.transpose().ok()?, ..run })
    }

    /// Drops the pending read of a reader that is gone. The result of a read in flight is ignored.
    pub(crate) fn forget(&mut self, purpose: Purpose) {
        self.waiting.retain(|pending| pending.purpose != purpose);
        self.archive_waiting.retain(|pending| pending.purpose != purpose);
    }

    /// Completes a read from disk. Returns the pending read, and the events after its cursor.
    /// `None` if [`Reads::continue_checks`] will return them, or if the block is read again.
    pub(crate) fn done(
        &mut self,
        shard: u32,
        read: ReadId,
        result: Result<AlignedBuffer, String>,
    ) -> Option<(PendingRead, Result<Block, Damage>)> {
        let (pending, source) = self.in_flight.remove(&read).expect("the read was asked for, once");
        let may_be_cached = source == ReadSource::Cache && result.is_ok();
        let block = result.map_err(|_| "block cannot be read").and_then(|buffer| {
            let start = pending.extent.offset / BLOCK_BYTES as u64 * BLOCK_BYTES as u64;
            pending.unchecked(shard, (buffer.as_slice(), start))
        });
        // A bad copy in the page cache is no damage of the disk.
        if may_be_cached && block.is_err() {
            self.read_file(pending, ReadSource::Disk);
            return None;
        }
        if matches!(pending.purpose, Purpose::Tail(_) | Purpose::Page(_))
            && let Ok(block @ Block::Packed { .. }) = block
        {
            match BlockCheck::of(&block) {
                Some(check) => self.checking.push_back((pending, check)),
                None => self.small.push_back((pending, block)),
            }
            return None;
        }
        self.start();
        let events = block.and_then(|block| pending.check(block, &mut self.decompressor));
        Some((pending, events))
    }

    pub(crate) fn is_checking(&self) -> bool {
        !(self.checking.is_empty() && self.small.is_empty())
    }

    /// Does one turn's checks. Returns the reads that are complete.
    pub(crate) fn continue_checks(&mut self) -> Vec<(PendingRead, Result<Block, Damage>)> {
        let mut room = if self.checking.is_empty() { SMALL_BYTES_PER_TURN } else { 1 };
        let mut done = Vec::from_iter(self.continue_check());
        while 0 < room
            && let Some((pending, block)) = self.small.pop_front()
        {
            room = room.saturating_sub(BLOCK_BYTES + block.json_bytes());
            done.push((pending, block.checked(&mut self.decompressor)));
        }
        self.start();
        done
    }

    /// Does one step of the oldest check. Returns its read after the last step.
    fn continue_check(&mut self) -> Option<(PendingRead, Result<Block, Damage>)> {
        let (_, check) = self.checking.front_mut()?;
        let events = check.step(&mut self.decompressor).transpose()?;
        let (pending, _) = self.checking.pop_front()?;
        Some((pending, events))
    }

    /// Completes a read from the archive. Returns the pending read, and the events after its
    /// cursor.
    pub(crate) fn archive_done(
        &mut self,
        read: ReadId,
        result: Result<Vec<Event>, String>,
    ) -> (PendingRead, Result<Block, Damage>) {
        let pending = self.archive_in_flight.remove(&read).expect("the read was asked for, once");
        self.start();
        let events = result.map_err(|_| "the archive cannot be read").and_then(|events| {
            let mut follows = events.iter().zip(pending.cursor.next().0..);
            let is_wanted = events.last().is_some_and(|event| event.seq <= pending.last);
            if is_wanted && follows.all(|(event, seq)| event.seq.0 == seq) {
                Ok(Block::Plain(events))
            } else {
                Err("the archive gave other events")
            }
        });
        (pending, events)
    }
}

impl PendingRead {
    /// The read of a whole block on this disk, which is given with its last event.
    pub(crate) fn whole(purpose: Purpose, life: NumberedLife, block: (Extent, Seq)) -> PendingRead {
        let (extent, last) = block;
        let cursor = Seq(extent.first.0 - 1);
        PendingRead { purpose, life, stored: None, extent, cursor, last, nearby: None }
    }

    /// The events after its cursor, from bytes of the chunk that begin at `start`.
    fn decode(
        &self,
        shard: u32,
        (bytes, start): (&[u8], u64),
        decompressor: &mut Decompressor,
    ) -> Result<Block, Damage> {
        self.check(self.unchecked(shard, (bytes, start))?, decompressor)
    }

    fn check(&self, block: Block, decompressor: &mut Decompressor) -> Result<Block, Damage> {
        if matches!(self.purpose, Purpose::Blocks(..) | Purpose::Scrub) {
            return Ok(block);
        }
        block.checked(decompressor)
    }

    fn unchecked(&self, shard: u32, (bytes, start): (&[u8], u64)) -> Result<Block, Damage> {
        let skip = usize::try_from(self.extent.offset - start).expect("the bytes are in memory");
        let bytes =
            bytes.get(skip..skip + self.extent.bytes as usize).ok_or("block is cut short")?;
        let block = read_block(bytes, shard, self.life.session().as_str(), self.extent)?;
        let seqs = self.cursor.next()..=block.last();
        block.within(seqs).ok_or("block ends before the event it should hold")
    }
}

impl Source<'_> {
    /// The read of the block behind a cursor; `None` if no block has the next event.
    pub(crate) fn read(&self, purpose: Purpose, cursor: Seq) -> Option<PendingRead> {
        let (extent, last) = self.session.block_of(cursor.next())?;
        let nearby = matches!(purpose, Purpose::Page(_)).then_some(extent.first..=last);
        let (life, last) = (self.session.numbered_life(self.id.clone()), last.min(self.last));
        let stored = extent.archive().and_then(|archive| self.session.stored_in(archive));
        Some(PendingRead { purpose, life, stored, extent, cursor, last, nearby })
    }
}
