//! The routes that open a socket of Phoenix channels.

use std::rc::Rc;

use http::headers::{lists, takes_json};
use http::ws::Handshake;
use http::{Handled, Reply, Request, reply};
use hyper::StatusCode;
use hyper::header::{HeaderValue, SEC_WEBSOCKET_PROTOCOL};
use model::error::Code;
use sessions::audit::{Actor, Entry};
use sessions::{Client, Route, audit, input};

use crate::contexts::{ContextSockets, Permit};
use crate::phoenix;
use crate::phoenix::message::Format;

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    OpenSocket GET "/v1/socket/websocket" Token SocketOpen "Open a socket of Phoenix channels";
    OpenContextSocket GET "/socket/websocket" Token SocketOpen
        "Open a socket for contexts and conversations";
}

/// Handles a request. Sockets of the older APIs count towards `sockets`.
pub(crate) fn serve(
    client: &Client<'_>,
    route: &Route<Operation>,
    sockets: &ContextSockets,
    request: &Request,
) -> Handled {
    if !takes_json(request.headers()) {
        return Err(Code::NotAcceptable.into());
    }
    let permit = (route.operation == Operation::OpenContextSocket).then(|| sockets.admit());
    let reply = channels(client, request, permit.transpose()?);
    audit::answered(audit::outcome(&reply), || (Actor::of(client), Entry::of_route(route)));
    reply
}

/// Opens the socket of Phoenix channels. A counted socket keeps its slot.
fn channels(client: &Client<'_>, request: &Request, permit: Option<Permit>) -> Handled {
    let handshake = Handshake::read(request)?;
    let params = input::query(request)?;
    let format = Format::of(params.get("vsn").map(|vsn| vsn.as_str().unwrap_or_default()));
    // Clients of this socket name their token `token`; `access_token` belongs to the raw tail.
    let Some(format) = format.filter(|_| !params.contains_key("access_token")) else {
        return Ok(refused());
    };
    let Client { connection, shared, caller } = client;
    let (shared, link) = (Rc::clone(shared), Rc::clone(&connection.link));
    let socket = phoenix::Socket::new(shared, link, Rc::clone(caller), format, permit);
    let mut reply = handshake.accept(connection, phoenix::ALLOWANCE, socket);
    // A client that offers subprotocols disconnects if the server selects none.
    if lists(request.headers(), SEC_WEBSOCKET_PROTOCOL, b"phoenix") {
        let phoenix = HeaderValue::from_static("phoenix");
        reply.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, phoenix);
    }
    Ok(reply)
}

/// The reference implementation refuses a socket with an empty body.
pub(crate) fn refused() -> Reply {
    reply::empty(StatusCode::FORBIDDEN)
}
