//! A sealed chunk: one immutable file of events that have left the log.
//!
//! ```text
//!  header frame | block frame | block frame | ... | directory frame | ... | zeros | trailer, in the last 40 bytes
//!
//!  block:      shard u32 | chunk u64 | session id | first seq u64 | count u32 | (length u32, JSON) x count
//!         or:  shard u32 | chunk u64 | session id | first seq u64 | 0 u32 | pack
//!  directory:  (session id, first seq u64, count u32, offset u64, bytes u32) x many
//!  trailer:    magic | directory offset u64 | directory bytes u64 | directory entries u64 | crc32 u32 | zero u32
//! ```
//!
//! A block holds consecutive events of one session: a [pack](model::packed), or up to
//! 64 KiB of JSON, or a single larger event. It names its shard, chunk, session and first seq, so a
//! read notices a block that was written to the wrong place.

mod erase;
mod salvage;
mod session_filter;

use bytes::Bytes;
use model::api::Event;
use model::ids::Seq;
use model::limits::BLOCK_BYTES;
use model::packed::{Block, Pack};

pub use crate::files::chunk::erase::{Erasable, blocks_of, erase_blocks};
pub(crate) use crate::files::chunk::salvage::intact_blocks;

use crate::base::codec::{Put, Take, put_frame};
use crate::state::session::Extent;
use crate::wal::LogIdentity;

const HEADER_MAGIC: &[u8; 8] = b"STARCHNK";
const TRAILER_MAGIC: &[u8; 8] = b"STARCEND";
/// Length of the trailer, at the very end of the file.
pub const TRAILER_BYTES: usize = 40;
/// Directory entries in one frame.
pub(crate) const ENTRIES_PER_FRAME: usize = 1024;

/// The format of a chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Format {
    /// All blocks are JSON. Releases before 0.3.0 wrote it, and a shard repacks it.
    Plain = 1,
    Packed = 2,
}

/// Where the events of one block are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub session: Box<str>,
    /// Events in the block.
    pub count: u32,
    /// Where the block is.
    pub extent: Extent,
}

/// Why a block cannot be used. The text names the error, not the expected content.
pub type Damage = &'static str;

/// Reads a block. Its pack stays compressed, and is not [checked](Block::checked) yet.
///
/// # Errors
/// The checksum does not match, or the block belongs elsewhere.
pub fn read_block(
    bytes: &[u8],
    shard: u32,
    session: &str,
    extent: Extent,
) -> Result<Block, Damage> {
    let content = Take(bytes).frame().ok_or("block checksum mismatch")?;
    let mut take = Take(content);
    let head = (take.u32(), take.u64(), take.str(), take.u64());
    if head != (Some(shard), Some(extent.chunk), Some(session), Some(extent.first.0)) {
        return Err("block belongs to another place");
    }
    let count = take.u32().ok_or("block is cut short")?;
    // One copy for the whole block: all its events share it.
    let shared = Bytes::copy_from_slice(take.0);
    if count == 0 {
        return Ok(Block::packed(extent.first, Pack::read(shared)?));
    }
    let mut events = Vec::new();
    for place in 0..count {
        let json = take.bytes().ok_or("block is cut short")?;
        let end = shared.len() - take.0.len();
        let json = shared.slice(end - json.len()..end);
        events.push(Event::new(Seq(extent.first.0 + u64::from(place)), json));
    }
    Ok(Block::Plain(events))
}

pub(crate) fn put_header(out: &mut Vec<u8>, identity: LogIdentity, chunk: u64) {
    put_frame(out, |out| {
        out.put(HEADER_MAGIC);
        out.put_u16(Format::Packed as u16);
        out.put_u64(identity.log_id);
        out.put_u32(identity.shard.0);
        out.put_u64(chunk);
    });
}

pub(crate) fn put_entries(out: &mut Vec<u8>, entries: &[Entry]) {
    assert!(entries.len() <= ENTRIES_PER_FRAME, "a frame is bounded");
    put_frame(out, |out| {
        for entry in entries {
            out.put_bytes(entry.session.as_bytes());
            out.put_u64(entry.extent.first.0);
            out.put_u32(entry.count);
            out.put_u64(entry.extent.offset);
            out.put_u32(entry.extent.bytes);
        }
    });
}

/// Ends a directory that begins at this offset and has so many entries. Pads the file so that the
/// trailer ends on a block boundary. `offset` is where `out` will begin in the file.
pub(crate) fn put_trailer(
    out: &mut Vec<u8>,
    offset: u64,
    (directory_offset, entries): (u64, usize),
) {
    let directory_bytes = offset + out.len() as u64 - directory_offset;
    let block = BLOCK_BYTES as u64;
    while !(offset + (out.len() + TRAILER_BYTES) as u64).is_multiple_of(block) {
        out.push(0);
    }
    let trailer = out.len();
    out.put(TRAILER_MAGIC);
    out.put_u64(directory_offset);
    out.put_u64(directory_bytes);
    out.put_u64(entries as u64);
    let crc = crc32fast::hash(&out[trailer..]);
    out.put_u32(crc);
    out.put_u32(0);
    assert_eq!(out.len() - trailer, TRAILER_BYTES);
}

/// Where the directory of a chunk is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Trailer {
    /// Its first byte in the file.
    pub offset: u64,
    /// Its length.
    pub bytes: u64,
    pub entries: u64,
}

/// Reads the last [`TRAILER_BYTES`] of a chunk.
///
/// # Errors
/// What is wrong with them.
pub fn read_trailer(bytes: &[u8]) -> Result<Trailer, Damage> {
    let mut take = Take(bytes);
    let damaged = "chunk trailer is damaged";
    let magic = take.take(8).ok_or(damaged)?;
    let fields = (take.u64(), take.u64(), take.u64());
    let (Some(offset), Some(directory), Some(entries)) = fields else { return Err(damaged) };
    let crc = take.u32().ok_or(damaged)?;
    if magic != TRAILER_MAGIC || crc != crc32fast::hash(&bytes[..TRAILER_BYTES - 8]) {
        return Err(damaged);
    }
    Ok(Trailer { offset, bytes: directory, entries })
}

/// Checks the first frame of a chunk: its shard, log and number. Returns its format.
///
/// # Errors
/// What is wrong with it.
pub fn read_header(bytes: &[u8], identity: LogIdentity, chunk: u64) -> Result<Format, Damage> {
    let mut take = Take(Take(bytes).frame().ok_or("chunk header is damaged")?);
    if take.take(8) != Some(HEADER_MAGIC) {
        return Err("not a chunk");
    }
    let format = match take.u16() {
        Some(1) => Format::Plain,
        Some(2) => Format::Packed,
        Some(_) | None => return Err("chunk format is unknown to this program"),
    };
    let whose = (take.u64(), take.u32(), take.u64());
    if whose != (Some(identity.log_id), Some(identity.shard.0), Some(chunk)) {
        return Err("chunk belongs to another shard or number");
    }
    Ok(format)
}

/// Reads the directory of a chunk.
///
/// # Errors
/// What is wrong with it.
pub fn read_directory(bytes: &[u8], trailer: Trailer, chunk: u64) -> Result<Vec<Entry>, Damage> {
    let damaged = "chunk directory is damaged";
    let mut frames = Take(bytes);
    let mut entries = Vec::new();
    while !frames.0.is_empty() {
        take_entries(frames.frame().ok_or(damaged)?, chunk, &mut entries).ok_or(damaged)?;
    }
    // An erasure overwrites the bytes that an entry names.
    let is_block = |Entry { extent, .. }: &Entry| {
        extent.offset.saturating_add(extent.bytes.into()) <= trailer.offset
    };
    if entries.len() as u64 == trailer.entries && entries.iter().all(is_block) {
        Ok(entries)
    } else {
        Err(damaged)
    }
}

/// Adds the entries in one frame of a directory. `None` if the frame is invalid.
pub(crate) fn take_entries(frame: &[u8], chunk: u64, entries: &mut Vec<Entry>) -> Option<()> {
    let mut take = Take(frame);
    while !take.0.is_empty() {
        let (session, first, count) = (take.str()?.into(), Seq(take.u64()?), take.u32()?);
        let extent = Extent { first, chunk, offset: take.u64()?, bytes: take.u32()? };
        entries.push(extent.is_possible().then_some(Entry { session, count, extent })?);
    }
    Some(())
}
