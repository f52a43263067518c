//! Fetches the issuer's key set (JWKS) over HTTPS.

use std::env;
use std::time::Duration;

use model::limits::{JWKS_BYTES_MAX, JWKS_SECONDS};
use tls::https;
use ureq::Proxy;

/// HTTPS clients for the issuer.
pub(super) fn agents() -> Vec<ureq::Agent> {
    let no_proxy = env::var("NO_PROXY").or_else(|_| env::var("no_proxy")).unwrap_or_default();
    let proxy = Proxy::try_from_env().and_then(|named| tunnel(&named, &no_proxy));
    https::agents(|tls| {
        let seconds = Duration::from_secs(JWKS_SECONDS);
        let config = ureq::Agent::config_builder().timeout_global(Some(seconds)).tls_config(tls);
        config.proxy(proxy.clone()).build().into()
    })
}

/// The proxy with the rules that operators have relied on, which are not ureq's defaults. Plain
/// HTTP is tunnelled too, and an entry of `no_proxy` that ends with a dot is a prefix.
pub(super) fn tunnel(named: &Proxy, no_proxy: &str) -> Option<Proxy> {
    let mut proxy =
        Proxy::builder(named.protocol()).host(named.host()).port(named.port()).force_tunnel(true);
    if let Some(name) = named.username() {
        proxy = proxy.username(name);
    }
    if let Some(password) = named.password() {
        proxy = proxy.password(password);
    }
    for entry in no_proxy.split(',').map(str::trim).filter(|entry| !entry.is_empty()) {
        let is_prefix = entry.ends_with('.') && !entry.starts_with(['*', '.']);
        proxy = proxy.no_proxy(&format!("{entry}{}", if is_prefix { "*" } else { "" }));
    }
    proxy.build().ok()
}

/// Fetches a document.
pub(super) fn fetch(agents: &[ureq::Agent], url: &str) -> Result<Vec<u8>, String> {
    let mut response = https::call(agents, |agent| agent.get(url).call())?;
    let body = response.body_mut().with_config().limit(JWKS_BYTES_MAX);
    body.read_to_vec().map_err(|error| match error {
        ureq::Error::BodyExceedsLimit(_) => {
            format!("the answer has more than {JWKS_BYTES_MAX} bytes")
        }
        error => error.to_string(),
    })
}
