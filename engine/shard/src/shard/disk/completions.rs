//! Completions of the disk.

use model::ids::Now;
use model::packed::Block;

use crate::base::aligned::AlignedBuffer;
use crate::effect::{Completion, DamagedBlock, FileName, NoSpace};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::merge::Merge;
use crate::shard::Shard;

/// Monotonic microseconds between retries when the disk has no room.
const SPACE_RETRY_MICROS: u64 = 500_000;

impl Shard {
    pub(crate) fn completed(&mut self, completion: Completion, now: Now) {
        match completion {
            Completion::LogDurable { batch, buffer } => self.batch_durable(batch, buffer, now),
            Completion::LogRefused(write) => self.batch_refused(write, now),
            Completion::Reserved { bytes } => {
                self.space.reserve.resized(bytes, self.log_writes.refused.is_some(), now);
            }
            Completion::SegmentReady { number } => {
                self.wal.segment_ready(number);
                self.log_writes.segment_retry_at = None;
            }
            Completion::FileWritten { file, buffer } => {
                let import = self.imports.stream(file);
                let import = import.or(self.table_merges.stream(file));
                match import.or(self.repairs.stream(file)).or(self.eviction.stream(file)) {
                    Some(stream) => stream.written(buffer),
                    None => self.flush.written(file, buffer, &mut self.turn.ops),
                }
            }
            Completion::FilePublished { file } => {
                self.space.reserve.note_write();
                if !self.imports.published(file)
                    && !self.table_merges.published(file)
                    && !self.repairs.published(file)
                    && !self.eviction.published(file)
                    && let Some(floor) = self.flush.published(file, &mut self.turn.ops)
                {
                    self.flushed(floor);
                }
            }
            Completion::NoSpace { what } => self.no_space_for(what, now),
            Completion::FileRead { read, result } if self.log_reads.is_own(read) => {
                self.log_piece_read(result, now);
            }
            Completion::FileRead { read, result } if self.pages.is_own(read) => {
                let bytes = result.as_ref().ok().map(AlignedBuffer::as_slice);
                self.pages.done(&self.machine.residency.tables, read, bytes);
            }
            Completion::FileRead { read, result } if Merge::is_read(read) => {
                self.merge_read_done(read, result.as_ref().ok().map(AlignedBuffer::as_slice), now);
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
                let (read, events) = self.reads.done(shard, read, result);
                if read.purpose == Purpose::Scrub {
                    self.facts.blocks_scrubbed += 1;
                } else {
                    self.facts.chunk_reads += 1;
                }
                match events {
                    Ok(events) => self.fetched(read.purpose, Ok(events)),
                    Err(damage) => {
                        self.note_damage(&read, damage);
                        self.block_lost(read, damage);
                    }
                }
            }
            Completion::ArchiveRead { read, result } => {
                self.facts.archive_reads += 1;
                let (read, events) = self.reads.archive_done(read, result);
                self.facts.archive_read_failures += u64::from(events.is_err());
                self.fetched(read.purpose, events);
            }
            Completion::ArchiveCompared { number, outcome } => self.compared(number, outcome),
            Completion::BlocksErased { file, erased } => self.blocks_erased(file, erased),
            Completion::RemovalsDone => self.removals_done(),
            Completion::ArchiveForgot { number, is_done } => {
                self.archive_forgot(number, is_done, now)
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
            Purpose::Eviction(number) => self.eviction_block_fetched(number, events),
            Purpose::Keeper(born) => self.keeper_copies.fetched(born, events),
            Purpose::Scrub => self.scrub.read_ended(),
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
            self.damaged = Some(DamagedBlock { file, offset, session: id.clone(), cause });
        }
    }

    fn no_space_for(&mut self, what: NoSpace, now: Now) {
        let retry_at = now.monotonic + SPACE_RETRY_MICROS;
        match what {
            NoSpace::Segment(number) => {
                self.log_writes.segment_retry_at = Some(retry_at);
                self.wal.prepare_failed(number);
            }
            NoSpace::File(file) => {
                self.space.reserve.note_write();
                if self.imports.stream(file).is_some() {
                    self.end_import(false);
                } else if !self.repairs.give_up(file)
                    && !self.table_merges.give_up(file, now, &mut self.turn.ops)
                    && !self.eviction.give_up(file)
                {
                    self.flush.give_up(&mut self.machine, file, retry_at, &mut self.turn.ops);
                }
            }
        }
    }
}
