//! Ends the wait for a silent node once another node leads the group. This node's replica may know
//! that leader, or else a third node reports it.

use std::time::{Duration, Instant};

use futures_lite::future;
use model::api::{GroupRow, GroupsPage, Reply};
use model::cluster::{MemberId, NameTag};
use model::ids::GroupId;
use model::limits::{FORWARD_SILENCE_MS, LEADER_LOOKUP_MS};
use model::request::{Query, Request};
use runtime::rt;
use shard::route::StepOutcome;
use shard::timing::Timing;

use crate::routing::gateway::Gateway;

/// How long a node may be silent before the gateway checks whether it still leads, and the interval
/// between two checks of one group.
const SILENCE: Duration = Duration::from_millis(FORWARD_SILENCE_MS);
const _: () = assert!(FORWARD_SILENCE_MS < Timing::DEFAULT.election_timeout().as_millis());
/// After that silence, the interval between two looks at what this node knows.
const CHECK_PAUSE: Duration = Duration::from_millis(FORWARD_SILENCE_MS / 4);
/// Timeout for a node's answer whether it leads.
const LOOKUP_TIMEOUT: Duration = Duration::from_millis(LEADER_LOOKUP_MS);

impl Gateway {
    /// Sends a request that is safe to retry to another node, and waits until it answers or another
    /// node leads.
    pub(crate) async fn call_until_replaced(
        &self,
        group: GroupId,
        node: NameTag,
        request: Request,
    ) -> Result<Reply, StepOutcome> {
        let is_read = request.is_read();
        let replaced = async {
            Err(StepOutcome::Replaced(if is_read {
                self.leader_beside_silent(group, node).await
            } else {
                self.next_leader(group, node).await
            }))
        };
        future::or(self.call_there(node, request), replaced).await
    }

    /// The leader that takes over a read. A follower serves reads too, and may only be waiting for
    /// its archive, so it must also have left a probe unanswered.
    pub(crate) async fn leader_beside_silent(&self, group: GroupId, asked: NameTag) -> MemberId {
        let falls_silent = async {
            loop {
                rt::sleep(SILENCE).await;
                let probe = Query::Groups(GroupsPage { first: group, count: 1 }).into();
                if rt::timeout(SILENCE, Box::pin(self.call_there(asked, probe))).await.is_none() {
                    return;
                }
            }
        };
        future::zip(self.next_leader(group, asked), falls_silent).await.0
    }

    /// Waits until another node than the one that was just asked leads a group.
    pub(crate) async fn next_leader(&self, group: GroupId, asked: NameTag) -> MemberId {
        let hub = self.hub();
        // This node's replica may be behind, so only a change of its leader counts.
        let before = hub.followed.of(group);
        rt::sleep(SILENCE).await;
        let own = self.member();
        let member =
            |name: NameTag| hub.clients.member(name).or((name == own.tag()).then_some(own));
        loop {
            let leader = match hub.followed.of(group) {
                Some(name) if name == asked => None,
                Some(name) if Some(name) != before && member(name).is_some() => member(name),
                // The lookup's future would enlarge that of each forwarded request.
                Some(_) | None => Box::pin(self.find_leader(group, asked)).await,
            };
            if let Some(leader) = leader {
                hub.leaders.note(group, leader.tag());
                return leader;
            }
            rt::sleep(CHECK_PAUSE).await;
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
