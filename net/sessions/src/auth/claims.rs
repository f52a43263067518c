//! Reads the claims of an issuer's token, under the names that the settings give them.

use std::borrow::Cow;
use std::time::Duration;

use model::claims::{ClaimSettings, Scope, ScopeSource, TenantSource};
use model::command::Principal;
use model::config::JwtSettings;
use model::ids::SessionId;
use model::intent::is_private;
use model::json::{Json, JsonObject};

/// The last second of the last year with four digits; a token that expires later is treated as
/// expiring then.
const EXPIRES_AT_MAX: u64 = 253_402_300_799;
/// The most characters of a claim that a refusal shows: enough for the whole name of an issuer.
const SHOWN_MAX: usize = 200;

/// The claims that the server uses.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Claims {
    /// The user, agent or service that acts.
    pub(super) principal: Principal,
    /// What the token allows.
    pub(super) scopes: Vec<Scope>,
    /// The one session that the token is limited to, if there is one.
    pub(super) session: Option<SessionId>,
    /// When the token expires, in seconds since 1970.
    pub(super) expires_at: u64,
}

/// What is wrong with a token, in words for the developer who issued it.
pub(super) type Flaw = Cow<'static, str>;

impl Claims {
    /// Reads the claims of a token and checks that it is valid now.
    ///
    /// # Errors
    /// Names the first claim that is missing or invalid.
    pub(super) fn read(json: &[u8], settings: &JwtSettings, now: u64) -> Result<Claims, Flaw> {
        let all = Json::parse_strict(json).map_err(|_| "The token's claims are no object")?;
        let JwtSettings { claims: names, leeway_seconds: leeway, .. } = settings;
        issuer(&all, &settings.issuer)?;
        audience(&all, &names.audience, &settings.audience)?;
        let expires_at =
            all.get("exp").copied().and_then(seconds).ok_or("The token must end: exp")?;
        if expires_at.saturating_add(*leeway) < now {
            return Err("The token has expired".into());
        }
        for (name, flaw) in
            [("nbf", "The token is not valid yet"), ("iat", "The token was issued in the future")]
        {
            match all.get(name).map(|time| time.as_f64()) {
                None => {}
                // An `f64` is exact here for a hundred million years.
                Some(Some(time)) if time <= now.saturating_add(*leeway) as f64 => {}
                Some(_) => return Err(flaw.into()),
            }
        }
        Ok(Claims {
            principal: principal(&all, names)?,
            session: session(&all, names.session.as_deref())?,
            scopes: scopes(&all, &names.scopes)?,
            expires_at: expires_at.min(EXPIRES_AT_MAX),
        })
    }
}

/// The claim at a path: a name, or names separated by dots. Names may contain dots themselves, as
/// those that are URLs do.
fn at<'a>(claims: &JsonObject<'a>, path: &str) -> Option<Json<'a>> {
    claims.get(path).copied().or_else(|| {
        path.match_indices('.').find_map(|(dot, _)| {
            let inner = claims.get(&path[..dot])?.as_object()?;
            at(&inner, &path[dot + 1..])
        })
    })
}

/// The text at a path; `None` if it is empty.
fn text<'a>(claims: &JsonObject<'a>, path: &str) -> Option<Cow<'a, str>> {
    at(claims, path).and_then(Json::as_str).filter(|text| !text.is_empty())
}

/// A claim as refusals show it.
fn shown(claim: Option<Json<'_>>) -> String {
    let text = claim.map_or_else(|| "missing".to_owned(), |claim| claim.to_string());
    match text.char_indices().nth(SHOWN_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text,
    }
}

/// A time in whole seconds: Python's `time.time()` has a fraction.
fn seconds(time: Json<'_>) -> Option<u64> {
    let fraction = |time| Duration::try_from_secs_f64(time).ok().map(|time| time.as_secs());
    time.as_u64().or_else(|| time.as_f64().and_then(fraction))
}

fn issuer(all: &JsonObject<'_>, wanted: &str) -> Result<(), Flaw> {
    let issuer = all.get("iss").copied();
    let name = issuer.and_then(Json::as_str).unwrap_or_default();
    if name == wanted {
        return Ok(());
    }
    let is_close = name.trim_end_matches('/') == wanted.trim_end_matches('/');
    let hint = if is_close { "; they differ by the slash at the end" } else { "" };
    let shown = shown(issuer);
    Err(format!("The token's iss is {shown}, but STARCITE_AUTH_JWT_ISSUER is {wanted:?}{hint}")
        .into())
}

fn audience(all: &JsonObject<'_>, name: &str, wanted: &str) -> Result<(), Flaw> {
    let audience = at(all, name);
    let audiences = audience.map(|audience| audience.as_array().unwrap_or_else(|| vec![audience]));
    let is_ours = audiences.into_iter().flatten().any(|audience| audience.is_str(wanted));
    if is_ours {
        return Ok(());
    }
    let shown = shown(audience);
    Err(format!("The token's {name} is {shown}, but STARCITE_AUTH_JWT_AUDIENCE is {wanted:?}")
        .into())
}

fn principal(all: &JsonObject<'_>, names: &ClaimSettings) -> Result<Principal, Flaw> {
    let tenant_id = match &names.tenant {
        TenantSource::Always(tenant) => tenant.clone(),
        TenantSource::Claim(name) => {
            let tenant = text(all, name).map(Box::from);
            tenant.ok_or_else(|| format!("The token must name a tenant in {name}"))?
        }
    };
    let sub = text(all, "sub");
    if let Some(kind) = names.principal {
        let id = sub.ok_or("The token must name who acts in sub")?;
        return Ok(Principal { tenant_id, id: id.into(), kind: kind.into() });
    }
    let (kind, id) =
        sub.as_deref().and_then(|sub| sub.split_once(':')).filter(|(_, id)| !id.is_empty()).ok_or(
            "The token's sub must be TYPE:ID, or STARCITE_AUTH_JWT_PRINCIPAL say what it is",
        )?;
    let kind = match kind {
        "user" | "agent" => kind,
        "service" | "svc" | "org" => "service",
        _ => {
            return Err("The type in the token's sub must be user, agent or service, or \
                        STARCITE_AUTH_JWT_PRINCIPAL say what a sub is"
                .into());
        }
    };
    Ok(Principal { tenant_id, id: id.into(), kind: kind.into() })
}

fn session(all: &JsonObject<'_>, name: Option<&str>) -> Result<Option<SessionId>, Flaw> {
    let Some(name) = name else { return Ok(None) };
    match at(all, name).filter(|id| !id.is_null()) {
        None => Ok(None),
        Some(id) => {
            // An id that clients may not use must not be created through a token either.
            let id = id.as_str().filter(|id| !is_private(id)).and_then(SessionId::new);
            let id = id.ok_or_else(|| {
                format!(
                    "The token's {name} must be a text that is not empty: the session it is for"
                )
            })?;
            Ok(Some(id))
        }
    }
}

/// The scopes that a token grants. Unknown scopes are ignored: they are meant for other services.
fn scopes(all: &JsonObject<'_>, source: &ScopeSource) -> Result<Vec<Scope>, Flaw> {
    let (claims, map) = match source {
        ScopeSource::Always(scopes) => return Ok(scopes.clone()),
        ScopeSource::Claims { claims, map } => (claims, map),
    };
    let names = match claims {
        None => usual_names(all)?,
        Some(claims) => named_in(all, claims)?,
    };
    let has = |wanted: &str| names.iter().any(|name| name == wanted);
    let allows = |scope: &Scope| match map {
        None => has(scope.name()),
        Some(map) => map.iter().any(|(name, scopes)| scopes.contains(scope) && has(name)),
    };
    Ok(Scope::ALL.into_iter().filter(allows).collect())
}

/// The texts in `scope` and `scopes` together.
fn usual_names(all: &JsonObject<'_>) -> Result<Vec<String>, Flaw> {
    const FLAW: Flaw = Flaw::Borrowed("The token needs a scope: texts in scope or scopes");
    let given = |name: &str| all.get(name).filter(|claim| !claim.is_null());
    let mut names = Vec::new();
    if let Some(scope) = given("scope") {
        names.extend(scope.as_str().ok_or(FLAW)?.split_whitespace().map(String::from));
    }
    if let Some(scopes) = given("scopes") {
        for scope in scopes.as_array().ok_or(FLAW)? {
            names.push(scope.as_str().filter(|scope| !scope.is_empty()).ok_or(FLAW)?.into());
        }
    }
    if names.is_empty() { Err(FLAW) } else { Ok(names) }
}

/// The texts in claims that hold a list, or one text separated by spaces.
fn named_in(all: &JsonObject<'_>, claims: &[Box<str>]) -> Result<Vec<String>, Flaw> {
    let mut names = Vec::new();
    for claim in claims.iter().filter_map(|claim| at(all, claim)) {
        if let Some(text) = claim.as_str() {
            names.extend(text.split_whitespace().map(String::from));
        } else if let Some(list) = claim.as_array() {
            names.extend(list.into_iter().filter_map(Json::as_str).map(String::from));
        }
    }
    if names.is_empty() {
        let flaw = format!("The token needs a scope: texts in {}", claims.join(" or "));
        return Err(flaw.into());
    }
    Ok(names)
}
