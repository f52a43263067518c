//! Selects the proxy for a server, as curl does. There is none for servers on this machine.

use std::io::{self, Read, Write};
use std::net::{IpAddr, TcpStream};

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use ureq::{Proxy, ProxyProtocol};

/// The default port of a proxy, as in curl.
const PORT: u16 = 1080;
/// The longest response of a proxy, in bytes.
const ANSWER_BYTES_MAX: usize = 8 * 1024;

/// The proxy for a server, from the environment's variables.
///
/// # Errors
/// If the proxy's address is invalid or not supported.
pub(crate) fn proxy(
    is_tls: bool,
    host: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, String> {
    let first = |names: &[&'static str]| {
        let set = |name: &&'static str| variable(name).filter(|value| !value.is_empty());
        names.iter().find_map(|name| Some((*name, set(name)?)))
    };
    // `HTTP_PROXY` is ignored: in CGI programs a request header sets it.
    let own: &[&str] = if is_tls { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let named = first(own).or_else(|| first(&["all_proxy", "ALL_PROXY"]));
    let Some((name, url)) = named else { return Ok(None) };
    let direct = first(&["no_proxy", "NO_PROXY"]).map(|(_, list)| list).unwrap_or_default();
    let host = host.trim_matches(['[', ']', '.']).to_ascii_lowercase();
    if is_this_machine(&host) || is_listed(&direct, &host) {
        return Ok(None);
    }
    let unusable = |_| {
        format!(
            "the proxy in {name} must have the form http://HOST:PORT; list servers to be reached without a proxy in no_proxy"
        )
    };
    let named = Proxy::new(&url).map_err(unusable)?;
    if named.protocol() != ProxyProtocol::Http {
        return Err(format!(
            "{name} names a {} proxy, but only http:// is supported; list servers to be reached without a proxy in no_proxy",
            named.protocol()
        ));
    }
    let port = named.uri().port_u16().unwrap_or(PORT);
    // `tail` needs a tunnel, and one proxy rule should admit all commands.
    let mut proxy =
        Proxy::builder(ProxyProtocol::Http).host(named.host()).port(port).force_tunnel(true);
    if let Some(name) = named.username() {
        proxy = proxy.username(name);
    }
    if let Some(password) = named.password() {
        proxy = proxy.password(password);
    }
    proxy.build().map(Some).map_err(unusable)
}

fn is_this_machine(host: &str) -> bool {
    let address = host.parse::<IpAddr>().map(|address| address.to_canonical());
    let is_own = address.is_ok_and(|address| address.is_loopback() || address.is_unspecified());
    is_own || host == "localhost" || host.ends_with(".localhost")
}

/// Whether `no_proxy` contains a host: as a domain or a subdomain of one, an address, or in a
/// network such as `10.0.0.0/8`.
fn is_listed(list: &str, host: &str) -> bool {
    let address = host.parse::<IpAddr>().ok();
    let is_it = |entry: &str| {
        let name = entry.trim_matches('.').to_ascii_lowercase();
        match address {
            Some(address) => is_within(&name, address),
            None => {
                let below = host.strip_suffix(&name);
                below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
            }
        }
    };
    list.trim() == "*" || list.split([',', ' ']).filter(|entry| !entry.is_empty()).any(is_it)
}

fn is_within(network: &str, address: IpAddr) -> bool {
    let (network, length) = network.split_once('/').unwrap_or((network, "128"));
    let (Ok(network), Ok(length)) =
        (network.trim_matches(['[', ']']).parse::<IpAddr>(), length.parse::<u32>())
    else {
        return false;
    };
    let (differing, width) = match (network, address) {
        (IpAddr::V4(one), IpAddr::V4(other)) => (u128::from(one.to_bits() ^ other.to_bits()), 32),
        (IpAddr::V6(one), IpAddr::V6(other)) => (one.to_bits() ^ other.to_bits(), 128),
        _ => return false,
    };
    differing.checked_shr(width - length.min(width)).unwrap_or(0) == 0
}

/// Sends `CONNECT` to a proxy, on an open connection.
///
/// # Errors
/// If the connection fails, or the proxy refuses.
pub(crate) fn pass_on(
    mut stream: TcpStream,
    proxy: &Proxy,
    host: &str,
    port: u16,
) -> io::Result<TcpStream> {
    let mut ask = format!("CONNECT {host}:{port} HTTP/1.1\r\nHost: {host}:{port}\r\n");
    if proxy.username().is_some() || proxy.password().is_some() {
        let [name, password] = [proxy.username(), proxy.password()].map(Option::unwrap_or_default);
        let credentials = BASE64_STANDARD.encode(format!("{name}:{password}"));
        ask.push_str(&format!("Proxy-Authorization: Basic {credentials}\r\n"));
    }
    stream.write_all(format!("{ask}\r\n").as_bytes())?;
    let mut answer = Vec::new();
    // The bytes after the response come from the server.
    while !answer.ends_with(b"\r\n\r\n") && answer.len() < ANSWER_BYTES_MAX {
        let mut byte = [0];
        stream.read_exact(&mut byte)?;
        answer.extend(byte);
    }
    let answer = String::from_utf8_lossy(&answer);
    let status = answer.lines().next().unwrap_or_default();
    match status.split(' ').nth(1) {
        Some(code) if code.starts_with('2') => Ok(stream),
        _ => Err(io::Error::other(format!("the proxy {} responded with `{status}`", proxy.host()))),
    }
}
