//! Applies a view to stored blocks, from either end, until a page is full.
//!
//! The view judges each lane of a pack once, by its sample. The events of a hidden lane are never
//! unpacked. Rows that differ only in the joined text and in ignored members are joined from their
//! values, without their JSON.

use std::ops::Range;

use bytes::Bytes;
use model::api::Event;
use model::ids::Seq;
use model::json::surrogates::begins_with_low;
use model::limits::{BLOCK_BYTES, PACK_TEXT_BYTES_MAX, PAGE_BYTES_MAX};
use model::packed::{Block, Damage, Decompressor, Form, Piece, Rows, Stamps};

use super::join::{Join, offset};
use super::{End, JOINED_BYTES_MAX, Joint, Selection, View};
use crate::json::JsonFields;

/// Rows that are joined in one step. Near the bound of a joined event, they are added one by one.
const STRETCH_ROWS: u64 = 256;

/// The work of one request.
#[derive(Debug)]
pub(crate) struct Scan<'a> {
    pub(crate) selection: Selection<'a>,
    /// The farthest event that was looked at.
    pub(crate) reached: Option<Seq>,
    end: End,
    /// The scan is over once it shows more events than this.
    wanted: usize,
    /// Bytes that were unpacked.
    bytes: usize,
    is_spent: bool,
    decompressor: Decompressor,
    stamps: Stamps,
}

/// What a view does with the events of a lane.
#[derive(Debug)]
enum Lane {
    Hidden,
    /// Each event is judged by itself.
    Judged,
    Joined {
        text: Text,
        /// A bit for each hole whose changes do not keep rows from being joined.
        harmless: u16,
    },
}

/// Where the rows of a lane have the text that is joined.
#[derive(Debug)]
enum Text {
    Hole(usize),
    Fixed(Vec<u8>),
}

/// Consecutive rows, joined.
#[derive(Debug)]
struct Stretch {
    first: Seq,
    /// The texts of all rows but the last.
    texts: Vec<u8>,
    begins_with_low: bool,
    last: Event,
    /// Bytes of the longest event.
    longest: usize,
}

impl<'a> Scan<'a> {
    pub(crate) fn new(view: &'a View, end: End, wanted: usize) -> Scan<'a> {
        Scan {
            selection: Selection::new(view),
            reached: None,
            end,
            wanted,
            bytes: 0,
            is_spent: false,
            decompressor: Decompressor::default(),
            stamps: Stamps::default(),
        }
    }

    /// Whether it has an event beyond the page, or has unpacked as much as a request may.
    pub(crate) fn is_over(&self) -> bool {
        self.is_spent || self.wanted < self.selection.len()
    }

    /// Looks at the block beside those before, until the scan is over.
    ///
    /// # Errors
    /// The block's pack is malformed.
    pub(crate) fn add(&mut self, block: Block) -> Result<(), Damage> {
        let farthest = self.end.of(block.first(), block.last());
        let (pack, first, seqs) = match block {
            Block::Plain(events) => {
                self.add_events(events);
                return Ok(());
            }
            Block::Packed { pack, first, seqs } => (pack, first, seqs),
        };
        let (view, mut lanes) = (self.selection.view, Vec::new());
        let open = pack.open(&mut self.decompressor, |form| {
            lanes.push(Lane::of(view, form));
            !matches!(lanes.last(), Some(Lane::Hidden))
        })?;
        let (mut pieces, spent) = (Vec::new(), self.bytes);
        for piece in open.pieces(first, seqs) {
            match piece? {
                Piece::Rows(mut rows) => loop {
                    pieces.push(Piece::Rows(rows.limited(STRETCH_ROWS)));
                    if rows.left().end - rows.left().start <= STRETCH_ROWS {
                        break;
                    }
                    (0..STRETCH_ROWS).try_for_each(|_| rows.advance().map(drop))?;
                },
                loose @ Piece::Loose(_) => pieces.push(loose),
            }
        }
        for piece in self.end.in_order(pieces) {
            match piece {
                _ if self.is_over() => break,
                Piece::Loose(loose) => {
                    let mut json = Vec::new();
                    loose.write(&mut self.stamps, &mut json);
                    self.add_events(vec![Event::new(loose.seq, json.into())]);
                }
                Piece::Rows(rows) => self.add_rows(&lanes[rows.lane()], rows)?,
            }
        }
        if !self.is_over() {
            self.reached = Some(farthest);
            // Each block costs a read, however little of it is unpacked. No byte counts twice.
            let cost = open.unpacked_bytes().max(BLOCK_BYTES);
            self.spend(cost.saturating_sub(self.bytes - spent));
        }
        Ok(())
    }

    fn add_events(&mut self, events: Vec<Event>) {
        for event in self.end.in_order(events) {
            if self.is_over() || !self.spend(event.json.len()) {
                return;
            }
            self.reached = Some(event.seq);
            self.selection.push(event, self.end);
        }
    }

    fn add_rows(&mut self, lane: &Lane, mut rows: Rows<'_>) -> Result<(), Damage> {
        if let Lane::Joined { text, harmless } = lane
            && rows.changing() & !harmless == 0
            && let Some(stretch) = Stretch::of(rows.clone(), text, &mut self.stamps)?
        {
            let farthest = self.end.of(stretch.first, stretch.last.seq);
            if !self.spend(stretch.texts.len() + stretch.last.json.len()) {
                return Ok(());
            }
            if self.selection.push_stretch(stretch, self.end) {
                self.reached = Some(farthest);
                return Ok(());
            }
        }
        let (mut events, mut bytes) = (Vec::new(), 0);
        while rows.advance()? {
            bytes += rows.fragment_bytes();
            if PACK_TEXT_BYTES_MAX < bytes {
                return Err("packed events would unpack beyond their bound");
            }
            events.push(event(&rows, &mut self.stamps));
        }
        self.add_events(events);
        Ok(())
    }

    /// Counts bytes, unless they are too many for this request. The first event never is.
    fn spend(&mut self, bytes: usize) -> bool {
        self.bytes += bytes;
        self.is_spent |= PAGE_BYTES_MAX < self.bytes && self.reached.is_some();
        !self.is_spent
    }
}

fn event(rows: &Rows<'_>, stamps: &mut Stamps) -> Event {
    let mut json = Vec::with_capacity(rows.fragment_bytes() + Stamps::BYTES_MAX);
    rows.write(stamps, &mut json);
    Event::new(rows.seq(), json.into())
}

impl Lane {
    fn of(view: &View, form: &Form) -> Lane {
        let Ok(sample) = std::str::from_utf8(form.sample()) else { return Lane::Judged };
        let event = format!("{{{sample}}}");
        let Some(fields) = JsonFields::read(&event) else { return Lane::Judged };
        let holes = || form.holes().iter().map(|hole| hole.start + 1..hole.end + 1);
        let is_in = |hole: &Range<usize>, member: Option<&str>| {
            let place =
                |member: &str| offset(&event, member)..=offset(&event, member) + member.len();
            member.is_some_and(|member| place(member).contains(&hole.start))
        };
        let metadata = fields.metadata.filter(|_| view.runs.is_some());
        if holes().any(|hole| is_in(&hole, fields.kind) || is_in(&hole, metadata)) {
            return Lane::Judged;
        }
        if !view.wants(&fields) {
            return Lane::Hidden;
        }
        let Some(join) = &view.join else { return Lane::Judged };
        let Some(joint) = Joint::of(join, &event, &fields) else { return Lane::Judged };
        let is_harmless = |hole: &Range<usize>| match is_in(hole, fields.payload) {
            true => *hole == joint.text || is_ignored(join, &event, &joint, hole),
            false => !is_in(hole, fields.actor) && !is_in(hole, fields.producer_id),
        };
        let harmless =
            holes().rev().fold(0, |bits, hole| bits << 1 | u16::from(is_harmless(&hole)));
        let text = match holes().position(|hole| hole == joint.text) {
            Some(hole) => Text::Hole(hole),
            None => Text::Fixed(event[joint.text].into()),
        };
        Lane::Joined { text, harmless }
    }
}

/// Whether another value in a hole of the payload leaves its rest equal.
fn is_ignored(join: &Join, event: &str, joint: &Joint, hole: &Range<usize>) -> bool {
    let Range { start, end } = joint.payload;
    let parts = (event.get(start..hole.start), event.get(hole.end..end));
    let (Some(before), Some(after)) = parts else { return false };
    // Neither is the sample's value, which may be another spelling of one of them, such as `1.0`.
    let [one, two] = ["1", "2"].map(|value| join.form_of_rest(&[before, value, after].concat()));
    one.is_some() && one == two
}

impl Stretch {
    /// `None` for a single row, and for rows that exceed the bound of a joined event.
    fn of(mut rows: Rows<'_>, text: &Text, stamps: &mut Stamps) -> Result<Option<Stretch>, Damage> {
        let first = Seq(rows.left().start);
        let (mut texts, mut longest, mut first_end) = (Vec::new(), 0, None);
        while rows.advance()? {
            longest = longest.max(rows.fragment_bytes() + Stamps::BYTES_MAX);
            if JOINED_BYTES_MAX < texts.len() + longest {
                return Ok(None);
            }
            if !rows.left().is_empty() {
                match text {
                    Text::Hole(hole) => rows.write_value(*hole, &mut texts),
                    Text::Fixed(text) => texts.extend_from_slice(text),
                }
                first_end.get_or_insert(texts.len());
            }
        }
        let first_text = first_end.and_then(|end| std::str::from_utf8(&texts[..end]).ok());
        let Some(begins_with_low) = first_text.map(begins_with_low) else { return Ok(None) };
        Ok(Some(Stretch { first, texts, begins_with_low, last: event(&rows, stamps), longest }))
    }
}

impl Selection<'_> {
    /// Adds joined rows, unless the bound of a joined event could fall between two of them.
    fn push_stretch(&mut self, stretch: Stretch, end: End) -> bool {
        let Stretch { first, texts, begins_with_low, last, longest } = stretch;
        let Some(mut new) = self.seen(last) else { return false };
        let Some(joint) = &mut new.joint else { return false };
        let has_same_writer = |it: &&super::Shown| {
            it.joint.as_ref().is_some_and(|other| other.writer == joint.writer)
        };
        let neighbour = end.of(self.shown.front(), self.shown.back()).filter(has_same_writer);
        if JOINED_BYTES_MAX < neighbour.map_or(0, |it| it.bytes) + texts.len() + longest {
            return false;
        }
        joint.begins_with_low = begins_with_low;
        (new.first, new.bytes) = (first, new.bytes + texts.len());
        new.texts.push_back(Bytes::from(texts));
        self.add(new, end);
        true
    }
}
