//! Conditional reads, as in RFC 9110, section 13. No response has a modification date or ranges, so
//! only entity tags count.

use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, ETAG, HeaderMap, HeaderName, IF_MATCH, IF_NONE_MATCH};

use crate::headers::items;
use crate::reply::{self, Body, Reply};

/// Applies the preconditions of a `GET` or `HEAD` to its successful response, whose `ETag` is
/// strong or absent.
pub fn evaluate(request: &HeaderMap, mut reply: Reply) -> Reply {
    let tag = reply.headers().get(ETAG).map(|tag| tag.as_bytes());

    let is_same = |listed: &[u8]| Some(listed) == tag;
    if request.contains_key(IF_MATCH) && !matches(request, &IF_MATCH, is_same) {
        return reply::empty(StatusCode::PRECONDITION_FAILED);
    }

    // A proxy that compresses a response marks its tag as weak.
    let is_equivalent = |listed: &[u8]| is_same(listed.strip_prefix(b"W/").unwrap_or(listed));
    if matches(request, &IF_NONE_MATCH, is_equivalent) {
        *reply.status_mut() = StatusCode::NOT_MODIFIED;
        *reply.body_mut() = Body::default();
        reply.headers_mut().remove(CONTENT_TYPE);
    }
    reply
}

/// Whether a header is `*` or lists the response's tag. Splitting at commas may cut another
/// server's tag, but no piece of that has two quotes.
fn matches(request: &HeaderMap, name: &HeaderName, is_current: impl Fn(&[u8]) -> bool) -> bool {
    let is_any = request.get(name).is_some_and(|value| value.as_bytes().trim_ascii() == b"*");
    is_any || items(request, name.clone()).any(is_current)
}
