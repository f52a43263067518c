//! Authentication and authorization. A `Gate` turns the head of a request into a [`Caller`]
//! before anything else of the request is read. Handlers check the caller's permissions, and reach
//! sessions only through the caller. So no request can read, tail or change a session of another
//! tenant.
//!
//! `head` finds the token. `token` parses an issuer's JWT, `key` verifies its signature and
//! `claims` reads its claims; `keys` holds the issuer's keys (JWKS), which `fetch` fetches and
//! `kept_keys` keeps on disk. `principal` and `backend` issue and verify the cluster's own tokens,
//! which `seal` signs.
//!
//! `gate` caches verified tokens. `rights` decides what a caller may do, `expiry` who may let a
//! session expire, and `fence` restricts lists to the sessions that their caller may see.
//! `refusals` throttles repeated refusals, and [`callers`] limits what each caller takes.

pub(crate) mod api_key;
mod backend;
pub mod callers;
mod claims;
mod expiry;
mod fence;
mod fetch;
mod gate;
mod head;
mod kept_keys;
mod key;
mod keys;
mod principal;
mod recent;
mod refusals;
mod rights;
mod seal;
mod token;

use std::cell::OnceCell;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::{Duration, Instant, SystemTime};

use callers::{Account, CoreCallers, Credential, Origin, Permit, Pool, Reason};
use claims::Claims;
use futures_util::future::Either;
use http::link::Owner;
use model::api::{DelegatedRead, Reply};
use model::call::IntoCall;
use model::claims::Reach;
use model::command::{Command, Principal};
use model::error::{Code, Refusal};
use model::fence::{Creators, Fence};
use model::ids::SessionId;
use model::intent::CallerName;
use model::limits::shares::Holder;
use model::request::{Query, Request, What};
use node::{Confirmation, Delegated, Gateway};
use principal::Grant;
use refusals::{Digest, Refusals};
use rights::{Role, ScopeSet, contexts_need_key};

use crate::changes::Audience;
use crate::identity::Identity;

pub use backend::{BackendRequest, BackendTokens};
pub use gate::Auth;
pub(crate) use gate::Gate;
pub use head::Head;
pub use model::claims::Scope;

/// How a caller was authenticated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Source {
    /// Not at all: the server takes no tokens.
    Anonymous,
    /// By the operator's token.
    Operator,
    /// By a token of an issuer (JWT).
    Issuer,
    /// By a token that the cluster signed for a user or an agent.
    Server,
    /// By a token that the cluster signed for a backend.
    Backend,
}

/// The principal that a request acts for, passed along from the listener to the shards. Made once
/// per token, shared by all requests with that token.
#[derive(Debug)]
pub struct Caller {
    /// The principal, as events record it.
    pub identity: Identity,
    source: Source,
    role: Role,
    scopes: ScopeSet,
    /// The sessions that the token is limited to, ordered by id; empty if it is not limited.
    only: Vec<SessionId>,
    /// The sessions that the caller may reach; `None` if it may reach all.
    fence: Option<Fence>,
    /// When the token expires. Whatever lasts longer than a request, such as a tail, ends then too.
    pub expires_at: Option<SystemTime>,
    /// The token's hash.
    token: Digest,
    refusals: Rc<Refusals>,
    /// What the caller takes of the node; `None` if no limit applies to it.
    pub(crate) account: Option<Rc<Account>>,
    /// The place of the tenant's metrics in this core's table.
    pub(crate) meters_place: OnceCell<usize>,
}

impl Caller {
    /// How long the token is still valid; `None` if it never expires.
    pub fn time_left(&self) -> Option<Duration> {
        let left = |end: SystemTime| end.duration_since(SystemTime::now()).unwrap_or_default();
        self.expires_at.map(left)
    }

    /// When the token expires, by the clock of connections.
    pub fn deadline(&self) -> Option<Instant> {
        self.time_left().map(|left| Instant::now() + left)
    }

    /// The caller of every request on a server without tokens.
    fn anonymous(refusals: &Rc<Refusals>) -> Caller {
        Caller {
            identity: Identity::service(),
            source: Source::Anonymous,
            role: Role::Service,
            scopes: ScopeSet::of(&Scope::ALL),
            only: Vec::new(),
            fence: None,
            expires_at: None,
            token: Digest::default(),
            refusals: Rc::clone(refusals),
            account: None,
            meters_place: OnceCell::new(),
        }
    }

    /// The caller with the key of the older APIs, which have no tenants and no scopes. Requests for
    /// sessions refuse this caller.
    fn with_key(refusals: &Rc<Refusals>) -> Caller {
        Caller { scopes: ScopeSet::of(&[]), ..Caller::anonymous(refusals) }
    }

    /// The operator, who reaches all sessions. The tenant only appears in the events it causes.
    fn operator(tenant_id: Box<str>, refusals: &Rc<Refusals>) -> Caller {
        let principal = Principal { tenant_id, id: "operator".into(), ..Principal::service() };
        let identity = Identity::new(principal);
        Caller { identity, source: Source::Operator, ..Caller::anonymous(refusals) }
    }

    /// The caller of an issuer's token.
    fn of(claims: Claims, reach: Reach, token: Digest, refusals: &Rc<Refusals>) -> Caller {
        let role = match (&*claims.principal.kind, reach) {
            ("service", _) => Role::Service,
            ("agent", Reach::Own) => Role::ConfinedAgent,
            ("agent", Reach::Tenant) => Role::Agent,
            _ => Role::User,
        };
        let fence = if reach == Reach::Own && role != Role::Service && claims.session.is_none() {
            created_by(&claims.principal)
        } else {
            Fence::tenant(&claims.principal.tenant_id)
        };
        Caller {
            source: Source::Issuer,
            role,
            scopes: ScopeSet::of(&claims.scopes),
            only: claims.session.into_iter().collect(),
            fence: Some(fence),
            expires_at: Some(SystemTime::UNIX_EPOCH + Duration::from_secs(claims.expires_at)),
            identity: Identity::proven(claims.principal),
            token,
            ..Caller::anonymous(refusals)
        }
    }

    /// The caller of a backend token.
    fn backend(claims: Claims, token: Digest, refusals: &Rc<Refusals>) -> Caller {
        Caller { source: Source::Backend, ..Caller::of(claims, Reach::Tenant, token, refusals) }
    }

    /// The caller of a token of this server.
    fn granted(grant: &Grant, token: Digest, refusals: &Rc<Refusals>) -> Caller {
        let principal = grant.principal();
        Caller {
            source: Source::Server,
            role: if *principal.kind == *"agent" { Role::ConfinedAgent } else { Role::User },
            scopes: ScopeSet::of(&grant.scopes()),
            only: grant.sessions(),
            fence: Some(grant.fence()),
            expires_at: Some(SystemTime::UNIX_EPOCH + Duration::from_secs(grant.exp)),
            identity: Identity::proven(principal),
            token,
            ..Caller::anonymous(refusals)
        }
    }

    /// Subjects the caller to the node's limits and suspensions.
    fn bound(&mut self, callers: &Rc<CoreCallers>, origin: Origin) {
        let mut account = Account::new(callers, &self.identity.principal);
        account.origin = origin;
        self.account = Some(Rc::new(account));
    }

    /// Names its token in what outlives the request.
    pub fn credential(&self) -> Credential {
        if let Some(Origin::Backend { credential, .. }) = self.account.as_ref().map(|it| &it.origin)
        {
            return credential.clone();
        }
        let [name, _] = CallerName::of(&self.identity.principal);
        Credential { name, issued_at: None }
    }

    /// Takes a tail or a list from the caller's share.
    ///
    /// # Errors
    /// `EventStoreBackpressure`.
    pub fn hold(&self, pool: Pool) -> Result<Option<Permit>, Refusal> {
        self.account.as_ref().map(|account| account.hold(pool)).transpose()
    }

    /// Its counters at a shared bound.
    #[inline]
    pub(crate) fn holder(&self) -> Holder {
        self.account.as_ref().map_or_else(Holder::default, |account| account.holder())
    }

    /// Whether the caller has transferred more bytes than its rate limit allows by now.
    #[inline]
    pub fn exceeds_bytes(&self) -> bool {
        self.account.as_ref().is_some_and(|account| account.exceeds_bytes())
    }

    /// Counts a refusal at a bound that is checked elsewhere.
    pub fn refused(&self, reason: Reason) {
        if let Some(account) = &self.account {
            account.refused(reason);
        }
    }

    /// The kind of its token, as audit lines name it; `None` without a token.
    pub(crate) fn token_kind(&self) -> Option<&'static str> {
        match self.source {
            Source::Anonymous => None,
            Source::Operator => Some("ops_token"),
            Source::Issuer => Some("jwt"),
            Source::Server => Some("issued_token"),
            Source::Backend => Some("backend_token"),
        }
    }

    /// The one session that the token is limited to, if there is one.
    pub fn lock(&self) -> Option<&SessionId> {
        if let [only] = &self.only[..] { Some(only) } else { None }
    }

    /// Whether the caller reaches the sessions of a principal.
    pub(crate) fn reaches(&self, creator: &Principal) -> bool {
        self.fence.as_ref().is_none_or(|fence| fence.admits(creator).is_ok())
    }

    /// Whether the caller reaches the sessions of every principal.
    pub(crate) fn reaches_all(&self) -> bool {
        self.fence.is_none()
    }

    /// The sessions that lists show to the caller.
    pub fn audience(&self) -> Audience {
        let fence = self.fence.as_ref();
        Audience {
            tenant: fence.map(|fence| fence.tenant_id.clone()),
            creators: fence.and_then(|fence| fence.creators.clone()),
            only: self.only.clone(),
        }
    }

    /// Sends a request to the shard that leads its session, if the caller may reach the session.
    pub async fn call<C: IntoCall>(&self, gateway: &Gateway, call: C) -> Result<C::Reply, Refusal> {
        self.start(gateway, call.into()).await.into_result()
    }

    /// The same as [`Gateway::start`] does it.
    #[inline]
    pub(crate) fn start(
        &self,
        gateway: &Gateway,
        request: Request,
    ) -> impl Future<Output = Reply> + Unpin {
        match &self.fence {
            None => Either::Left(gateway.start(request)),
            // No rule of `call_within` refuses these appends, so they need no room for its future.
            Some(fence) if self.is_permitted_append(&request) => {
                Either::Right(Either::Left(self.reach(gateway, fence, request)))
            }
            Some(fence) => {
                Either::Right(Either::Right(Box::pin(self.call_within(gateway, fence, request))))
            }
        }
    }

    #[inline(always)]
    fn is_permitted_append(&self, request: &Request) -> bool {
        match request.what {
            What::Do(Command::Append(_) | Command::AppendBatch(_)) => true,
            What::Do(Command::AppendWith(_)) => self.has(Scope::Append),
            What::Do(_) | What::See(_) => false,
        }
    }

    async fn call_within(&self, gateway: &Gateway, fence: &Fence, request: Request) -> Reply {
        match request.what {
            What::See(Query::List(list)) => {
                Box::pin(fence::list(gateway, fence, &self.only, list)).await
            }
            What::See(Query::Context(_))
            | What::Do(Command::Context(_) | Command::NumberedContext(_)) => {
                contexts_need_key().into()
            }
            What::Do(Command::AppendWith(ref append))
                if let Err(problem) = self.may_send(append) =>
            {
                problem.refusal().into()
            }
            What::Do(ref command)
                if self.role == Role::ConfinedAgent && command.makes_session() =>
            {
                Refusal::because(Code::Forbidden, "this agent's token creates no session").into()
            }
            What::Do(ref change) if expiry::is_set_by(change) && !self.may_expire_any() => {
                // Boxed, so that an append keeps no room for it.
                let row = Box::pin(expiry::change(self, gateway, fence, change)).await;
                row.map_or_else(Reply::from, Reply::Session)
            }
            // The id of an existing session is refused with `session_exists`, also if another
            // client created the session.
            What::Do(Command::CreateSession(_)) => gateway.start(request).await,
            What::Do(_) | What::See(_) => self.reach(gateway, fence, request).await,
        }
    }

    /// Sends a request about one session. The shard that holds the session compares it with the
    /// fence.
    fn reach(
        &self,
        gateway: &Gateway,
        fence: &Fence,
        request: Request,
    ) -> impl Future<Output = Reply> + Unpin {
        let mut started = request.session().cloned().ok_or(Code::Forbidden).and_then(|session| {
            self.refusals.check(&self.token, session.as_str().as_bytes())?;
            Ok((session, gateway.start(request.within(fence.clone()))))
        });
        poll_fn(move |cx| {
            let (session, call) = match &mut started {
                Ok(started) => started,
                Err(code) => return Poll::Ready(Refusal::from(*code).into()),
            };
            let reply = ready!(Pin::new(call).poll(cx));
            if matches!(&reply, Reply::Refused(refusal) if refusal.code.status() == 403) {
                self.refusals.note(&self.token, session.as_str().as_bytes());
            }
            Poll::Ready(reply)
        })
    }

    /// [`Caller::call`] for one step of a read.
    pub(crate) async fn read(
        &self,
        gateway: &Gateway,
        query: Request,
        confirmation: &Confirmation,
    ) -> Reply {
        let Some(fence) = &self.fence else { return gateway.read(query, confirmation).await };
        let session = confirmation.session();
        let query = fenced_step(query, fence);
        let reply = match query.and_then(|query| self.check_refusals(session).and(Ok(query))) {
            Ok(query) => gateway.read(query, confirmation).await,
            Err(refusal) => return refusal.into(),
        };
        if let Reply::Refused(refusal) = &reply {
            self.note_refusal(session, refusal);
        }
        reply
    }

    /// [`Gateway::delegate`] within the caller's rights.
    pub(crate) async fn delegate(
        &self,
        gateway: &Gateway,
        session: &SessionId,
        request: Box<str>,
    ) -> Result<Option<Delegated>, Refusal> {
        self.check_refusals(session)?;
        let read = DelegatedRead { session: session.clone(), fence: self.fence.clone(), request };
        gateway.delegate(read).await.inspect_err(|refusal| self.note_refusal(session, refusal))
    }

    /// Refuses a caller that has too often requested a session which it may not reach.
    pub(crate) fn check_refusals(&self, session: &SessionId) -> Result<(), Refusal> {
        if self.fence.is_some() {
            self.refusals.check(&self.token, session.as_str().as_bytes())?;
        }
        Ok(())
    }

    fn note_refusal(&self, session: &SessionId, refusal: &Refusal) {
        if self.fence.is_some() && refusal.code.status() == 403 {
            self.refusals.note(&self.token, session.as_str().as_bytes());
        }
    }
}

/// A step of a read for a caller with a token.
pub(crate) fn fenced_step(query: Request, fence: &Fence) -> Result<Request, Refusal> {
    use Query as Q;
    match query.what {
        What::See(Q::Session(_) | Q::Events(_) | Q::EventsBefore(_) | Q::Blocks(_)) => {
            Ok(query.within(fence.clone()))
        }
        What::See(Q::Context(_)) => Err(contexts_need_key()),
        What::See(_) | What::Do(_) => Err(Code::Forbidden.into()),
    }
}

/// The fence around the sessions that one principal created.
fn created_by(creator: &Principal) -> Fence {
    let Principal { tenant_id, id, kind } = creator.clone();
    Fence { tenant_id, creators: Some(Creators { kind, id, others: Vec::new() }) }
}

#[cfg(test)]
mod tests;
