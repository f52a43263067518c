//! Recovers the records of a log from its segments. Any bytes are accepted. The result is the
//! records that were surely or probably written, or a named reason why the log is damaged.
//!
//! Reading stops at the first place without the expected batch. What that means is decided at the
//! end, by the other headers that were found:
//!
//! - *End.* Nothing proves that the batch was ever durable, so the log ends there. If there is a
//!   torn batch, it was never acknowledged and is cut.
//! - *Corruption.* A later header proves that the missing batch was durable: it names a durable
//!   batch that was not read, or is one itself, written to a wrong place. Or a batch that can only
//!   have been misdirected is after the end, and may have overwritten others. The missing data may
//!   have been acknowledged, so nothing is cut.
//! - *Bound.* The next segment starts with exactly this batch: an earlier process died here, and
//!   the log continued there. Anything after this place is a late write of that process, or old
//!   content.
//!
//! One case cannot be decided from one disk. If the newest durable batch is damaged before a mark
//! or a later batch has proved it, it looks like a torn write and is cut.

use std::collections::BTreeMap;

use model::ids::{GroupId, ShardId};
use model::limits::BLOCK_BYTES;

use crate::effect::{BatchNumber, SegmentNumber};
use crate::wal::format::{
    Batch, Damage, HEADER_BYTES, HardState, Header, LogFloor, LogIdentity, LogPlace, MAGIC, Record,
    RecordKind,
};
use crate::wal::segments::Segment;

/// The recovered log, and where it continues.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovered {
    /// The start of the new segment in which the log continues.
    pub next: LogFloor,
    /// The segments that hold batches, oldest first.
    pub segments: Vec<Segment>,
    /// The newest hard state of each group that has one.
    pub hard_states: BTreeMap<GroupId, HardState>,
    /// Where reading stopped, if there is a torn batch.
    pub cut: Option<LogDamage>,
    /// Files to remove before a segment is prepared, in this order, with a sync of the directory
    /// after each. First come spares and torn starts, the last one first, so that the numbers never
    /// have a hole. Then come segments before the floor.
    pub remove: Vec<SegmentNumber>,
    /// For each segment that has room left, the offset after its last batch. No process writes
    /// there again. A segment with a torn batch is omitted, so that the batch can be inspected.
    pub ends: Vec<(SegmentNumber, u64)>,
}

/// The content of a segment's file, which need not be in memory all at once.
pub trait Image {
    /// The length of the file.
    fn length(&self) -> usize;

    /// The bytes from `offset` on: at least `bytes` of them, or all up to the end of the file.
    fn part(&mut self, offset: usize, bytes: usize) -> &[u8];
}

impl Image for &[u8] {
    fn length(&self) -> usize {
        self.len()
    }

    fn part(&mut self, offset: usize, _: usize) -> &[u8] {
        self.get(offset..).unwrap_or(&[])
    }
}

/// A place in the log without the expected batch, and what was found there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogDamage {
    pub segment: SegmentNumber,
    /// The offset in its file.
    pub offset: usize,
    pub found: Damage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Corruption {
    /// The shard of the log.
    pub shard: ShardId,
    /// The segment to restore.
    pub segment: SegmentNumber,
    /// The offset in its file where the damage begins.
    pub offset: usize,
    /// The expected batch.
    pub batch: BatchNumber,
    /// The kind of damage.
    pub what: CorruptionKind,
}

/// The kinds of damage to a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CorruptionKind {
    /// The segment's file is missing.
    Missing,
    /// The segment's file has this many bytes.
    Length(usize),
    /// The batch was durable and cannot be read.
    Lost {
        /// What was found instead.
        found: Damage,
        /// A durable batch that was not read.
        proven: BatchNumber,
        /// The header that proves it; `None` if that is the floor stored in the checkpoint.
        proof: Option<(SegmentNumber, usize)>,
    },
    /// There is a misdirected batch after the end of the log: the disk wrote it to a wrong place,
    /// and what it overwrote is unknown.
    Misdirected {
        /// The segment where it belongs.
        segment: SegmentNumber,
        /// The offset where it belongs.
        offset: u64,
    },
    /// The checksums match, but the batch cannot be part of this log, or this version cannot read
    /// it.
    Unexplained(Damage),
}

impl std::fmt::Display for Corruption {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Corruption { shard, segment, offset, batch, what } = self;
        let (shard, segment, batch) = (shard.0, segment.0, batch.0);
        write!(f, "log of shard {shard}, segment {segment}: ")?;
        match what {
            CorruptionKind::Missing => write!(f, "its file is missing")?,
            CorruptionKind::Length(bytes) => {
                write!(f, "its file has {bytes} bytes, not a segment's")?
            }
            CorruptionKind::Lost { found, proven, proof } => {
                write!(f, "batch {batch} at byte {offset} cannot be read: {found}; ")?;
                write!(f, "batch {} was durable, as ", proven.0)?;
                match proof {
                    None => write!(f, "the checkpoint says")?,
                    Some((segment, at)) => write!(f, "segment {} says at byte {at}", segment.0)?,
                }
            }
            CorruptionKind::Misdirected { segment, offset: home } => {
                write!(
                    f,
                    "the disk wrote to a wrong place: at byte {offset} lies batch {batch}, "
                )?;
                write!(f, "which belongs at byte {home} of segment {}", segment.0)?;
            }
            CorruptionKind::Unexplained(damage) => {
                write!(f, "what is at byte {offset} cannot be batch {batch}: {damage}")?;
            }
        }
        write!(
            f,
            ". Restore the file from a backup or the whole node from a replica; never delete "
        )?;
        write!(f, "it, for it holds acknowledged events")
    }
}

impl std::error::Error for Corruption {}

/// The newest batch that must exist, and the proof.
#[derive(Debug, Clone, Copy)]
struct Witness {
    proven: BatchNumber,
    proof: Option<(SegmentNumber, usize)>,
}

/// Reads a log, one segment at a time. First [`Recovery::peek`] is called for every file, then
/// [`Recovery::segment`], both in ascending order of their numbers. If a read fails, no other bytes
/// may be passed in its place. The files must be synced after they were read and before the log
/// continues: the last writes of a killed process may not be durable yet.
#[derive(Debug)]
pub struct Recovery {
    identity: LogIdentity,
    segment_bytes: usize,
    floor: LogFloor,
    /// Every file from the floor on, with its first batch or what was found instead.
    starts: BTreeMap<SegmentNumber, Result<LogFloor, Damage>>,
    obsolete: Vec<SegmentNumber>,
    /// The next segment to read.
    segment: SegmentNumber,
    /// The next expected batch, and the chain value of the one before.
    batch: BatchNumber,
    chain: u64,
    /// Where reading stopped.
    end: Option<LogDamage>,
    witness: Witness,
    /// The first misdirected batch after the end.
    stray: Option<Corruption>,
    segments: Vec<Segment>,
    ends: Vec<(SegmentNumber, u64)>,
    hard_states: BTreeMap<GroupId, HardState>,
}

impl Recovery {
    /// Reads a log whose files have `segment_bytes` each, from the floor stored in the newest
    /// checkpoint, or from its first segment if there is no checkpoint.
    ///
    /// # Panics
    /// If `segment_bytes` does not fit the memory.
    pub fn new(identity: LogIdentity, segment_bytes: u64, stored: Option<LogFloor>) -> Recovery {
        let floor = stored.unwrap_or_else(LogFloor::first);
        // The first batch of the stored floor was durable before the checkpoint was.
        let proven = stored.map_or(BatchNumber(0), |stored| stored.batch);
        Recovery {
            identity,
            segment_bytes: usize::try_from(segment_bytes).expect("a segment fits the memory"),
            floor,
            starts: BTreeMap::new(),
            obsolete: Vec::new(),
            segment: floor.segment,
            batch: floor.batch,
            chain: floor.chain,
            end: None,
            witness: Witness { proven, proof: None },
            stray: None,
            segments: Vec::new(),
            ends: Vec::new(),
            hard_states: BTreeMap::new(),
        }
    }

    /// Checks the first block of a segment's file, or as much of it as exists.
    ///
    /// # Panics
    /// If files are not passed in ascending order.
    pub fn peek(&mut self, number: SegmentNumber, first_block: &[u8]) {
        let newest = self.starts.last_key_value().map(|(newest, _)| *newest);
        assert!(newest < Some(number), "segments are peeked at in ascending order");
        if number < self.floor.segment {
            self.obsolete.push(number);
            return;
        }
        let start = Header::decode(first_block).and_then(|header| {
            header.check_place(self.identity, number, 0)?;
            Ok(LogFloor { segment: number, batch: header.batch, chain: header.previous })
        });
        self.starts.insert(number, start);
    }

    /// Reads a segment's file and passes its records to `sink`, in order, each with its place.
    ///
    /// # Errors
    /// Damage that is already certain. Records that were passed on before it must not be used.
    ///
    /// # Panics
    /// If [`Recovery::peek`] was not called for the file.
    pub fn segment(
        &mut self,
        number: SegmentNumber,
        image: &mut impl Image,
        sink: &mut impl FnMut(&Record<'_>, LogPlace),
    ) -> Result<(), Corruption> {
        if number < self.floor.segment {
            return Ok(());
        }
        assert!(self.starts.contains_key(&number), "every segment is peeked at first");
        if number != self.segment {
            return Err(self.corruption(self.segment, 0, CorruptionKind::Missing));
        }
        self.segment.0 = self.segment.0.saturating_add(1);
        if image.length() != self.segment_bytes {
            return Err(self.corruption(number, 0, CorruptionKind::Length(image.length())));
        }
        // The start of a file never has a client's bytes, so this file belongs to another node.
        if is_foreign(image.part(0, BLOCK_BYTES), self.identity) {
            return Err(self.corruption(number, 0, CorruptionKind::Unexplained(Damage::Foreign)));
        }
        let stopped_at = match self.end {
            None => self.read(number, image, sink)?,
            Some(_) => 0,
        };
        let is_torn = self.end.is_some_and(|end| end.found.is_torn());
        if (1..self.segment_bytes).contains(&stopped_at) && !is_torn {
            self.ends.push((number, stopped_at as u64));
        }
        for offset in (stopped_at..self.segment_bytes).step_by(BLOCK_BYTES) {
            let Ok(header) = Header::decode(image.part(offset, BLOCK_BYTES)) else { continue };
            self.watch(number, offset, &header);
            if self.end.is_some() && self.is_stray(number, offset, &header) {
                let Header { batch, segment, offset: home, .. } = header;
                let what = CorruptionKind::Misdirected { segment, offset: home };
                let shard = self.identity.shard;
                let stray = Corruption { shard, segment: number, offset, batch, what };
                self.stray.get_or_insert(stray);
            }
        }
        Ok(())
    }

    /// Reads batches from the start of a segment. Returns where it stopped.
    fn read(
        &mut self,
        number: SegmentNumber,
        image: &mut impl Image,
        sink: &mut impl FnMut(&Record<'_>, LogPlace),
    ) -> Result<usize, Corruption> {
        let later = (std::ops::Bound::Excluded(number), std::ops::Bound::Unbounded);
        let bound = self.starts.range(later).find_map(|(_, start)| start.ok());
        let mut offset = 0;
        loop {
            if let Some(bound) = bound.filter(|bound| bound.batch == self.batch) {
                if bound.chain != self.chain {
                    let what = CorruptionKind::Unexplained(Damage::Chain);
                    return Err(self.corruption(bound.segment, 0, what));
                }
                return Ok(offset);
            }
            if image.length() <= offset {
                return Ok(offset);
            }
            let header = Header::decode(image.part(offset, BLOCK_BYTES)).ok();
            let own = header.filter(|it| it.check_place(self.identity, number, offset).is_ok());
            let body_bytes = own.map_or(0, |header| header.body_bytes as usize);
            let bytes = image.part(offset, body_bytes.saturating_add(2 * BLOCK_BYTES));
            match Batch::read_at(self.identity, number, bytes, offset) {
                Ok(batch) => {
                    self.take(&batch, offset, sink).map_err(|damage| {
                        self.corruption(number, offset, CorruptionKind::Unexplained(damage))
                    })?;
                    offset += batch.bytes;
                }
                Err(unknown @ Damage::Version(_)) => {
                    return Err(self.corruption(
                        number,
                        offset,
                        CorruptionKind::Unexplained(unknown),
                    ));
                }
                Err(found) => {
                    let found = without_name(bytes, found);
                    self.end = Some(LogDamage { segment: number, offset, found });
                    return Ok(offset);
                }
            }
        }
    }

    /// Takes a valid batch in its right place. It must be the next expected one.
    fn take(
        &mut self,
        batch: &Batch<'_>,
        offset: usize,
        sink: &mut impl FnMut(&Record<'_>, LogPlace),
    ) -> Result<(), Damage> {
        let header = &batch.header;
        if header.batch != self.batch {
            return Err(Damage::Number(header.batch));
        }
        if header.previous != self.chain {
            return Err(Damage::Chain);
        }
        let next = self.batch.0.checked_add(1).ok_or(Damage::Number(self.batch))?;
        if offset == 0 {
            let start = LogFloor { segment: header.segment, batch: self.batch, chain: self.chain };
            self.segments.push(Segment { start, highest: Vec::new() });
        }
        let segment = self.segments.last_mut().expect("a segment is read from its start");
        for record in batch.placed_records() {
            let (record, at) = record?;
            match record.kind {
                RecordKind::Entry { index, .. }
                | RecordKind::Membership { index, .. }
                | RecordKind::Snapshot { index, .. }
                | RecordKind::Commit { index, .. }
                | RecordKind::EntryAgain { index, .. }
                | RecordKind::MembershipAgain { index, .. } => segment.note(record.group, index),
                RecordKind::HardState { term, vote } => {
                    self.hard_states.insert(record.group, HardState { term, vote });
                }
            }
            let offset = u32::try_from(offset + at).map_err(|_| Damage::Length)?;
            sink(&record, LogPlace { segment: header.segment, offset });
        }
        self.batch = BatchNumber(next);
        self.chain = batch.chain;
        Ok(())
    }

    /// Records what a header proves, wherever it is. The batch that it names as durable was
    /// durable, even if the header itself was misdirected. And a misdirected batch was written, so
    /// it must exist in its own place too. Old content of a recycled file refers only to batches
    /// that were read before.
    fn watch(&mut self, number: SegmentNumber, offset: usize, header: &Header) {
        if header.identity != self.identity {
            return;
        }
        let is_home = header.check_place(self.identity, number, offset).is_ok();
        let proven = if is_home { header.durable } else { header.batch };
        if self.witness.proven < proven {
            self.witness = Witness { proven, proof: Some((number, offset)) };
        }
    }

    /// Whether a batch of this log is in a place where neither the writer nor recycling can have
    /// put it: only segments before the floor are recycled.
    fn is_stray(&self, number: SegmentNumber, offset: usize, header: &Header) -> bool {
        match header.check_place(self.identity, number, offset) {
            Ok(()) | Err(Damage::Foreign) => false,
            Err(_) => self.floor.segment <= header.segment,
        }
    }

    /// Decides what the place means where reading stopped.
    ///
    /// # Errors
    /// A durable batch that was not read.
    ///
    /// # Panics
    /// If [`Recovery::segment`] was not called for every file.
    pub fn finish(mut self) -> Result<Recovered, Corruption> {
        if let Some((newest, _)) = self.starts.last_key_value() {
            assert!(*newest < self.segment, "every segment is read");
        }
        let Witness { proven, proof } = self.witness;
        if self.batch <= proven {
            return Err(match self.blame() {
                None => self.corruption(self.segment, 0, CorruptionKind::Missing),
                Some(LogDamage { segment, offset, found }) => {
                    self.corruption(segment, offset, CorruptionKind::Lost { found, proven, proof })
                }
            });
        }
        if let Some(stray) = self.stray {
            return Err(stray);
        }
        let last = self.segments.last().map(|segment| segment.start.segment);
        let next = last.map_or(self.floor.segment, |last| SegmentNumber(last.0 + 1));
        let unused = self.starts.range(next..).rev().map(|(number, _)| *number);
        let remove = unused.chain(std::mem::take(&mut self.obsolete)).collect();
        Ok(Recovered {
            next: LogFloor { segment: next, batch: self.batch, chain: self.chain },
            segments: self.segments,
            hard_states: self.hard_states,
            cut: self.end.filter(|end| end.found.is_torn()),
            remove,
            ends: self.ends,
        })
    }

    /// The place of the missing batch. If the start of a segment is damaged, reading stopped at
    /// blank space of the segment before: a segment in use always starts with a batch.
    fn blame(&self) -> Option<LogDamage> {
        let end = self.end?;
        let proof = self.witness.proof.map_or(end.segment, |(segment, _)| segment);
        let next = SegmentNumber(end.segment.0.checked_add(1)?);
        match self.starts.get(&next) {
            Some(&Err(found)) if next <= proof && !end.found.is_torn() => {
                Some(LogDamage { segment: next, offset: 0, found })
            }
            _ => Some(end),
        }
    }

    fn corruption(
        &self,
        segment: SegmentNumber,
        offset: usize,
        what: CorruptionKind,
    ) -> Corruption {
        Corruption { shard: self.identity.shard, segment, offset, batch: self.batch, what }
    }
}

/// Returns what was found, except for a header that is intact but for its magic. Such a batch was
/// written, and may have been acknowledged.
fn without_name(bytes: &[u8], found: Damage) -> Damage {
    let Some(mut head) = bytes.first_chunk::<HEADER_BYTES>().copied() else { return found };
    head[..MAGIC.len()].copy_from_slice(&MAGIC);
    match found {
        Damage::Blank if Header::decode(&head).is_ok() => Damage::HeaderChecksum,
        found => found,
    }
}

/// Recovers a log that is completely in memory, from the content of its files by ascending number.
/// The result is the same as with a [`Recovery`].
///
/// # Errors
/// See [`Recovery::segment`] and [`Recovery::finish`].
pub fn recover(
    mut recovery: Recovery,
    images: &BTreeMap<SegmentNumber, Vec<u8>>,
    sink: &mut impl FnMut(&Record<'_>),
) -> Result<Recovered, Corruption> {
    for (number, image) in images {
        recovery.peek(*number, &image[..image.len().min(BLOCK_BYTES)]);
    }
    for (number, image) in images {
        recovery.segment(*number, &mut image.as_slice(), &mut |record, _| sink(record))?;
    }
    recovery.finish()
}

/// Whether a segment begins with an intact batch of another log.
pub fn is_foreign(first_block: &[u8], identity: LogIdentity) -> bool {
    Header::decode(first_block).is_ok_and(|header| header.identity != identity)
}
