//! Connects the archiver's tasks to the shards. Requests reach only the shards of their own node,
//! so a deposed writer cannot finish its sessions, and more packs become orphans than in a server.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use model::api::{Reply, Unarchived, UnarchivedPage};
use model::archived::{PackedMark, mark_packed};
use model::ending::{LifeMark, mark_archived};
use model::error::Code;
use model::ids::{ArchiveId, GroupId, Micros, SessionId};
use model::request::{Query, Request};
use objects::Objects;
use objects::archiver::{Clock, Node, Worker, Writer};
use shard::effect::EvictionOrder;

use super::{Archiver, Setup, Way};
use crate::base::queue::SECOND;
use crate::machines::tasks::{Desk, Word};

/// The most sessions of a page, so that rounds have several pages.
const PAGE_SESSIONS: u32 = 8;

pub(super) struct Core {
    pub(super) archiver: Rc<Archiver>,
    pub(super) shard: u32,
}

impl Core {
    fn desk(&self) -> &Desk {
        &self.archiver.way.desk
    }

    fn shard_of(&self, session: &SessionId) -> u32 {
        self.archiver.setup.placement.shard_of(session.as_str()).0
    }

    async fn unarchived_of(
        &self,
        shards: impl Iterator<Item = u32>,
        request: Unarchived,
    ) -> UnarchivedPage {
        let request = Unarchived { limit: request.limit.min(PAGE_SESSIONS), ..request };
        let mut all = UnarchivedPage::default();
        for shard in shards {
            if let Reply::Unarchived(page) =
                self.desk().shard(shard, Query::Unarchived(request).into()).await
            {
                all.sessions += page.sessions;
                all.events += page.events;
                all.rows.extend(page.rows);
            }
        }
        all
    }

    /// Sends the marks together whose sessions share a group even after all doublings.
    async fn mark<M>(
        &self,
        marks: Vec<M>,
        session: fn(&M) -> &SessionId,
        request: impl Fn(Vec<M>) -> Request,
    ) -> bool {
        let Setup { placement, doublings, .. } = self.archiver.setup;
        let mut by_group: BTreeMap<GroupId, Vec<M>> = BTreeMap::new();
        for mark in marks {
            let group = placement.group_after(session(&mark).as_str(), doublings);
            by_group.entry(group).or_default().push(mark);
        }
        let mut are_all = true;
        for marks in by_group.into_values() {
            are_all &=
                match self.desk().shard(self.shard_of(session(&marks[0])), request(marks)).await {
                    Reply::Refused(refusal) => refusal.code == Code::SessionNotFound,
                    reply => matches!(reply, Reply::Session(_)),
                };
        }
        are_all
    }
}

impl Clock for Core {
    fn now(&self) -> Duration {
        self.archiver.way.now()
    }

    fn wall(&self) -> Micros {
        self.archiver.way.wall()
    }

    async fn sleep(&self, time: Duration) {
        self.archiver.way.sleep(time).await;
    }

    fn random(&self) -> u64 {
        self.archiver.way.random()
    }
}

impl Node for Core {
    type Store = Objects<Way>;
    type Time = Way;

    fn core(&self) -> usize {
        self.shard as usize
    }

    fn worker(&self) -> &Worker<Objects<Way>, Way> {
        &self.archiver.worker
    }

    fn writer(&self) -> &impl Writer {
        &*self.archiver
    }

    async fn call(&self, request: Request) -> Reply {
        let shard = self.shard_of(request.session().expect("the request names a session"));
        self.desk().shard(shard, request).await
    }

    async fn unarchived(&self, request: Unarchived) -> UnarchivedPage {
        self.unarchived_of(self.shard..self.shard + 1, request).await
    }

    async fn unarchived_of_thread(&self, request: Unarchived) -> UnarchivedPage {
        let thread = |shard: u32| self.worker().threads().of_core(shard as usize);
        let shards = 0..self.archiver.setup.placement.shards();
        self.unarchived_of(shards.filter(|it| thread(*it) == thread(self.shard)), request).await
    }

    async fn mark_archived(&self, archive: ArchiveId, marks: Vec<LifeMark>) -> bool {
        self.mark(marks, |mark| &mark.session, |marks| mark_archived(archive, marks).into()).await
    }

    async fn mark_packed(&self, archive: ArchiveId, marks: Vec<PackedMark>) -> bool {
        self.mark(marks, |mark| &mark.session, |marks| mark_packed(archive, marks).into()).await
    }

    async fn needs_room(&self) -> bool {
        0 < self.desk().excess().await
    }

    async fn next_excess(&self) -> u64 {
        self.desk().rest(SECOND).await;
        self.desk().excess().await
    }

    async fn evict(&self, archive: ArchiveId, bytes: u64, has_tails: bool) {
        let bytes = bytes.div_ceil(u64::from(self.archiver.setup.placement.shards()));
        self.desk().tell(self.shard, Word::Evict(EvictionOrder { archive, bytes, has_tails }));
    }

    fn trusts_clock(&self) -> bool {
        !self.desk().doubts_clock()
    }

    async fn set_archive_failing(&self, is_failing: bool) {
        self.desk().tell(self.shard, Word::ArchiveFailing(is_failing));
    }
}
