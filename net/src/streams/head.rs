//! Headers of this protocol, and the answer that has nothing else.

use http::reply::{self, conditional};
use http::{Handled, Problem, Reply, Request};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use model::api::SessionRow;
use model::error::Code;
use model::expiry::Expiry;

use super::offset::Offsets;
use super::{CLOSED, Stream, content_type, header, no_store, tell_end};

pub(super) const PRODUCER_ID: HeaderName = HeaderName::from_static("producer-id");
pub(super) const PRODUCER_EPOCH: HeaderName = HeaderName::from_static("producer-epoch");
pub(super) const PRODUCER_SEQ: HeaderName = HeaderName::from_static("producer-seq");
pub(super) const EXPECTED_SEQ: HeaderName = HeaderName::from_static("producer-expected-seq");
pub(super) const RECEIVED_SEQ: HeaderName = HeaderName::from_static("producer-received-seq");
pub(super) const STREAM_SEQ: HeaderName = HeaderName::from_static("stream-seq");
const TTL: HeaderName = HeaderName::from_static("stream-ttl");
const EXPIRES_AT: HeaderName = HeaderName::from_static("stream-expires-at");

impl Stream<'_> {
    /// Answers `HEAD`.
    pub(super) async fn head(&self, request: &Request) -> Handled {
        let row = self.row().await?;
        let mut reply = describe(StatusCode::OK, &row);
        no_store(&mut reply);
        Ok(conditional::evaluate(request.headers(), reply))
    }
}

/// Tells a stream's type, end and lifetime.
pub(super) fn describe(status: StatusCode, row: &SessionRow) -> Reply {
    let mut reply = reply::empty(status);
    tell_end(&mut reply, Offsets::of(row.created_at), row.last_seq, row.closed);
    let headers = reply.headers_mut();
    if let Ok(kind) = HeaderValue::from_bytes(content_type(row).as_bytes()) {
        headers.insert(CONTENT_TYPE, kind);
    }
    headers.extend(expiry_of(row).map(|expiry| match expiry {
        Expiry::After(seconds) => (TTL, HeaderValue::from(seconds)),
        Expiry::At(time) => (EXPIRES_AT, header(&time.to_string())),
    }));
    reply
}

/// The text of a header; `None` if it is absent.
///
/// # Errors
/// `InvalidParameter` if it is no text.
pub(super) fn text<'a>(
    headers: &'a HeaderMap,
    name: &HeaderName,
) -> Result<Option<&'a str>, Problem> {
    let Some(value) = headers.get(name) else { return Ok(None) };
    let text = std::str::from_utf8(value.as_bytes());
    let wrong = |_| Problem::field(Code::InvalidParameter, name.as_str(), None, "text in UTF-8");
    text.map(Some).map_err(wrong)
}

/// Whether a request closes the stream.
pub(super) fn closes(headers: &HeaderMap) -> bool {
    headers.get(&CLOSED).is_some_and(|value| value.as_bytes().eq_ignore_ascii_case(b"true"))
}

/// A number without sign, point and leading zeros.
pub(super) fn digits(text: &str) -> Option<u64> {
    let is_number = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let is_plain = text == "0" || !text.starts_with('0');
    text.parse().ok().filter(|_| is_number && is_plain)
}

/// The expiry that a request sets.
///
/// # Errors
/// `InvalidParameter`.
pub(super) fn expiry(headers: &HeaderMap) -> Result<Option<Expiry>, Problem> {
    let wrong = |name, value, rule| Problem::field(Code::InvalidParameter, name, Some(value), rule);
    Ok(match (text(headers, &TTL)?, text(headers, &EXPIRES_AT)?) {
        (None, None) => None,
        (Some(ttl), None) => {
            let seconds = digits(ttl).and_then(|seconds| u32::try_from(seconds).ok());
            let rule = "a number of seconds without sign, point and leading zeros";
            Some(Expiry::After(seconds.ok_or_else(|| wrong("Stream-TTL", ttl, rule))?))
        }
        (None, Some(at)) => {
            let rule = "a time such as 2030-01-31T12:00:00Z";
            Some(Expiry::At(at.parse().map_err(|_| wrong("Stream-Expires-At", at, rule))?))
        }
        (Some(_), Some(_)) => {
            let cause = "`Stream-TTL` and `Stream-Expires-At` exclude each other";
            return Err(Problem::because(Code::InvalidParameter, cause));
        }
    })
}

pub(super) fn expiry_of(row: &SessionRow) -> Option<Expiry> {
    row.ttl_seconds.map(Expiry::After).or(row.expires_at.map(Expiry::At))
}
