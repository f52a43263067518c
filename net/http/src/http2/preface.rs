//! Recognizes clients that begin HTTP/2 without TLS and without an upgrade (RFC 9113, 3.3), as
//! proxies do. Only the first bytes of a connection are compared, so its requests cost no more.

use std::future::poll_fn;
use std::task::{Poll, ready};

use crate::connection::Connection;
use crate::socket::Socket;

/// The beginning of the client's preface: a request line that HTTP/1.1 does not have, and the end
/// of a head. `h2` checks the rest.
const PREFACE_HEAD: &[u8] = b"PRI * HTTP/2.0\r\n\r\n";

/// Refuses a connection: empty `SETTINGS`, then `GOAWAY` with stream 0 and `REFUSED_STREAM`. The
/// client learns that none of its requests was carried out, and may retry them elsewhere.
pub const REFUSAL: &[u8] =
    &[0, 0, 0, 4, 0, 0, 0, 0, 0, 0, 0, 8, 7, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 7];

/// Whether a connection's first bytes are those of HTTP/2.
pub fn begins(bytes: &[u8]) -> bool {
    bytes.starts_with(PREFACE_HEAD)
}

/// Waits until the first bytes tell whether the client speaks HTTP/2. They stay in the socket.
/// After a deadline, an error or a stop the result is `false`: HTTP/1.1 handles all of these.
pub(crate) async fn is_sent(connection: &Connection, socket: &Socket) -> bool {
    poll_fn(|cx| {
        connection.link.watch(cx.waker());
        loop {
            let verdict = socket.peeked(|bytes| {
                (!PREFACE_HEAD.starts_with(bytes) || begins(bytes)).then(|| begins(bytes))
            });
            if let Some(is_preface) = verdict {
                return Poll::Ready(is_preface);
            }
            let is_over = connection.link.overdue().is_some()
                || (connection.must_end() && connection.server.ends_unused.get());
            if is_over || !matches!(ready!(socket.poll_peek_more(cx)), Ok(1..)) {
                return Poll::Ready(false);
            }
        }
    })
    .await
}
