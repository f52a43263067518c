//! Refuses valid settings that would have no effect: another setting switches them off, or the rest
//! of their group is missing. Groups whose parser needs all parts, such as a certificate and its
//! key, are checked there.

use super::variables::*;
use super::{AuthMode, Problem, Reader};

/// What says whose tokens are accepted.
const ISSUER: &[Variable] = &[AUTH_JWT_ISSUER, AUTH_JWT_AUDIENCE, AUTH_JWKS_URL];
/// What says how an issuer's tokens are read.
const CLAIMS: &[Variable] = &[
    AUTH_JWT_AUDIENCE_CLAIM,
    AUTH_JWT_TENANT_CLAIM,
    AUTH_JWT_TENANT,
    AUTH_JWT_PRINCIPAL,
    AUTH_JWT_REACH,
    AUTH_JWT_SCOPE_CLAIM,
    AUTH_JWT_SCOPE_MAP,
    AUTH_JWT_SCOPES,
    AUTH_JWT_SESSION_CLAIM,
    AUTH_JWKS_HARD_EXPIRY_MS,
];
const USER_RATES: &[Variable] = &[USER_REQUESTS_PER_SECOND, USER_BYTES_PER_SECOND];
const PEERS: &[Variable] = &[PEER_PORT, PEER_BIND, PEER_TLS_CERT, PEER_TLS_KEY, PEER_TLS_CA];

impl Reader<'_> {
    pub(super) fn refuse_conflicts(&self, auth: &AuthMode) -> Result<(), Problem> {
        self.refuse_auth_conflicts(auth)?;
        self.refuse_cluster_conflicts()
    }

    fn refuse_auth_conflicts(&self, auth: &AuthMode) -> Result<(), Problem> {
        let mode = AUTH_MODE.name;
        match auth {
            AuthMode::Jwt(_) => Ok(()),
            AuthMode::OwnTokens { .. } => self.refuse_any(
                CLAIMS,
                "the server has no issuer",
                &format!("set {}", AUTH_JWT_ISSUER.name),
            ),
            AuthMode::None => {
                let cause = if self.get(&AUTH_MODE).is_some_and(|it| !it.trim().is_empty()) {
                    format!("{mode}=none switches tokens off")
                } else {
                    format!("{} without {mode} switches tokens off", FASTPACA_API_KEY.name)
                };
                let group = [ISSUER, CLAIMS, USER_RATES].concat();
                self.refuse_any(&group, &cause, &format!("set {mode}=jwt"))
            }
        }
    }

    fn refuse_cluster_conflicts(&self) -> Result<(), Problem> {
        let (nodes, query) = (CLUSTER_NODES.name, DNS_CLUSTER_QUERY.name);
        let has_list = self.list(&CLUSTER_NODES).next().is_some();
        match (has_list, self.get(&DNS_CLUSTER_QUERY).is_some()) {
            (true, true) => {
                Err(Problem(format!("{nodes} is set, but {query} replaces it; unset one of them")))
            }
            (false, false) => {
                self.refuse_any(PEERS, "this node has no peers", &format!("set {nodes} or {query}"))
            }
            (true, false) | (false, true) => Ok(()),
        }
    }

    /// Refuses the variables of a group that are set to anything but their defaults.
    fn refuse_any(&self, group: &[Variable], cause: &str, remedy: &str) -> Result<(), Problem> {
        let is_changed = |variable: &&Variable| {
            self.get(variable)
                .is_some_and(|value| format!("`{}`", value.trim()) != variable.default)
        };
        let names: Vec<&str> = group.iter().filter(is_changed).map(|it| it.name).collect();
        let (verb, pronoun) = match names.len() {
            0 => return Ok(()),
            1 => ("is", "it"),
            _ => ("are", "them"),
        };
        let names = names.join(" and ");
        Err(Problem(format!("{names} {verb} set, but {cause}; {remedy}, or unset {pronoun}")))
    }
}
