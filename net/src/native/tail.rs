//! Opens a tail. Every refusal is sent as JSON, before the protocol changes.

use http::ws::{Allowance, Handshake};
use http::{Handled, Request, reply, sse};
use model::error::Code;
use model::ids::{Seq, SessionId};
use sessions::client::Reading;
use sessions::{Client, View, input, session};

use crate::native::event_stream::EventStream;
use crate::native::raw_tail::RawTail;

/// Opens a tail as a WebSocket, or as server-sent events for a client that accepts those.
pub(super) async fn open(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    if sse::is_wanted(request.headers()) {
        return stream(client, session, request).await;
    }
    let handshake = Handshake::read(request)?;
    let params = input::query(request)?;
    let start = session::start(&params)?;
    let batch_size = session::batch_size(&params)?;
    let reading = Reading::new(client, &session);
    let (life, cursor) =
        start.find(&reading, session, session::created_at(&params)?, &View::default()).await?;
    let tail = match reading.follow(&View::default(), &life, cursor).await {
        Ok(tail) => {
            client.meters().tail_opened(cursor == Seq(0));
            Some(tail)
        }
        Err(problem) if problem.code() == Code::SessionClosed => None,
        Err(problem) => return Err(problem),
    };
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
    let view = View::read(|name| params.get(name))?;
    let start = session::start(&params)?;
    let reading = Reading::new(client, &session);
    let (life, cursor) =
        start.find(&reading, session, session::created_at(&params)?, &view).await?;
    let stream = EventStream::open((client, &reading), &life, (start, cursor), None, view).await?;
    // Browsers come back after the end of a stream, unless they are told that nothing follows.
    let Some(stream) = stream else { return Ok(reply::nothing()) };
    client.meters().tail_opened(cursor == Seq(0));
    Ok(stream.response(client, &life))
}
