//! Which of a session's events a reader wants, and how: those of some types, with neighbours joined
//! that differ in one text, or their payloads alone.

mod join;
mod layout;
mod run_event;
mod scan;

pub use run_event::{Role, RunEvent};
pub(crate) use scan::{Scan, Wanted};

use std::cell::OnceCell;
use std::collections::VecDeque;
use std::ops::Range;

use bytes::{Buf, Bytes};
use http::Problem;
use http::params::{Lookup, flag};
use join::Join;
use layout::Layout;
use model::api::Event;
use model::error::Code;
use model::ids::Seq;
use model::json::surrogates::begins_with_low;
use model::json::{lossy_text, string_end};
use model::run::RunId;

use crate::json::{JsonFields, payload_of};

/// Bytes that a joined event may have, unless one of its parts has more.
const JOINED_BYTES_MAX: usize = 64 * 1024;
/// Types and parts of a path that a reader may name.
const NAMES_MAX: usize = 64;

/// What a reader wants to see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct View {
    /// The wanted types; none for all.
    types: Box<[TypeFilter]>,
    /// Types that are hidden even if they are wanted.
    excluded_types: Box<[TypeFilter]>,
    join: Option<Join>,
    /// Whether a join continues past hidden events.
    joins_across: bool,
    /// Whether the payload is shown alone.
    is_payload: bool,
    /// The runs whose events are shown; `None` for every event.
    runs: Option<Runs>,
}

/// Runs whose events a reader wants, without the events about the runs themselves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Runs {
    One(RunId),
    All,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum TypeFilter {
    Is(Box<str>),
    BeginsWith(Box<str>),
}

impl TypeFilter {
    fn new(name: Box<str>) -> TypeFilter {
        match name.strip_suffix('*') {
            Some(begin) => TypeFilter::BeginsWith(begin.into()),
            None => TypeFilter::Is(name),
        }
    }

    fn matches(&self, kind: &[u8]) -> bool {
        match self {
            TypeFilter::Is(name) => name.as_bytes() == kind,
            TypeFilter::BeginsWith(begin) => kind.starts_with(begin.as_bytes()),
        }
    }
}

impl View {
    /// Reads the view's parameters.
    ///
    /// # Errors
    /// `InvalidParameter`.
    pub fn read(params: &dyn Lookup) -> Result<View, Problem> {
        let names = |name: &str, separator: char, rule: &str| -> Result<Vec<Box<str>>, Problem> {
            let Some(value) = params.lookup(name) else { return Ok(Vec::new()) };
            let names = value.as_str().map(|text| text.split(separator).map(Into::into));
            let names: Vec<Box<str>> = names.into_iter().flatten().collect();
            let is_good =
                (1..=NAMES_MAX).contains(&names.len()) && names.iter().all(|it| !it.is_empty());
            if is_good {
                return Ok(names);
            }
            Err(Problem::field(Code::InvalidParameter, name, Some(&value.to_string()), rule))
        };
        let filters = |name: &str| -> Result<Box<[TypeFilter]>, Problem> {
            let rule = "types with commas between them; `*` at the end stands for any rest";
            Ok(names(name, ',', rule)?.into_iter().map(TypeFilter::new).collect())
        };
        let types = filters("types")?;
        let excluded_types = filters("exclude_types")?;
        let join = names(
            "join",
            '.',
            "the path of a text in the payload, such as `text` or `choices.0.delta.content`",
        )?;
        let rule = "paths in the payload with commas between them, such as `id,choices.0.logprobs`";
        let ignored = names("join_ignore", ',', rule)?;
        let is_path = |path: &str| {
            path.split('.').all(|name| !name.is_empty()) && path.split('.').count() <= NAMES_MAX
        };
        if let Some(path) = ignored.iter().find(|path| !is_path(path)) {
            return Err(Problem::field(Code::InvalidParameter, "join_ignore", Some(path), rule));
        }
        let joins_across = flag(params, "join_across")?;
        if join.is_empty() && (joins_across || !ignored.is_empty()) {
            let option = if joins_across { "join_across" } else { "join_ignore" };
            let rule = format!("given with `{option}`");
            return Err(Problem::field(Code::InvalidParameter, "join", None, &rule));
        }
        let join = (!join.is_empty()).then(|| Join::new(join, &ignored));
        let is_payload = match params.lookup("view") {
            None => false,
            Some(value) if value.as_str() == Some("payload") => true,
            Some(value) => {
                let value = value.to_string();
                return Err(Problem::field(
                    Code::InvalidParameter,
                    "view",
                    Some(&value),
                    "`payload`",
                ));
            }
        };
        Ok(View { types, excluded_types, join, joins_across, is_payload, runs: None })
    }

    /// The payloads of runs.
    pub fn of_runs(self, runs: Runs) -> View {
        // Only hidden events separate one run's answer from the next.
        let joins_across = self.joins_across && runs != Runs::All;
        View { is_payload: true, runs: Some(runs), joins_across, ..self }
    }

    /// Whether some events may be hidden. Readers skip every filter unless this says so, so a new
    /// field does not compile until it is named here.
    fn has_filter(&self) -> bool {
        let View { types, excluded_types, runs, join: _, joins_across: _, is_payload: _ } = self;
        !types.is_empty() || !excluded_types.is_empty() || runs.is_some()
    }

    /// Whether every event is shown by itself.
    pub(crate) fn is_of_all(&self) -> bool {
        !self.has_filter() && self.join.is_none()
    }

    /// Whether nothing is changed.
    pub fn is_plain(&self) -> bool {
        self.is_of_all() && !self.is_payload
    }

    /// Whether only payloads are shown.
    pub fn is_payload(&self) -> bool {
        self.is_payload
    }

    /// Whether an event is shown, by itself or joined.
    pub fn shows(&self, event: &Event) -> bool {
        let parsed = || self.wants(&JsonFields::read(&event.to_json()).unwrap_or_default());
        self.wants_known(event).unwrap_or_else(parsed)
    }

    /// The same without parsing; `None` if the event's outline does not tell.
    fn wants_known(&self, event: &Event) -> Option<bool> {
        if !self.has_filter() {
            return Some(true);
        }
        let kind = event.known_type().filter(|kind| !kind.contains(&b'\\'))?;
        if !self.wants_type(kind) {
            return Some(false);
        }
        match self.runs {
            None => Some(true),
            Some(_) if kind.starts_with(b"run.") => None,
            Some(runs) => Some([Runs::All, Runs::One(event.known_run()?)].contains(&runs)),
        }
    }

    /// Whether the view needs more of an event's envelope than its type.
    fn needs_outlines(&self) -> bool {
        self.is_payload || self.runs.is_some()
    }

    fn wants_type(&self, kind: &[u8]) -> bool {
        let matches = |filter: &TypeFilter| filter.matches(kind);
        (self.types.is_empty() || self.types.iter().any(matches))
            && !self.excluded_types.iter().any(matches)
    }

    fn wants(&self, fields: &JsonFields<'_>) -> bool {
        let kind = fields.kind.and_then(lossy_text).unwrap_or_default();
        let is_output = |runs: Runs| {
            let event = RunEvent::of(fields).filter(|event| event.role == Role::Output);
            event.is_some_and(|event| runs == Runs::All || runs == Runs::One(event.run))
        };
        self.wants_type(kind.as_bytes()) && self.runs.is_none_or(is_output)
    }

    /// An event as it is written for the reader.
    pub fn written(&self, event: Event) -> Event {
        if !self.is_payload {
            return event;
        }
        if let Some(payload) = event.known_payload() {
            let mut json = event.json;
            json.truncate(payload.end);
            json.advance(payload.start);
            return Event::new(event.seq, json);
        }
        let json = match payload_of(&event.json) {
            Some(payload) => event.json.slice_ref(payload.as_bytes()),
            None => Bytes::from_static(b"null"),
        };
        Event::new(event.seq, json)
    }

    /// What a tail shows of events without joining them, and how many bytes of them it does not.
    pub fn shown(&self, mut events: Vec<Event>) -> (Vec<Event>, u64) {
        if self.is_plain() {
            return (events, 0);
        }
        let all = json_bytes(&events);
        if self.has_filter() {
            events.retain(|event| self.shows(event));
        }
        let shown: Vec<Event> = events.into_iter().map(|event| self.written(event)).collect();
        let hidden = all - json_bytes(&shown);
        (shown, hidden)
    }

    /// Whether these stored events need a [`Replay`].
    pub(crate) fn parses(&self, events: &[Event]) -> bool {
        let is_known = |event: &Event| {
            event.known_payload().is_some() && (self.runs.is_none() || event.known_run().is_some())
        };
        self.join.is_some() || (self.needs_outlines() && !events.iter().all(is_known))
    }
}

fn json_bytes(events: &[Event]) -> u64 {
    events.iter().map(|event| event.json_bytes() as u64).sum()
}

/// Consecutive stored events of a tail, to which a view is applied in steps.
#[derive(Debug)]
pub(crate) struct Replay {
    bytes: u64,
    unseen: std::vec::IntoIter<Event>,
    shown: VecDeque<Shown>,
}

impl Replay {
    const STEP_EVENTS: usize = 50;

    pub(crate) fn new(events: Vec<Event>) -> Replay {
        Replay { bytes: json_bytes(&events), unseen: events.into_iter(), shown: VecDeque::new() }
    }

    /// The last step returns the same as [`View::shown`], but joined.
    pub(crate) fn step(&mut self, view: &View) -> Option<(Vec<Event>, u64)> {
        let shown = std::mem::take(&mut self.shown);
        let bytes = shown.iter().map(|shown| shown.bytes).sum();
        let mut selection = Selection { view, shown, bytes };
        let events = self.unseen.by_ref().take(Replay::STEP_EVENTS);
        events.for_each(|event| selection.push(event, End::Back));
        if !self.unseen.as_slice().is_empty() {
            self.shown = selection.shown;
            return None;
        }
        let shown = selection.into_events();
        let hidden = self.bytes - json_bytes(&shown);
        Some((shown, hidden))
    }
}

/// The end at which a selection grows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum End {
    /// Older events are added.
    Front,
    Back,
}

impl End {
    /// The one of two things that is at this end.
    fn of<T>(self, front: T, back: T) -> T {
        if self == End::Front { front } else { back }
    }

    /// Ascending items in the order in which they are added.
    pub(crate) fn in_order<T>(self, mut items: Vec<T>) -> Vec<T> {
        if self == End::Front {
            items.reverse();
        }
        items
    }
}

/// Events that are shown, joined where the reader wants that. Grows at both ends.
#[derive(Debug)]
pub(crate) struct Selection<'a> {
    view: &'a View,
    shown: VecDeque<Shown>,
    /// Of all events that were added.
    bytes: usize,
}

/// One event that is shown, made of one or more. No other shown event lies between them.
#[derive(Debug)]
struct Shown {
    /// The last of them, whose members count.
    last: Event,
    /// The first one's seq.
    first: Seq,
    /// Where the joined text stands in the last one, and what must be equal to join another.
    joint: Option<Joint>,
    /// The texts of the others, in their order, as they stand between their quotes.
    texts: VecDeque<Bytes>,
    /// Bytes that it has when it is written.
    bytes: usize,
}

#[derive(Debug)]
struct Joint {
    payload: Range<usize>,
    text: Range<usize>,
    /// Whether the joined text begins with the second half of a surrogate pair.
    begins_with_low: bool,
    /// Type, actor and producer.
    writer: Vec<u8>,
    /// The bytes from the end of the text up to the value of the member that follows the writer.
    /// `None` if the event lacks that member.
    bytes_after: Option<usize>,
    /// The form of the payload without the text. It is computed only where the bytes differ.
    rest: OnceCell<Option<Vec<u8>>>,
}

impl<'a> Selection<'a> {
    pub(crate) fn new(view: &'a View) -> Selection<'a> {
        Selection { view, shown: VecDeque::new(), bytes: 0 }
    }

    /// How many events are shown.
    pub(crate) fn len(&self) -> usize {
        self.shown.len()
    }

    /// The seq with which the event at a place begins.
    pub(crate) fn first_at(&self, place: usize) -> Seq {
        self.shown[place].first
    }

    /// Leaves out events at one end, until at most `count` are left.
    pub(crate) fn truncate(&mut self, count: usize, end: End) {
        let excess = self.shown.len().saturating_sub(count);
        self.shown.drain(end.of(0..excess, self.shown.len() - excess..self.shown.len()));
    }

    /// Adds an event beside the others.
    pub(crate) fn push(&mut self, event: Event, end: End) {
        if let Some(new) = self.seen(event, end) {
            self.add(new, end);
        }
    }

    fn add(&mut self, mut new: Shown, end: End) {
        self.bytes += new.bytes;
        if end == End::Back {
            return match self.shown.back_mut() {
                Some(before) if before.joins(&new, self.view) => {
                    self.bytes -= before.bytes_around_text();
                    before.append(new);
                }
                Some(_) | None => self.shown.push_back(new),
            };
        }
        if let Some(behind) = self.shown.pop_front_if(|behind| new.joins(behind, self.view)) {
            self.bytes -= new.bytes_around_text();
            new.append(behind);
        }
        self.shown.push_front(new);
    }

    /// The events, as they are written for the reader.
    pub(crate) fn into_events(self) -> Vec<Event> {
        let view = self.view;
        self.shown.into_iter().map(|shown| view.written(shown.into_event())).collect()
    }

    /// `None` for an event that is not wanted.
    fn seen(&self, mut event: Event, end: End) -> Option<Shown> {
        event.expand();
        if self.view.needs_outlines() {
            event.find_outline();
        }
        let is_wanted = self.view.wants_known(&event);
        if is_wanted == Some(false) {
            return None;
        }
        let joint = if is_wanted.is_some() && self.view.join.is_none() {
            None
        } else if is_wanted.is_some()
            && let Some(Shown { joint: Some(joint), last, .. }) =
                end.of(self.shown.front(), self.shown.back())
            && let Some(joint) = joint.moved(&last.json, &event.json)
        {
            Some(joint)
        } else {
            let text = simdutf8::basic::from_utf8(&event.json).expect("an event is JSON");
            let fields = JsonFields::read(text).unwrap_or_default();
            if is_wanted.is_none() && !self.view.wants(&fields) {
                return None;
            }
            self.view.join.as_ref().and_then(|join| Joint::of(join, text, &fields))
        };
        Some(Shown::new(event, joint))
    }
}

impl Joint {
    fn of(join: &Join, event: &str, fields: &JsonFields<'_>) -> Option<Joint> {
        Joint::at(Layout::of(join, event, fields)?, event.as_bytes())
    }

    /// `None` if the text is not UTF-8.
    fn at(layout: Layout, event: &[u8]) -> Option<Joint> {
        let Layout { payload, text, writer, next } = layout;
        Some(Joint {
            bytes_after: next.map(|next| next.start - text.end),
            begins_with_low: begins_with_low(std::str::from_utf8(&event[text.clone()]).ok()?),
            payload,
            text,
            // No JSON text has a NUL, so different writers have different bytes.
            writer: writer.map(|member| &event[member]).join(&0),
            rest: OnceCell::new(),
        })
    }

    /// The joint of another event, if its writer and its payload differ from `own` only in the
    /// text. That holds for most neighbouring tokens, which then need no parsing.
    fn moved(&self, own: &[u8], other: &[u8]) -> Option<Joint> {
        let Range { start, end } = self.text;
        let front = own.iter().position(|byte| *byte == b',')?..start;
        if other.get(front.clone())? != own.get(front)? {
            return None;
        }
        let text = start..string_end(other, start) - 1;
        if !other.get(text.end..)?.starts_with(&own[end..end + self.bytes_after?]) {
            return None;
        }
        Some(Joint {
            payload: self.payload.start..text.end + (self.payload.end - end),
            begins_with_low: begins_with_low(std::str::from_utf8(other.get(text.clone())?).ok()?),
            text,
            writer: self.writer.clone(),
            bytes_after: self.bytes_after,
            rest: OnceCell::new(),
        })
    }

    /// The bytes of the payload before and after the text.
    fn around<'a>(&self, event: &'a Event) -> [&'a [u8]; 2] {
        let Joint { payload, text, .. } = self;
        [&event.json[payload.start..text.start], &event.json[text.end..payload.end]]
    }

    fn rest(&self, join: &Join, event: &Event) -> Option<&[u8]> {
        let payload = || std::str::from_utf8(&event.json[self.payload.clone()]).ok();
        self.rest.get_or_init(|| join.form_of_rest(payload()?)).as_deref()
    }
}

impl Shown {
    fn new(event: Event, joint: Option<Joint>) -> Shown {
        let first = event.seq;
        let bytes = event.json.len();
        Shown { last: event, first, joint, texts: VecDeque::new(), bytes }
    }

    /// Whether another one behind this one continues it.
    fn joins(&self, behind: &Shown, view: &View) -> bool {
        let (Some(own), Some(other), Some(join)) = (&self.joint, &behind.joint, &view.join) else {
            return false;
        };
        // The bound gives way rather than part the halves of a surrogate pair.
        let bytes_max = if other.begins_with_low { 2 * JOINED_BYTES_MAX } else { JOINED_BYTES_MAX };
        let has_same_rest = || {
            let rest = own.rest(join, &self.last);
            rest.is_some() && rest == other.rest(join, &behind.last)
        };
        (view.joins_across || self.last.seq.next() == behind.first)
            && own.writer == other.writer
            && self.bytes_with(behind) <= bytes_max
            && (own.around(&self.last) == other.around(&behind.last) || has_same_rest())
    }

    /// Bytes of both, once joined: of this one only its text stays.
    fn bytes_with(&self, behind: &Shown) -> usize {
        self.bytes - self.bytes_around_text() + behind.bytes
    }

    fn bytes_around_text(&self) -> usize {
        self.last.json.len() - self.joint.as_ref().map_or(0, |joint| joint.text.len())
    }

    /// Joins the one behind.
    fn append(&mut self, mut behind: Shown) {
        self.bytes = self.bytes_with(&behind);
        let own = self.joint.take().expect("it was compared");
        self.texts.push_back(self.last.json.slice(own.text));
        // The shorter list moves, so that joining backwards costs no more than forwards.
        if self.texts.len() < behind.texts.len() {
            self.texts.drain(..).rev().for_each(|text| behind.texts.push_front(text));
            self.texts = behind.texts;
        } else {
            self.texts.extend(behind.texts);
        }
        self.last = behind.last;
        self.joint = behind.joint.map(|it| Joint { begins_with_low: own.begins_with_low, ..it });
    }

    fn into_event(self) -> Event {
        let Some(Joint { text, .. }) = self.joint.filter(|_| !self.texts.is_empty()) else {
            return self.last;
        };
        let Event { seq, json, .. } = self.last;
        let mut digits = itoa::Buffer::new();
        let head = ["{\"first_seq\":", digits.format(self.first.0), ","];
        let head_bytes: usize = head.iter().map(|part| part.len()).sum();
        let mut joined = Vec::with_capacity(head_bytes + self.bytes - 1);
        head.iter().for_each(|part| joined.extend_from_slice(part.as_bytes()));
        joined.extend_from_slice(&json[1..text.start]);
        self.texts.iter().for_each(|text| joined.extend_from_slice(text));
        joined.extend_from_slice(&json[text.start..]);
        Event::new(seq, joined.into())
    }
}
