//! Finds the intact records of a log that [recovery](super::recover) has refused. No shard may run
//! on the result.
//!
//! A batch's header names its own place and number, so the headers show which batches are missing.
//! Each record has its own checksum, so a damaged batch still yields its other records.

use std::ops::Range;

use model::limits::BLOCK_BYTES;

use crate::base::codec::COUNTER_MAX;
use crate::effect::SegmentNumber;
use crate::wal::format::{
    Batch, Damage, HEADER_BYTES, Header, LogFloor, LogIdentity, RECORD_ALIGN, Record, first_record,
};
use crate::wal::inspect;

/// What a damaged log contains, in the order of writing.
#[derive(Debug)]
pub(crate) enum Found<'a> {
    Intact(Record<'a>),
    Damaged(DamagedPart<'a>),
}

#[derive(Debug)]
pub(crate) struct DamagedPart<'a> {
    pub(crate) segment: SegmentNumber,
    pub(crate) offset: usize,
    /// The number of lost records, if a header tells it.
    pub(crate) lost: Option<u64>,
    /// Lost records may lie between any two. Some may be old content of a recycled segment.
    pub(crate) readable: Vec<Record<'a>>,
}

pub(crate) struct Salvage<'a> {
    pub(crate) identity: LogIdentity,
    pub(crate) segment_bytes: usize,
    pub(crate) floor: LogFloor,
    /// The segments that have a file, in ascending order.
    pub(crate) segments: &'a [SegmentNumber],
    /// The stored [end](super::end) of the log.
    pub(crate) end: Option<SegmentNumber>,
    /// Returns fewer bytes than requested at the end of a file, and none after an error.
    pub(crate) read: &'a dyn Fn(SegmentNumber, Range<usize>) -> Vec<u8>,
}

/// A segment and an offset in it.
type Position = (SegmentNumber, usize);
type Sink<'s> = dyn FnMut(Found<'_>) + 's;

impl Salvage<'_> {
    /// Reports at least one damaged part.
    ///
    /// # Errors
    /// A batch that another version has written.
    pub(crate) fn scan(&self, sink: &mut Sink<'_>) -> Result<(), Damage> {
        let (mut next, mut number) = ((self.floor.segment, 0), self.floor.batch.0);
        let mut has_found_damage = false;
        for (offset, header) in self.headers() {
            if header.batch.0 != number {
                // The lower half of a chain value is the checksum of the batch's body.
                let is_one = header.batch.0 == number + 1;
                let body_crc = is_one.then_some(header.previous & u64::from(u32::MAX));
                self.without_headers(next..(header.segment, offset), body_crc, sink);
                has_found_damage = true;
            }
            let length = (HEADER_BYTES + header.body_bytes as usize).next_multiple_of(BLOCK_BYTES);
            let bytes = self.bytes(header.segment, offset..offset + length);
            match Batch::read_at(self.identity, header.segment, &bytes, offset) {
                Ok(batch) => {
                    for record in batch.records() {
                        sink(Found::Intact(record?));
                    }
                }
                Err(unknown @ Damage::Version(_)) => return Err(unknown),
                Err(_) => {
                    sink(Found::Damaged(damaged_body(&header, offset, &bytes)));
                    has_found_damage = true;
                }
            }
            (next, number) = ((header.segment, offset + length), header.batch.0 + 1);
        }
        if !has_found_damage || !self.ends_at(next) {
            let last = self.end.map_or(next.0, |end| end.max(next.0));
            self.without_headers(next..(last, self.segment_bytes), None, sink);
        }
        Ok(())
    }

    /// The intact headers that lie in their own places, with their offsets.
    fn headers(&self) -> Vec<(usize, Header)> {
        let mut all: Vec<(usize, Header)> = Vec::new();
        for segment in self.segments.iter().filter(|segment| self.floor.segment <= **segment) {
            let image = self.bytes(*segment, 0..self.segment_bytes);
            let mut own = inspect::headers(&image, 0)
                .filter(|(offset, it)| it.check_place(self.identity, *segment, *offset).is_ok())
                .filter(|(offset, header)| self.is_possible(*offset, header))
                .peekable();
            // A start reuses the number of a batch that the previous process left unfinished.
            if let Some((offset, first)) = own.peek() {
                let start = first.batch.0.saturating_sub(u64::from(*offset != 0));
                all.retain(|(_, earlier)| earlier.batch.0 < start);
            }
            all.extend(own);
        }
        all
    }

    /// Whether a writer can have sealed a header at this offset.
    fn is_possible(&self, offset: usize, header: &Header) -> bool {
        let end = offset + HEADER_BYTES + header.body_bytes as usize;
        end <= self.segment_bytes && header.batch.0 <= COUNTER_MAX
    }

    /// Whether nothing suggests a further batch.
    fn ends_at(&self, (segment, offset): Position) -> bool {
        let block = (self.read)(segment, offset..offset + BLOCK_BYTES);
        let is_unused =
            block.len() == BLOCK_BYTES && !Header::decode(&block).is_err_and(Damage::is_torn);
        self.end <= Some(segment) && (is_unused || self.segment_bytes <= offset)
    }

    /// Reports a range whose batches have lost their headers. `body_crc` is set if it has only one.
    fn without_headers(&self, range: Range<Position>, body_crc: Option<u64>, sink: &mut Sink<'_>) {
        let Range { mut start, end } = range;
        if body_crc.is_some() && end.1 != 0 {
            start = start.max((end.0, 0));
        }
        for segment in (start.0.0..=end.0.0).map(SegmentNumber) {
            let offset = if segment == start.0 { start.1 } else { 0 };
            let stop = if segment == end.0 { end.1 } else { self.segment_bytes };
            if stop == 0 && segment != start.0 {
                return;
            }
            let bytes = self.bytes(segment, offset..stop);
            let body = body_crc.and_then(|crc| intact_body(&bytes, crc));
            let (readable, _) = readable_records(body.unwrap_or(&bytes));
            let lost = body.map(|_| 0);
            sink(Found::Damaged(DamagedPart { segment, offset, lost, readable }));
        }
    }

    fn bytes(&self, segment: SegmentNumber, part: Range<usize>) -> Vec<u8> {
        with_zeros(&|part| (self.read)(segment, part), part)
    }
}

/// A part of a file, with zeros for the blocks that `read` does not return.
pub(crate) fn with_zeros(read: &dyn Fn(Range<usize>) -> Vec<u8>, part: Range<usize>) -> Vec<u8> {
    let mut bytes = read(part.clone());
    if bytes.is_empty() {
        for block in part.clone().step_by(BLOCK_BYTES) {
            bytes.resize(block - part.start, 0);
            bytes.extend(read(block..block + BLOCK_BYTES));
        }
    }
    bytes.resize(part.len(), 0);
    bytes
}

fn damaged_body<'a>(header: &Header, offset: usize, batch: &'a [u8]) -> DamagedPart<'a> {
    let body = &batch[HEADER_BYTES..][..header.body_bytes as usize];
    let (readable, bytes) = readable_records(body);
    let lost = u64::from(header.records).checked_sub(readable.len() as u64);
    let lost = lost.filter(|lost| 0 < *lost || bytes == body.len());
    DamagedPart { segment: header.segment, offset, lost, readable }
}

/// The body of the batch at the start of `bytes`, if it has this checksum.
fn intact_body(bytes: &[u8], crc: u64) -> Option<&[u8]> {
    let mut hasher = crc32fast::Hasher::new();
    let end = (BLOCK_BYTES..=bytes.len()).step_by(BLOCK_BYTES).find(|end| {
        hasher.update(&bytes[(end - BLOCK_BYTES).max(HEADER_BYTES)..*end]);
        u64::from(hasher.clone().finalize()) == crc
    })?;
    Some(&bytes[HEADER_BYTES..end])
}

/// The records whose checksums match, and the sum of their bytes.
fn readable_records(bytes: &[u8]) -> (Vec<Record<'_>>, usize) {
    let (mut records, mut sum, mut offset) = (Vec::new(), 0, 0);
    while offset < bytes.len() {
        let Some((record, length)) = first_record(&bytes[offset..]) else {
            offset += RECORD_ALIGN;
            continue;
        };
        records.push(record);
        sum += length;
        offset += length;
    }
    (records, sum)
}
