//! Finds the blocks of a chunk that an erasure overwrites.
//!
//! The directory names the session of each block. So does the block itself, under its own checksum.
//! If the directory is damaged, the whole chunk is read instead.

use std::ops::Range;

use model::ids::SessionId;
use model::limits::BLOCK_BYTES;

use crate::base::codec::{FRAME_HEAD_BYTES, Take};
use crate::effect::{EraseBlocks, Erased, SessionFilter};
use crate::files::chunk::{Damage, TRAILER_BYTES, Trailer, read_directory, read_trailer};
use crate::state::session::BLOCK_FRAME_BYTES_MAX;

/// Where a block's frame has the number of its chunk.
const NUMBER_PLACE: Range<usize> = FRAME_HEAD_BYTES + 4..FRAME_HEAD_BYTES + 12;

/// What an erasure finds in a chunk.
#[derive(Debug, Default)]
pub struct Erasable {
    /// The blocks to overwrite.
    pub parts: Vec<Range<u64>>,
    pub is_directory_damaged: bool,
    /// The first damaged byte whose session is unknown. It may belong to a deleted session, so the
    /// erasure is not complete. It may also belong to another session, so it is not overwritten.
    pub unknown_at: Option<u64>,
    /// The sessions in the directory, if that is intact.
    pub sessions: Option<Box<SessionFilter>>,
}

/// Finds the blocks in a chunk of `length` bytes.
///
/// # Errors
/// A block cannot be read, and neither can the directory.
pub fn blocks_of<E>(
    length: u64,
    blocks: &EraseBlocks,
    read: impl Fn(Range<u64>) -> Result<Vec<u8>, E>,
) -> Result<Erasable, E> {
    if !blocks.values.is_empty() {
        return Ok(Erasable { parts: blocks.values.clone(), ..Erasable::default() });
    }
    let is_wanted = |session: &str, offset: u64| {
        SessionId::new(session).is_some_and(|id| blocks.covers(&id))
            && !blocks.kept.contains(&offset)
    };
    let number = blocks.file.number();
    let trailer_at = length.saturating_sub(TRAILER_BYTES as u64);
    let trailer = read(trailer_at..length).ok().and_then(|bytes| read_trailer(&bytes).ok());
    let directory = |trailer: Trailer| {
        let end = trailer.offset.checked_add(trailer.bytes).filter(|end| *end <= length)?;
        let bytes = read(trailer.offset..end).ok()?;
        read_directory(&bytes, trailer, number).ok()
    };
    let Some(entries) = trailer.and_then(directory) else {
        let end = trailer.map_or(trailer_at, |trailer| trailer.offset.min(trailer_at));
        return Scan { read, number, end }.blocks(is_wanted);
    };
    let wanted = entries.iter().filter(|entry| is_wanted(&entry.session, entry.extent.offset));
    let parts =
        wanted.map(|entry| entry.extent).map(|it| it.offset..it.offset + u64::from(it.bytes));
    let sessions = Some(Box::new(SessionFilter::of(&entries)));
    Ok(Erasable { parts: parts.collect(), sessions, ..Erasable::default() })
}

/// Overwrites the blocks in a chunk that is held in memory.
///
/// # Errors
/// The chunk may still hold a part of the sessions.
pub fn erase_blocks(chunk: &mut [u8], blocks: &EraseBlocks) -> Result<Erased, Damage> {
    let place = |offset| usize::try_from(offset).map_err(|_| "an offset is absurd");
    let read = |part: Range<u64>| {
        let bytes = chunk.get(place(part.start)?..place(part.end)?);
        bytes.map(<[u8]>::to_vec).ok_or("the chunk is cut short")
    };
    let Erasable { parts, unknown_at, sessions, .. } = blocks_of(chunk.len() as u64, blocks, read)?;
    for part in &parts {
        chunk[place(part.start)?..place(part.end)?].fill(0);
    }
    match unknown_at {
        Some(_) => Err("the directory and a block are damaged"),
        None => {
            Ok(Erased { bytes: parts.iter().map(|part| part.end - part.start).sum(), sessions })
        }
    }
}

/// Reads a chunk frame by frame.
struct Scan<R> {
    read: R,
    number: u64,
    /// No block lies after this offset.
    end: u64,
}

impl<E, R: Fn(Range<u64>) -> Result<Vec<u8>, E>> Scan<R> {
    fn blocks(&self, is_wanted: impl Fn(&str, u64) -> bool) -> Result<Erasable, E> {
        let mut found = Erasable { is_directory_damaged: true, ..Erasable::default() };
        let mut at = 0;
        while let Some(content_at) = self.skip_zeros(at)? {
            let Some((start, frame)) = self.frame_near(at, content_at)? else {
                found.unknown_at.get_or_insert(content_at);
                at = self.next_block(content_at + 1)?;
                continue;
            };
            at = start + frame.len() as u64;
            if self.session_of(&frame).is_some_and(|session| is_wanted(session, start)) {
                found.parts.push(start..at);
            }
        }
        Ok(found)
    }

    /// The first byte from `at` on that is not zero. Earlier erasures have left zeros.
    fn skip_zeros(&self, at: u64) -> Result<Option<u64>, E> {
        for start in (at..self.end).step_by(BLOCK_BYTES) {
            let bytes = (self.read)(start..self.end.min(start + BLOCK_BYTES as u64))?;
            if let Some(place) = bytes.iter().position(|byte| *byte != 0) {
                return Ok(Some(start + place as u64));
            }
        }
        Ok(None)
    }

    /// The frame whose length has the byte `content_at`, and its offset. A length may begin with up
    /// to three zeros.
    fn frame_near(&self, earliest: u64, content_at: u64) -> Result<Option<(u64, Vec<u8>)>, E> {
        for start in (earliest.max(content_at.saturating_sub(3))..=content_at).rev() {
            if let Some(frame) = self.frame(start)? {
                return Ok(Some((start, frame)));
            }
        }
        Ok(None)
    }

    /// The frame at an offset with its head, if its checksum matches.
    fn frame(&self, start: u64) -> Result<Option<Vec<u8>>, E> {
        let head = (self.read)(start..self.end.min(start + FRAME_HEAD_BYTES as u64))?;
        let length = Take(&head).frame_length().filter(|length| *length <= BLOCK_FRAME_BYTES_MAX);
        let end = length.map(|length| start + (FRAME_HEAD_BYTES + length) as u64);
        let Some(end) = end.filter(|end| *end <= self.end) else { return Ok(None) };
        let frame = (self.read)(start..end)?;
        let is_intact = Take(&frame).frame().is_some();
        Ok(is_intact.then_some(frame))
    }

    /// The session of a block; `None` for the frames of the header and the directory.
    fn session_of<'a>(&self, frame: &'a [u8]) -> Option<&'a str> {
        let mut take = Take(frame.get(NUMBER_PLACE.start..)?);
        take.u64().filter(|number| *number == self.number)?;
        take.str()
    }

    /// The offset of the first intact block from `at` on, or the end.
    fn next_block(&self, at: u64) -> Result<u64, E> {
        let number = self.number.to_le_bytes();
        for start in (at..self.end).step_by(BLOCK_BYTES) {
            let end = self.end.min(start + (BLOCK_BYTES + NUMBER_PLACE.end) as u64);
            let bytes = (self.read)(start..end)?;
            for (offset, head) in (start..).zip(bytes.windows(NUMBER_PLACE.end)) {
                if head[NUMBER_PLACE] == number && self.frame(offset)?.is_some() {
                    return Ok(offset);
                }
            }
        }
        Ok(self.end)
    }
}
