//! The loop of a live reader, for every API. A [`Follower`] yields events, a gap, a keep-alive or
//! an end with its reason, and returns credit to the shard. An API only formats what it yields.

mod deadlines;

use std::task::{Context, Poll, ready};
use std::vec::IntoIter;

use http::link::Hold;
use model::api::{Event, Gap, TailEnd, TailMessage};
use model::ids::Seq;
use model::limits::RESPONSE_BYTES_SMALL;
use model::run::RunId;
use node::Tail;
use runtime::reactor;

use crate::view::{Replay, Role, RunEvent, View};

pub use deadlines::{Deadlines, Ending};

/// Events that a connection parses in one turn. Other readers' live tokens wait that long.
pub const PARSED_PER_SLICE: usize = 50;

/// What a reader gets next.
#[derive(Debug)]
pub enum Next {
    /// [`Follower::take_event`] has at least one event.
    Events,
    /// The events after the cursor do not exist. The follower continues after the gap.
    Gap(Box<Gap>),
    /// Nothing was sent for a while, or the client may have disconnected.
    KeepAlive,
    End(Ending),
}

/// The last event of a stream of runs.
#[derive(Debug, Clone, Copy, serde::Serialize, serde::Deserialize)]
pub enum Until {
    /// The end of the run that is active.
    EndOf(RunId),
    Seq(Seq),
}

/// Stored events that a reader gets before those of its tail.
#[derive(Debug)]
pub struct Backlog {
    /// As the view shows them.
    pub events: Vec<Event>,
    /// The tail begins after this seq.
    pub cursor: Seq,
}

/// Where a follower's messages come from: a tail, or a buffer in front of one.
pub trait Source {
    /// The next message; `None` after the last one.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<TailMessage>>;

    /// Frees `bytes` bytes of the tail's window.
    fn credit(&mut self, bytes: u64);
}

impl Source for Tail {
    #[inline]
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<TailMessage>> {
        Tail::poll_next(self, cx)
    }

    #[inline]
    fn credit(&mut self, bytes: u64) {
        self.written(bytes);
    }
}

/// One session's events for one reader.
#[derive(Debug)]
pub struct Follower<S = Tail> {
    pub deadlines: Deadlines,
    /// `None` if the session is closed and has no event after the backlog.
    source: Option<S>,
    view: View,
    until: Option<Until>,
    /// Events that the view shows and the reader has not taken.
    events: IntoIter<Event>,
    /// Events that the view is still being applied to.
    replay: Option<Box<Replay>>,
    /// The rest of a large live batch, which follows those in slices.
    unparsed: IntoIter<Event>,
    is_replay: bool,
    /// The last event that came with `events`, shown or not.
    received: Seq,
    cursor: Seq,
    /// Whether the event that `until` names was received.
    is_complete: bool,
    /// Bytes of events that were encoded and not yet credited. Those of the backlog are subtracted
    /// in advance.
    owed: i64,
    /// The backlog, until it is written. The source counts its own events.
    backlog: Option<Box<Hold>>,
}

impl<S: Source> Follower<S> {
    /// Follows a source that begins after `cursor`.
    pub fn new(deadlines: Deadlines, source: Option<S>, cursor: Seq, view: View) -> Self {
        Follower {
            deadlines,
            source,
            view,
            until: None,
            events: Vec::new().into_iter(),
            replay: None,
            unparsed: Vec::new().into_iter(),
            is_replay: true,
            received: cursor,
            cursor,
            is_complete: false,
            owed: 0,
            backlog: None,
        }
    }

    /// Puts a backlog between the cursor and the source.
    #[must_use]
    pub fn with_backlog(mut self, Backlog { events, cursor }: Backlog) -> Self {
        let bytes = events.iter().map(|event| event.json.len() as u64).sum::<u64>();
        self.owed -= bytes.cast_signed();
        if bytes > RESPONSE_BYTES_SMALL as u64 {
            self.backlog.insert(Box::new(Hold::new(&self.deadlines.link))).add(bytes);
        }
        self.received = cursor;
        if self.keep((events, 0)).is_some() {
            self.deadlines.shared.meters.tail_received(true);
        }
        self
    }

    /// Sets the last event.
    pub fn end_at(&mut self, until: Until) {
        self.is_complete = matches!(until, Until::Seq(last) if last <= self.received);
        self.until = Some(until);
    }

    /// What the reader gets next. A deadline comes before the events that wait.
    pub fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Next> {
        if let Some(ending) = self.deadlines.ending() {
            return Poll::Ready(Next::End(ending));
        }
        loop {
            match self.poll_source(cx) {
                Poll::Ready(Some(next)) => {
                    self.deadlines.end_silence();
                    return Poll::Ready(next);
                }
                Poll::Ready(None) if self.is_complete || !self.deadlines.is_response() => {}
                // The view hides these events. Other connections get a turn before the next ones.
                Poll::Ready(None) if !self.deadlines.is_silence_long() => {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                Poll::Ready(None) | Poll::Pending => {
                    return self.deadlines.poll_keep_alive(cx).map(|()| Next::KeepAlive);
                }
            }
        }
    }

    /// One step of [`Follower::poll`] without the deadlines; `None` if the view hides what came.
    pub fn poll_source(&mut self, cx: &mut Context<'_>) -> Poll<Option<Next>> {
        let end = |end| Next::End(Ending::Tail(end));
        Poll::Ready(Some(match &mut self.source {
            _ if !self.events.as_slice().is_empty() => Next::Events,
            _ if self.replay.is_some() => return self.poll_replay(cx),
            _ if self.is_complete => Next::End(Ending::Complete),
            _ if !self.unparsed.as_slice().is_empty() => return self.poll_unparsed(cx),
            None => end(TailEnd::SessionClosed),
            Some(source) => match ready!(source.poll_next(cx)) {
                Some(TailMessage::Events { events, replay }) => {
                    self.is_replay = replay;
                    self.deadlines.shared.meters.tail_received(replay);
                    if PARSED_PER_SLICE < events.len() && !replay && !self.view.is_plain() {
                        self.unparsed = events.into_iter();
                        return self.poll_unparsed(cx);
                    }
                    return self.receive(events, cx);
                }
                Some(TailMessage::Gap(gap)) => {
                    self.cursor = gap.next;
                    self.received = gap.next;
                    Next::Gap(gap)
                }
                Some(TailMessage::Closed(why)) => end(why),
                // The core that served the tail is gone.
                None => end(TailEnd::Lost),
                Some(
                    TailMessage::Opened
                    | TailMessage::Refused(_)
                    | TailMessage::Elsewhere { .. }
                    | TailMessage::Change(_)
                    | TailMessage::Notice(_)
                    | TailMessage::Result(_),
                ) => {
                    tracing::error!("a tail received an unexpected message");
                    end(TailEnd::Unreadable)
                }
            },
        }))
    }

    #[cold]
    fn poll_unparsed(&mut self, cx: &Context<'_>) -> Poll<Option<Next>> {
        ready!(self.deadlines.link.poll_work(cx));
        reactor::look();
        let mut events: Vec<Event> = self.unparsed.by_ref().take(PARSED_PER_SLICE).collect();
        if self.unparsed.as_slice().is_empty() {
            // An idle reader must not keep the batch's allocation.
            self.unparsed = Vec::new().into_iter();
        }
        if self.view.is_payload() {
            // Events from another node have no outline.
            events.iter_mut().for_each(Event::find_outline);
        }
        self.receive(events, cx)
    }

    #[inline(always)]
    fn receive(&mut self, mut events: Vec<Event>, cx: &Context<'_>) -> Poll<Option<Next>> {
        if let Some(last) = self.until.and_then(|until| until.position(&events)) {
            events.truncate(last + 1);
            self.is_complete = true;
        }
        self.received = events.last().map_or(self.received, |last| last.seq);
        if self.is_replay && self.view.parses(&events) {
            self.replay = Some(Box::new(Replay::new(events)));
            return self.poll_replay(cx);
        }
        Poll::Ready(self.keep(self.view.shown(events)))
    }

    #[cold]
    fn poll_replay(&mut self, cx: &Context<'_>) -> Poll<Option<Next>> {
        loop {
            ready!(self.deadlines.link.poll_work(cx));
            if let Some(shown) = self.replay.as_mut().expect("it has begun").step(&self.view) {
                self.replay = None;
                return Poll::Ready(self.keep(shown));
            }
            reactor::look();
        }
    }

    /// Keeps the events that the view shows; `None` if there are none.
    #[inline(always)]
    fn keep(&mut self, (shown, hidden_bytes): (Vec<Event>, u64)) -> Option<Next> {
        self.credit(hidden_bytes);
        let shows_any = !shown.is_empty();
        if !shows_any {
            self.cursor = self.received;
        }
        self.events = shown.into_iter();
        shows_any.then_some(Next::Events)
    }

    /// The next of the events that [`Next::Events`] announced.
    #[inline]
    pub fn take_event(&mut self) -> Option<Event> {
        let event = self.events.next()?;
        self.cursor = if self.events.as_slice().is_empty() { self.received } else { event.seq };
        Some(event)
    }

    /// Where a reader continues after the events that it has taken, and those that the view hides.
    pub fn cursor(&self) -> Seq {
        self.cursor
    }

    /// Whether the present events are read from the log.
    pub fn is_replay(&self) -> bool {
        self.is_replay
    }

    /// Whether the session was closed at the cursor before the follower began.
    pub fn is_closed(&self) -> bool {
        self.source.is_none()
    }

    /// Records that `bytes` more bytes of events are on their way to the client.
    pub fn encoded(&mut self, bytes: u64) {
        self.owed += bytes.cast_signed();
    }

    /// All encoded bytes were written, so the shard may send as many again.
    pub fn written(&mut self) {
        if self.owed >= 0 {
            self.backlog = None;
        }
        if 0 < self.owed {
            let owed = std::mem::take(&mut self.owed);
            self.credit(owed.cast_unsigned());
        }
    }

    fn credit(&mut self, bytes: u64) {
        if let Some(source) = &mut self.source {
            source.credit(bytes);
        }
    }
}

impl Until {
    fn position(self, events: &[Event]) -> Option<usize> {
        events.iter().position(|event| match self {
            Until::EndOf(run) => {
                RunEvent::by_server(event) == Some(RunEvent { run, role: Role::Ended })
            }
            Until::Seq(last) => last <= event.seq,
        })
    }
}
