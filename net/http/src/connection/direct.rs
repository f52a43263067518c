//! The requests and responses of the direct path, which serves small appends without hyper.
//!
//! This is a second place that frames requests, so it accepts only what has one reading. It refuses
//! nothing: every other request goes to hyper unchanged. A direct request has
//! - the line `POST /path HTTP/1.1`, with a plain path and no query;
//! - one `host`, and one `content-length` of at most [`BODY_BYTES_MAX`];
//! - no `transfer-encoding`, `expect` or `upgrade`, and no `connection` but `keep-alive`;
//! - no condition, no `content-encoding`, and only an `accept` that needs no parser;
//! - at most one of each other header that the server reads.

use std::mem::MaybeUninit;
use std::ops::Range;

use bytes::{Buf, Bytes};
use httparse::Status;
use model::limits::{BODY_BYTES_SMALL, HEADERS_MAX};

use crate::body::Form;
use crate::headers::trace::Trace;
use crate::headers::{Role, is_usual_accept};
use crate::link::Link;
use crate::origin::Sender;
use crate::reply::Reply;

/// With a longer body, hyper's part of the cost is small.
pub const BODY_BYTES_MAX: usize = 16 * 1024;
const _: () = assert!(BODY_BYTES_MAX <= BODY_BYTES_SMALL, "no budget refuses these bodies");

const METHOD: &[u8] = b"POST ";

/// A `POST` on the direct path.
#[derive(Debug)]
pub struct DirectRequest {
    /// The head and the body, as far as they have arrived. The ranges below lie in it.
    bytes: Vec<u8>,
    host: Range<usize>,
    origin: Option<Range<usize>>,
    authorization: Option<Range<usize>>,
    body: Range<usize>,
    form: Form,
    trace: Option<Box<Trace>>,
}

/// The response to a [`DirectRequest`].
#[derive(Debug)]
pub enum DirectReply {
    /// The body of a [`receipt`](crate::reply::receipt) that has no other header.
    Receipt(Bytes),
    /// Its body must not be streamed.
    Other(Box<Reply>),
}

impl DirectRequest {
    /// The path of the request that `bytes` begin with, if its line may be that of a direct one.
    pub(crate) fn path(bytes: &[u8]) -> Option<&str> {
        let target = bytes.strip_prefix(METHOD)?;
        let path = &target[..memchr::memchr(b' ', target)?];
        // Without an early exit, the compiler checks many bytes at once.
        let is_plain = path.iter().fold(true, |all, byte| all & is_plain_in_path(*byte));
        str::from_utf8(path).ok().filter(|path| is_plain && path.starts_with('/'))
    }

    /// Copies the request that `bytes` begin with, which has a [path](DirectRequest::path). `None`
    /// if its head is incomplete, invalid or of another shape.
    #[inline]
    pub(crate) fn parse(bytes: &[u8]) -> Option<DirectRequest> {
        let mut headers = [MaybeUninit::uninit(); HEADERS_MAX];
        let mut head = httparse::Request::new(&mut []);
        let parsed = head.parse_with_uninit_headers(bytes, &mut headers);
        let (Ok(Status::Complete(head_bytes)), Some(1)) = (parsed, head.version) else {
            return None;
        };

        let (mut host, mut origin, mut authorization) = (None, None, None);
        let (mut length, mut content_type) = (None, None);
        let (mut parent, mut request_id) = (None, None);
        for httparse::Header { name, value } in &*head.headers {
            let field = match Role::of_any_case(name) {
                Role::Host => &mut host,
                Role::Origin => &mut origin,
                Role::Authorization => &mut authorization,
                Role::ContentLength => &mut length,
                Role::ContentType => &mut content_type,
                Role::TraceParent => &mut parent,
                Role::RequestId => &mut request_id,
                Role::Accept if is_usual_accept(value) => continue,
                Role::Connection if value.eq_ignore_ascii_case(b"keep-alive") => continue,
                Role::Other => continue,
                Role::Accept
                | Role::Connection
                | Role::ContentEncoding
                | Role::Condition
                | Role::Framing => return None,
            };
            if field.replace(*value).is_some() {
                return None;
            }
        }

        let range = |value: &[u8]| {
            let start = value.as_ptr().addr() - bytes.as_ptr().addr();
            start..start + value.len()
        };
        // An empty value need not lie in the head.
        if [host, origin, authorization].iter().flatten().any(|value| value.is_empty()) {
            return None;
        }
        let host = range(host?);
        let body = head_bytes..head_bytes + body_length(length?)?;
        let form = Form::of(content_type).ok()?;
        let has_trace = parent.is_some() || request_id.is_some();
        let mut copy = Vec::with_capacity(body.end);
        copy.extend_from_slice(&bytes[..bytes.len().min(body.end)]);
        Some(DirectRequest {
            bytes: copy,
            host,
            origin: origin.map(range),
            authorization: authorization.map(range),
            body,
            form,
            trace: has_trace.then(|| Box::new(Trace::new(parent, request_id))),
        })
    }

    /// The bytes of the head and the body that have arrived.
    pub(crate) fn received(&self) -> usize {
        self.bytes.len()
    }

    /// The bytes of the body that have not.
    pub(crate) fn missing(&self) -> usize {
        self.body.end - self.bytes.len()
    }

    pub(crate) fn extend(&mut self, bytes: &[u8]) {
        assert!(bytes.len() <= self.missing());
        self.bytes.extend_from_slice(bytes);
    }

    /// The request as the client has sent it so far.
    pub(crate) fn into_received(self) -> Bytes {
        self.bytes.into()
    }

    /// The value of the `authorization` header.
    pub fn authorization(&self) -> Option<&[u8]> {
        self.authorization.clone().map(|range| &self.bytes[range])
    }

    /// Removes the request's ids, if it has a header for them.
    pub fn take_trace(&mut self) -> Option<Box<Trace>> {
        self.trace.take()
    }

    /// The body and its format. Charges it to the connection's owner.
    #[inline]
    pub fn into_body(self, link: &Link) -> (Form, Bytes) {
        assert_eq!(self.missing(), 0);
        link.transferred(self.body.len() as u64);
        let mut bytes = Bytes::from(self.bytes);
        bytes.advance(self.body.start);
        (self.form, bytes)
    }
}

impl Sender for DirectRequest {
    fn hosts(&self) -> impl Iterator<Item = &[u8]> {
        std::iter::once(&self.bytes[self.host.clone()])
    }

    fn origins(&self) -> impl Iterator<Item = &[u8]> {
        self.origin.clone().map(|range| &self.bytes[range]).into_iter()
    }
}

/// Whether RFC 3986 allows a byte in a path. hyper takes these as they are.
#[inline]
fn is_plain_in_path(byte: u8) -> bool {
    matches!(byte, b'!' | b'$'..=b';' | b'=' | b'@'..=b'Z' | b'_' | b'a'..=b'z' | b'~')
}

fn body_length(digits: &[u8]) -> Option<usize> {
    let add = |length: usize, digit: &u8| {
        let length = 10 * length + char::from(*digit).to_digit(10)? as usize;
        (length <= BODY_BYTES_MAX).then_some(length)
    };
    digits.iter().try_fold(0, add).filter(|_| !digits.is_empty())
}
