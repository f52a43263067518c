//! Public keys as issuers publish them (JWK), and verification of signatures. A set may hold keys
//! for other purposes. Keys with another use or of an unknown type are ignored (RFC 7517, section
//! 5).

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED, ECDSA_P384_SHA384_FIXED, ED25519, RSA_PKCS1_2048_8192_SHA256,
    RSA_PKCS1_2048_8192_SHA384, RSA_PKCS1_2048_8192_SHA512, RSA_PSS_2048_8192_SHA256,
    RSA_PSS_2048_8192_SHA384, RSA_PSS_2048_8192_SHA512, RsaParameters, RsaPublicKeyComponents,
    UnparsedPublicKey, VerificationAlgorithm,
};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::json::{Json, JsonObject};

/// The smallest and the largest RSA key that the algorithms below accept.
const RSA_BITS_MIN: usize = 2_048;
const RSA_BITS_MAX: usize = 8_192;

/// Key types.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Family {
    Rsa,
    P256,
    P384,
    Ed25519,
}

#[derive(Debug)]
pub(super) struct Algorithm {
    /// Its name in the header of a token (`alg`).
    pub(super) name: &'static str,
    /// The key type it needs.
    family: Family,
    check: Check,
}

#[derive(Debug)]
enum Check {
    Rsa(&'static RsaParameters),
    Curve(&'static dyn VerificationAlgorithm),
}

/// The accepted algorithms. None uses a shared secret (HMAC): an attacker could otherwise sign with
/// the public key as the secret.
pub(super) static ALGORITHMS: [Algorithm; 10] = [
    Algorithm::rsa("RS256", &RSA_PKCS1_2048_8192_SHA256),
    Algorithm::rsa("RS384", &RSA_PKCS1_2048_8192_SHA384),
    Algorithm::rsa("RS512", &RSA_PKCS1_2048_8192_SHA512),
    Algorithm::rsa("PS256", &RSA_PSS_2048_8192_SHA256),
    Algorithm::rsa("PS384", &RSA_PSS_2048_8192_SHA384),
    Algorithm::rsa("PS512", &RSA_PSS_2048_8192_SHA512),
    Algorithm::curve("ES256", Family::P256, &ECDSA_P256_SHA256_FIXED),
    Algorithm::curve("ES384", Family::P384, &ECDSA_P384_SHA384_FIXED),
    Algorithm::curve("EdDSA", Family::Ed25519, &ED25519),
    // The newer name of the same algorithm (RFC 9864).
    Algorithm::curve("Ed25519", Family::Ed25519, &ED25519),
];

impl Algorithm {
    const fn rsa(name: &'static str, parameters: &'static RsaParameters) -> Algorithm {
        Algorithm { name, family: Family::Rsa, check: Check::Rsa(parameters) }
    }

    const fn curve(
        name: &'static str,
        family: Family,
        algorithm: &'static dyn VerificationAlgorithm,
    ) -> Algorithm {
        Algorithm { name, family, check: Check::Curve(algorithm) }
    }

    /// The algorithm with this name, if it is accepted.
    pub(super) fn named(name: &str) -> Option<&'static Algorithm> {
        ALGORITHMS.iter().find(|algorithm| algorithm.name == name)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Key {
    kid: Box<str>,
    family: Family,
    /// The only algorithm that an RSA key may be used with, if it names one. Other key types have
    /// just one.
    only: Option<&'static str>,
    numbers: Numbers,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Numbers {
    Rsa { modulus: Vec<u8>, exponent: Vec<u8> },
    Point(Vec<u8>),
}

impl Key {
    /// Whether this key matches the key id and the algorithm in a token's header.
    pub(super) fn is_for(&self, kid: &str, algorithm: &Algorithm) -> bool {
        *self.kid == *kid
            && self.family == algorithm.family
            && self.only.is_none_or(|only| only == algorithm.name)
    }

    pub(super) fn signed(&self, algorithm: &Algorithm, message: &[u8], signature: &[u8]) -> bool {
        match (&self.numbers, &algorithm.check) {
            (Numbers::Rsa { modulus, exponent }, Check::Rsa(parameters)) => {
                let key = RsaPublicKeyComponents { n: modulus, e: exponent };
                key.verify(parameters, message, signature).is_ok()
            }
            (Numbers::Point(point), Check::Curve(algorithm)) => {
                UnparsedPublicKey::new(*algorithm, point).verify(message, signature).is_ok()
            }
            (Numbers::Rsa { .. }, Check::Curve(_)) | (Numbers::Point(_), Check::Rsa(_)) => false,
        }
    }

    /// Parses a key.
    ///
    /// # Errors
    /// Why the key cannot be used; the text follows the key's name.
    fn read(key: &JsonObject<'_>) -> Result<Key, String> {
        let text = |name: &str| match key.get(name).filter(|value| !value.is_null()) {
            None => Ok(None),
            Some(value) => match value.as_str() {
                Some(text) => Ok(Some(text).filter(|text| !text.is_empty())),
                None => Err(format!("has {value} in {name}, not a text")),
            },
        };
        if let Some(purpose) = text("use")?.filter(|purpose| purpose != "sig") {
            return Err(format!("has use {purpose:?}, not \"sig\""));
        }
        if let Some(operations) = key.get("key_ops").and_then(|list| list.as_array())
            && !operations.iter().any(|operation| operation.is_str("verify"))
        {
            return Err("has key_ops without \"verify\"".to_owned());
        }
        let (kty, crv) = (text("kty")?.unwrap_or_default(), text("crv")?.unwrap_or_default());
        let family = match (&*kty, &*crv) {
            ("RSA", _) => Family::Rsa,
            ("EC", "P-256") => Family::P256,
            ("EC", "P-384") => Family::P384,
            ("OKP", "Ed25519") => Family::Ed25519,
            _ => return Err(format!("is of a kind that is not taken: kty {kty:?}, crv {crv:?}")),
        };
        let only = match text("alg")? {
            None => None,
            Some(name) => {
                let algorithm = Algorithm::named(&name).filter(|known| known.family == family);
                Some(algorithm.ok_or_else(|| format!("has alg {name:?}, which is not taken"))?.name)
            }
        };
        let bytes = |name: &str| {
            // Some libraries add padding, which JWKs must not have.
            let digits = text(name)?.unwrap_or_default();
            let digits = digits.trim_end_matches('=');
            let bytes = URL_SAFE_NO_PAD.decode(digits).ok().filter(|bytes| !bytes.is_empty());
            bytes.ok_or_else(|| format!("has no number in URL-safe base64 in {name}"))
        };
        let numbers = match family {
            Family::Rsa => {
                let (modulus, exponent) = (number(&bytes("n")?), number(&bytes("e")?));
                let bits = bits(&modulus);
                if !(RSA_BITS_MIN..=RSA_BITS_MAX).contains(&bits) {
                    return Err(format!(
                        "has {bits} bits; RSA keys need {RSA_BITS_MIN} to {RSA_BITS_MAX}"
                    ));
                }
                Numbers::Rsa { modulus, exponent }
            }
            Family::P256 => point(&bytes("x")?, &bytes("y")?, 32)?,
            Family::P384 => point(&bytes("x")?, &bytes("y")?, 48)?,
            Family::Ed25519 => match bytes("x")? {
                x if x.len() == 32 => Numbers::Point(x),
                x => return Err(format!("has {} bytes in x, not 32", x.len())),
            },
        };
        let kid = text("kid")?.ok_or("has no kid, by which tokens name it")?.into();
        Ok(Key { kid, family, only: only.filter(|_| family == Family::Rsa), numbers })
    }
}

/// A number without leading zero bytes, which some libraries add.
fn number(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().copied().skip_while(|byte| *byte == 0).collect()
}

fn bits(number: &[u8]) -> usize {
    number.first().map_or(0, |first| 8 * number.len() - first.leading_zeros() as usize)
}

/// A point on a curve whose coordinates have `size` bytes. Some libraries write shorter or longer
/// ones.
fn point(x: &[u8], y: &[u8], size: usize) -> Result<Numbers, String> {
    // 4 marks an uncompressed point.
    let mut point = vec![4];
    for (name, coordinate) in [("x", number(x)), ("y", number(y))] {
        let zeros = size.checked_sub(coordinate.len());
        let zeros = zeros.ok_or_else(|| format!("has more than {size} bytes in {name}"))?;
        point.resize(point.len() + zeros, 0);
        point.extend(coordinate);
    }
    Ok(Numbers::Point(point))
}

/// Parses a key set: the keys that can verify tokens, and why each of the others cannot.
///
/// # Errors
/// If the document is not a key set.
pub(super) fn parse(document: &[u8]) -> Result<(Vec<Key>, Vec<String>), String> {
    let set = Json::parse_strict(document)
        .map_err(|error| format!("the answer is no JSON object: {error}"))?;
    let all = set.get("keys").and_then(|keys| keys.as_array());
    let all = all.ok_or("the answer is no JSON Web Key Set: it has no list `keys`")?;
    let (mut keys, mut others) = (Vec::new(), Vec::new());
    for (place, key) in all.into_iter().enumerate() {
        let read = key
            .as_object()
            .ok_or_else(|| "is no object".to_owned())
            .and_then(|key| Key::read(&key));
        match read {
            Ok(key) => keys.push(key),
            Err(why) => {
                let name = key.member("kid").as_str();
                let name = name.map_or_else(String::new, |kid| format!(" ({kid})"));
                others.push(format!("key {place}{name} {why}"));
            }
        }
    }
    Ok((keys, others))
}
