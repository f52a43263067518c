//! TLS for the programs of this repository that are clients: decides which server certificates they
//! trust.

use std::env;
use std::io::{self, ErrorKind, Read, Write};
use std::path::PathBuf;
use std::sync::Arc;

use model::config::CA_FILE;
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{
    CertificateError, ClientConfig, ClientConnection, Error, InvalidMessage, RootCertStore,
    StreamOwned,
};

use crate::{Trust, pem};

/// A TLS connection over a blocking one.
pub type ClientTlsStream<S> = StreamOwned<ClientConnection, S>;

/// TLS with trusted servers.
#[derive(Debug, Clone)]
pub struct ClientTls(Arc<ClientConfig>);

impl ClientTls {
    /// Trusts the certificate authorities of the system, or of `SSL_CERT_FILE`, and those of
    /// `STARCITE_CA_FILE`. Also trusts a server's own certificate if it is listed there itself.
    ///
    /// # Errors
    /// If there are none, or `STARCITE_CA_FILE` cannot be read.
    pub fn with_authorities() -> Result<ClientTls, String> {
        let mut named = rustls_native_certs::load_native_certs().certs;
        if let Some(file) = env::var_os(CA_FILE.name).filter(|file| !file.is_empty()) {
            let added = pem::read_certificates(&PathBuf::from(file));
            named.extend(added.map_err(|why| format!("{}: {why}", CA_FILE.name))?);
        }
        let mut authorities = RootCertStore::empty();
        authorities.add_parsable_certificates(named.iter().cloned());
        let provider = crate::provider();
        let verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(authorities), provider).build();
        let authorities = verifier.map_err(|_| {
            "this system names no authorities whose certificates can be trusted; install the package \
             ca-certificates, or name the server's authority in STARCITE_CA_FILE or SSL_CERT_FILE"
        })?;
        Ok(ClientTls::trusting(Trusted::Named { named, authorities }))
    }

    /// Trusts only the certificate in a file, whatever the server's name is. The file is read for
    /// each handshake.
    pub fn with_certificate(file: PathBuf) -> ClientTls {
        ClientTls::trusting(Trusted::Only(file))
    }

    fn trusting(trust: Trusted) -> ClientTls {
        let provider = crate::provider();
        let config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("the provider knows the usual versions")
            .with_root_certificates(RootCertStore::empty());
        ClientTls(Arc::new(trust.install(config.with_no_client_auth())))
    }

    /// Performs the TLS handshake with a server.
    ///
    /// # Errors
    /// Those of the socket, and why the handshake failed.
    pub fn agree<S: Read + Write>(
        &self,
        host: &str,
        mut socket: S,
    ) -> io::Result<ClientTlsStream<S>> {
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = ServerName::try_from(host).map_err(io::Error::other)?;
        let connection = ClientConnection::new(Arc::clone(&self.0), name);
        let mut connection = connection.map_err(io::Error::other)?;
        connection.complete_io(&mut socket).map_err(explained)?;
        Ok(StreamOwned::new(connection, socket))
    }
}

/// Adds advice to the two most frequent errors.
fn explained(error: io::Error) -> io::Error {
    let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<Error>());
    let text = match cause {
        Some(Error::InvalidCertificate(wrong)) => {
            format!(
                "the server's certificate is not trusted: {wrong}; STARCITE_CA_FILE adds a file \
                 of authorities to those of the system or SSL_CERT_FILE"
            )
        }
        Some(Error::InvalidMessage(InvalidMessage::InvalidContentType)) => {
            "the server speaks no TLS there; try http://".to_owned()
        }
        _ => return error,
    };
    io::Error::new(ErrorKind::InvalidData, text)
}

#[derive(Debug)]
enum Trusted {
    /// Only the certificate in this file.
    Only(PathBuf),
    /// The certificates that the system lists, and those signed by one of them.
    Named { named: Vec<CertificateDer<'static>>, authorities: Arc<WebPkiServerVerifier> },
}

impl Trust for Trusted {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        match self {
            Trusted::Only(file) => {
                let known = pem::read_certificates(file);
                if *end_entity != known.map_err(Error::General)?[0] {
                    return Err(CertificateError::ApplicationVerificationFailure.into());
                }
            }
            // No authority has signed a self-signed certificate, so it is compared itself.
            Trusted::Named { named, .. } if named.contains(end_entity) => {
                verify_server_name(&ParsedCertificate::try_from(end_entity)?, name)?;
            }
            Trusted::Named { authorities, .. } => {
                authorities.verify_server_cert(end_entity, intermediates, name, &[], now)?;
            }
        }
        Ok(())
    }
}
