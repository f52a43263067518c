//! Handles an append that another node does not answer. If the session would recognize a retry, and
//! a third node reports a new leader of the group, the append is sent to that leader.

use std::pin::pin;
use std::time::{Duration, Instant};

use futures_lite::future;
use model::api::{GroupRow, GroupsPage, Reply};
use model::ask::{Ask, Query};
use model::cluster::{MemberId, NameTag};
use model::ids::GroupId;
use model::limits::{FORWARD_SILENCE_MS, LEADER_LOOKUP_MS};
use runtime::rt;
use shard::route::StepOutcome;
use shard::timing::Timing;

use crate::routing::gateway::Gateway;

/// How long a node may be silent before the gateway checks whether it still leads, and the interval
/// between two checks of one group.
const SILENCE: Duration = Duration::from_millis(FORWARD_SILENCE_MS);
const _: () = assert!(FORWARD_SILENCE_MS * 1_000 < Timing::DEFAULT.election_micros());
/// Timeout for a node's answer whether it leads.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(LEADER_LOOKUP_MS);

impl Gateway {
    /// Sends an append that is safe to retry to another node, and waits until it answers or another
    /// node leads.
    pub(crate) async fn call_until_replaced(
        &self,
        group: GroupId,
        node: NameTag,
        ask: Ask,
    ) -> Result<Reply, StepOutcome> {
        let mut call = pin!(self.call_there(node, ask));
        loop {
            let answered = async { Some(call.as_mut().await) };
            let replaced = async {
                rt::sleep(SILENCE).await;
                let leader = self.find_leader(group, node).await?;
                Some(Err(StepOutcome::Replaced(leader)))
            };
            if let Some(outcome) = future::or(answered, replaced).await {
                return outcome;
            }
        }
    }

    /// Finds the new leader of a group whose former leader is silent. One request does the lookup;
    /// the others that wait use its result at their next check.
    async fn find_leader(&self, group: GroupId, silent: NameTag) -> Option<MemberId> {
        let hub = self.hub();
        let now = Instant::now();
        let known = hub.leaders.found(group).filter(|(at, _)| now < *at + SILENCE);
        let leader = if let Some((_, leader)) = known {
            leader
        } else {
            hub.leaders.note_found(group, (now, None));
            let leader = self.look(group, silent).await;
            hub.leaders.note_found(group, (Instant::now(), leader));
            leader
        };
        leader.filter(|leader| leader.tag() != silent)
    }

    async fn look(&self, group: GroupId, silent: NameTag) -> Option<MemberId> {
        let page = GroupsPage { first: group, count: 1 };
        let mut newest: Option<GroupRow> = None;
        for node in self.hub().replicas(group) {
            if node == silent {
                continue;
            }
            let said =
                rt::timeout(LOOKUP_TIMEOUT, self.call_there(node, Query::Groups(page).into()))
                    .await;
            let Some(Ok(Reply::Groups(rows))) = said else { continue };
            let row = rows.into_iter().find(|row| row.group == group);
            newest = newest.into_iter().chain(row).max_by_key(|row| row.term);
        }
        newest.map(|row| row.leader)
    }
}
