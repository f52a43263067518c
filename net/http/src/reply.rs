//! Responses: JSON with the contract's headers, and bodies whose pieces are shared, not copied.

pub mod conditional;
mod held;

use std::collections::VecDeque;
use std::io;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use hyper::body::{Body as _, Frame, SizeHint};
use hyper::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS,
    CACHE_CONTROL, CONNECTION, CONTENT_SECURITY_POLICY, CONTENT_TYPE, HeaderMap, HeaderValue,
    RETRY_AFTER, WWW_AUTHENTICATE, X_CONTENT_TYPE_OPTIONS,
};
use hyper::http::response::Parts;
use hyper::{Response, StatusCode};
use model::limits::RESPONSE_BYTES_SMALL;

use crate::link::{Hold, Link};
use crate::problem::{self, Problem};

pub use held::HeldBody;

/// An HTTP response.
pub type Reply = Response<Body>;
/// The response of a handler, or why it refuses the request.
pub type Handled = Result<Reply, Problem>;

/// What the body of a successful response holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Content {
    /// Anything, users' bytes too.
    Any,
    /// Only the server's own bytes, which need no sandbox.
    Own,
    /// A [`receipt`], which has all of its headers.
    Receipt,
}

/// What a response holds.
#[derive(Debug)]
pub enum Body {
    /// One piece, until it is taken.
    Piece(Option<Bytes>),
    /// Pieces that are all there, and the sum of their lengths.
    Whole { pieces: VecDeque<Bytes>, bytes: u64 },
    /// The same for a large body, once it is [charged](charge).
    Held(Box<HeldBody>),
    /// Parts that are produced while they are sent.
    Streamed(Box<dyn StreamedBody>),
}

/// A body that is produced while it is sent.
pub trait StreamedBody {
    /// The next part of the body; `None` at its end.
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>>;

    /// Whether the last part was taken.
    fn is_done(&self) -> bool {
        false
    }

    /// Whether the response must break instead of ending, since its client would take it for whole.
    fn is_cut(&self) -> bool {
        false
    }
}

impl std::fmt::Debug for dyn StreamedBody {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StreamedBody")
    }
}

impl Body {
    /// Its length; 0 if it is streamed.
    pub fn known_bytes(&self) -> u64 {
        self.size_hint().lower()
    }

    /// The pieces of a body that is not streamed, and the hold of a large one.
    pub(crate) fn into_pieces(self) -> (VecDeque<Bytes>, Option<Hold>) {
        match self {
            Body::Piece(piece) => (piece.into_iter().collect(), None),
            Body::Whole { pieces, .. } => (pieces, None),
            Body::Held(body) => (body.pieces, Some(body.hold)),
            Body::Streamed(_) => unreachable!("it has no length"),
        }
    }
}

impl Default for Body {
    fn default() -> Body {
        Body::Piece(None)
    }
}

impl From<VecDeque<Bytes>> for Body {
    fn from(pieces: VecDeque<Bytes>) -> Body {
        let bytes = pieces.iter().map(|piece| piece.len() as u64).sum();
        Body::Whole { pieces, bytes }
    }
}

impl From<Bytes> for Body {
    fn from(piece: Bytes) -> Body {
        Body::Piece(Some(piece))
    }
}

impl hyper::body::Body for Body {
    type Data = Bytes;
    type Error = io::Error;

    #[inline]
    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let part = match &mut *self {
            Body::Piece(piece) => Poll::Ready(piece.take()),
            Body::Whole { pieces, bytes } => {
                let piece = pieces.pop_front();
                *bytes -= piece.as_ref().map_or(0, |piece| piece.len() as u64);
                Poll::Ready(piece)
            }
            Body::Held(body) => Poll::Ready(body.take_piece()),
            Body::Streamed(body) => match body.poll_next(cx) {
                Poll::Ready(None) if body.is_cut() => {
                    return Poll::Ready(Some(Err(io::ErrorKind::OutOfMemory.into())));
                }
                part => part.map(|part| part.map(Bytes::from)),
            },
        };
        part.map(|part| part.map(|part| Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        match self {
            Body::Piece(piece) => piece.is_none(),
            Body::Whole { pieces, .. } => pieces.is_empty(),
            Body::Held(body) => body.pieces.is_empty(),
            Body::Streamed(body) => body.is_done(),
        }
    }

    fn size_hint(&self) -> SizeHint {
        match self {
            Body::Piece(piece) => SizeHint::with_exact(piece.as_ref().map_or(0, Bytes::len) as u64),
            Body::Whole { bytes, .. } => SizeHint::with_exact(*bytes),
            Body::Held(body) => SizeHint::with_exact(body.bytes),
            Body::Streamed(_) => SizeHint::new(),
        }
    }
}

/// Charges a large response to its core's budget until it is sent, unless that was done.
///
/// # Errors
/// `EventStoreBackpressure`, only for a read.
#[inline]
pub fn charge(reply: &mut Reply, link: &Rc<Link>) -> Result<(), Problem> {
    let body = reply.body_mut();
    let bytes = body.known_bytes();
    if bytes > RESPONSE_BYTES_SMALL as u64 && !matches!(body, Body::Held(_)) {
        let mut hold = Hold::new(link);
        hold.try_add(bytes)?;
        let (pieces, _) = std::mem::take(body).into_pieces();
        *body = Body::Held(Box::new(HeldBody { pieces, bytes, hold }));
    }
    Ok(())
}

/// JSON with a status.
pub fn json(status: StatusCode, body: impl Into<Body>) -> Reply {
    const JSON: HeaderValue = HeaderValue::from_static("application/json; charset=utf-8");
    typed(status, JSON, body)
}

/// The complete response to an append. Copying its headers costs less than inserting them.
#[inline]
pub fn receipt(body: Bytes) -> Reply {
    static HEAD: LazyLock<Parts> = LazyLock::new(|| {
        let mut reply = json(StatusCode::CREATED, Body::default());
        complete(&mut reply);
        reply.into_parts().0
    });
    Response::from_parts(HEAD.clone(), body.into())
}

/// A status without a body.
pub fn empty(status: StatusCode) -> Reply {
    let mut reply = Reply::default();
    *reply.status_mut() = status;
    reply
}

/// Nothing, and nothing will follow.
pub fn nothing() -> Reply {
    empty(StatusCode::NO_CONTENT)
}

/// Text with a status.
pub fn text(status: StatusCode, body: impl Into<Body>) -> Reply {
    const TEXT: HeaderValue = HeaderValue::from_static("text/plain; version=0.0.4; charset=utf-8");
    typed(status, TEXT, body)
}

/// A page for people.
pub fn html(status: StatusCode, body: impl Into<Body>) -> Reply {
    typed(status, HeaderValue::from_static("text/html; charset=utf-8"), body)
}

/// A script for browsers.
pub fn script(body: impl Into<Body>) -> Reply {
    typed(StatusCode::OK, HeaderValue::from_static("text/javascript; charset=utf-8"), body)
}

/// A style sheet.
pub fn style(body: impl Into<Body>) -> Reply {
    typed(StatusCode::OK, HeaderValue::from_static("text/css; charset=utf-8"), body)
}

pub(crate) fn typed(status: StatusCode, content_type: HeaderValue, body: impl Into<Body>) -> Reply {
    /// With the common headers, most responses exceed the map's first size.
    const HEADERS: usize = 12;
    let mut reply = Response::new(body.into());
    *reply.status_mut() = status;
    *reply.headers_mut() = HeaderMap::with_capacity(HEADERS);
    reply.headers_mut().insert(CONTENT_TYPE, content_type);
    reply
}

/// What a client is told of a problem.
pub fn problem(problem: &Problem) -> Reply {
    let (code, body) = (problem.code(), problem::json(&problem.refusal()));
    let mut reply = json(status(code.status()), Bytes::from(body));
    if let Some(seconds) = code.retry_after_seconds() {
        reply.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    if code.status() == 401 {
        let wanted = match problem {
            Problem::Unauthorized(challenge) => challenge.header(),
            Problem::Refused(_) => "Bearer",
        };
        reply.headers_mut().insert(WWW_AUTHENTICATE, HeaderValue::from_static(wanted));
    }
    if problem.ends_connection() {
        end_connection(&mut reply);
    }
    reply
}

/// Answers the question a browser asks before a request of another origin.
pub fn preflight(request: &HeaderMap) -> Reply {
    const METHODS: HeaderValue = HeaderValue::from_static("GET,POST,PUT,PATCH,DELETE,OPTIONS");
    // Browsers that keep an answer for less time do so whatever this says.
    const DAY: HeaderValue = HeaderValue::from_static("86400");
    let mut reply = empty(StatusCode::NO_CONTENT);
    reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_METHODS, METHODS);
    reply.headers_mut().insert(ACCESS_CONTROL_MAX_AGE, DAY);
    if let Some(asked) = request.get(ACCESS_CONTROL_REQUEST_HEADERS) {
        reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_HEADERS, asked.clone());
    }
    reply
}

/// Adds what every response says: scripts of any origin may read it, and no cache may keep it.
pub fn complete(reply: &mut Reply) {
    const ANY: HeaderValue = HeaderValue::from_static("*");
    const NO_STORE: HeaderValue = HeaderValue::from_static("no-store");
    reply.headers_mut().entry(CACHE_CONTROL).or_insert(NO_STORE);
    reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, ANY);
    reply.headers_mut().insert(ACCESS_CONTROL_EXPOSE_HEADERS, ANY);
}

/// Keeps browsers from running a response as a page of this origin, where it could read tokens. The
/// server's own pages keep their policies.
pub fn sandbox(reply: &mut Reply) {
    const SANDBOX: HeaderValue = HeaderValue::from_static("sandbox; default-src 'none'");
    const NOSNIFF: HeaderValue = HeaderValue::from_static("nosniff");
    reply.headers_mut().entry(CONTENT_SECURITY_POLICY).or_insert(SANDBOX);
    reply.headers_mut().insert(X_CONTENT_TYPE_OPTIONS, NOSNIFF);
}

/// The last response of a connection, as HTTP/1.1.
pub fn last(mut reply: Reply, with_body: bool) -> Vec<u8> {
    complete(&mut reply);
    end_connection(&mut reply);
    let (parts, body) = reply.into_parts();
    let content = content(body);
    let mut bytes = begin_head(&parts);
    bytes.extend_from_slice(format!("content-length: {}\r\n\r\n", content.len()).as_bytes());
    if with_body {
        bytes.extend_from_slice(&content);
    }
    bytes
}

/// The status line and the headers as HTTP/1.1. Further headers may follow.
pub(crate) fn begin_head(parts: &Parts) -> Vec<u8> {
    let mut bytes = format!("HTTP/1.1 {}\r\n", parts.status).into_bytes();
    for (name, value) in &parts.headers {
        for part in [name.as_str().as_bytes(), b": ", value.as_bytes(), b"\r\n"] {
            bytes.extend_from_slice(part);
        }
    }
    bytes
}

/// A body of which every piece is there: nothing of it is waited for.
pub(crate) fn content(mut body: Body) -> Vec<u8> {
    let mut content = Vec::new();
    let mut context = Context::from_waker(Waker::noop());
    while let Poll::Ready(Some(Ok(frame))) = Pin::new(&mut body).poll_frame(&mut context) {
        content.extend_from_slice(frame.data_ref().map_or(&[], |data| &data[..]));
    }
    content
}

/// Makes a response the last of its connection. One that changes the protocol is that anyway.
pub fn end_connection(reply: &mut Reply) {
    if reply.status() != StatusCode::SWITCHING_PROTOCOLS {
        reply.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
}

/// A status of one of our tables.
pub fn status(number: u16) -> StatusCode {
    StatusCode::from_u16(number).expect("the tables hold statuses of three digits")
}
