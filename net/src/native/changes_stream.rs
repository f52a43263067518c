//! Changes and activity of the sessions that lists show to a client, as server-sent events named by
//! their `kind`. They have no ids, since nothing is replayed: a client lists the sessions after
//! each `open`.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use http::reply::StreamedBody;
use http::{Handled, sse};
use model::error::Code;
use model::limits::{CHANNEL_JOIN_SECONDS, TAIL_OUT_BYTES};
use sessions::Client;
use sessions::changes::{ChangeMessage, Heard, Listener};
use sessions::follow::{Deadlines, Ending};

use crate::native::event_stream::token_expired;

/// The changes for one client.
struct ChangesStream {
    listener: Listener,
    deadlines: Deadlines,
    has_begun: bool,
    has_ended: bool,
}

/// Opens a stream, once all sessions are watched.
pub(crate) async fn open(client: &Client<'_>) -> Handled {
    let (shared, link) = (client.shared, &client.connection.link);
    let listener = shared.activity.listen(client.caller.audience(), link);
    let opened = poll_fn(|cx| {
        if listener.is_open(cx) {
            return Poll::Ready(Ok(()));
        }
        listener.lost().map_or(Poll::Pending, |code| Poll::Ready(Err(code)))
    });
    let deadline = link.now() + Duration::from_secs(CHANNEL_JOIN_SECONDS);
    link.until(deadline, pin!(opened)).await.ok_or(Code::RaftTimeout)??;
    let deadlines = Deadlines::of_response(client);
    Ok(sse::response(
        link,
        ChangesStream { listener, deadlines, has_begun: false, has_ended: false },
    ))
}

impl StreamedBody for ChangesStream {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        let mut out = Vec::new();
        if !std::mem::replace(&mut self.has_begun, true) {
            sse::beginning(&mut out, None);
            return Poll::Ready(Some(out));
        }
        match self.deadlines.ending() {
            Some(Ending::Expired) if !std::mem::replace(&mut self.has_ended, true) => {
                token_expired(&mut out);
                return Poll::Ready(Some(out));
            }
            Some(_) => return Poll::Ready(None),
            None => {}
        }
        while out.len() < TAIL_OUT_BYTES {
            match self.listener.poll_next(cx) {
                Poll::Ready(Heard::Change(message)) => encode(&message, &mut out),
                // A client that reconnects lists the sessions again.
                Poll::Ready(Heard::Lost) if out.is_empty() => return Poll::Ready(None),
                Poll::Ready(Heard::Lost) | Poll::Pending => break,
            }
        }
        if out.is_empty() {
            ready!(self.deadlines.poll_keep_alive(cx));
            sse::comment(&mut out, None, "nothing new");
        }
        self.deadlines.end_silence();
        Poll::Ready(Some(out))
    }
}

/// Writes a change as an event whose data is the change itself, without the object around it.
fn encode(message: &ChangeMessage, out: &mut Vec<u8>) {
    let change =
        message.payload.strip_prefix(b"{\"event\":").and_then(|rest| rest.strip_suffix(b"}"));
    let change = change.expect("a payload is an object with one member");
    sse::json(out, Some(message.kind), None, change);
}
