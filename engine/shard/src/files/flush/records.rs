//! The part of a flush that writes the dirty records to tables. A record follows its events, so
//! that it has their extents.
//!
//! Each record gets its new keys, and tombstones for its former ones. The flush sorts those keys in
//! memory, so a table ends when they reach their budget.

use std::collections::BTreeMap;
use std::sync::Arc;

use model::ids::{ArchiveId, GroupId};
use model::limits::BLOCK_BYTES;

use super::other_keys::OtherKeys;
use super::{Flush, Stage};
use crate::effect::FileName;
use crate::files::checkpoint::{StoredIn, put_head};
use crate::files::file_set::FileSet;
use crate::files::table_writer::TableWriter;
use crate::state::machine::Machine;
use crate::state::residency::changes::Flushed;
use crate::state::residency::stored_record::put_record;
use crate::tables::Tables;
use crate::tables::builder::FilterPlan;
use crate::tables::keys::Key;
use crate::tables::table::Table;

/// The work of a key, in bytes.
const KEY_WORK: usize = 64;
/// A value of this size covers a whole block of the disk, wherever it begins.
const LARGE_RECORD_BYTES: usize = 2 * BLOCK_BYTES;

/// How a flush writes tables.
#[derive(Debug, Default)]
pub(crate) struct TablePlan {
    /// The tables that the checkpoint names before the new ones.
    pub(crate) earlier: Tables,
    pub(crate) page_bytes: usize,
    /// A table ends once its other keys take this much memory. Most flushes should write one table:
    /// several would soon be merged, which writes them all again.
    pub(crate) key_bytes_max: usize,
}

/// The tables of a durable checkpoint.
#[derive(Debug)]
pub(crate) struct PublishedTables {
    pub(crate) tables: Tables,
    pub(crate) sessions: u64,
    /// See [`StoredIn::archives`].
    pub(crate) archives: BTreeMap<ArchiveId, u64>,
    /// Bytes of the flush's own tables.
    pub(crate) written: u64,
    /// The keys of its large records that have earlier versions.
    pub(crate) rewritten: Vec<Key>,
}

#[derive(Debug)]
pub(super) struct Records {
    /// Its tables, its counts and the new chunk's live bytes are added at the end.
    stored: StoredIn,
    page_bytes: usize,
    key_bytes_max: usize,
    /// The tables that the checkpoint names. Those from `first_new` on are this flush's.
    tables: Vec<Arc<Table>>,
    first_new: usize,
    writer: Option<TableWriter>,
    /// The records that are left for the flush, and for the present table.
    left: usize,
    left_for_table: usize,
    /// The record whose events are being written, and the place of its first block in the chunk.
    current: Option<(Flushed, usize)>,
    others: OtherKeys,
    rewritten: Vec<Key>,
}

impl Records {
    pub(super) fn new(
        plan: TablePlan,
        replacing: Option<(GroupId, u64)>,
        live_bytes: Vec<Option<u64>>,
        machine: &mut Machine,
    ) -> Records {
        let left = machine.residency.changes.dirty();
        machine.residency.changes.begin_flush();
        machine.sessions.unflushed_keys.begin_flush();
        let (sessions, awaited) = (machine.session_count(), machine.awaited_archive());
        machine.residency.awaited = awaited;
        let archives = machine.residency.archives.clone();
        let Tables { files, superseded } = plan.earlier;
        let tables = Vec::new();
        Records {
            stored: StoredIn {
                tables,
                sessions,
                archives,
                awaited,
                superseded,
                replacing,
                live_bytes,
            },
            page_bytes: plan.page_bytes,
            key_bytes_max: plan.key_bytes_max,
            first_new: files.len(),
            tables: files,
            writer: None,
            left,
            left_for_table: 0,
            current: None,
            others: OtherKeys::default(),
            rewritten: Vec::new(),
        }
    }

    /// The flush's tables.
    pub(super) fn files(&self) -> impl Iterator<Item = FileName> {
        let complete = self.tables[self.first_new..].iter().map(|table| table.file());
        complete.chain(self.writer.iter().map(TableWriter::file))
    }

    /// What the shard adopts once the checkpoint is durable.
    pub(super) fn into_published(self, files: &mut FileSet) -> PublishedTables {
        self.files().for_each(|file| files.close(file));
        let written = self.tables[self.first_new..].iter().map(|table| table.bytes()).sum();
        let StoredIn { sessions, archives, superseded, .. } = self.stored;
        PublishedTables {
            tables: Tables { files: self.tables, superseded },
            sessions,
            archives,
            written,
            rewritten: self.rewritten,
        }
    }

    /// Adds a record whose events are in the chunk.
    fn put(&mut self, record: &Flushed, value: &[u8]) {
        let (key, before, after) = (&record.key, &record.before, &record.captured.filing);
        let writer = self.writer.as_mut().expect("a table is being written");
        if before.exists || after.exists {
            writer.put(key, after.exists.then_some(value));
        }
        if before.exists && value.len() >= LARGE_RECORD_BYTES {
            self.rewritten.push(key.clone());
        }
        if before != after {
            self.others.add(key, &record.id, before, after);
        }
        if before.archives != after.archives {
            let counts = &mut self.stored.archives;
            after.archives.iter().for_each(|archive| *counts.entry(*archive).or_default() += 1);
            for archive in &before.archives {
                *counts.get_mut(archive).expect("the record's last version was counted") -= 1;
            }
            counts.retain(|_, count| 0 < *count);
        }
        self.left -= 1;
        let is_full = self.key_bytes_max <= self.others.held_bytes();
        self.left_for_table = if is_full { 0 } else { self.left_for_table - 1 };
    }
}

impl Flush {
    /// Does a slice of work on the tables. Returns whether more can be done at once.
    pub(super) fn write_records(&mut self, machine: &mut Machine, files: &mut FileSet) -> bool {
        let mut records = self.records.take().expect("the checkpoint is not durable yet");
        if let Some(writer) = records.writer.take_if(|writer| writer.is_complete(files)) {
            records.tables.extend(writer.into_table(files).map(Arc::new));
        }
        if records.writer.is_none() && 0 < records.left {
            let most = OtherKeys::records_max(records.key_bytes_max);
            records.left_for_table = records.left.min(most);
            let writer = TableWriter::create(files, FilterPlan::Counted, records.page_bytes);
            records.writer = Some(writer);
        }
        let mut room = files.slice_bytes;
        while 0 < room && records.writer.iter().any(|writer| writer.has_room(files)) {
            let work = if records.left_for_table == 0 {
                records.others.put_next(records.writer.as_mut().expect("it has room"))
            } else {
                self.put_record(&mut records, machine, files)
            };
            room = room.saturating_sub(work + KEY_WORK);
        }
        let goes_on = match &mut records.writer {
            Some(writer) => writer.end_slice(files),
            None => {
                self.end_records(&records, files);
                true
            }
        };
        self.records = Some(records);
        goes_on
    }

    /// Writes a record's next block, or the record after its last. Returns the work in bytes.
    fn put_record(
        &mut self,
        records: &mut Records,
        machine: &mut Machine,
        files: &mut FileSet,
    ) -> usize {
        let (mut record, first) = records.current.take().unwrap_or_else(|| {
            (machine.next_flushed().expect("records are left"), self.slots.len())
        });
        let captured = &mut record.captured;
        if let Some(run) = captured.run.as_mut().filter(|run| run.first <= run.last) {
            let work = self.put_block(files, run, machine.sessions.get(run.slot));
            records.current = Some((record, first));
            return work;
        }
        let entries = self.chunk.iter().flat_map(|chunk| &chunk.entries[first..]);
        let extents: Vec<_> = entries.map(|entry| entry.extent).collect();
        self.scratch.clear();
        put_record(&mut self.scratch, captured.is_unarchived, &extents, &captured.frames);
        records.put(&record, &self.scratch);
        self.scratch.len()
    }

    /// Writes the checkpoint's head, now that its tables are known.
    fn end_records(&mut self, records: &Records, files: &mut FileSet) {
        let mut stored = records.stored.clone();
        stored.tables = records.tables.iter().map(|table| table.mark.clone()).collect();
        stored.live_bytes.extend(self.chunk.iter().map(|chunk| Some(chunk.block_bytes())));
        self.head.stored = Some(stored);
        self.scratch.clear();
        put_head(&mut self.scratch, files.identity(), &self.head);
        files.writer(self.checkpoint()).put(&self.scratch);
        self.stage = Stage::Unerased;
    }
}
