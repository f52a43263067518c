//! A command that appends events, borrowed from its entry. The state machine applies this view,
//! whichever format the entry has. The fields are those of the owned commands.

use std::ops::{Deref, DerefMut};

use super::{
    Append, AppendBatch, ArchivedAppend, ArchivedAppendBatch, ArchivedCommand, ArchivedDedupe,
    BatchEvent, Command, Dedupe, Producer, owned,
};
use crate::ids::SessionId;
use crate::packed::FragmentRef;
use crate::run::{AppendWith, Appends, ArchivedAppends, ArchivedLines, Line, Lines, RunId};
use crate::stream::{ArchivedStreamAppend, StreamAppend, Turn};

/// An [`Append`], an [`AppendBatch`] or an [`AppendWith`].
#[derive(Debug)]
pub struct AppendView<'a> {
    pub session: &'a str,
    pub at: u64,
    /// Set for an [`AppendWith`].
    pub with: Option<With>,
    pub kind: Kind<'a>,
    pub events: Events<'a>,
}

/// What few appends have.
#[derive(Debug, Clone, Copy, Default)]
pub struct With {
    pub run: Option<RunId>,
    pub closes: bool,
    pub epoch: u64,
}

impl With {
    #[inline]
    pub(crate) fn is_some(self) -> bool {
        self.run.is_some() || self.closes || self.epoch != 0
    }

    #[inline]
    pub(crate) fn command(self, events: Appends) -> Command {
        let With { run, closes, epoch } = self;
        Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch }))
    }
}

/// What each of [`Appends`] has beside its events.
#[derive(Debug)]
pub enum Kind<'a> {
    One { expected_seq: Option<u64> },
    Batch(BatchHead),
    Lines(LinesHead<'a>),
    Stream(Box<StreamHead<'a>>),
}

#[derive(Debug)]
pub struct BatchHead {
    pub expected_seq: Option<u64>,
    pub fingerprint: [u8; 16],
}

#[derive(Debug)]
pub struct LinesHead<'a> {
    pub producer: Option<&'a str>,
    pub first: u64,
    pub number: [u8; 16],
}

#[derive(Debug)]
pub struct StreamHead<'a> {
    pub content_type: Option<&'a str>,
    pub producer: Option<Turn>,
    pub stream_seq: Option<&'a str>,
    pub number: [u8; 16],
    pub common: Common<'a>,
}

/// The members that follow each message of a stream, after a comma.
#[derive(Debug, Clone, Copy)]
pub enum Common<'a> {
    /// The events have only their messages, as a command that is not packed stores them.
    Apart(&'a str),
    /// The events have whole fragments, which end with so many common bytes.
    Within(usize),
}

/// Most commands have one event, which needs no allocation.
#[derive(Debug)]
pub enum Events<'a> {
    One([EventView<'a>; 1]),
    Many(Vec<EventView<'a>>),
}

#[derive(Debug, Clone)]
pub struct EventView<'a> {
    pub fragment: FragmentRef<'a>,
    pub dedupe: DedupeRef<'a>,
    pub fingerprint: [u8; 16],
}

/// [`Dedupe`] by reference.
#[derive(Debug, Clone, Copy)]
pub enum DedupeRef<'a> {
    /// Producer and its counter.
    Producer(&'a str, u64),
    /// An idempotency key.
    Key(&'a str),
    /// Nothing: a retry is not recognized.
    Nothing,
}

impl<'a> AppendView<'a> {
    /// The format of the command when it is not packed.
    pub fn format(&self) -> u16 {
        match (&self.with, &self.kind) {
            (Some(_), _) => 3,
            (None, Kind::One { .. }) => 1,
            (None, _) => 2,
        }
    }

    /// `None` if the command is of another kind.
    pub(super) fn of(command: &'a ArchivedCommand) -> Option<Self> {
        let with = match command {
            ArchivedCommand::Append(append) => return Some(AppendView::of_one(append)),
            ArchivedCommand::AppendBatch(batch) => return Some(AppendView::of_batch(batch)),
            ArchivedCommand::AppendWith(with) => with,
            _ => return None,
        };
        let view = match &with.events {
            ArchivedAppends::One(append) => AppendView::of_one(append),
            ArchivedAppends::Batch(batch) => AppendView::of_batch(batch),
            ArchivedAppends::Lines(lines) => AppendView::of_lines(lines),
            ArchivedAppends::Stream(append) => AppendView::of_stream(append),
        };
        let (run, closes, epoch) = (owned(&with.run), with.closes, with.epoch.to_native());
        Some(AppendView { with: Some(With { run, closes, epoch }), ..view })
    }

    fn of_one(append: &'a ArchivedAppend) -> Self {
        let event = EventView::of(&append.fragment, &append.dedupe, append.fingerprint);
        AppendView {
            session: append.session.as_str(),
            at: append.at.to_native(),
            with: None,
            kind: Kind::One { expected_seq: owned(&append.expected_seq) },
            events: Events::One([event]),
        }
    }

    fn of_batch(batch: &'a ArchivedAppendBatch) -> Self {
        let (expected_seq, fingerprint) = (owned(&batch.expected_seq), batch.fingerprint);
        let events = batch.events.iter();
        let events = events.map(|it| EventView::of(&it.fragment, &it.dedupe, it.fingerprint));
        AppendView {
            session: batch.session.as_str(),
            at: batch.at.to_native(),
            with: None,
            kind: Kind::Batch(BatchHead { expected_seq, fingerprint }),
            events: Events::Many(events.collect()),
        }
    }

    fn of_lines(lines: &'a ArchivedLines) -> Self {
        let (producer, first) = (lines.producer.as_deref(), lines.first.to_native());
        let events = lines.lines.iter();
        let events =
            events.map(|it| EventView::of(&it.fragment, &ArchivedDedupe::Nothing, it.fingerprint));
        AppendView {
            session: lines.session.as_str(),
            at: lines.at.to_native(),
            with: None,
            kind: Kind::Lines(LinesHead { producer, first, number: lines.number }),
            events: Events::Many(events.collect()),
        }
    }

    fn of_stream(append: &'a ArchivedStreamAppend) -> Self {
        let events = append.messages.iter().map(|it| EventView::of_message((&**it).into()));
        let head = StreamHead {
            content_type: append.content_type.as_deref(),
            producer: owned(&append.producer),
            stream_seq: append.stream_seq.as_deref(),
            number: append.number,
            common: Common::Apart(&append.common),
        };
        AppendView {
            session: append.session.as_str(),
            at: append.at.to_native(),
            with: None,
            kind: Kind::Stream(Box::new(head)),
            events: Events::Many(events.collect()),
        }
    }

    /// Bytes of the events' texts, without the comma after a stream's message.
    #[inline]
    pub fn text_bytes(&self) -> usize {
        let bytes: usize = self.events.iter().map(|event| event.fragment.text_bytes()).sum();
        let Kind::Stream(head) = &self.kind else { return bytes };
        match head.common {
            Common::Apart(common) => bytes + self.events.len() * common.len(),
            Common::Within(_) => bytes - self.events.len(),
        }
    }

    /// Whether the fragments of a packed command are UTF-8, and those of a stream end alike. Only
    /// bytes from a disk or a peer need this check.
    pub(super) fn is_valid(&self) -> bool {
        match &self.kind {
            Kind::Stream(head) => self.visit_messages(head, |_| {}).is_some(),
            _ => self.events.iter().all(|event| event.fragment.is_text()),
        }
    }

    /// Visits the messages of a packed command, and returns their common members.
    fn visit_messages(
        &self,
        head: &StreamHead<'_>,
        mut visit: impl FnMut(&str),
    ) -> Option<Box<str>> {
        let Common::Within(bytes) = head.common else { return None };
        let mut common = None::<Box<str>>;
        for event in self.events.iter() {
            let text = event.fragment.text();
            let text = std::str::from_utf8(&text).ok()?;
            let (message, end) = text.split_at_checked(text.len().checked_sub(bytes)?)?;
            (**common.get_or_insert_with(|| end.into()) == *end).then_some(())?;
            visit(message.strip_suffix(',')?);
        }
        common
    }

    /// A copy of a packed command that [is valid](AppendView::is_valid).
    pub(super) fn to_command(&self) -> Option<Command> {
        let (session, at) = (SessionId::new(self.session)?, self.at);
        let mut copies = self.events.iter().map(EventView::to_event);
        let events = match self.kind {
            Kind::One { expected_seq } => {
                let BatchEvent { fragment, dedupe, fingerprint } = copies.next()?;
                Appends::One(Append { session, fragment, dedupe, expected_seq, fingerprint, at })
            }
            Kind::Batch(BatchHead { expected_seq, fingerprint }) => {
                let events = copies.collect();
                Appends::Batch(AppendBatch { session, events, expected_seq, fingerprint, at })
            }
            Kind::Lines(LinesHead { producer, first, number }) => {
                let line =
                    |BatchEvent { fragment, fingerprint, .. }| Line { fragment, fingerprint };
                let (producer, lines) = (producer.map(Box::from), copies.map(line).collect());
                Appends::Lines(Lines { session, producer, first, lines, number, at })
            }
            Kind::Stream(ref head) => Appends::Stream(self.to_stream(session, head)?),
        };
        Some(match (self.with, events) {
            (None, Appends::One(append)) => Command::Append(append),
            (None, Appends::Batch(batch)) => Command::AppendBatch(Box::new(batch)),
            (with, events) => with?.command(events),
        })
    }

    fn to_stream(&self, session: SessionId, head: &StreamHead<'_>) -> Option<StreamAppend> {
        let mut messages = Vec::with_capacity(self.events.len());
        let common = self.visit_messages(head, |message| messages.push(message.into()))?;
        Some(StreamAppend {
            session,
            content_type: head.content_type.map(Box::from),
            messages,
            common,
            producer: head.producer.clone(),
            stream_seq: head.stream_seq.map(Box::from),
            number: head.number,
            at: self.at,
        })
    }
}

impl<'a> EventView<'a> {
    pub(super) const EMPTY: EventView<'static> = EventView {
        fragment: FragmentRef::Other(&[]),
        dedupe: DedupeRef::Nothing,
        fingerprint: [0; 16],
    };

    fn of(fragment: &'a str, dedupe: &'a ArchivedDedupe, fingerprint: [u8; 16]) -> Self {
        let dedupe = match dedupe {
            ArchivedDedupe::Producer(it) => DedupeRef::Producer(&it.id, it.seq.to_native()),
            ArchivedDedupe::Key(key) => DedupeRef::Key(key),
            ArchivedDedupe::Nothing => DedupeRef::Nothing,
        };
        EventView { fragment: FragmentRef::Expanded(fragment.as_bytes()), dedupe, fingerprint }
    }

    pub(super) fn of_message(fragment: FragmentRef<'a>) -> Self {
        EventView { fragment, ..EventView::EMPTY }
    }

    fn to_event(&self) -> BatchEvent {
        let dedupe = match self.dedupe {
            DedupeRef::Producer(id, seq) => Dedupe::Producer(Producer { id: id.into(), seq }),
            DedupeRef::Key(key) => Dedupe::Key(key.into()),
            DedupeRef::Nothing => Dedupe::Nothing,
        };
        BatchEvent { fragment: self.fragment.to_fragment(), dedupe, fingerprint: self.fingerprint }
    }
}

impl Events<'_> {
    #[inline]
    pub(super) fn empty(count: usize) -> Self {
        match count {
            1 => Events::One([EventView::EMPTY]),
            _ => Events::Many(vec![EventView::EMPTY; count]),
        }
    }
}

impl<'a> Deref for Events<'a> {
    type Target = [EventView<'a>];

    #[inline]
    fn deref(&self) -> &[EventView<'a>] {
        match self {
            Events::One(one) => one,
            Events::Many(many) => many,
        }
    }
}

impl DerefMut for Events<'_> {
    #[inline]
    fn deref_mut(&mut self) -> &mut Self::Target {
        match self {
            Events::One(one) => one,
            Events::Many(many) => many,
        }
    }
}
