//! Lists sessions: asks all nodes at once, and responds as soon as their parts cover every group. A
//! node that leads nothing delays no list.

pub(crate) mod local;
pub(crate) mod parts;
pub(crate) mod summaries;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use model::api::{List, Reply};
use model::cluster::{MemberId, NameTag};
use model::error::{Code, Refusal};
use model::limits::FORWARD_SILENCE_MS;
use model::request::Query;
use runtime::rt;
use shard::route::{TIMEOUT_WITH_QUORUM, TIMEOUT_WITHOUT_QUORUM};

use self::parts::Parts;
use crate::routing::gateway::{Gateway, time_since};

/// The pause before the nodes are asked again, if all have responded and a group is missing.
const PAUSE: Duration = Duration::from_millis(20);
/// The same while some node has not responded.
const SILENCE: Duration = Duration::from_millis(FORWARD_SILENCE_MS);

/// A node that has yet to respond. Dropping the future cancels its search.
type NodeCall<'a> = (NameTag, Pin<Box<dyn Future<Output = Option<Reply>> + 'a>>);

impl Gateway {
    /// [`Reply::Sessions`] with the wanted number of rows at most, or a refusal. A deposed leader
    /// may need an election timeout to notice. Its part counts unless its successor's arrives too.
    pub(crate) async fn list(&self, list: List) -> Reply {
        let began = Instant::now();
        let mut parts = Parts::new(self.hub().placement, &list);
        let mut calls = Vec::new();
        let mut refusal = None;
        self.ask_idle_nodes(&list, &mut calls);
        loop {
            // The pauses grow, so that many waiting lists do not delay an election.
            if calls.is_empty() {
                if refusal.is_some() || self.is_late(&parts, began) {
                    return refusal.unwrap_or_else(|| Refusal::from(Code::RaftUnavailable).into());
                }
                rt::sleep(PAUSE.max(began.elapsed() / 16)).await;
                self.ask_idle_nodes(&list, &mut calls);
            }
            let patience = SILENCE.max(began.elapsed() / 4);
            let response = rt::timeout(patience, next_response(&mut calls)).await;
            match response {
                Some((node, Some(Reply::Sessions { rows, more, groups }))) => {
                    parts.put(node.0, rows, more, groups);
                    if parts.missing().next().is_none() {
                        return parts.into_page();
                    }
                }
                Some((node, Some(refused @ Reply::Refused(_)))) => {
                    if self.missing_leaders(&parts).any(|leader| leader == node) {
                        return refused;
                    }
                    // The other nodes may lead all groups.
                    refusal = Some(refused);
                }
                Some(_) => {}
                None if self.awaits_leader(&parts, &calls) || self.is_late(&parts, began) => {}
                None => {
                    refusal = None;
                    self.ask_idle_nodes(&list, &mut calls);
                }
            }
        }
    }

    /// Asks this node and each connected one, unless it still works on the list.
    fn ask_idle_nodes<'a>(&'a self, list: &List, calls: &mut Vec<NodeCall<'a>>) {
        let members = self.hub().clients.members().into_iter().chain([self.member()]);
        for member in members {
            if calls.iter().all(|(node, _)| *node != member.tag()) {
                calls.push((member.tag(), Box::pin(self.part_of(member, list.clone()))));
            }
        }
    }

    async fn part_of(&self, member: MemberId, list: List) -> Option<Reply> {
        if member == self.member() {
            return Some(self.list_here(list).await);
        }
        self.call_member(member, Query::List(list)).await.ok()
    }

    /// Whether the list needs a node that is still searching. Asking the others again would only
    /// repeat their work.
    fn awaits_leader(&self, parts: &Parts, calls: &[NodeCall<'_>]) -> bool {
        self.missing_leaders(parts).any(|leader| calls.iter().any(|(node, _)| *node == leader))
    }

    /// The known leaders of the groups that a list lacks.
    fn missing_leaders(&self, parts: &Parts) -> impl Iterator<Item = NameTag> {
        parts.missing().filter_map(|group| self.hub().followed.of(group))
    }

    fn is_late(&self, parts: &Parts, began: Instant) -> bool {
        let waited = time_since(began);
        TIMEOUT_WITH_QUORUM <= waited
            || (TIMEOUT_WITHOUT_QUORUM <= waited
                && parts.missing().any(|group| !self.hub().reaches_quorum(group)))
    }
}

/// Removes the first call that ends.
async fn next_response(calls: &mut Vec<NodeCall<'_>>) -> (NameTag, Option<Reply>) {
    poll_fn(|cx| {
        let ended = calls.iter_mut().enumerate().find_map(|(place, (_, call))| {
            let Poll::Ready(reply) = call.as_mut().poll(cx) else { return None };
            Some((place, reply))
        });
        let Some((place, reply)) = ended else { return Poll::Pending };
        Poll::Ready((calls.swap_remove(place).0, reply))
    })
    .await
}
