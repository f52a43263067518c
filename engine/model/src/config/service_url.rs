//! The URL of a service that issues S3 credentials.

use std::fmt;
use std::net::{IpAddr, Ipv6Addr};

/// `http(s)://HOST[:PORT][/PATH]`. The path may be a secret, so neither `Debug` nor `Display`
/// shows it.
#[derive(Clone, PartialEq, Eq)]
pub struct ServiceUrl {
    pub secure: bool,
    /// `HOST[:PORT]`.
    pub authority: Box<str>,
    /// With the query. It begins with a slash.
    pub path: Box<str>,
}

impl ServiceUrl {
    /// `None` if the text is no such URL.
    pub(super) fn parse(text: &str) -> Option<ServiceUrl> {
        let (secure, rest) = match text.split_once("://")? {
            ("https", rest) => (true, rest),
            ("http", rest) => (false, rest),
            _ => return None,
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        let (host, port) = split_port(authority);
        let is_host = match bracketed(host) {
            Some(address) => address.parse::<Ipv6Addr>().is_ok(),
            None => !host.is_empty() && consists_of(host, "-._"),
        };
        let is_port = |port: &str| consists_of(port, "") && matches!(port.parse::<u16>(), Ok(1..));
        let is_path = consists_of(path, "-._~!$&'()*+,;=:@%/?");
        let slash = if path.starts_with('/') { "" } else { "/" };
        (is_host && port.is_none_or(is_port) && is_path).then(|| ServiceUrl {
            secure,
            authority: authority.into(),
            path: format!("{slash}{path}").into(),
        })
    }

    pub(super) fn host(&self) -> &str {
        split_port(&self.authority).0
    }

    /// `None` if the host is a name.
    pub(super) fn address(&self) -> Option<IpAddr> {
        bracketed(self.host()).unwrap_or(self.host()).parse().ok()
    }
}

impl fmt::Display for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}://{}", if self.secure { "https" } else { "http" }, self.authority)
    }
}

impl fmt::Debug for ServiceUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ServiceUrl({self})")
    }
}

/// Whether a text has only ASCII letters, digits and these other characters.
pub(super) fn consists_of(text: &str, others: &str) -> bool {
    text.chars().all(|character| character.is_ascii_alphanumeric() || others.contains(character))
}

fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        Some(_) | None => (authority, None),
    }
}

fn bracketed(host: &str) -> Option<&str> {
    host.strip_prefix('[')?.strip_suffix(']')
}
