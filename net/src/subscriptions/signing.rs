//! The cluster's key, with which it signs calls of webhooks and makes the tokens of workers. It is
//! made with the first subscription, and lies in a session that no client sees. So all nodes have
//! the same one, also after a restart.

use aws_lc_rs::digest::{SHA256, digest};
use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Problem;
use model::error::Code;
use model::ids::SessionId;
use model::intent::SUBSCRIPTION_STATE;
use model::json::Json;
use serde_json::{Value, json};
use sessions::auth::callers::Credential;
use sessions::system;

use super::state::WakeName;
use super::store::Store;

/// The member of its session's metadata that holds the key.
const SEED: &str = "ed25519_seed";
/// What the key for tokens is derived for.
const TOKENS: &str = "starcite 2026-12 tokens of workers of subscriptions";

/// The key.
#[derive(Debug)]
pub(super) struct Signer {
    pair: Ed25519KeyPair,
    /// Its name: a digest of the public key.
    pub(super) kid: Box<str>,
    tokens: [u8; 32],
}

/// The session that holds the key.
pub(super) fn session() -> SessionId {
    SessionId::new([SUBSCRIPTION_STATE, "signing-key"].concat()).expect("it has a name")
}

/// The metadata of that session, with a new key.
///
/// # Errors
/// `InternalError` if the system has no random bytes.
pub(super) fn new_metadata() -> Result<Box<str>, Problem> {
    let seed: [u8; 32] = system::random()?;
    Ok(json!({SEED: URL_SAFE_NO_PAD.encode(seed)}).to_string().into())
}

impl Signer {
    /// Reads the key; `None` if there is none yet.
    pub(super) async fn read(store: &Store) -> Result<Option<Signer>, Problem> {
        // Clients of 0.1.0 could give a session this id, but not make a stream.
        let Some(row) =
            store.row(&session()).await?.filter(|row| !row.importing && row.stream.is_some())
        else {
            return Ok(None);
        };
        let metadata = Json::parse(&*row.metadata).unwrap_or_default();
        let seed =
            metadata.member(SEED).as_str().and_then(|seed| URL_SAFE_NO_PAD.decode(&*seed).ok());
        let signer = seed.and_then(|seed| Signer::new(&seed));
        signer.map(Some).ok_or_else(|| {
            tracing::error!("the key for webhooks cannot be read");
            Code::InternalError.into()
        })
    }

    fn new(seed: &[u8]) -> Option<Signer> {
        let pair = Ed25519KeyPair::from_seed_unchecked(seed).ok()?;
        let x = URL_SAFE_NO_PAD.encode(pair.public_key());
        // The thumbprint of RFC 7638.
        let thumbprint = format!("{{\"crv\":\"Ed25519\",\"kty\":\"OKP\",\"x\":\"{x}\"}}");
        let kid = URL_SAFE_NO_PAD.encode(digest(&SHA256, thumbprint.as_bytes()));
        let tokens = blake3::derive_key(TOKENS, seed);
        Some(Signer { pair, kid: format!("ds_{kid}").into(), tokens })
    }

    /// The public key, as a member of a JSON Web Key Set.
    pub(super) fn public(&self) -> Value {
        json!({
            "kty": "OKP",
            "crv": "Ed25519",
            "kid": self.kid,
            "use": "sig",
            "alg": "EdDSA",
            "x": URL_SAFE_NO_PAD.encode(self.pair.public_key()),
        })
    }

    /// The header `Webhook-Signature` for a body that is sent now.
    pub(super) fn sign(&self, body: &str) -> String {
        let now = system::seconds();
        let signature = self.pair.sign(format!("{now}.{body}").as_bytes());
        let signature = URL_SAFE_NO_PAD.encode(signature);
        format!("t={now},kid={},ed25519={signature}", self.kid)
    }

    /// The token of the worker that has a wake. It ends in the name of its holder, so that a
    /// suspension or revocation includes it.
    pub(super) fn token(&self, subscription: &str, wake: &WakeName, holder: &Credential) -> String {
        let holder = URL_SAFE_NO_PAD.encode(holder.to_json().to_string());
        let mac = URL_SAFE_NO_PAD.encode(self.mac(subscription, wake, &holder).as_bytes());
        format!("{}.{}.{mac}.{holder}", wake.generation, wake.id)
    }

    /// The wake and the holder of a worker's token; `None` if this server has not made the token.
    pub(super) fn read_token(
        &self,
        token: &str,
        subscription: &str,
    ) -> Option<(WakeName, Credential)> {
        let mut parts = token.splitn(4, '.');
        let generation = parts.next()?.parse().ok()?;
        let wake = WakeName { id: parts.next()?.into(), generation };
        let mac: [u8; 32] = URL_SAFE_NO_PAD.decode(parts.next()?).ok()?.try_into().ok()?;
        let holder = parts.next()?;
        // Digests are compared in constant time.
        if self.mac(subscription, &wake, holder) != blake3::Hash::from(mac) {
            return None;
        }
        let holder = URL_SAFE_NO_PAD.decode(holder).ok()?;
        Some((wake, Credential::from_json(Json::parse(&holder).ok()?)?))
    }

    fn mac(&self, subscription: &str, wake: &WakeName, holder: &str) -> blake3::Hash {
        let about = json!([subscription, wake.id, wake.generation, holder]);
        blake3::keyed_hash(&self.tokens, about.to_string().as_bytes())
    }
}

#[cfg(test)]
mod tests;
