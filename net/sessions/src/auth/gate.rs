//! Authenticates requests. Each core verifies a token once and then caches it by its hash, until it
//! expires or its issuer's keys change. Each connection also remembers its last token, which then
//! needs neither parsing nor a hash.

use std::cell::RefCell;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::{fmt, io};

use constant_time_eq::constant_time_eq;
use http::{Challenge, Connection, Excerpt, Problem};
use model::claims::Reach;
use model::command::Principal;
use model::config::{AuthMode, JwtSettings, RateSettings, TokenSettings};
use model::error::{Code, Refusal};
use model::ids::Micros;
use model::limits::TOKENS_PER_CORE;
use node::NodeStatus;
use runtime::rt;
use serde_json::Value;

use super::Caller;
use super::backend::{self, BackendTokens};
use super::callers::{Account, Callers, CoreCallers, Origin};
use super::claims::{Claims, Flaw};
use super::head::Head;
use super::keys::{Found, KeySet, Lack};
use super::principal::Signer;
use super::recent::Recent;
use super::refusals::{Digest, Refusals};
use super::token::Jwt;
use crate::notices::Notices;
use crate::system::seconds;

/// The authentication settings and keys of a node. Made once per process, cheap to clone.
#[derive(Clone)]
pub struct Auth {
    /// The tokens that are accepted; `None` if the server takes none.
    tokens: Option<Tokens>,
    /// Signs this server's own tokens, if a secret for that is configured.
    signer: Option<Arc<Signer>>,
    pub callers: Arc<Callers>,
}

#[derive(Clone)]
struct Tokens {
    issuer: Option<Issuer>,
    backends: Option<Arc<BackendTokens>>,
    leeway_seconds: u64,
}

#[derive(Clone)]
struct Issuer {
    settings: Arc<JwtSettings>,
    keys: Arc<KeySet>,
}

impl fmt::Debug for Auth {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.tokens.is_some() { "Auth(jwt)" } else { "Auth(none)" })
    }
}

impl Auth {
    /// Applies the settings. Starts to fetch the issuer's keys, and keeps a copy in `data_dir`.
    /// Without settings for its own tokens, the server signs none.
    ///
    /// # Errors
    /// If no thread can be started.
    pub fn start(
        mode: &AuthMode,
        own_tokens: Option<&TokenSettings>,
        rates: RateSettings,
        data_dir: &Path,
    ) -> io::Result<Auth> {
        let backends = BackendTokens::new(mode, own_tokens).map(Arc::new);
        let tokens = match mode {
            AuthMode::None => None,
            AuthMode::OwnTokens { leeway_seconds } => {
                Some(Tokens { issuer: None, backends, leeway_seconds: *leeway_seconds })
            }
            AuthMode::Jwt(settings) => {
                let keys = KeySet::start(settings, data_dir)?;
                let issuer = Some(Issuer { settings: Arc::new((**settings).clone()), keys });
                Some(Tokens { issuer, backends, leeway_seconds: settings.leeway_seconds })
            }
        };
        let signer = own_tokens.map(|own| Arc::new(Signer::new(own, mode)));
        let auth = Auth { tokens, signer, callers: Arc::new(Callers::new(rates)) };
        // Without tokens of the cluster, nothing can be revoked.
        if auth.signing_key().is_none() {
            auth.callers.confirm_orders();
        }
        Ok(auth)
    }

    /// The fingerprint of the key that verifies the cluster's tokens, if the node accepts any.
    pub fn signing_key(&self) -> Option<String> {
        self.signer.as_deref().filter(|_| self.has_principals()).map(Signer::fingerprint)
    }

    /// Whether requests can come from more than one principal.
    pub fn has_principals(&self) -> bool {
        self.tokens.is_some()
    }

    /// Warnings for operators about the issuer's keys.
    pub fn notices(&self) -> Notices {
        self.issuer().map(|issuer| issuer.keys.notices()).unwrap_or_default()
    }

    fn issuer(&self) -> Option<&Issuer> {
        self.tokens.as_ref()?.issuer.as_ref()
    }
}

/// Authenticates the requests of one core.
#[derive(Debug)]
pub struct Gate {
    auth: Auth,
    pub callers: Rc<CoreCallers>,
    anonymous: Rc<Caller>,
    key_holder: Rc<Caller>,
    known: RefCell<Recent<Digest, Known>>,
    refusals: Rc<Refusals>,
}

/// A cached token that was valid.
#[derive(Debug, Clone)]
struct Known {
    caller: Rc<Caller>,
    /// The revision of the issuer's keys that it was verified with; `None` for a token of this
    /// server.
    revision: Option<u64>,
    /// The last second at which it is valid, leeway included.
    last: u64,
}

impl Known {
    fn is_valid(&self, tokens: &Tokens, now: u64) -> bool {
        let current = || tokens.issuer.as_ref()?.keys.revision(rt::poll_began());
        now <= self.last && self.revision.is_none_or(|revision| current() == Some(revision))
    }
}

/// The last `Authorization` header of a connection that was accepted.
#[derive(Default)]
struct LastToken(RefCell<Option<(Box<[u8]>, Known)>>);

impl LastToken {
    /// The caller, if a request has the same header and the token is still valid.
    fn caller(&self, head: &Head<'_>, tokens: &Tokens) -> Option<Rc<Caller>> {
        let last = self.0.borrow();
        let (header, known) = last.as_ref()?;
        // The users of a proxy share its connections, so the time must not reveal a common prefix.
        (constant_time_eq(header, head.authorization()?) && known.is_valid(tokens, seconds()))
            .then(|| Rc::clone(&known.caller))
    }
}

impl Gate {
    pub fn new(auth: Auth) -> Gate {
        let refusals = Rc::new(Refusals::new());
        let mut anonymous = Caller::anonymous(&refusals);
        let callers = CoreCallers::new(Arc::clone(&auth.callers));
        anonymous.bound(&callers, Origin::Other);
        let account = Some(Rc::new(Account::without_rate(&callers, &Principal::service())));
        let key_holder = Rc::new(Caller { account, ..Caller::with_key(&refusals) });
        let (anonymous, known) = (Rc::new(anonymous), RefCell::new(Recent::new(TOKENS_PER_CORE)));
        Gate { auth, callers, anonymous, key_holder, known, refusals }
    }

    /// Whether callers need a token.
    pub fn takes_tokens(&self) -> bool {
        self.auth.tokens.is_some()
    }

    /// Whether a subscription may go on that this principal created. Earlier versions let an
    /// issuer's users and agents create them, and a subscription sees its whole tenant.
    pub fn allows_subscription_of(&self, creator: &Principal) -> bool {
        let reach = self.auth.issuer().map_or(Reach::Own, |it| it.settings.claims.reach);
        let is_fenced = self.takes_tokens() && reach == Reach::Own;
        !is_fenced || *creator.kind == *"service"
    }

    /// Makes the node's readiness wait until the issuer's keys have been there once: before that,
    /// no token can be verified.
    pub fn report_keys(&self, status: &NodeStatus) {
        if let Some(Issuer { keys, .. }) = self.auth.issuer() {
            status.set_keyed(keys.has_had_keys());
        }
    }

    /// The caller of a request whose operator's token has been checked.
    pub fn operator(&self, tenant_id: &str) -> Rc<Caller> {
        Rc::new(Caller::operator(tenant_id.into(), &self.refusals))
    }

    /// The caller with the key of the older APIs, on a server that takes tokens.
    pub(crate) fn key_holder(&self) -> Rc<Caller> {
        Rc::clone(&self.key_holder)
    }

    /// Authenticates a request.
    ///
    /// # Errors
    /// `Unauthorized`, with what is wrong with the token; `TooManyRefusals` if that was answered
    /// too often; `IssuerUnavailable` if the token cannot be verified now.
    pub async fn admit(
        &self,
        connection: &Connection,
        head: Head<'_>,
    ) -> Result<Rc<Caller>, Problem> {
        let caller = match &self.auth.tokens {
            None => Rc::clone(&self.anonymous),
            Some(tokens) => {
                let last: &LastToken = connection.memory();
                if let Some(caller) = last.caller(&head, tokens) {
                    caller
                } else {
                    // Boxed, so that other requests keep no room for it.
                    let known = Box::pin(self.find(&head, tokens)).await?;
                    last.0.replace(head.authorization().map(|it| (it.into(), known.clone())));
                    known.caller
                }
            }
        };
        Ok(caller)
    }

    /// Finds a request's token in the core's cache, or verifies it.
    async fn find(&self, head: &Head<'_>, tokens: &Tokens) -> Result<Known, Problem> {
        let token = head.token()?.ok_or(Challenge::Missing)?;
        let hash = *blake3::hash(token.as_bytes()).as_bytes();
        let now = seconds();
        let known = self.known.borrow_mut().get(&hash);
        if let Some(known) = known.filter(|known| known.is_valid(tokens, now)) {
            return Ok(known);
        }
        self.refusals.check(&hash, b"")?;
        match self.verify(&token, hash, now).await {
            Ok(known) => {
                self.known.borrow_mut().put(hash, known.clone());
                Ok(known)
            }
            Err(problem) => {
                // A token that cannot be verified now may be valid, so it does not count as
                // refused.
                if problem.code() != Code::IssuerUnavailable {
                    self.refusals.note(&hash, b"");
                }
                Err(problem)
            }
        }
    }

    /// Verifies a token that is not in the cache.
    async fn verify(&self, token: &str, hash: Digest, now: u64) -> Result<Known, Problem> {
        let invalid = |flaw: Flaw| Problem::from(Challenge::Invalid(flaw));
        let tokens = self.auth.tokens.as_ref().expect("a token was asked for");
        let leeway = tokens.leeway_seconds;
        let mut origin = Origin::Other;
        let (mut caller, revision, expires_at) = if Signer::is_own(token) {
            let signer = self.auth.signer.as_ref();
            let signer = signer.ok_or("This server takes no tokens of its own");
            let grant = signer.and_then(|signer| signer.read(token, now, leeway));
            let grant = grant.map_err(|flaw| invalid(flaw.into()))?;
            self.auth.callers.await_orders().await?;
            origin = grant.issued_by().map_or(Origin::Other, Origin::RequestedBy);
            (Caller::granted(&grant, hash, &self.refusals), None, grant.exp)
        } else if token.starts_with(backend::PREFIX) {
            let backends = self.backend_tokens().ok_or(BackendTokens::DISABLED);
            let read = backends.and_then(|backends| backends.read(token));
            let (claims, credential) = read.map_err(|flaw| invalid(flaw.into()))?;
            let expires_at = claims.expires_at;
            let end = Micros(expires_at.saturating_mul(1_000_000));
            if expires_at.saturating_add(leeway) < now {
                self.auth.callers.note_backend(&credential, end);
                return Err(invalid("The token has expired".into()));
            }
            self.auth.callers.await_orders().await?;
            if let Err(at) = self.auth.callers.check_issue_time(&credential) {
                let flaw = format!("The token was issued in the future, at {at}; check the clocks");
                return Err(invalid(flaw.into()));
            }
            origin = Origin::Backend { credential, expires_at: end };
            (Caller::backend(claims, hash, &self.refusals), None, expires_at)
        } else {
            let Some(Issuer { settings, keys }) = &tokens.issuer else {
                return Err(invalid("This cluster accepts only tokens that it has signed".into()));
            };
            let Jwt { kid, algorithm, signed, signature, claims } =
                Jwt::parse(token).map_err(invalid)?;
            let found = keys.find(&kid, algorithm).await;
            let is_signed = |(keys, _): &Found| {
                keys.iter().any(|key| key.signed(algorithm, signed, &signature))
            };
            if found.as_ref().is_ok_and(|found| !is_signed(found)) {
                return Err(invalid("The token's signature is wrong".into()));
            }
            // If the claims are invalid, the token is refused for good, even while the key for its
            // signature is missing.
            let claims = Claims::read(&claims, settings, now).map_err(invalid)?;
            let (_, revision) = found.map_err(|lack| match lack {
                Lack::Unknown => {
                    let (kid, name) = (Excerpt(&kid).to_string(), algorithm.name);
                    invalid(format!("The issuer shows no key {kid:?} for {name}").into())
                }
                Lack::Unavailable(why) => Problem::because(Code::IssuerUnavailable, why),
            })?;
            // The shards of a copy accept deletions, and the archive may suspend this caller.
            if self.auth.callers.awaits_archive() {
                self.auth.callers.await_orders().await?;
            }
            let expires_at = claims.expires_at;
            let caller = Caller::of(claims, settings.claims.reach, hash, &self.refusals);
            (caller, Some(revision), expires_at)
        };
        caller.bound(&self.callers, origin);
        Ok(Known { caller: Rc::new(caller), revision, last: expires_at.saturating_add(leeway) })
    }

    /// `None` unless the settings enable backend tokens.
    pub fn backend_tokens(&self) -> Option<&BackendTokens> {
        self.auth.tokens.as_ref()?.backends.as_deref()
    }

    /// Issues a token for a user or an agent.
    ///
    /// # Errors
    /// `NotFound` if this server signs no tokens; `InvalidIssueRequest`, or the permission that the
    /// caller lacks.
    pub fn issue(&self, caller: &Caller, body: &[u8]) -> Result<Value, Problem> {
        const CAUSE: &str = "Tokens are issued only where SECRET_KEY_BASE has 32 bytes or more";
        let signer = self.auth.signer.as_ref();
        let signer =
            signer.ok_or_else(|| Refusal { message: CAUSE.into(), ..Code::NotFound.into() })?;
        signer.issue(caller, body, seconds())
    }
}
