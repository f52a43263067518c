//! Goes through what the archive must hold for the node's replicas: all of it after a doubt, and
//! otherwise a rare sample, which finds losses that leave the counter as it is.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use model::api::Reply;
use model::ids::{ArchiveId, ShardId};
use model::life::Life;
use model::limits::{ARCHIVE_FINDINGS_MAX, ARCHIVE_INVENTORY_PAGE};
use model::reconcile::{Cursor, Inventory, Reconcile};

use super::error::{ReconcileError, ReconcileResult};
use super::findings::{Losses, describe};
use super::memory::Doubt;
use super::repair::{Depth, Outcome};
use super::{Host, Reconciler};
use crate::archiver::Writer;
use crate::bucket::REQUESTS_AT_ONCE;
use crate::store::Capabilities;

/// Checks of the counter between two samples.
const CHECKS_PER_SAMPLE: u32 = 60;
const FIRST_PAGES: [Cursor; 2] = [Cursor::Deletions(None), Cursor::Sessions(None)];

/// The result of comparing some pages.
#[derive(Default)]
struct Tally {
    /// Sessions and deletions that the archive lacked something of.
    repaired: u64,
    losses: Losses,
    failure: Option<ReconcileError>,
}

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn audit(&self) {
        let sample_pause = CHECKS_PER_SAMPLE * self.start.pause;
        let (mut failures, mut sample_at) = (0, self.host.now() + sample_pause);
        let mut places = FIRST_PAGES.map(|cursor| (ShardId(0), cursor));
        loop {
            let archive = self.host.board().wait_for(|| self.writable_archive()).await;
            if self.findings.borrow().audit.is_due() {
                // Watermarks of writes from before the rollback may still be on their way.
                self.host.sleep(self.start.pause.max(self.retry_pause(failures))).await;
                failures = if self.compare_archive(archive).await { 0 } else { failures + 1 };
                continue;
            }
            self.recheck_losses(archive).await;
            if sample_at <= self.host.now() {
                self.sample(archive, &mut places).await;
                sample_at = self.host.now() + sample_pause;
            }
            self.host.pause(self.start.pause, || self.findings.borrow().audit.is_due()).await;
        }
    }

    fn writable_archive(&self) -> Option<ArchiveId> {
        let findings = self.findings.borrow();
        let can_read = findings.has_caught_up && !findings.is_uncompared;
        self.archive().filter(|_| can_read && self.host.status().may_write())
    }

    /// Returns whether all sessions were compared.
    async fn compare_archive(&self, archive: ArchiveId) -> bool {
        let (requested, mut tally) = (self.findings.borrow().audit.requested, Tally::default());
        let [deletions, sessions] = FIRST_PAGES;
        // A deleted session that has returned is in the way of its id's next one.
        let walked = async {
            self.walk(archive, deletions, &mut tally).await?;
            self.adopt_packs(archive).await?;
            self.walk(archive, sessions, &mut tally).await
        };
        let walked = walked.await;
        let mut findings = self.findings_mut();
        if walked.is_ok() {
            tally.losses.sessions.retain(|(session, _)| !findings.is_accepted(session));
            let lost: BTreeSet<&Life> = tally.losses.sessions.iter().map(|it| &it.0.life).collect();
            let before: BTreeSet<&Life> =
                findings.losses.sessions.iter().map(|it| &it.0.life).collect();
            self.host
                .board()
                .agrees(|incarnation| before.contains(incarnation) && !lost.contains(incarnation));
            findings.losses = tally.losses;
        }
        findings.audit.failure = walked.err().or(tally.failure).map(|error| error.to_string());
        if let Some(error) = &findings.audit.failure {
            tracing::warn!(error, "the comparison with the archive has failed, and is repeated");
            return false;
        }
        tracing::info!(repaired = tally.repaired, "all sessions were compared with the archive");
        findings.audit.settled = requested;
        true
    }

    async fn walk(
        &self,
        archive: ArchiveId,
        first: Cursor,
        tally: &mut Tally,
    ) -> ReconcileResult<()> {
        for shard in (0..self.host.shards()).map(ShardId) {
            let mut next = Some(first.clone());
            while let Some(cursor) = next {
                let page = self.inventory(archive, shard, cursor).await?;
                let failures = self.compare_page(archive, &page, Depth::Full, tally).await;
                if 0 < tally.repaired || !tally.losses.sessions.is_empty() {
                    self.findings_mut().memory.doubt = Doubt::Certain;
                }
                // Single sessions must not keep the others from the archive, but an outage does.
                if let Some(why) = tally.failure.take_if(|_| ARCHIVE_INVENTORY_PAGE / 2 < failures)
                {
                    return Err(why);
                }
                next = page.next;
            }
        }
        Ok(())
    }

    /// Packs that have returned may hold erased text, and the only copy of evicted events.
    async fn adopt_packs(&self, archive: ArchiveId) -> ReconcileResult<()> {
        while self.host.status().can(Capabilities::takes_parts) {
            // A stop halts the task here.
            self.host.sleep(Duration::ZERO).await;
            let now = self.host.wall();
            let adopted = self.change(async || self.host.writer().adopt(archive, now, 0).await);
            if !adopted.await?.is_some_and(|it| it.has_more) {
                break;
            }
        }
        Ok(())
    }

    pub(super) async fn inventory(
        &self,
        archive: ArchiveId,
        shard: ShardId,
        cursor: Cursor,
    ) -> ReconcileResult<Inventory> {
        let step = Reconcile::Inventory(archive, cursor);
        self.with_retries(async || match self.host.ask_shard(shard, step.clone()).await {
            Reply::Inventory(page) => Ok(*page),
            Reply::Refused(refusal) => Err(ReconcileError::Refused(*refusal)),
            _ => Err(ReconcileError::ShardStopped(shard)),
        })
        .await
    }

    /// Returns the number of failures.
    async fn compare_page(
        &self,
        archive: ArchiveId,
        page: &Inventory,
        depth: Depth,
        tally: &mut Tally,
    ) -> usize {
        let mut results = Vec::new();
        for some in page.deletions.chunks(REQUESTS_AT_ONCE) {
            let erased = some
                .iter()
                .map(|(incarnation, at)| self.erase_again(archive, incarnation, *at, depth));
            results.extend(some.iter().map(|it| it.0.session()).zip(join_all(erased).await));
        }
        for some in page.sessions.chunks(REQUESTS_AT_ONCE) {
            let repairs = join_all(some.iter().map(|it| self.repair(archive, it, depth))).await;
            for (session, repair) in some.iter().zip(repairs) {
                let lost = repair.as_ref().ok().and_then(|it| it.lost.clone());
                results.push((&session.life.session, repair.map(|it| it.outcome)));
                let Some(lost) = lost.filter(|_| !self.findings.borrow().is_accepted(session))
                else {
                    continue;
                };
                tracing::error!(session = describe(session, &lost), "evicted events are missing");
                if tally.losses.sessions.len() < ARCHIVE_FINDINGS_MAX {
                    tally.losses.sessions.push_back((session.clone(), lost));
                } else {
                    tally.losses.more += 1;
                }
            }
        }
        let mut failures = 0;
        for (id, result) in results {
            match result {
                Ok(Outcome::Unneeded) => {}
                Ok(Outcome::Repaired) => tally.repaired += 1,
                Err(error) => {
                    tally.failure = Some(ReconcileError::OfSession(id.clone(), Box::new(error)));
                    failures += 1;
                }
            }
        }
        failures
    }

    /// Compares the next page of deletions and of sessions.
    async fn sample(&self, archive: ArchiveId, places: &mut [(ShardId, Cursor); 2]) {
        let mut tally = Tally::default();
        for ((shard, cursor), first) in places.iter_mut().zip(FIRST_PAGES) {
            let Ok(page) = self.inventory(archive, *shard, cursor.clone()).await else { continue };
            self.compare_page(archive, &page, Depth::Sample, &mut tally).await;
            shard.0 = (shard.0 + u32::from(page.next.is_none())) % self.host.shards();
            *cursor = page.next.unwrap_or(first);
        }
        let mut findings = self.findings_mut();
        if !tally.losses.sessions.is_empty() && findings.losses.sessions.is_empty() {
            findings.doubt_archive(Doubt::Certain);
        } else if self.host.board().take_new_difference() || 0 < tally.repaired {
            findings.doubt_archive(Doubt::Possible);
        }
    }

    /// Forgets losses of sessions that were deleted, or whose events are back. It stops at the
    /// first one that remains, and begins with the next one the next time.
    async fn recheck_losses(&self, archive: ArchiveId) {
        loop {
            let first = self.findings.borrow().losses.sessions.front().cloned();
            let Some((session, _)) = first else { break };
            let repair = self.repair(archive, &session, Depth::Sample).await;
            let sessions = &mut self.findings_mut().losses.sessions;
            let first = sessions.pop_front();
            if !repair.is_ok_and(|it| it.lost.is_none()) {
                return sessions.extend(first);
            }
            self.host.board().agrees(|incarnation| *incarnation == session.life);
        }
        let mut findings = self.findings_mut();
        if 0 < findings.losses.more {
            findings.doubt_archive(Doubt::Certain);
        } else if !findings.audit.is_due() {
            // Until now, a restart had to find the losses again.
            findings.memory.doubt = Doubt::None;
        }
    }
}
