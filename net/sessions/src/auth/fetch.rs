//! Fetches the issuer's key set (JWKS) over HTTPS.

use std::time::Duration;

use model::limits::{JWKS_BYTES_MAX, JWKS_SECONDS};
use tls::https;

/// HTTPS clients for the issuer.
pub(super) fn agents() -> Vec<ureq::Agent> {
    https::agents(|tls| {
        let seconds = Duration::from_secs(JWKS_SECONDS);
        let config = ureq::Agent::config_builder().timeout_global(Some(seconds)).tls_config(tls);
        config.build().into()
    })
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
