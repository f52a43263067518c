//! Settings of authentication: none, or tokens.

mod claims;

use super::variables::*;
use super::{Problem, Reader, Secret, parse};
use crate::claims::ClaimSettings;

const LEEWAY_SECONDS_DEFAULT: u64 = 1;
/// Clocks that differ by more are broken.
const LEEWAY_SECONDS_MAX: u64 = 3_600;
const REFRESH_MS_DEFAULT: u64 = 60_000;
/// A day. Keys that the issuer has revoked must not be accepted for longer.
const REFRESH_MS_MAX: u64 = 86_400_000;
/// Least bytes of the secret for signing tokens: with one token, an attacker can test guesses of
/// the secret offline.
const SIGNING_SECRET_BYTES_MIN: usize = 32;
/// Secrets that are published in this repository.
const PUBLISHED_SECRETS: [&str; 1] = ["integration-tests-integration-tests"];
const SALT_DEFAULT: &str = "principal-token-v1";
const TTL_SECONDS_DEFAULT: u64 = 600;
const TTL_SECONDS_MAX_DEFAULT: u64 = 900;
/// A day: one of these tokens can be revoked only together with its backend.
const TTL_SECONDS_MAX: u64 = 86_400;

/// How clients are authenticated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AuthMode {
    /// Not at all: every client that reaches the port may do everything.
    None,
    /// By JSON Web Tokens, whose claims limit what a client may do.
    Jwt(Box<JwtSettings>),
    /// Only by tokens that the cluster signs: the mode `jwt` without an issuer.
    OwnTokens { leeway_seconds: u64 },
}

/// Which tokens are accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JwtSettings {
    /// The required `iss`.
    pub issuer: Box<str>,
    /// The required `aud`, or one of its values.
    pub audience: Box<str>,
    /// The claims for tenant, session and scopes.
    pub claims: ClaimSettings,
    /// The URL of the issuer's public keys (JWKS).
    pub jwks_url: Box<str>,
    /// The accepted difference between the issuer's clock and this one.
    pub leeway_seconds: u64,
    /// Age at which keys are fetched again, in the background.
    pub refresh_ms: u64,
    /// Age at which keys are no longer used; not less than `refresh_ms`.
    pub hard_expiry_ms: u64,
}

impl AuthMode {
    /// Its name in the configuration.
    pub fn name(&self) -> &'static str {
        match self {
            AuthMode::None => "none",
            AuthMode::Jwt(_) | AuthMode::OwnTokens { .. } => "jwt",
        }
    }
}

/// Settings of the tokens that the server signs itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TokenSettings {
    /// The secret from which their key is derived, together with the salt.
    pub secret: Secret,
    /// The salt. Changing it invalidates all earlier tokens.
    pub salt: Secret,
    /// The lifetime of a token in seconds, if the request names none.
    pub ttl_seconds: u64,
    /// The longest lifetime in seconds; not less than `ttl_seconds`.
    pub ttl_seconds_max: u64,
    /// Whether backend tokens are issued and accepted. The two lifetimes do not apply to them.
    pub has_backend_tokens: bool,
}

impl Reader<'_> {
    /// Settings of the tokens that the server signs itself, if there is a strong enough secret.
    pub(super) fn own_tokens(&self) -> Result<Option<TokenSettings>, Problem> {
        let (usual, most) =
            (&AUTH_PRINCIPAL_TOKEN_DEFAULT_TTL_SECONDS, &AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS);
        let ttl_seconds_max =
            self.bounded(most, 1, TTL_SECONDS_MAX)?.unwrap_or(TTL_SECONDS_MAX_DEFAULT);
        let ttl_seconds = self.bounded(usual, 1, TTL_SECONDS_MAX)?;
        let ttl_seconds = ttl_seconds.unwrap_or(TTL_SECONDS_DEFAULT.min(ttl_seconds_max));
        if ttl_seconds_max < ttl_seconds {
            let text = format!(
                "{} is {ttl_seconds}, more than the {ttl_seconds_max} of {}",
                usual.name, most.name
            );
            return Err(Problem(text));
        }
        let secret = self.get(&SECRET_KEY_BASE).map(str::trim);
        let has_backend_tokens = self.has_backend_tokens()?;
        let Some(secret) = secret.filter(|_| self.weak_secret().is_none()) else {
            if has_backend_tokens {
                return Err(Problem(format!(
                    "{} needs a {} of {SIGNING_SECRET_BYTES_MIN} bytes or more that is not from an \
                     example; generate one with `openssl rand -hex 32`",
                    AUTH_BACKEND_TOKENS.name, SECRET_KEY_BASE.name
                )));
            }
            return Ok(None);
        };
        let salt = self.get(&AUTH_PRINCIPAL_TOKEN_SALT).unwrap_or(SALT_DEFAULT);
        let [secret, salt] = [secret, salt].map(|text| Secret::new(text.as_bytes()));
        Ok(Some(TokenSettings { secret, salt, ttl_seconds, ttl_seconds_max, has_backend_tokens }))
    }

    fn has_backend_tokens(&self) -> Result<bool, Problem> {
        Ok(self.parsed(&AUTH_BACKEND_TOKENS, parse::boolean)?.unwrap_or(false))
    }

    /// Why the server signs no tokens although there is a secret.
    pub(super) fn weak_secret(&self) -> Option<&'static str> {
        let secret = self.get(&SECRET_KEY_BASE)?.trim();
        if secret.len() < SIGNING_SECRET_BYTES_MIN {
            return Some(
                "SECRET_KEY_BASE has less than 32 bytes: /v1/auth/issue is off; generate one with \
                 `openssl rand -hex 32`",
            );
        }
        PUBLISHED_SECRETS.contains(&secret).then_some(
            "SECRET_KEY_BASE is a publicly known example: /v1/auth/issue is off; generate one \
             with `openssl rand -hex 32`",
        )
    }

    pub(super) fn auth(&self) -> Result<AuthMode, Problem> {
        let (name, backend) = (AUTH_MODE.name, AUTH_BACKEND_TOKENS.name);
        let has_backend_tokens = self.has_backend_tokens()?;
        let given = self.get(&AUTH_MODE).filter(|value| !value.trim().is_empty());
        let why = match given.map(|value| parse::word(&AUTH_MODE, value, &["none", "jwt"])) {
            Some(Ok("none")) if has_backend_tokens => {
                return Err(Problem(format!("{backend} needs {name}=jwt, not none")));
            }
            Some(Ok("none")) => return Ok(AuthMode::None),
            Some(Err(problem)) => return Err(problem),
            Some(Ok(_)) => "is jwt",
            // A client with that key may do everything.
            None if !has_backend_tokens && self.get(&FASTPACA_API_KEY).is_some() => {
                return Ok(AuthMode::None);
            }
            None => "is not set, which means jwt",
        };
        let leeway_seconds = self.bounded(&AUTH_JWT_LEEWAY_SECONDS, 0, LEEWAY_SECONDS_MAX)?;
        let leeway_seconds = leeway_seconds.unwrap_or(LEEWAY_SECONDS_DEFAULT);
        let needed = [AUTH_JWT_ISSUER, AUTH_JWT_AUDIENCE, AUTH_JWKS_URL];
        let [Some(issuer), Some(audience), Some(jwks_url)] =
            needed.map(|variable| self.get(&variable).map(str::trim))
        else {
            let missing = needed.iter().filter(|variable| self.get(variable).is_none());
            let missing: Vec<&str> = missing.map(|variable| variable.name).collect();
            if has_backend_tokens && missing.len() == needed.len() {
                return Ok(AuthMode::OwnTokens { leeway_seconds });
            }
            let missing = missing.join(" and ");
            return Err(Problem(if has_backend_tokens {
                format!("the settings of the issuer lack {missing}")
            } else {
                format!(
                    "{name} {why}, but {missing} must specify which tokens to accept; or set \
                     {backend}=true, as `starcite init` does; or set {name}=none to let everyone \
                     who reaches the port do everything"
                )
            }));
        };
        if !["http://", "https://"].iter().any(|scheme| jwks_url.starts_with(scheme)) {
            let name = AUTH_JWKS_URL.name;
            return Err(Problem(format!("{name} must begin with http:// or https://")));
        }
        let refresh_ms = self.bounded(&AUTH_JWKS_REFRESH_MS, 1, REFRESH_MS_MAX)?;
        let refresh_ms = refresh_ms.unwrap_or(REFRESH_MS_DEFAULT);
        let hard_expiry_ms = self.bounded(&AUTH_JWKS_HARD_EXPIRY_MS, 1, REFRESH_MS_MAX)?;
        let hard_expiry_ms = hard_expiry_ms.unwrap_or(REFRESH_MS_MAX);
        if hard_expiry_ms < refresh_ms {
            let (hard, refresh) = (AUTH_JWKS_HARD_EXPIRY_MS.name, AUTH_JWKS_REFRESH_MS.name);
            let text =
                format!("{hard} is {hard_expiry_ms}, less than the {refresh_ms} of {refresh}");
            return Err(Problem(text));
        }
        Ok(AuthMode::Jwt(Box::new(JwtSettings {
            issuer: issuer.into(),
            audience: audience.into(),
            claims: self.claims()?,
            jwks_url: jwks_url.into(),
            leeway_seconds,
            refresh_ms,
            hard_expiry_ms,
        })))
    }
}
