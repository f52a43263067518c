//! Fetches the issuer's key set (JWKS) over HTTPS.

use std::time::Duration;

use model::limits::{JWKS_BYTES_MAX, JWKS_SECONDS};
use tls::{https, proxy};

/// HTTPS clients for the issuer, with the proxy that the environment's variables select.
pub(super) fn agents(
    url: &str,
    variable: impl Fn(&str) -> Option<String>,
) -> Result<Vec<ureq::Agent>, String> {
    let proxy = proxy::select(url, variable)?;
    Ok(https::agents(|tls| {
        let seconds = Duration::from_secs(JWKS_SECONDS);
        let config = ureq::Agent::config_builder().timeout_global(Some(seconds)).tls_config(tls);
        config.proxy(proxy.clone()).build().into()
    }))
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
