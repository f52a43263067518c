//! The accept loop, the limit on connections, and each connection from its first byte to its last.

use std::cell::Cell;
use std::future::poll_fn;
use std::pin::pin;
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::error::Code;
use model::limits::{HEAD_BYTES_MAX, HEAD_SECONDS, LINGER_BYTES_MAX, LINGER_SECONDS};
use runtime::rt::{TcpListener, TcpStream};
use rustls::ServerConnection;

use crate::connection::{Connection, CountedConnection, Ended, Handler, Upgraded};
use crate::http2::{self, preface};
use crate::link::{Link, Overdue};
use crate::problem::Problem;
use crate::reply::{self, Reply};
use crate::server::{Listener, Server};
use crate::socket::wire::{Disagreed, TlsWire, Wire};
use crate::socket::{READ_BYTES, Socket};
use crate::{first_request, http1, sse};

/// Between sweeps over the connections.
const SWEEP: Duration = Duration::from_millis(500);
/// After a stop has begun, how long a connection without a request yet may take to send one. Its
/// client does not know of the stop, and would see a reset.
const FIRST_REQUEST: Duration = Duration::from_millis(500);
/// When the server stops, how long the listener stays open after the last connection came in. Other
/// connections whose handshake has begun may still lack their client's last packet.
const HANDSHAKE: Duration = Duration::from_millis(50);
/// The longest that it stays open for this.
const HANDSHAKES: Duration = Duration::from_millis(500);
/// Interval between checks whether the last connection has closed.
const DRAIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Pause of an accept loop after `accept` failed.
const ACCEPT_RETRY: Duration = Duration::from_millis(50);

/// The most connections that get a 503 at the same time because the node is full; others are closed
/// without a response.
const REFUSING_MAX: usize = 64;

/// How a connection has come to this core.
enum Arrival {
    Accepted(TcpStream),
    /// From another core, after any handshake.
    Moved(Wire),
}

/// Serves connections until the gateway reports that the server stops, then drains those of
/// clients for at most `drain_timeout`. Connections to `ops` are served until the end.
pub async fn serve(
    handler: &Rc<impl Handler>,
    public: TcpListener,
    ops: Option<TcpListener>,
    drain_timeout: Duration,
) {
    runtime::rt::spawn_local(sweep(Rc::clone(handler.server())));
    let sender = Rc::clone(handler.server());
    runtime::rt::spawn_local(async move { sender.outbox.run().await });
    let sender = Rc::clone(handler.server());
    runtime::rt::spawn_local(async move { sender.tail_outbox.run().await });
    let operators = async {
        match &ops {
            Some(ops) => accept(handler, ops, Listener::Ops).await,
            None => std::future::pending().await,
        }
    };
    let clients = async {
        or(accept(handler, &public, Listener::Public), handler.server().gateway.stopped()).await;
        drain(handler, public, drain_timeout).await;
    };
    or(clients, or(operators, take_moved(handler))).await;
}

/// Sweeps over the deadlines of a core's connections, for as long as it has any or may get one.
async fn sweep(server: Rc<Server>) {
    while !server.draining() || 0 < server.links.count() {
        runtime::rt::sleep(SWEEP).await;
        server.gateway.trim_client_estimate();
        let now = Instant::now();
        if server.level_in_reserve(0).is_some() {
            server.links.dismiss_anonymous(now);
        }
        server.links.watch_readers(now, server.draining());
        server.links.sweep(now);
        server.meters.response_bytes.set(server.links.charged_bytes() as f64);
        server.meters.responses_refused.increment(server.links.take_refusals());
    }
}

/// Accepts connections, forever.
async fn accept(handler: &Rc<impl Handler>, socket: &TcpListener, listener: Listener) {
    let mut is_failing = false;
    loop {
        let accepted = socket.accept().await;
        // Logged once, not twenty times a second, when the process is out of file descriptors.
        if let Err(error) = &accepted
            && !is_failing
        {
            tracing::warn!(%error, "connections cannot be accepted");
        }
        is_failing = accepted.is_err();
        match accepted {
            Ok(stream) => admit(handler, stream, listener),
            Err(_) => runtime::rt::sleep(ACCEPT_RETRY).await,
        }
    }
}

/// Accepts the client connections that are waiting in the kernel. Returns whether there were any.
fn accept_waiting(handler: &Rc<impl Handler>, listener: &TcpListener) -> bool {
    let mut came = false;
    while let Some(stream) = listener.accept_waiting() {
        admit(handler, stream, Listener::Public);
        came = true;
    }
    came
}

/// Closes the clients' listener once no more connections are coming in.
async fn close(handler: &Rc<impl Handler>, listener: TcpListener) {
    let (refuses, stopper) = (listener.begin_no_more(), handler.server().gateway.stopper());
    stopper.listener_refuses();
    if let Err(error) = refuses {
        tracing::debug!(%error, "connections that begin now may be reset");
        accept_waiting(handler, &listener);
        return;
    }
    let began = Instant::now();
    let mut last = began;
    let may_come = |last: Instant| last.elapsed() < HANDSHAKE || !stopper.listeners_refuse();
    while may_come(last) && began.elapsed() < HANDSHAKES {
        if accept_waiting(handler, &listener) {
            last = Instant::now();
        }
        runtime::rt::sleep(DRAIN_POLL_INTERVAL).await;
    }
    accept_waiting(handler, &listener);
}

/// Serves a connection, or refuses it if the node has too many.
fn admit(handler: &Rc<impl Handler>, stream: TcpStream, listener: Listener) {
    let server = handler.server();
    if server.make_room(listener) {
        return spawn(handler, Arrival::Accepted(stream), listener);
    }
    server.count_refusal(listener);
    if server.refusing.get() < REFUSING_MAX {
        server.refusing.set(server.refusing.get() + 1);
        runtime::rt::spawn_local(refuse(Rc::clone(server), stream, listener));
    }
}

/// Serves the connections that other cores move here, forever.
async fn take_moved(handler: &Rc<impl Handler>) {
    loop {
        let (stream, state) = handler.server().gateway.moved_here().await;
        let arrival = Arrival::Moved(Wire::from_parts(stream, state));
        spawn(handler, arrival, Listener::Public);
    }
}

/// Counts a connection at once, since further ones are admitted before its task runs.
fn spawn(handler: &Rc<impl Handler>, arrival: Arrival, listener: Listener) {
    let (counted, link) = CountedConnection::take(handler.server(), listener);
    runtime::rt::spawn_local(serve_one(Rc::clone(handler), arrival, listener, counted, link));
}

/// Drains the client connections: requests in progress are answered, tails closed, idle connections
/// dropped. Operators' connections stay open until the process ends, so that operators can follow
/// its progress. Returns when no client connection is left or the deadline has passed.
async fn drain(handler: &Rc<impl Handler>, listener: TcpListener, deadline: Duration) {
    let (server, began) = (handler.server(), Instant::now());
    server.draining.set(true);
    close(handler, listener).await;
    let closed = Instant::now();
    // Requests that have arrived are read before idle connections are closed.
    runtime::rt::sleep(DRAIN_POLL_INTERVAL).await;
    server.links.poke_all();
    while 0 < server.clients() {
        if !server.ends_unused.get() && FIRST_REQUEST <= closed.elapsed() {
            server.ends_unused.set(true);
            server.links.poke_all();
        }
        if deadline <= began.elapsed() {
            let connections = server.clients();
            tracing::warn!(connections, "drain timed out: closing open connections");
            return;
        }
        runtime::rt::sleep(DRAIN_POLL_INTERVAL).await;
    }
}

/// Tells a client that the node has too many connections, in the format that the client accepts.
async fn refuse(server: Rc<Server>, stream: TcpStream, listener: Listener) {
    let told = async {
        let link = server.links.loose();
        let wire = match server.tls(listener) {
            Some(tls) => secure(&server, &link, stream, || tls.accept_http1()).await,
            None => Some(Wire::Plain(stream)),
        };
        if let Some(socket) = wire.map(|wire| server.socket(&link, wire)) {
            let head = runtime::rt::timeout(FIRST_REQUEST, first_head(&socket)).await;
            let problem = Server::full(listener).into();
            let reply = match head {
                Some(head) if preface::begins(&head) => {
                    return send_last(&socket, preface::REFUSAL).await;
                }
                Some(head) if sse::is_wanted_by(&head) => sse::problem(&problem),
                _ => reply::problem(&problem),
            };
            tell(&socket, reply).await;
        }
    };
    // A client that does not read the response is cut off.
    let _ = runtime::rt::timeout(Duration::from_secs(LINGER_SECONDS), told).await;
    server.refusing.set(server.refusing.get() - 1);
}

/// The head of a client's first request, or as much of it as arrives.
async fn first_head(socket: &Socket) -> Vec<u8> {
    let mut head = Vec::new();
    while !head.windows(4).any(|end| end == b"\r\n\r\n")
        && head.len() < HEAD_BYTES_MAX
        && !socket.at_end()
    {
        let read =
            poll_fn(|cx| socket.poll_take(cx, READ_BYTES, |bytes| head.extend_from_slice(bytes)));
        if read.await.is_err() {
            break;
        }
    }
    head
}

/// Sends a response without reading a request, and closes the connection.
async fn tell(socket: &Socket, reply: Reply) {
    send_last(socket, &reply::last(reply, true)).await;
}

async fn send_last(socket: &Socket, bytes: &[u8]) {
    if poll_fn(|cx| socket.poll_put(cx, bytes)).await.is_ok() {
        linger(socket).await;
    }
}

/// Performs the TLS handshake with a client. A client that does not speak TLS gets an error in
/// plain text.
async fn secure(
    server: &Server,
    link: &Rc<Link>,
    stream: TcpStream,
    accept: impl FnOnce() -> ServerConnection,
) -> Option<Wire> {
    let mut wire = TlsWire::new(stream, accept());
    let agreed = poll_fn(|cx| {
        link.watch(cx.waker());
        if server.ends_unused.get() || link.lacks_token() {
            return Poll::Ready(None);
        }
        wire.poll_agree(cx).map(Some)
    });
    let agreed = agreed.await?;
    if agreed.is_err() {
        server.meters.handshakes_failed.increment(1);
    }
    match agreed {
        Ok(()) => return Some(Wire::Tls(Box::new(wire))),
        Err(Disagreed::NotTls) => {
            let socket = server.socket(link, Wire::Plain(wire.into_stream()));
            let cause = "this port speaks TLS; use https:// or wss://";
            let problem = Problem::because(Code::MalformedRequest, cause);
            tell(&socket, reply::problem(&problem)).await;
        }
        Err(Disagreed::Broken(error)) => {
            tracing::debug!(%error, "a client's TLS handshake failed");
            linger(&server.socket(link, Wire::Plain(wire.into_stream()))).await;
        }
    }
    None
}

/// Prepares a new connection for its first request. Returns it, unless it has moved or failed.
async fn prepare<H: Handler>(
    server: &Server,
    link: &Rc<Link>,
    mut stream: TcpStream,
    listener: Listener,
) -> Option<Wire> {
    if let Err(error) = stream.set_nodelay(true) {
        tracing::debug!(%error, "a connection ended before it began");
        return None;
    }
    let may_move = listener == Listener::Public && 1 < server.gateway.cores();
    if !may_move {
        stream.read_ahead();
    }

    let wire = match server.tls(listener) {
        None => Wire::Plain(stream),
        Some(tls) => {
            let deadline = link.now() + Duration::from_secs(HEAD_SECONDS);
            let handshake = pin!(secure(server, link, stream, || tls.accept()));
            let Some(agreed) = link.until(deadline, handshake).await else {
                server.meters.timed_out(Overdue::Head);
                return None;
            };
            link.has_agreed();
            agreed?
        }
    };

    // HTTP/2 mixes the requests of many sessions.
    if may_move && !wire.speaks_http2() {
        return first_request::settle::<H>(server, link, wire).await;
    }
    Some(wire)
}

/// Serves a connection until it closes, or until it moves to another core.
async fn serve_one<H: Handler>(
    handler: Rc<H>,
    arrival: Arrival,
    listener: Listener,
    counted: CountedConnection,
    link: Rc<Link>,
) {
    let server = handler.server();
    if listener == Listener::Public {
        link.await_token(Instant::now());
    }
    let socket = {
        let wire = match arrival {
            Arrival::Accepted(stream) => prepare::<H>(server, &link, stream, listener).await,
            Arrival::Moved(wire) => Some(wire),
        };
        let Some(mut wire) = wire else { return };
        wire.read_ahead();
        server.socket(&link, wire)
    };
    let connection = Rc::new(Connection {
        server: Rc::clone(server),
        link: Rc::clone(&link),
        carrier: None,
        listener,
        memory: Rc::default(),
        upgrade: Cell::default(),
    });
    let speaks_http2 = match server.tls(listener) {
        Some(_) => socket.speaks_http2(),
        None => preface::is_sent(&connection, &socket).await,
    };
    let ended = if speaks_http2 {
        // Boxed, so that a connection with HTTP/1.1 keeps no room for it.
        Box::pin(http2::serve(&handler, &connection, &socket)).await
    } else {
        http1::serve(&handler, &connection, &socket).await
    };
    let early = match ended {
        Ended::Done(early) => early,
        Ended::Late | Ended::Broken => return,
        Ended::Unused => {
            let _ = poll_fn(|cx| socket.poll_end(cx)).await;
            return;
        }
    };
    let upgrade = connection.upgrade.take();
    drop(connection);
    match upgrade {
        Some(upgrade) => upgrade(Upgraded { counted, link, socket, early }),
        // A client that never closes its refused connections must not fill the reserve with them.
        None if link.is_dismissed() => {
            drop(counted);
            if server.refusing.get() < REFUSING_MAX {
                server.refusing.set(server.refusing.get() + 1);
                runtime::rt::timeout(Duration::from_secs(LINGER_SECONDS), linger(&socket)).await;
                server.refusing.set(server.refusing.get() - 1);
            }
        }
        None => {
            let time = Duration::from_secs(LINGER_SECONDS);
            let _ = link.until(link.now() + time, pin!(linger(&socket))).await;
        }
    }
}

/// Closes the sending half and reads on for a moment. Closing with unread bytes would reset the
/// connection, and the client might not see its last response.
async fn linger(socket: &Socket) {
    if poll_fn(|cx| socket.poll_close_notify(cx)).await.is_err() || socket.at_end() {
        return;
    }
    if poll_fn(|cx| socket.poll_end(cx)).await.is_err() {
        return;
    }
    let mut left = LINGER_BYTES_MAX;
    while 0 < left && !socket.at_end() {
        let Ok(read) = poll_fn(|cx| socket.poll_take(cx, left, <[u8]>::len)).await else { return };
        left -= read;
    }
}
