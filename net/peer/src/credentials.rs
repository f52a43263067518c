//! The certificates for TLS between nodes, and their verification. The files are reloaded
//! regularly, so that certificates can be renewed while the node runs.
//!
//! Both ends present a certificate that is signed by the configured authorities and holds the
//! node's name or its host. TLS 1.3 only. Sessions are not resumed, so certificates are verified on
//! every connection.

use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};

use model::cluster::NodeName;
use model::config::{ClusterConfig, Host, TlsFiles};
use rustls::client::{Resumption, verify_server_cert_signed_by_trust_anchor};
use rustls::crypto::{CryptoProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    ClientConfig, ClientConnection, Error, RootCertStore, ServerConfig, ServerConnection, version,
};
use tls::pem::{self, Renewable, Watch};
use tls::{Expiry, InUse, Trust};

use super::records::{Records, holds_any, of_certificate};

/// A node's certificate and the authorities that it trusts. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Credentials(Arc<Kept>, Watch);

#[derive(Debug)]
struct Kept {
    files: TlsFiles,
    cluster: ClusterConfig,
    current: Mutex<Arc<Keyring>>,
}

impl Credentials {
    /// Reads the files of the configuration, if there are any. Checks them for changes every ten
    /// seconds, as long as a reference to the value exists.
    ///
    /// # Errors
    /// Which file cannot be read, or why other nodes would refuse the certificate: one line for the
    /// operator.
    pub fn load(cluster: &ClusterConfig) -> Result<Option<Credentials>, String> {
        let Some(files) = cluster.tls.clone() else { return Ok(None) };
        let current = Keyring::new(&Contents::read(&files)?, &files, cluster)?;
        let (cluster, current) = (cluster.clone(), Mutex::new(Arc::new(current)));
        let kept = Arc::new(Kept { files, cluster, current });
        let watch = Watch::start(Arc::downgrade(&kept))?;
        Ok(Some(Credentials(kept, watch)))
    }

    pub fn in_use(&self) -> InUse {
        InUse { expiry: self.current().expiry, reload_failure: self.1.failure() }
    }

    /// TLS for dialing a node with these names.
    pub(crate) fn dialing(&self, names: Names) -> Records {
        let current = self.current();
        // This name is neither sent nor compared: the verifier knows all names.
        let any = ServerName::try_from("node").expect("a name");
        let config = Arc::new(current.dialing(names));
        let connection = ClientConnection::new(config, any).expect("the settings are of one piece");
        Records::new(connection.into())
    }

    /// TLS for a connection that another node dialed.
    pub(crate) fn accepting(&self) -> Records {
        let config = Arc::clone(&self.current().accepting);
        let connection = ServerConnection::new(config).expect("the settings are of one piece");
        Records::new(connection.into())
    }

    fn current(&self) -> Arc<Keyring> {
        Arc::clone(&self.0.current.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

impl Renewable for Kept {
    fn renew(&self) -> Result<bool, String> {
        let contents = Contents::read(&self.files)?;
        let known = self.current.lock().unwrap_or_else(PoisonError::into_inner).digest;
        if known == contents.digest() {
            return Ok(false);
        }
        let keyring = Keyring::new(&contents, &self.files, &self.cluster)?;
        *self.current.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(keyring);
        Ok(true)
    }
}

#[cfg(test)]
impl Credentials {
    /// Reloads the files. Returns whether they have changed.
    pub(crate) fn look(&self) -> Result<bool, String> {
        self.0.renew()
    }
}

struct Contents {
    certificate: Vec<u8>,
    key: Vec<u8>,
    authorities: Vec<u8>,
}

impl Contents {
    fn read(files: &TlsFiles) -> Result<Contents, String> {
        Ok(Contents {
            certificate: pem::read(&files.certificate)?,
            key: pem::read(&files.key)?,
            authorities: pem::read(&files.authorities)?,
        })
    }

    fn digest(&self) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new();
        for part in [&self.certificate, &self.key, &self.authorities] {
            hasher.update(&(part.len() as u64).to_le_bytes());
            hasher.update(part);
        }
        *hasher.finalize().as_bytes()
    }
}

/// The TLS settings made from the files.
#[derive(Debug)]
struct Keyring {
    /// A hash of the files' contents.
    digest: [u8; 32],
    expiry: Expiry,
    /// For connections that other nodes dial.
    accepting: Arc<ServerConfig>,
    /// For connections that this node dials, without the names of the other end.
    dialing: ClientConfig,
    roots: Arc<RootCertStore>,
}

impl Keyring {
    fn new(
        contents: &Contents,
        files: &TlsFiles,
        cluster: &ClusterConfig,
    ) -> Result<Keyring, String> {
        let certificates = pem::certificates(&files.certificate, &contents.certificate)?;
        let trusted = pem::certificates(&files.authorities, &contents.authorities)?;
        let expiry = Expiry::of(&certificates, &trusted);
        let authorities = authorities(&files.authorities, trusted)?;
        let key = pem::key(&files.key, &contents.key)?;
        let provider = tls::provider();
        let algorithms = provider.signature_verification_algorithms;
        let own = Names::of(&cluster.own, cluster.host_of(&cluster.own));
        check(&certificates, &authorities, algorithms, own.each()).map_err(|error| {
            let wrong = match &error {
                Error::InvalidCertificate(wrong) => of_certificate(wrong),
                other => format!("is not taken: {other}"),
            };
            format!("{}: this node's certificate {wrong}", files.certificate.display())
        })?;
        let mismatched = |error: Error| pem::mismatched(&files.key, &files.certificate, &error);
        let accepting = accepting(&provider, &authorities, (certificates.clone(), key.clone_key()));
        let roots = Arc::clone(&authorities);
        let dialing = dialing(&provider, &roots, (certificates, key));
        Ok(Keyring {
            digest: contents.digest(),
            expiry,
            accepting: Arc::new(accepting.map_err(mismatched)?),
            dialing: dialing.map_err(mismatched)?,
            roots,
        })
    }

    /// The settings for dialing a node with these names.
    fn dialing(&self, names: Names) -> ClientConfig {
        let algorithms = self.dialing.crypto_provider().signature_verification_algorithms;
        DialedNode { roots: Arc::clone(&self.roots), algorithms, names }
            .install(self.dialing.clone())
    }
}

/// A certificate chain and its private key.
type Shown = (Vec<CertificateDer<'static>>, PrivateKeyDer<'static>);

fn accepting(
    provider: &Arc<CryptoProvider>,
    authorities: &Arc<RootCertStore>,
    (certificates, key): Shown,
) -> Result<ServerConfig, Error> {
    let verifier =
        WebPkiClientVerifier::builder_with_provider(Arc::clone(authorities), Arc::clone(provider));
    let verifier = verifier.build().map_err(|error| Error::General(error.to_string()))?;
    let mut config = ServerConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_client_cert_verifier(verifier)
        .with_single_cert(certificates, key)?;
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(config)
}

fn dialing(
    provider: &Arc<CryptoProvider>,
    roots: &Arc<RootCertStore>,
    (certificates, key): Shown,
) -> Result<ClientConfig, Error> {
    let mut config = ClientConfig::builder_with_provider(Arc::clone(provider))
        .with_protocol_versions(&[&version::TLS13])?
        .with_root_certificates(Arc::clone(roots))
        .with_client_auth_cert(certificates, key)?;
    config.resumption = Resumption::disabled();
    config.enable_sni = false;
    Ok(config)
}

fn authorities(
    path: &Path,
    trusted: Vec<CertificateDer<'_>>,
) -> Result<Arc<RootCertStore>, String> {
    let mut roots = RootCertStore::empty();
    for certificate in trusted {
        let added = roots.add(certificate);
        added.map_err(|error| format!("{}: no authority: {error}", path.display()))?;
    }
    Ok(Arc::new(roots))
}

/// Checks that other nodes accept this certificate, on either end of a connection.
fn check(
    certificates: &[CertificateDer<'static>],
    roots: &Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    names: &[ServerName<'static>],
) -> Result<(), Error> {
    let (own, between) = certificates.split_first().expect("there is one");
    let now = UnixTime::now();
    let parsed = ParsedCertificate::try_from(own)?;
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, between, now, algorithms.all)?;
    holds_any(&parsed, names)?;
    let provider = tls::provider();
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::clone(roots), provider);
    let verifier = verifier.build().map_err(|error| Error::General(error.to_string()))?;
    verifier.verify_client_cert(own, between, now).map(drop)
}

/// The names of which a node's certificate must hold one.
#[derive(Debug, Clone)]
pub(crate) struct Names(Vec<ServerName<'static>>);

impl Names {
    /// A node's name, if it is valid as a host name, and its hosts.
    pub(crate) fn of(name: &NodeName, hosts: impl IntoIterator<Item = Host>) -> Names {
        let hosts = hosts.into_iter().filter_map(|host| match host {
            Host::Address(address) => Some(ServerName::IpAddress(address.into())),
            Host::Name(name) => ServerName::try_from(String::from(name)).ok(),
        });
        let named = ServerName::try_from(name.as_str().to_owned()).ok();
        Names(named.into_iter().chain(hosts).collect())
    }

    pub(crate) fn each(&self) -> &[ServerName<'static>] {
        &self.0
    }
}

/// Trusts only the node that was dialed.
#[derive(Debug)]
struct DialedNode {
    roots: Arc<RootCertStore>,
    algorithms: WebPkiSupportedAlgorithms,
    names: Names,
}

impl Trust for DialedNode {
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        let (roots, algorithms) = (&self.roots, self.algorithms.all);
        let certificate = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &certificate,
            roots,
            intermediates,
            now,
            algorithms,
        )?;
        holds_any(&certificate, self.names.each())
    }
}
