//! TLS for database connections: certificate verification, and the connector that `tokio-postgres`
//! calls.

use std::fmt::Display;
use std::io;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use aws_lc_rs::digest;
use model::config::{Authorities, DatabaseTls, TlsMode, TlsVersions};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, Error, RootCertStore, SupportedProtocolVersion};
use tls::certificate::Certificate;
use tls::{Trust, pem};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_postgres::Socket;
use tokio_postgres::tls::{ChannelBinding, MakeTlsConnect, TlsConnect, TlsStream};
use tokio_rustls::TlsConnector;

use crate::error::SetupError;
use crate::tls::system_authorities;

/// The most intermediate certificates between the server's certificate and a trusted one.
const BETWEEN_MAX: u8 = 3;

/// Creates TLS connections with the options of one connection string.
#[derive(Clone)]
pub(super) struct Connector(TlsConnector);

impl Connector {
    /// # Errors
    /// If a file cannot be read, or the system has no trusted authorities. The text follows `NAME:
    /// `.
    pub(super) fn new(settings: &DatabaseTls) -> Result<Connector, SetupError> {
        let versions: &[&SupportedProtocolVersion] = match settings.versions {
            TlsVersions::Both => &[&TLS12, &TLS13],
            TlsVersions::Tls12 => &[&TLS12],
            TlsVersions::Tls13 => &[&TLS13],
        };
        let provider = tls::provider();
        let keys = provider.key_provider;
        let verifier = Verifier {
            mode: settings.mode,
            algorithms: provider.signature_verification_algorithms,
            roots: RootCertStore::empty(),
            trusted: Vec::new(),
        };
        let verifier = match (settings.mode, &settings.authorities) {
            (TlsMode::VerifyCa | TlsMode::VerifyFull, Authorities::File(file)) => {
                verifier.trusting(certificates("sslrootcert", file)?)?
            }
            (TlsMode::VerifyCa | TlsMode::VerifyFull, Authorities::System) => {
                Verifier { roots: system_authorities()?, ..verifier }
            }
            _ => verifier,
        };
        let unusable = |error: &Error| SetupError(format!("TLS cannot be used: {error}"));
        let config = ClientConfig::builder_with_provider(provider).with_protocol_versions(versions);
        let config = config.map_err(|error| unusable(&error))?;
        let config = config.with_root_certificates(RootCertStore::empty());
        let mut config =
            match settings.certificate.as_ref().filter(|_| settings.mode != TlsMode::Disable) {
                None => config.with_no_client_auth(),
                Some((certificate, key)) => {
                    let chain = certificates("sslcert", certificate)?;
                    let unusable =
                        |error: String| SetupError(format!("its sslkey cannot be used: {error}"));
                    let bytes = pem::read(key).map_err(unusable)?;
                    let parsed = pem::key(key, &bytes).map_err(unusable)?;
                    let loaded = keys.load_private_key(parsed);
                    let refused =
                        |error: &dyn Display| unusable(format!("{}: {error}", key.display()));
                    let key = loaded.map_err(|error| refused(&error))?;
                    let is_its = |public: SubjectPublicKeyInfoDer<'_>| {
                        Certificate::read(&chain[0]).is_some_and(|shown| *shown.key() == *public)
                    };
                    if !key.public_key().is_none_or(is_its) {
                        return Err(refused(&"it does not belong to the certificate"));
                    }
                    // `with_client_auth_cert` refuses certificates of version 1.
                    let shown = SingleCertAndKey::from(CertifiedKey::new(chain, key));
                    config.with_client_cert_resolver(Arc::new(shown))
                }
            };
        config.enable_sni = settings.tells_name;
        // Channel binding ties the password to the server's current certificate, which a resumed
        // session does not show.
        config.resumption = Resumption::disabled();
        if settings.is_direct {
            config.alpn_protocols = vec![b"postgresql".to_vec()];
        }
        Ok(Connector(TlsConnector::from(Arc::new(verifier.install(config)))))
    }
}

/// The certificates in the file of an option.
fn certificates(option: &str, file: &Path) -> Result<Vec<CertificateDer<'static>>, SetupError> {
    let found = pem::read(file).and_then(|bytes| pem::certificates(file, &bytes));
    found.map_err(|error| SetupError(format!("its {option} cannot be used: {error}")))
}

/// Verifies a server's certificate as PostgreSQL's own clients do. It also accepts two kinds that
/// `webpki` refuses for their form: certificates without extensions, as `openssl x509 -req` creates
/// them, and self-signed ones, as `openssl req -x509` does.
#[derive(Debug)]
struct Verifier {
    mode: TlsMode,
    algorithms: WebPkiSupportedAlgorithms,
    roots: RootCertStore,
    /// The trusted certificates as they are in the file.
    trusted: Vec<CertificateDer<'static>>,
}

impl Verifier {
    fn trusting(mut self, trusted: Vec<CertificateDer<'static>>) -> Result<Verifier, SetupError> {
        for certificate in &trusted {
            let added = self.roots.add(certificate.clone());
            added
                .map_err(|error| SetupError(format!("its sslrootcert cannot be used: {error}")))?;
        }
        self.trusted = trusted;
        Ok(self)
    }

    /// Whether a certificate is trusted itself, or signed by a trusted one, possibly through
    /// intermediates.
    fn is_trusted(
        &self,
        der: &CertificateDer<'_>,
        certificate: &Certificate<'_>,
        others: &[CertificateDer<'_>],
        between: u8,
        now: UnixTime,
    ) -> bool {
        let signs =
            |issuer: &Certificate<'_>| certificate.is_signed_by(issuer, self.algorithms.all);
        let read = |der: &&CertificateDer<'_>| {
            Certificate::read(der).is_some_and(|issuer| issuer.is_unrestricted() && signs(&issuer))
        };
        certificate.is_valid(now)
            && certificate.is_unrestricted()
            && (between == 0 && self.trusted.iter().any(|trusted| trusted == der)
                || self.trusted.iter().any(|trusted| read(&trusted))
                || between < BETWEEN_MAX
                    && others.iter().filter(read).any(|other| {
                        let issuer = Certificate::read(other);
                        issuer.is_some_and(|issuer| {
                            issuer.is_authority(between)
                                && self.is_trusted(other, &issuer, others, between + 1, now)
                        })
                    }))
    }
}

impl Trust for Verifier {
    fn check(
        &self,
        der: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        if !matches!(self.mode, TlsMode::VerifyCa | TlsMode::VerifyFull) {
            return Ok(());
        }
        let certificate = Certificate::read(der).ok_or(CertificateError::BadEncoding)?;
        let parsed = ParsedCertificate::try_from(der);
        let parsed = parsed.as_ref().map_err(Clone::clone);
        let algorithms = self.algorithms.all;
        let chain = parsed.clone().and_then(|parsed| {
            verify_server_cert_signed_by_trust_anchor(parsed, &self.roots, others, now, algorithms)
        });
        if let Err(error) = chain
            && !self.is_trusted(der, &certificate, others, 0, now)
        {
            return Err(match error {
                // `webpki` refused only the certificate's form; the reason here is its date or its
                // issuer.
                Error::InvalidCertificate(CertificateError::Other(_)) => {
                    let is_valid = certificate.is_valid(now);
                    let expired = CertificateError::Expired;
                    if is_valid { CertificateError::UnknownIssuer } else { expired }.into()
                }
                error => error,
            });
        }
        if self.mode == TlsMode::VerifyFull {
            let named = parsed.and_then(|parsed| verify_server_name(parsed, name));
            let is_address = matches!(name, ServerName::IpAddress(_));
            if named.is_err() && !certificate.is_for(&name.to_str(), is_address) {
                return Err(CertificateError::NotValidForName.into());
            }
        }
        Ok(())
    }
}

impl MakeTlsConnect<Socket> for Connector {
    type Stream = Stream;
    type TlsConnect = Handshake;
    type Error = io::Error;

    fn make_tls_connect(&mut self, host: &str) -> io::Result<Handshake> {
        Ok(Handshake { connector: self.0.clone(), host: host.to_owned() })
    }
}

/// A TLS handshake that begins if the server supports TLS. Over a Unix socket `host` is empty.
pub(super) struct Handshake {
    connector: TlsConnector,
    host: String,
}

impl TlsConnect<Socket> for Handshake {
    type Stream = Stream;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Stream>> + Send>>;

    fn connect(self, socket: Socket) -> Self::Future {
        Box::pin(async move {
            let name = ServerName::try_from(self.host).map_err(io::Error::other)?;
            Ok(Stream(self.connector.connect(name, socket).await?))
        })
    }
}

pub(super) struct Stream(tokio_rustls::client::TlsStream<Socket>);

impl TlsStream for Stream {
    /// The hash of the server's certificate (RFC 5929, section 4.1).
    fn channel_binding(&self) -> ChannelBinding {
        let certificate = self.0.get_ref().1.peer_certificates().and_then(<[_]>::first);
        let hash = certificate.and_then(|certificate| {
            let algorithm = hash_of(Certificate::read(certificate)?.algorithm())?;
            Some(digest::digest(algorithm, certificate).as_ref().to_vec())
        });
        hash.map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// The hash function of a signature algorithm; SHA-256 instead of older ones.
fn hash_of(signature: &[u8]) -> Option<&'static digest::Algorithm> {
    const RSA: &[u8] = &[0x2a, 0x86, 0x48, 0x86, 0xf7, 0x0d, 1, 1];
    const ECDSA: &[u8] = &[0x2a, 0x86, 0x48, 0xce, 0x3d, 4];
    let rsa = signature.strip_prefix(RSA);
    let ecdsa = signature.strip_prefix(ECDSA);
    match (rsa, ecdsa) {
        (Some([4 | 5 | 11]), _) | (_, Some([1] | [3, 2])) => Some(&digest::SHA256),
        (Some([12]), _) | (_, Some([3, 3])) => Some(&digest::SHA384),
        (Some([13]), _) | (_, Some([3, 4])) => Some(&digest::SHA512),
        _ => None,
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
