//! Opens a tail. Every refusal is sent as JSON, before the protocol changes.

use http::ws::{Allowance, Handshake};
use http::{Handled, Problem, Request, reply, sse};
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use node::Tail;
use sessions::{Client, View, input, life, session};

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
    let life = life::find(client, session, session::created_at(&params)?).await?;
    let cursor = start.cursor(client, &life, &View::default()).await?;
    let tail = match follow(client, &View::default(), &life, cursor).await {
        Ok(tail) => Some(tail),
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
    let life = life::find(client, session, session::created_at(&params)?).await?;
    let cursor = start.cursor(client, &life, &view).await?;
    let tail = match follow(client, &view, &life, cursor).await {
        // Browsers come back after the end of a stream, unless they are told that nothing follows.
        Err(problem) if problem.code() == Code::SessionClosed => return Ok(reply::nothing()),
        tail => tail?,
    };
    Ok(EventStream::new(client, tail, (start, cursor), view).response(client, &life))
}

async fn follow(
    client: &Client<'_>,
    view: &View,
    life: &Life,
    cursor: Seq,
) -> Result<Tail, Problem> {
    let tail = client.follow_for(view, life, cursor).await?;
    client.meters().tail_opened(cursor == Seq(0));
    Ok(tail)
}
