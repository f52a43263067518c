//! Reads a pack: its forms, and its events in their order.
//!
//! ```text
//!  head:    base time | lanes | lane x lanes | step | step | ...
//!  lane:    shortened sample | holes | (gap, length) x holes | 1, or: 0 | times | values
//!  step:    0 | text      or: 1 | time step | shortened fragment
//!                         or: 2 + lane | given holes | counted holes | rows
//! ```
//!
//! The head is the first section. A lane with the flag 1 has its times and its values in the next
//! two sections.

use std::ops::{Range, RangeInclusive};

use bytes::Bytes;

use super::envelope::{BEFORE_TYPE, Shortened, Sink, numbers};
use super::form::{Changes, Form, HOLES_MAX, counter};
use super::fragment::FragmentRef;
use super::pack::{Decompressor, Pack};
use super::packer::{FRAGMENT, LANES_MAX, ROWS, TEXT};
use super::stamps::Stamps;
use super::varint::{Input, put_number};
use super::{Damage, MALFORMED};
use crate::api::Outline;
use crate::ids::{Micros, Seq};

/// A pack whose head and wanted lanes are decompressed.
#[derive(Debug)]
pub struct OpenPack {
    base: u64,
    /// `None` for a lane that is not wanted.
    lanes: Vec<Option<Lane>>,
    steps: Bytes,
    events: u64,
    text_bytes: usize,
    unpacked_bytes: usize,
}

#[derive(Debug)]
struct Lane {
    form: Form,
    times: Bytes,
    values: Bytes,
}

impl Pack {
    /// `wants` sees each lane's form, in the order of the lanes' numbers. The events of a lane that
    /// it refuses are neither decompressed nor read.
    ///
    /// # Errors
    /// The pack is malformed, or would unpack beyond its bounds.
    pub fn open(
        &self,
        decompressor: &mut Decompressor,
        mut wants: impl FnMut(&Form) -> bool,
    ) -> Result<OpenPack, Damage> {
        self.open_lanes(decompressor, |_, _| true, |_, form| wants(form))
    }

    /// The same with the lanes' numbers. `may_want` first sees a lane's type, if that is known. A
    /// lane that it refuses costs no form.
    ///
    /// # Errors
    /// The pack is malformed, or would unpack beyond its bounds.
    pub fn open_lanes(
        &self,
        decompressor: &mut Decompressor,
        may_want: impl Fn(usize, Option<&[u8]>) -> bool,
        mut wants: impl FnMut(usize, &Form) -> bool,
    ) -> Result<OpenPack, Damage> {
        let mut sections = self.sections()?.into_iter();
        let head = sections.next().ok_or(MALFORMED)?.expanded(decompressor)?;
        let (mut input, mut unpacked_bytes) = (Input(&head), head.len());
        let base = input.number().ok_or(MALFORMED)?;
        let count = input.length().filter(|count| *count <= LANES_MAX).ok_or(MALFORMED)?;
        let mut lanes = Vec::with_capacity(count);
        for lane in 0..count {
            let form = take_form(&mut input, |kind| may_want(lane, kind)).ok_or(MALFORMED)?;
            let form = form.filter(|form| wants(lane, form));
            let is_wanted = form.is_some();
            let is_apart = input.number().ok_or(MALFORMED)? != 0;
            let mut column = || -> Result<Bytes, Damage> {
                if !is_apart {
                    let bytes = input.bytes().ok_or(MALFORMED)?;
                    return Ok(if is_wanted { head.slice_ref(bytes) } else { Bytes::new() });
                }
                let section = sections.next().ok_or(MALFORMED)?;
                let bytes = if is_wanted { section.expanded(decompressor)? } else { Bytes::new() };
                unpacked_bytes += bytes.len();
                Ok(bytes)
            };
            let (times, values) = (column()?, column()?);
            lanes.push(form.map(|form| Lane { form, times, values }));
        }
        let (events, text_bytes) = (self.events() as u64, self.text_bytes());
        let steps = head.slice_ref(input.0);
        Ok(OpenPack { base, lanes, steps, events, text_bytes, unpacked_bytes })
    }
}

/// `Some(None)` for a form whose type is not wanted.
fn take_form(
    input: &mut Input<'_>,
    wants: impl FnOnce(Option<&[u8]>) -> bool,
) -> Option<Option<Form>> {
    let sample = Shortened::take(input)?;
    let count = input.length().filter(|count| *count <= HOLES_MAX)?;
    let fixed_bytes = if count == 0 { sample.text_bytes } else { Input(input.0).length()? };
    let kind = sample.known_type().filter(|kind| BEFORE_TYPE.len() + kind.len() < fixed_bytes);
    if !wants(kind) {
        return (0..2 * count).try_for_each(|_| input.number().map(drop)).map(|()| None);
    }
    let mut holes = Vec::with_capacity(count);
    let mut end = 0_usize;
    for _ in 0..count {
        let start = end.checked_add(input.length()?)?;
        end = start.checked_add(input.length()?).filter(|end| *end <= sample.text_bytes)?;
        holes.push(start..end);
    }
    Some(Some(Form { sample: sample.to_fragment().into(), holes: holes.into() }))
}

impl OpenPack {
    /// Bytes of the sections that were opened.
    pub fn unpacked_bytes(&self) -> usize {
        self.unpacked_bytes
    }

    /// The events with these seqs, if the pack's first event has the seq `first`.
    pub fn pieces(&self, first: Seq, seqs: RangeInclusive<Seq>) -> Pieces<'_> {
        let cursor = |lane| Option::as_ref(lane).map(|lane| Cursor::new(lane, self.base));
        Pieces {
            steps: Input(&self.steps),
            cursors: self.lanes.iter().map(cursor).collect(),
            passed: None,
            lanes_met: 0,
            time: self.base,
            next: first.0,
            end: first.0 + self.events,
            seqs: seqs.start().0..seqs.end().0 + 1,
        }
    }

    /// A bit for each lane that has one of these events, wanted or not.
    pub(super) fn lanes_of(&self, first: Seq, seqs: RangeInclusive<Seq>) -> Result<u64, Damage> {
        let mut pieces = self.pieces(first, seqs);
        pieces.try_for_each(|piece| piece.map(drop))?;
        Ok(pieces.lanes_met)
    }

    /// All fragments; `None` if an event has another layout. Loose ones are borrowed. A row has
    /// only the values that changed, so it is joined with its form in `joined`.
    pub(crate) fn fragments<'a>(
        &'a self,
        joined: &'a mut Vec<u8>,
    ) -> Option<impl ExactSizeIterator<Item = FragmentRef<'a>>> {
        enum Place<'a> {
            Loose(Shortened<'a>),
            Joined(Range<usize>),
        }
        joined.clear();
        let mut places = Vec::with_capacity(usize::try_from(self.events).ok()?);
        let mut room = self.text_bytes;
        let mut pieces = self.pieces(Seq(1), Seq(1)..=Seq(self.events));
        while let Some(piece) = pieces.next() {
            match piece.ok()? {
                Piece::Loose(Loose { body: Body::Text(_), .. }) => return None,
                Piece::Loose(Loose { body: Body::Fragment(short, _), .. }) => {
                    room = room.checked_sub(short.text_bytes)?;
                    places.push(Place::Loose(short));
                }
                Piece::Rows(mut rows) => {
                    while rows.advance().ok()? {
                        let start = joined.len();
                        rows.cursor.write(joined);
                        room = room.checked_sub(joined.len() - start)?;
                        places.push(Place::Joined(start..joined.len()));
                    }
                    pieces.resume(rows);
                }
            }
        }
        let joined = &joined[..];
        Some(places.into_iter().map(move |place| match place {
            Place::Loose(short) => FragmentRef::Short(short),
            Place::Joined(range) => FragmentRef::Expanded(&joined[range]),
        }))
    }

    /// Checks that all events can be read, and have the length that the pack declares.
    pub(super) fn check(&self) -> Result<(), Damage> {
        let mut bytes = 0;
        let mut pieces = self.pieces(Seq(1), Seq(1)..=Seq(self.events));
        while let Some(piece) = pieces.next().transpose()? {
            match piece {
                Piece::Loose(Loose { body: Body::Text(text), .. }) => bytes += text.len(),
                Piece::Loose(Loose { body: Body::Fragment(shortened, _), .. }) => {
                    bytes += shortened.text_bytes;
                }
                Piece::Rows(mut rows) => {
                    bytes += rows.measure()?;
                    pieces.resume(rows);
                }
            }
        }
        if bytes == self.text_bytes { Ok(()) } else { Err(MALFORMED) }
    }
}

/// One step of a pack.
#[derive(Debug)]
pub enum Piece<'a> {
    Loose(Loose<'a>),
    Rows(Rows<'a>),
}

/// An event outside of the lanes.
#[derive(Debug, Clone, Copy)]
pub struct Loose<'a> {
    pub seq: Seq,
    body: Body<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Body<'a> {
    Text(&'a [u8]),
    Fragment(Shortened<'a>, Micros),
}

impl Loose<'_> {
    /// The event's type; `None` if only parsing can tell.
    #[inline]
    pub fn known_type(&self) -> Option<&[u8]> {
        match self.body {
            Body::Text(text) => Stamps::type_of(text),
            Body::Fragment(short, _) => short.known_type(),
        }
    }

    #[inline]
    pub fn json_bytes(&self) -> usize {
        match self.body {
            Body::Text(text) => text.len(),
            Body::Fragment(short, _) => short.text_bytes + Stamps::bytes(self.seq),
        }
    }

    /// Appends the event's JSON.
    pub fn write(&self, stamps: &mut Stamps, out: &mut Vec<u8>) {
        match self.body {
            Body::Text(text) => out.extend_from_slice(text),
            Body::Fragment(short, at) => stamps.write(out, (self.seq, at), |out| short.write(out)),
        }
    }

    /// Appends it as a [short event](Stamps::short_event). `None` if it needs its JSON.
    pub(super) fn write_short(&self, out: &mut Vec<u8>) -> Option<Outline> {
        let Body::Fragment(short, at) = self.body else { return None };
        let split = short.split();
        split.stored_outline(0)?;
        let outline = split.short_outline()?.of_short_event(self.json_bytes())?;

        split.write_short(out);
        out.extend_from_slice(&at.0.to_le_bytes());
        Some(outline)
    }
}

/// Consecutive events of one lane, in which the same holes change. It begins before the first row.
#[derive(Debug, Clone)]
pub struct Rows<'a> {
    lane: usize,
    cursor: Cursor<'a>,
    changes: Changes,
    /// The seqs of the rows after the present one.
    left: Range<u64>,
}

impl<'a> Rows<'a> {
    pub fn lane(&self) -> usize {
        self.lane
    }

    pub(super) fn form(&self) -> &'a Form {
        self.cursor.form
    }

    /// A bit for each hole that may differ between these rows.
    pub fn changing(&self) -> u16 {
        self.changes.given | self.changes.counted
    }

    /// A copy that ends after at most `count` further rows.
    #[must_use]
    pub fn limited(&self, count: u64) -> Rows<'a> {
        Rows { left: self.left.start..self.left.end.min(self.left.start + count), ..self.clone() }
    }

    /// Moves to the next row. Returns whether there is one.
    ///
    /// # Errors
    /// The lane is malformed.
    #[inline]
    pub fn advance(&mut self) -> Result<bool, Damage> {
        if self.left.next().is_none() {
            return Ok(false);
        }
        self.cursor.advance(self.changes).map(|()| true).ok_or(MALFORMED)
    }

    /// Whether each of these rows stores a value for the hole.
    pub fn stores(&self, hole: usize) -> bool {
        self.changes.given >> hole & 1 == 1
    }

    /// The number of rows after the present one.
    pub fn count_left(&self) -> usize {
        usize::try_from(self.left.end - self.left.start).expect("a pack is bounded")
    }

    /// Advances by `count` rows, and appends the values that they store for a hole. Returns the
    /// length of the longest value in any hole.
    ///
    /// # Errors
    /// The lane is malformed.
    // Within its caller, the loop would run out of registers.
    #[inline(never)]
    pub fn join(
        &mut self,
        count: usize,
        joined: Option<usize>,
        out: &mut Vec<u8>,
    ) -> Result<usize, Damage> {
        let mut widest = 0_usize;
        self.pass(count, |hole, rest, length| {
            widest = widest.max(length);
            match rest.first_chunk::<16>() {
                _ if joined != Some(hole) => {}
                // A copy of a fixed length needs no call.
                Some(padded) if length <= padded.len() => {
                    let end = out.len() + length;
                    out.extend_from_slice(padded);
                    out.truncate(end);
                }
                Some(_) | None => out.extend_from_slice(&rest[..length]),
            }
        })?;
        Ok(widest)
    }

    /// Advances to the last row. Returns the bytes of all fragments on the way.
    fn measure(&mut self) -> Result<usize, Damage> {
        let count = self.count_left();
        let mut bytes = count * self.cursor.fixed_bytes;
        self.pass(count, |_, _, length| bytes += length)?;
        for (hole, value) in self.cursor.values.iter().enumerate() {
            bytes += match *value {
                _ if self.stores(hole) => 0,
                Value::Counter(last) if self.changes.counted >> hole & 1 == 1 => {
                    // A number has one digit for each power of ten that it reaches.
                    let reaching = (0..=last.ilog10()).map(|power| last - 10_u64.pow(power) + 1);
                    let digits: u64 = reaching.map(|numbers| numbers.min(count as u64)).sum();
                    usize::try_from(digits).expect("a pack is bounded")
                }
                Value::Counter(_) | Value::Text(_) => count * value.len(),
            };
        }
        Ok(bytes)
    }

    /// Advances by `count` rows. `visit` gets each stored value's hole, bytes that begin with the
    /// value, and the value's length.
    ///
    /// # Errors
    /// The lane is malformed.
    #[inline]
    pub fn pass(
        &mut self,
        count: usize,
        visit: impl FnMut(usize, &[u8], usize),
    ) -> Result<(), Damage> {
        assert!(count <= self.count_left(), "the rows exist");
        self.left.start += count as u64;
        self.cursor.pass(self.changes, count as u64, visit).ok_or(MALFORMED)
    }

    #[inline]
    pub fn json_bytes(&self) -> usize {
        self.fragment_bytes() + Stamps::bytes(self.seq())
    }

    pub fn seq(&self) -> Seq {
        Seq(self.left.start - 1)
    }

    /// Where the present row's JSON has a range of the form's sample. The range keeps the holes at
    /// its edges. `None` if it cuts a hole.
    pub fn moved(&self, range: &Range<usize>) -> Option<Range<usize>> {
        let fragment = Stamps::bytes_before(self.seq());
        let mut moved = fragment + range.start..fragment + range.end;

        for (hole, value) in self.cursor.form.holes.iter().zip(&self.cursor.values) {
            if hole.start < range.start && hole.end <= range.start {
                moved.start = moved.start + value.len() - hole.len();
            } else if hole.start >= range.end && hole.end > range.end {
                break;
            } else if hole.start < range.start || hole.end > range.end {
                return None;
            }
            moved.end = moved.end + value.len() - hole.len();
        }
        Some(moved)
    }

    /// Appends the present row's value of a hole.
    #[inline]
    pub fn write_value(&self, hole: usize, out: &mut Vec<u8>) {
        self.cursor.values[hole].write(out);
    }

    #[inline]
    pub fn fragment_bytes(&self) -> usize {
        self.cursor.fixed_bytes + self.cursor.values.iter().map(Value::len).sum::<usize>()
    }

    /// Appends the present row's JSON.
    #[inline]
    pub fn write(&self, stamps: &mut Stamps, out: &mut Vec<u8>) {
        stamps.write(out, (self.seq(), Micros(self.cursor.time)), |out| self.cursor.write(out));
    }

    pub(super) fn time(&self) -> Micros {
        Micros(self.cursor.time)
    }

    /// Appends a range of the sample with the present values of its holes, after the length that it
    /// then has. Returns that length.
    #[inline]
    pub(super) fn write_part(
        &self,
        range: Range<usize>,
        holes: Range<usize>,
        out: &mut Vec<u8>,
    ) -> usize {
        let Cursor { form, values, .. } = &self.cursor;
        let holes = || form.holes[holes.clone()].iter().zip(&values[holes.clone()]);
        let bytes = holes().fold(range.len(), |sum, (hole, value)| sum + value.len() - hole.len());
        put_number(out, bytes as u64);

        let mut copied = range.start;
        for (hole, value) in holes() {
            out.put(&form.sample[copied..hole.start]);
            value.write(out);
            copied = hole.end;
        }
        out.put(&form.sample[copied..range.end]);
        bytes
    }
}

/// The steps of a pack within a range of seqs.
#[derive(Debug)]
pub struct Pieces<'a> {
    steps: Input<'a>,
    cursors: Vec<Option<Cursor<'a>>>,
    /// Rows that were handed out, and that their lane's cursor has yet to pass.
    passed: Option<(usize, Changes, u64)>,
    /// A bit for each lane that has had rows within the range.
    lanes_met: u64,
    /// The time of the newest loose fragment.
    time: u64,
    next: u64,
    /// The seq after the pack.
    end: u64,
    seqs: Range<u64>,
}

impl<'a> Pieces<'a> {
    /// Takes back the newest rows after their last one, so that no row is decoded twice.
    pub fn resume(&mut self, rows: Rows<'a>) {
        assert!(rows.left.is_empty(), "all rows were read");
        self.passed = None;
        self.cursors[rows.lane] = Some(rows.cursor);
    }

    /// `Some(None)` for a step outside the range, or of a lane that is not wanted.
    fn step(&mut self) -> Option<Option<Piece<'a>>> {
        if let Some((lane, changes, count)) = self.passed.take() {
            self.cursors[lane].as_mut()?.skip(changes, count)?;
        }
        let first = self.next;
        let body = match self.steps.number()? {
            TEXT => Body::Text(self.steps.bytes()?),
            FRAGMENT => {
                self.time = self.steps.step(self.time)?;
                Body::Fragment(Shortened::take(&mut self.steps)?, Micros(self.time))
            }
            tag => return self.rows(usize::try_from(tag - ROWS).ok()?),
        };
        self.next += 1;
        Some(self.seqs.contains(&first).then_some(Piece::Loose(Loose { seq: Seq(first), body })))
    }

    fn rows(&mut self, lane: usize) -> Option<Option<Piece<'a>>> {
        let mut number = || u16::try_from(self.steps.number()?).ok();
        let changes = Changes { given: number()?, counted: number()? };
        let count = number().filter(|_| changes.given & changes.counted == 0)?;
        let first = self.next;
        self.next = Some(first + u64::from(count)).filter(|it| first < *it && *it <= self.end)?;
        let cursor = self.cursors.get_mut(lane)?;
        const { assert!(LANES_MAX <= u64::BITS as usize) };
        self.lanes_met |= u64::from(self.seqs.start < self.next) << lane;
        let Some(cursor) = cursor else { return Some(None) };
        let start = self.seqs.start.clamp(first, self.next);
        cursor.skip(changes, start - first)?;
        self.passed = Some((lane, changes, self.next - start));
        let left = start..self.next.min(self.seqs.end);
        let rows =
            || Piece::Rows(Rows { lane, cursor: cursor.clone(), changes, left: left.clone() });
        Some((!left.is_empty()).then(rows))
    }
}

impl<'a> Iterator for Pieces<'a> {
    type Item = Result<Piece<'a>, Damage>;

    fn next(&mut self) -> Option<Self::Item> {
        while self.next < self.seqs.end.min(self.end) {
            match self.step() {
                Some(None) => {}
                Some(piece) => return piece.map(Ok),
                None => {
                    self.next = self.end;
                    return Some(Err(MALFORMED));
                }
            }
        }
        None
    }
}

/// A row of a lane, and the bytes of the rows after it.
#[derive(Debug, Clone)]
struct Cursor<'a> {
    form: &'a Form,
    /// Bytes of the sample outside the holes.
    fixed_bytes: usize,
    time: u64,
    values: Vec<Value<'a>>,
    later_times: Input<'a>,
    later_values: Input<'a>,
}

#[derive(Debug, Clone, Copy)]
enum Value<'a> {
    Text(&'a [u8]),
    Counter(u64),
}

impl<'a> Cursor<'a> {
    fn new(Lane { form, times, values }: &'a Lane, time: u64) -> Cursor<'a> {
        Cursor {
            form,
            fixed_bytes: form.sample.len() - form.holes.iter().map(Range::len).sum::<usize>(),
            time,
            values: form.holes.iter().map(|it| Value::Text(&form.sample[it.clone()])).collect(),
            later_times: Input(times),
            later_values: Input(values),
        }
    }

    #[inline]
    fn advance(&mut self, Changes { mut given, mut counted }: Changes) -> Option<()> {
        self.time = self.later_times.step(self.time)?;
        while given != 0 {
            let value = self.values.get_mut(given.trailing_zeros() as usize)?;
            *value = Value::Text(self.later_values.bytes()?);
            given &= given - 1;
        }
        while counted != 0 {
            let value = self.values.get_mut(counted.trailing_zeros() as usize)?;
            *value = Value::Counter(match *value {
                Value::Text(digits) => counter(digits)? + 1,
                Value::Counter(number) => number + 1,
            });
            counted &= counted - 1;
        }
        Some(())
    }

    fn skip(&mut self, changes: Changes, count: u64) -> Option<()> {
        self.pass(changes, count, |_, _, _| {})
    }

    /// Advances `count` times, column by column, which keeps each loop in registers.
    #[inline]
    fn pass(
        &mut self,
        changes: Changes,
        count: u64,
        mut visit: impl FnMut(usize, &[u8], usize),
    ) -> Option<()> {
        if count == 0 {
            return Some(());
        }
        self.time = self.later_times.steps(self.time, count)?;
        let mut input = self.later_values;
        let mut rows = count;
        // Most tokens differ in one hole.
        if changes.given.is_power_of_two() {
            let hole = changes.given.trailing_zeros() as usize;
            for _ in 1..count {
                let length = input.length()?;
                let rest = input.0;
                input.take(length)?;
                visit(hole, rest, length);
            }
            rows = 1;
        }
        for _ in 0..rows {
            for hole in numbers(changes.given) {
                let text = input.bytes()?;
                visit(hole, text, text.len());
                *self.values.get_mut(hole)? = Value::Text(text);
            }
        }
        self.later_values = input;
        for hole in numbers(changes.counted) {
            let value = self.values.get_mut(hole)?;
            *value = Value::Counter(match *value {
                Value::Text(digits) => counter(digits)? + count,
                Value::Counter(number) => number + count,
            });
        }
        Some(())
    }

    /// Appends the fragment.
    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        let mut copied = 0;
        for (hole, value) in self.form.holes.iter().zip(&self.values) {
            out.extend_from_slice(&self.form.sample[copied..hole.start]);
            value.write(out);
            copied = hole.end;
        }
        out.extend_from_slice(&self.form.sample[copied..]);
    }
}

impl Value<'_> {
    #[inline]
    fn len(&self) -> usize {
        match self {
            Value::Text(text) => text.len(),
            Value::Counter(number) => number.checked_ilog10().unwrap_or(0) as usize + 1,
        }
    }

    #[inline]
    fn write(&self, out: &mut Vec<u8>) {
        match self {
            Value::Text(text) => out.extend_from_slice(text),
            Value::Counter(number) => {
                out.extend_from_slice(itoa::Buffer::new().format(*number).as_bytes());
            }
        }
    }
}
