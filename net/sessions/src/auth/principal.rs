//! Tokens that this server signs itself. A service requests one for each user or agent of its
//! tenant. Clients treat them as opaque. A token contains its permissions, and is valid on every
//! node that knows the cluster's secret.

use std::fmt;

use http::Problem;
use model::claims::Scope;
use model::command::Principal;
use model::config::{AuthMode, TokenSettings};
use model::error::Code;
use model::fence::{Creators, Fence};
use model::ids::{Micros, SessionId};
use model::intent::{CallerName, is_private};
use model::json::{Json, JsonObject};
use model::limits::{PRINCIPAL_TOKEN_BYTES_MAX, PRINCIPAL_TOKEN_LIST_MAX};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Caller;
use super::callers::Credential;
use super::seal::Seal;
use crate::system;

/// The prefix of every such token.
const PREFIX: &str = "scp1.";

/// The contents of a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Grant {
    tenant_id: Box<str>,
    /// The name of the user or agent.
    sub: Box<str>,
    principal_type: Box<str>,
    scopes: Vec<Box<str>>,
    session_ids: Option<Vec<Box<str>>>,
    owner_principal_ids: Option<Vec<Box<str>>>,
    /// The id of the service that requested the token. Tokens of 0.3.0 lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by: Option<Box<str>>,
    /// When that service's backend token was issued, or else this token, in microseconds. Tokens of
    /// 0.4.0 lack it.
    #[serde(skip_serializing_if = "Option::is_none")]
    by_iat_us: Option<u64>,
    iat: u64,
    pub(super) exp: u64,
}

/// Signs and verifies these tokens.
pub(super) struct Signer {
    seal: Seal,
    settings: TokenSettings,
}

impl fmt::Debug for Signer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Signer(..)")
    }
}

impl Signer {
    pub(super) fn new(settings: &TokenSettings, mode: &AuthMode) -> Signer {
        Signer { seal: Seal::new(PREFIX, settings, mode), settings: settings.clone() }
    }

    pub(super) fn fingerprint(&self) -> String {
        self.seal.fingerprint()
    }

    /// Whether a text has the format of these tokens.
    pub(super) fn is_own(token: &str) -> bool {
        token.starts_with(PREFIX)
    }

    /// Verifies a token.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn read(&self, token: &str, now: u64, leeway: u64) -> Result<Grant, &'static str> {
        let grant: Grant = self.seal.verify(token)?;
        let oldest = now.saturating_sub(self.settings.ttl_seconds_max + leeway);
        if grant.exp.saturating_add(leeway) < now || grant.iat < oldest {
            return Err("The token has expired");
        }
        if now.saturating_add(leeway) < grant.iat {
            return Err("The token was issued in the future");
        }
        Ok(grant)
    }

    /// Issues a token for the principal that a caller names.
    ///
    /// # Errors
    /// `InvalidIssueRequest`, or the permission that the caller lacks.
    pub(super) fn issue(&self, caller: &Caller, body: &[u8], now: u64) -> Result<Value, Problem> {
        caller.may_issue()?;
        let mut grant = self.grant(body, now)?;
        if caller.fence.as_ref().is_some_and(|fence| fence.tenant_id != grant.tenant_id) {
            let cause = "a token may be issued for the caller's own tenant alone";
            return Err(Problem::because(Code::ForbiddenTenant, cause));
        }
        // A caller without the scope for issuing tokens cannot grant permissions that it does not
        // have itself.
        let lacks = |scope: &Scope| {
            grant.scopes.iter().any(|name| **name == *scope.name()) && !caller.has(*scope)
        };
        if !caller.has(Scope::Issue)
            && let Some(scope) = Scope::ALL.iter().find(|scope| lacks(scope))
        {
            let cause = format!("giving {} needs it, or auth:issue", scope.name());
            return Err(Problem::because(Code::ForbiddenScope, cause));
        }
        // The limit covers only what the request has chosen.
        if PRINCIPAL_TOKEN_BYTES_MAX < self.seal.sign(&grant).len() {
            return Err(invalid(format_args!(
                "it says too much for {PRINCIPAL_TOKEN_BYTES_MAX} bytes"
            )));
        }
        grant.by = Some(caller.identity.principal.id.clone());
        grant.by_iat_us = Some(caller.credential().issued_at.unwrap_or_else(system::now).0);
        Ok(json!({
            "token": self.seal.sign(&grant),
            "token_type": "Bearer",
            "expires_at": grant.exp,
            "expires_in": grant.exp - grant.iat,
            "principal": {
                "tenant_id": grant.tenant_id, "id": grant.sub, "type": grant.principal_type,
            },
            "scopes": grant.scopes,
            "session_ids": grant.session_ids,
            "owner_principal_ids": grant.owner_principal_ids,
        }))
    }

    /// Reads a request for a token.
    fn grant(&self, body: &[u8], now: u64) -> Result<Grant, Problem> {
        let body = Json::parse_strict(body)
            .map_err(|_| Problem::because(Code::InvalidJson, "it must be a JSON object"))?;
        let principal = body.get("principal").and_then(|principal| principal.as_object());
        let principal = principal.ok_or_else(|| invalid("`principal` must be an object"))?;
        let text = |name: &str| {
            let text =
                principal.get(name).and_then(|text| text.as_str()).filter(|text| !text.is_empty());
            text.ok_or_else(|| {
                invalid(format_args!("`principal.{name}` must be a text that is not empty"))
            })
        };
        let (tenant_id, sub, kind) = (text("tenant_id")?, text("id")?, text("type")?);
        if !["user", "agent"].contains(&&*kind) {
            return Err(invalid("`principal.type` must be user or agent"));
        }
        let scopes =
            texts(&body, "scopes", 1)?.ok_or_else(|| invalid("`scopes` must name some"))?;
        let session_ids = texts(&body, "session_ids", 1)?;
        if session_ids.iter().flatten().any(|id| is_private(id)) {
            return Err(invalid("`session_ids` names a session that no client reaches"));
        }
        if kind == "agent" && session_ids.as_ref().is_none_or(|ids| ids.len() != 1) {
            return Err(invalid("an agent needs exactly one of `session_ids`"));
        }
        let (usual, most) = (self.settings.ttl_seconds, self.settings.ttl_seconds_max);
        let ttl = match body.get("ttl_seconds").filter(|ttl| !ttl.is_null()) {
            None => usual,
            Some(ttl) => ttl.as_u64().filter(|ttl| (1..=most).contains(ttl)).ok_or_else(|| {
                invalid(format_args!("`ttl_seconds` must be a whole number from 1 to {most}"))
            })?,
        };
        Ok(Grant {
            tenant_id: tenant_id.into(),
            sub: sub.into(),
            principal_type: kind.into(),
            scopes,
            session_ids,
            owner_principal_ids: texts(&body, "owner_principal_ids", 0)?,
            by: None,
            by_iat_us: None,
            iat: now,
            exp: now + ttl,
        })
    }
}

/// A list of at least `least` non-empty texts; `None` if the field is absent.
fn texts(
    body: &JsonObject<'_>,
    name: &str,
    least: usize,
) -> Result<Option<Vec<Box<str>>>, Problem> {
    let Some(list) = body.get(name).filter(|list| !list.is_null()) else { return Ok(None) };
    let text =
        |value: &Json<'_>| value.as_str().filter(|text| !text.is_empty()).map(Box::<str>::from);
    let list =
        list.as_array().filter(|list| (least..=PRINCIPAL_TOKEN_LIST_MAX).contains(&list.len()));
    let texts = list.and_then(|list| list.iter().map(text).collect::<Option<Vec<Box<str>>>>());
    texts.map(Some).ok_or_else(|| {
        let most = PRINCIPAL_TOKEN_LIST_MAX;
        invalid(format_args!(
            "`{name}` must be a list of {least} to {most} texts that are not empty"
        ))
    })
}

fn invalid(cause: impl fmt::Display) -> Problem {
    Problem::because(Code::InvalidIssueRequest, cause)
}

impl Grant {
    /// The user or agent that acts.
    pub(super) fn principal(&self) -> Principal {
        let Grant { tenant_id, sub, principal_type, .. } = self;
        Principal { tenant_id: tenant_id.clone(), id: sub.clone(), kind: principal_type.clone() }
    }

    pub(super) fn issued_by(&self) -> Option<Credential> {
        let name = CallerName::service(&self.tenant_id, self.by.as_ref()?);
        Some(Credential { name, issued_at: Some(Micros(self.by_iat_us.unwrap_or(0))) })
    }

    /// What the token allows.
    pub(super) fn scopes(&self) -> Vec<Scope> {
        let is_given = |scope: &Scope| self.scopes.iter().any(|name| **name == *scope.name());
        Scope::ALL.into_iter().filter(is_given).collect()
    }

    /// The sessions that the token is limited to, ordered by id; empty if it is not limited.
    pub(super) fn sessions(&self) -> Vec<SessionId> {
        let ids = self.session_ids.iter().flatten();
        let mut ids: Vec<SessionId> = ids.filter_map(|id| SessionId::new(&**id)).collect();
        ids.sort_unstable();
        ids.dedup();
        ids
    }

    /// The sessions that the token reaches: those it names, or else those that it or certain other
    /// principals created.
    pub(super) fn fence(&self) -> Fence {
        let creators = self.session_ids.is_none().then(|| Creators {
            kind: self.principal_type.clone(),
            id: self.sub.clone(),
            others: self.owner_principal_ids.clone().unwrap_or_default(),
        });
        Fence { creators, ..Fence::tenant(&self.tenant_id) }
    }
}
