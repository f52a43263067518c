//! Writes a pack, one event at a time. How it chooses forms is no part of the format.

use std::ops::Range;

use super::envelope::{Shortened, shorten};
use super::form::{Changes, Form, HOLES_MAX, SampleParts, Values, counter};
use super::fragment::FragmentRef;
use super::pack::{Pack, put_section, put_section_length};
use super::varint::{Input, put_bytes, put_number, put_step};
use crate::ids::Micros;
use crate::limits::{CHUNK_BLOCK_BYTES, PACK_EVENTS_MAX, PACK_TEXT_BYTES_MAX};

/// The tags of steps. A run of rows has the tag `ROWS` plus the number of its lane.
pub(super) const TEXT: u64 = 0;
pub(super) const FRAGMENT: u64 = 1;
pub(super) const ROWS: u64 = 2;

pub(super) const LANES_MAX: usize = 64;
/// The newest lanes, and the newest loose events, that an event is compared with.
const LANES_TRIED: usize = 8;
const LOOSE_TRIED: usize = 4;
/// A longer fragment starts no lane: its envelope is a small part of it.
const SAMPLE_BYTES_MAX: usize = 8 * 1024;
/// A lane with this many rows gets sections of its own, which a reader of other types can skip.
const ROWS_APART: usize = 32;
/// Bytes that the allocator needs for one allocation.
const ALLOCATION_BYTES: usize = 16;

/// A pack that takes more events.
#[derive(Debug, Default)]
pub(crate) struct Packer {
    /// The order of the events, up to `run`.
    steps: Vec<u8>,
    /// The newest step, if it is a run of rows.
    run: Option<Run>,
    lanes: Vec<Lane>,
    /// Where `steps` has the newest loose fragments that could start a lane; 0 for none.
    loose: [u32; LOOSE_TRIED],
    /// The time of the first fragment, and that of the newest loose one.
    base: Option<u64>,
    time: u64,
    events: usize,
    text_bytes: usize,
}

/// Consecutive events of one lane, with the same changes.
#[derive(Debug, Clone, Copy)]
struct Run {
    lane: u16,
    changes: Changes,
    rows: u16,
    /// Whether the newest row has a value that it does not need.
    repeats: bool,
}

#[derive(Debug)]
struct Lane {
    form: Form,
    parts: Option<SampleParts>,
    /// The newest value of each hole.
    latest: Box<[Latest]>,
    times: Vec<u8>,
    values: Vec<u8>,
    time: u64,
    rows: usize,
}

#[derive(Debug, Clone)]
enum Latest {
    InSample,
    InValues(Range<usize>),
    Counter(u64),
}

impl Packer {
    pub(crate) fn len(&self) -> usize {
        self.events
    }

    /// Bytes of all fragments and texts.
    pub(super) fn text_bytes(&self) -> usize {
        self.text_bytes
    }

    /// Whether a block's pack must end before an event of this length.
    pub(super) fn is_full(&self, bytes: usize) -> bool {
        let of_lane = |lane: &Lane| lane.form.sample.len() + lane.times.len() + lane.values.len();
        self.events == PACK_EVENTS_MAX
            || PACK_TEXT_BYTES_MAX < self.text_bytes + bytes
            || CHUNK_BLOCK_BYTES <= self.steps.len() + self.lanes.iter().map(of_lane).sum::<usize>()
    }

    /// Bytes of memory beside its own size.
    pub(super) fn held_bytes(&self) -> usize {
        let of_lane = |lane: &Lane| {
            let rows = lane.times.capacity() + lane.values.capacity();
            let form =
                lane.form.held_bytes() + lane.parts.as_ref().map_or(0, SampleParts::held_bytes);
            form + size_of_val(&*lane.latest) + rows + 6 * ALLOCATION_BYTES
        };
        let lanes = self.lanes.capacity() * size_of::<Lane>();
        self.steps.capacity() + lanes + self.lanes.iter().map(of_lane).sum::<usize>()
    }

    /// Adds an event that the server wrote around a fragment.
    pub(crate) fn push(&mut self, fragment: FragmentRef<'_>, Micros(at): Micros) {
        if self.base.is_none() {
            (self.base, self.time) = (Some(at), at);
        }
        self.events += 1;
        self.text_bytes += fragment.text_bytes();
        let mut values: Values<'_> = [&[]; HOLES_MAX];
        if let FragmentRef::Short(short) = fragment
            && let Some(lane) = self.find_lane_of_short(short, &mut values)
        {
            return self.push_row(lane, &values, at);
        }
        // A pack's first event has nothing to be compared with.
        if self.events == 1 {
            return self.push_loose(fragment, at);
        }
        let text = fragment.text();
        let found = self.find_lane(&text, &mut values);
        match found.or_else(|| self.start_lane(&text, &mut values)) {
            Some(lane) => self.push_row(lane, &values, at),
            None => self.push_loose(fragment, at),
        }
    }

    /// Adds an event of another layout.
    pub(super) fn push_text(&mut self, text: &[u8]) {
        self.events += 1;
        self.text_bytes += text.len();
        self.end_run();
        put_number(&mut self.steps, TEXT);
        put_bytes(&mut self.steps, text);
    }

    /// The lanes that an event most likely belongs to, the likeliest first.
    fn tried_lanes(&self) -> impl Iterator<Item = usize> + use<> {
        let current = self.run.map(|run| usize::from(run.lane));
        let newest = (0..self.lanes.len()).rev().take(LANES_TRIED);
        current.into_iter().chain(newest.filter(move |lane| Some(*lane) != current))
    }

    fn find_lane<'a>(&self, fragment: &'a [u8], values: &mut Values<'a>) -> Option<usize> {
        self.tried_lanes().find(|lane| self.lanes[*lane].form.fits(fragment, values))
    }

    /// The same without the fragment's text; `None` also if only the text can tell.
    fn find_lane_of_short<'a>(
        &self,
        short: Shortened<'a>,
        values: &mut Values<'a>,
    ) -> Option<usize> {
        for lane in self.tried_lanes() {
            let Lane { form, parts, .. } = &self.lanes[lane];
            if parts.as_ref()?.fit(form, short, values)? {
                return Some(lane);
            }
        }
        None
    }

    /// Starts a lane, if a recent event has the same structure.
    fn start_lane<'a>(&mut self, fragment: &'a [u8], values: &mut Values<'a>) -> Option<usize> {
        if self.lanes.len() == LANES_MAX || SAMPLE_BYTES_MAX < fragment.len() {
            return None;
        }
        let widened = |lane: usize| {
            let Form { sample, holes } = &self.lanes[lane].form;
            Form::between(sample, holes, fragment)
        };
        let of_loose = |at: &u32| {
            let sample = Shortened::take(&mut Input(&self.steps[*at as usize..]))?.to_fragment();
            Form::between(&sample, &[], fragment)
        };
        let mut loose = self.loose.iter().filter(|at| **at != 0);
        let form = self.tried_lanes().find_map(widened).or_else(|| loose.find_map(of_loose))?;
        // A text that is not JSON may differ from its own form.
        if !form.fits(fragment, values) {
            return None;
        }
        let latest = |hole: &Range<usize>| {
            let number = counter(&form.sample[hole.clone()]).filter(|_| !form.is_text(hole));
            number.map_or(Latest::InSample, Latest::Counter)
        };
        let latest = form.holes.iter().map(latest).collect();
        let (times, values, time) = (Vec::new(), Vec::new(), self.base?);
        self.lanes.reserve_exact(1);
        let parts = SampleParts::of(&form);
        self.lanes.push(Lane { form, parts, latest, times, values, time, rows: 0 });
        Some(self.lanes.len() - 1)
    }

    fn push_loose(&mut self, fragment: FragmentRef<'_>, at: u64) {
        /// What the short form of a usual envelope saves at least.
        const SAVED_BYTES: usize = 160;
        self.end_run();
        make_room(&mut self.steps, fragment.text_bytes().saturating_sub(SAVED_BYTES));
        put_number(&mut self.steps, FRAGMENT);
        put_step(&mut self.steps, std::mem::replace(&mut self.time, at), at);
        if fragment.text_bytes() <= SAMPLE_BYTES_MAX {
            self.loose.rotate_right(1);
            self.loose[0] = u32::try_from(self.steps.len()).expect("a pack is bounded");
        }
        fragment.write_short(&mut self.steps);
    }

    fn push_row(&mut self, number: usize, values: &Values<'_>, at: u64) {
        let needed = self.lanes[number].changes(values);
        let lane = u16::try_from(number).expect("lanes are bounded");
        // A word that comes twice would otherwise end the run, and cost two steps.
        let goes_on = |run: &Run| {
            let Changes { given, counted } = run.changes;
            let may_repeat = 1 < run.rows && !run.repeats && needed.given & !given == 0;
            run.lane == lane && needed.counted == counted && (needed.given == given || may_repeat)
        };
        if !self.run.as_ref().is_some_and(goes_on) {
            self.end_run();
        }
        let run = self.run.get_or_insert(Run { lane, changes: needed, rows: 0, repeats: false });
        (run.rows, run.repeats) = (run.rows + 1, run.changes != needed);
        self.lanes[number].push(run.changes, values, at);
    }

    fn end_run(&mut self) {
        if let Some(run) = self.run.take() {
            run.put(&mut self.steps);
        }
    }

    /// The events so far, at least one.
    pub(crate) fn pack(&self) -> Pack {
        // Values and steps may be long, so they are copied only into the pack. `gaps` has their
        // places among the other bytes of the head.
        let mut head = Vec::with_capacity(256 * self.lanes.len() + 32);
        let mut gaps = Vec::with_capacity(self.lanes.len() + 1);
        put_number(&mut head, self.base.unwrap_or(0));
        put_number(&mut head, self.lanes.len() as u64);
        for lane in &self.lanes {
            let values = lane.put(&mut head);
            gaps.push((head.len(), values));
        }
        gaps.push((head.len(), &self.steps));
        self.run.iter().for_each(|run| run.put(&mut head));

        let head_bytes = head.len() + gaps.iter().map(|(_, bytes)| bytes.len()).sum::<usize>();
        let apart = self.lanes.iter().filter(|lane| ROWS_APART <= lane.rows);
        let columns = apart.flat_map(|lane| [&lane.times, &lane.values]);
        let bytes = head_bytes + 4 + columns.clone().map(|it| it.len() + 4).sum::<usize>();
        Pack::write((self.events, self.text_bytes), bytes, |out| {
            put_section_length(out, head_bytes);
            let mut copied = 0;
            for (at, bytes) in gaps {
                out.extend_from_slice(&head[copied..at]);
                out.extend_from_slice(bytes);
                copied = at;
            }
            out.extend_from_slice(&head[copied..]);
            columns.for_each(|column| put_section(out, column));
        })
    }
}

impl Run {
    fn put(self, out: &mut Vec<u8>) {
        put_number(out, ROWS + u64::from(self.lane));
        for number in [self.changes.given, self.changes.counted, self.rows] {
            put_number(out, number.into());
        }
    }
}

impl Lane {
    fn changes(&self, values: &Values<'_>) -> Changes {
        let mut changes = Changes::default();
        for (place, (latest, value)) in self.latest.iter().zip(values).enumerate() {
            let is_same = match latest {
                Latest::InSample => **value == self.form.sample[self.form.holes[place].clone()],
                Latest::InValues(range) => **value == self.values[range.clone()],
                Latest::Counter(known) => match counter(value) {
                    Some(number) if number == known + 1 => {
                        changes.counted |= 1 << place;
                        continue;
                    }
                    number => number == Some(*known),
                },
            };
            changes.given |= u16::from(!is_same) << place;
        }
        changes
    }

    fn push(&mut self, changes: Changes, values: &Values<'_>, at: u64) {
        /// The longest number.
        const NUMBER_BYTES: usize = 10;
        self.rows += 1;
        make_room(&mut self.times, NUMBER_BYTES);
        put_step(&mut self.times, std::mem::replace(&mut self.time, at), at);
        for (place, (latest, value)) in self.latest.iter_mut().zip(values).enumerate() {
            if changes.given & 1 << place != 0 {
                make_room(&mut self.values, NUMBER_BYTES + value.len());
                put_bytes(&mut self.values, value);
                let text = Latest::InValues(self.values.len() - value.len()..self.values.len());
                let is_text = self.form.is_text(&self.form.holes[place]);
                *latest = if is_text { text } else { counter(value).map_or(text, Latest::Counter) };
            } else if let (Latest::Counter(known), 1) = (latest, changes.counted >> place & 1) {
                *known += 1;
            }
        }
    }

    /// Writes the form, and the rows if they are few. Returns the values that must follow.
    fn put(&self, out: &mut Vec<u8>) -> &[u8] {
        shorten(&self.form.sample, out);
        put_number(out, self.form.holes.len() as u64);
        let mut end = 0;
        for hole in &self.form.holes {
            put_number(out, (hole.start - end) as u64);
            put_number(out, hole.len() as u64);
            end = hole.end;
        }
        let is_apart = ROWS_APART <= self.rows;
        put_number(out, is_apart.into());
        if is_apart {
            return &[];
        }
        put_bytes(out, &self.times);
        put_number(out, self.values.len() as u64);
        &self.values
    }
}

/// Grows a short buffer by a quarter. Most sessions have few events in memory, and doubling would
/// leave much of their memory unused.
#[inline(always)]
fn make_room(buffer: &mut Vec<u8>, bytes: usize) {
    const SHORT_BYTES: usize = 2048;
    if bytes <= buffer.capacity() - buffer.len() {
        return;
    }
    if buffer.len() < SHORT_BYTES {
        buffer.reserve_exact(bytes.max(buffer.len() / 4 + 32));
    } else if (CHUNK_BLOCK_BYTES / 3..CHUNK_BLOCK_BYTES).contains(&buffer.len()) {
        // Doubling would copy it once more just before the pack is full.
        buffer.reserve_exact(CHUNK_BLOCK_BYTES - buffer.len() + bytes);
    }
}
