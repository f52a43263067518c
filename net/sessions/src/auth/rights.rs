//! Decides what a caller may do, for all APIs. Handlers ask before they read a request's body.
//! [`Caller::call`] applies the rules that depend on the command, so no handler can omit them.
//!
//! | operation | who |
//! | --- | --- |
//! | on one session | the scope, and a token that reaches the session |
//! | append an event or a batch | `session:post` |
//! | append in a run, with `close` or an epoch, as an upload or to a stream | `session:append` |
//! | list, follow changes | the scope; no confined agent |
//! | create | `session:create`; no confined agent |
//! | create for an `owner` | `session:create`; a service |
//! | set or shorten an expiry | `session:create`; see `expiry` for users and agents |
//! | subscriptions, the topic `lifecycle` | the scope; a service that reaches its whole tenant |
//! | issue tokens | a service that reaches its whole tenant |
//! | contexts and conversations | no token |

use http::{Challenge, Problem};
use model::claims::Scope;
use model::config::FASTPACA_API_KEY;
use model::error::{Code, Refusal};
use model::ids::SessionId;
use model::run::{AppendWith, Appends};

use super::{Caller, Source};

/// The kind of principal that a caller acts as.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    /// A service, or any caller of a server without tokens.
    Service,
    User,
    /// An agent that reaches its whole tenant.
    Agent,
    /// An agent whose token this server signed, or any agent if the issuer's reach is `own`.
    ConfinedAgent,
}

/// The scopes of a token, and those that they imply. Each is a bit, since every append tests them.
#[derive(Debug, Clone, Copy)]
pub(super) struct ScopeSet(u8);

impl ScopeSet {
    pub(super) fn of(given: &[Scope]) -> ScopeSet {
        let implied: &[Scope] =
            if given.contains(&Scope::Append) { &[Scope::Post, Scope::Stop] } else { &[] };
        ScopeSet(given.iter().chain(implied).fold(0, |bits, scope| bits | ScopeSet::bit(*scope)))
    }

    #[inline]
    fn bit(scope: Scope) -> u8 {
        const { assert!(Scope::ALL.len() <= u8::BITS as usize) };
        1 << scope as u8
    }
}

impl Caller {
    /// Checks that the token allows an operation, on one session or on none in particular.
    ///
    /// # Errors
    /// `ForbiddenScope`, `ForbiddenSession`, or `Forbidden` for confined agents that name no
    /// session; `TooManyRefusals` if the caller repeats refused requests too often.
    pub fn may(&self, scope: Scope, session: Option<&SessionId>) -> Result<(), Problem> {
        let code = match session {
            _ if !self.has(scope) => Code::ForbiddenScope,
            None if self.role == Role::ConfinedAgent => Code::Forbidden,
            Some(session) if !self.only.is_empty() && !self.only.contains(session) => {
                Code::ForbiddenSession
            }
            _ => return Ok(()),
        };
        self.refusals.check(&self.token, scope.name().as_bytes())?;
        self.refusals.note(&self.token, scope.name().as_bytes());
        Err(code.into())
    }

    /// Checks that the caller may append in the ways that `session:post` does not cover.
    ///
    /// # Errors
    /// As for [`Caller::may`].
    pub fn may_append(&self, session: &SessionId) -> Result<(), Problem> {
        let cause = "`run`, `close`, `producer_epoch` and streamed bodies need session:append";
        self.may(Scope::Append, Some(session)).map_err(|problem| match problem.code() {
            Code::ForbiddenScope => Problem::because(Code::ForbiddenScope, cause),
            _ => problem,
        })
    }

    /// Checks that the caller may send such a command.
    ///
    /// # Errors
    /// As for [`Caller::may`].
    pub(super) fn may_send(&self, append: &AppendWith) -> Result<(), Problem> {
        match &append.events {
            // A reader of a stream postpones its expiry with an empty append.
            Appends::Stream(stream) if stream.messages.is_empty() && !append.closes => Ok(()),
            events => self.may_append(events.session()),
        }
    }

    /// Checks that the caller may create a session with this id.
    ///
    /// # Errors
    /// As for [`Caller::may`].
    pub fn may_create(&self, session: &SessionId) -> Result<(), Problem> {
        self.may(Scope::Create, None)?;
        self.may(Scope::Create, Some(session))
    }

    /// Checks that the caller may create sessions for other principals of its tenant.
    ///
    /// # Errors
    /// `Forbidden`.
    pub(crate) fn may_name_owner(&self) -> Result<(), Problem> {
        if self.role == Role::Service {
            return Ok(());
        }
        Err(Problem::because(Code::Forbidden, "only a service may name an `owner`"))
    }

    /// Checks that the caller may use subscriptions, which see all streams of a tenant. Returns
    /// that tenant; `None` for all. Each operation needs its scopes too.
    ///
    /// # Errors
    /// `Forbidden`.
    pub fn may_subscribe(&self) -> Result<Option<Box<str>>, Problem> {
        if self.role != Role::Service || !self.only.is_empty() {
            let cause = "subscriptions need the token of a service, for all sessions of its tenant";
            return Err(Problem::because(Code::Forbidden, cause));
        }
        Ok(self.fence.as_ref().map(|fence| fence.tenant_id.clone()))
    }

    /// Checks that the caller may follow the changes of all sessions of its tenant.
    ///
    /// # Errors
    /// The permission that it lacks.
    pub fn may_follow_tenant(&self) -> Result<(), Problem> {
        if self.lock().is_some() {
            return Err(Code::ForbiddenSession.into());
        }
        if self.role != Role::Service {
            return Err(Code::Forbidden.into());
        }
        self.may(Scope::Read, None)
    }

    /// Checks that the caller may use contexts and conversations.
    ///
    /// # Errors
    /// `Forbidden` for a caller with a token.
    pub fn may_use_contexts(&self) -> Result<(), Code> {
        if self.source == Source::Anonymous { Ok(()) } else { Err(Code::Forbidden) }
    }

    /// Checks that the caller may have tokens issued.
    ///
    /// # Errors
    /// The permission that it lacks.
    pub(super) fn may_issue(&self) -> Result<(), Problem> {
        let because = |code, cause: &str| Err(Problem::because(code, cause));
        match self.source {
            Source::Anonymous | Source::Operator => Ok(()),
            Source::Server => {
                Err(Challenge::Invalid("A token that was issued here issues no others".into())
                    .into())
            }
            Source::Issuer | Source::Backend if self.role != Role::Service => {
                because(Code::Forbidden, "only a service may have tokens issued")
            }
            Source::Issuer | Source::Backend if !self.only.is_empty() => {
                because(Code::ForbiddenSession, "a token for one session issues no others")
            }
            Source::Issuer | Source::Backend
                if !self.has(Scope::Issue) && !self.has(Scope::Create) =>
            {
                because(Code::ForbiddenScope, "issuing needs auth:issue or session:create")
            }
            Source::Issuer | Source::Backend => Ok(()),
        }
    }

    /// Whether the caller may let any session expire that it may change.
    pub(super) fn may_expire_any(&self) -> bool {
        self.role == Role::Service || self.has(Scope::Delete)
    }

    /// Whether the token has a scope, or one that implies it.
    #[inline]
    pub fn has(&self, scope: Scope) -> bool {
        self.scopes.0 & ScopeSet::bit(scope) != 0
    }
}

/// The refusal of a token's request about a context or a conversation.
pub(super) fn contexts_need_key() -> Refusal {
    let key = FASTPACA_API_KEY.name;
    let cause = format!("contexts and conversations have no tenant; beside tokens they need {key}");
    Refusal::because(Code::Forbidden, cause)
}
