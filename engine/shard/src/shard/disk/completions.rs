//! Completions of the disk.

use model::aligned::AlignedBuffer;
use model::ids::Now;
use model::packed::Block;

use crate::effect::{Completion, DamagedBlock, FileName, NoSpace};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::file_set::FileSet;
use crate::files::file_writer::FileState;
use crate::shard::Shard;
use crate::shard::jobs::{Next, Notice};

impl Shard {
    pub(crate) fn completed(&mut self, completion: Completion, now: Now) {
        self.files.completed_at = now.monotonic;
        match completion {
            Completion::LogDurable { batch, buffer } => self.batch_durable(batch, buffer, now),
            Completion::LogRefused(write) => self.batch_refused(write, now),
            Completion::Reserved { bytes } => {
                let is_for_log = self.files.space.lacks_batch_room();
                self.files.space.reserve_mut().resized(bytes, is_for_log, now);
            }
            Completion::SegmentReady { number, is_sparse } => {
                self.wal.segment_ready(number);
                self.files.space.on_segment_ready(number, is_sparse);
            }
            Completion::FileWritten { file, buffer } => self.files.written(file, buffer),
            Completion::FilePublished { file } => {
                self.files.ended(file, FileState::Durable);
                // Each installation waits for the reserve's size, and a new node has one per group.
                if matches!(file, FileName::Snapshot(_)) {
                    self.adjust_reserve(now);
                }
            }
            Completion::NoSpace { what: NoSpace::File(file) } => {
                self.files.ended(file, FileState::NoSpace);
            }
            Completion::NoSpace { what: NoSpace::Segment(number) } => {
                self.files.space.on_segment_refused(now);
                self.wal.prepare_failed(number);
                self.look_at_log(now);
            }
            Completion::FileRead { read, result } if self.log_reads.is_own(read) => {
                self.log_piece_read(result, now);
            }
            Completion::FileRead { read, result } if self.pages.is_own(read) => {
                let bytes = result.as_ref().ok().map(AlignedBuffer::as_slice);
                self.pages.done(&self.machine.residency.tables, read, bytes);
            }
            Completion::FileRead { read, result } if FileSet::is_read_of_job(read) => {
                self.turn.notices.push_back(Notice::FileRead(read, result.ok()));
            }
            Completion::FileRead { read, result } if self.reads.ahead.is_own(read) => {
                self.facts.chunk_reads += 1;
                for (purpose, block) in
                    self.reads.region_done(self.options.shard.0, read, result.ok())
                {
                    self.fetched(purpose, Ok(block));
                }
            }
            Completion::FileRead { read, result } => {
                let shard = self.options.shard.0;
                if let Some((read, events)) = self.reads.done(shard, read, result) {
                    self.chunk_block_read(read, events);
                }
            }
            Completion::ArchiveRead { read, result } => {
                self.facts.archive_reads += 1;
                let (read, events) = self.reads.archive_done(read, result);
                self.facts.archive_read_failures += u64::from(events.is_err());
                self.fetched(read.purpose, events);
            }
            Completion::ArchiveCompared { number, outcome } => {
                self.turn.notices.push_back(Notice::Compared(number, outcome));
            }
            // A failure only leaves their space taken.
            Completion::BlocksErased { .. } if self.files.is_freeing_blocks() => {
                self.files.erased();
            }
            Completion::BlocksErased { file, erased } => {
                self.turn.notices.push_back(Notice::BlocksErased(file, erased));
            }
            Completion::Compressed(packs) => self.files.compressed = Some(packs),
            Completion::RemovalsDone => self.turn.notices.push_back(Notice::RemovalsDone),
            Completion::ArchiveErased { number, is_done } => {
                self.turn.notices.push_back(Notice::ArchiveErased { number, is_done });
            }
        }
    }

    /// Gives a block of a chunk to its reader, or starts its repair.
    pub(crate) fn chunk_block_read(&mut self, read: PendingRead, events: Result<Block, Damage>) {
        if read.purpose == Purpose::Scrub {
            self.facts.blocks_scrubbed += 1;
        } else {
            self.facts.chunk_reads += 1;
        }
        match events {
            Ok(events) => self.fetched(read.purpose, Ok(events)),
            Err(damage) => {
                self.note_damage(&read, damage);
                self.files.chunks.suspect_damage(read.extent.chunk);
                self.turn.notices.push_back(Notice::BlockLost(Box::new(read), damage));
            }
        }
    }

    /// Gives a reader its events, or the error of their read.
    pub(crate) fn fetched(&mut self, purpose: Purpose, events: Result<Block, Damage>) {
        match purpose {
            Purpose::Tail(tail) => {
                self.tails.fetched(tail, events, &mut self.machine, &mut self.reads)
            }
            Purpose::Page(ticket) => {
                let reads = &mut self.reads;
                let reply = self.queries.pages.fetched(ticket, events, &self.machine, reads);
                self.turn.replies.extend(reply.map(|reply| (ticket, reply)));
            }
            Purpose::Blocks(ticket, part) => {
                let reply = self.queries.block_pages.fetched((ticket, part), events);
                self.turn.replies.extend(reply.map(|reply| (ticket, reply)));
            }
            Purpose::EventRequest(id, place) => self.served_block_fetched(id, place, events),
            Purpose::Move(_)
            | Purpose::Erasure(_)
            | Purpose::Repair(_)
            | Purpose::Keeper(_)
            | Purpose::Scrub => {
                self.turn.notices.push_back(Notice::BlockRead(purpose, events));
                self.turn.next = Next::Again;
            }
        }
    }

    /// Reports a failed read to the operator, unless the block was erased or replaced meanwhile.
    fn note_damage(&mut self, read: &PendingRead, cause: Damage) {
        let (sessions, id) = (&self.machine.sessions, read.life.session());
        let session = sessions.resident(id.as_str()).map(|slot| sessions.get(slot));
        let block = session.and_then(|session| session.block_of(read.extent.first));
        if block.is_some_and(|(extent, _)| extent == read.extent) {
            self.facts.chunk_read_failures += 1;
            let (file, offset) = (FileName::Chunk(read.extent.chunk), read.extent.offset);
            self.files.damage.block =
                Some(DamagedBlock { file, offset, session: id.clone(), cause });
        }
    }
}
