//! A client's request to shards: a command or a query, and the fence.
//!
//! The properties of each kind are in one row of the table of [`Command`], or of
//! [`Query::properties`]: a kind without a row does not compile.

mod attempt;
pub mod call;
mod memory;

use rkyv::{Archive, Deserialize, Serialize};

use crate::api::{BlocksPage, EventsBefore, EventsPage, GroupsPage, List, SentAppend, Unarchived};
use crate::command::Command;
use crate::context::{Change, Kind, NewestPage};
use crate::error::Code;
use crate::fence::Fence;
use crate::ids::{ArchiveId, Micros, SessionId};
use crate::life::Life;
use crate::reconcile::Reconcile;
use crate::run::{AppendWith, RunId};

pub use attempt::{Attempt, AttemptState, LeaderTerm};
pub use memory::{ReplyMemory, TailMemory};

/// Bytes of memory for a request, besides the parts whose length a client chooses.
pub(crate) const FIXED_BYTES: usize = 256;

/// A client's request to a shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Request {
    /// The sessions that the client reaches; `None` for all. The shard that holds the session
    /// checks it, and refuses with `ForbiddenTenant` or `ForbiddenSession`.
    pub fence: Option<Box<Fence>>,
    /// The command or query.
    pub what: What,
    /// Whether an earlier attempt of the same request may have been carried out.
    pub is_retry: bool,
    /// The life that the request is for; `None` for whichever session has the id. If the id belongs
    /// to another life, the shard refuses a query with `ResumeInvalidated`, and a command with
    /// `SessionNotFound`.
    pub created_at: Option<Micros>,
    /// Set for a forwarded command that the leader may propose only in one term.
    pub attempt: Option<Box<Attempt>>,
    /// Whether the receiving process answered the previous step of the same read. The query then
    /// needs no heartbeat round.
    pub is_confirmed: bool,
    /// Set for a client's read. A shard refuses a large reply that would exceed it.
    pub memory: Option<ReplyMemory>,
}

/// A command or a query.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum What {
    /// Changes sessions. It is proposed to the session's group.
    Do(Command),
    /// Only reads.
    See(Query),
}

/// A request that changes nothing. [`call`] has the replies, except those that only routing needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    /// A session's row.
    Session(SessionId),
    /// Events after a cursor.
    Events(EventsPage),
    /// The newest events before a seq, oldest first.
    EventsBefore(EventsBefore),
    /// A query about a context or a conversation.
    Context(ContextQuery),
    /// The outcome of an append or change whose reply was lost. If it was applied, the answer is
    /// [`Reply::Appended`](crate::api::Reply::Appended), for a batch with the place of its first
    /// event, or the reply to the change of a context or conversation. Otherwise it is refused with
    /// `RaftTimeout`.
    AppendOutcome(Box<SentAppend>),
    /// The same for an append to a run, whose producers are its own.
    RunAppendOutcome(RunId, Box<SentAppend>),
    /// Rows of sessions in the order of the list, from every shard.
    List(List),
    /// The state of groups, from the shards that lead them; answered by
    /// [`Reply::Groups`](crate::api::Reply::Groups).
    Groups(GroupsPage),
    /// Sessions that are not completely archived. An archiver asks the shards of its own node.
    Unarchived(Unarchived),
    /// The newest deletion of a session with this id, or that of the session that was created then.
    Deletion(SessionId, Option<Micros>),
    /// The sessions that show events of this one, also through forks that were deleted or have
    /// expired.
    Sharers(Life),
    /// Events as they are stored.
    Blocks(BlocksPage),
    /// A session of any kind as an archiver sees it.
    Record(ArchiveId, SessionId),
    /// The redactions of a session.
    Redactions(SessionId),
    /// A step in comparing a node with its archive, for one of the node's own shards.
    Reconcile(Box<Reconcile>),
    /// The term in which the node leads a session's group; answered at once by
    /// [`Reply::Term`](crate::api::Reply::Term).
    Term(SessionId),
    /// The state of an attempt whose reply is missing; answered by
    /// [`Reply::Attempt`](crate::api::Reply::Attempt), or by
    /// [`Reply::Session`](crate::api::Reply::Session) if it has created the session.
    Attempt(SessionId, Box<Attempt>),
}

/// A query about a context or a conversation.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum ContextQuery {
    /// Its present state.
    Record(Kind, SessionId),
    /// A context's window.
    Window(SessionId),
    /// Messages after a cursor.
    Messages(Kind, EventsPage),
    /// The newest messages.
    Newest(Kind, NewestPage),
}

/// The properties of a kind of request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Properties<'a> {
    /// The session that it concerns; `None` for requests to every shard.
    pub session: Option<&'a SessionId>,
    /// Whether it can be retried safely.
    pub retry_safety: RetrySafety,
    /// Whether it is refused if the session does not exist.
    pub needs_session: bool,
}

/// The effect of a retry of a request that may already have been carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RetrySafety {
    /// It changes nothing.
    ReadOnly,
    /// The retry is recognized, and not carried out twice.
    Idempotent,
    /// The retry may be carried out twice, or be refused because of the first attempt's effect.
    Unsafe,
}

impl Request {
    /// The properties of its kind. Inlined, a caller computes only those that it uses.
    #[inline(always)]
    pub fn properties(&self) -> Properties<'_> {
        match &self.what {
            What::Do(command) => command.properties(),
            What::See(query) => query.properties(),
        }
    }

    /// The session that it concerns; `None` for requests to every shard.
    pub fn session(&self) -> Option<&SessionId> {
        self.properties().session
    }

    /// Whether it can be retried safely.
    pub fn retry_safety(&self) -> RetrySafety {
        self.properties().retry_safety
    }

    /// Whether it changes nothing.
    pub fn is_read(&self) -> bool {
        matches!(self.what, What::See(_))
    }

    /// About how many bytes of memory it uses, for the bounds of queues. Counts every part whose
    /// length a client chooses.
    pub fn bytes(&self) -> usize {
        let fence = self.fence.as_ref().map_or(0, |fence| fence.bytes());
        fence
            + match &self.what {
                What::Do(command) => command.bytes(),
                What::See(query) => query.bytes(),
            }
    }

    /// The same request, limited to the sessions within a fence.
    #[must_use]
    pub fn within(self, fence: Fence) -> Request {
        Request { fence: Some(Box::new(fence)), ..self }
    }

    /// The same request, limited to the session that was created at this time.
    #[must_use]
    pub fn of_life(self, created_at: Micros) -> Request {
        Request { created_at: Some(created_at), ..self }
    }

    /// Checks that the request may reach a session that was created at this time.
    ///
    /// # Errors
    /// The code for a request that names another life.
    pub fn admits_life(&self, created_at: Micros) -> Result<(), Code> {
        match self.created_at {
            Some(named) if named != created_at && self.is_read() => Err(Code::ResumeInvalidated),
            Some(named) if named != created_at => Err(Code::SessionNotFound),
            Some(_) | None => Ok(()),
        }
    }
}

impl Query {
    /// The properties of each kind of query.
    pub fn properties(&self) -> Properties<'_> {
        let session = match self {
            Query::Session(session) | Query::Deletion(session, _) => Some(session),
            Query::Events(page) => Some(&page.session),
            Query::EventsBefore(page) => Some(&page.session),
            Query::Context(query) => Some(query.session()),
            Query::AppendOutcome(sent) | Query::RunAppendOutcome(_, sent) => Some(&sent.session),
            Query::Term(session) | Query::Attempt(session, _) => Some(session),
            Query::Sharers(life) => Some(&life.session),
            Query::Blocks(page) => Some(&page.session),
            Query::Record(_, session) | Query::Redactions(session) => Some(session),
            Query::List(_) | Query::Groups(_) | Query::Unarchived(_) | Query::Reconcile(_) => None,
        };
        Properties { session, retry_safety: RetrySafety::ReadOnly, needs_session: false }
    }

    fn bytes(&self) -> usize {
        let session = self.properties().session.map_or(0, |session| session.as_str().len());
        FIXED_BYTES
            + session
            + match self {
                Query::AppendOutcome(sent) | Query::RunAppendOutcome(_, sent) => {
                    sent.dedupe.bytes()
                }
                Query::List(list) => list.bytes(),
                Query::Term(_) | Query::Attempt(..) => 0,
                Query::Session(_) | Query::Events(_) | Query::EventsBefore(_) => 0,
                Query::Context(_) | Query::Sharers(_) | Query::Blocks(_) | Query::Record(..) => 0,
                Query::Groups(_) | Query::Unarchived(_) | Query::Deletion(..) => 0,
                Query::Redactions(_) | Query::Reconcile(_) => 0,
            }
    }
}

impl ContextQuery {
    /// The context or conversation that it concerns.
    pub fn session(&self) -> &SessionId {
        match self {
            ContextQuery::Record(_, session) | ContextQuery::Window(session) => session,
            ContextQuery::Messages(_, page) => &page.session,
            ContextQuery::Newest(_, page) => &page.session,
        }
    }

    /// The kind that it must have.
    pub fn kind(&self) -> Kind {
        match self {
            ContextQuery::Record(kind, _)
            | ContextQuery::Messages(kind, _)
            | ContextQuery::Newest(kind, _) => *kind,
            ContextQuery::Window(_) => Kind::Context,
        }
    }
}

impl From<What> for Request {
    #[inline]
    fn from(what: What) -> Request {
        Request {
            fence: None,
            what,
            is_retry: false,
            created_at: None,
            attempt: None,
            is_confirmed: false,
            memory: None,
        }
    }
}

impl From<Command> for Request {
    #[inline]
    fn from(command: Command) -> Request {
        What::Do(command).into()
    }
}

impl From<Query> for Request {
    fn from(query: Query) -> Request {
        What::See(query).into()
    }
}

impl From<ContextQuery> for Request {
    fn from(query: ContextQuery) -> Request {
        Query::Context(query).into()
    }
}

impl From<AppendWith> for Request {
    fn from(append: AppendWith) -> Request {
        Command::AppendWith(Box::new(append)).into()
    }
}

impl From<Change> for Request {
    fn from(change: Change) -> Request {
        Command::Context(Box::new(change)).into()
    }
}
