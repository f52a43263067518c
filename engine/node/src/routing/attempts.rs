//! Forwards a command that must not take effect twice, as an [`Attempt`] that is bound to its
//! leader's term. If the response is missing, the group's log says whether it may be resent.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::api::Reply;
use model::cluster::NameTag;
use model::error::Code;
use model::ids::GroupId;
use model::limits::{ANSWER_SECONDS, FATE_PAUSE_MS_MAX, FATE_PAUSE_MS_MIN};
use model::request::{Attempt, AttemptState, LeaderTerm, Query, Request};
use runtime::rt;
use shard::route::StepOutcome;

use crate::routing::gateway::Gateway;

type Tried = Result<Reply, StepOutcome>;

/// Which of two sources has ended first. `None` if it has left the outcome unknown.
enum First {
    Response(Option<Tried>),
    Log(Option<Reply>),
}

impl Gateway {
    /// The term of another node in a group, as far as this core knows it.
    pub(crate) fn known_term(&self, group: GroupId, node: NameTag) -> Option<LeaderTerm> {
        let hub = self.hub();
        hub.followed.term_of(group, node).or_else(|| hub.leaders.term_of(group, node))
    }

    /// Sends a command to another node. A lost attempt ends with [`Reply::NotLeader`].
    pub(crate) async fn call_once(
        &self,
        group: GroupId,
        node: NameTag,
        term: Option<LeaderTerm>,
        request: &Request,
    ) -> Tried {
        // An only replica has no successor.
        let binds = self.hub().cluster.factor > 1;
        let term = match term {
            _ if !binds => None,
            Some(term) => Some(term),
            None => match Box::pin(self.request_term(group, node, request)).await? {
                Reply::Term(term) => Some(term),
                refusal => return Ok(refusal),
            },
        };
        let attempt =
            term.map(|bound_to| Attempt { bound_to, number: self.hub().appends.draw_short() });
        let mut response = pin!(async {
            let bound = Request { attempt: attempt.map(Box::new), ..request.clone() };
            Some(self.call_there(node, bound).await).filter(|tried| !is_unknown(tried))
        });
        let log = async {
            self.next_leader(group, node).await;
            First::Log(Box::pin(self.consult_log(request, attempt)).await)
        };
        // After a transfer the former leader still responds, and knows more than the log does.
        let first = or(async { First::Response(response.as_mut().await) }, log).await;
        let tried = match first {
            First::Response(None) => Box::pin(self.consult_log(request, attempt)).await.map(Ok),
            First::Log(None) => response.await,
            First::Response(tried) => tried,
            First::Log(reply) => reply.map(Ok),
        };
        tried.unwrap_or(Err(StepOutcome::Unknown))
    }

    /// Asks a node for its term. Whatever the outcome, the command has not been sent.
    async fn request_term(&self, group: GroupId, node: NameTag, request: &Request) -> Tried {
        let session = request.session().expect("a forwarded command has a session").clone();
        match self.call_until_replaced(group, node, Query::Term(session).into()).await {
            Ok(Reply::Term(term)) => {
                self.hub().leaders.note_term(group, node, term);
                Ok(Reply::Term(term))
            }
            Ok(refusal @ (Reply::NotLeader { .. } | Reply::Refused(_))) => Ok(refusal),
            Err(StepOutcome::Replaced(leader)) => Ok(Reply::NotLeader { leader: Some(leader) }),
            Ok(_) | Err(_) => Err(StepOutcome::Unreached),
        }
    }

    /// What stands in for the missing response; `None` if the outcome stays unknown.
    async fn consult_log(&self, request: &Request, attempt: Option<Attempt>) -> Option<Reply> {
        let Some(attempt) = attempt else { return self.find_append(request).await };
        let query = Query::Attempt(request.session()?.clone(), Box::new(attempt));
        let query = Request { fence: request.fence.clone(), ..query.into() };
        let began = Instant::now();
        let mut pause = FATE_PAUSE_MS_MIN;
        while began.elapsed() < Duration::from_secs(ANSWER_SECONDS) {
            match self.carry(&query, None).await {
                Reply::Attempt(AttemptState::Lost) => {
                    return Some(Reply::NotLeader { leader: None });
                }
                created @ Reply::Session(_) => return Some(created),
                Reply::Attempt(AttemptState::Open) => {}
                Reply::Refused(refusal) if refusal.code == Code::EventStoreBackpressure => {}
                _ => return self.find_append(request).await,
            }
            rt::sleep(Duration::from_millis(pause)).await;
            pause = FATE_PAUSE_MS_MAX.min(2 * pause);
        }
        None
    }
}

/// Whether the node may or may not have carried out the command.
fn is_unknown(tried: &Tried) -> bool {
    match tried {
        Ok(Reply::Refused(refusal)) => refusal.code == Code::RaftTimeout,
        Ok(_) => false,
        Err(outcome) => *outcome == StepOutcome::Unknown,
    }
}
