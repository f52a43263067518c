//! The cryptography of every TLS connection.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The algorithms of ring, which has no post-quantum key exchange.
#[expect(deprecated, reason = "rustls prefers AWS-LC, which `.deny.toml` bans")]
pub fn provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
