//! The signature of all tokens that the cluster signs. It covers the prefix, so a token of one kind
//! never passes as another.
//!
//! ```text
//!  prefix | base64 of the claims as JSON | . | base64 of the HMAC-SHA-256 of all that precedes
//! ```

use aws_lc_rs::{hkdf, hmac};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::config::{AuthMode, TokenSettings};
use serde::Serialize;
use serde::de::DeserializeOwned;

/// Separates this key from others that are derived from the same secret.
const PURPOSE: &[u8] = b"starcite principal tokens 1";

/// Signs and verifies the tokens with one prefix.
#[derive(Debug)]
pub(super) struct Seal {
    prefix: &'static str,
    key: hmac::Key,
}

impl Seal {
    /// Derives the key from the cluster's secret. Each `mode` has its own key: a server without
    /// authentication signs tokens for every caller, and a server that takes tokens must not accept
    /// those.
    pub(super) fn new(prefix: &'static str, settings: &TokenSettings, mode: &AuthMode) -> Seal {
        let salt = hkdf::Salt::new(hkdf::HKDF_SHA256, settings.salt.expose());
        let secret = salt.extract(settings.secret.expose());
        let info = [PURPOSE, mode.name().as_bytes()];
        let key = secret.expand(&info, hmac::HMAC_SHA256).expect("a key is short enough");
        Seal { prefix, key: key.into() }
    }

    /// Tells keys apart without revealing them. No token begins with the signed text.
    pub(super) fn fingerprint(&self) -> String {
        URL_SAFE_NO_PAD.encode(&hmac::sign(&self.key, b"fingerprint").as_ref()[..6])
    }

    pub(super) fn sign(&self, claims: &impl Serialize) -> String {
        let claims = serde_json::to_vec(claims).expect("texts and numbers can be written");
        let signed = format!("{}{}", self.prefix, URL_SAFE_NO_PAD.encode(claims));
        let tag = hmac::sign(&self.key, signed.as_bytes());
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(tag))
    }

    /// The claims of a token.
    ///
    /// # Errors
    /// If the signature or the prefix is wrong.
    pub(super) fn verify<T: DeserializeOwned>(&self, token: &str) -> Result<T, &'static str> {
        const FORGED: &str = "The token was not signed by this cluster";
        let (signed, tag) = token.rsplit_once('.').ok_or(FORGED)?;
        let tag = URL_SAFE_NO_PAD.decode(tag).map_err(|_| FORGED)?;
        hmac::verify(&self.key, signed.as_bytes(), &tag).map_err(|_| FORGED)?;
        let claims = signed.strip_prefix(self.prefix).ok_or(FORGED)?;
        let claims = URL_SAFE_NO_PAD.decode(claims).map_err(|_| FORGED)?;
        serde_json::from_slice(&claims).map_err(|_| FORGED)
    }
}
