//! A session's events as server-sent events, for browsers' `EventSource` and for `curl -N`. Each
//! has its seq as `id`, so that a client which reconnects continues after the last one it has.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use http::reply::StreamedBody;
use http::sse::LargeEvent;
use http::{Reply, TailClosed, sse};
use model::api::TailEnd;
use model::ids::{Micros, Seq, SessionId};
use model::limits::{READ_SLICE_BYTES, RESPONSE_BYTES_SMALL, TAIL_OUT_BYTES};
use sessions::client::Outcome;
use sessions::follow::{Backlog, Deadlines, Ending, Follower, Next, Until};
use sessions::meters::tenants::TenantMeters;
use sessions::session::Start;
use sessions::session::tail::Opened;
use sessions::{Client, View, life, render};

/// The events of one session for one client.
pub(crate) struct EventStream {
    follower: Follower,
    meters: Rc<TenantMeters>,
    shows_payloads: bool,
    sends_cursor_events: bool,
    /// The last event that was sent to the client as `id`.
    id_sent: Seq,
    /// The rest of that event, if it is written in pieces.
    large_event: Option<Box<LargeEvent>>,
    /// Bytes that were encoded since the last pause.
    slice_bytes: usize,
    /// How the client chose its cursor, until the stream has begun.
    start: Option<Start>,
    ended: Option<TailClosed>,
}

impl EventStream {
    /// `None` if the session is closed at the reader's cursor.
    pub(crate) fn new(
        client: &Client<'_>,
        session: &SessionId,
        start: Start,
        opened: Outcome<Opened>,
        view: View,
    ) -> Option<EventStream> {
        if opened.is_closed() {
            return None;
        }
        let Outcome { summary: Opened { cursor, backlog_end, .. }, events, tail, .. } = opened;
        client.shared.count_backlog(session, backlog_end.0.saturating_sub(cursor.0));
        let backlog = Backlog { events, cursor: backlog_end };
        let deadlines = Deadlines::of_response(client);
        Some(EventStream {
            shows_payloads: view.is_payload(),
            sends_cursor_events: false,
            follower: Follower::new(deadlines, tail, cursor, view).with_backlog(backlog),
            meters: client.meters(),
            id_sent: cursor,
            large_event: None,
            slice_bytes: 0,
            start: Some(start),
            ended: None,
        })
    }

    /// The same stream with a last event.
    pub(crate) fn until(mut self, until: Until) -> EventStream {
        self.follower.end_at(until);
        self
    }

    /// Sets whether a cursor without an event is sent as the event `cursor`, or as an id alone.
    /// Firefox and WebKit forget an id without data, but other clients fail at an unknown event.
    pub(crate) fn cursor_events(mut self, is_wanted: bool) -> EventStream {
        self.sends_cursor_events = is_wanted;
        self
    }

    /// The response with this body.
    pub(crate) fn response(self, client: &Client<'_>, created_at: Micros) -> Reply {
        life::named(sse::response(&client.connection.link, self), created_at)
    }

    /// Writes a block without data, and tells the client of a cursor if there is one.
    fn write_with_cursor(
        &self,
        out: &mut Vec<u8>,
        cursor: Option<Seq>,
        write_block: impl FnOnce(&mut Vec<u8>, Option<u64>),
    ) {
        match cursor {
            Some(Seq(cursor)) if self.sends_cursor_events => {
                write_block(out, None);
                let data = format!(r#"{{"cursor":{cursor}}}"#);
                sse::json(out, Some("cursor"), Some(cursor), data.as_bytes());
            }
            cursor => write_block(out, cursor.map(|cursor| cursor.0)),
        }
    }

    fn encode(&mut self, out: &mut Vec<u8>) {
        let mut bytes = 0;
        if self.follower.is_replay() {
            out.reserve(2 * TAIL_OUT_BYTES);
        }
        while out.len() < TAIL_OUT_BYTES {
            if let Some(event) = &mut self.large_event {
                bytes += event.write_piece(out) as u64;
                self.large_event.take_if(|event| event.is_done());
                continue;
            }
            let Some(event) = self.follower.take_event() else { break };
            self.id_sent = event.seq;
            if event.json.len() > RESPONSE_BYTES_SMALL {
                self.large_event = Some(Box::new(LargeEvent::begin(out, event.seq.0, event.json)));
            } else {
                bytes += event.json.len() as u64;
                sse::json(out, None, Some(event.seq.0), &event.json);
            }
        }
        self.follower.encoded(bytes);
        self.follower.deadlines.shared.server.meters.tail_bytes.increment(bytes);
    }
}

impl StreamedBody for EventStream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        let mut out = Vec::new();
        if let Some(start) = self.start.take() {
            // A client that has named no cursor may lose its connection before the first event.
            let cursor = matches!(start, Start::Last(_)).then_some(self.id_sent);
            self.write_with_cursor(&mut out, cursor, sse::beginning);
            return Poll::Ready(Some(out));
        }
        // The connection polls only when it has room for more.
        self.follower.written();
        if self.ended.is_some() {
            return Poll::Ready(None);
        }
        let next =
            if self.large_event.is_some() { Next::Events } else { ready!(self.follower.poll(cx)) };
        let cursor = self.follower.cursor();
        match next {
            Next::Events => {
                // The connection would take a whole window in one turn.
                if READ_SLICE_BYTES / 2 <= self.slice_bytes {
                    ready!(self.follower.deadlines.link.poll_work(cx));
                    self.slice_bytes = 0;
                }
                self.encode(&mut out);
                self.slice_bytes += out.len();
            }
            Next::Gap(gap) => {
                self.ended = Some(TailClosed::Gap);
                sse::json(&mut out, Some(gap.reason.name()), Some(cursor.0), &render::gap(&gap));
            }
            Next::KeepAlive => {
                // A client that reconnects continues after the events that its view hides.
                let advanced = (self.id_sent < cursor).then_some(cursor);
                self.id_sent = cursor;
                self.write_with_cursor(&mut out, advanced, |out, id| {
                    sse::comment(out, id, &format!("head {cursor}"));
                });
            }
            Next::End(ending) => {
                self.ended = Some(ending.why());
                match ending {
                    Ending::Expired => token_expired(&mut out),
                    // With payloads alone, the end of the response says the same.
                    Ending::Tail(end @ (TailEnd::SessionClosed | TailEnd::SessionDeleted))
                        if !self.shows_payloads =>
                    {
                        let data = render::end(end, cursor);
                        sse::json(&mut out, Some("closed"), Some(cursor.0), data.as_bytes());
                    }
                    Ending::Tail(_) | Ending::Complete | Ending::Suspended | Ending::Stopping => {
                        return Poll::Ready(None);
                    }
                }
            }
        }
        Poll::Ready(Some(out))
    }

    /// The readers of AI kits do not resume. The stream has not ended if a part got no memory.
    fn is_cut(&self) -> bool {
        self.shows_payloads && matches!(self.ended, None | Some(TailClosed::TooSlow))
    }
}

impl Drop for EventStream {
    fn drop(&mut self) {
        self.meters.tail_closed(self.ended.unwrap_or(TailClosed::Client));
    }
}

/// Writes the last event of a stream whose token has expired.
pub(crate) fn token_expired(out: &mut Vec<u8>) {
    sse::json(out, Some("token_expired"), None, br#"{"reason":"token_expired"}"#);
}
