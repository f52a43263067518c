//! Probes the archive while this node's access to it is in doubt.

use super::Worker;
use crate::archiver::access::ARCHIVE_PROBE_INTERVAL;
use crate::archiver::backend::Backend;
use crate::archiver::clock::Clock;
use crate::archiver::status::ArchiveOperation;
use crate::error::ArchiveError;

impl<S: Backend, C: Clock> Worker<S, C> {
    pub(crate) async fn probe_while_in_doubt(&self) {
        let holder = self.board.directory.holder;
        let prober = holder.directory ^ u64::from(holder.node);
        let mut has_failed = false;
        loop {
            self.clock.sleep(ARCHIVE_PROBE_INTERVAL).await;
            if !self.board.access().needs_probe(self.clock.now()) {
                has_failed = false;
                continue;
            }
            // These checks report their own failures.
            if self.must_own().await.is_err() || !self.board.permits(None) {
                continue;
            }

            match Box::pin(self.store.probe_write(prober)).await {
                // A store that throttles the probe's object has accepted this node's credentials.
                Ok(()) | Err(ArchiveError::Throttled(_)) => {
                    self.board.access().on_probe_stored();
                    // The error of a session's write stays until that write succeeds.
                    if std::mem::take(&mut has_failed) {
                        self.board.works(ArchiveOperation::Write, self.clock.now());
                    }
                }
                Err(error) => {
                    has_failed = true;
                    self.board.fails(ArchiveOperation::Write, &error.to_string(), self.clock.now());
                }
            }
        }
    }
}
