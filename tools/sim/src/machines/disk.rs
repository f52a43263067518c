//! The disk of one shard, with worse faults than a real one. Of writes that were not synced, any
//! subset of the sectors may persist. A sync may lie, a write may be lost or go to another place,
//! bits may rot, space may run out, and the disk may be slow or stall.
//!
//! ```text
//!  submit -> in flight -> finish: what the process sees
//!               |            |
//!               +-- kill: lands whole, late or never
//!               +-- power cut: any subset of its sectors; and what a lying sync had only promised
//! ```

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use histories::stored_text;
use model::aligned::AlignedBuffer;
use model::limits::BLOCK_BYTES;
use model::packed::Pack;
use shard::chunk::{TRAILER_BYTES, erase_blocks, read_trailer};
use shard::effect::{
    ArchiveCompare, ArchiveErase, ArchiveRead, Compared, Completion, DiskOp, EraseError, Erased,
    FileName, LogWrite, NoSpace, SegmentNumber,
};

use crate::base::count::{Counters, Fault, Reached};
use crate::base::dice::Dice;
use crate::machines::files::{Files, SECTOR_BYTES};

/// The current behaviour of a disk, which the nemesis changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Health {
    /// Minimum and maximum microseconds of a write with its sync.
    pub(crate) write_micros: (u64, u64),
    /// A write of the log takes this many times as long as one of another file.
    pub(crate) log_times: u64,
    /// Every operation takes this many times as long.
    pub(crate) slowness: u64,
    /// No operation finishes.
    pub(crate) stuck: bool,
    /// Other programs have taken all free space, and take what the shard frees. Only room from the
    /// reserve is left.
    pub(crate) full: bool,
    /// Overwriting the log needs room too.
    pub(crate) copies_on_write: bool,
    /// Syncs report success, but the data is not durable yet.
    pub(crate) lies: bool,
    /// Such data is lost as a whole: the end of the log is missing without a trace.
    pub(crate) forgets: bool,
    /// Chance per thousand that a read of a chunk fails.
    pub(crate) read_errors: u32,
    /// Chance per thousand that a read of a chunk returns a wrong bit.
    pub(crate) read_rot: u32,
}

/// Bytes that a finding shows behind a text.
const SHOWN_BYTES: usize = 10;

impl Health {
    /// A disk without faults.
    pub(crate) fn good(write_micros: (u64, u64)) -> Health {
        Health {
            write_micros,
            log_times: 1,
            slowness: 1,
            stuck: false,
            full: false,
            copies_on_write: false,
            lies: false,
            forgets: false,
            read_errors: 0,
            read_rot: 0,
        }
    }
}

/// A fault of the next log write that finishes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mishap {
    /// The write or its sync fails, and the process ends.
    Error,
    /// The data is never written.
    Lost,
    /// The data is written to another place.
    Misdirected,
}

/// Identifies an operation in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct OpNumber(pub(crate) u64);

/// The result of an operation.
#[derive(Debug)]
pub(crate) enum Finished {
    Done(Completion),
    /// A log write has failed, and the process ends.
    Fatal,
    /// The operation is not in flight any more, because its process has ended.
    Forgotten,
}

/// How a process ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// The machine keeps running: what was written stays.
    Kill,
    /// The machine loses power: only synced data is sure to stay.
    PowerCut,
}

/// The files of one shard.
#[derive(Debug)]
pub(crate) struct Disk {
    segment_bytes: usize,
    pub(crate) files: Files,
    in_flight: BTreeMap<OpNumber, DiskOp>,
    next: u64,
    /// The old content under writes that a lying sync has only claimed to be durable.
    promised: Vec<Patch>,
    /// Whether all such writes are lost together.
    forgets: bool,
    /// Removed names whose removal is not durable yet, oldest first.
    removed: VecDeque<Removed>,
    /// Writes of killed processes that have not landed yet.
    late: Vec<Patch>,
    /// The size of the reserve, and the bytes that it has released on a full disk.
    reserved: u64,
    released: u64,
    /// The bytes that the shard may use, if other programs have taken the rest for good.
    pub(crate) capacity: Option<u64>,
    /// The first segment of the process, and those that began without their space.
    first_segment: Option<SegmentNumber>,
    sparse: BTreeSet<SegmentNumber>,
    pub(crate) health: Health,
    /// Microseconds spent on log writes since the counter was last reset.
    pub(crate) log_micros: u64,
    /// Number of reads that have failed, or have returned a flipped bit.
    pub(crate) bad_reads: u64,
    /// The fault of the next log write, if any.
    pub(crate) mishap: Option<Mishap>,
    dice: Dice,
}

#[derive(Debug, Clone)]
struct Patch {
    segment: SegmentNumber,
    offset: usize,
    bytes: Vec<u8>,
}

#[derive(Debug)]
enum Removed {
    Segment(SegmentNumber, Arc<Vec<u8>>),
    File(FileName, Arc<Vec<u8>>),
}

/// The space of some bytes within a capacity. Simulated files are so small that their padding would
/// outweigh them, so zeros count as holes.
fn stored_bytes(bytes: &[u8]) -> u64 {
    bytes.iter().map(|byte| u64::from(*byte != 0)).sum()
}

impl Disk {
    pub(crate) fn new(segment_bytes: u64, health: Health, dice: Dice) -> Disk {
        Disk {
            segment_bytes: usize::try_from(segment_bytes).expect("a segment fits the memory"),
            files: Files::default(),
            in_flight: BTreeMap::new(),
            next: 0,
            promised: Vec::new(),
            forgets: false,
            removed: VecDeque::new(),
            late: Vec::new(),
            reserved: 0,
            released: 0,
            capacity: None,
            first_segment: None,
            sparse: BTreeSet::new(),
            health,
            log_micros: 0,
            bad_reads: 0,
            mishap: None,
            dice,
        }
    }

    /// Bytes of all published files, without the log.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.files.named.values().map(|bytes| bytes.len() as u64).sum()
    }

    /// Files that have a text, packed or not, each with what stands there.
    pub(crate) fn files_with(&self, text: &str) -> Vec<(FileName, String)> {
        let Files { segments, named, unnamed, .. } = &self.files;
        let segments = segments.iter().map(|(number, bytes)| (FileName::Segment(*number), bytes));
        let files = named.iter().chain(unnamed).map(|(name, bytes)| (*name, bytes));
        segments
            .chain(files)
            .filter_map(|(name, bytes)| {
                let found = stored_text::find(bytes, text)?;
                let found = &found[..found.len().min(text.len() + SHOWN_BYTES)];
                Some((name, String::from_utf8_lossy(found).into_owned()))
            })
            .collect()
    }

    /// Drops late writes to segments that a starting process has removed. They go to the old file,
    /// even if a new one has its name.
    pub(crate) fn forget_late_writes(&mut self, segments: &[SegmentNumber]) {
        self.late.retain(|patch| !segments.contains(&patch.segment));
    }

    /// Starts an operation, and returns its duration in microseconds. Removals are done at once.
    pub(crate) fn submit(&mut self, op: DiskOp) -> Option<(OpNumber, u64)> {
        match op {
            DiskOp::SegmentRemove { number } => {
                let bytes =
                    self.files.segments.remove(&number).expect("a removed segment is there");
                self.late.retain(|patch| patch.segment != number);
                self.removed.push_back(Removed::Segment(number, bytes));
                return None;
            }
            DiskOp::FileRemove { file } => {
                self.files.unnamed.remove(&file);
                if let Some(bytes) = self.files.named.remove(&file) {
                    self.removed.push_back(Removed::File(file, bytes));
                }
                return None;
            }
            _ => {}
        }
        let (first, last) = self.health.write_micros;
        let is_log = matches!(op, DiskOp::LogWrite(_));
        let times = if is_log { self.health.log_times } else { 1 };
        // The reserve changes without a write of data or a sync.
        let is_quick = matches!(op, DiskOp::Reserve { .. });
        let micros = if is_quick { first } else { self.dice.between(first, last) };
        let micros = micros * times * self.health.slowness;
        self.log_micros += if is_log { micros } else { 0 };
        let number = OpNumber(self.next);
        self.next += 1;
        self.in_flight.insert(number, op);
        Some((number, micros))
    }

    /// The log write in flight under this number.
    pub(crate) fn log_write(&self, number: OpNumber) -> Option<&LogWrite> {
        match self.in_flight.get(&number) {
            Some(DiskOp::LogWrite(write)) => Some(write),
            _ => None,
        }
    }

    pub(crate) fn finish(&mut self, number: OpNumber, counters: &mut Counters) -> Finished {
        let Some(op) = self.in_flight.remove(&number) else { return Finished::Forgotten };
        self.released = self.free_bytes().unwrap_or(self.released);
        let completion = match op {
            DiskOp::LogWrite(write) => return self.finish_log(write, counters),
            DiskOp::SegmentPrepare { number, recycle, has_ended } => {
                self.prepare(number, recycle, has_ended, counters)
            }
            DiskOp::FileWrite { file, offset, buffer } => {
                if !self.take_room(buffer.as_slice(), self.reserved, counters) {
                    self.files.unnamed.remove(&file);
                    Completion::NoSpace { what: NoSpace::File(file) }
                } else {
                    self.files.write(file, offset, buffer.as_slice());
                    Completion::FileWritten { file, buffer }
                }
            }
            DiskOp::Reserve { bytes } => {
                let all = if self.is_limited() { self.reserved + self.released } else { bytes };
                self.reserved = bytes.min(all);
                self.released = all - self.reserved;
                counters.reach_times(Reached::ReserveShort, u64::from(all < bytes));
                Completion::Reserved { bytes: self.reserved }
            }
            DiskOp::FilePublish { file } => {
                self.files.publish(file);
                self.removed.clear();
                Completion::FilePublished { file }
            }
            DiskOp::FileRead { read, file, offset, bytes, .. } => {
                let result = self.read(file, offset, bytes, counters);
                Completion::FileRead { read, result }
            }
            DiskOp::ArchiveRead(ArchiveRead { read, .. }) => {
                let result = Err("no archive is configured".to_owned());
                Completion::ArchiveRead { read, result }
            }
            DiskOp::ArchiveCompare(ArchiveCompare { number, .. }) => {
                Completion::ArchiveCompared { number, outcome: Compared::Unavailable }
            }
            DiskOp::ArchiveErase(ArchiveErase { number, what, .. }) => {
                Completion::ArchiveErased { number, is_done: what.archive().is_none() }
            }
            DiskOp::Compress(packs) => Completion::Compressed(Pack::compress_all(&packs)),
            DiskOp::AwaitRemovals => Completion::RemovalsDone,
            DiskOp::EraseBlocks(blocks) => {
                let chunk = self.files.named.get_mut(&blocks.file).map(Arc::make_mut);
                let erased =
                    chunk.map_or(Ok(Erased::default()), |chunk| erase_blocks(chunk, &blocks));
                Completion::BlocksErased {
                    file: blocks.file,
                    erased: erased.map_err(EraseError::damaged),
                }
            }
            DiskOp::SegmentRemove { .. } | DiskOp::FileRemove { .. } => {
                unreachable!("removals are never in flight")
            }
        };
        Finished::Done(completion)
    }

    /// Has other programs take all space that the shard does not use now.
    pub(crate) fn take_free_space(&mut self) {
        self.capacity = Some(self.used_bytes());
    }

    /// What takes its space, for a report.
    pub(crate) fn describe_space(&self) -> String {
        let files = self.files.named.iter().map(|(name, bytes)| (name, stored_bytes(bytes)));
        format!(
            "{:?} bytes free, {} reserved, {} segments of {}, {:?}",
            self.free_bytes(),
            self.reserved,
            self.files.segments.len(),
            self.segment_bytes,
            files.collect::<Vec<_>>()
        )
    }

    fn is_limited(&self) -> bool {
        self.health.full || self.capacity.is_some()
    }

    fn free_bytes(&self) -> Option<u64> {
        Some(self.capacity?.saturating_sub(self.used_bytes()))
    }

    fn used_bytes(&self) -> u64 {
        let Files { segments, named, unnamed, .. } = &self.files;
        let segments = segments.iter().map(|(number, bytes)| {
            // A start has trimmed the earlier ones.
            let is_own = self.first_segment.is_some_and(|first| first <= *number);
            if is_own && !self.sparse.contains(number) {
                bytes.len() as u64
            } else {
                stored_bytes(bytes)
            }
        });
        let files = named.values().chain(unnamed.values()).map(|bytes| stored_bytes(bytes));
        self.reserved + segments.chain(files).sum::<u64>()
    }

    /// Takes room for a write, up to `from_reserve` bytes of it from the reserve. Returns whether
    /// there was enough.
    fn take_room(&mut self, written: &[u8], from_reserve: u64, counters: &mut Counters) -> bool {
        if !self.is_limited() {
            return true;
        }
        let bytes =
            if self.capacity.is_some() { stored_bytes(written) } else { written.len() as u64 };
        if self.released + from_reserve < bytes {
            return false;
        }
        self.reserved -= bytes.saturating_sub(self.released);
        self.released = self.released.saturating_sub(bytes);
        counters.reach(Reached::ReserveUsed);
        true
    }

    fn finish_log(&mut self, write: LogWrite, counters: &mut Counters) -> Finished {
        let needs_room = self.health.copies_on_write || self.sparse.contains(&write.segment);
        if needs_room && !self.take_room(write.buffer.as_slice(), 0, counters) {
            counters.reach(Reached::BatchRefused);
            let offset = usize::try_from(write.offset).expect("an offset fits the memory");
            // Blocks before the one without room may have been written.
            let bytes = write.buffer.as_slice()[..write.buffer.len() - BLOCK_BYTES].to_vec();
            self.land_torn(&Patch { segment: write.segment, offset, bytes }, counters);
            return Finished::Done(Completion::LogRefused(write));
        }
        if self.mishap.is_none() && !self.health.lies {
            self.files.store_end(&write);
        }
        let LogWrite { segment, offset, buffer, batch } = write;
        let offset = usize::try_from(offset).expect("an offset fits the memory");
        let patch = Patch { segment, offset, bytes: buffer.as_slice().to_vec() };
        match self.mishap.take() {
            Some(Mishap::Error) => {
                counters.count(Fault::WriteError);
                self.land_torn(&patch, counters);
                return Finished::Fatal;
            }
            Some(Mishap::Lost) => counters.count(Fault::LostWrite),
            Some(Mishap::Misdirected) => {
                counters.count(Fault::Misdirected);
                self.misdirect(patch);
            }
            None if self.health.lies => {
                counters.count(Fault::LyingSync);
                let under = self.under(&patch);
                self.promised.push(under);
                self.forgets |= self.health.forgets;
                self.land(&patch);
            }
            None => {
                self.promised.clear();
                self.forgets = false;
                self.land(&patch);
            }
        }
        Finished::Done(Completion::LogDurable { batch, buffer })
    }

    fn prepare(
        &mut self,
        number: SegmentNumber,
        mut recycle: Option<SegmentNumber>,
        has_ended: bool,
        counters: &mut Counters,
    ) -> Completion {
        // A sparse file lacks the space for which a segment is recycled.
        if let Some(number) = recycle.take_if(|old| self.sparse.remove(old)) {
            self.submit(DiskOp::SegmentRemove { number });
        }
        let lacks_room = self.health.full
            || self.free_bytes().is_some_and(|free| free < self.segment_bytes as u64);
        if (*self.first_segment.get_or_insert(number) == number || has_ended) && lacks_room {
            counters.reach_times(Reached::EndedLogContinued, has_ended.into());
            self.sparse.insert(number);
        } else if lacks_room && recycle.is_none() {
            return Completion::NoSpace { what: NoSpace::Segment(number) };
        }
        counters.reach_times(Reached::SegmentRecycled, u64::from(recycle.is_some()));
        self.files.prepare(number, recycle, self.segment_bytes);
        self.removed.clear();
        Completion::SegmentReady { number, is_sparse: self.sparse.contains(&number) }
    }

    fn read(
        &mut self,
        file: FileName,
        offset: u64,
        bytes: usize,
        counters: &mut Counters,
    ) -> Result<AlignedBuffer, String> {
        if self.dice.permille(self.health.read_errors) {
            counters.count(Fault::ReadError);
            self.bad_reads += 1;
            return Err("input/output error".to_owned());
        }
        let mut buffer = self.files.read(file, offset, bytes)?;
        if self.dice.permille(self.health.read_rot) {
            counters.count(Fault::RotOnRead);
            self.bad_reads += 1;
            flip(buffer.as_mut_slice(), &mut self.dice);
        }
        Ok(buffer)
    }

    /// Ends the process. Its operations in flight may still have happened.
    pub(crate) fn end(&mut self, end: End, counters: &mut Counters) {
        for (_, op) in std::mem::take(&mut self.in_flight) {
            match op {
                DiskOp::LogWrite(write) => self.end_log(end, write, counters),
                DiskOp::SegmentPrepare { number, recycle, has_ended }
                    if self.dice.permille(500) =>
                {
                    let room = !self.health.full || recycle.is_some();
                    // A file that did not get enough space is removed again.
                    if room {
                        self.prepare(number, recycle, has_ended, counters);
                    }
                }
                DiskOp::FilePublish { file } if self.dice.permille(500) => self.files.publish(file),
                _ => {}
            }
        }
        (self.mishap, self.first_segment) = (None, None);
        self.sparse.clear();
        self.files.crash();
        if end == End::PowerCut {
            self.late.clear();
            self.lose_promised(counters);
            self.bring_back_removed();
        }
    }

    fn end_log(&mut self, end: End, write: LogWrite, counters: &mut Counters) {
        let offset = usize::try_from(write.offset).expect("an offset fits the memory");
        let bytes = write.buffer.as_slice().to_vec();
        let patch = Patch { segment: write.segment, offset, bytes };
        match (end, self.dice.below(4)) {
            (End::Kill, 0) => {}
            (End::Kill, 1) => self.late.push(patch),
            (End::Kill, _) => self.land(&patch),
            (End::PowerCut, _) => self.land_torn(&patch, counters),
        }
    }

    /// Applies late writes of killed processes, after the next process has read its log.
    pub(crate) fn land_late(&mut self, counters: &mut Counters) {
        for patch in std::mem::take(&mut self.late) {
            counters.count(Fault::LateWrite);
            self.land(&patch);
        }
    }

    /// Loses writes that a lying sync claimed to be durable, sector by sector.
    fn lose_promised(&mut self, counters: &mut Counters) {
        let forgets = std::mem::take(&mut self.forgets);
        for under in std::mem::take(&mut self.promised).into_iter().rev() {
            if forgets {
                self.land(&under);
            } else {
                self.land_torn(&under, counters);
            }
        }
    }

    /// Restores removed names whose removal was not durable, the latest first.
    fn bring_back_removed(&mut self) {
        let kept = self.dice.index(self.removed.len() + 1);
        for removed in std::mem::take(&mut self.removed).into_iter().skip(kept) {
            match removed {
                Removed::Segment(number, bytes) => drop(self.files.segments.insert(number, bytes)),
                Removed::File(file, bytes) => drop(self.files.named.insert(file, bytes)),
            }
        }
    }

    fn land(&mut self, patch: &Patch) {
        // The file may have been recycled or removed since.
        if let Some(image) = self.files.segments.get_mut(&patch.segment).map(Arc::make_mut) {
            let end = patch.offset + patch.bytes.len();
            assert!(end <= image.len(), "a segment does not grow");
            image[patch.offset..end].copy_from_slice(&patch.bytes);
        }
    }

    /// Applies any subset of a write's sectors: all, none, the first, the last, or a random choice.
    fn land_torn(&mut self, patch: &Patch, counters: &mut Counters) {
        let sectors = patch.bytes.len() / SECTOR_BYTES;
        let (mode, cut) = (self.dice.below(6), self.dice.index(sectors + 1));
        let mut landed = 0;
        for sector in 0..sectors {
            let lands = match mode {
                0 => true,
                1 => false,
                2 => sector < cut,
                3 => cut <= sector,
                _ => self.dice.permille(500),
            };
            if lands {
                let begin = sector * SECTOR_BYTES;
                let bytes = patch.bytes[begin..begin + SECTOR_BYTES].to_vec();
                let Patch { segment, offset, .. } = *patch;
                self.land(&Patch { segment, offset: offset + begin, bytes });
                landed += 1;
            }
        }
        if 0 < landed && landed < sectors {
            counters.count(Fault::TornWrite);
        }
    }

    fn under(&self, patch: &Patch) -> Patch {
        let image = &self.files.segments[&patch.segment];
        let bytes = image[patch.offset..patch.offset + patch.bytes.len()].to_vec();
        Patch { segment: patch.segment, offset: patch.offset, bytes }
    }

    /// Applies a write to another block of some segment.
    fn misdirect(&mut self, mut patch: Patch) {
        let numbers: Vec<SegmentNumber> = self.files.segments.keys().copied().collect();
        let (home, offset) = (patch.segment, patch.offset);
        let blocks = (self.segment_bytes - patch.bytes.len()) / BLOCK_BYTES + 1;
        patch.segment = self.dice.pick(&numbers);
        patch.offset = self.dice.index(blocks) * BLOCK_BYTES;
        if (patch.segment, patch.offset) == (home, offset) {
            patch.offset = (offset + BLOCK_BYTES) % (blocks * BLOCK_BYTES);
        }
        self.land(&patch);
    }

    /// Flips a bit of any file, or overwrites a sector of a table. Returns whether the file was no
    /// segment; `None` if there is nothing to change.
    pub(crate) fn rot(&mut self, counters: &mut Counters) -> Option<bool> {
        // Tables are few among the files, and are mostly padding.
        let tables = self.files.named.iter_mut().filter(|(it, _)| matches!(it, FileName::Table(_)));
        let mut tables: Vec<_> = tables.map(|(_, bytes)| bytes).collect();
        if !tables.is_empty() && self.dice.permille(400) {
            counters.count(Fault::Rot);
            let bytes = Arc::make_mut(tables.swap_remove(self.dice.index(tables.len())));
            let end = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
            if self.dice.permille(250) {
                // One sector can hold both a page and the index.
                let sector = self.dice.index(end + 1) / SECTOR_BYTES * SECTOR_BYTES;
                bytes[sector..sector + SECTOR_BYTES].fill(0xa5);
            } else {
                flip(&mut bytes[..=end], &mut self.dice);
            }
            return Some(true);
        }
        let oldest = self.files.named.iter_mut().find(|(it, _)| matches!(it, FileName::Chunk(_)));
        if let Some((_, bytes)) = oldest.filter(|_| self.dice.permille(300))
            && let Ok(directory) = read_trailer(&bytes[bytes.len() - TRAILER_BYTES..])
        {
            // The last block and the directory are neighbours.
            counters.count(Fault::Rot);
            let border = usize::try_from(directory.offset).expect("it is in memory");
            Arc::make_mut(bytes)[border - 8..border + 8].fill(0xa5);
            return Some(true);
        }
        let written = |(_, bytes): &(bool, &mut Arc<Vec<u8>>)| bytes.iter().any(|byte| *byte != 0);
        let segments = self.files.segments.values_mut().map(|bytes| (false, bytes));
        let files = self.files.named.values_mut().map(|bytes| (true, bytes));
        let mut images: Vec<(bool, &mut Arc<Vec<u8>>)> =
            segments.chain(files).filter(written).collect();
        if images.is_empty() {
            return None;
        }
        counters.count(Fault::Rot);
        let place = self.dice.index(images.len());
        let (in_file, bytes) = images.swap_remove(place);
        flip(&mut Arc::make_mut(bytes)[..], &mut self.dice);
        Some(in_file)
    }

    /// Whether a power cut may lose data that was reported as durable, now or after the next write.
    /// A disk that has stopped lying may still lose its earlier claims, until it writes again.
    pub(crate) fn may_forget(&self) -> bool {
        self.health.lies || self.mishap.is_some() || !self.promised.is_empty()
    }

    /// What a backup of the running node would contain.
    pub(crate) fn copy(&self) -> Files {
        Files { unnamed: BTreeMap::new(), ..self.files.clone() }
    }

    /// Replaces the disk by one with an older copy.
    pub(crate) fn restore(&mut self, copy: Files) {
        self.empty();
        self.files = copy;
    }

    /// Removes everything.
    pub(crate) fn empty(&mut self) {
        assert!(self.in_flight.is_empty(), "only a disk that no process uses is changed");
        self.files = Files::default();
        (self.reserved, self.released) = (0, 0);
        self.promised.clear();
        self.removed.clear();
        self.late.clear();
        // Another disk does not have the faults of the old one.
        self.mishap = None;
        self.health.lies = false;
    }
}

fn flip(bytes: &mut [u8], dice: &mut Dice) {
    let place = dice.index(bytes.len());
    bytes[place] ^= 1 << dice.below(8);
}

/// Whether a text is anywhere in these bytes.
pub(crate) fn has_text(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|window| window == text.as_bytes())
}
