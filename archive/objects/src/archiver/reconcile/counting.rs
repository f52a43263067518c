//! Checks the node's counter, and raises it after the node has changed the archive.

use model::cluster::PROTOCOL_6;
use model::ids::ArchiveId;

use super::memory::Doubt;
use super::requests::{Request, Response};
use super::{Host, Reconciler};
use crate::archiver::status::ArchiveOperation;
use crate::archiver::tasks::STOP_POLL;
use crate::store::evidence::Counted;

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn count(&self) {
        // The last process may have stopped between a write and its count.
        let mut covered = None;
        while !self.host.is_stopping() {
            let status = self.host.status();
            let may_write = status.is_owner() && PROTOCOL_6 <= self.host.protocol();
            // Such an error stops evictions, and only another request of its kind ends it.
            let has_failed = self.host.board().has_failed(ArchiveOperation::Reconcile);
            // The counter of a copy moves for as long as the original runs.
            let is_wanted = may_write || has_failed || self.archive().is_none();
            let Some(archive) = status.id.filter(|_| is_wanted) else {
                self.host.sleep(STOP_POLL).await;
                continue;
            };
            let changes = Some(self.host.board().changes());
            let has_counter = self.check(archive).await;
            if has_counter && !may_write {
                continue;
            }
            let memory = self.memory();
            let is_due = covered != changes || memory.confirmed != memory.attempted;
            if has_counter && is_due && self.raise(archive).await {
                covered = changes;
            }
            self.pause(self.start.pause, |_| self.host.status().id != Some(archive)).await;
        }
    }

    /// Returns whether the counter was read.
    async fn check(&self, archive: ArchiveId) -> bool {
        let request = Request::Counter(self.start.name.clone());
        let Ok(Response::Counter(found)) = self.request(archive, request).await else {
            return false;
        };
        let mut findings = self.findings.borrow_mut();
        let lacks_archive = self.start.needed.iter().any(|needed| *needed != archive);
        if findings.counted_in.is_none() && lacks_archive && findings.memory.loss_accepted_at == 0 {
            findings.doubt_archive(Doubt::Certain);
        }
        let counted = found.unwrap_or(Counted { count: 0, store_run: 0 });
        findings.note_count(archive, counted, self.start.is_alone);
        found.is_some()
    }

    /// The memory allows for the new count before the archive can have it, so that no crash looks
    /// like a rollback.
    async fn raise(&self, archive: ArchiveId) -> bool {
        self.findings.borrow_mut().memory.attempted += 1;
        self.save().await;
        let (name, memory) = (self.start.name.clone(), self.memory());
        let request = Request::Raise { name, found: memory.confirmed, count: memory.attempted };
        let is_raised = self.request(archive, request).await == Ok(Response::Raised(true));
        if is_raised {
            self.findings.borrow_mut().memory.confirmed = memory.attempted;
            self.save().await;
        }
        is_raised
    }
}
