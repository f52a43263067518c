//! What `webpki` does not read of X.509 certificates: their expiry, their hosts, and what only
//! PostgreSQL's own clients accept. They accept version 1, and the server's name in the subject if
//! there is no subject alternative name.

use std::net::IpAddr;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};
use x509_parser::asn1_rs::{Any, FromDer, Oid};
use x509_parser::certificate::X509Certificate;
use x509_parser::extensions::{GeneralName, ParsedExtension};
use x509_parser::public_key::PublicKey;
use x509_parser::x509::{AlgorithmIdentifier, SubjectPublicKeyInfo};

/// A certificate that has not been verified yet.
#[derive(Debug)]
pub struct Certificate<'a>(X509Certificate<'a>);

impl<'a> Certificate<'a> {
    /// Returns `None` if the data is malformed.
    pub fn read(der: &'a [u8]) -> Option<Certificate<'a>> {
        let (_, parsed) = X509Certificate::from_der(der).ok()?;
        let is_consistent = parsed.signature_algorithm == parsed.tbs_certificate.signature;
        is_consistent.then_some(Certificate(parsed))
    }

    /// The server's public key, as the certificate encodes it.
    pub fn key(&self) -> &'a [u8] {
        self.0.tbs_certificate.subject_pki.raw
    }

    /// The size of its key; `None` unless that is an RSA key.
    pub fn rsa_bits(&self) -> Option<usize> {
        let PublicKey::RSA(key) = self.0.public_key().parsed().ok()? else { return None };
        Some(key.key_size())
    }

    /// The algorithm of the signature, without its parameters.
    pub fn algorithm(&self) -> &[u8] {
        self.0.signature_algorithm.algorithm.as_bytes()
    }

    pub fn is_valid(&self, now: UnixTime) -> bool {
        let validity = self.0.validity();
        let seconds = validity.not_before.timestamp()..=validity.not_after.timestamp();
        i64::try_from(now.as_secs()).is_ok_and(|now| seconds.contains(&now))
    }

    /// When it expires; `None` if that is before 1970.
    pub fn expires_at(&self) -> Option<SystemTime> {
        let seconds = u64::try_from(self.0.validity().not_after.timestamp()).ok()?;
        Some(UNIX_EPOCH + Duration::from_secs(seconds))
    }

    /// Whether no extension restricts its use, except for those that `is_authority` reads.
    pub fn is_unrestricted(&self) -> bool {
        self.0.extensions().iter().all(|extension| {
            matches!(
                extension.parsed_extension(),
                ParsedExtension::AuthorityKeyIdentifier(_)
                    | ParsedExtension::BasicConstraints(_)
                    | ParsedExtension::KeyUsage(_)
                    | ParsedExtension::SubjectAlternativeName(_)
                    | ParsedExtension::SubjectKeyIdentifier(_)
            )
        })
    }

    /// Whether it may sign other certificates, with `between` intermediate authorities below it.
    pub fn is_authority(&self, between: u8) -> bool {
        let Ok(Some(constraints)) = self.0.basic_constraints() else { return false };
        let Ok(usage) = self.0.key_usage() else { return false };
        constraints.value.ca
            && constraints.value.path_len_constraint.is_none_or(|most| u32::from(between) <= most)
            && usage.is_none_or(|usage| usage.value.key_cert_sign())
    }

    /// Whether it is signed with the key of `issuer`.
    pub fn is_signed_by(
        &self,
        issuer: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let signed = self.0.tbs_certificate.as_ref();
        self.0.issuer().as_raw() == issuer.0.subject().as_raw()
            && algorithms.iter().any(|algorithm| {
                is_algorithm(&self.0.signature_algorithm, algorithm.signature_alg_id().as_ref())
                    && verifies(*algorithm, issuer.key(), signed, &self.0.signature_value.data)
            })
    }

    /// [`Certificate::is_signed_by`] with any supported algorithm, for an issuer in DER.
    pub fn is_issued_by(&self, issuer: &[u8]) -> bool {
        let algorithms = crate::provider().signature_verification_algorithms.all;
        Certificate::read(issuer).is_some_and(|issuer| self.is_signed_by(&issuer, algorithms))
    }

    /// Whether its subject is a name or an address. The subject counts only if there is no
    /// alternative name of that kind, which `webpki` checks.
    pub fn is_for(&self, host: &str, is_address: bool) -> bool {
        let Ok(names) = self.0.subject_alternative_name() else { return false };
        let mut names = names.iter().flat_map(|names| &names.value.general_names);
        let is_named = names.any(|name| match name {
            GeneralName::IPAddress(_) => is_address,
            GeneralName::DNSName(_) => !is_address,
            other => matches!(other, GeneralName::Invalid(..)),
        });
        !is_named && self.common_name().is_some_and(|name| is_same_host(name, host))
    }

    /// The host names and addresses among its alternative names.
    pub fn hosts(&self) -> Vec<String> {
        let Ok(Some(names)) = self.0.subject_alternative_name() else { return Vec::new() };
        let host = |name: &GeneralName<'_>| match *name {
            GeneralName::DNSName(name) => Some(name.to_owned()),
            GeneralName::IPAddress(bytes) => {
                let short = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
                let address = short.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                address.ok().map(|address| address.to_string())
            }
            _ => None,
        };
        names.value.general_names.iter().filter_map(host).collect()
    }

    fn common_name(&self) -> Option<&str> {
        std::str::from_utf8(self.0.subject().iter_common_name().next()?.as_slice()).ok()
    }
}

/// Whether a signature of a message is valid.
pub(crate) fn verifies(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    SubjectPublicKeyInfo::from_der(key).is_ok_and(|(_, key)| {
        is_algorithm(&key.algorithm, algorithm.public_key_alg_id().as_ref())
            && algorithm.verify_signature(&key.subject_public_key.data, message, signature).is_ok()
    })
}

/// Compares with an identifier of rustls, which is the DER of an OID and of its parameters.
fn is_algorithm(parsed: &AlgorithmIdentifier<'_>, der: &[u8]) -> bool {
    let Ok((rest, oid)) = Oid::from_der(der) else { return false };
    let parameters = Any::from_der(rest).ok().map(|(_, any)| (any.tag(), any.data));
    parsed.algorithm.as_bytes() == oid.as_bytes()
        && parsed.parameters.as_ref().map(|any| (any.tag(), any.data)) == parameters
}

/// Whether a name matches the host. `*.` matches its first label.
fn is_same_host(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let rest = host.split_once('.').map(|(_, rest)| rest);
    name.eq_ignore_ascii_case(host)
        || (name.strip_prefix("*.").zip(rest))
            .is_some_and(|(name, rest)| name.eq_ignore_ascii_case(rest))
}
