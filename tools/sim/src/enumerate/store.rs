//! The files of one shard during a script: the durable ones, and the operations in flight. The log
//! has one write in flight. All other operations are done one after the other, each durable before
//! the next begins. So a crash leaves any sectors of the log write, and a prefix of the other
//! operations.

use std::collections::VecDeque;
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::packed::Pack;
use shard::effect::{Completion, DiskOp, LogWrite, NoSpace, ReadId};

use crate::machines::files::{Files, SECTOR_BYTES};

impl Files {
    pub(crate) fn carry_out(&mut self, op: &DiskOp, segment_bytes: usize) {
        match op {
            DiskOp::LogWrite(write) => self.land(write, |_| true),
            DiskOp::SegmentPrepare { number, recycle, .. } => {
                self.prepare(*number, *recycle, segment_bytes);
            }
            DiskOp::SegmentRemove { number } => {
                self.segments.remove(number).expect("a removed segment is there");
            }
            DiskOp::FileWrite { file, offset, buffer } => {
                self.write(*file, *offset, buffer.as_slice());
            }
            DiskOp::FilePublish { file } => self.publish(*file),
            DiskOp::FileRemove { file } => {
                self.unnamed.remove(file);
                self.named.remove(file);
            }
            DiskOp::FileRead { .. }
            | DiskOp::Reserve { .. }
            | DiskOp::Compress(_)
            | DiskOp::ArchiveRead(_)
            | DiskOp::ArchiveCompare(_)
            | DiskOp::ArchiveErase(_)
            | DiskOp::AwaitRemovals
            | DiskOp::EraseBlocks(_) => {}
        }
    }

    /// Writes those sectors of a log write for which `lands` is true.
    pub(crate) fn land(&mut self, write: &LogWrite, lands: impl Fn(usize) -> bool) {
        let image = self.segments.get_mut(&write.segment).expect("the log writes to what is there");
        let image = Arc::make_mut(image);
        let begin = usize::try_from(write.offset).expect("an offset fits the memory");
        for (sector, bytes) in write.buffer.as_slice().chunks(SECTOR_BYTES).enumerate() {
            if lands(sector) {
                let at = begin + sector * SECTOR_BYTES;
                image[at..at + bytes.len()].copy_from_slice(bytes);
            }
        }
    }

    /// The sectors that a log write would change.
    pub(crate) fn changed_by(&self, write: &LogWrite) -> Vec<usize> {
        let image = &self.segments[&write.segment];
        let begin = usize::try_from(write.offset).expect("an offset fits the memory");
        let sectors = write.buffer.as_slice().chunks(SECTOR_BYTES).enumerate();
        let changed = sectors.filter(|(sector, bytes)| {
            let at = begin + sector * SECTOR_BYTES;
            image[at..at + bytes.len()] != **bytes
        });
        changed.map(|(sector, _)| sector).collect()
    }
}

/// Files with the operations in flight.
#[derive(Debug, Default)]
pub(crate) struct Store {
    pub(crate) files: Files,
    /// The log write in flight.
    pub(crate) log: Option<LogWrite>,
    /// Other operations, the next one first.
    pub(crate) queue: VecDeque<DiskOp>,
    pub(crate) reads: VecDeque<DiskOp>,
    /// Until when the log, and the other operations, are stalled.
    pub(crate) log_held: u64,
    pub(crate) queue_held: u64,
    segment_bytes: usize,
}

/// The result of an operation on a file.
pub(crate) enum Done {
    Completed(Completion),
    /// No completion follows.
    Silent,
}

impl Store {
    pub(crate) fn new(files: Files, segment_bytes: u64) -> Store {
        let segment_bytes = usize::try_from(segment_bytes).expect("a segment fits the memory");
        Store { files, segment_bytes, ..Store::default() }
    }

    /// Whether no operation is in flight, apart from stalled ones.
    pub(crate) fn is_quiet(&self, now: u64) -> bool {
        let log = self.log.is_none() || now < self.log_held;
        let queue = self.queue.is_empty() || now < self.queue_held;
        log && queue && self.reads.is_empty()
    }

    pub(crate) fn segment_bytes(&self) -> usize {
        self.segment_bytes
    }

    /// Makes the log write durable.
    pub(crate) fn finish_log(&mut self) -> Completion {
        let write = self.log.take().expect("a log write is in flight");
        self.files.land(&write, |_| true);
        self.files.store_end(&write);
        Completion::LogDurable { batch: write.batch, buffer: write.buffer }
    }

    /// Finishes the next of the other operations.
    pub(crate) fn finish_next(&mut self) -> Done {
        let op = self.queue.pop_front().expect("something is to be done");
        self.files.carry_out(&op, self.segment_bytes);
        match op {
            DiskOp::SegmentPrepare { number, .. } => {
                Done::Completed(Completion::SegmentReady { number, is_sparse: false })
            }
            DiskOp::FileWrite { file, buffer, .. } => {
                Done::Completed(Completion::FileWritten { file, buffer })
            }
            DiskOp::FilePublish { file } => Done::Completed(Completion::FilePublished { file }),
            DiskOp::Reserve { bytes } => Done::Completed(Completion::Reserved { bytes }),
            DiskOp::Compress(packs) => {
                Done::Completed(Completion::Compressed(Pack::compress_all(&packs)))
            }
            DiskOp::SegmentRemove { .. } | DiskOp::FileRemove { .. } => Done::Silent,
            DiskOp::LogWrite(_) | DiskOp::FileRead { .. } => {
                unreachable!("these wait elsewhere")
            }
            DiskOp::ArchiveRead(_)
            | DiskOp::ArchiveCompare(_)
            | DiskOp::ArchiveErase(_)
            | DiskOp::AwaitRemovals
            | DiskOp::EraseBlocks(_) => {
                unreachable!("nothing leaves the disk without an archive")
            }
        }
    }

    /// Fails the next of the other operations for lack of space.
    pub(crate) fn refuse_next(&mut self) -> Completion {
        let op = self.queue.pop_front().expect("something is to be done");
        match op {
            DiskOp::SegmentPrepare { number, recycle, .. } => {
                if let Some(old) = recycle {
                    self.files.segments.remove(&old);
                }
                Completion::NoSpace { what: NoSpace::Segment(number) }
            }
            DiskOp::FileWrite { file, .. } | DiskOp::FilePublish { file } => {
                self.files.unnamed.remove(&file);
                Completion::NoSpace { what: NoSpace::File(file) }
            }
            _ => unreachable!("removing needs no room"),
        }
    }

    /// Finishes the oldest read.
    pub(crate) fn finish_read(&mut self) -> (ReadId, Result<AlignedBuffer, String>) {
        match self.reads.pop_front() {
            Some(DiskOp::FileRead { read, file, offset, bytes, .. }) => {
                (read, self.files.read(file, offset, bytes))
            }
            _ => unreachable!("a read was asked for"),
        }
    }

    /// Ends the process. Its operations in flight never happen.
    pub(crate) fn crash(&mut self) {
        self.log = None;
        self.queue.clear();
        self.reads.clear();
        (self.log_held, self.queue_held) = (0, 0);
        self.files.crash();
    }
}
