//! Recovers a shard from its files with the shipped code, and records what it reads.

use std::ops::Range;

use model::limits::BLOCK_BYTES;
use shard::chunk;
use shard::effect::SegmentNumber;
use shard::recovery::{self, Seen};
use shard::shard::{Options, Shard};
use shard::wal::LogIdentity;

use crate::enumerate::ledger::Rec;
use crate::machines::files::Files;

/// A recovered shard, and what it was recovered from.
#[derive(Debug)]
pub(crate) struct Opened {
    pub(crate) shard: Shard,
    /// The first batch that was read from the log.
    pub(crate) first: u64,
    /// The number after the last batch.
    pub(crate) next: u64,
    /// The records of these batches.
    pub(crate) records: Vec<Rec>,
    /// Whether a torn batch was truncated.
    pub(crate) cut: bool,
    /// The removed segments, in the order of their removal.
    pub(crate) removed: Vec<SegmentNumber>,
}

/// Recovers a shard, and removes the files that it does not need.
///
/// # Errors
/// What cannot be decoded.
pub(crate) fn open(options: Options, files: &mut Files) -> Result<Opened, String> {
    let mut records = Vec::new();
    let (shard, found) = recovery::open(options, files, |seen| match seen {
        Seen::Checkpoint(_) => {}
        Seen::Record(record) => records.push(Rec::of(record)),
    })?;
    let Range { start: first, end: next } = found.batches;
    let (cut, removed) = (found.cut.is_some(), found.removed);
    Ok(Opened { shard, first: first.0, next: next.0, records, cut, removed })
}

/// Checks both ends of a chunk and reads its directory.
///
/// # Errors
/// What is wrong with it.
pub(crate) fn read_chunk(
    bytes: &[u8],
    identity: LogIdentity,
    number: u64,
) -> Result<Vec<chunk::Entry>, String> {
    let head = bytes.get(..BLOCK_BYTES).ok_or("a chunk is cut short")?;
    chunk::read_header(head, identity, number)?;
    let trailer = chunk::read_trailer(&bytes[bytes.len() - chunk::TRAILER_BYTES..])?;
    let begin = usize::try_from(trailer.offset).map_err(|error| error.to_string())?;
    let count = usize::try_from(trailer.bytes).map_err(|error| error.to_string())?;
    let end = begin.checked_add(count).ok_or("a chunk is cut short")?;
    let directory = bytes.get(begin..end).ok_or("a chunk is cut short")?;
    Ok(chunk::read_directory(directory, trailer, number)?)
}
