//! Backend tokens: the cluster signs them for a service, which then has the rights that an issuer's
//! token would give it. Only an operator issues them, so no token can extend its own life.

use model::claims::Scope;
use model::command::Principal;
use model::config::{AuthMode, TokenSettings};
use model::limits::{BACKEND_TOKEN_NAME_BYTES_MAX, BACKEND_TOKEN_SECONDS_MAX};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::claims::Claims;
use super::seal::Seal;
use crate::system::seconds;

pub(super) const PREFIX: &str = "scb1.";

/// Issues and verifies backend tokens.
#[derive(Debug)]
pub struct BackendTokens(Seal);

/// An operator's request for a backend token.
#[derive(Debug, Clone, Copy)]
pub struct BackendRequest<'a> {
    pub tenant: &'a str,
    pub name: &'a str,
    /// Names of scopes, separated by commas.
    pub scopes: &'a str,
    pub ttl_seconds: u64,
}

#[derive(Serialize, Deserialize)]
struct Contents {
    tenant_id: Box<str>,
    sub: Box<str>,
    scopes: Vec<Box<str>>,
    exp: u64,
}

impl BackendTokens {
    /// Why there are none.
    pub const DISABLED: &str = "Backend tokens need STARCITE_AUTH_BACKEND_TOKENS=true";

    /// `None` unless the settings enable backend tokens.
    pub fn new(mode: &AuthMode, settings: Option<&TokenSettings>) -> Option<BackendTokens> {
        let settings = settings.filter(|settings| settings.has_backend_tokens)?;
        Some(BackendTokens(Seal::new(PREFIX, settings, mode)))
    }

    /// Checks a tenant or a name.
    ///
    /// # Errors
    /// The permitted values.
    pub fn name(text: &str) -> Result<String, String> {
        let most = BACKEND_TOKEN_NAME_BYTES_MAX;
        if (1..=most).contains(&text.len()) && !text.contains(char::is_control) {
            return Ok(text.to_owned());
        }
        Err(format!("must be 1 to {most} bytes without control characters"))
    }

    /// Returns the token with its description, in the form of `/v1/auth/issue`.
    ///
    /// # Errors
    /// The invalid field, and its permitted values.
    pub fn issue(&self, request: BackendRequest<'_>) -> Result<Value, String> {
        let BackendRequest { tenant, name, scopes, ttl_seconds } = request;
        for (field, text) in [("tenant", tenant), ("name", name)] {
            BackendTokens::name(text).map_err(|rule| format!("`{field}` {rule}"))?;
        }
        let known = Scope::ALL.map(Scope::name);
        if !scopes.split(',').all(|name| known.contains(&name)) {
            return Err(format!("`scopes` must be one or more of {}", known.join(",")));
        }
        if !(1..=BACKEND_TOKEN_SECONDS_MAX).contains(&ttl_seconds) {
            return Err(format!("`ttl_seconds` must be from 1 to {BACKEND_TOKEN_SECONDS_MAX}"));
        }
        let named = known.into_iter().filter(|known| scopes.split(',').any(|name| name == *known));
        let contents = Contents {
            tenant_id: tenant.into(),
            sub: name.into(),
            scopes: named.map(Box::from).collect(),
            exp: seconds() + ttl_seconds,
        };
        Ok(json!({
            "token": self.0.sign(&contents),
            "token_type": "Bearer",
            "expires_at": contents.exp,
            "expires_in": ttl_seconds,
            "principal": {"tenant_id": tenant, "id": name, "type": "service"},
            "scopes": contents.scopes,
        }))
    }

    /// Verifies a token.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn read(&self, token: &str, now: u64, leeway: u64) -> Result<Claims, &'static str> {
        let Contents { tenant_id, sub, scopes, exp } = self.0.verify(token)?;
        if exp.saturating_add(leeway) < now {
            return Err("The token has expired");
        }
        Ok(Claims {
            principal: Principal { tenant_id, id: sub, kind: "service".into() },
            scopes: scopes.iter().filter_map(|name| Scope::named(name)).collect(),
            session: None,
            expires_at: exp,
        })
    }
}
