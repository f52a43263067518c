//! What a server has in production: a certificate, and an issuer of JWTs.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair as _};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::config;
use net::ClientTls;
use rustls::{ClientConfig, RootCertStore};
use serde_json::{Value, json};

use crate::address::Address;
use crate::server::Server;

/// The name in the certificate.
pub(crate) const HOST: &str = "localhost";
const ISSUER: &str = "https://issuer.example";
const AUDIENCE: &str = "bench";
const TENANT: &str = "acme";
const KEY_ID: &str = "1";
/// Longer than any measurement.
const JWT_SECONDS: u64 = 24 * 60 * 60;

#[derive(Debug)]
pub(crate) struct Credentials {
    /// Trusts the certificate, and offers only HTTP/2.
    pub(crate) http2: Arc<ClientConfig>,
    certificate_pem: String,
    key_pem: String,
    issuer_key: Ed25519KeyPair,
    jwks_url: String,
}

impl Credentials {
    /// Generates the keys, and publishes the issuer's public key on the loopback address.
    pub(crate) fn generate() -> Credentials {
        let signed = rcgen::generate_simple_self_signed([HOST.to_owned()]).expect("a valid name");
        let mut trusted = RootCertStore::empty();
        trusted.add(signed.cert.der().clone()).expect("a valid certificate");
        let provider = tls::provider();
        let mut http2 = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider knows the usual versions")
            .with_root_certificates(trusted)
            .with_no_client_auth();
        http2.alpn_protocols = vec![b"h2".to_vec()];
        let key = Ed25519KeyPair::generate_pkcs8(&SystemRandom::new()).expect("random bytes");
        let issuer_key = Ed25519KeyPair::from_pkcs8(key.as_ref()).expect("it was just generated");
        let public = URL_SAFE_NO_PAD.encode(issuer_key.public_key());
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": KEY_ID, "x": public}]});
        Credentials {
            http2: Arc::new(http2),
            certificate_pem: signed.cert.pem(),
            key_pem: signed.signing_key.serialize_pem(),
            issuer_key,
            jwks_url: services::publish(keys.to_string()),
        }
    }

    /// Starts a server that requires TLS and JWTs. Also returns its address for HTTP/1.1.
    ///
    /// # Errors
    /// If `dir` cannot be written, or the server does not become ready.
    pub(crate) fn start(&self, program: &Path, dir: &Path) -> Result<(Server, Address), String> {
        let server = self.start_nodes(|| Command::new(program), dir, 1, &[])?.remove(0);
        let address = server.address;
        Ok((server, address))
    }

    /// Starts a cluster or a single node that requires TLS and JWTs, with further settings.
    ///
    /// # Errors
    /// Those of `start`.
    pub(crate) fn start_nodes(
        &self,
        command: impl Fn() -> Command,
        dir: &Path,
        nodes: usize,
        settings: &[(&'static str, String)],
    ) -> Result<Vec<Server>, String> {
        let (certificate, key) = (dir.join("server.pem"), dir.join("server.key"));
        for (path, text) in [(&certificate, &self.certificate_pem), (&key, &self.key_pem)] {
            fs::write(path, text).map_err(|error| format!("{}: {error}", path.display()))?;
        }
        let environment = [
            (config::TLS_CERT.name, certificate.display().to_string()),
            (config::TLS_KEY.name, key.display().to_string()),
        ];
        let environment = [&environment[..], &self.issuer_settings(), settings].concat();
        let trusted = || ClientTls::with_certificate(certificate.clone());
        let address = |socket| Address::secured(socket, trusted(), HOST);
        Server::start_nodes_at(command, dir, nodes, address, &environment)
    }

    /// The settings of a server that requires these JWTs.
    pub(crate) fn issuer_settings(&self) -> [(&'static str, String); 4] {
        [
            (config::AUTH_MODE.name, "jwt".to_owned()),
            (config::AUTH_JWT_ISSUER.name, ISSUER.to_owned()),
            (config::AUTH_JWT_AUDIENCE.name, AUDIENCE.to_owned()),
            (config::AUTH_JWKS_URL.name, self.jwks_url.clone()),
        ]
    }

    /// The same certificate and issuer, for the peer's application server.
    pub(crate) fn application_settings(&self) -> Value {
        json!({
            "tls": {"cert": self.certificate_pem, "key": self.key_pem},
            "jwt": {"issuer": ISSUER, "audience": AUDIENCE, "keys": self.jwks_url},
        })
    }

    /// The JWT of a principal that may create, read and append.
    pub(crate) fn jwt(&self, tenant: &str, subject: &str) -> String {
        self.sign(
            tenant,
            json!({"sub": subject, "scope": "session:create session:read session:append"}),
        )
    }

    /// The JWT of the backend, which creates all sessions and writes to them.
    pub(crate) fn backend_jwt(&self) -> String {
        self.sign(TENANT, json!({"sub": "svc:backend", "scope": "session:create session:append"}))
    }

    /// The JWT of a user who may read one session.
    pub(crate) fn reader_jwt(&self, session: &str) -> String {
        let user = format!("user:{session}");
        self.sign(TENANT, json!({"sub": user, "scope": "session:read", "session_id": session}))
    }

    pub(crate) fn sign(&self, tenant: &str, mut claims: Value) -> String {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        claims["iss"] = ISSUER.into();
        claims["aud"] = AUDIENCE.into();
        claims["exp"] = (now + JWT_SECONDS).into();
        claims["tenant_id"] = tenant.into();
        let parts = [json!({"alg": "EdDSA", "kid": KEY_ID}), claims];
        let signed = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(self.issuer_key.sign(signed.as_bytes())))
    }
}
