//! A stream as server-sent events, in this protocol's form: messages in `data` events, each
//! followed by a `control` event that says how far they go.

mod whole_text;

use std::rc::Rc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::reply::StreamedBody;
use http::{Reply, TailClosed, sse};
use hyper::header::{CONTENT_TYPE, HeaderValue};
use model::api::{Event, SessionRow, TailEnd};
use model::ids::Seq;
use model::limits::STREAM_EVENTS_SECONDS;
use node::Tail;
use sessions::follow::{Deadlines, Ending, Follower, Next, PARSED_PER_SLICE};
use sessions::meters::tenants::TenantMeters;
use sessions::{Client, View};
pub(super) use whole_text::WholeText;

use super::message::{Kind, joined, of_event};
use super::offset::{Offsets, next_cursor};

const CLOSED: Ending = Ending::Tail(TailEnd::SessionClosed);

/// The body of a response that goes on.
pub(super) struct MessageStream {
    follower: Follower,
    meters: Rc<TenantMeters>,
    kind: Kind,
    text: WholeText,
    /// The last message that was sent or waits in `text`, or where the client began.
    sent: Seq,
    /// The stream is known to reach this far.
    end: Seq,
    offsets: Offsets,
    /// Whether the client was told how far it is.
    is_told: bool,
    cursor: u64,
    ended: Option<TailClosed>,
}

impl MessageStream {
    /// `tail` is `None` if the stream is closed, and has nothing after `from`.
    pub(super) fn new(
        client: &Client<'_>,
        tail: Option<Tail>,
        kind: Kind,
        (from, row): (Seq, &SessionRow),
        cursor: Option<&str>,
    ) -> MessageStream {
        let shared = &client.shared;
        // The client reconnects after this time, or with a new token.
        let latest = client.connection.link.now() + Duration::from_secs(STREAM_EVENTS_SECONDS);
        let mut deadlines = Deadlines::of_response(client);
        deadlines.expires_at = Some(deadlines.expires_at.map_or(latest, |end| end.min(latest)));
        let meters = shared.meters.of(&client.caller);
        meters.tail_opened(from == Seq(0));
        MessageStream {
            follower: Follower::new(deadlines, tail, from, View::default()),
            meters,
            kind,
            text: WholeText::default(),
            sent: from,
            end: row.last_seq,
            offsets: Offsets::of(row.created_at),
            is_told: false,
            cursor: next_cursor(cursor),
            ended: None,
        }
    }

    /// The same stream with the beginning of a character that its offset cuts through.
    pub(super) fn resumed(mut self, text_end: Vec<u8>) -> Self {
        self.text = WholeText::after(text_end);
        self
    }

    /// The response with this body.
    pub(super) fn answer(self, client: &Client<'_>) -> Reply {
        let is_encoded = self.kind == Kind::Bytes;
        let mut reply = sse::response(&client.connection.link, self);
        let headers = reply.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/event-stream"));
        if is_encoded {
            headers.insert("stream-sse-data-encoding", HeaderValue::from_static("base64"));
        }
        reply
    }

    /// Writes the messages that have come, and one `control` event for them all.
    fn messages(&mut self, cx: &mut Context<'_>, out: &mut Vec<u8>) {
        let mut events = Vec::new();
        let after = loop {
            let room = PARSED_PER_SLICE - events.len();
            events.extend(std::iter::from_fn(|| self.follower.take_event()).take(room));
            match self.follower.poll_source(cx) {
                Poll::Ready(Some(Next::Events)) if events.len() < PARSED_PER_SLICE => {}
                after => break after,
            }
        };
        self.follower.encoded(events.iter().map(|event| event.json.len() as u64).sum());
        self.sent = events.last().map_or(self.sent, |last| last.seq);
        self.data(&events, out);
        match after {
            Poll::Ready(Some(Next::End(CLOSED))) => return self.last(out),
            Poll::Ready(Some(Next::End(ending))) => self.ended = Some(ending.why()),
            Poll::Ready(Some(Next::Gap(_))) => self.ended = Some(TailClosed::Gap),
            Poll::Ready(Some(Next::Events)) => self.end = self.end.max(self.sent.next()),
            Poll::Ready(Some(Next::KeepAlive) | None) | Poll::Pending => {}
        }
        self.control(false, out);
    }

    /// Writes messages as one event, unless there is nothing to show.
    fn data(&mut self, events: &[Event], out: &mut Vec<u8>) {
        let messages = || events.iter().filter_map(of_event).collect::<Vec<_>>();
        let mut data = match self.kind {
            Kind::Text => self.text.take(events, self.follower.deadlines.link.now()),
            Kind::Json => joined(self.kind, &messages()),
            Kind::Bytes => STANDARD.encode(joined(self.kind, &messages())).into_bytes(),
        };
        if self.kind == Kind::Json {
            data.iter_mut().for_each(|byte| *byte = sse::on_one_line(*byte));
        }
        let nothing: &[u8] = if self.kind == Kind::Json { b"[]" } else { b"" };
        if data != nothing {
            sse::text(out, "data", &data);
        }
    }

    /// Tells how far the client is.
    fn control(&mut self, closed: bool, out: &mut Vec<u8>) {
        self.follower.deadlines.end_silence();
        self.is_told = true;
        let offset = self.offsets.text(self.text.offset(self.sent));
        let state = if closed {
            "\"upToDate\":true,\"streamClosed\":true".to_owned()
        } else {
            let is_end = if self.end <= self.sent { ",\"upToDate\":true" } else { "" };
            format!("\"streamCursor\":\"{}\"{is_end}", self.cursor)
        };
        let data = format!("{{\"streamNextOffset\":\"{offset}\",{state}}}");
        sse::text(out, "control", data.as_bytes());
    }

    /// Tells that nothing follows.
    fn last(&mut self, out: &mut Vec<u8>) {
        self.ended = Some(TailClosed::Ended);
        let rest = self.text.finish();
        if !rest.is_empty() {
            sse::text(out, "data", &rest);
        }
        self.control(true, out);
    }
}

impl StreamedBody for MessageStream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        // The connection polls only when it has room for more.
        self.follower.written();
        if self.ended.is_some() {
            return Poll::Ready(None);
        }
        // A client at the end of a closed stream learns that even while the server stops.
        let next = if self.follower.is_closed() {
            Poll::Ready(Next::End(CLOSED))
        } else {
            self.follower.poll(cx)
        };
        let mut out = Vec::new();
        match next {
            Poll::Ready(Next::Events) => {
                ready!(self.follower.deadlines.link.poll_work(cx));
                self.messages(cx, &mut out);
            }
            Poll::Ready(Next::End(CLOSED)) => self.last(&mut out),
            Poll::Ready(Next::End(Ending::Stopping)) => {
                self.ended = Some(TailClosed::Stopping);
                self.control(false, &mut out);
            }
            Poll::Ready(Next::End(Ending::Expired)) => {
                self.ended = Some(TailClosed::Ended);
                self.cursor = next_cursor(Some(&self.cursor.to_string()));
                self.control(false, &mut out);
            }
            Poll::Ready(Next::End(ending)) => self.ended = Some(ending.why()),
            Poll::Ready(Next::Gap(_)) => self.ended = Some(TailClosed::Gap),
            Poll::Pending if self.is_told || self.sent < self.end => return Poll::Pending,
            Poll::Ready(Next::KeepAlive) | Poll::Pending => {
                self.data(&[], &mut out);
                self.control(false, &mut out);
            }
        }
        Poll::Ready((!out.is_empty()).then_some(out))
    }
}

impl Drop for MessageStream {
    fn drop(&mut self) {
        self.meters.tail_closed(self.ended.unwrap_or(TailClosed::Client));
    }
}
