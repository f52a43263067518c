//! Decides who writes the lost identity of an archive that still has sessions, and when.
//!
//! The owner does that at once. A server that has not checked its ownership may run on a copy, so
//! it waits until a running owner would have acted. A new id cuts off all evicted events, so a node
//! without proof of the former id also waits for its peers.
//!
//! If the archive loses its id together with all counters, it gets a new id, unless a node first
//! recognizes its evicted events there. The nodes then report those events as lost.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use model::ending::NumberedLife;
use model::ids::{ArchiveId, ShardId};
use model::limits::ARCHIVE_INVENTORY_PAGE;
use model::reconcile::{Cursor, Reliance};
use model::redaction::Ranges;

use super::error::ReconcileResult;
use super::memory::Doubt;
use super::{Host, Reconciler, STEP};

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn restore_identity(&self) {
        let patience = 2 * self.start.pause + Duration::from_secs(1);
        let (board, mut since) = (self.host.board(), self.host.now());
        let is_wanted = || board.lacks_identity() && !board.is_rejected();
        loop {
            self.host.sleep(STEP).await;
            if !is_wanted() {
                board.wait_until(is_wanted).await;
                since = self.host.now();
                continue;
            }
            let (status, waited) = (self.host.status(), self.host.now() - since);
            if !status.is_owner() && waited < patience {
                continue;
            }
            let mut is_last_attempt =
                self.host.has_caught_up().await && (self.start.is_alone || 2 * patience <= waited);
            let mut evicted = Vec::new();
            for archive in self.start.archives().chain(status.id).collect::<BTreeSet<_>>() {
                let replicas = self.some_evicted(archive).await;
                is_last_attempt &= replicas.is_ok();
                let proofs = replicas.into_iter().flatten().map(|it| self.proof(archive, it));
                evicted.extend(join_all(proofs).await);
            }
            let restore = self.host.worker().restore_identity(&evicted, is_last_attempt);
            if let Err(error) = Box::pin(restore).await {
                tracing::warn!(
                    error = error.to_string(),
                    "cannot write the archive's identity again"
                );
            }
            // Other objects may have gone too, and there may have been no counter to show that.
            self.findings_mut().doubt_archive(Doubt::Possible);
            self.host.sleep(self.start.pause).await;
        }
    }

    /// About a page of the replicas that have evicted events to an archive.
    async fn some_evicted(&self, archive: ArchiveId) -> ReconcileResult<Vec<Reliance>> {
        let mut found = Vec::new();
        for shard in (0..self.host.shards()).map(ShardId) {
            let mut next = Some(Cursor::Sessions(None));
            while let Some(cursor) = next.filter(|_| found.len() < ARCHIVE_INVENTORY_PAGE) {
                let page = self.inventory(archive, shard, cursor).await?;
                found.extend(page.sessions.into_iter().filter(|it| !it.evicted.is_empty()));
                next = page.next;
            }
        }
        Ok(found)
    }

    /// A session may be unavailable until the archive is back. Most have the first generation.
    async fn proof(
        &self,
        archive: ArchiveId,
        replica: Reliance,
    ) -> (ArchiveId, NumberedLife, Ranges) {
        let Reliance { life: incarnation, evicted, .. } = replica;
        let session = self.session(archive, &incarnation.session).await.ok().flatten();
        let generation = session.map_or(0, |it| it.generation);
        let incarnation = NumberedLife::new(incarnation.session, incarnation.created_at, 0)
            .with_generation(generation);
        (archive, incarnation, evicted)
    }
}
