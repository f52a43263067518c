//! A disk for a shard that does no IO: it is empty, completes every write at once, and keeps
//! nothing.

use std::borrow::Cow;
use std::ops::Range;

use shard::effect::{Completion, Disk, DiskOp, FileName, SegmentNumber};
use shard::recovery::Files;

/// The completions that the shard has yet to get.
#[derive(Debug, Default)]
pub(crate) struct NullDisk(pub(crate) Vec<Completion>);

impl Disk for NullDisk {
    fn submit(&mut self, op: DiskOp) {
        self.0.push(match op {
            DiskOp::LogWrite(write) => {
                Completion::LogDurable { batch: write.batch, buffer: write.buffer }
            }
            DiskOp::SegmentPrepare { number, .. } => {
                Completion::SegmentReady { number, is_sparse: false }
            }
            DiskOp::Reserve { bytes } => Completion::Reserved { bytes },
            DiskOp::FileWrite { file, buffer, .. } => Completion::FileWritten { file, buffer },
            DiskOp::FilePublish { file } => Completion::FilePublished { file },
            DiskOp::SegmentRemove { .. } | DiskOp::FileRemove { .. } => return,
            other => unreachable!("appends need no {other:?}"),
        });
    }
}

impl Files for NullDisk {
    type Error = String;

    fn names(&self) -> Result<Vec<FileName>, String> {
        Ok(Vec::new())
    }

    fn length(&self, file: FileName) -> Result<u64, String> {
        Err(self.damaged(file, "it is not kept"))
    }

    fn read(&self, file: FileName, _: Range<u64>) -> Result<Cow<'_, [u8]>, String> {
        Err(self.damaged(file, "it is not kept"))
    }

    fn sync_log(&self) -> Result<(), String> {
        Ok(())
    }

    fn remove(&mut self, _: &[SegmentNumber], _: &[FileName]) -> Result<(), String> {
        Ok(())
    }

    fn damaged(&self, file: FileName, what: &str) -> String {
        format!("{file:?}: {what}")
    }
}
