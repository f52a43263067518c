//! What proxies say about a client's request. `X-Forwarded-Proto` is the only such header that the
//! server reads: it decides nothing but the addresses in responses to the same client.

use hyper::HeaderMap;
use hyper::header::HeaderName;

const PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");

/// The scheme by which the client reached the first proxy; `None` if the header names none. Each
/// proxy of a chain may append its own, to the list or as another header.
pub fn scheme(headers: &HeaderMap) -> Option<&'static str> {
    let lists = headers.get_all(PROTO).iter();
    let items = lists.flat_map(|list| list.as_bytes().split(|byte| *byte == b','));
    let first = items.map(<[u8]>::trim_ascii).find(|item| !item.is_empty())?;
    ["https", "http"].into_iter().find(|scheme| first.eq_ignore_ascii_case(scheme.as_bytes()))
}
