//! Requests to shards on behalf of a client: within the client's rights, and with a deadline.

mod delegated;
mod read_memory;
mod read_params;
mod reader;

use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use http::{Connection, Problem};
use model::api::Reply;
use model::call::{FromReply, IntoCall};
use model::error::{Code, Refusal};
use model::limits::ANSWER_SECONDS;
use model::request::Request;

use crate::auth::Caller;
use crate::auth::callers::Reason;
use crate::meters::tenants::TenantMeters;
use crate::shared::Shared;
pub use delegated::{DECLINED, Outcome, ReadKind};
pub use read_params::ReadParams;
pub use reader::Reader;

/// A client's request as its handler sees it: where it came in, and on whose behalf it acts.
#[derive(Debug)]
pub struct Client<'a> {
    pub connection: &'a Connection,
    pub shared: &'a Rc<Shared>,
    /// Who asks; its scopes and its lock have been compared with the route.
    pub caller: Rc<Caller>,
}

impl Client<'_> {
    /// Asks a shard, and waits for its answer no longer than [`ANSWER_SECONDS`]: by then the
    /// outcome is unknown.
    pub async fn ask<C: IntoCall>(&self, call: C) -> Result<C::Reply, Problem> {
        self.start(call).await
    }

    /// The same as [`node::Gateway::start`] does it.
    #[inline]
    pub fn start<C: IntoCall>(
        &self,
        call: C,
    ) -> impl Future<Output = Result<C::Reply, Problem>> + Unpin {
        let request: Request = call.into();
        let (shared, link) = (self.shared, &self.connection.link);
        let deadline = link.now() + Duration::from_secs(ANSWER_SECONDS);
        let is_read = request.is_read();
        let mut call = self.caller.start(&shared.gateway, request);
        link.look_at(Some(deadline));
        poll_fn(move |cx| {
            let answer = ready!(link.poll_until(cx, deadline, Pin::new(&mut call)));
            Poll::Ready(self.outcome(answer, is_read))
        })
    }

    #[inline]
    fn outcome<R: FromReply>(&self, answer: Option<Reply>, is_read: bool) -> Result<R, Problem> {
        match answer {
            None => Err(Code::RaftTimeout.into()),
            Some(reply) if is_read => read_result(reply),
            Some(reply) => reply.into_result().map_err(|refusal| {
                if refusal.code == Code::SessionStoreBackpressure {
                    self.caller.refused(Reason::SessionMemory);
                }
                problem(refusal)
            }),
        }
    }

    /// The metrics of the caller's tenant.
    #[inline]
    pub fn meters(&self) -> Rc<TenantMeters> {
        self.shared.meters.of(&self.caller)
    }

    /// The same connection for requests about the server's own sessions, which no token reaches.
    pub(crate) fn as_server(&self) -> Client<'_> {
        Client { caller: self.shared.gate.key_holder(), ..*self }
    }
}

/// The result of a query. Readers do not see a session before its copy is finished.
///
/// # Errors
/// The shard's refusal.
pub fn read_result<R: FromReply>(reply: Reply) -> Result<R, Problem> {
    match reply {
        Reply::Session(row) if row.is_unfinished_copy() => Err(Code::SessionNotFound.into()),
        reply => reply.into_result().map_err(problem),
    }
}

fn problem(refusal: Refusal) -> Problem {
    if refusal.code == Code::InternalError {
        tracing::error!(cause = &*refusal.message, "a request to a shard failed");
    }
    refusal.into()
}
