//! Writes the file of one table, and publishes it.

use crate::effect::{DiskOp, FileName};
use crate::files::file_writer::FileWriter;
use crate::tables::builder::Builder;
use crate::tables::table::Table;

#[derive(Debug)]
pub(crate) struct TableWriter {
    builder: Builder,
    pub(crate) stream: FileWriter,
    stage: Stage,
    scratch: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Keys,
    Index,
    /// The last bytes are being written.
    Ending,
    Publishing,
    /// The file is durable, or was never written since the table has no key.
    Complete,
}

impl TableWriter {
    pub(crate) fn new(number: u64, builder: Builder) -> TableWriter {
        let stream = FileWriter::new(FileName::Table(number));
        TableWriter { builder, stream, stage: Stage::Keys, scratch: Vec::new() }
    }

    /// Whether it takes a key now.
    pub(crate) fn has_room(&self) -> bool {
        self.stage == Stage::Keys && !self.stream.is_full()
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.scratch.clear();
        self.builder.put(key, value, &mut self.scratch);
        self.stream.put(&self.scratch);
    }

    /// Notes that no further key follows.
    pub(crate) fn end(&mut self) {
        self.stage = if self.builder.is_empty() { Stage::Complete } else { Stage::Index };
    }

    /// Gives the next piece to the disk. Returns whether more can be done at once.
    pub(crate) fn work(&mut self, ops: &mut Vec<DiskOp>) -> bool {
        if self.stage == Stage::Index && !self.stream.is_full() {
            self.scratch.clear();
            if self.builder.put_index(&mut self.scratch) {
                self.stage = Stage::Ending;
            }
            self.stream.put(&self.scratch);
        }
        match self.stage {
            Stage::Keys | Stage::Index => {
                ops.extend(self.stream.write());
                return !self.stream.is_full();
            }
            Stage::Ending => {
                ops.extend(self.stream.finish());
                if self.stream.is_written() {
                    self.stage = Stage::Publishing;
                    ops.push(DiskOp::FilePublish { file: self.stream.file() });
                }
            }
            Stage::Publishing | Stage::Complete => {}
        }
        false
    }

    /// Notes that a file is durable under its name. Returns whether it is this table.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        let is_own = self.stream.file() == file;
        if is_own {
            assert_eq!(self.stage, Stage::Publishing, "published when asked for");
            self.stage = Stage::Complete;
        }
        is_own
    }

    pub(crate) fn is_publishing(&self) -> bool {
        self.stage == Stage::Publishing
    }

    pub(crate) fn is_complete(&self) -> bool {
        self.stage == Stage::Complete
    }

    /// The complete table; `None` if it has no key.
    pub(crate) fn into_table(self) -> Option<Table> {
        (!self.builder.is_empty()).then(|| self.builder.into_table())
    }
}
