//! One read of a session, in steps that share a [`Confirmation`]. The same steps run at the
//! client's node, or at the replica to which that node delegates them.
//!
//! A later step may miss writes that were acknowledged after the first step began, so each read
//! takes a new [`Reader`].

use std::pin::{Pin, pin};
use std::rc::Rc;
use std::time::Duration;

use http::link::Hold;
use http::{Link, Problem};
use model::api::{Reply, SessionRow, TailOpen};
use model::call::IntoCall;
use model::error::{Code, Refusal};
use model::fence::Fence;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::limits::ANSWER_SECONDS;
use model::request::{Query, ReplyMemory, Request};
use node::{Confirmation, Gateway, Tail};
use runtime::rt;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::read_memory::ReadMemory;
use super::{Client, Outcome, ReadKind, read_result};
use crate::auth::callers::{Permit, Pool};
use crate::auth::{Caller, fenced_step};
use crate::view::View;

#[derive(Debug)]
pub struct Reader<'a> {
    pub gateway: &'a Gateway,
    pub confirmation: Confirmation,
    access: Access<'a>,
    deadline: Deadline<'a>,
    /// Set if the replies are for a connection of this core.
    memory: Option<ReadMemory>,
}

#[derive(Debug, Clone, Copy)]
enum Access<'a> {
    Caller(&'a Caller),
    /// The client's node has checked the token, and counts the client's tails and refusals.
    Delegated(Option<&'a Fence>),
    /// An operator or the server itself, who reach all sessions.
    Operator,
}

/// What ends the wait for each step after [`ANSWER_SECONDS`].
#[derive(Debug, Clone, Copy)]
enum Deadline<'a> {
    Connection(&'a Link),
    Timer,
    Unlimited,
}

impl<'a> Reader<'a> {
    pub fn new(client: &'a Client<'_>, session: SessionId) -> Reader<'a> {
        let reader = Reader::without_deadline(&client.shared.gateway, &client.caller, session);
        let link = &client.connection.link;
        Reader { deadline: Deadline::Connection(link), ..reader }.charged_to(link)
    }

    pub fn without_deadline(
        gateway: &'a Gateway,
        caller: &'a Caller,
        session: SessionId,
    ) -> Reader<'a> {
        let confirmation = Confirmation::new(session);
        Reader {
            gateway,
            confirmation,
            access: Access::Caller(caller),
            deadline: Deadline::Unlimited,
            memory: None,
        }
    }

    /// For a client of another node.
    pub fn delegated(
        gateway: &'a Gateway,
        fence: Option<&'a Fence>,
        confirmation: Confirmation,
    ) -> Reader<'a> {
        Reader {
            gateway,
            confirmation,
            access: Access::Delegated(fence),
            deadline: Deadline::Unlimited,
            memory: None,
        }
    }

    /// For an operator's request, or for the server's own needs during a request.
    pub fn of_operator(gateway: &'a Gateway, session: SessionId) -> Reader<'a> {
        let confirmation = Confirmation::new(session);
        Reader {
            gateway,
            confirmation,
            access: Access::Operator,
            deadline: Deadline::Unlimited,
            memory: None,
        }
    }

    /// The same for a task of the server, whose waits no connection ends.
    pub fn of_task(gateway: &'a Gateway, session: SessionId) -> Reader<'a> {
        Reader { deadline: Deadline::Timer, ..Reader::of_operator(gateway, session) }
    }

    /// Charges the last reply and the tail to a connection. A step is then refused if its reply is
    /// large and memory is short.
    #[must_use]
    pub fn charged_to(self, link: &Rc<Link>) -> Reader<'a> {
        Reader { memory: Some(ReadMemory::new(link)), ..self }
    }

    /// Says how many bytes the read keeps beside its last reply.
    ///
    /// # Errors
    /// They do not fit.
    pub(crate) fn keep(&self, bytes: usize) -> Result<(), Refusal> {
        self.memory.as_ref().map_or(Ok(()), |memory| memory.keep(bytes))
    }

    /// Keeps the last reply charged during the next steps. The caller drops what exceeds
    /// `kept_bytes_max`.
    pub fn keep_reply(&self, kept_bytes_max: usize) {
        if let Some(memory) = &self.memory {
            memory.keep_reply(kept_bytes_max);
        }
    }

    pub fn session(&self) -> &SessionId {
        self.confirmation.session()
    }

    pub fn is_delegated(&self) -> bool {
        matches!(self.access, Access::Delegated(_))
    }

    /// Whether a further step needs no request to another node.
    pub(crate) fn has_replica(&self) -> bool {
        self.is_delegated() || self.gateway.has_replica(self.session().as_str())
    }

    /// Takes one step, which must be a query about the reader's session.
    ///
    /// # Errors
    /// The shard's refusal.
    pub fn ask<C: IntoCall>(&self, query: C) -> impl Future<Output = Result<C::Reply, Problem>> {
        let query: Request = query.into();
        async move { read_result(self.send(query).await) }
    }

    /// The same with the shard's reply as it is.
    pub async fn send(&self, mut query: Request) -> Reply {
        query.memory = match &self.memory {
            Some(memory) => memory.begin_step(),
            None => self.is_delegated().then(ReplyMemory::of_other_node),
        };
        let reply = self.step(query).await;
        match &self.memory {
            Some(memory) => memory.end_step(reply),
            None => reply,
        }
    }

    async fn step(&self, query: Request) -> Reply {
        let query = match self.access {
            Access::Caller(caller) => {
                let step = pin!(caller.read(self.gateway, query, &self.confirmation));
                return self.in_time(step).await.unwrap_or_else(Reply::from);
            }
            Access::Delegated(Some(fence)) => fenced_step(query, fence),
            Access::Delegated(None) | Access::Operator => Ok(query),
        };
        match query {
            Ok(query) => {
                let step = pin!(self.gateway.read(query, &self.confirmation));
                self.in_time(step).await.unwrap_or_else(Reply::from)
            }
            Err(refusal) => refusal.into(),
        }
    }

    /// Takes the steps of a read. A node without a replica first offers their request to a replica.
    ///
    /// # Errors
    /// The refusal of a step.
    pub async fn read<T: Serialize + DeserializeOwned>(
        &self,
        kind: ReadKind,
        request: &impl Serialize,
        steps: Pin<&mut impl Future<Output = Result<Outcome<T>, Problem>>>,
    ) -> Result<Outcome<T>, Problem> {
        if let Access::Caller(caller) = self.access
            && self.gateway.delegates(self.session())
            // Without a place for the tail, the steps refuse the caller before they scan.
            && let Ok(permit) = kind.scans_backlog().then(|| self.hold_tail()).transpose()
        {
            let request = serde_json::to_string(&(kind, request)).expect("it is plain data");
            let mut call = Box::pin(caller.delegate(self.gateway, self.session(), request.into()));
            let delegated = self.in_time(call.as_mut()).await??;
            if let (Some(memory), Some((result, _))) = (&self.memory, &delegated) {
                memory.hold_reply(result.bytes())?;
            }
            if let Some(mut outcome) = delegated.and_then(Outcome::decode) {
                if let Some(tail) = &mut outcome.tail {
                    self.adopt(tail, permit.map_or_else(|| self.hold_tail(), Ok)?);
                }
                return Ok(outcome);
            }
        }
        steps.await
    }

    /// Opens a tail for a reader that passes all events through this view; `None` if the session is
    /// closed at the cursor.
    ///
    /// # Errors
    /// Why the tail cannot be opened.
    pub async fn follow(
        &self,
        life: &Life,
        cursor: Seq,
        view: &View,
    ) -> Result<Option<Tail>, Problem> {
        let permit = self.hold_tail()?;
        let session = life.session.clone();
        // Events go to another node as JSON.
        let wants_payloads = view.is_payload() && !self.is_delegated();
        let open = TailOpen { session: session.clone(), cursor, wants_payloads };
        let opened = self.in_time(pin!(self.gateway.follow_step(open, &self.confirmation))).await?;
        let tail = match opened {
            Ok(mut tail) => {
                self.adopt(&mut tail, permit);
                Some(tail)
            }
            Err(refusal) if refusal.code == Code::SessionClosed => None,
            Err(refusal) => return Err(refusal.into()),
        };
        // Checked after the tail is open: if the session is deleted or moves to another tenant from
        // now on, the shard that serves the tail ends it.
        self.send(life.ask(Query::Session(session))).await.into_result::<Box<SessionRow>>()?;
        Ok(tail)
    }

    /// Makes a tail count for the caller, and its messages for the connection.
    fn adopt(&self, tail: &mut Tail, permit: Option<Permit>) {
        tail.permit = Some(Box::new(permit));
        if let Some(memory) = &self.memory {
            tail.charge_to(Hold::new(&memory.link()));
        }
    }

    /// Takes a place in the caller's share of tails.
    pub(crate) fn hold_tail(&self) -> Result<Option<Permit>, Refusal> {
        let Access::Caller(caller) = self.access else { return Ok(None) };
        caller.check_refusals(self.session())?;
        caller.hold(Pool::Tails(self.gateway.shard_of(self.session().as_str())))
    }

    async fn in_time<T>(&self, step: Pin<&mut impl Future<Output = T>>) -> Result<T, Refusal> {
        const WAIT: Duration = Duration::from_secs(ANSWER_SECONDS);
        let outcome = match self.deadline {
            Deadline::Connection(link) => link.until(link.now() + WAIT, step).await,
            // Boxed, so that a client's read keeps no room for the timer.
            Deadline::Timer => Box::pin(rt::timeout(WAIT, step)).await,
            Deadline::Unlimited => Some(step.await),
        };
        outcome.ok_or_else(|| Code::RaftTimeout.into())
    }
}
