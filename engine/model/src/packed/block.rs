//! Blocks: consecutive events of one session, as memory, chunks and other nodes hold them.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use bytes::Bytes;

use super::Damage;
use super::pack::{Decompressor, Pack};
use super::reader::Piece;
use super::short_rows::ShortRows;
use super::stamps::Stamps;
use crate::api::{Event, Outline};
use crate::ids::Seq;

/// A reader of less than this fraction of a pack first finds the lanes that it needs.
const FEW_EVENTS_SHARE: usize = 128;

/// Consecutive events, at least one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Block {
    /// Events as their JSON: one that is too large for a pack, or those of an older chunk, an older
    /// node or the archive.
    Plain(Vec<Event>),
    Packed {
        pack: Pack,
        /// The seq of the pack's first event.
        first: Seq,
        /// The events of the pack that belong to the block.
        seqs: RangeInclusive<Seq>,
    },
}

/// How a reader gets the events of a pack.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rendering {
    Json,
    /// [Short](Event::json), unless only parsing can find the payload.
    Short,
}

impl Block {
    /// All events of a pack.
    pub fn packed(first: Seq, pack: Pack) -> Block {
        let seqs = first..=Seq(first.0 + pack.events() as u64 - 1);
        Block::Packed { pack, first, seqs }
    }

    pub fn first(&self) -> Seq {
        match self {
            Block::Plain(events) => events[0].seq,
            Block::Packed { seqs, .. } => *seqs.start(),
        }
    }

    pub fn last(&self) -> Seq {
        match self {
            Block::Plain(events) => events[events.len() - 1].seq,
            Block::Packed { seqs, .. } => *seqs.end(),
        }
    }

    pub fn seqs(&self) -> RangeInclusive<Seq> {
        self.first()..=self.last()
    }

    /// The pack, if the block has all its events.
    pub fn whole_pack(&self) -> Option<&Pack> {
        let Block::Packed { pack, seqs, .. } = self else { return None };
        (seqs.end().0 - seqs.start().0 + 1 == pack.events() as u64).then_some(pack)
    }

    /// The events within a range; `None` if it has none of them.
    pub fn within(mut self, range: RangeInclusive<Seq>) -> Option<Block> {
        let kept = self.first().max(*range.start())..=self.last().min(*range.end());
        if kept.is_empty() {
            return None;
        }
        match &mut self {
            Block::Plain(events) => events.retain(|event| kept.contains(&event.seq)),
            Block::Packed { seqs, .. } => *seqs = kept,
        }
        Some(self)
    }

    /// Bytes of memory that it keeps.
    pub fn held_bytes(&self) -> usize {
        const OVERHEAD: usize = 64;
        size_of::<Block>()
            + match self {
                Block::Plain(events) => events.iter().map(|it| OVERHEAD + it.json.len()).sum(),
                Block::Packed { pack, .. } => OVERHEAD + pack.as_bytes().len(),
            }
    }

    /// The most bytes that the events have as JSON.
    pub fn json_bytes(&self) -> usize {
        match self {
            Block::Plain(events) => events.iter().map(|event| event.json.len()).sum(),
            Block::Packed { pack, .. } => pack.text_bytes() + pack.events() * Stamps::BYTES_MAX,
        }
    }

    /// The same events without compression; see [`Pack::checked`].
    ///
    /// # Errors
    /// The pack is malformed, or would unpack beyond its bounds.
    pub fn checked(self, decompressor: &mut Decompressor) -> Result<Block, Damage> {
        let Block::Packed { pack, first, seqs } = self else { return Ok(self) };
        Ok(Block::Packed { pack: pack.checked(decompressor)?, first, seqs })
    }

    /// All events; see [`Block::events`].
    pub fn to_events(&self) -> Vec<Event> {
        self.events(self.seqs(), usize::MAX)
    }

    /// The first events within a range: as many as fit into `room` bytes of JSON, and at least one
    /// if the block has any.
    ///
    /// # Panics
    /// If a pack from a file or from another node was not [checked](Block::checked).
    pub fn events(&self, range: RangeInclusive<Seq>, room: usize) -> Vec<Event> {
        self.render(range, room, Rendering::Json).expect("the pack was checked")
    }

    /// The same from a pack that was not checked. Short events take the room of their JSON.
    ///
    /// # Errors
    /// The pack is malformed.
    pub fn render(
        &self,
        range: RangeInclusive<Seq>,
        room: usize,
        rendering: Rendering,
    ) -> Result<Vec<Event>, Damage> {
        let seqs = self.first().max(*range.start())..=self.last().min(*range.end());
        match self {
            _ if seqs.is_empty() => Ok(Vec::new()),
            Block::Plain(events) => Ok(fitting(events, seqs, room)),
            Block::Packed { pack, first, .. } => render(pack, *first, seqs, room, rendering),
        }
    }
}

/// [`Block::events`] for consecutive events that begin at or before the range.
pub(super) fn fitting(events: &[Event], seqs: RangeInclusive<Seq>, room: usize) -> Vec<Event> {
    let skipped = events.partition_point(|event| event.seq < *seqs.start());
    let mut bytes = 0;
    let fits = |event: &&Event| {
        bytes += event.json_bytes();
        event.seq <= *seqs.end() && (bytes <= room || event.seq == *seqs.start())
    };
    events[skipped..].iter().take_while(fits).cloned().collect()
}

fn render(
    pack: &Pack,
    first: Seq,
    seqs: RangeInclusive<Seq>,
    room: usize,
    rendering: Rendering,
) -> Result<Vec<Event>, Damage> {
    let count = usize::try_from(seqs.end().0 - seqs.start().0 + 1).expect("a pack is bounded");
    let usual = pack.text_bytes() / pack.events() + Stamps::BYTES_MAX;
    let mut out = Rendered::new(*seqs.start(), (count, usual), room);
    let mut stamps = Stamps::default();
    let decompressor = &mut Decompressor::default();
    // A preview of the newest message must not decode the tokens before it.
    let mut lanes = u64::MAX;
    if count * FEW_EVENTS_SHARE < pack.events() {
        let steps = pack.open_lanes(decompressor, |_, _| false, |_, _| false)?;
        lanes = steps.lanes_of(first, seqs.clone())?;
    }
    let open = pack.open_lanes(decompressor, |lane, _| lanes >> lane & 1 == 1, |_, _| true)?;
    let mut pieces = open.pieces(first, seqs);
    let is_short = rendering == Rendering::Short;
    let mut short_lanes = BTreeMap::new();
    'pieces: while let Some(piece) = pieces.next().transpose()? {
        match piece {
            Piece::Loose(loose) => {
                let short = |out: &mut _| if is_short { loose.write_short(out) } else { None };
                if !out.add(short, |json| loose.write(&mut stamps, json)) {
                    break;
                }
            }
            Piece::Rows(mut rows) => {
                let mut lane = None;
                if is_short {
                    let entry = short_lanes.entry(rows.lane());
                    lane = entry.or_insert_with(|| ShortRows::of(rows.form())).as_ref();
                }
                while rows.advance()? {
                    let short = |out: &mut _| lane?.write(&rows, out);
                    if !out.add(short, |json| rows.write(&mut stamps, json)) {
                        break 'pieces;
                    }
                }
                pieces.resume(rows);
            }
        }
    }
    out.end_buffer();
    Ok(out.events)
}

/// Events as JSON, or short. Neighbours share a buffer.
struct Rendered {
    events: Vec<Event>,
    /// The seq of the buffer's first event.
    next: Seq,
    buffer: Vec<u8>,
    /// Where each event of the buffer ends, and its outline if it is short.
    ends: Vec<(usize, Option<Outline>)>,
    buffer_bytes: usize,
    usual_bytes: usize,
    room: usize,
}

impl Rendered {
    /// The allocator returns larger buffers to the kernel, and each use would fault their pages in.
    const BUFFER_BYTES: usize = 32 * 1024;

    fn new(next: Seq, (count, usual_bytes): (usize, usize), room: usize) -> Rendered {
        let count = count.min(room / usual_bytes + 2);
        Rendered {
            events: Vec::with_capacity(count),
            next,
            buffer: Vec::new(),
            ends: Vec::new(),
            buffer_bytes: (count * usual_bytes).min(Rendered::BUFFER_BYTES),
            usual_bytes,
            room,
        }
    }

    /// Adds the event that `write_short` appends, or else `write_json`, unless it exceeds the room
    /// and is not the first.
    #[inline]
    fn add(
        &mut self,
        write_short: impl FnOnce(&mut Vec<u8>) -> Option<Outline>,
        write_json: impl FnOnce(&mut Vec<u8>),
    ) -> bool {
        if self.buffer.capacity() - self.buffer.len() < self.usual_bytes {
            self.end_buffer();
            self.buffer.reserve_exact(self.buffer_bytes.max(self.usual_bytes));
        }
        let start = self.buffer.len();
        let outline = write_short(&mut self.buffer);
        if outline.is_none() {
            self.buffer.truncate(start);
            write_json(&mut self.buffer);
        }

        let bytes = outline.as_ref().map_or(self.buffer.len() - start, Outline::json_bytes);
        let fits = bytes <= self.room || (self.events.is_empty() && self.ends.is_empty());
        if fits {
            self.room = self.room.saturating_sub(bytes);
            self.ends.push((self.buffer.len(), outline));
        }
        fits
    }

    fn end_buffer(&mut self) {
        let (json, mut start) = (Bytes::from(std::mem::take(&mut self.buffer)), 0);
        for (end, outline) in self.ends.drain(..) {
            self.events.push(Event::outlined(self.next, json.slice(start..end), outline));
            (start, self.next) = (end, self.next.next());
        }
    }
}
