//! Keeps the tables few. One merge runs at a time. Its output replaces its inputs with the next
//! checkpoint, so the tables in memory are always those that a start would find.

use std::ops::Range;
use std::sync::Arc;

use model::ids::Now;

use crate::effect::{DiskOp, FileName, ReadId};
use crate::files::file_writer::FileWriter;
use crate::files::flush::{PublishedTables, TablePlan};
use crate::files::merge::{self, Merge};
use crate::shard::Shard;
use crate::tables::Tables;
use crate::tables::table::Table;

/// Monotonic microseconds between two attempts while the disk has no room.
const RETRY_MICROS: u64 = 10_000_000;
/// The same for a table that cannot be read.
const UNREADABLE_MICROS: u64 = 3_600_000_000;

#[derive(Debug, Default)]
pub(crate) struct TableMerges {
    running: Option<Merge>,
    /// The places of a complete merge's inputs, and its output unless that is empty.
    merged: Option<(Range<usize>, Option<Arc<Table>>)>,
    /// Whether the running flush names that output.
    is_in_flush: bool,
    retry_at: u64,
    /// A table that a merge could not read, and until when only later tables are merged.
    unreadable: Option<(FileName, u64)>,
}

impl TableMerges {
    /// Whether a file may have copies of values that the tables have.
    pub(crate) fn is_busy(&self) -> bool {
        self.running.is_some() || self.merged.is_some()
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.merged.is_some()
    }

    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        Some(&mut self.running.as_mut()?.writer.stream).filter(|stream| stream.file() == file)
    }

    /// Notes that a file is durable under its name. Returns whether it is the merge's.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        self.running.as_mut().is_some_and(|merge| merge.writer.published(file))
    }

    /// Stops, since there was no room for a file. Returns whether it was the merge's.
    pub(crate) fn give_up(&mut self, file: FileName, now: Now) -> bool {
        let is_own = self.running.take_if(|merge| merge.writer.stream.file() == file).is_some();
        if is_own {
            self.retry_at = now.monotonic + RETRY_MICROS;
        }
        is_own
    }
}

impl Shard {
    pub(crate) fn work_on_table_merge(&mut self, now: Now) {
        let no_space = self.no_space();
        let merges = &mut self.table_merges;
        // The log needs the room more.
        if let Some(merge) = merges.running.take_if(|it| no_space && !it.writer.is_publishing()) {
            merges.retry_at = now.monotonic + RETRY_MICROS;
            return self.turn.ops.push(DiskOp::FileRemove { file: merge.writer.stream.file() });
        }
        if let Some(merge) = merges.running.take_if(|merge| merge.writer.is_complete()) {
            let output = merge.writer.into_table().map(Arc::new);
            self.facts.table_bytes_merged += output.as_ref().map_or(0, |table| table.bytes());
            merges.merged = Some((merge.places, output));
        }
        match &mut merges.running {
            Some(merge) => self.turn.more_work |= merge.work(&mut self.turn.ops),
            None => self.begin_table_merge(now),
        }
    }

    fn begin_table_merge(&mut self, now: Now) {
        let (merges, tables) = (&self.table_merges, &self.machine.residency.tables.0);
        let may_begin = !merges.is_busy() && merges.retry_at <= now.monotonic;
        if tables.is_empty() || !may_begin || self.no_space() || self.erasure.erases_records() {
            return;
        }
        let unreadable = merges.unreadable.filter(|(_, until)| now.monotonic < *until);
        let unreadable = tables.iter().position(|it| Some(it.file()) == unreadable.map(|it| it.0));
        let first = unreadable.map_or(0, |place| place + 1);
        let Some(places) = merge::choose(&tables[first..]) else { return };
        let places = first + places.start..first + places.end;
        let bytes: u64 = tables[places.clone()].iter().map(|table| table.bytes()).sum();
        let needed = bytes + 3 * self.options.segment_bytes;
        if !self.wal.has_begun() || !self.space.has_free(needed) {
            return;
        }
        let (file, page_bytes) =
            ((self.options.identity(), self.flush.take_number()), self.page_bytes());
        #[cfg(feature = "sabotage")]
        let tables = &{
            let mut tables = tables.clone();
            if self.options.sabotage == Some(crate::base::sabotage::Sabotage::MergeKeepsOldest) {
                tables[places.clone()].reverse();
            }
            tables
        };
        self.table_merges.running = Some(Merge::new(file, tables, places, page_bytes));
        self.turn.more_work = true;
    }

    /// Completes a read of a merge. `bytes` is `None` if it has failed.
    pub(crate) fn merge_read_done(&mut self, read: ReadId, bytes: Option<&[u8]>, now: Now) {
        let merges = &mut self.table_merges;
        let Some(Err(damage)) = merges.running.as_mut().map(|it| it.done(read, bytes)) else {
            return;
        };
        self.pages.damage = Some(damage);
        merges.unreadable = Some((damage.file, now.monotonic + UNREADABLE_MICROS));
        let output = merges.running.take().map(|merge| merge.writer.stream.file());
        self.turn.ops.extend(output.map(|file| DiskOp::FileRemove { file }));
    }

    /// The tables for a flush that begins; `None` if its checkpoint holds all sessions.
    pub(crate) fn plan_tables(&mut self, now: Now) -> Option<TablePlan> {
        let mut earlier = self.machine.residency.tables.0.clone();
        let merges = &mut self.table_merges;
        merges.is_in_flush = merges.merged.is_some();
        if let Some((places, output)) = merges.merged.clone() {
            #[cfg(feature = "sabotage")]
            if self.options.sabotage == Some(crate::base::sabotage::Sabotage::RemoveMergedEarly) {
                let inputs = earlier[places.clone()].iter();
                self.turn.ops.extend(inputs.map(|table| DiskOp::FileRemove { file: table.file() }));
            }
            earlier.splice(places, output);
        }
        let (page_bytes, key_bytes_max) = (self.page_bytes(), self.flush_key_bytes());
        self.writes_tables(now).then_some(TablePlan { earlier, page_bytes, key_bytes_max })
    }

    /// Takes the tables of a checkpoint that has become durable, and removes the others.
    pub(crate) fn adopt_tables(&mut self) {
        let Some(PublishedTables { tables, archives, written }) = self.flush.published_tables()
        else {
            return;
        };
        self.facts.table_bytes_flushed += written;
        let residency = &mut self.machine.residency;
        (residency.is_converted, residency.archives) = (true, archives);
        for table in std::mem::replace(&mut residency.tables, Tables(tables)).0 {
            if residency.tables.0.iter().all(|kept| kept.file() != table.file()) {
                self.pages.forget(&table);
                self.turn.ops.push(DiskOp::FileRemove { file: table.file() });
            }
        }
        if std::mem::take(&mut self.table_merges.is_in_flush) {
            self.table_merges.merged = None;
            self.facts.table_merges += 1;
        }
    }
}
