//! HTTPS clients of the server itself, and whose certificates they trust. They block, so they run
//! on threads of their own.

use std::sync::Arc;

use ureq::Agent;
use ureq::tls::{Certificate, RootCerts, TlsConfig};

/// A client for each set of authorities: those of this machine or of `SSL_CERT_FILE`, if there are
/// any, and those that browsers trust.
pub fn agents(agent: impl Fn(TlsConfig) -> Agent) -> Vec<Agent> {
    let named = rustls_native_certs::load_native_certs().certs;
    let named: Vec<Certificate<'static>> =
        named.iter().map(|certificate| Certificate::from_der(certificate).to_owned()).collect();
    let named = Some(named).filter(|named| !named.is_empty());
    let trusted = named.map(|named| RootCerts::Specific(Arc::new(named)));
    let trusted = trusted.into_iter().chain([RootCerts::WebPki]);
    let provider = crate::provider();
    let config = || TlsConfig::builder().unversioned_rustls_crypto_provider(Arc::clone(&provider));
    trusted.map(|trusted| agent(config().root_certs(trusted).build())).collect()
}

/// Makes a call with the first client that trusts the server's certificate. The others have sent
/// nothing.
///
/// # Errors
/// Why there is no answer.
pub fn call<T>(
    agents: &[Agent],
    call: impl Fn(&Agent) -> Result<T, ureq::Error>,
) -> Result<T, String> {
    let mut distrust = String::new();
    for agent in agents {
        match call(agent) {
            Ok(answer) => return Ok(answer),
            Err(error) if is_distrust(&error) => {
                distrust = format!(
                    "its certificate is not trusted ({error}); SSL_CERT_FILE names a file of authorities"
                );
            }
            Err(error) => return Err(error.to_string()),
        }
    }
    Err(distrust)
}

/// Whether a request failed because the server's certificate is not signed by a trusted authority.
fn is_distrust(error: &ureq::Error) -> bool {
    let cause = match error {
        ureq::Error::Rustls(cause) => Some(cause),
        ureq::Error::Io(error) => error.get_ref().and_then(|cause| cause.downcast_ref()),
        _ => None,
    };
    matches!(cause, Some(rustls::Error::InvalidCertificate(_)))
}
