//! Server-sent events: which requests want them, their framing, and the response that carries them.

use std::rc::Rc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use hyper::StatusCode;
use hyper::header::{ACCEPT, CACHE_CONTROL, HeaderMap, HeaderName, HeaderValue, UPGRADE};
use model::error::Code;
use model::limits::{RESPONSE_BYTES_SMALL, TAIL_WRITE_SECONDS};

use crate::headers::{media_ranges, offers_websocket};
use crate::link::{Hold, Link};
use crate::params::Params;
use crate::problem::Problem;
use crate::reply::{self, Body, Reply, StreamedBody};

/// Tells browsers to reconnect after a second. Their default is three or more.
const RETRY: &[u8] = b"retry: 1000\n";
const DATA: &[u8] = b"data: ";
/// A large event is copied for its connection in pieces of this size.
const PIECE_BYTES: usize = RESPONSE_BYTES_SMALL / 2;

/// Whether a client asks for events in this form.
pub fn is_wanted(headers: &HeaderMap) -> bool {
    !offers_websocket(headers)
        && media_ranges(headers).any(|range| range.eq_ignore_ascii_case(b"text/event-stream"))
}

/// The same by the head of a request that no HTTP library has read.
pub fn is_wanted_by(head: &[u8]) -> bool {
    let header = |line: &[u8]| {
        let colon = line.iter().position(|byte| *byte == b':')?;
        let name = HeaderName::from_bytes(&line[..colon]).ok()?;
        // A map panics when it cannot grow, and a head has room for enough names.
        if name != ACCEPT && name != UPGRADE {
            return None;
        }
        Some((name, HeaderValue::from_bytes(line[colon + 1..].trim_ascii()).ok()?))
    };
    head.starts_with(b"GET ")
        && is_wanted(&head.split(|byte| *byte == b'\n').filter_map(header).collect())
}

/// The last `id` that a reconnecting client has received. Polyfills of `EventSource` send it in the
/// query, since a header of their own would need a preflight request.
///
/// # Errors
/// `InvalidCursor`.
pub fn last_event_id(headers: &HeaderMap, query: &Params) -> Result<Option<String>, Code> {
    let header = headers.get("last-event-id").filter(|id| !id.is_empty());
    let id = match (header, query.get("lastEventId")) {
        (Some(id), _) => id.to_str().ok(),
        (None, Some(id)) => id.as_str(),
        (None, None) => return Ok(None),
    };
    Ok(Some(id.ok_or(Code::InvalidCursor)?.to_owned()).filter(|id| !id.is_empty()))
}

/// The response whose body is a stream of events. Its connection counts as a tail until it ends.
pub fn response(link: &Rc<Link>, events: impl StreamedBody + 'static) -> Reply {
    let tail = TailBody { link: Rc::clone(link), events, has_begun: false, large_part: None };
    with_headers(Body::Streamed(Box::new(tail)))
}

/// The refusal for a client that wants events. A temporary one is a stream that ends at once:
/// `EventSource` reconnects after the end of a stream, but gives up at any status other than 200.
pub fn problem(problem: &Problem) -> Reply {
    match problem {
        Problem::Refused(refusal) if refusal.code.retry_after_seconds().is_some() => {
            let why = refusal.message.replace(['\r', '\n'], " ");
            let comment = format!(": {}: {why}\n", refusal.code.name());
            with_headers(Bytes::from([comment.as_bytes(), RETRY, b"\n"].concat()).into())
        }
        _ => reply::problem(problem),
    }
}

/// A stream of events, which no proxy may hold back.
fn with_headers(events: Body) -> Reply {
    const EVENTS: HeaderValue = HeaderValue::from_static("text/event-stream; charset=utf-8");
    let mut reply = reply::typed(StatusCode::OK, EVENTS, events);
    let headers = reply.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store, no-cache, no-transform"));
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    reply
}

struct TailBody<S> {
    link: Rc<Link>,
    events: S,
    has_begun: bool,
    /// The rest of a part that is charged. The transport gets copies, which cannot outlive that.
    large_part: Option<Box<(Bytes, Hold)>>,
}

impl<S: StreamedBody> StreamedBody for TailBody<S> {
    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<Option<Vec<u8>>> {
        if !std::mem::replace(&mut self.has_begun, true) {
            self.link.tail_begins(TAIL_WRITE_SECONDS);
        }
        if self.large_part.is_some() {
            return Poll::Ready(self.take_piece());
        }
        let mut part = ready!(self.events.poll_next(cx));
        if let Some(large) = part.take_if(|part| part.len() > RESPONSE_BYTES_SMALL) {
            // Without memory the stream ends, and its client resumes before this part.
            let mut hold = Hold::new(&self.link);
            if hold.try_add(large.len() as u64).is_ok() {
                self.large_part = Some(Box::new((large.into(), hold)));
            }
            part = self.take_piece();
        }
        if part.is_none() {
            self.link.request_ends();
        }
        Poll::Ready(part)
    }

    fn is_cut(&self) -> bool {
        self.events.is_cut()
    }
}

impl<S> TailBody<S> {
    fn take_piece(&mut self) -> Option<Vec<u8>> {
        let (rest, _) = &mut **self.large_part.as_mut()?;
        let piece = rest.split_to(rest.len().min(PIECE_BYTES)).to_vec();
        if rest.is_empty() {
            self.large_part = None;
        }
        Some(piece)
    }
}

/// An event whose data is much JSON. Its readers share the bytes, and each copies only a piece.
#[derive(Debug)]
pub struct LargeEvent {
    id: u64,
    rest: Bytes,
}

impl LargeEvent {
    pub fn begin(out: &mut Vec<u8>, id: u64, json: Bytes) -> LargeEvent {
        out.extend_from_slice(DATA);
        LargeEvent { id, rest: json }
    }

    /// Writes the next piece, and returns how many bytes of the JSON it has.
    pub fn write_piece(&mut self, out: &mut Vec<u8>) -> usize {
        let piece = self.rest.split_to(self.rest.len().min(PIECE_BYTES));
        one_line(out, &piece);
        if self.is_done() {
            out.push(b'\n');
            end_event(out, Some(self.id));
        }
        piece.len()
    }

    pub fn is_done(&self) -> bool {
        self.rest.is_empty()
    }
}

/// Writes the beginning of a stream. A client that reconnects sends the last `id` back.
pub fn beginning(out: &mut Vec<u8>, id: Option<u64>) {
    out.extend_from_slice(RETRY);
    end_event(out, id);
}

/// Writes a comment, which clients ignore.
pub fn comment(out: &mut Vec<u8>, id: Option<u64>, text: &str) {
    field(out, b": ", text);
    end_event(out, id);
}

/// Writes an event whose data is JSON, on one line.
#[inline]
pub fn json(out: &mut Vec<u8>, name: Option<&str>, id: Option<u64>, json: &[u8]) {
    /// The names of the fields, and an id.
    const AROUND_BYTES: usize = 48;
    out.reserve(json.len() + AROUND_BYTES);
    if let Some(name) = name {
        field(out, b"event: ", name);
    }
    out.extend_from_slice(DATA);
    one_line(out, json);
    out.push(b'\n');
    end_event(out, id);
}

#[inline]
fn one_line(out: &mut Vec<u8>, json: &[u8]) {
    match memchr::memchr2(b'\n', b'\r', json) {
        None => out.extend_from_slice(json),
        Some(_) => out.extend(json.iter().map(|byte| on_one_line(*byte))),
    }
}

/// A byte of JSON without line breaks. They stand between members, never within a string.
#[inline]
pub fn on_one_line(byte: u8) -> u8 {
    if matches!(byte, b'\n' | b'\r') { b' ' } else { byte }
}

/// Writes an event with a `data` field for each line of a text, so no line looks like a field.
pub fn text(out: &mut Vec<u8>, name: &str, mut text: &[u8]) {
    field(out, b"event: ", name);
    loop {
        let end = memchr::memchr2(b'\n', b'\r', text);
        // Clients drop one blank after the colon.
        out.extend_from_slice(if text.first() == Some(&b' ') { b"data: " } else { b"data:" });
        out.extend_from_slice(&text[..end.unwrap_or(text.len())]);
        out.push(b'\n');
        let Some(end) = end else { return end_event(out, None) };
        let is_pair = text[end..].starts_with(b"\r\n");
        text = &text[end + if is_pair { 2 } else { 1 }..];
    }
}

/// The id is an event's last field. Some clients record it as soon as they have read its line, and
/// would resume after an event whose data was cut off.
#[inline]
fn end_event(out: &mut Vec<u8>, id: Option<u64>) {
    if let Some(id) = id {
        field(out, b"id: ", itoa::Buffer::new().format(id));
    }
    out.push(b'\n');
}

#[inline]
fn field(out: &mut Vec<u8>, prefix: &[u8], value: &str) {
    out.extend_from_slice(prefix);
    out.extend_from_slice(value.as_bytes());
    out.push(b'\n');
}
