//! The topic `tail:<session>`: events after a cursor, then those that come. If the node that serves
//! them is lost, the topic resumes from its cursor on another one, and the client does not notice.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use http::Link;
use model::api::{Event, TailEnd};
use model::error::{Code, Refusal};
use model::ids::{Micros, Seq, SessionId};
use model::json::Json;
use model::limits::{CHANNEL_JOIN_SECONDS, TAIL_BATCH_MAX};
use serde_json::Value;
use sessions::client::{Outcome, ReadParams, Reader};
use sessions::follow::{Backlog, Deadlines, Ending, Follower, Next};
use sessions::session::Start;
use sessions::session::tail::{Opened, TailRequest};
use sessions::{Caller, Shared, View, render};

use crate::phoenix::event::Batch;
use crate::phoenix::inbox::Inbox;
use crate::phoenix::message::join_members;
use crate::phoenix::{Payload, TopicOutput};

/// Between two messages that tell a client how far the topic is, where it shows nothing of what
/// comes.
const CURSOR: Duration = Duration::from_secs(10);
/// A tail that ends sooner than this is not opened again for the client.
const LASTING: Duration = Duration::from_secs(1);

/// What a client asks for when it joins.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Params {
    pub(super) start: Start,
    pub(super) batch_size: usize,
    pub(super) view: View,
    view_params: ReadParams,
    pub(super) created_at: Option<Micros>,
}

impl Params {
    /// Reads the payload of a join. Unknown members are ignored.
    ///
    /// # Errors
    /// `InvalidCursor`, `InvalidTailBatchSize` or `InvalidParameter`.
    pub(super) fn read(payload: &str) -> Result<Params, Code> {
        let payload = join_members(payload);
        let integer =
            |name: &str, default| payload.get(name).copied().map_or(Some(default), Json::as_u64);
        let cursor = integer("cursor", 0).ok_or(Code::InvalidCursor)?;
        let batch_size = integer("batch_size", 1)
            .filter(|size| (1..=u64::from(TAIL_BATCH_MAX)).contains(size))
            .and_then(|size| usize::try_from(size).ok())
            .ok_or(Code::InvalidTailBatchSize)?;
        let start = match payload.get("last") {
            None => Start::After(Seq(cursor)),
            // A cursor of 0 is what clients begin with that keep one.
            Some(_) if 0 < cursor => Start::After(Seq(cursor)),
            Some(last) => {
                let last = last.as_u64().and_then(|last| u32::try_from(last).ok());
                Start::Last(last.ok_or(Code::InvalidParameter)?)
            }
        };
        // A view reads only texts, so it refuses `null` as it would any other value.
        let texts = payload.iter().filter(|(name, _)| *name != "view");
        let texts = texts.map(|(name, value)| {
            let text = match value.text() {
                flag @ ("true" | "false") if *name == "join_across" => Value::from(flag),
                _ => Value::from(value.as_str()),
            };
            (name.to_string(), text)
        });
        let (view, view_params) =
            ReadParams::record(&texts.collect(), View::read).map_err(|problem| problem.code())?;
        let time = |time: &Json<'_>| time.as_str()?.parse().ok();
        let created_at = payload.get("created_at").filter(|time| !time.is_null());
        let created_at = created_at.map(|it| time(it).ok_or(Code::InvalidParameter)).transpose()?;
        Ok(Params { start, batch_size, view, view_params, created_at })
    }
}

/// One session's events for one client.
pub(super) struct SessionTopic {
    shared: Rc<Shared>,
    link: Rc<Link>,
    /// On whose behalf the session is followed.
    caller: Rc<Caller>,
    session: SessionId,
    /// Known once the client has joined, so the topic never goes on in a later session.
    created_at: Option<Micros>,
    batch_size: usize,
    /// What of the events is shown.
    view: View,
    view_params: ReadParams,
    /// The last event that was looked at, and where the topic goes on.
    cursor: Seq,
    /// The last one that the client knows, and when it was sent.
    cursor_sent: (Seq, Instant),
    /// Whether the client must still be sent the cursor at which the topic begins, since it has
    /// named no cursor.
    owes_cursor: bool,
    /// Whether the client knows that it has joined.
    is_joined: bool,
    opened_at: Instant,
    /// Bytes of events that were handed on and not yet written.
    unwritten: u64,
    /// How many of them came from a tail that was lost: they need no credit.
    unwritten_of_lost_tail: u64,
    /// The next push, and the events that it still lacks.
    batch: Batch,
    unformatted: std::vec::IntoIter<Event>,
    /// Events that were formatted since the last pause.
    slice_events: usize,
    state: TopicState,
}

type Opening = Pin<Box<dyn Future<Output = Result<Outcome<Opened>, Refusal>>>>;

enum TopicState {
    /// The session is being looked for, until then.
    Opening(Opening, Instant),
    Open(Box<Follower<Inbox>>),
    Ended(TailEnd),
}

impl SessionTopic {
    pub(super) fn new(
        shared: Rc<Shared>,
        link: Rc<Link>,
        caller: Rc<Caller>,
        session: SessionId,
        params: Params,
    ) -> SessionTopic {
        let Params { start, batch_size, view, view_params, created_at } = params;
        let state = open(&shared, &link, &caller, (&session, created_at), start, &view_params);
        let opened_at = link.now();
        let cursor = match start {
            Start::After(cursor) => cursor,
            // Known once the session is found.
            Start::Last(_) => Seq(0),
        };
        SessionTopic {
            shared,
            link,
            caller,
            session,
            created_at,
            batch_size,
            view,
            view_params,
            cursor,
            cursor_sent: (cursor, opened_at),
            owes_cursor: matches!(start, Start::Last(_)),
            is_joined: false,
            opened_at,
            unwritten: 0,
            unwritten_of_lost_tail: 0,
            batch: Batch::default(),
            unformatted: Vec::new().into_iter(),
            slice_events: 0,
            state,
        }
    }

    /// What the topic has to say next.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<TopicOutput> {
        loop {
            match &mut self.state {
                TopicState::Opening(opening, until) => {
                    let opened = match opening.as_mut().poll(cx) {
                        Poll::Ready(opened) => opened,
                        Poll::Pending if *until <= self.link.now() => Err(Code::RaftTimeout.into()),
                        Poll::Pending => return Poll::Pending,
                    };
                    let Outcome { summary, events, tail, .. } = match opened {
                        Ok(opened) => opened,
                        Err(refusal) if refusal.code == Code::SessionClosed => {
                            self.state = TopicState::Ended(TailEnd::SessionClosed);
                            if std::mem::replace(&mut self.is_joined, true) {
                                continue;
                            }
                            self.shared.meters.of(&self.caller).tail_opened(self.cursor.0 == 0);
                            return Poll::Ready(TopicOutput::Joined);
                        }
                        Err(refusal)
                            if self.is_joined
                                && matches!(
                                    refusal.code,
                                    Code::SessionNotFound | Code::ResumeInvalidated
                                ) =>
                        {
                            self.state = TopicState::Ended(TailEnd::SessionDeleted);
                            continue;
                        }
                        Err(refusal) if self.is_joined => {
                            tracing::debug!(code = refusal.code.name(), "a topic is given up");
                            return Poll::Ready(TopicOutput::Failed);
                        }
                        Err(refusal) => {
                            return Poll::Ready(TopicOutput::Refused(refusal.code.name()));
                        }
                    };
                    let Opened { created_at, cursor, backlog_end } = summary;
                    (self.opened_at, self.created_at) = (self.link.now(), Some(created_at));
                    (self.cursor, self.cursor_sent) = (cursor, (cursor, self.opened_at));
                    self.shared
                        .count_backlog(&self.session, backlog_end.0.saturating_sub(cursor.0));
                    let backlog = Backlog { events, cursor: backlog_end };
                    let inbox = tail.map(|tail| Inbox::new(tail, &self.caller.identity));
                    // The socket ends all its topics when the token expires.
                    let deadlines = Deadlines::of_socket(&self.shared, &self.link, None);
                    let follower = Follower::new(deadlines, inbox, cursor, self.view.clone());
                    self.state = TopicState::Open(Box::new(follower.with_backlog(backlog)));
                    if !std::mem::replace(&mut self.is_joined, true) {
                        self.shared.meters.of(&self.caller).tail_opened(self.cursor.0 == 0);
                        return Poll::Ready(TopicOutput::Joined);
                    }
                }
                TopicState::Open(_) if 0 < self.unformatted.len() => return self.poll_batch(cx),
                // The connection may be lost before the first event.
                TopicState::Open(_) if std::mem::take(&mut self.owes_cursor) => {
                    return Poll::Ready(self.send_cursor());
                }
                TopicState::Ended(end) => {
                    let event = match end {
                        TailEnd::SessionDeleted => "session_deleted",
                        TailEnd::SessionClosed
                        | TailEnd::TooSlow
                        | TailEnd::Unreadable
                        | TailEnd::Lost => Code::SessionClosed.name(),
                    };
                    let payload = render::end(*end, self.cursor);
                    return Poll::Ready(TopicOutput::Ended(event, payload));
                }
                TopicState::Open(follower) => {
                    let next = follower.poll(cx);
                    if next.is_pending() {
                        self.slice_events = 0;
                    }
                    self.cursor = follower.cursor();
                    let (now, (sent, sent_at)) = (self.link.now(), self.cursor_sent);
                    match next {
                        Poll::Ready(Next::Events) => {
                            let most = if follower.is_replay() { self.batch_size } else { 1 };
                            let batch: Vec<Event> =
                                std::iter::from_fn(|| follower.take_event()).take(most).collect();
                            self.cursor = follower.cursor();
                            self.cursor_sent =
                                (batch.last().expect("a message has an event").seq, now);
                            self.unwritten +=
                                batch.iter().map(|event| event.json.len() as u64).sum::<u64>();
                            self.unformatted = batch.into_iter();
                        }
                        Poll::Ready(Next::Gap(gap)) => {
                            self.cursor_sent = (gap.next, now);
                            let payload = Payload::Text(render::gap(&gap));
                            return Poll::Ready(TopicOutput::Push("gap", payload));
                        }
                        Poll::Ready(Next::End(Ending::Tail(TailEnd::Lost)))
                            if self.opened_at + LASTING <= now =>
                        {
                            self.unwritten_of_lost_tail = self.unwritten;
                            let (life, start) =
                                ((&self.session, self.created_at), Start::After(self.cursor));
                            self.state = open(
                                &self.shared,
                                &self.link,
                                &self.caller,
                                life,
                                start,
                                &self.view_params,
                            );
                        }
                        Poll::Ready(Next::End(Ending::Tail(
                            end @ (TailEnd::SessionClosed | TailEnd::SessionDeleted),
                        ))) => self.state = TopicState::Ended(end),
                        Poll::Ready(Next::End(_)) => return Poll::Ready(TopicOutput::Failed),
                        Poll::Pending if self.cursor <= sent || now < sent_at + CURSOR => {
                            return Poll::Pending;
                        }
                        Poll::Ready(Next::KeepAlive) | Poll::Pending => {
                            return Poll::Ready(self.send_cursor());
                        }
                    }
                }
            }
        }
    }

    /// Formats the next push in slices, since each event is parsed.
    fn poll_batch(&mut self, cx: &Context<'_>) -> Poll<TopicOutput> {
        /// A turn may end one slice and take another.
        const SLICE_EVENTS: usize = 12;
        while 0 < self.unformatted.len() {
            if self.slice_events == SLICE_EVENTS {
                ready!(self.link.poll_work(cx));
                self.slice_events = 0;
            }
            self.slice_events += 1;
            self.batch.push(self.unformatted.next().expect("it was counted"));
        }
        // An idle topic keeps no room for a batch.
        self.unformatted = Vec::new().into_iter();
        Poll::Ready(TopicOutput::Push("events", Payload::Events(std::mem::take(&mut self.batch))))
    }

    /// Tells the client where it can go on.
    fn send_cursor(&mut self) -> TopicOutput {
        self.cursor_sent = (self.cursor, self.link.now());
        TopicOutput::Push("cursor", Payload::Text(format!("{{\"cursor\":{}}}", self.cursor).into()))
    }

    /// So many bytes of its events were written to the socket.
    pub(super) fn written(&mut self, bytes: u64) {
        self.unwritten -= bytes;
        let unwritten_of_lost_tail = bytes.min(self.unwritten_of_lost_tail);
        self.unwritten_of_lost_tail -= unwritten_of_lost_tail;
        if let TopicState::Open(follower) = &mut self.state {
            follower.encoded(bytes - unwritten_of_lost_tail);
            follower.written();
        }
    }

    pub(super) fn is_joined(&self) -> bool {
        self.is_joined
    }

    /// When it gives up waiting, if it waits.
    pub(super) fn next_look(&self) -> Option<Instant> {
        match &self.state {
            TopicState::Opening(_, until) => Some(*until),
            TopicState::Open(_) => {
                let (sent, at) = self.cursor_sent;
                (sent < self.cursor).then(|| at + CURSOR)
            }
            TopicState::Ended(_) => None,
        }
    }
}

fn open(
    shared: &Rc<Shared>,
    link: &Rc<Link>,
    caller: &Rc<Caller>,
    (session, created_at): (&SessionId, Option<Micros>),
    start: Start,
    view: &ReadParams,
) -> TopicState {
    let (gateway, caller) = (shared.gateway.clone(), Rc::clone(caller));
    let (session, view) = (session.clone(), view.clone());
    let until = link.now() + Duration::from_secs(CHANNEL_JOIN_SECONDS);
    let link = Rc::clone(link);
    let opening = async move {
        let reader = Reader::without_deadline(&gateway, &caller, session).charged_to(&link);
        let opened = TailRequest { start, created_at, view }.open(&reader).await;
        let opened = opened.map_err(|problem| problem.refusal())?;
        if opened.is_closed() { Err(Code::SessionClosed.into()) } else { Ok(opened) }
    };
    TopicState::Opening(Box::pin(opening), until)
}
