//! What the headers of a request say about its client.

use hyper::header::{ACCEPT, HOST, HeaderMap, HeaderName, UPGRADE};
use hyper::{Request, Version};

/// Whether a request names its host exactly once, as HTTP/1.1 demands: a proxy
/// may have chosen another of two names.
pub fn names_one_host<B>(request: &Request<B>) -> bool {
    let hosts = request.headers().get_all(HOST).iter().count();
    hosts == 1 || (hosts == 0 && request.version() == Version::HTTP_10)
}

/// Whether the client takes JSON, which it need not say.
pub fn takes_json(headers: &HeaderMap) -> bool {
    let values = headers.get_all(ACCEPT).iter();
    let ranges = values.flat_map(|value| value.as_bytes().split(|byte| *byte == b','));
    // A header without a value says nothing.
    let mut ranges = ranges.filter(|range| !range.trim_ascii().is_empty()).peekable();
    if ranges.peek().is_none() {
        return true;
    }
    ranges.any(|range| {
        let range = range.split(|byte| *byte == b';').next().unwrap_or_default();
        let range = range.trim_ascii();
        [&b"*/*"[..], b"application/*", b"application/json"]
            .iter()
            .any(|json| range.eq_ignore_ascii_case(json))
    })
}

/// Whether a client offers to upgrade to WebSocket. Other offers, such as HTTP/2, are ignored.
pub(crate) fn offers_websocket(headers: &HeaderMap) -> bool {
    lists(headers, &UPGRADE, b"websocket")
}

/// Whether a header's comma-separated list contains a word, ignoring case.
pub fn lists(headers: &HeaderMap, name: &HeaderName, word: &[u8]) -> bool {
    headers.get_all(name).iter().any(|value| {
        let mut words = value.as_bytes().split(|byte| *byte == b',');
        words.any(|listed| listed.trim_ascii().eq_ignore_ascii_case(word))
    })
}
