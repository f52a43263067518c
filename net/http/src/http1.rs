//! HTTP/1.1 for one connection. hyper implements the protocol. This module drives it, applies the
//! connection's deadlines, and passes it over while a body or the [`direct`] path has the socket
//! ([`crate::lending`]).
//!
//! hyper accepts chunked encoding together with a length, repeated equal lengths, and bare line
//! feeds. RFC 9112 allows a refusal, but each such request has an unambiguous end.

mod direct;
mod probe;

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, ready};

use hyper::Version;
use hyper::body::{Body as _, Incoming};
use hyper::server::conn::http1::Builder;
use hyper::service::service_fn;
use model::limits::{HEAD_BYTES_MAX, HEADERS_MAX};

use crate::connection::{Connection, Ended, Handler};
use crate::http1::direct::{Direct, Exit};
use crate::http1::probe::Probe;
use crate::lending::Lender;
use crate::link::{Link, Overdue};
use crate::reply::{Body, Reply};
use crate::request_body::RequestBody;
use crate::socket::Socket;

/// Polls of hyper for an upload in one turn of its task. Each takes less than a microsecond.
const UPLOAD_POLLS_MAX: usize = 256;

/// The handler of the present request. hyper polls it, unless an upload has the socket.
struct Responder<F> {
    /// The requests of a connection reuse this allocation.
    handler: RefCell<Option<Pin<Box<F>>>>,
    /// The response to a lent upload or an unread body, until hyper takes it.
    reply: Cell<Option<Box<Reply>>>,
}

/// Serves HTTP until the client disconnects, the server stops, or the connection becomes a
/// WebSocket.
pub(crate) async fn serve(
    handler: &Rc<impl Handler>,
    connection: &Rc<Connection>,
    socket: &Socket,
) -> Ended {
    let (lender, transport) = Lender::new(socket, &connection.link);
    let responder = Responder { handler: RefCell::new(None), reply: Cell::new(None) };
    let (lender, responder) = (&lender, &responder);
    // A read ends with its client. A change goes on.
    let (is_reading, mut probe) = (&Cell::new(false), Probe::default());
    let is_held = &Cell::new(false);
    let service = service_fn(|request: hyper::Request<Incoming>| {
        if request.method().is_safe() && request.body().is_end_stream() {
            is_reading.set(true);
            connection.link.long_poll_begins();
        } else {
            abandon_if_stale(&connection.link, socket);
        }
        let takes_chunks = request.version() == Version::HTTP_11;
        let request = Box::new(request.map(|body| RequestBody::of_http1(body, lender)));
        responder.begin(handler.respond(connection, request));
        poll_fn(move |cx| {
            let mut reply = ready!(responder.poll(cx));
            if lender.take_abandoned() {
                // In its next poll, hyper skips the body if the rest has arrived, or else decides
                // to close. Only a response after that decision says `connection: close`.
                responder.reply.set(Some(Box::new(reply)));
                is_held.set(true);
                cx.waker().wake_by_ref();
                return Poll::Pending;
            }
            if is_held.take() {
                // The rest of a body does not start the deadline of a head.
                connection.link.is_idle_since(connection.link.now());
            }
            is_reading.set(false);
            lender.on_response();
            if let Body::Streamed(body) = reply.body_mut() {
                // A tail lasts for hours, and does not keep the room that its handler needed.
                responder.handler.take();
                if takes_chunks {
                    lender.offer(body);
                }
            }
            Poll::Ready(Ok::<_, Infallible>(reply))
        })
    });
    // The limit on the number of headers is hyper's own, which it checks without filling a table
    // for each request.
    const _: () = assert!(HEADERS_MAX == 100);
    let mut protocol = Builder::new()
        .max_buf_size(HEAD_BYTES_MAX)
        // A client that has closed its sending half still waits for its response.
        .half_close(true)
        .header_read_timeout(None)
        .serve_connection(transport, service);
    let respond = |route, request| handler.respond_directly(connection, route, request);
    let mut direct = Direct::new(&**handler, respond, connection, socket, lender);
    let (link, mut told, mut is_done, mut is_unused) = (&connection.link, false, false, false);
    let may_leave =
        || connection.must_end() && (link.is_used() || connection.server.ends_unused.get());
    let ended = poll_fn(|cx| {
        link.watch(cx.waker());
        if link.take_poke()
            && let Some(late @ (Overdue::Idle | Overdue::Head | Overdue::Write)) = link.overdue()
        {
            return Poll::Ready(Err(connection.timed_out(late)));
        }
        let mut polls = 0;
        direct.begin_turn();
        loop {
            let needs_hyper = if is_done {
                false
            } else if lender.is_direct() {
                let exit = direct.poll(cx);
                is_done = exit == Poll::Ready(Exit::Close);
                exit == Poll::Ready(Exit::ToHyper)
            } else if lender.is_uploading() {
                responder.poll_alone(cx).is_ready()
            } else {
                lender.poll_events(cx).is_ready()
            };
            if needs_hyper {
                if let Poll::Ready(outcome) = protocol.poll_without_shutdown(cx) {
                    is_done = true;
                    if let Err(error) = outcome {
                        // hyper's own response to a request that is not HTTP must still be flushed.
                        tracing::debug!(%error, "a connection broke");
                    }
                }
                // Only a read of the direct path makes the client's next bytes wake this task.
                if lender.is_direct() {
                    continue;
                }
                // hyper hands over one part in each poll, and wakes this task for the next one.
                polls += 1;
                if (link.is_upload() || is_held.get())
                    && polls < UPLOAD_POLLS_MAX
                    && runtime::rt::take_own_wake()
                {
                    continue;
                }
            }
            let server = &connection.server;
            let outbox = if link.is_tail() { &server.tail_outbox } else { &server.outbox };
            if !is_done && !connection.must_end() && outbox.takes(socket, cx.waker()) {
                return Poll::Pending;
            }
            match socket.poll_flush_gathered(cx) {
                Poll::Ready(Err(_)) => return Poll::Ready(Err(Ended::Broken)),
                Poll::Ready(Ok(())) if is_done => return Poll::Ready(Ok(())),
                Poll::Ready(Ok(())) if socket.take_full() => {}
                Poll::Ready(Ok(()))
                    if is_reading.get() && link.has_finished() && probe.advance(socket, cx) => {}
                // A response that was written in this turn carried `connection: close` and ended
                // the protocol. So a connection that is idle here was idle before this turn. The
                // direct path finishes its request, or returns the socket to hyper.
                Poll::Ready(Ok(())) | Poll::Pending
                    if !told && may_leave() && !lender.is_direct() =>
                {
                    told = true;
                    is_unused = link.is_idle();
                    Pin::new(&mut protocol).graceful_shutdown();
                }
                Poll::Ready(Ok(())) | Poll::Pending => return Poll::Pending,
            }
        }
    })
    .await;
    match ended {
        Ok(()) if is_unused => Ended::Unused,
        Ok(()) => {
            Ended::Done([protocol.into_parts().read_buf, lender.take_unread()].concat().into())
        }
        Err(ended) => ended,
    }
}

/// Marks a change as [abandoned](Link::is_abandoned) if its client left during a pause of the core.
#[inline]
fn abandon_if_stale(link: &Link, socket: &Socket) {
    if link.follows_pause(runtime::rt::poll_began()) && socket.has_hung_up() {
        link.abandon();
    }
}

impl<F: Future<Output = Reply>> Responder<F> {
    #[inline]
    fn begin(&self, handler: F) {
        match &mut *self.handler.borrow_mut() {
            Some(last) => last.set(handler),
            none => *none = Some(Box::pin(handler)),
        }
    }

    /// Polls the handler without hyper. Ready once the response waits for hyper.
    fn poll_alone(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.poll(cx).map(|reply| self.reply.set(Some(Box::new(reply))))
    }

    #[inline]
    fn poll(&self, cx: &mut Context<'_>) -> Poll<Reply> {
        if let Some(reply) = self.reply.take() {
            return Poll::Ready(*reply);
        }
        self.handler.borrow_mut().as_mut().expect("a request has begun").as_mut().poll(cx)
    }
}
