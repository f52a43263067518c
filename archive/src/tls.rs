//! TLS for connections to stores, which have certificates of public or locally installed
//! authorities.

use std::sync::Arc;

use rustls::{ClientConfig, RootCertStore};
use tokio_rustls::TlsConnector;

use crate::error::SetupError;

/// Trusts the system's CA certificates.
///
/// # Errors
/// If the system has none.
pub(crate) fn connector() -> Result<TlsConnector, SetupError> {
    let authorities = system_authorities()?;
    let provider = tls::provider();
    let config =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config = config.map_err(|error| SetupError(format!("TLS cannot be used: {error}")))?;
    let config = config.with_root_certificates(authorities).with_no_client_auth();
    Ok(TlsConnector::from(Arc::new(config)))
}

/// The CA certificates of the system, or of `SSL_CERT_FILE`.
pub(crate) fn system_authorities() -> Result<RootCertStore, SetupError> {
    let mut authorities = RootCertStore::empty();
    let found = rustls_native_certs::load_native_certs();
    let (added, _) = authorities.add_parsable_certificates(found.certs);
    if added == 0 {
        let text = "TLS needs the certificates of public authorities, and this system has none; \
                    install the package ca-certificates or set SSL_CERT_FILE";
        return Err(SetupError(text.to_owned()));
    }
    Ok(authorities)
}
