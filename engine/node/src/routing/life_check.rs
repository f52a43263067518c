//! Requests that name a life, for nodes of protocol 4, which know only ids.

use model::api::Reply;
use model::ask::{Ask, ContextQuery, Query, What};
use model::cluster::MemberId;
use model::context::ContextReply;
use model::error::Refusal;
use model::ids::Micros;
use shard::route::StepOutcome;

use crate::routing::gateway::Gateway;

impl Gateway {
    /// Checks the life of a request in place of a node that cannot do so. A query is checked after
    /// its reply, which is exact: a life that has ended does not come back. A command is checked
    /// before it is sent, so it can reach a successor that is created within one round trip.
    pub(super) async fn call_and_check_life(
        &self,
        member: MemberId,
        ask: Ask,
    ) -> Result<Reply, StepOutcome> {
        let session = ask.session().expect("a life has an id").clone();
        let query = match &ask.what {
            What::See(Query::Context(query)) => ContextQuery::Record(query.kind(), session).into(),
            What::See(_) | What::Do(_) => Ask::from(Query::Session(session)),
        };
        let look = Ask { fence: ask.fence.clone(), ..query };
        let refusal = |found: Reply| match created_at(&found).map(|at| ask.admits_life(at)) {
            Some(Ok(())) => None,
            Some(Err(code)) => Some(Refusal::from(code).into()),
            None => Some(found),
        };
        if !ask.is_read() {
            // The command has not left yet, so a failure here leaves nothing unknown.
            let found = self.exchange(member, look).await.map_err(|_| StepOutcome::Unreached)?;
            return match refusal(found) {
                Some(refusal) => Ok(refusal),
                None => self.exchange(member, ask).await,
            };
        }
        let reply = self.exchange(member, ask.clone()).await?;
        let found = match &reply {
            Reply::Refused(_) | Reply::NotLeader { .. } => return Ok(reply),
            Reply::Session(_) => reply.clone(),
            _ => self.exchange(member, look).await?,
        };
        Ok(refusal(found).unwrap_or(reply))
    }
}

fn created_at(reply: &Reply) -> Option<Micros> {
    match reply {
        Reply::Session(row) => Some(row.created_at),
        Reply::Context(reply) => match &**reply {
            ContextReply::Record(record) => Some(record.created_at),
            _ => None,
        },
        _ => None,
    }
}
