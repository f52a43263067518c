//! Replaces `hyper-rustls` 0.23 in the build, through `[patch]` in the workspace's manifest.
//!
//! Rusoto does not compile without a TLS library, although the archive opens all connections
//! itself. The real crate would bring rustls 0.20 and ring 0.16, which have known vulnerabilities.
//! This one has only the names that `rusoto_core` mentions.
#![forbid(unsafe_code)]

/// The connector of rusoto's own HTTP client, which cannot be created.
pub type HttpsConnector<T> = T;

/// Has no values, so its methods never run.
#[derive(Debug)]
pub enum HttpsConnectorBuilder {}

impl HttpsConnectorBuilder {
    /// # Panics
    /// Always: a client of rusoto must be given the archive's connections.
    #[expect(clippy::new_without_default, reason = "only rusoto calls it")]
    pub fn new() -> Self {
        panic!("rusoto is built without TLS; create its clients with `Client::new_with`")
    }

    pub fn with_native_roots(self) -> Self {
        self
    }

    pub fn https_only(self) -> Self {
        self
    }

    pub fn enable_http2(self) -> Self {
        self
    }

    pub fn build<T>(self) -> HttpsConnector<T> {
        match self {}
    }
}
