//! A stream as server-sent events, in this protocol's form: messages in `data` events, each followed by a `control` event that
//! says how far they go.

mod whole_text;

use std::future::Future;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::header::{CONTENT_TYPE, HeaderValue};
use model::api::{Event, SessionRow, TailEnd, TailMessage};
use model::ids::Seq;
use model::life::Life;
use model::limits::{STREAM_EVENTS_SECONDS, TAIL_WRITE_SECONDS};
use node::Tail;
use whole_text::WholeText;

use super::message::{Kind, joined};
use super::offset::{Offsets, next_cursor};
use crate::http::Shared;
use crate::http::api::ClientConnection;
use crate::http::link::Link;
use crate::http::reply::{self, Reply};
use crate::meters::TailClosed;
use crate::silence::Silence;
use crate::tail;
use crate::tenant_meters::TenantMeters;

/// The body of a response that goes on.
pub(crate) struct MessageStream {
    shared: Rc<Shared>,
    meters: Rc<TenantMeters>,
    link: Rc<Link>,
    /// `None` once nothing follows.
    tail: Option<Tail>,
    kind: Kind,
    text: WholeText,
    /// The last message that was sent or waits in `text`, or where the client began.
    sent: Seq,
    /// The end of the stream when the client came.
    end: Seq,
    offsets: Offsets,
    /// Whether the client was told how far it is.
    is_told: bool,
    cursor: u64,
    /// Bytes of events that hyper was given last.
    owed: u64,
    silence: Silence,
    /// When the client is to come back.
    ends_at: Instant,
    ended: Option<TailClosed>,
}

impl std::fmt::Debug for MessageStream {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("MessageStream").field("sent", &self.sent).finish_non_exhaustive()
    }
}

/// What came of a tail that was looked at once more.
enum Next {
    Events(Vec<Event>, bool),
    Closed,
    Ended(TailClosed),
    Nothing,
}

impl MessageStream {
    /// `tail` is `None` if the stream is closed, and has nothing behind `from`.
    pub(super) fn new(
        client: &ClientConnection<'_>,
        tail: Option<Tail>,
        kind: Kind,
        (from, row): (Seq, &SessionRow),
        cursor: Option<&str>,
    ) -> MessageStream {
        let (shared, link) = (&client.connection.shared, &client.connection.link);
        let latest = link.now() + Duration::from_secs(STREAM_EVENTS_SECONDS);
        let expires_at = client.caller.time_left().map(|left| Instant::now() + left);
        let meters = shared.meters.of(&client.caller);
        meters.tail_opened(from == Seq(0));
        MessageStream {
            shared: Rc::clone(shared),
            meters,
            link: Rc::clone(link),
            tail,
            kind,
            text: WholeText::default(),
            sent: from,
            end: row.last_seq,
            offsets: Offsets::of(&shared.gateway, row.created_at),
            is_told: false,
            cursor: next_cursor(cursor),
            owed: 0,
            silence: Silence::new(link),
            ends_at: expires_at.map_or(latest, |end| end.min(latest)),
            ended: None,
        }
    }

    /// The same stream with the beginning of a character that its offset cuts through.
    pub(super) async fn resumed(mut self, client: &ClientConnection<'_>, life: &Life) -> Self {
        if self.kind == Kind::Text && self.tail.is_some() {
            self.text = WholeText::after(client, life, self.sent).await;
        }
        self
    }

    /// The response with this body.
    pub(super) fn answer(self) -> Reply {
        let is_encoded = self.kind == Kind::Bytes;
        let mut reply = reply::events(self);
        let headers = reply.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        if is_encoded {
            headers.insert("stream-sse-data-encoding", HeaderValue::from_static("base64"));
        }
        reply
    }

    /// The next part of the body; `None` at its end.
    pub(crate) fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Bytes>> {
        if !self.is_told {
            self.link.tail_begins(TAIL_WRITE_SECONDS);
        }
        if let Some(tail) = &mut self.tail {
            // Asking for more means that there is room for it.
            tail.written(std::mem::take(&mut self.owed));
        }
        if self.ended.is_some() {
            self.link.request_ends();
            return Poll::Ready(None);
        }
        if self.tail.is_none() {
            return Poll::Ready(Some(self.last()));
        }
        if self.shared.draining() {
            self.ended = Some(TailClosed::Stopping);
            return Poll::Ready(Some(self.control(false)));
        }
        if self.ends_at <= self.link.now() {
            self.ended = Some(TailClosed::Ended);
            self.cursor = next_cursor(Some(&self.cursor.to_string()));
            return Poll::Ready(Some(self.control(false)));
        }
        match self.next(cx) {
            Next::Events(mut events, replay) => {
                self.shared.meters.tail_received(replay);
                // What came with the end, or right behind, goes with one word about how far it is.
                let mut is_closed = false;
                loop {
                    match self.next(cx) {
                        Next::Events(more, _) => events.extend(more),
                        Next::Closed => is_closed = true,
                        Next::Ended(why) => self.ended = Some(why),
                        Next::Nothing => {}
                    }
                    let is_more = events.last().is_some_and(|last| self.sent < last.seq);
                    self.sent = events.last().map_or(self.sent, |last| last.seq);
                    if !is_more || is_closed || self.ended.is_some() {
                        break;
                    }
                }
                let mut out = self.data(&events);
                out.extend_from_slice(&if is_closed { self.last() } else { self.control(false) });
                Poll::Ready(Some(out.into()))
            }
            Next::Closed => Poll::Ready(Some(self.last())),
            Next::Ended(why) => {
                self.ended = Some(why);
                self.link.request_ends();
                Poll::Ready(None)
            }
            Next::Nothing
                if (!self.is_told && self.end <= self.sent)
                    || self.silence.is_long()
                    || self.silence.must_probe(cx) =>
            {
                let mut out = self.data(&[]);
                out.extend_from_slice(&self.control(false));
                Poll::Ready(Some(out.into()))
            }
            Next::Nothing => {
                self.link.look_at(Some(self.ends_at.min(self.silence.comment_at())));
                Poll::Pending
            }
        }
    }

    fn next(&mut self, cx: &mut Context<'_>) -> Next {
        let Some(tail) = &mut self.tail else { return Next::Closed };
        match pin!(tail.next()).poll(cx) {
            Poll::Pending => Next::Nothing,
            Poll::Ready(Some(TailMessage::Events { events, replay })) => {
                self.owed += events.iter().map(|event| event.json.len() as u64).sum::<u64>();
                Next::Events(events, replay)
            }
            Poll::Ready(Some(TailMessage::Closed(TailEnd::SessionClosed))) => Next::Closed,
            Poll::Ready(Some(TailMessage::Closed(end))) => Next::Ended(tail::end(Some(end)).why),
            Poll::Ready(Some(TailMessage::Gap(_))) => Next::Ended(TailClosed::Gap),
            Poll::Ready(_) => Next::Ended(tail::end(None).why),
        }
    }

    /// Messages as one event.
    fn data(&mut self, events: &[Event]) -> Vec<u8> {
        let messages = match self.kind {
            Kind::Text => self.text.take(events, self.link.now()),
            Kind::Json | Kind::Bytes => joined(self.kind, events),
        };
        let is_empty =
            if self.kind == Kind::Json { messages == b"[]" } else { messages.is_empty() };
        if is_empty {
            return Vec::new();
        }
        let mut out = b"event: data\n".to_vec();
        match self.kind {
            Kind::Json => {
                // Line breaks stand between the members that a client wrote, never within a text.
                let flat = |byte: &u8| if matches!(byte, b'\n' | b'\r') { b' ' } else { *byte };
                out.extend_from_slice(b"data:");
                out.extend(messages.iter().map(flat));
                out.push(b'\n');
            }
            Kind::Text => put_lines(&mut out, &messages),
            Kind::Bytes => {
                out.extend_from_slice(format!("data:{}\n", STANDARD.encode(messages)).as_bytes());
            }
        }
        out.push(b'\n');
        out
    }

    /// Tells how far the client is.
    fn control(&mut self, closed: bool) -> Bytes {
        self.silence.end();
        self.is_told = true;
        let offset = self.offsets.text(self.text.offset(self.sent));
        let state = if closed {
            "\"upToDate\":true,\"streamClosed\":true".to_owned()
        } else {
            let is_end = if self.end <= self.sent { ",\"upToDate\":true" } else { "" };
            format!("\"streamCursor\":\"{}\"{is_end}", self.cursor)
        };
        format!("event: control\ndata:{{\"streamNextOffset\":\"{offset}\",{state}}}\n\n").into()
    }

    /// Tells that nothing follows.
    fn last(&mut self) -> Bytes {
        self.ended = Some(TailClosed::Ended);
        let (rest, mut out) = (self.text.finish(), Vec::new());
        if !rest.is_empty() {
            out.extend_from_slice(b"event: data\n");
            put_lines(&mut out, &rest);
            out.push(b'\n');
        }
        out.extend_from_slice(&self.control(true));
        out.into()
    }
}

/// Each line of a text, as the value of a field of its own: so a text can't look like another field.
fn put_lines(out: &mut Vec<u8>, text: &[u8]) {
    let mut rest = text;
    loop {
        let end = rest.iter().position(|byte| matches!(byte, b'\n' | b'\r'));
        // Clients leave out one blank behind the colon.
        out.extend_from_slice(if rest.first() == Some(&b' ') { b"data: " } else { b"data:" });
        out.extend_from_slice(&rest[..end.unwrap_or(rest.len())]);
        out.push(b'\n');
        let Some(end) = end else { return };
        let is_pair = rest[end..].starts_with(b"\r\n");
        rest = &rest[end + if is_pair { 2 } else { 1 }..];
    }
}

impl Drop for MessageStream {
    fn drop(&mut self) {
        self.meters.tail_closed(self.ended.unwrap_or(TailClosed::Client));
    }
}
