//! Opens a tail. Every refusal is sent as JSON, before the protocol changes.

use hyper::Request;
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use node::Tail;

use crate::event_stream::EventStream;
use crate::events_page::PageRequest;
use crate::http::api::websocket::Handshake;
use crate::http::api::{ClientConnection, input};
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::http::sse;
use crate::life;
use crate::problem::Problem;
use crate::session::{self, Start};
use crate::tail::RawTail;
use crate::upgrade::Upgrade;
use crate::view::View;

/// Opens a tail as a WebSocket, or as server-sent events for a client that accepts those.
pub(super) async fn open(
    client: &ClientConnection<'_>,
    session: SessionId,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    if sse::is_wanted(request.headers()) {
        return stream(client, session, request).await;
    }
    let handshake = Handshake::read(request)?;
    let params = input::query(request)?;
    let start = session::start(&params)?;
    let batch_size = session::batch_size(&params)?;
    let life = life::find(client, session, session::created_at(&params)?).await?;
    let cursor = begin(client, &life, start, &View::default()).await?;
    let tail = match follow(client, &life, cursor).await {
        Ok(tail) => Some(tail),
        Err(problem) if problem.code() == Code::SessionClosed => None,
        Err(problem) => return Err(problem),
    };
    let tail = RawTail::new(client, tail, cursor, batch_size);
    Ok(handshake.accept(client.connection, Upgrade::Tail(tail)))
}

/// Opens server-sent events. A client that reconnects requests the same URL as before, and names
/// the last event it has in the header `last-event-id` or as `lastEventId`.
async fn stream(
    client: &ClientConnection<'_>,
    session: SessionId,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let mut params = input::query(request)?;
    if let Some(last) = sse::last_event_id(request.headers(), &params)? {
        params.insert("cursor".to_owned(), last.into());
        params.remove("last");
    }
    let view = View::read(|name| params.get(name))?;
    let start = session::start(&params)?;
    let life = life::find(client, session, session::created_at(&params)?).await?;
    let cursor = begin(client, &life, start, &view).await?;
    let tail = match follow(client, &life, cursor).await {
        // Browsers come back after the end of a stream, unless they are told that nothing follows.
        Err(problem) if problem.code() == Code::SessionClosed => return Ok(reply::nothing()),
        tail => tail?,
    };
    Ok(EventStream::new(client, tail, (start, cursor), view).response(client, &life))
}

/// The cursor at which a tail begins.
async fn begin(
    client: &ClientConnection<'_>,
    life: &Life,
    start: Start,
    view: &View,
) -> Result<Seq, Problem> {
    match start {
        Start::After(cursor) => Ok(cursor),
        Start::Last(count) => PageRequest::cursor_before_last(client, life, count, view).await,
    }
}

async fn follow(client: &ClientConnection<'_>, life: &Life, cursor: Seq) -> Result<Tail, Problem> {
    let tail = client.follow(life, cursor).await?;
    client.connection.shared.meters.of(&client.caller).tail_opened(cursor == Seq(0));
    Ok(tail)
}
