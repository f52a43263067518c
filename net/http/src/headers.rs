//! What the headers of a request say about its client.

pub mod trace;

use hyper::header::{ACCEPT, HeaderMap, HeaderName, UPGRADE};
use hyper::{Request, Version};

pub const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// What a header means for a request to any route. Both paths of a request take it from here, so a
/// header that an append must obey needs a role.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Role {
    Host,
    Origin,
    Authorization,
    Accept,
    ContentType,
    ContentEncoding,
    ContentLength,
    Connection,
    /// It changes how or when the next bytes are read.
    Framing,
    /// It says when the request must have no effect.
    Condition,
    TraceParent,
    RequestId,
    Other,
}

impl Role {
    /// The role of a name in lower case.
    #[inline]
    fn of(name: &[u8]) -> Role {
        match name {
            b"host" => Role::Host,
            b"origin" => Role::Origin,
            b"authorization" => Role::Authorization,
            b"accept" => Role::Accept,
            b"content-type" => Role::ContentType,
            b"content-encoding" => Role::ContentEncoding,
            b"content-length" => Role::ContentLength,
            b"connection" => Role::Connection,
            b"transfer-encoding" | b"expect" | b"upgrade" => Role::Framing,
            b"if-match" | b"if-none-match" | b"if-unmodified-since" | b"idempotency-key" => {
                Role::Condition
            }
            b"traceparent" => Role::TraceParent,
            b"x-request-id" => Role::RequestId,
            _ => Role::Other,
        }
    }

    /// The role of a name as the client has written it.
    #[inline]
    pub(crate) fn of_any_case(name: &str) -> Role {
        // Longer than any name with a role. A fixed length converts in a few instructions.
        let mut lower = [0; 32];
        let Some(begin) = lower.get_mut(..name.len()) else { return Role::Other };
        begin.copy_from_slice(name.as_bytes());
        lower.make_ascii_lowercase();
        Role::of(&lower[..name.len()])
    }
}

/// What one pass over a request's headers shows. Each lookup would cost about as much.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Summary {
    /// Whether the request names its host exactly once, as HTTP/1.1 demands: a proxy may have
    /// chosen another of two names.
    pub names_one_host: bool,
    /// Whether `accept` must be parsed. Otherwise the client takes JSON, and wants no events.
    pub has_other_accept: bool,
    /// Whether the body's type and coding must be parsed. Otherwise it is uncompressed JSON.
    pub has_other_content: bool,
    /// Whether there is a header for a [`Trace`](trace::Trace).
    pub has_trace: bool,
    /// Whether a header says when the request must have no effect.
    pub has_condition: bool,
    /// Whether a web page has sent the request.
    pub has_origin: bool,
}

impl Summary {
    pub fn of<B>(request: &Request<B>) -> Summary {
        let (mut hosts, mut has_other_accept, mut has_other_content) = (0, false, false);
        let (mut has_trace, mut has_condition, mut has_origin) = (false, false, false);
        for (name, value) in request.headers() {
            match Role::of(name.as_str().as_bytes()) {
                Role::Host => hosts += 1,
                Role::Accept => has_other_accept |= !is_usual_accept(value.as_bytes()),
                Role::ContentType => has_other_content |= value != "application/json",
                Role::ContentEncoding => has_other_content = true,
                Role::Origin => has_origin = true,
                Role::Condition => has_condition = true,
                Role::TraceParent | Role::RequestId => has_trace = true,
                Role::Authorization
                | Role::ContentLength
                | Role::Connection
                | Role::Framing
                | Role::Other => {}
            }
        }
        let names_one_host = hosts == 1 || (hosts == 0 && request.version() == Version::HTTP_10);
        Summary {
            names_one_host,
            has_other_accept,
            has_other_content,
            has_trace,
            has_condition,
            has_origin,
        }
    }
}

/// Whether a value of `accept` takes JSON and wants no events, which needs no parser to see.
#[inline]
pub(crate) fn is_usual_accept(value: &[u8]) -> bool {
    value == b"*/*" || value == b"application/json"
}

/// A header's value, unless it has bytes beyond ASCII.
pub fn text(value: &[u8]) -> Option<&str> {
    str::from_utf8(value).ok().filter(|text| text.is_ascii())
}

/// Whether the client takes JSON, which it need not say.
pub fn takes_json(headers: &HeaderMap) -> bool {
    let is_json = |range: &[u8]| {
        let json = [&b"*/*"[..], b"application/*", b"application/json"];
        json.iter().any(|json| range.eq_ignore_ascii_case(json))
    };
    let mut ranges = media_ranges(headers).peekable();
    ranges.peek().is_none() || ranges.any(is_json)
}

/// The media ranges that a client accepts, without their parameters.
pub(crate) fn media_ranges(headers: &HeaderMap) -> impl Iterator<Item = &[u8]> {
    let ranges = items(headers, ACCEPT);
    ranges.map(|range| range.split(|byte| *byte == b';').next().unwrap_or_default().trim_ascii())
}

/// Whether a client offers to upgrade to WebSocket. Other offers, such as HTTP/2, are ignored.
pub(crate) fn offers_websocket(headers: &HeaderMap) -> bool {
    lists(headers, UPGRADE, b"websocket")
}

/// Whether a header's comma-separated list contains a word, ignoring case.
pub fn lists(headers: &HeaderMap, name: HeaderName, word: &[u8]) -> bool {
    items(headers, name).any(|listed| listed.eq_ignore_ascii_case(word))
}

/// The items of a comma-separated list, over all headers of a name. Empty ones do not count.
pub(crate) fn items(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &[u8]> {
    let lists = headers.get_all(name).into_iter();
    let items = lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    items.map(<[u8]>::trim_ascii).filter(|item| !item.is_empty())
}

/// The scheme by which the client reached the first proxy; `None` if the header names none. Each
/// proxy of a chain may append its own, to the list or as another header.
///
/// The server reads no other header of proxies. This one decides nothing but the addresses in
/// responses to the same client.
pub fn forwarded_scheme(headers: &HeaderMap) -> Option<&'static str> {
    let first = items(headers, HeaderName::from_static("x-forwarded-proto")).next()?;
    ["https", "http"].into_iter().find(|scheme| first.eq_ignore_ascii_case(scheme.as_bytes()))
}
