//! A server without tokens that is meant for one machine answers only that machine's programs and
//! pages. A browser on the machine also opens foreign pages. Their scripts are recognized by
//! `origin`; pages that use DNS rebinding, where a foreign name resolves to this machine, still
//! have that name in `host`.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, ORIGIN};
use hyper::http::uri::Authority;

/// Whether a request comes from a program or a page of this machine.
pub fn is_local(headers: &HeaderMap) -> bool {
    let authority = |text: &str| text.parse::<Authority>().is_ok_and(|host| is_loopback(&host));
    let hosts = headers.get_all(HOST).iter();
    let mut origins = headers.get_all(ORIGIN).iter();
    hosts.into_iter().all(|host| is_usual(host.as_bytes()) || host.to_str().is_ok_and(authority))
        && origins.all(|origin| {
            let page = origin.to_str().ok().and_then(|origin| origin.split_once("://"));
            page.is_some_and(|(_, host)| authority(host))
        })
}

/// Whether a host is one of the usual names of this machine, which need no parser.
fn is_usual(host: &[u8]) -> bool {
    match host.strip_prefix(b"localhost").or_else(|| host.strip_prefix(b"127.0.0.1")) {
        Some([]) => true,
        Some([b':', port @ ..]) => port.iter().all(u8::is_ascii_digit),
        Some(_) | None => false,
    }
}

fn is_loopback(authority: &Authority) -> bool {
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host == "localhost"
        || host.ends_with(".localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
