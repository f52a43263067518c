//! One stream of HTTP/2: a request and its answer.

use std::cell::Cell;
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Bytes, BytesMut};
use h2::server::SendResponse;
use h2::{Reason, SendStream};
use hyper::body::Body as _;
use hyper::header::{CONNECTION, CONTENT_LENGTH, COOKIE, DATE, EXPECT, HOST, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use model::limits::HEADERS_MAX;

use crate::connection::{Connection, CountedConnection, Handler};
use crate::http2::batch::{Batch, Member};
use crate::http2::{HEADER_OVERHEAD_BYTES, MEASURED_HEAD_BYTES_MAX, Resets};
use crate::inbox::Inbox;
use crate::link::{Link, Overdue};
use crate::reply::{self, Body, Reply};
use crate::request_body::RequestBody;
use crate::server::Server;
use crate::sse;

/// The most bytes of a body in one frame: one TLS record. Small pieces are gathered, since clients
/// take many small frames for an attack.
const FRAME_BYTES: usize = 16 * 1024;

/// A stream that counts as one of its connection until it is dropped.
struct CountedStream(Rc<Cell<u32>>);

impl CountedStream {
    fn new(open: &Rc<Cell<u32>>) -> CountedStream {
        open.set(open.get() + 1);
        CountedStream(Rc::clone(open))
    }
}

impl Drop for CountedStream {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// Starts the task of a new stream, or refuses its request if the node has too many. `open` counts
/// the connection's streams. The first one is always served: otherwise a node full of connections
/// would answer none of them.
pub(super) fn begin(
    handler: &Rc<impl Handler>,
    connection: &Rc<Connection>,
    (resets, open, batch): (&Rc<Resets>, &Rc<Cell<u32>>, &Rc<Batch>),
    request: Request<Inbox>,
    respond: SendResponse<Bytes>,
) {
    let Connection { server, link, listener, memory, .. } = &**connection;
    let is_head = request.method() == Method::HEAD;
    if is_head_too_large(&request) {
        let mut reply = Reply::default();
        *reply.status_mut() = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        return refuse(reply, is_head, respond);
    }
    if 0 < open.get() && !server.make_room(*listener) {
        server.count_refusal(*listener);
        let problem = Server::full(*listener).into();
        let wants_events = request.method() == Method::GET && sse::is_wanted(request.headers());
        let mut reply =
            if wants_events { sse::problem(&problem) } else { reply::problem(&problem) };
        reply::complete(&mut reply);
        return refuse(reply, is_head, respond);
    }
    let (counted, own) = CountedConnection::take(server, *listener);
    let counted = (counted, CountedStream::new(open));
    own.set_carrier(link);
    let connection = Connection {
        server: Rc::clone(server),
        link: own,
        carrier: Some(Rc::clone(link)),
        listener: *listener,
        memory: Rc::clone(memory),
        upgrade: Default::default(),
    };
    runtime::rt::spawn_local(serve(
        Rc::clone(handler),
        connection,
        counted,
        (Rc::clone(resets), Rc::clone(batch)),
        request,
        respond,
    ));
}

/// Browsers send each cookie as a field of its own (RFC 9113, 8.2.3). All count as the one header
/// that they are in HTTP/1.1.
fn is_head_too_large(request: &Request<Inbox>) -> bool {
    let (headers, uri) = (request.headers(), request.uri());
    let cookies = headers.get_all(COOKIE).iter().count();
    let fields = headers.iter().map(|(name, value)| match *name == COOKIE {
        true => value.len() + "; ".len(),
        false => name.as_str().len() + value.len() + HEADER_OVERHEAD_BYTES,
    });
    let target = uri.path_and_query().map_or(0, |target| target.as_str().len());
    let host = uri.authority().map_or(0, |host| host.as_str().len());
    HEADERS_MAX < headers.len() - cookies.saturating_sub(1)
        || MEASURED_HEAD_BYTES_MAX < target + host + fields.sum::<usize>()
}

/// Sends a short answer whose request is not looked at.
fn refuse(reply: Reply, is_head: bool, mut respond: SendResponse<Bytes>) {
    let (head, body) = reply.into_parts();
    let content = if is_head { Vec::new() } else { reply::content(body) };
    let response = Response::from_parts(head, ());
    // A client that is gone needs no answer.
    if let Ok(mut out) = respond.send_response(response, content.is_empty())
        && !content.is_empty()
    {
        let _ = out.send_data(content.into(), true);
    }
}

/// Answers a request, unless the client resets its stream first.
async fn serve(
    handler: Rc<impl Handler>,
    connection: Connection,
    _counted: (CountedConnection, CountedStream),
    (resets, batch): (Rc<Resets>, Rc<Batch>),
    request: Request<Inbox>,
    mut respond: SendResponse<Bytes>,
) {
    let (server, link) = (&connection.server, &connection.link);
    let (is_head, is_safe) = (request.method() == Method::HEAD, request.method().is_safe());
    let waits = |expected: &HeaderValue| expected.as_bytes().eq_ignore_ascii_case(b"100-continue");
    if request.headers().get(EXPECT).is_some_and(waits) && !request.body().is_done() {
        let mut go_on = Response::new(());
        *go_on.status_mut() = StatusCode::CONTINUE;
        let _ = respond.send_informational(go_on);
    }
    // Boxed, so that a stream of events does not keep the room that its handler needed.
    let mut answer = Box::pin(handler.respond(&connection, Box::new(like_http1(request))));
    let mut is_reset = false;
    let reply = poll_fn(|cx| {
        link.watch(cx.waker());
        link.take_poke();
        if !is_reset && respond.poll_reset(cx).is_ready() {
            is_reset = true;
            resets.add();
            if link.follows_pause(runtime::rt::poll_began()) {
                link.abandon();
            }
        }
        // A change that has begun goes on without its client, as it does over HTTP/1.1.
        if is_reset && is_safe {
            return Poll::Ready(None);
        }
        answer.as_mut().poll(cx).map(Some)
    });
    let reply = reply.await;
    drop(answer);
    if let Some(reply) = reply.filter(|_| !is_reset) {
        send(server, link, &batch, reply, is_head, respond).await;
    }
}

/// The request as a client would send it over HTTP/1.1: handlers and tokens look at the header
/// `host`.
fn like_http1(request: Request<Inbox>) -> Request<RequestBody> {
    let (mut head, body) = request.into_parts();
    let authority = head.uri.authority().map(|authority| authority.as_str());
    if let Some(host) = authority.and_then(|authority| HeaderValue::from_str(authority).ok()) {
        if head.headers.get_all(HOST).iter().all(|named| *named == host) {
            head.headers.insert(HOST, host);
        } else {
            // Two different hosts, which is refused.
            head.headers.append(HOST, host);
        }
    }
    let body = RequestBody::of_stream(body, &head.headers);
    Request::from_parts(head, body)
}

/// Sends an answer to its end, unless the client goes or stops reading.
async fn send(
    server: &Server,
    link: &Link,
    batch: &Rc<Batch>,
    reply: Reply,
    is_head: bool,
    mut respond: SendResponse<Bytes>,
) {
    let (mut head, body) = reply.into_parts();
    // The protocol has no such header. What it says is about HTTP/1.1: here a stream ends alone.
    head.headers.remove(CONNECTION);
    head.headers.insert(DATE, server.date());
    if let Some(length) = body.size_hint().exact()
        && !matches!(head.status, StatusCode::NO_CONTENT | StatusCode::NOT_MODIFIED)
    {
        head.headers.insert(CONTENT_LENGTH, length.into());
    }
    let is_whole = is_head || body.is_end_stream();
    let Ok(stream) = respond.send_response(Response::from_parts(head, ()), is_whole) else {
        return;
    };
    batch.send_response();
    if is_whole {
        return;
    }
    let (piece, frame) = Default::default();
    let mut outgoing =
        Outgoing { stream, body, piece, frame, is_complete: false, batch, member: None };
    poll_fn(|cx| {
        link.watch(cx.waker());
        if let Some(member) = &mut outgoing.member {
            member.close();
        }
        if link.take_poke() && link.overdue() == Some(Overdue::Write) {
            server.meters.timed_out(Overdue::Write);
            outgoing.stream.send_reset(Reason::CANCEL);
            return Poll::Ready(());
        }
        // `h2` has one waker for resets and capacity. It is withdrawn during the sends, each of
        // which would cause another poll of this task.
        if outgoing.stream.poll_reset(&mut Context::from_waker(Waker::noop())).is_ready()
            || outgoing.poll_send(cx, link).is_ready()
        {
            return Poll::Ready(());
        }
        outgoing.stream.poll_reset(cx).map(drop)
    })
    .await;
}

/// A body on its way to the client.
struct Outgoing<'a> {
    stream: SendStream<Bytes>,
    body: Body,
    /// The rest of the piece that the body gave last.
    piece: Bytes,
    /// What is sent next.
    frame: Bytes,
    /// Whether the body has given its last piece.
    is_complete: bool,
    batch: &'a Rc<Batch>,
    /// Set once the body has turned out to be a tail.
    member: Option<Member>,
}

impl Outgoing<'_> {
    /// Sends what the body has as far as the client has room for it. Ready at the end of the body
    /// or the stream.
    fn poll_send(&mut self, cx: &mut Context<'_>, link: &Link) -> Poll<()> {
        loop {
            let is_drained = self.poll_fill(cx).is_pending();
            let mut room = 0;
            if !self.frame.is_empty() {
                self.stream.reserve_capacity(self.frame.len());
                room = self.stream.capacity();
                while room == 0 {
                    match self.stream.poll_capacity(cx) {
                        Poll::Ready(Some(Ok(_))) => room = self.stream.capacity(),
                        Poll::Ready(Some(Err(_)) | None) => return Poll::Ready(()),
                        Poll::Pending => {
                            link.is_blocked();
                            return Poll::Pending;
                        }
                    }
                }
            } else if is_drained {
                return Poll::Pending;
            }
            let frame = self.frame.split_to(self.frame.len().min(room));
            link.has_written(frame.len() as u64);
            if self.frame.is_empty() {
                link.is_flushed();
            }
            let is_last = self.is_complete && self.frame.is_empty();
            let bytes = frame.len();
            let queue = || self.stream.send_data(frame, is_last);
            // The link counts as a tail only until its body has ended.
            let queued = if link.is_tail() || self.member.is_some() {
                self.member.get_or_insert_with(|| self.batch.join()).add(cx, bytes, queue)
            } else {
                self.batch.send_response();
                queue()
            };
            if queued.is_err() || is_last {
                return Poll::Ready(());
            }
            if is_drained && self.frame.is_empty() {
                return Poll::Pending;
            }
        }
    }

    /// Gathers what the body has by now. Ready once the frame is full or the body is complete.
    fn poll_fill(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        while !self.is_complete && self.frame.len() < FRAME_BYTES {
            if self.piece.is_empty() {
                match ready!(Pin::new(&mut self.body).poll_frame(cx)) {
                    None => self.is_complete = true,
                    Some(Ok(next)) => self.piece = next.into_data().unwrap_or_default(),
                    Some(Err(_)) => {
                        // The next send fails, which ends the stream's task.
                        self.stream.send_reset(Reason::CANCEL);
                        self.is_complete = true;
                    }
                }
            }
            let room = FRAME_BYTES - self.frame.len();
            let more = self.piece.split_to(room.min(self.piece.len()));
            if self.frame.is_empty() {
                self.frame = more;
            } else {
                let mut joined = BytesMut::from(std::mem::take(&mut self.frame));
                joined.extend_from_slice(&more);
                self.frame = joined.freeze();
            }
            self.is_complete |= self.piece.is_empty() && self.body.is_end_stream();
        }
        Poll::Ready(())
    }
}
