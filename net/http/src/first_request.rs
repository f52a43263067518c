//! Moves a connection whose first request is an append or a tail to the core that hosts the
//! session. The session is looked up before the first request is read, while the connection can
//! still change cores. With TLS that is after the handshake.

use std::future::poll_fn;
use std::task::{Poll, ready};

use hyper::Method;
use model::ids::SessionId;
use runtime::rt;

use crate::connection::Handler;
use crate::link::Link;
use crate::server::Server;
use crate::socket::wire::Wire;

/// How many bytes are inspected: enough for the request lines that clients send.
const PEEK_BYTES: usize = 1024;

/// Waits for a client's first request. Returns the connection, unless it has moved or failed.
pub(crate) async fn settle<H: Handler>(
    server: &Server,
    link: &Link,
    mut wire: Wire,
) -> Option<Wire> {
    let session = poll_fn(|cx| {
        link.watch(cx.waker());
        // The code that reads the request sees the same state and handles it.
        if server.draining() || link.overdue().is_some() {
            return Poll::Ready(Ok(None));
        }
        let mut begin = [0; PEEK_BYTES];
        let peeked = ready!(wire.poll_peek(cx, &mut begin));
        Poll::Ready(peeked.map(|bytes| hot_session::<H>(&begin[..bytes])))
    });
    // A later read would not report the error again.
    let session = session.await.inspect_err(|error| tracing::debug!(%error, "a connection broke"));
    let session = session.ok()?;

    // Only this core knows that it stood still, and so that the client may have given up.
    if link.follows_pause(rt::poll_began()) {
        return Some(wire);
    }
    let Some(core) = session.and_then(|session| server.gateway.destination(&session)) else {
        return Some(wire);
    };
    let (stream, state) = wire.into_parts();
    server.gateway.move_to(core, stream, state);
    None
}

/// The session that a request appends to or follows, from its first bytes; `None` for any other
/// request, and if the request line is incomplete.
pub fn hot_session<H: Handler>(begin: &[u8]) -> Option<SessionId> {
    let end = begin.iter().position(|byte| *byte == b'\r')?;
    let mut words = std::str::from_utf8(&begin[..end]).ok()?.split(' ');
    let method = Method::from_bytes(words.next()?.as_bytes()).ok()?;
    let path = words.next()?.split('?').next()?;
    H::hot_session(&method, path)
}
