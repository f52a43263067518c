//! Server-sent events: a session's events as the body of a response that does not end, for browsers'
//! `EventSource` and for `curl -N`. Each has its seq as `id`, so that a client which comes back goes on
//! behind the last one it has.

use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Instant;

use bytes::Bytes;
use hyper::header::{ACCEPT, HeaderMap, HeaderName, HeaderValue};
use model::api::{Event, TailEnd, TailMessage};
use model::error::{Code, Refusal};
use model::ids::Seq;
use model::limits::{TAIL_OUT_BYTES, TAIL_WRITE_SECONDS};
use model::run::RunId;
use node::Tail;

use crate::auth::Caller;
use crate::http::Shared;
use crate::http::api::websocket::offers_websocket;
use crate::http::link::Link;
use crate::meters::TailClosed;
use crate::params::Params;
use crate::render;
use crate::session::Start;
use crate::silence::Silence;
use crate::tail;
use crate::tenant_meters::TenantMeters;
use crate::view::{Role, RunEvent, View};

/// Has browsers come back after a second. Left to themselves they wait for three or more.
pub(crate) const RETRY: &str = "retry: 1000\n\n";

/// The last event of a stream of runs.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Until {
    /// The end of the run that is active.
    EndOf(RunId),
    Seq(Seq),
}

/// The events of one session for one client.
pub(crate) struct EventStream {
    shared: Rc<Shared>,
    meters: Rc<TenantMeters>,
    link: Rc<Link>,
    tail: Tail,
    /// The last event that was written, or where the client began.
    cursor: Seq,
    /// What of the events is shown.
    view: View,
    events: std::vec::IntoIter<Event>,
    /// The last event that was looked at with these.
    looked_at: Seq,
    /// The last event that was sent to the client as `id`.
    id_sent: Seq,
    /// Bytes of events that hyper was given last.
    owed: u64,
    silence: Silence,
    expires_at: Option<Instant>,
    /// What the stream begins with, until it has.
    beginning: Option<Bytes>,
    /// Where the stream ends, if it is about runs.
    until: Option<Until>,
    /// Whether the last event was received.
    is_complete: bool,
    /// Why it ended, once it has.
    ended: Option<TailClosed>,
}

impl std::fmt::Debug for EventStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("EventStream").field("cursor", &self.cursor).finish_non_exhaustive()
    }
}

/// Whether a client asks for events in this form.
pub(crate) fn is_wanted(headers: &HeaderMap) -> bool {
    let is_stream = |range: &[u8]| {
        let range = range.split(|byte| *byte == b';').next().unwrap_or_default();
        range.trim_ascii().eq_ignore_ascii_case(b"text/event-stream")
    };
    let mut accepts = headers.get_all(ACCEPT).iter();
    !offers_websocket(headers)
        && accepts.any(|value| value.as_bytes().split(|byte| *byte == b',').any(is_stream))
}

/// The same by the head of a request that no HTTP library has read.
pub(crate) fn is_wanted_by(head: &[u8]) -> bool {
    let header = |line: &[u8]| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        Some((name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?))
    };
    head.starts_with(b"GET ")
        && is_wanted(&head.split(|byte| *byte == b'\n').filter_map(header).collect())
}

/// The last `id` that a reconnecting client has received. Polyfills of `EventSource` send it in the
/// query, since a header of their own would need a preflight request.
///
/// # Errors
/// `InvalidCursor`.
pub(crate) fn last_event_id(headers: &HeaderMap, query: &Params) -> Result<Option<String>, Code> {
    let header = headers.get("last-event-id").filter(|id| !id.is_empty());
    let id = match (header, query.get("lastEventId")) {
        (Some(id), _) => id.to_str().ok(),
        (None, Some(id)) => id.as_str(),
        (None, None) => return Ok(None),
    };
    Ok(Some(id.ok_or(Code::InvalidCursor)?.to_owned()).filter(|id| !id.is_empty()))
}

/// The whole stream of a client that is refused for now: `EventSource` comes back after the end of a stream, and
/// gives up for good at any status but 200.
pub(crate) fn come_back(refusal: &Refusal) -> Bytes {
    let why = refusal.message.replace(['\r', '\n'], " ");
    format!(": {}: {why}\n{RETRY}", refusal.code.name()).into()
}

impl EventStream {
    /// The stream of a tail that begins behind `cursor`. A client that has named no cursor is sent this one at once: its
    /// connection may be lost before the first event.
    pub(crate) fn new(
        shared: Rc<Shared>,
        link: Rc<Link>,
        caller: &Caller,
        tail: Tail,
        start: Start,
        cursor: Seq,
        view: View,
    ) -> EventStream {
        let beginning = match start {
            Start::After(_) => Bytes::from_static(RETRY.as_bytes()),
            Start::Last(_) => format!("id: {cursor}\n{RETRY}").into(),
        };
        EventStream {
            silence: Silence::new(&link),
            expires_at: caller.time_left().map(|left| Instant::now() + left),
            meters: shared.meters.of(caller),
            shared,
            link,
            tail,
            cursor,
            view,
            events: Vec::new().into_iter(),
            looked_at: cursor,
            id_sent: cursor,
            owed: 0,
            beginning: Some(beginning),
            until: None,
            is_complete: false,
            ended: None,
        }
    }

    /// The same stream with an end.
    pub(crate) fn until(mut self, until: Until) -> EventStream {
        self.until = Some(until);
        self
    }

    /// The next part of the body; `None` at its end.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if let Some(beginning) = self.beginning.take() {
            self.link.tail_begins(TAIL_WRITE_SECONDS);
            return Poll::Ready(Some(beginning));
        }
        // Asking for more means that there is room for it.
        self.tail.written(std::mem::take(&mut self.owed));
        let now = self.link.now();
        if self.shared.draining() {
            self.ended.get_or_insert(TailClosed::Stopping);
        }
        if self.ended.is_some() {
            self.link.request_ends();
            return Poll::Ready(None);
        }
        if self.expires_at.is_some_and(|end| end <= now) {
            self.ended = Some(TailClosed::Expired);
            let text = "event: token_expired\ndata: {\"reason\":\"token_expired\"}\n\n";
            return Poll::Ready(Some(Bytes::from_static(text.as_bytes())));
        }
        if self.events.as_slice().is_empty() {
            if self.is_complete {
                return self.end();
            }
            let next = pin!(self.tail.next()).poll(cx);
            match next {
                Poll::Ready(Some(TailMessage::Events { mut events, replay })) => {
                    self.shared.meters.tail_received(replay);
                    if let Some(last) = self.last_of(&events) {
                        events.truncate(last + 1);
                        self.is_complete = true;
                    }
                    self.looked_at = events.last().map_or(self.looked_at, |last| last.seq);
                    let (shown, hidden) = self.view.shown(events, replay);
                    // What is not shown leaves room for more at once.
                    self.tail.written(hidden);
                    self.events = shown.into_iter();
                    if self.events.as_slice().is_empty() {
                        self.cursor = self.looked_at;
                        if self.is_complete {
                            return self.end();
                        }
                        if self.silence.is_long() {
                            return Poll::Ready(Some(self.comment()));
                        }
                        cx.waker().wake_by_ref();
                        return Poll::Pending;
                    }
                }
                Poll::Ready(Some(TailMessage::Gap(gap))) => {
                    // A client that comes back begins where it can go on: it has been sent the gap.
                    let (name, next, data) = (gap.reason.name(), gap.next, render::gap(&gap));
                    let data = String::from_utf8_lossy(&data);
                    self.ended = Some(TailClosed::Gap);
                    let text = format!("event: {name}\nid: {next}\ndata: {data}\n\n");
                    return Poll::Ready(Some(text.into()));
                }
                Poll::Ready(Some(TailMessage::Closed(
                    end @ (TailEnd::SessionClosed | TailEnd::SessionDeleted),
                ))) => {
                    self.ended = Some(TailClosed::Ended);
                    // Where only payloads are shown, the end of the response says the same.
                    if self.view.is_payload() {
                        return self.end();
                    }
                    return Poll::Ready(Some(self.last_event(end)));
                }
                Poll::Ready(last) => {
                    let why = match last {
                        Some(TailMessage::Closed(end)) => tail::end(Some(end)).why,
                        None => tail::end(None).why,
                        // Nothing else is sent to the tail of a session.
                        Some(_) => TailClosed::Unreadable,
                    };
                    self.ended = Some(why);
                    self.link.request_ends();
                    return Poll::Ready(None);
                }
                Poll::Pending if self.silence.is_long() || self.silence.must_probe(cx) => {
                    return Poll::Ready(Some(self.comment()));
                }
                Poll::Pending => {
                    let comment_at = self.silence.comment_at();
                    let due = self.expires_at.map_or(comment_at, |end| end.min(comment_at));
                    self.link.look_at(Some(due));
                    return Poll::Pending;
                }
            }
        }
        self.silence.end();
        Poll::Ready(Some(self.encode()))
    }

    /// The place of the event with which the stream ends.
    fn last_of(&self, events: &[Event]) -> Option<usize> {
        let until = self.until?;
        events.iter().position(|event| match until {
            Until::EndOf(run) => {
                RunEvent::by_server(event) == Some(RunEvent { run, role: Role::Ended })
            }
            Until::Seq(last) => last <= event.seq,
        })
    }

    /// Ends the response: there is nothing more to show.
    fn end(&mut self) -> Poll<Option<Bytes>> {
        self.ended = Some(TailClosed::Ended);
        self.link.request_ends();
        Poll::Ready(None)
    }

    /// Tells why no event follows. A client that comes back names this seq, and learns that there is nothing more.
    fn last_event(&self, end: TailEnd) -> Bytes {
        let data = render::end(end, self.cursor);
        format!("event: closed\nid: {}\ndata: {data}\n\n", self.cursor).into()
    }

    /// Breaks a silence.
    fn comment(&mut self) -> Bytes {
        self.silence.end();
        let cursor = self.cursor;
        // A client that comes back goes on behind events that it was not shown.
        let id = if self.id_sent < cursor { format!("id: {cursor}\n") } else { String::new() };
        self.id_sent = cursor;
        format!("{id}: head {cursor}\n\n").into()
    }

    /// Some of the events that are there.
    fn encode(&mut self) -> Bytes {
        let mut out = Vec::new();
        while out.len() < TAIL_OUT_BYTES
            && let Some(event) = self.events.next()
        {
            self.cursor = event.seq;
            self.owed += event.json.len() as u64;
            out.extend_from_slice(format!("id: {}\ndata: ", event.seq).as_bytes());
            // Line breaks stand between the members that a client wrote, never within a text.
            let flat = |byte: &u8| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte };
            out.extend(event.json.iter().map(flat));
            out.extend_from_slice(b"\n\n");
        }
        self.id_sent = self.cursor;
        if self.events.as_slice().is_empty() {
            self.cursor = self.looked_at;
        }
        self.shared.meters.tail_bytes.increment(self.owed);
        out.into()
    }
}

impl Drop for EventStream {
    fn drop(&mut self) {
        self.meters.tail_closed(self.ended.unwrap_or(TailClosed::Client));
    }
}
