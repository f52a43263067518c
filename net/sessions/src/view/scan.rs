//! Applies a view to stored blocks, from either end, until a page is full.
//!
//! The view judges lanes and loose events by the types in their envelopes, and never builds the
//! hidden ones. Rows that differ only in the joined text and in ignored members are joined from
//! their values, without their JSON. A lane's sample is parsed once for all its rows.
//!
//! Only shown events count towards the page's size. Hidden ones have a bound of their own.

use std::ops::Range;

use bytes::Bytes;
use model::api::Event;
use model::ids::Seq;
use model::json::surrogates::begins_with_low;
use model::limits::{BLOCK_BYTES, PACK_TEXT_BYTES_MAX, PAGE_BYTES_MAX, PAGE_LIMIT_MAX};
use model::packed::{Block, Damage, Decompressor, Form, Piece, Rows, Stamps};

use super::join::Join;
use super::layout::Layout;
use super::{End, JOINED_BYTES_MAX, Joint, Selection, Shown, View};
use crate::json::JsonFields;

/// Bytes of hidden events after which a scan ends.
const HIDDEN_BYTES_MAX: usize = 16 * PAGE_BYTES_MAX;
/// Rows that are built together, where they cannot all be joined.
const PART_ROWS: usize = 32;
/// A selection of this length gets room for its page. Later growth would copy too much at once.
const LONG_EVENTS: usize = 64;

/// The work after which a scan pauses. The unit is roughly an instruction.
const SLICE_WORK: usize = 200_000;
const BLOCK_WORK: usize = 15_000;
/// To find a step of a pack, or to judge an event by its type.
const STEP_WORK: usize = 400;
/// To pass a stored value of a row, or to copy it.
const ROW_WORK: usize = 40;
const BUILD_WORK: usize = 1_500;
const OUTLINE_WORK: usize = 2_500;
/// To parse a member of an event, and to compare it with its neighbour's.
const MEMBER_WORK: usize = 1_000;

/// The size of a page.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Wanted {
    pub(crate) events: usize,
    /// A single event may have more.
    pub(crate) bytes: usize,
}

/// The work of one request.
#[derive(Debug)]
pub(crate) struct Scan<'a, P> {
    pub(crate) selection: Selection<'a>,
    /// The farthest event that was looked at.
    pub(crate) reached: Option<Seq>,
    end: End,
    wanted: Wanted,
    /// Lets the core's other tasks run.
    pause: P,
    /// Since the last pause.
    work: usize,
    /// Bytes that were unpacked for shown events.
    shown_bytes: usize,
    /// All other bytes that were read.
    hidden_bytes: usize,
    is_spent: bool,
    /// Whether the event that did not fit into the page does not join the outermost one.
    is_join_complete: bool,
    decompressor: Decompressor,
    stamps: Stamps,
}

/// What a view does with the events of a lane that it does not hide.
#[derive(Debug)]
enum Lane {
    /// Each event is judged by itself.
    Judged,
    /// All events are shown, and none has the text that is joined.
    Unjoined,
    Joined {
        text: Text,
        /// That of the sample; `None` if a hole decides whether an event is shown.
        layout: Option<Layout>,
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

/// An event, with what its lane knows about it.
#[derive(Debug)]
enum Candidate {
    /// The view has yet to judge it.
    Unknown(Event),
    Shown(Event, Option<Joint>),
}

/// Consecutive rows, joined.
#[derive(Debug)]
struct Stretch {
    first: Seq,
    /// The texts of all rows but the last.
    texts: Vec<u8>,
    begins_with_low: bool,
    last: Candidate,
    /// No event has more bytes.
    longest: usize,
}

impl<'a, P: AsyncFn()> Scan<'a, P> {
    pub(crate) fn new(view: &'a View, end: End, wanted: Wanted, pause: P) -> Self {
        Scan {
            selection: Selection::new(view),
            reached: None,
            end,
            wanted,
            pause,
            work: 0,
            shown_bytes: 0,
            hidden_bytes: 0,
            is_spent: false,
            is_join_complete: false,
            decompressor: Decompressor::default(),
            stamps: Stamps::default(),
        }
    }

    /// Whether its outermost event is beyond the page. That event shows that its neighbour is
    /// whole.
    pub(crate) fn is_full(&self) -> bool {
        let count = self.selection.len();
        self.wanted.events < count || (1 < count && self.wanted.bytes < self.selection.bytes)
    }

    /// The bytes of the events that it has selected.
    pub(crate) fn selected_bytes(&self) -> usize {
        self.selection.bytes
    }

    /// Whether it has read more bytes than a page holds, shown or not.
    pub(crate) fn is_long(&self) -> bool {
        PAGE_BYTES_MAX < self.shown_bytes + self.hidden_bytes
    }

    /// Whether it is full, or has unpacked as much as a request may. A long scan that has all its
    /// events does not search for one beyond the page.
    pub(crate) fn is_over(&self) -> bool {
        self.is_spent
            || self.is_full()
            || (self.is_long() && self.selection.len() == self.wanted.events && !self.is_in_join())
    }

    /// Whether further events could still join its outermost one.
    pub(crate) fn is_in_join(&self) -> bool {
        let Selection { view, shown, .. } = &self.selection;
        let outermost = self.end.of(shown.front(), shown.back());
        outermost.filter(|_| !self.is_join_complete).is_some_and(|outermost| {
            let edge = self.end.of(outermost.first, outermost.last.seq);
            outermost.joint.is_some() && (view.joins_across || self.reached == Some(edge))
        })
    }

    /// Pauses if the work that follows does not fit into the present slice.
    async fn pace(&mut self, work: usize) {
        if self.selection.len() == LONG_EVENTS {
            let events = self.wanted.events.min(PAGE_LIMIT_MAX as usize) + 1;
            self.selection.shown.reserve(events.saturating_sub(LONG_EVENTS));
        }
        self.work += work;
        if SLICE_WORK < self.work {
            self.work = work;
            (self.pause)().await;
        }
    }

    /// The selected events, as they are written. Many get a new slice for their response.
    pub(crate) async fn into_events(mut self) -> Vec<Event> {
        let mut events = Vec::with_capacity(self.selection.len());
        while let Some(shown) = self.selection.shown.pop_front() {
            let copied = if shown.texts.is_empty() { 0 } else { shown.bytes / 4 };
            self.pace((1 + shown.texts.len()) * STEP_WORK / 2 + copied).await;
            events.push(self.selection.view.written(shown.into_event()));
        }
        self.pace(events.len() * STEP_WORK / 2 + self.selection.bytes / 8).await;
        events
    }

    /// Looks at the block beside those before, until the scan is over.
    ///
    /// # Errors
    /// The block's pack is malformed.
    pub(crate) async fn add(&mut self, block: Block) -> Result<(), Damage> {
        let farthest = self.end.of(block.first(), block.last());
        let (pack, first, seqs) = match block {
            Block::Plain(events) => {
                self.add_events(events, Candidate::Unknown).await;
                return Ok(());
            }
            Block::Packed { pack, first, seqs } => (pack, first, seqs),
        };
        self.pace(BLOCK_WORK).await;
        let view = self.selection.view;
        let may_want = |kind: Option<&[u8]>| kind.is_none_or(|kind| view.wants_type(kind));
        let mut lanes = Vec::new();
        let wants = |number: usize, form: &Form| {
            let Some(lane) = Lane::of(view, form) else { return false };
            if !matches!(lane, Lane::Judged) {
                lanes.resize_with(number, || Lane::Judged);
                lanes.push(lane);
                self.work += form.holes().len().max(1) * parse_work(form.sample());
            }
            true
        };
        let open = pack.open_lanes(&mut self.decompressor, |_, kind| may_want(kind), wants)?;
        let counted = self.shown_bytes + self.hidden_bytes;
        let mut pieces = Vec::with_capacity(pack.events().min(64));
        let mut steps = open.pieces(first, seqs);
        while let Some(piece) = steps.next().transpose()? {
            let work = if let Piece::Rows(rows) = &piece { pass_work(rows) } else { 0 };
            self.pace(STEP_WORK + work).await;
            let mut stretch = None;
            // The next step has to pass these rows, and joining them costs little more.
            if let Piece::Rows(rows) = &piece
                && PART_ROWS < rows.count_left()
                && let Some((joined, passed)) = self.join(lanes.get(rows.lane()), rows)?
            {
                steps.resume(passed);
                stretch = Some(Box::new(joined));
            }
            pieces.push((piece, stretch));
        }
        for (piece, stretch) in self.end.in_order(pieces) {
            match piece {
                _ if self.is_over() => break,
                Piece::Loose(loose) if may_want(loose.known_type()) => {
                    let mut json = Vec::with_capacity(loose.json_bytes());
                    loose.write(&mut self.stamps, &mut json);
                    self.work += BUILD_WORK;
                    self.add_event(Candidate::Unknown(Event::new(loose.seq, json.into()))).await;
                }
                Piece::Loose(hidden) => self.skip(hidden.seq, hidden.json_bytes()),
                Piece::Rows(rows) => {
                    if let Some(stretch) = stretch
                        && self.add_stretch(*stretch).await
                    {
                        continue;
                    }
                    self.add_rows(lanes.get(rows.lane()), rows).await?;
                }
            }
        }
        if !self.is_over() {
            // Each block costs a read, however little of it is unpacked. No byte counts twice.
            let cost = open.unpacked_bytes().max(BLOCK_BYTES);
            let counted = self.shown_bytes + self.hidden_bytes - counted;
            self.skip(farthest, cost.saturating_sub(counted));
        }
        Ok(())
    }

    async fn add_events<T>(&mut self, events: Vec<T>, candidate: impl Fn(T) -> Candidate) {
        for event in self.end.in_order(events) {
            if self.is_over() {
                return;
            }
            self.add_event(candidate(event)).await;
        }
    }

    async fn add_event(&mut self, candidate: Candidate) {
        let view = self.selection.view;
        let event = candidate.event();
        let (seq, bytes) = (event.seq, event.json.len());
        let is_wanted = view.wants_known(event);
        if is_wanted == Some(false) {
            self.pace(STEP_WORK).await;
            return self.skip(seq, bytes);
        }

        let work = match is_wanted {
            _ if view.join.is_some() => parse_work(&event.json),
            _ if view.needs_outlines() => OUTLINE_WORK,
            Some(_) => STEP_WORK,
            None => parse_work(&event.json),
        };
        self.pace(work).await;
        let Some(new) = self.selection.judged(candidate, self.end) else {
            return self.skip(seq, bytes);
        };
        if self.spend(bytes) {
            self.reached = Some(seq);
            self.selection.add(new, self.end);
        } else {
            self.is_join_complete = !self.selection.joins(&new, self.end);
        }
    }

    /// Joins or builds rows part by part.
    async fn add_rows(&mut self, lane: Option<&Lane>, mut rows: Rows<'_>) -> Result<(), Damage> {
        if rows.count_left() <= PART_ROWS {
            return self.add_part(lane, rows).await;
        }
        self.pace(pass_work(&rows)).await;
        let mut parts = Vec::new();
        while PART_ROWS < rows.count_left() {
            parts.push(rows.limited(PART_ROWS as u64));
            rows.pass(PART_ROWS, |_, _, _| {})?;
        }
        parts.push(rows);
        for part in self.end.in_order(parts) {
            if !self.is_over() {
                self.add_part(lane, part).await?;
            }
        }
        Ok(())
    }

    /// Joins all rows, if that is possible. Also returns the rows at their end.
    fn join<'p>(
        &mut self,
        lane: Option<&Lane>,
        rows: &Rows<'p>,
    ) -> Result<Option<(Stretch, Rows<'p>)>, Damage> {
        let Some(lane @ Lane::Joined { text, harmless, .. }) = lane else { return Ok(None) };
        if rows.changing() & !harmless != 0 || rows.count_left() < 2 {
            return Ok(None);
        }
        self.work += BUILD_WORK;
        let mut rows = rows.clone();
        Ok(Stretch::of(&mut rows, lane, text, &mut self.stamps)?.map(|stretch| (stretch, rows)))
    }

    /// Returns whether the stretch fits into the page and into one joined event.
    async fn add_stretch(&mut self, stretch: Stretch) -> bool {
        let last = stretch.last.event();
        self.pace(parse_work(&last.json)).await;
        let farthest = self.end.of(stretch.first, last.seq);
        let bytes = self.shown_bytes + stretch.texts.len() + last.json.len();
        if PAGE_BYTES_MAX < bytes || !self.selection.push_stretch(stretch, self.end) {
            return false;
        }
        self.shown_bytes = bytes;
        self.reached = Some(farthest);
        true
    }

    async fn add_part(&mut self, lane: Option<&Lane>, mut rows: Rows<'_>) -> Result<(), Damage> {
        if let Some((stretch, _)) = self.join(lane, &rows)?
            && self.add_stretch(stretch).await
        {
            return Ok(());
        }
        self.pace(rows.count_left() * BUILD_WORK).await;
        let mut events = Vec::with_capacity(rows.count_left());
        let mut bytes = 0;
        while rows.advance()? {
            bytes += rows.fragment_bytes();
            if PACK_TEXT_BYTES_MAX < bytes {
                return Err("packed events would unpack beyond their bound");
            }
            events.push(Candidate::of_row(lane, &rows, &mut self.stamps));
        }
        self.add_events(events, |candidate| candidate).await;
        Ok(())
    }

    /// Counts a shown event. Returns whether it fits into the page, as the first one always does.
    fn spend(&mut self, bytes: usize) -> bool {
        self.shown_bytes += bytes;
        self.is_spent |= PAGE_BYTES_MAX < self.shown_bytes && 0 < self.selection.len();
        !self.is_spent
    }

    /// Passes hidden events up to `seq`.
    fn skip(&mut self, seq: Seq, bytes: usize) {
        self.reached = Some(seq);
        self.hidden_bytes += bytes;
        self.is_spent |= HIDDEN_BYTES_MAX < self.hidden_bytes;
    }
}

/// A provider's chunk costs several times as much as a message of its length.
fn parse_work(json: &[u8]) -> usize {
    memchr::memchr_iter(b':', json).count() * MEMBER_WORK + 2 * json.len()
}

fn pass_work(rows: &Rows<'_>) -> usize {
    let stored = (0..u16::BITS as usize).filter(|hole| rows.stores(*hole)).count();
    rows.count_left() * stored.max(1) * ROW_WORK
}

impl Candidate {
    fn of_row(lane: Option<&Lane>, rows: &Rows<'_>, stamps: &mut Stamps) -> Candidate {
        let mut json = Vec::with_capacity(rows.json_bytes());
        rows.write(stamps, &mut json);
        let event = Event::new(rows.seq(), json.into());

        match lane {
            Some(Lane::Unjoined) => Candidate::Shown(event, None),
            Some(Lane::Joined { layout: Some(layout), .. }) => {
                let layout = layout.moved(|range| rows.moved(range));
                match layout.and_then(|layout| Joint::at(layout, &event.json)) {
                    Some(joint) => Candidate::Shown(event, Some(joint)),
                    None => Candidate::Unknown(event),
                }
            }
            Some(Lane::Judged | Lane::Joined { .. }) | None => Candidate::Unknown(event),
        }
    }

    fn event(&self) -> &Event {
        let (Candidate::Unknown(event) | Candidate::Shown(event, _)) = self;
        event
    }
}

impl Lane {
    /// `None` if the view hides the lane.
    fn of(view: &View, form: &Form) -> Option<Lane> {
        let judged = Some(Lane::Judged);
        if view.join.is_none() && view.runs.is_none() {
            return judged;
        }
        let Ok(sample) = std::str::from_utf8(form.sample()) else { return judged };
        let event = ["{", sample, "}"].concat();
        let Some(fields) = JsonFields::read(&event) else { return judged };
        let holes = || form.holes().iter().map(|hole| hole.start + 1..hole.end + 1);
        let is_in = |hole: &Range<usize>, member: Option<&str>| {
            let range = member.map(|member| event.substr_range(member).expect("it is a member"));
            range.is_some_and(|range| (range.start..=range.end).contains(&hole.start))
        };
        let metadata = fields.metadata.filter(|_| view.runs.is_some());
        let decides = |hole: &Range<usize>| is_in(hole, fields.kind) || is_in(hole, metadata);
        let is_decided = !holes().any(|hole| decides(&hole));
        if is_decided && !view.wants(&fields) {
            return None;
        }
        let Some(join) = &view.join else { return judged };
        let Some(layout) = Layout::of(join, &event, &fields) else {
            return if is_decided { Some(Lane::Unjoined) } else { judged };
        };
        let is_harmless = |hole: &Range<usize>| match is_in(hole, fields.payload) {
            true => *hole == layout.text || is_ignored(join, &event, &layout, hole),
            false => {
                !decides(hole) && !is_in(hole, fields.actor) && !is_in(hole, fields.producer_id)
            }
        };
        let harmless =
            holes().rev().fold(0, |bits, hole| bits << 1 | u16::from(is_harmless(&hole)));
        let text = match holes().position(|hole| hole == layout.text) {
            Some(hole) => Text::Hole(hole),
            None => Text::Fixed(event[layout.text.clone()].into()),
        };
        // The sample lacks the event's first brace.
        let layout = layout.moved(|range| Some(range.start - 1..range.end - 1));
        Some(Lane::Joined { text, layout: layout.filter(|_| is_decided), harmless })
    }
}

/// Whether another value in a hole of the payload leaves its rest equal.
fn is_ignored(join: &Join, event: &str, layout: &Layout, hole: &Range<usize>) -> bool {
    let Range { start, end } = layout.payload;
    let parts = (event.get(start..hole.start), event.get(hole.end..end));
    let (Some(before), Some(after)) = parts else { return false };
    // Neither is the sample's value, which may be another spelling of one of them, such as `1.0`.
    let [one, two] = ["1", "2"].map(|value| join.form_of_rest(&[before, value, after].concat()));
    one.is_some() && one == two
}

impl Stretch {
    /// Joins at least two rows. `None` if they must be added in smaller parts.
    fn of(
        rows: &mut Rows<'_>,
        lane: &Lane,
        text: &Text,
        stamps: &mut Stamps,
    ) -> Result<Option<Stretch>, Damage> {
        /// Most tokens are shorter.
        const TOKEN_BYTES: usize = 8;
        rows.advance()?;
        let first = rows.seq();
        let first_bytes = rows.fragment_bytes();
        let inner = rows.count_left() - 1;
        let mut texts = Vec::with_capacity((inner + 3) * TOKEN_BYTES);
        let mut stored = None;
        match *text {
            Text::Hole(hole) => {
                rows.write_value(hole, &mut texts);
                stored = rows.stores(hole).then_some(hole);
                if stored.is_none() && rows.changing() >> hole & 1 == 1 {
                    return Ok(None);
                }
            }
            Text::Fixed(ref text) => texts.extend_from_slice(text),
        }
        let Ok(begins_with_low) = std::str::from_utf8(&texts).map(begins_with_low) else {
            return Ok(None);
        };
        if stored.is_none() {
            if JOINED_BYTES_MAX < texts.len() * inner {
                return Ok(None);
            }
            texts = texts.repeat(inner + 1);
        }
        let widest = rows.join(inner, stored, &mut texts)?;
        rows.advance()?;
        let inner_bytes = rows.fragment_bytes() + widest * rows.changing().count_ones() as usize;
        let longest = first_bytes.max(inner_bytes) + Stamps::BYTES_MAX;
        let last = Candidate::of_row(Some(lane), rows, stamps);
        Ok(Some(Stretch { first, texts, begins_with_low, last, longest }))
    }
}

impl Selection<'_> {
    /// `None` for an event that is not wanted.
    fn judged(&self, candidate: Candidate, end: End) -> Option<Shown> {
        match candidate {
            Candidate::Unknown(event) => self.seen(event, end),
            Candidate::Shown(mut event, joint) => {
                if self.view.needs_outlines() {
                    event.find_outline();
                }
                Some(Shown::new(event, joint))
            }
        }
    }

    /// Whether an event would join the one at this end.
    fn joins(&self, new: &Shown, end: End) -> bool {
        match end {
            End::Front => self.shown.front().is_some_and(|behind| new.joins(behind, self.view)),
            End::Back => self.shown.back().is_some_and(|before| before.joins(new, self.view)),
        }
    }

    /// Adds joined rows, unless the bound of a joined event could fall between two of them.
    fn push_stretch(&mut self, stretch: Stretch, end: End) -> bool {
        let Stretch { first, texts, begins_with_low, last, longest } = stretch;
        let Some(mut new) = self.judged(last, end) else { return false };
        let Some(joint) = &mut new.joint else { return false };
        let has_same_writer =
            |it: &&Shown| it.joint.as_ref().is_some_and(|other| other.writer == joint.writer);
        let neighbour = end.of(self.shown.front(), self.shown.back()).filter(has_same_writer);
        if JOINED_BYTES_MAX < neighbour.map_or(0, |it| it.bytes) + texts.len() + longest {
            return false;
        }
        joint.begins_with_low = begins_with_low;
        new.first = first;
        new.bytes += texts.len();
        new.texts.push_back(Bytes::from(texts));
        self.add(new, end);
        true
    }
}
