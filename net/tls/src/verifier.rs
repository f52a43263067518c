//! The verifier of server certificates. Its users differ only in which certificates they trust.

use std::fmt::Debug;
use std::sync::Arc;

use rustls::CertificateError::BadSignature;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    verify_tls13_signature_with_raw_key,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::certificate::{Certificate, verifies};

/// Decides which certificates a client trusts.
pub trait Trust: Debug + Send + Sync + Sized + 'static {
    /// # Errors
    /// Why the certificate is not trusted.
    fn check(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error>;

    /// Replaces the verifier of a configuration.
    fn install(self, mut config: ClientConfig) -> ClientConfig {
        let algorithms = config.crypto_provider().signature_verification_algorithms;
        config.dangerous().set_certificate_verifier(Arc::new(Verifier { trust: self, algorithms }));
        config
    }
}

#[derive(Debug)]
struct Verifier<T> {
    trust: T,
    algorithms: WebPkiSupportedAlgorithms,
}

impl<T: Trust> ServerCertVerifier for Verifier<T> {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.trust.check(end_entity, intermediates, name, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_alone(certificate) else {
            return verify_tls12_signature(message, certificate, signed, &self.algorithms);
        };
        let usable = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let mut usable = usable.flat_map(|(_, algorithms)| algorithms.iter());
        let is_valid = usable.any(|it| verifies(*it, key, message, signed.signature()));
        is_valid.then(HandshakeSignatureValid::assertion).ok_or(BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(key) = key_alone(certificate) else {
            return verify_tls13_signature(message, certificate, signed, &self.algorithms);
        };
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// The key of a certificate that `webpki` cannot parse. A [`Trust`] may have accepted it.
fn key_alone<'a>(certificate: &'a CertificateDer<'_>) -> Option<&'a [u8]> {
    ParsedCertificate::try_from(certificate).err()?;
    Some(Certificate::read(certificate)?.key())
}
