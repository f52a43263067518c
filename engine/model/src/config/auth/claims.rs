//! Reads the settings for claims and scopes of tokens.

use crate::claims::{ClaimSettings, Reach, Scope, ScopeMap, ScopeSource, TenantSource};
use crate::config::variables::*;
use crate::config::{Problem, Reader};

impl Reader<'_> {
    /// The claims for tenant, session and scopes.
    pub(super) fn claims(&self) -> Result<ClaimSettings, Problem> {
        let usual = ClaimSettings::default();
        let text = |variable: &Variable| self.get(variable).map(str::trim).map(Box::<str>::from);
        self.only_one_of(&AUTH_JWT_TENANT, &AUTH_JWT_TENANT_CLAIM)?;
        self.only_one_of(&AUTH_JWT_SCOPES, &AUTH_JWT_SCOPE_CLAIM)?;
        self.only_one_of(&AUTH_JWT_SCOPES, &AUTH_JWT_SCOPE_MAP)?;
        let tenant = text(&AUTH_JWT_TENANT).map(TenantSource::Always);
        let tenant = tenant.or_else(|| text(&AUTH_JWT_TENANT_CLAIM).map(TenantSource::Claim));
        let scopes = match self.get(&AUTH_JWT_SCOPES) {
            Some(names) => ScopeSource::Always(scopes(&AUTH_JWT_SCOPES, names)?),
            None => ScopeSource::Claims {
                claims: self.get(&AUTH_JWT_SCOPE_CLAIM).map(|names| {
                    let names = names.split(',').map(str::trim).filter(|name| !name.is_empty());
                    names.map(Box::from).collect()
                }),
                map: self.get(&AUTH_JWT_SCOPE_MAP).map(scope_map).transpose()?,
            },
        };
        let session = match text(&AUTH_JWT_SESSION_CLAIM) {
            None => usual.session,
            Some(name) => Some(name).filter(|name| !name.eq_ignore_ascii_case("none")),
        };
        let principal = Some(self.word(&AUTH_JWT_PRINCIPAL, "")?).filter(|word| !word.is_empty());
        let reach = match self.word(&AUTH_JWT_REACH, "own")? {
            "tenant" => Reach::Tenant,
            _ => Reach::Own,
        };
        Ok(ClaimSettings {
            tenant: tenant.unwrap_or(usual.tenant),
            scopes,
            audience: text(&AUTH_JWT_AUDIENCE_CLAIM).unwrap_or(usual.audience),
            session,
            principal,
            reach,
        })
    }

    fn only_one_of(&self, always: &Variable, claim: &Variable) -> Result<(), Problem> {
        if self.get(always).is_none() || self.get(claim).is_none() {
            return Ok(());
        }
        let (always, claim) = (always.name, claim.name);
        Err(Problem(format!("{always} holds for all tokens, so {claim} must not be set")))
    }
}

/// Parses `NAME=SCOPE+SCOPE,NAME=SCOPE`. A name may have an equals sign in it, a scope has none.
fn scope_map(text: &str) -> Result<ScopeMap, Problem> {
    let entries = text.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let entry = |entry: &str| -> Result<(Box<str>, Vec<Scope>), Problem> {
        let (name, allowed) = entry.rsplit_once('=').ok_or_else(|| {
            let variable = AUTH_JWT_SCOPE_MAP.name;
            Problem(format!("{variable} holds {entry:?}, which is not NAME=SCOPE+SCOPE"))
        })?;
        Ok((name.trim().into(), scopes(&AUTH_JWT_SCOPE_MAP, allowed)?))
    };
    entries.map(entry).collect()
}

/// Parses the names of scopes; at least one is required.
fn scopes(variable: &Variable, text: &str) -> Result<Vec<Scope>, Problem> {
    let names = text.split([',', '+', ' ']).filter(|name| !name.is_empty());
    let named = names.map(|name| Scope::named(name).ok_or(name)).collect::<Result<Vec<_>, _>>();
    let wrong = match named {
        Ok(named) if !named.is_empty() => {
            return Ok(Scope::ALL.into_iter().filter(|scope| named.contains(scope)).collect());
        }
        Ok(_) => text,
        Err(name) => name,
    };
    let known = Scope::ALL.map(Scope::name).join(", ");
    Err(Problem(format!("{} names the scope {wrong:?}; there are {known}", variable.name)))
}
