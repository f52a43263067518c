//! The archiver's tasks for the layout `packed`. They reach only the shards of their own node, so
//! a deposed writer cannot finish its sessions, and more packs become orphans than in a server.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use model::api::{Event, EventsPage, Reply, Unarchived, UnarchivedPage, UnarchivedRow};
use model::archived::{PackedMark, mark_packed};
use model::ask::Query;
use model::context::Kind;
use model::error::Code;
use model::ids::{ArchiveId, GroupId, Micros, SessionId};
use model::life::Life;
use objects::copying::Ends as _;
use objects::packed::catalog::{Catalog, Marked};
use objects::packed::copier::{Copier, Pace, PackedEnds};
use objects::packed::jobs::{PackedJob, PackedOutcome};
use objects::store::{Identity, Layout, Trouble};

use super::{Archiver, Ends, LIVES_READ, RECHECK, SESSIONS};
use crate::base::queue::MILLI;

/// Microseconds between two restores of a session while the cluster runs.
const RESTORE_INTERVAL: u64 = 500 * MILLI;

struct Node<'a> {
    archiver: &'a Archiver,
    archive: ArchiveId,
}

/// The copier of a node that writes a pack every so many microseconds.
pub(crate) fn copier(interval: u64) -> Rc<Copier> {
    let [idle, age, late] = [400, 1_500, 300].map(Duration::from_millis);
    Rc::new(Copier::new(Pace { interval: Duration::from_micros(interval), idle, age, late }))
}

impl Archiver {
    fn packed(&self) -> Option<Node<'_>> {
        let is_packed = |it: &Identity| it.layout != Layout::V1 && self.is_upgraded.get();
        self.known.get().filter(is_packed).map(|it| Node { archiver: self, archive: it.id })
    }

    /// Switches the archive to the layout once the cluster may, and then writes packs.
    pub(crate) async fn write_packs(self: Rc<Archiver>, copier: Rc<Copier>, interval: u64) {
        loop {
            self.desk.rest(interval).await;
            if let Some(node) = self.packed() {
                copier.write_packs(&node).await;
            } else if self.is_upgraded.get() {
                // The next turn tries again.
                let _switched = self.change(async |_| self.objects.switch_to_packed().await).await;
                self.desk.rest(RECHECK).await;
            }
        }
    }

    pub(crate) async fn write_objects(self: Rc<Archiver>, copier: Rc<Copier>) {
        loop {
            self.desk.rest(100 * MILLI).await;
            if let Some(node) = self.packed() {
                copier.write_objects(&node, 0 < self.desk.excess().await).await;
            }
        }
    }

    /// Reads sessions as a restore does, as if all nodes were lost at that moment. A restore must
    /// find every event that a mark had promised, unless the session has a deletion mark.
    pub(crate) async fn restore_promised(self: Rc<Archiver>) {
        for turn in 0_usize.. {
            self.desk.rest(RESTORE_INTERVAL).await;
            let next = self.promised.borrow().get(turn % LIVES_READ).cloned();
            let Some((life, seq)) = next else { continue };
            let (bucket, catalog) = (self.objects.bucket(), Catalog::default());
            let restored = async {
                catalog.refresh(bucket).await?;
                let history = catalog.session(bucket, &Marked::default(), life.session()).await?;
                Ok::<_, Trouble>((history, Marked::read(bucket, Some(life.session())).await?))
            };
            // Running writers can show a gap for a moment. The final audit finds one that stays.
            let Ok((history, marked)) = restored.await else { continue };
            let last = history.map(|history| (history.life.life.created_at, history.last()));
            let is_kept = last.is_some_and(|last| last.0 != life.life.created_at || seq <= last.1);
            assert!(
                is_kept || marked.contains(&life),
                "a restore has {last:?} of {life:?} at {seq}"
            );
        }
    }

    pub(super) async fn are_packs_gone(&self, moment: Duration) -> Result<bool, Trouble> {
        loop {
            if let Some(mut packs) = self.packs.take() {
                let pause = Duration::from_micros(RECHECK);
                let are_gone = packs.are_gone(self.objects.bucket(), moment, pause).await;
                self.packs.replace(Some(packs));
                return are_gone;
            }
            self.desk.rest(10 * MILLI).await;
        }
    }
}

impl Node<'_> {
    fn shard_of(&self, session: &SessionId) -> u32 {
        self.archiver.placement.shard_of(session.as_str()).0
    }
}

impl PackedEnds for Node<'_> {
    async fn unarchived(&self) -> UnarchivedPage {
        let mut all = UnarchivedPage::default();
        for shard in 0..self.archiver.placement.shards() {
            let ask = Query::Unarchived(Unarchived { archive: self.archive, limit: SESSIONS });
            if let Reply::Unarchived(page) = self.archiver.desk.shard(shard, ask.into()).await {
                all.sessions += page.sessions;
                all.rows.extend(page.rows);
            }
        }
        all
    }

    async fn session(&self, session: &SessionId) -> Option<UnarchivedRow> {
        let ask = Query::Record(self.archive, session.clone()).into();
        match self.archiver.desk.shard(self.shard_of(session), ask).await {
            Reply::Unarchived(mut page) => page.rows.pop(),
            _ => None,
        }
    }

    async fn read(&self, life: &Life, kind: Option<Kind>, page: EventsPage) -> Option<Vec<Event>> {
        let ends = Ends { archiver: self.archiver, shard: self.shard_of(&life.session) };
        ends.read(life, kind, page).await
    }

    async fn mark(&self, marks: Vec<PackedMark>) -> bool {
        let Archiver { placement, doublings, desk, .. } = self.archiver;
        let mut by_group: BTreeMap<GroupId, Vec<PackedMark>> = BTreeMap::new();
        for mark in marks {
            let group = placement.group_after(mark.session.as_str(), *doublings);
            by_group.entry(group).or_default().push(mark);
        }
        let mut are_all = true;
        for marks in by_group.into_values() {
            let shard = self.shard_of(&marks[0].session);
            are_all &= match desk.shard(shard, mark_packed(self.archive, marks).into()).await {
                Reply::Refused(refusal) => refusal.code == Code::SessionNotFound,
                reply => matches!(reply, Reply::Session(_)),
            };
        }
        are_all
    }

    async fn run(&self, job: PackedJob) -> Option<PackedOutcome> {
        let archiver = self.archiver;
        let is_forgotten = |life: &_| archiver.deleted.borrow().contains(life);
        let redacted = |life: &_| archiver.redactions(life);
        let run = async |_| job.run(&archiver.objects, is_forgotten, redacted).await;
        match &job {
            PackedJob::Encode(_) => run(self.archive).await.ok(),
            PackedJob::Confirm => {
                archiver.must_have_been(self.archive).await.ok().map(|()| PackedOutcome::Done)
            }
            PackedJob::PutPack { frames, .. } => {
                archiver.packing.set(archiver.packing.get() + 1);
                let outcome = archiver.change(run).await.ok();
                archiver.packing.set(archiver.packing.get() - 1);
                let written =
                    frames.iter().filter(|it| outcome.is_some() && !is_forgotten(&it.life));
                let mut promised = archiver.promised.borrow_mut();
                written.for_each(|it| promised.push_front((it.life.clone(), it.name.end.seq)));
                promised.truncate(LIVES_READ);
                outcome
            }
            PackedJob::PutObject(part) => {
                let _turn = archiver.turn(part.life.session()).await;
                let outcome = archiver.change(run).await.ok()?;
                if let Some(first) = part.lines.first() {
                    archiver.note_written(self.archive, part.life.clone(), first);
                }
                Some(outcome)
            }
            PackedJob::RemovePack(_)
            | PackedJob::CheckLiving(_)
            | PackedJob::EraseIfDeleted(_)
            | PackedJob::Adopt { .. } => archiver.change(run).await.ok(),
        }
    }

    fn count(&self, _: &str, _: &[usize], _: bool, _: Duration) {}

    fn now(&self) -> (Duration, Micros) {
        self.archiver.desk.now()
    }
}
