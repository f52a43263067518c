//! The server's certificate and key for TLS with clients. The files are reloaded regularly, so that
//! the certificate can be renewed while the server runs.

use std::fmt;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use metrics::gauge;
use model::config::ServerTlsFiles;
use model::metric::Metric;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::pki_types::CertificateDer;
use rustls::{ServerConfig, ServerConnection};

use crate::expiry::{Expiry, InUse};
use crate::pem::{self, Renewable, Watch};

/// The length of a line of a certificate in PEM.
const PEM_COLUMNS: usize = 64;

/// The protocols above TLS, as clients name them in the handshake.
pub const HTTP2: &[u8] = b"h2";
const HTTP1: &[u8] = b"http/1.1";

/// TLS with clients. Cheap to clone.
#[derive(Debug, Clone)]
pub struct ServerTls(Arc<Kept>, Watch);

/// Called with the server's own certificate in PEM, at first and whenever it has changed.
pub type Announce = Box<dyn Fn(&str) + Send + Sync>;

struct Kept {
    files: ServerTlsFiles,
    announce: Announce,
    current: Mutex<Arc<Shown>>,
}

/// The TLS settings made from the files.
struct Shown {
    /// A hash of the files' contents.
    digest: [u8; 32],
    /// The server's own certificate, in PEM.
    certificate: String,
    expiry: Expiry,
    config: Arc<ServerConfig>,
    /// The same for connections that only get a notice, over HTTP/1.1.
    http1_config: Arc<ServerConfig>,
}

impl ServerTls {
    /// Reads the files, and checks them for changes every ten seconds as long as a reference to the
    /// returned value exists.
    ///
    /// # Errors
    /// Which file cannot be read or used, and why: one line for the operator.
    pub fn load(files: &ServerTlsFiles, announce: Announce) -> Result<ServerTls, String> {
        let shown = Arc::new(Shown::read(files)?);
        shown.show_end();
        announce(&shown.certificate);
        let kept = Arc::new(Kept { files: files.clone(), announce, current: Mutex::new(shown) });
        let watch = Watch::start(Arc::downgrade(&kept))?;
        Ok(ServerTls(kept, watch))
    }

    pub fn in_use(&self) -> InUse {
        InUse { expiry: self.0.current().expiry, reload_failure: self.1.failure() }
    }

    /// The server side of a new TLS connection, on which the client chooses HTTP/2 or HTTP/1.1.
    pub fn accept(&self) -> ServerConnection {
        connection(&self.0.current().config)
    }

    /// The same for HTTP/1.1 alone, in which an answer can be written without its library.
    pub fn accept_http1(&self) -> ServerConnection {
        connection(&self.0.current().http1_config)
    }

    /// Reloads the files now. Returns whether they have changed.
    ///
    /// # Errors
    /// Why the new contents cannot be used.
    pub fn reload(&self) -> Result<bool, String> {
        self.0.renew()
    }
}

fn connection(config: &Arc<ServerConfig>) -> ServerConnection {
    ServerConnection::new(Arc::clone(config)).expect("the settings are of one piece")
}

impl Kept {
    fn current(&self) -> Arc<Shown> {
        Arc::clone(&self.current.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Renewable for Kept {
    fn renew(&self) -> Result<bool, String> {
        let shown = Arc::new(Shown::read(&self.files)?);
        if self.current().digest == shown.digest {
            return Ok(false);
        }
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::clone(&shown);
        shown.show_end();
        (self.announce)(&shown.certificate);
        Ok(true)
    }
}

impl Shown {
    /// Sets the metric with the certificates' expiry time.
    fn show_end(&self) {
        let end = self.expiry.chain.and_then(|end| end.duration_since(UNIX_EPOCH).ok());
        let seconds = end.unwrap_or_default().as_secs();
        gauge!(Metric::TlsCertificateExpiry.name()).set(seconds as f64);
    }

    fn read(files: &ServerTlsFiles) -> Result<Shown, String> {
        let [certificate, key] = [pem::read(&files.certificate)?, pem::read(&files.key)?];
        let mut hasher = blake3::Hasher::new();
        for part in [&certificate, &key] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        let certificates = pem::certificates(&files.certificate, &certificate)?;
        let key = pem::key(&files.key, &key)?;
        let own = in_pem(&certificates[0]);
        let expiry = Expiry::of(&certificates, &[]);
        let unusable = |error| pem::mismatched(&files.key, &files.certificate, &error);
        let mut config = ServerConfig::builder_with_provider(crate::provider())
            .with_safe_default_protocol_versions()
            .map_err(unusable)?
            .with_no_client_auth()
            .with_single_cert(certificates, key)
            .map_err(unusable)?;
        config.alpn_protocols = vec![HTTP1.to_vec()];
        // With session tickets, a client that reconnects saves both sides the signature, on any
        // core.
        config.ticketer = Ticketer::new().map_err(unusable)?;
        let http1_config = Arc::new(config.clone());
        config.alpn_protocols = vec![HTTP2.to_vec(), HTTP1.to_vec()];
        let digest = *hasher.finalize().as_bytes();
        Ok(Shown { digest, certificate: own, expiry, config: Arc::new(config), http1_config })
    }
}

fn in_pem(certificate: &CertificateDer<'_>) -> String {
    let text = BASE64_STANDARD.encode(certificate);
    let lines = text.as_bytes().chunks(PEM_COLUMNS).map(String::from_utf8_lossy);
    let lines: String = lines.map(|line| format!("{line}\n")).collect();
    format!("-----BEGIN CERTIFICATE-----\n{lines}-----END CERTIFICATE-----\n")
}

impl fmt::Debug for Kept {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kept").field("files", &self.files).finish_non_exhaustive()
    }
}
