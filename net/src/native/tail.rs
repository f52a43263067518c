//! Opens a tail. Every refusal is sent as JSON, before the protocol changes.

use http::params::flag;
use http::ws::{Allowance, Handshake};
use http::{Handled, Problem, Request, reply, sse};
use model::ids::{Seq, SessionId};
use sessions::client::{Outcome, ReadParams, Reader};
use sessions::session::tail::{Opened, TailRequest};
use sessions::{Client, View, input, session};

use crate::native::event_stream::EventStream;
use crate::native::raw_tail::RawTail;

/// Opens a tail as a WebSocket, or as server-sent events for a client that accepts those.
pub(super) async fn open(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    if sse::is_wanted(request.headers()) {
        return stream(client, session, request).await;
    }
    let handshake = Handshake::read(request).map_err(|problem| {
        let advice = "open a WebSocket, or send `accept: text/event-stream` for server-sent events";
        Problem::because(problem.code(), advice)
    })?;
    let params = input::query(request)?;
    let start = session::start(&params)?;
    let batch_size = session::batch_size(&params)?;
    let created_at = session::created_at(&params)?;
    let request = TailRequest { start, created_at, view: ReadParams::default() };
    let Outcome { summary: Opened { cursor, .. }, tail, .. } =
        request.open(&Reader::new(client, session)).await?;
    if tail.is_some() {
        client.meters().tail_opened(cursor == Seq(0));
    }
    let tail = RawTail::new(client, tail, cursor, batch_size);
    Ok(handshake.accept(client.connection, Allowance::READER, tail))
}

/// Opens server-sent events. A client that reconnects requests the same URL as before, and names
/// the last event it has in the header `last-event-id` or as `lastEventId`.
async fn stream(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let mut params = input::query(request)?;
    if let Some(last) = sse::last_event_id(request.headers(), &params)? {
        params.insert("cursor".to_owned(), last.into());
        params.remove("last");
    }
    let (view, view_params) = ReadParams::record(&params, View::read)?;
    let start = session::start(&params)?;
    let created_at = session::created_at(&params)?;
    let wants_cursor_events = flag(&params, "cursor_events")?;
    let request = TailRequest { start, created_at, view: view_params };
    let reader = Reader::new(client, session);
    let opened = request.open(&reader).await?;
    let Opened { created_at, cursor, .. } = opened.summary;
    let stream = EventStream::new(client, reader.session(), start, opened, view);
    // Browsers come back after the end of a stream, unless they are told that nothing follows.
    let Some(stream) = stream else { return Ok(reply::nothing()) };
    client.meters().tail_opened(cursor == Seq(0));
    Ok(stream.cursor_events(wants_cursor_events).response(client, created_at))
}
