//! Requests that go to many shards at once: the state of groups, what an archive lacks, and orders
//! to free disk space.

use std::collections::{BTreeMap, BTreeSet};
use std::task::Poll;
use std::time::Duration;

use model::api::{GroupRow, GroupsPage, Reply, Unarchived, UnarchivedPage};
use model::archived::{PackedMark, mark_packed};
use model::ending::{LifeMark, mark_archived};
use model::error::Code;
use model::ids::{ArchiveId, GroupId, ShardId};
use model::limits::GROUPS_PAGE_MAX;
use model::reconcile::Reconcile;
use model::request::Query;
use runtime::rt;
use shard::effect::EvictionOrder;

use crate::routing::gateway::Gateway;
use crate::routing::hub::Call;

/// The rate at which marks are proposed. A pack can have tens of thousands, and appends would wait
/// for the turn that applies them all.
const MARKS_PER_MILLISECOND: usize = 64;
/// Timeout for another node's answer about the state of its groups.
pub(crate) const GROUPS_TIMEOUT: Duration = Duration::from_secs(2);

impl Gateway {
    /// The state of all groups after some doublings, in the order of their numbers, as their
    /// leaders report it; `None` for a group without a known leader.
    pub async fn groups(&self, doublings: u8) -> Vec<Option<GroupRow>> {
        let groups = self.hub().placement.groups_after(doublings);
        let mut rows = Vec::new();
        for first in (0..groups).step_by(GROUPS_PAGE_MAX as usize) {
            let count = GROUPS_PAGE_MAX.min(groups - first);
            rows.extend(self.groups_of(GroupsPage { first: GroupId(first), count }).await);
        }
        rows
    }

    /// The state of a group, as its leader reports it; `None` if no leader is known.
    pub async fn group(&self, group: GroupId) -> Option<GroupRow> {
        self.groups_of(GroupsPage { first: group, count: 1 }).await.pop().flatten()
    }

    /// The state of some groups, one row for each group of the page.
    async fn groups_of(&self, page: GroupsPage) -> Vec<Option<GroupRow>> {
        let mut rows: Vec<Option<GroupRow>> = Vec::new();
        rows.resize(page.count as usize, None);
        let mut replies = vec![self.groups_here(page).await];
        for member in self.hub().clients.members() {
            let asked = self.call_member(member, Query::Groups(page));
            replies.extend(rt::timeout(GROUPS_TIMEOUT, asked).await.and_then(Result::ok));
        }
        let found = replies.into_iter().filter_map(|reply| match reply {
            Reply::Groups(rows) => Some(rows),
            _ => None,
        });
        for row in found.flatten() {
            // A deposed leader may still report itself: the higher term counts.
            let place = row.group.0.checked_sub(page.first.0).map(|place| place as usize);
            let Some(place) = place.and_then(|place| rows.get_mut(place)) else { continue };
            if place.as_ref().is_none_or(|known| known.term < row.term) {
                *place = Some(row);
            }
        }
        rows
    }

    /// The state of those groups of the page that this node leads.
    pub(crate) async fn groups_here(&self, page: GroupsPage) -> Reply {
        let placement = self.hub().placement;
        let groups = (page.first.0..page.first.0.saturating_add(page.count)).map(GroupId);
        let shards: BTreeSet<ShardId> = groups.map(|group| placement.shard(group)).collect();
        let ask = |shard| self.hub().start(shard, Query::Groups(page));
        let calls: Vec<Call> = shards.into_iter().map(ask).collect();
        let mut all = Vec::new();
        for call in calls {
            match call.await {
                Reply::Groups(rows) => all.extend(rows),
                // The shard has ended and leads nothing any more.
                Reply::NotLeader { .. } => {}
                refusal => return refusal,
            }
        }
        all.sort_unstable_by_key(|row| row.group);
        Reply::Groups(all)
    }

    /// Sessions with events that the archive lacks, from the groups that this core's shards lead.
    pub async fn unarchived(&self, request: Unarchived) -> UnarchivedPage {
        self.unarchived_of(self.hub().own_shards().collect(), request).await
    }

    /// The same for the shards of some cores. The limit applies to each shard.
    pub async fn unarchived_of_cores(
        &self,
        is_chosen: impl Fn(usize) -> bool,
        request: Unarchived,
    ) -> UnarchivedPage {
        let shards = (0..self.hub().placement.shards()).map(ShardId);
        let chosen = shards.filter(|shard| is_chosen(self.hub().core_of_shard(*shard)));
        self.unarchived_of(chosen.collect(), request).await
    }

    async fn unarchived_of(&self, shards: Vec<ShardId>, request: Unarchived) -> UnarchivedPage {
        let mut all = UnarchivedPage::default();
        for shard in shards {
            // A shard that has ended or is overloaded is asked again next time.
            if let Reply::Unarchived(page) =
                self.hub().start(shard, Query::Unarchived(request)).await
            {
                all.sessions += page.sessions;
                all.events += page.events;
                // The rows of a page take megabytes.
                if all.rows.is_empty() {
                    all.rows = page.rows;
                } else {
                    all.rows.extend(page.rows);
                }
            }
        }
        all
    }

    /// Records how far sessions are archived. Returns `false` if that must be retried later:
    /// another node leads a group by now.
    pub async fn mark_archived(&self, archive: ArchiveId, marks: Vec<LifeMark>) -> bool {
        let mut by_group: BTreeMap<GroupId, Vec<LifeMark>> = BTreeMap::new();
        for mark in marks {
            let group = self.hub().group_of(self.hub().placement.hash_slot(mark.session.as_str()));
            by_group.entry(group).or_default().push(mark);
        }
        let mut all = true;
        for marks in by_group.into_values() {
            let reply = self.call_here(mark_archived(archive, marks).into()).await;
            all &= matches!(reply, Reply::Session(_));
        }
        all
    }

    /// Records how far sessions are archived in the layout `packed`, at the leaders of all their
    /// groups at the same time. Returns `false` if some marks must be retried later. Marks of
    /// sessions that no longer exist count as recorded.
    pub async fn mark_packed(&self, archive: ArchiveId, marks: Vec<PackedMark>) -> bool {
        let mut by_group: BTreeMap<GroupId, Vec<PackedMark>> = BTreeMap::new();
        for mark in marks {
            let group = self.hub().group_of(self.hub().placement.hash_slot(mark.session.as_str()));
            by_group.entry(group).or_default().push(mark);
        }
        let parts = by_group.values().flat_map(|it| it.chunks(MARKS_PER_MILLISECOND));
        let (mut calls, mut earlier) = (Vec::new(), 0);
        for marks in parts {
            let delay = Duration::from_millis((earlier / MARKS_PER_MILLISECOND) as u64);
            earlier += marks.len();
            calls.push(Box::pin(async move {
                rt::sleep(delay).await;
                self.call(mark_packed(archive, marks.to_vec())).await
            }));
        }
        let mut all = true;
        std::future::poll_fn(|cx| {
            calls.retain_mut(|call| {
                let Poll::Ready(reply) = call.as_mut().poll(cx) else { return true };
                all &= match reply {
                    Reply::Refused(refusal) => refusal.code == Code::SessionNotFound,
                    reply => matches!(reply, Reply::Session(_)),
                };
                false
            });
            if calls.is_empty() { Poll::Ready(all) } else { Poll::Pending }
        })
        .await
    }

    /// Has one of this node's shards take a step in a comparison with the archive.
    pub async fn reconcile(&self, shard: ShardId, step: Reconcile) -> Reply {
        self.hub().start(shard, Query::Reconcile(Box::new(step))).await
    }

    /// Divides an order to free disk space among the shards of this core.
    pub fn evict(&self, order: EvictionOrder) {
        let hub = self.hub();
        let bytes = order.bytes.div_ceil(u64::from(hub.placement.shards()));
        let order = EvictionOrder { bytes, ..order };
        hub.own_shards().for_each(|shard| hub.inbox(shard).evict(order));
    }

    /// Tells the shards of this core whether the node's own access to the archive fails.
    pub fn set_archive_failing(&self, is_failing: bool) {
        let hub = self.hub();
        hub.own_shards().for_each(|shard| hub.inbox(shard).set_archive_failing(is_failing));
    }
}
