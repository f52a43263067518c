//! A browser gives every page that its user opens access to the servers that it can reach, so a
//! server without authentication must refuse the pages of other sites. Their scripts are recognized
//! by `origin`. Pages that use DNS rebinding, where a foreign name resolves to the server, still
//! have that name in `host`; only a server that is meant for one machine knows all its names.

use std::net::IpAddr;

use hyper::HeaderMap;
use hyper::header::{HOST, HeaderValue, ORIGIN};
use hyper::http::uri::Authority;

/// The headers that say from where a request comes, whichever path it has taken.
pub trait Sender {
    fn hosts(&self) -> impl Iterator<Item = &[u8]>;

    fn origins(&self) -> impl Iterator<Item = &[u8]>;
}

impl Sender for HeaderMap {
    fn hosts(&self) -> impl Iterator<Item = &[u8]> {
        self.get_all(HOST).into_iter().map(HeaderValue::as_bytes)
    }

    fn origins(&self) -> impl Iterator<Item = &[u8]> {
        self.get_all(ORIGIN).into_iter().map(HeaderValue::as_bytes)
    }
}

/// Whether a request calls the server by a name of the client's own machine.
pub fn has_local_host(sender: &impl Sender) -> bool {
    sender.hosts().all(|host| is_usual(host) || str::from_utf8(host).is_ok_and(is_loopback))
}

/// Whether a request comes from a program, which sends no origin, or from a page of the client's
/// own machine, of this server, or of one of the `further` origins.
pub fn has_allowed_origin(sender: &impl Sender, further: &[Box<str>]) -> bool {
    sender.origins().all(|origin| is_allowed(origin, sender.hosts().next(), further))
}

#[inline(never)]
fn is_allowed(origin: &[u8], host: Option<&[u8]>, further: &[Box<str>]) -> bool {
    let Some(origin) = str::from_utf8(origin).ok().filter(|it| it.is_ascii()) else { return false };
    // Any site can make a page whose origin is `null`.
    let Some((_, site)) = origin.split_once("://") else { return false };
    host.is_some_and(|host| host.eq_ignore_ascii_case(site.as_bytes()))
        || is_loopback(site)
        || further.iter().any(|allowed| allowed.eq_ignore_ascii_case(origin))
}

/// Whether a host is one of the usual names of this machine, which need no parser.
fn is_usual(host: &[u8]) -> bool {
    match host.strip_prefix(b"localhost").or_else(|| host.strip_prefix(b"127.0.0.1")) {
        Some([]) => true,
        Some([b':', port @ ..]) => port.iter().all(u8::is_ascii_digit),
        Some(_) | None => false,
    }
}

fn is_loopback(authority: &str) -> bool {
    let Ok(authority) = authority.parse::<Authority>() else { return false };
    let host = authority.host().trim_start_matches('[').trim_end_matches(']');
    let host = host.trim_end_matches('.').to_ascii_lowercase();
    host == "localhost"
        || host.ends_with(".localhost")
        || host.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
}
