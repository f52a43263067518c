//! Serves [direct requests](crate::connection::direct) while hyper is idle and empty, and returns
//! the socket to hyper for everything else.
//!
//! hyper also gets whatever is not going well: an incomplete head, a late or truncated body, a
//! client that does not read, and a stop. So the deadlines and errors of framing are hyper's alone.
//!
//! # Invariants
//! - `nothing-lost`: hyper gets every byte that no direct request has used, in its order.
//! - `begun-once`: a request's handler runs only when its last byte is here, and then to its end.

use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use hyper::header::CONNECTION;

use crate::connection::direct::{DirectReply, DirectRequest};
use crate::connection::{Connection, Handler};
use crate::lending::Lender;
use crate::reply;
use crate::socket::{READ_BYTES, Socket};

/// Reads in one turn of the connection's task. A client can send without end what causes no wait.
const READS_MAX: u8 = 16;
/// How long a body may follow its head. Deadlines are rounded up, so this means the next sweep.
const BODY_WAIT: Duration = Duration::from_millis(1);

/// The direct path of one connection. `respond` is [`Handler::respond_directly`], whose future has
/// no name.
pub(super) struct Direct<'a, H: Handler, R, F> {
    handler: &'a H,
    respond: R,
    connection: &'a Connection,
    socket: &'a Socket,
    lender: &'a Lender,
    state: State<H::DirectRoute>,
    /// Consecutive direct requests reuse this allocation.
    response: Option<Pin<Box<F>>>,
    /// In this turn.
    reads: u8,
}

enum State<Route> {
    Idle,
    /// The head is here, and some of the body is not. Like hyper's buffer, it takes nothing from
    /// the budget for bodies, which a client without a token could otherwise use up.
    Receiving(Route, DirectRequest),
    Responding,
}

/// Why the direct path no longer has the socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Exit {
    ToHyper,
    /// No request may follow.
    Close,
}

impl<'a, H, R, F> Direct<'a, H, R, F>
where
    H: Handler,
    R: Fn(H::DirectRoute, DirectRequest) -> F,
    F: Future<Output = DirectReply>,
{
    pub(super) fn new(
        handler: &'a H,
        respond: R,
        connection: &'a Connection,
        socket: &'a Socket,
        lender: &'a Lender,
    ) -> Self {
        let state = State::Idle;
        Direct { handler, respond, connection, socket, lender, state, response: None, reads: 0 }
    }

    pub(super) fn begin_turn(&mut self) {
        self.reads = 0;
    }

    /// Serves requests, and buffers their responses in the socket.
    pub(super) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Exit> {
        loop {
            let exit = match self.state {
                State::Responding => ready!(self.poll_response(cx)),
                State::Idle | State::Receiving(..) if self.reads == READS_MAX => {
                    cx.waker().wake_by_ref();
                    return Poll::Pending;
                }
                State::Idle => ready!(self.poll_head(cx)),
                State::Receiving(..) => ready!(self.poll_body(cx)),
            };
            if let Some(exit) = exit {
                if exit == Exit::ToHyper {
                    self.return_socket();
                }
                return Poll::Ready(exit);
            }
        }
    }

    fn poll_head(&mut self, cx: &mut Context<'_>) -> Poll<Option<Exit>> {
        if self.connection.must_end() || !self.socket.has_room() {
            return Poll::Ready(Some(Exit::ToHyper));
        }
        let mut accepted = None;
        let read = ready!(self.lender.poll_take(cx, READ_BYTES, |bytes| {
            accepted = self.accept(bytes);
            accepted.as_ref().map_or(0, |(_, request)| request.received())
        }));
        self.reads += 1;
        if read.is_err() {
            return Poll::Ready(Some(Exit::Close));
        }

        let Some((route, request)) = accepted else { return Poll::Ready(Some(Exit::ToHyper)) };
        if request.missing() == 0 {
            self.begin(route, request);
        } else {
            let Connection { link, .. } = self.connection;
            link.look_at(Some(link.now() + BODY_WAIT));
            self.state = State::Receiving(route, request);
        }
        Poll::Ready(None)
    }

    /// The route comes first, so that other requests are parsed only once.
    #[inline]
    fn accept(&self, bytes: &[u8]) -> Option<(H::DirectRoute, DirectRequest)> {
        let route = self.handler.direct_route(self.connection, DirectRequest::path(bytes)?)?;
        Some((route, DirectRequest::parse(bytes)?))
    }

    fn poll_body(&mut self, cx: &mut Context<'_>) -> Poll<Option<Exit>> {
        let State::Receiving(_, request) = &mut self.state else { unreachable!() };
        let before = request.missing();
        let read = self.lender.poll_take(cx, before, |bytes| {
            request.extend(bytes);
            bytes.len()
        });
        let Connection { link, .. } = self.connection;
        let exit = match read {
            Poll::Pending if !self.connection.must_end() && link.overdue().is_none() => {
                return Poll::Pending;
            }
            Poll::Ready(Err(_)) => Some(Exit::Close),
            Poll::Ready(Ok(())) if request.missing() < before => None,
            Poll::Ready(Ok(())) | Poll::Pending => Some(Exit::ToHyper),
        };
        self.reads += 1;

        if request.missing() == 0
            && let State::Receiving(route, request) =
                std::mem::replace(&mut self.state, State::Idle)
        {
            self.begin(route, request);
        }
        Poll::Ready(exit)
    }

    #[inline]
    fn begin(&mut self, route: H::DirectRoute, request: DirectRequest) {
        super::abandon_if_stale(&self.connection.link, self.socket);
        let response = (self.respond)(route, request);
        match &mut self.response {
            Some(last) => last.set(response),
            none => *none = Some(Box::pin(response)),
        }
        self.state = State::Responding;
    }

    fn poll_response(&mut self, cx: &mut Context<'_>) -> Poll<Option<Exit>> {
        static RECEIPT_HEAD: LazyLock<Vec<u8>> = LazyLock::new(|| {
            let (head, _) = reply::receipt(Bytes::new()).into_parts();
            reply::begin_head(&head)
        });
        let response = self.response.as_mut().expect("a request has begun");
        let reply = ready!(response.as_mut().poll(cx));
        self.state = State::Idle;

        match reply {
            DirectReply::Receipt(body) => {
                self.write(&RECEIPT_HEAD, &body);
                Poll::Ready(None)
            }
            DirectReply::Other(reply) => {
                let (head, body) = reply.into_parts();
                self.write(&reply::begin_head(&head), &reply::content(body));
                let closes = head.headers.get(CONNECTION).is_some_and(|value| value == "close");
                Poll::Ready(closes.then_some(Exit::Close))
            }
        }
    }

    /// Ends a head with the headers that hyper would add, and buffers it with its body.
    #[inline]
    fn write(&self, head: &[u8], body: &[u8]) {
        let (mut length, date) = (itoa::Buffer::new(), self.connection.server.date());
        let length = length.format(body.len()).as_bytes();
        let date = date.as_bytes();
        self.socket.gather_all([
            head,
            b"content-length: ",
            length,
            b"\r\ndate: ",
            date,
            b"\r\n\r\n",
            body,
        ]);
    }

    fn return_socket(&mut self) {
        // What hyper serves may be a tail, which lasts for hours.
        self.response = None;
        if let State::Receiving(_, request) = std::mem::replace(&mut self.state, State::Idle) {
            self.lender.put_back(request.into_received());
            self.connection.link.head_begins();
        }
        self.lender.return_to_hyper();
    }
}
