//! Requests to the node's archiver.

use model::ending::NumberedLife;

use crate::effect::{ArchiveErase, DiskOp, EraseStep};
use crate::files::block_reads::Reads;

/// Erase steps that one job requests at the same time. The queue also serves reads and uploads.
pub(crate) const ARCHIVER_REQUESTS: usize = 256;

/// Sends a request to the archiver, and returns its number.
pub(crate) fn request_erase_step(
    reads: &mut Reads,
    life: NumberedLife,
    what: EraseStep,
    ops: &mut Vec<DiskOp>,
) -> u64 {
    let number = reads.take_number();
    ops.push(DiskOp::ArchiveErase(ArchiveErase { number, life, what }));
    number
}
