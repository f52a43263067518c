//! A finished pack, and the compression of its sections.
//!
//! ```text
//!  pack:     events varint | text bytes varint | section | section | ...
//!  section:  2 x length varint | bytes
//!       or:  2 x length + 1 varint | length after decompression varint | one zstd frame
//! ```

use std::fmt;
use std::io::Cursor;

use bytes::Bytes;
use zstd::zstd_safe::CParameter;

use super::varint::{Input, put_number};
use super::{Damage, MALFORMED, TOO_LARGE};
use crate::limits::{CHUNK_BLOCK_BYTES, PACK_BYTES_MAX, PACK_EVENTS_MAX, PACK_TEXT_BYTES_MAX};

/// For 1,500 tokens, level 3 takes half as long again and saves at most 2 %.
const LEVEL: i32 = 1;
/// For full packs of long events. They save a sixth of the time, and prose grows by up to 7 %.
const BULK_PARAMETERS: [CParameter; 2] = [CParameter::MinMatch(7), CParameter::HashLog(12)];
/// Zero selects the level's own value.
const USUAL_PARAMETERS: [CParameter; 2] = [CParameter::MinMatch(0), CParameter::HashLog(0)];
/// The mean bytes from which on packed events count as long. A token has far fewer.
const BULK_EVENT_BYTES_MIN: usize = 128;
/// A call of zstd takes microseconds, which a flush of a million short sessions would notice.
const COMPRESSED_PACK_BYTES_MIN: usize = 512;
const COMPRESSED_SECTION_BYTES_MIN: usize = 96;

/// Packed events, at least one, without their seqs. Clones share the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Pack {
    bytes: Bytes,
    events: u32,
    text_bytes: u32,
    /// Where the first section begins.
    sections_at: u32,
}

/// A part of a pack that is compressed by itself.
#[derive(Debug, Clone)]
pub(super) struct Section {
    bytes: Bytes,
    /// Its length after decompression, if it is compressed.
    expanded_bytes: Option<usize>,
}

impl Pack {
    /// `put` writes the sections, which have about `bytes` bytes.
    pub(super) fn write(
        (events, text_bytes): (usize, usize),
        bytes: usize,
        put: impl FnOnce(&mut Vec<u8>),
    ) -> Pack {
        let mut out = Vec::with_capacity(bytes + 8);
        put_number(&mut out, events as u64);
        put_number(&mut out, text_bytes as u64);
        put(&mut out);
        Pack::read(out.into()).expect("a packer keeps to the bounds")
    }

    /// Checks only the counts at the beginning; see [`Pack::checked`].
    ///
    /// # Errors
    /// The counts are missing or exceed their bounds.
    pub fn read(bytes: Bytes) -> Result<Pack, Damage> {
        let mut input = Input(&bytes);
        let events = input.length().filter(|events| 0 < *events).ok_or(MALFORMED)?;
        let text_bytes = input.length().ok_or(MALFORMED)?;
        if PACK_EVENTS_MAX < events || PACK_TEXT_BYTES_MAX < text_bytes {
            return Err(TOO_LARGE);
        }
        let short = |number: usize| u32::try_from(number).expect("it is bounded");
        let sections_at = short(bytes.len() - input.0.len());
        Ok(Pack { events: short(events), text_bytes: short(text_bytes), sections_at, bytes })
    }

    pub fn as_bytes(&self) -> &[u8] {
        &self.bytes
    }

    pub fn events(&self) -> usize {
        self.events as usize
    }

    /// Bytes of all fragments and texts, once they are unpacked.
    pub fn text_bytes(&self) -> usize {
        self.text_bytes as usize
    }

    /// The sections, if together they stay within [`PACK_BYTES_MAX`] after decompression.
    pub(super) fn sections(&self) -> Result<Vec<Section>, Damage> {
        let (mut sections, mut input) =
            (Vec::new(), Input(&self.bytes[self.sections_at as usize..]));
        let mut room = PACK_BYTES_MAX;
        while !input.0.is_empty() {
            let head = input.length().ok_or(MALFORMED)?;
            let expanded_bytes = (head & 1 == 1).then(|| input.length().ok_or(MALFORMED));
            let expanded_bytes = expanded_bytes.transpose()?;
            room = room.checked_sub(expanded_bytes.unwrap_or(0)).ok_or(TOO_LARGE)?;
            let bytes = self.bytes.slice_ref(input.take(head / 2).ok_or(MALFORMED)?);
            sections.push(Section { bytes, expanded_bytes });
            if 1 + 2 * super::packer::LANES_MAX < sections.len() {
                return Err(MALFORMED);
            }
        }
        Ok(sections)
    }

    /// The same events without compression. Every event of the result can be read.
    ///
    /// # Errors
    /// The pack is malformed, or would unpack beyond its bounds.
    pub fn checked(&self, decompressor: &mut Decompressor) -> Result<Pack, Damage> {
        let mut expansion = Expansion::new(self.clone())?;
        let pack = loop {
            if let Some(pack) = expansion.step(decompressor)? {
                break pack;
            }
        };
        pack.open(decompressor, |_| true)?.check()?;
        Ok(pack)
    }

    /// The packs as [`Pack::put_compressed`] writes them.
    ///
    /// # Panics
    /// If a pack is malformed.
    pub fn compress_all(packs: &[Pack]) -> Vec<Pack> {
        let mut compressor = Compressor::default();
        let compress = |pack: &Pack| {
            let mut bytes = Vec::new();
            pack.put_compressed(&mut compressor, &mut bytes);
            Pack { bytes: bytes.into(), ..*pack }
        };
        packs.iter().map(compress).collect()
    }

    /// Appends the pack with its sections compressed, as far as that shortens them.
    ///
    /// # Panics
    /// If the pack is malformed.
    pub fn put_compressed(&self, compressor: &mut Compressor, out: &mut Vec<u8>) {
        // A longer pack, which only another program can have sent, could not be read again.
        if !(COMPRESSED_PACK_BYTES_MIN..=PACK_BYTES_MAX).contains(&self.bytes.len()) {
            return out.extend_from_slice(&self.bytes);
        }
        let bulk_bytes = (CHUNK_BLOCK_BYTES / 4 * 3).max(self.events() * BULK_EVENT_BYTES_MIN);
        let parameters =
            if bulk_bytes <= self.bytes.len() { BULK_PARAMETERS } else { USUAL_PARAMETERS };

        out.extend_from_slice(&self.bytes[..self.sections_at as usize]);
        for Section { bytes, expanded_bytes } in self.sections().expect("the pack was checked") {
            assert!(expanded_bytes.is_none(), "a checked pack is not compressed");
            match compressor.compress(&bytes, parameters) {
                Some(frame) => {
                    put_number(out, 2 * frame.len() as u64 + 1);
                    put_number(out, bytes.len() as u64);
                    out.extend_from_slice(frame);
                }
                None => put_section(out, &bytes),
            }
        }
    }
}

/// Decompresses a pack one section at a time, so that other work can run in between.
#[derive(Debug)]
pub struct Expansion {
    pack: Pack,
    /// The sections that `expanded` lacks.
    sections: std::vec::IntoIter<Section>,
    /// The beginning of the result; empty until a section is decompressed.
    expanded: Vec<u8>,
}

impl Expansion {
    /// # Errors
    /// The pack is malformed, or would unpack beyond its bounds.
    pub fn new(pack: Pack) -> Result<Expansion, Damage> {
        Ok(Expansion { sections: pack.sections()?.into_iter(), pack, expanded: Vec::new() })
    }

    /// Bytes that the next step decompresses.
    pub fn next_bytes(&self) -> usize {
        self.sections.as_slice().iter().find_map(|section| section.expanded_bytes).unwrap_or(0)
    }

    /// Decompresses the next section. A further step returns the pack, which is not checked.
    ///
    /// # Errors
    /// The section is malformed.
    pub fn step(&mut self, decompressor: &mut Decompressor) -> Result<Option<Pack>, Damage> {
        let Expansion { pack, sections, expanded } = self;
        if expanded.is_empty() {
            let all = sections.as_slice().iter();
            if all.clone().all(|section| section.expanded_bytes.is_none()) {
                return Ok(Some(pack.clone()));
            }
            let counts = &pack.bytes[..pack.sections_at as usize];
            let bytes: usize = all.map(|it| it.expanded_bytes.unwrap_or(it.bytes.len()) + 4).sum();
            expanded.reserve_exact(counts.len() + bytes);
            expanded.extend_from_slice(counts);
        }

        for Section { bytes, expanded_bytes } in sections {
            if let Some(length) = expanded_bytes {
                put_section_length(expanded, length);
                return decompressor.append(&bytes, length, expanded).map(|()| None);
            }
            put_section(expanded, &bytes);
        }
        pack.bytes = std::mem::take(expanded).into();
        Ok(Some(pack.clone()))
    }
}

/// Appends a section without compression.
pub(super) fn put_section(out: &mut Vec<u8>, bytes: &[u8]) {
    put_section_length(out, bytes.len());
    out.extend_from_slice(bytes);
}

/// Begins such a section.
pub(super) fn put_section_length(out: &mut Vec<u8>, bytes: usize) {
    put_number(out, 2 * bytes as u64);
}

impl Section {
    pub(super) fn expanded(self, decompressor: &mut Decompressor) -> Result<Bytes, Damage> {
        let Some(length) = self.expanded_bytes else { return Ok(self.bytes) };
        let mut expanded = Vec::with_capacity(length);
        decompressor.append(&self.bytes, length, &mut expanded)?;
        Ok(expanded.into())
    }
}

/// Keeps zstd's memory from one block to the next. It is allocated at the first use.
#[derive(Default)]
pub struct Compressor {
    context: Option<zstd::bulk::Compressor<'static>>,
    frame: Vec<u8>,
}

impl Compressor {
    /// A frame with the bytes, if that saves enough to pay for its decompression.
    fn compress(&mut self, bytes: &[u8], parameters: [CParameter; 2]) -> Option<&[u8]> {
        if bytes.len() < COMPRESSED_SECTION_BYTES_MIN {
            return None;
        }
        let new = || zstd::bulk::Compressor::new(LEVEL).expect("the level exists");
        self.frame.clear();
        self.frame.reserve(zstd::zstd_safe::compress_bound(bytes.len()));
        let context = self.context.get_or_insert_with(new);
        for parameter in parameters {
            context.set_parameter(parameter).ok()?;
        }
        let written = context.compress_to_buffer(bytes, &mut self.frame).ok()?;
        (written + 4 + bytes.len() / 32 < bytes.len()).then_some(&self.frame[..])
    }
}

/// The same for decompression.
#[derive(Default)]
pub struct Decompressor(Option<zstd::bulk::Decompressor<'static>>);

impl Decompressor {
    /// Appends the content of a frame, which must have this length and fit the capacity.
    fn append(&mut self, frame: &[u8], length: usize, out: &mut Vec<u8>) -> Result<(), Damage> {
        let end = out.len() as u64;
        let mut out = Cursor::new(out);
        out.set_position(end);
        // zstd fails rather than write beyond the capacity.
        let written = self.0.get_or_insert_default().decompress_to_buffer(frame, &mut out);
        if written.is_ok_and(|written| written == length) { Ok(()) } else { Err(MALFORMED) }
    }
}

impl fmt::Debug for Compressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Compressor").finish_non_exhaustive()
    }
}

impl fmt::Debug for Decompressor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Decompressor").finish_non_exhaustive()
    }
}
