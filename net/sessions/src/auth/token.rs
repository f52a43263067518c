//! Parses JSON Web Tokens.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::Excerpt;
use model::json::Json;

use super::claims::Flaw;
use super::key::{ALGORITHMS, Algorithm};

/// A token whose signature is not yet verified.
#[derive(Debug)]
pub(super) struct Jwt<'a> {
    /// The id of the key that signed it, according to its header.
    pub(super) kid: Box<str>,
    /// The algorithm, according to its header.
    pub(super) algorithm: &'static Algorithm,
    pub(super) signed: &'a [u8],
    pub(super) signature: Vec<u8>,
    /// The claims, as JSON. Not to be trusted before the signature is verified.
    pub(super) claims: Vec<u8>,
}

impl<'a> Jwt<'a> {
    /// Parses a token. Nothing in it is verified yet.
    ///
    /// # Errors
    /// If it is not a JWT that this server could accept.
    pub(super) fn parse(token: &'a str) -> Result<Jwt<'a>, Flaw> {
        const NONE: Flaw = Flaw::Borrowed("The token is no signed JSON Web Token");
        let (signed, signature) = token.rsplit_once('.').ok_or(NONE)?;
        let (header, claims) = signed.split_once('.').ok_or(NONE)?;
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).map_err(|_| NONE);
        let header = decode(header)?;
        let header = Json::parse_strict(&header).map_err(|_| NONE)?;
        let text = |name: &str| header.get(name).and_then(|value| value.as_str());
        let name = &*text("alg").unwrap_or_default();
        let algorithm = Algorithm::named(name).ok_or_else(|| {
            let taken = ALGORITHMS.each_ref().map(|algorithm| algorithm.name).join(", ");
            format!("The token is signed with {:?}; taken are {taken}", Excerpt(name).to_string())
        })?;
        if header.contains_key("crit") {
            return Err("The token's header demands what is not understood here".into());
        }
        let kid = text("kid").filter(|kid| !kid.is_empty());
        let kid = kid.ok_or("The token's header must name its key in kid")?.into();
        let (claims, signature) = (decode(claims)?, decode(signature)?);
        Ok(Jwt { kid, algorithm, signed: signed.as_bytes(), signature, claims })
    }
}
