//! Claims and scopes of tokens. Few issuers let their users choose the names of claims, so settings
//! name the claims for tenant, session and scopes.

const TENANT: &str = "tenant_id";
const AUDIENCE: &str = "aud";
const SESSION: &str = "session_id";

/// Which claims have a token's tenant, session and scopes. Claims are named by their paths:
/// `realm_access.roles` is `roles` within `realm_access`, unless there is a claim with the whole
/// name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClaimSettings {
    pub tenant: TenantSource,
    pub scopes: ScopeSource,
    /// The claim that holds the audience.
    pub audience: Box<str>,
    /// The claim that limits a token to one session, if one does.
    pub session: Option<Box<str>>,
    /// The principal type of every `sub`: `user`, `agent` or `service`. `None` if each `sub` begins
    /// with its type.
    pub principal: Option<&'static str>,
    /// Which sessions the issuer's users and agents reach.
    pub reach: Reach,
}

/// Which sessions the users and agents of an issuer reach. Services reach their whole tenant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// The session that the token names, or else those that its principal created.
    Own,
    /// All sessions of the token's tenant.
    Tenant,
}

/// The source of a token's tenant.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TenantSource {
    Claim(Box<str>),
    /// It is the same for all tokens.
    Always(Box<str>),
}

/// The scopes for names in claims.
pub type ScopeMap = Vec<(Box<str>, Vec<Scope>)>;

/// The source of a token's scopes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScopeSource {
    /// Claims have their names.
    Claims {
        /// The claims: texts with names separated by blanks, or lists of names. `None` for a text
        /// `scope` and a list `scopes`.
        claims: Option<Vec<Box<str>>>,
        /// The scopes for each name; `None` if the names are those of scopes.
        map: Option<ScopeMap>,
    },
    /// They are the same for all tokens.
    Always(Vec<Scope>),
}

impl Default for ClaimSettings {
    fn default() -> ClaimSettings {
        ClaimSettings {
            tenant: TenantSource::Claim(TENANT.into()),
            scopes: ScopeSource::Claims { claims: None, map: None },
            audience: AUDIENCE.into(),
            session: Some(SESSION.into()),
            principal: None,
            reach: Reach::Own,
        }
    }
}

/// What a token allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Scope {
    /// Creating sessions, and changing their title and metadata.
    Create,
    /// Reading and tailing sessions.
    Read,
    /// Appending events, writing runs and closing sessions. It implies `Stop` and `Post`.
    Append,
    /// Issuing tokens for users and agents.
    Issue,
    /// Deleting sessions.
    Delete,
    /// Asking workers to stop.
    Stop,
    /// Appending events and batches outside runs.
    Post,
}

impl Scope {
    pub const ALL: [Scope; 7] = [
        Scope::Create,
        Scope::Read,
        Scope::Append,
        Scope::Issue,
        Scope::Delete,
        Scope::Stop,
        Scope::Post,
    ];

    /// Its name in tokens and settings.
    pub fn name(self) -> &'static str {
        match self {
            Scope::Create => "session:create",
            Scope::Read => "session:read",
            Scope::Append => "session:append",
            Scope::Issue => "auth:issue",
            Scope::Delete => "session:delete",
            Scope::Stop => "session:stop",
            Scope::Post => "session:post",
        }
    }

    pub fn named(name: &str) -> Option<Scope> {
        Scope::ALL.into_iter().find(|scope| scope.name() == name)
    }
}
