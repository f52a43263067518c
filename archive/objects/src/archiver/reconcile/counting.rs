//! Checks the node's counter, and raises it before the first write and after later ones.

use model::ids::ArchiveId;

use super::error::ReconcileResult;
use super::memory::{Doubt, Memory};
use super::{Host, Reconciler};
use crate::archiver::status::ArchiveOperation;
use crate::error::ArchiveError;
use crate::store::evidence::Counted;
use crate::store::{Store, WriteOutcome};

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn count(&self) {
        // The last process may have stopped between a write and its count.
        let mut covered = None;
        let wanted = || {
            let status = self.host.status();
            // Such an error stops evictions, and only another request of its kind ends it.
            let has_failed = self.host.board().has_failed(ArchiveOperation::Reconcile);
            // The counter of a copy moves for as long as the original runs.
            status.id.filter(|_| status.is_owner() || has_failed || self.archive().is_none())
        };
        loop {
            let archive = self.host.board().wait_for(wanted).await;
            let may_write = self.host.status().is_owner();
            let changes = Some(self.host.board().changes());
            let has_counter = self.check(archive).await;
            if has_counter && !may_write {
                continue;
            }
            let memory = self.memory();
            let is_first = self.findings.borrow().raised_in != Some(archive);
            let is_due = is_first || covered != changes || memory.confirmed != memory.attempted;
            if has_counter && is_due && self.raise(archive).await {
                covered = changes;
                self.begin_writes(archive);
            }
            self.host.pause(self.start.pause, || self.host.status().id != Some(archive)).await;
        }
    }

    fn begin_writes(&self, archive: ArchiveId) {
        self.findings_mut().raised_in = Some(archive);
        self.update_permit();
    }

    /// Returns whether the counter was read.
    async fn check(&self, archive: ArchiveId) -> bool {
        let counter = self.inspect(archive, async |store| store.counter(&self.start.name).await);
        let Ok(found) = counter.await else { return false };
        match found {
            Some(found) => match self.is_moved(archive, found).await {
                Ok(true) => {
                    tracing::info!("the archive is unchanged since this node's clean stop");
                    self.findings_mut().skip_comparison();
                }
                Ok(false) => {}
                Err(_) => return false,
            },
            None => self.begin_writes(archive),
        }
        let mut findings = self.findings_mut();
        let lacks_archive = self.start.needed.iter().any(|needed| *needed != archive);
        if findings.counted_in.is_none() && lacks_archive && findings.memory.loss_accepted_at == 0 {
            findings.doubt_archive(Doubt::Certain);
        }
        let counted = found.unwrap_or(Counted { count: 0, store_run: 0 });
        findings.note_count(archive, counted, self.start.is_alone);
        found.is_some()
    }

    /// Whether this is the first check of a copy from a clean stop, after which no server has used
    /// the archive. One of this cluster would have raised the counter, and any other would have
    /// removed the seat.
    async fn is_moved(&self, archive: ArchiveId, found: Counted) -> ReconcileResult<bool> {
        let (stopped, board) = (self.start.memory, self.host.board());
        let is_candidate = stopped.is_copy
            && stopped.stopped_on != 0
            && (stopped.archive, stopped.confirmed) == (archive.0, found.count)
            && self.findings.borrow().counted_in.is_none();
        if !is_candidate {
            return Ok(false);
        }
        let own = board.directory.holder;
        let note = self.inspect(archive, async |store| match store.owner().await {
            // A damaged note must not stop the comparison.
            Err(ArchiveError::Permanent(_)) => Ok(None),
            note => note,
        });
        let Some(note) = note.await? else { return Ok(false) };
        let seat = note.seat(own.node).filter(|_| note.cluster == board.cluster());
        Ok(seat.is_some_and(|it| {
            it.holder.directory == stopped.stopped_on
                || (it.holder, it.former) == (own, stopped.stopped_on)
        }))
    }

    /// The memory allows for the new count before the archive can have it, so that no crash looks
    /// like a rollback.
    async fn raise(&self, archive: ArchiveId) -> bool {
        self.findings_mut().memory.attempted += 1;
        self.save().await;
        let Memory { confirmed, attempted, .. } = self.memory();
        let raise = self.with_retries(async || {
            self.host.worker().raise_counter(archive, &self.start.name, confirmed, attempted).await
        });
        let is_raised = matches!(raise.await, Ok(WriteOutcome::Written));
        if is_raised {
            self.findings_mut().memory.confirmed = attempted;
            self.save().await;
        }
        is_raised
    }
}
