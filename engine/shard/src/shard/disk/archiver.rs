//! Requests to the node's archiver.

use model::ending::NumberedLife;
use model::ids::ArchiveId;

use crate::effect::{ArchiveForget, DiskOp, Forget};
use crate::shard::Shard;

/// Sessions that the archiver forgets at the same time for one job. Its queue also serves reads and
/// uploads.
pub(crate) const ARCHIVER_REQUESTS: usize = 256;

impl Shard {
    pub(crate) fn present_archive(&self) -> Option<ArchiveId> {
        self.machine.archiving.as_ref().map(|archiving| archiving.archive())
    }

    pub(crate) fn is_absent(&self, archive: ArchiveId) -> bool {
        Some(archive) != self.present_archive() && !self.options.lost_archives.contains(&archive)
    }

    /// Sends a request to the archiver, and returns its number.
    pub(crate) fn request_forget(&mut self, life: NumberedLife, what: Forget) -> u64 {
        #[cfg(feature = "sabotage")]
        let what = match what {
            Forget::Objects { .. } | Forget::All { .. }
                if self.options.sabotage
                    == Some(crate::base::sabotage::Sabotage::KeepDeletedObjects) =>
            {
                Forget::Writes
            }
            what => what,
        };
        let number = self.reads.take_number();
        self.turn.ops.push(DiskOp::ArchiveForget(ArchiveForget { number, life, what }));
        number
    }
}
