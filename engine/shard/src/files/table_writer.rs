//! Writes the file of one table.

use crate::effect::FileName;
use crate::files::file_set::{FileSet, Origin};
use crate::files::file_writer::FileState;
use crate::tables::builder::{Builder, FilterPlan};
use crate::tables::table::Table;

#[derive(Debug)]
pub(crate) struct TableWriter {
    builder: Builder,
    file: FileName,
    stage: Stage,
    /// The bytes of the present slice.
    slice: Vec<u8>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Keys,
    Index,
    Publishing,
    /// The table has no key, so its file is never written.
    Empty,
}

impl TableWriter {
    pub(crate) fn create(
        files: &mut FileSet,
        filter: FilterPlan,
        page_bytes: usize,
    ) -> TableWriter {
        let number = files.take_number();
        let builder = Builder::new(files.identity(), number, filter, page_bytes);
        let file = FileName::Table(number);
        files.create(file, Origin::Local);
        TableWriter { builder, file, stage: Stage::Keys, slice: Vec::new() }
    }

    #[cfg(feature = "sabotage")]
    pub(crate) fn omit_list_keys(&mut self) {
        self.builder.omit_list_keys();
    }

    pub(crate) fn file(&self) -> FileName {
        self.file
    }

    /// Whether it takes a key now.
    pub(crate) fn has_room(&self, files: &FileSet) -> bool {
        self.stage == Stage::Keys && !files.is_full(self.file)
    }

    pub(crate) fn put(&mut self, key: &[u8], value: Option<&[u8]>) {
        self.builder.put(key, value, &mut self.slice);
    }

    /// Notes that no further key follows.
    pub(crate) fn end(&mut self) {
        self.stage = if self.builder.is_empty() { Stage::Empty } else { Stage::Index };
    }

    /// Ends a slice of work. Returns whether more can be done at once.
    pub(crate) fn end_slice(&mut self, files: &mut FileSet) -> bool {
        if matches!(self.stage, Stage::Publishing | Stage::Empty) {
            return self.is_complete(files);
        }
        let file = files.writer(self.file);
        file.put(&self.slice);
        self.slice.clear();
        if self.stage == Stage::Index && !file.is_full() {
            let is_last = self.builder.put_index(&mut self.slice);
            file.put(&std::mem::take(&mut self.slice));
            if is_last {
                file.finish();
                self.stage = Stage::Publishing;
                return false;
            }
        }
        !file.is_full()
    }

    pub(crate) fn is_complete(&self, files: &FileSet) -> bool {
        self.stage == Stage::Empty || files.state(self.file) == FileState::Durable
    }

    /// The complete table, whose file stays open; `None` if it has no key.
    pub(crate) fn into_table(self, files: &mut FileSet) -> Option<Table> {
        if self.stage == Stage::Empty {
            files.discard(self.file);
            return None;
        }
        Some(self.builder.into_table())
    }
}
