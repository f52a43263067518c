//! Reads a request's body, within a limit on its size and a minimum rate, and converts every
//! accepted format to JSON.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::net::IpAddr;
use std::pin::pin;
use std::task::Poll;
use std::time::Duration;

use bytes::Bytes;
use hyper::HeaderMap;
use hyper::header::{CONTENT_ENCODING, CONTENT_TYPE, HeaderValue};
use model::error::{Code, Refusal};
use model::limits::{
    BODIES_BYTES_MAX, BODY_BYTES_MAX, BODY_BYTES_PER_SECOND, BODY_BYTES_SMALL, BODY_SECONDS,
};
use runtime::rt;
use serde_json::Value;

use crate::link::Link;
use crate::params::{self, Params};
use crate::problem::{Excerpt, Problem};
use crate::request_body::RequestBody;
use crate::{headers, multipart};

/// The most bytes that large bodies from one address may take of the memory for all bodies; the
/// rest is for other clients.
const CLIENT_BODIES_BYTES_MAX: usize = BODIES_BYTES_MAX / 4 * 3;
/// How many seconds a large body may make no progress while bodies use more than half of their
/// memory.
const BODY_STILL_SECONDS: u64 = 4;
/// Bytes of an announced body that are reserved for each byte that has arrived. A buffer that grows
/// is copied, but a client must not reserve memory by an announcement alone.
const RESERVED_PER_BYTE: usize = 7;

/// The most bytes of JSON that the form of an event may become: each line break in a text takes two
/// bytes.
pub const EVENT_FORM_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Form {
    /// JSON, also if there is no content type.
    Json,
    /// Pairs as in a query string.
    Urlencoded,
    /// `multipart/form-data` with this boundary.
    Multipart(String),
}

impl Form {
    /// The format that a `content-type` names.
    ///
    /// # Errors
    /// `UnsupportedMediaType`.
    #[inline]
    pub(crate) fn of(content_type: Option<&[u8]>) -> Result<Form, Problem> {
        match content_type {
            // A header without a value counts as absent. The usual value needs no parsing.
            None | Some(b"" | b"application/json") => Ok(Form::Json),
            Some(value) => parse_form(value),
        }
    }
}

/// Determines the format from the headers.
///
/// # Errors
/// `UnsupportedMediaType`.
pub fn form(headers: &HeaderMap) -> Result<Form, Problem> {
    Form::of(headers.get(CONTENT_TYPE).map(HeaderValue::as_bytes))
}

fn parse_form(content_type: &[u8]) -> Result<Form, Problem> {
    let value = headers::text(content_type).ok_or(Code::UnsupportedMediaType)?;
    let (kind, parameters) = value.split_once(';').unwrap_or((value, ""));
    let kind = kind.trim().to_ascii_lowercase();
    let unsupported =
        |cause: &dyn fmt::Display| Problem::because(Code::UnsupportedMediaType, cause);
    match kind.split_once('/') {
        Some(("application", "x-www-form-urlencoded")) => Ok(Form::Urlencoded),
        Some(("application", subtype)) if subtype == "json" || subtype.ends_with("+json") => {
            Ok(Form::Json)
        }
        Some(("multipart", "form-data")) => multipart::boundary(parameters)
            .map(Form::Multipart)
            .ok_or_else(|| unsupported(&"the content-type header names no boundary")),
        Some(_) | None => Err(unsupported(&format_args!("not `{}`", Excerpt(&kind)))),
    }
}

/// Checks that the body is not compressed.
///
/// # Errors
/// `UnsupportedMediaType` if it is.
pub fn is_plain(headers: &HeaderMap) -> Result<(), Problem> {
    let codings = headers.get_all(CONTENT_ENCODING).iter();
    let other = codings
        .flat_map(|value| value.to_str().unwrap_or("?").split(','))
        .map(str::trim)
        .find(|coding| !coding.is_empty() && !coding.eq_ignore_ascii_case("identity"));
    let Some(coding) = other else { return Ok(()) };
    let cause = format!("Bodies with content-encoding `{}` are not read here", Excerpt(coding));
    Err(Refusal { message: cause.into(), ..Code::UnsupportedMediaType.into() }.into())
}

/// The pairs of a body that is a form; `None` for JSON.
///
/// # Errors
/// `InvalidParameters` or `PayloadTooLarge`.
#[inline(always)]
pub fn pairs(form: &Form, body: &[u8]) -> Result<Option<Params>, Problem> {
    match form {
        Form::Json => Ok(None),
        // curl sends this content type by default, also with JSON. No urlencoded form begins with
        // one of these characters: they would be escaped.
        Form::Urlencoded
            if matches!(unmarked(body).trim_ascii_start(), [b'{' | b'[' | b'"', ..]) =>
        {
            Ok(None)
        }
        Form::Urlencoded => {
            let not_text = |_| Problem::because(Code::InvalidParameters, "it is not UTF-8");
            params::decode(std::str::from_utf8(body).map_err(not_text)?).map(Some)
        }
        Form::Multipart(boundary) => multipart::decode(body, boundary).map(Some),
    }
}

/// Memory that a core uses for request bodies while it reads them.
#[derive(Debug, Default)]
pub struct Bodies {
    bytes: Cell<usize>,
    /// Bytes of large bodies, by client address.
    by_client: RefCell<BTreeMap<Option<IpAddr>, usize>>,
}

/// The part of it that one body uses.
#[derive(Debug)]
pub struct Share<'a> {
    bodies: &'a Bodies,
    client: Option<IpAddr>,
    bytes: usize,
}

impl Bodies {
    /// The share of a body of which nothing was read yet.
    pub fn share(&self, client: Option<IpAddr>) -> Share<'_> {
        Share { bodies: self, client, bytes: 0 }
    }

    /// Whether there may soon be no memory for other bodies.
    fn are_many(&self) -> bool {
        BODIES_BYTES_MAX / 2 < self.bytes.get()
    }
}

impl Share<'_> {
    /// Reserves more memory. Small bodies always get it.
    ///
    /// # Errors
    /// `EventStoreBackpressure`, with the actual cause.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Refusal> {
        let (all, own) = (self.bodies.bytes.get() + bytes, self.bytes + bytes);
        if BODY_BYTES_SMALL < own {
            let mut by_client = self.bodies.by_client.borrow_mut();
            let held = by_client.get(&self.client).copied().unwrap_or(0);
            let held = held + if self.is_large() { bytes } else { own };
            let cause = if BODIES_BYTES_MAX < all {
                "The server receives as many large bodies as it has room for"
            } else if CLIENT_BODIES_BYTES_MAX < held {
                "The server receives as many large bodies from this address as it takes at once"
            } else {
                ""
            };
            if !cause.is_empty() {
                return Err(Refusal {
                    message: cause.into(),
                    ..Code::EventStoreBackpressure.into()
                });
            }
            by_client.insert(self.client, held);
        }
        self.bodies.bytes.set(all);
        self.bytes = own;
        Ok(())
    }

    /// Its bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Whether the body is large, so that its memory is limited.
    fn is_large(&self) -> bool {
        BODY_BYTES_SMALL < self.bytes
    }
}

impl Drop for Share<'_> {
    fn drop(&mut self) {
        self.bodies.bytes.set(self.bodies.bytes.get() - self.bytes);
        if self.is_large() {
            let mut by_client = self.bodies.by_client.borrow_mut();
            let held = by_client.get_mut(&self.client).expect("a large body is counted");
            *held -= self.bytes;
            if *held == 0 {
                by_client.remove(&self.client);
            }
        }
    }
}

/// Reads a body of at most `bytes_max` bytes.
///
/// # Errors
/// `PayloadTooLarge`, without reading the body if its announced length exceeds the limit, else as
/// soon as it does; `RequestTimeout`; `MalformedRequest` if the connection breaks or the chunked
/// encoding is invalid; `EventStoreBackpressure` if the bodies of this core use too much memory.
pub async fn read(
    mut body: RequestBody,
    link: &Link,
    bodies: &Bodies,
    bytes_max: usize,
) -> Result<Bytes, Problem> {
    let announced = usize::try_from(body.announced()).unwrap_or(usize::MAX);
    if bytes_max < announced {
        return Err(too_large(bytes_max));
    }
    let first = match poll_fn(|cx| Poll::Ready(body.poll_part(cx))).await {
        Poll::Ready(None) => return Ok(Bytes::new()),
        Poll::Ready(Some(part)) => part.map_err(unreadable)?,
        Poll::Pending => Bytes::new(),
    };
    // Most bodies are small and arrive with their head. They need no deadline and no share.
    if body.is_done() && first.len() <= BODY_BYTES_SMALL.min(bytes_max) {
        // hyper has woken the task to read a next part, and there is none. A lent body wakes the
        // task again when it is dropped, which must therefore come later.
        rt::take_own_wake();
        link.transferred(first.len() as u64);
        return Ok(first);
    }
    Box::pin(read_rest(first, body, announced, link, bodies, bytes_max)).await
}

async fn read_rest(
    mut part: Bytes,
    mut body: RequestBody,
    announced: usize,
    link: &Link,
    bodies: &Bodies,
    bytes_max: usize,
) -> Result<Bytes, Problem> {
    let begun = link.now();
    let mut share = bodies.share(link.client());
    let mut whole = Pieces::Nothing;
    loop {
        if bytes_max < share.bytes + part.len() {
            return Err(too_large(bytes_max));
        }
        link.transferred(part.len() as u64);
        share.grow(part.len())?;
        // The budget counts only received bytes, so the reservations end before they could fill it.
        let may_reserve = bodies.bytes.get() * (1 + RESERVED_PER_BYTE) <= BODIES_BYTES_MAX;
        whole = whole.add(part, announced.checked_sub(share.bytes).filter(|_| may_reserve));
        if body.is_done() {
            break;
        }
        let seconds = BODY_SECONDS + share.bytes as u64 / BODY_BYTES_PER_SECOND;
        let deadline = begun + Duration::from_secs(seconds);
        let mut next = pin!(poll_fn(|cx| body.poll_part(cx)));
        let frame = loop {
            // A large body that makes no progress is refused once others need its memory.
            let still = link.now() + Duration::from_secs(BODY_STILL_SECONDS);
            let due = if share.is_large() { still.min(deadline) } else { deadline };
            match link.until(due, next.as_mut()).await {
                Some(frame) => break frame,
                None if due < deadline && !bodies.are_many() => {}
                None => return Err(Code::RequestTimeout.into()),
            }
        };
        let Some(frame) = frame else { break };
        part = frame.map_err(unreadable)?;
    }
    Ok(whole.join())
}

/// The error for a body that is truncated or has a framing error.
pub fn unreadable(error: impl fmt::Display) -> Problem {
    Problem::because(Code::MalformedRequest, format_args!("its body: {error}"))
}

/// The error for a body that exceeds its limit.
pub fn too_large(bytes_max: usize) -> Problem {
    let cause = format_args!("its body may have {bytes_max} bytes");
    Problem::because(Code::PayloadTooLarge, cause)
}

/// A body as it arrives: mostly one piece, which is not copied.
enum Pieces {
    Nothing,
    One(Bytes),
    Many(Vec<u8>),
}

impl Pieces {
    /// `left` is the number of bytes that the client has announced after this piece.
    fn add(self, piece: Bytes, left: Option<usize>) -> Pieces {
        let (mut many, first) = match self {
            _ if piece.is_empty() => return self,
            Pieces::Nothing => return Pieces::One(piece),
            Pieces::One(first) => (Vec::new(), first),
            Pieces::Many(many) => (many, Bytes::new()),
        };

        let received = many.len() + first.len() + piece.len();
        if many.capacity() < received {
            let ahead = left.map_or(received, |left| left.min(received * RESERVED_PER_BYTE));
            many.reserve_exact(received + ahead - many.len());
        }
        many.extend_from_slice(&first);
        many.extend_from_slice(&piece);
        Pieces::Many(many)
    }

    fn join(self) -> Bytes {
        match self {
            Pieces::Nothing => Bytes::new(),
            Pieces::One(piece) => piece,
            Pieces::Many(many) => many.into(),
        }
    }
}

/// A body without a byte order mark.
#[inline]
pub fn unmarked(body: &[u8]) -> &[u8] {
    body.strip_prefix(b"\xef\xbb\xbf").unwrap_or(body)
}

/// Converts a form to JSON text of at most `bytes_max` bytes.
///
/// # Errors
/// `PayloadTooLarge`.
pub fn form_as_json(pairs: Params, bytes_max: usize) -> Result<Bytes, Problem> {
    let text = Value::from(pairs).to_string();
    if bytes_max < text.len() {
        let cause = format!("as JSON, its form has {} bytes and may have {bytes_max}", text.len());
        return Err(Problem::because(Code::PayloadTooLarge, cause));
    }
    Ok(text.into())
}
