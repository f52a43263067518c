//! Selects the proxy for a URL, as curl does. There is none for servers on this machine.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

/// The default port of an `http://` proxy, as in curl.
const HTTP_PORT: u16 = 1080;
const ADVICE: &str = "list servers to be reached without a proxy in no_proxy";

/// The proxy for a URL, from the environment's variables.
///
/// # Errors
/// If the URL is invalid, or the proxy's address is invalid or not supported.
pub fn select(
    url: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Option<Proxy>, String> {
    let url = url.parse::<Uri>().map_err(|error| format!("the URL is invalid: {error}"))?;
    let first = |names: &[&'static str]| {
        let set = |name: &&'static str| variable(name).filter(|value| !value.is_empty());
        names.iter().find_map(|name| Some((*name, set(name)?)))
    };
    // `HTTP_PROXY` is ignored: in CGI programs a request header sets it.
    let is_tls = url.scheme_str() == Some("https");
    let own: &[&str] = if is_tls { &["https_proxy", "HTTPS_PROXY"] } else { &["http_proxy"] };
    let named = first(own).or_else(|| first(&["all_proxy", "ALL_PROXY"]));
    let Some((name, address)) = named else { return Ok(None) };

    let direct = first(&["no_proxy", "NO_PROXY"]).map(|(_, list)| list).unwrap_or_default();
    let host = url.host().unwrap_or_default().trim_matches(['[', ']', '.']).to_ascii_lowercase();
    if is_this_machine(&host) || direct.split([',', ' ']).any(|entry| covers(entry, &host)) {
        return Ok(None);
    }
    tunnel(name, &address).map(Some)
}

/// The proxy at the address in a variable. Plain HTTP is tunnelled too, since a WebSocket needs a
/// tunnel, and one rule of the proxy should admit all requests.
fn tunnel(variable: &str, address: &str) -> Result<Proxy, String> {
    let unusable =
        |_| format!("the proxy in {variable} must have the form http://HOST:PORT; {ADVICE}");
    let named = Proxy::new(address).map_err(unusable)?;
    let port = match named.protocol() {
        ProxyProtocol::Http => named.uri().port_u16().unwrap_or(HTTP_PORT),
        ProxyProtocol::Https => named.port(),
        other => {
            return Err(format!(
                "{variable} names a {other} proxy, which is not supported; {ADVICE}"
            ));
        }
    };

    let mut proxy =
        Proxy::builder(named.protocol()).host(named.host()).port(port).force_tunnel(true);
    if let Some(name) = named.username() {
        proxy = proxy.username(name);
    }
    if let Some(password) = named.password() {
        proxy = proxy.password(password);
    }
    proxy.build().map_err(unusable)
}

fn is_this_machine(host: &str) -> bool {
    let address = host.parse::<IpAddr>().map(|address| address.to_canonical());
    let is_own = address.is_ok_and(|address| address.is_loopback() || address.is_unspecified());
    is_own || host == "localhost" || host.ends_with(".localhost")
}

/// Whether an entry of `no_proxy` covers a host. An entry is a domain with its subdomains, an
/// address, a network such as `10.0.0.0/8` or `10.`, or a pattern with `*` at one end.
fn covers(entry: &str, host: &str) -> bool {
    let entry = entry.trim().to_ascii_lowercase();
    if let Some(suffix) = entry.strip_prefix('*') {
        return host.ends_with(suffix);
    }
    if let Some(prefix) = entry.strip_suffix('*') {
        return host.starts_with(prefix);
    }

    let name = entry.trim_matches('.');
    match host.parse::<IpAddr>() {
        Ok(address) => is_within(name, address) || entry.ends_with('.') && host.starts_with(&entry),
        Err(_) => {
            let below = host.strip_suffix(name).filter(|_| !name.is_empty());
            below.is_some_and(|below| below.is_empty() || below.ends_with('.'))
        }
    }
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
