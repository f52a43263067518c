//! Keeps the tables few. One merge or rebuild runs at a time. Its output replaces its inputs with
//! the next checkpoint, so the tables in memory are always those that a start would find.

use std::ops::Range;
use std::sync::Arc;

use model::ids::Now;

use crate::effect::{DiskOp, FileName, ReadId};
use crate::files::file_writer::FileWriter;
use crate::files::flush::{PublishedTables, TablePlan};
use crate::files::merge::{self, Merge};
use crate::files::rebuild::Rebuild;
use crate::files::table_writer::TableWriter;
use crate::shard::Shard;
use crate::tables::keys::KeyRange;
use crate::tables::table::Table;
use crate::tables::{Tables, Unread};

/// Monotonic microseconds between two attempts while the disk has no room.
const RETRY_MICROS: u64 = 10_000_000;
/// The same for a table that cannot be read.
const UNREADABLE_MICROS: u64 = 3_600_000_000;

#[derive(Debug, Default)]
pub(crate) struct TableMerges {
    running: Option<Merge>,
    rebuild: Option<Rebuild>,
    /// Whether a rebuild comes before the next merge.
    pub(super) wants_rebuild: bool,
    merged: Option<Merged>,
    /// Whether the running flush names that output.
    is_in_flush: bool,
    retry_at: u64,
    /// A table that a merge could not read, and until when only later tables are merged.
    unreadable: Option<(FileName, u64)>,
}

/// A complete merge or rebuild.
#[derive(Debug)]
struct Merged {
    inputs: Range<usize>,
    outputs: Vec<Arc<Table>>,
    is_rebuild: bool,
}

impl TableMerges {
    /// Whether a file may have copies of values that the tables have.
    pub(crate) fn is_busy(&self) -> bool {
        self.running.is_some() || self.rebuild.is_some() || self.merged.is_some()
    }

    pub(super) fn is_rebuilding(&self) -> bool {
        self.rebuild.is_some() || self.merged.as_ref().is_some_and(|merged| merged.is_rebuild)
    }

    fn writer(&mut self) -> Option<&mut TableWriter> {
        let of_rebuild = self.rebuild.as_mut().and_then(|rebuild| rebuild.writer.as_mut());
        self.running.as_mut().map(|merge| &mut merge.writer).or(of_rebuild)
    }

    pub(crate) fn wants_checkpoint(&self) -> bool {
        self.merged.is_some()
    }

    pub(crate) fn stream(&mut self, file: FileName) -> Option<&mut FileWriter> {
        Some(&mut self.writer()?.stream).filter(|stream| stream.file() == file)
    }

    /// Notes that a file is durable under its name. Returns whether it is the merge's.
    pub(crate) fn published(&mut self, file: FileName) -> bool {
        self.writer().is_some_and(|writer| writer.published(file))
    }

    /// Stops, since there was no room for a file. Returns whether it was the merge's.
    pub(crate) fn give_up(&mut self, file: FileName, now: Now, ops: &mut Vec<DiskOp>) -> bool {
        let is_own = self.stream(file).is_some();
        if is_own {
            self.retry_at = now.monotonic + RETRY_MICROS;
            ops.extend(
                self.stop().filter(|it| *it != file).map(|file| DiskOp::FileRemove { file }),
            );
        }
        is_own
    }

    /// Ends what runs. Returns the files that it has begun.
    fn stop(&mut self) -> impl Iterator<Item = FileName> + use<> {
        self.wants_rebuild |= self.rebuild.is_some();
        let files = self.rebuild.take().map_or_else(Vec::new, |it| it.files().collect());
        files.into_iter().chain(self.running.take().map(|merge| merge.writer.stream.file()))
    }
}

impl Shard {
    pub(crate) fn work_on_table_merge(&mut self, now: Now) {
        let no_space = self.no_space();
        let merges = &mut self.table_merges;
        // The log needs the room more.
        if no_space && merges.writer().is_some_and(|writer| !writer.is_publishing()) {
            merges.retry_at = now.monotonic + RETRY_MICROS;
            return self.turn.ops.extend(merges.stop().map(|file| DiskOp::FileRemove { file }));
        }
        if merges.rebuild.is_some() {
            return self.work_on_rebuild();
        }
        if let Some(merge) = merges.running.take_if(|merge| merge.writer.is_complete()) {
            let output = merge.writer.into_table().map(Arc::new);
            self.facts.table_bytes_merged += output.as_ref().map_or(0, |table| table.bytes());
            let (inputs, outputs) = (merge.places, Vec::from_iter(output));
            merges.merged = Some(Merged { inputs, outputs, is_rebuild: false });
        }
        match &mut merges.running {
            Some(merge) => self.turn.more_work |= merge.work(&mut self.turn.ops),
            None => self.begin_table_merge(now),
        }
    }

    fn work_on_rebuild(&mut self) {
        let merges = &mut self.table_merges;
        let Some(rebuild) = &mut merges.rebuild else { return };
        match rebuild.work(&mut self.pages, &mut self.flush, &mut self.turn.ops) {
            Ok(goes_on) => self.turn.more_work |= goes_on,
            Err(Unread::Pending) => {}
            Err(Unread::Damaged(damage)) => {
                self.turn.ops.extend(merges.stop().map(|file| DiskOp::FileRemove { file }));
                return self.healing.suspect(damage);
            }
        }
        if let Some(done) =
            merges.rebuild.take_if(|it| it.is_complete() && !self.flush.is_running())
        {
            let (inputs, outputs) = done.finish(&mut self.machine.residency);
            self.facts.table_bytes_merged += outputs.iter().map(|table| table.bytes()).sum::<u64>();
            merges.merged = Some(Merged { inputs: 0..inputs, outputs, is_rebuild: true });
        }
    }

    /// Whether the disk has room for a copy of some tables.
    fn has_room_to_merge(&self, inputs: &[Arc<Table>]) -> bool {
        let bytes: u64 = inputs.iter().map(|table| table.bytes()).sum();
        self.wal.has_begun() && self.space.has_free(bytes + 3 * self.options.segment_bytes)
    }

    fn table_plan(&self, earlier: Tables) -> TablePlan {
        TablePlan { earlier, page_bytes: self.page_bytes(), key_bytes_max: self.flush_key_bytes() }
    }

    fn begin_table_merge(&mut self, now: Now) {
        let (merges, tables) = (&self.table_merges, &self.machine.residency.tables.files);
        let may_begin = !merges.is_busy() && merges.retry_at <= now.monotonic;
        if tables.is_empty() || !may_begin || self.no_space() || self.erasure.erases_records() {
            return;
        }
        let residency = &self.machine.residency;
        let superseded = residency.tables.superseded.iter().map(|it| it.tables).max();
        if residency.is_superseding || self.healing.holds_merges {
            return;
        }
        if (merges.wants_rebuild || superseded.is_some())
            && !self.healing.has_suspects()
            && self.has_room_to_merge(tables)
        {
            let (plan, placement) =
                (self.table_plan(residency.tables.clone()), self.options.placement);
            let ranges =
                self.options.groups_after(0).map(|it| KeyRange::records(placement, it.into()));
            self.table_merges.rebuild =
                Some(Rebuild::new(self.options.identity(), plan, ranges.collect(), residency));
            (self.table_merges.wants_rebuild, self.turn.more_work) = (false, true);
            return;
        }
        let unreadable = merges.unreadable.filter(|(_, until)| now.monotonic < *until);
        let unreadable = tables.iter().position(|it| Some(it.file()) == unreadable.map(|it| it.0));
        // A merge would mix superseded records with current ones.
        let first = unreadable.map_or(0, |place| place + 1).max(superseded.unwrap_or(0));
        let Some(places) = merge::choose(&tables[first..]) else { return };
        let places = first + places.start..first + places.end;
        if !self.has_room_to_merge(&tables[places.clone()]) {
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
        self.turn.ops.extend(merges.stop().map(|file| DiskOp::FileRemove { file }));
    }

    /// The tables for a flush that begins; `None` if its checkpoint holds all sessions.
    pub(crate) fn plan_tables(&mut self, now: Now) -> Option<TablePlan> {
        let mut earlier = self.machine.residency.tables.clone();
        let merges = &mut self.table_merges;
        merges.is_in_flush = merges.merged.is_some();
        if let Some(Merged { inputs, outputs, is_rebuild }) = &merges.merged {
            #[cfg(feature = "sabotage")]
            if self.options.sabotage == Some(crate::base::sabotage::Sabotage::RemoveMergedEarly) {
                let inputs = earlier.files[inputs.clone()].iter();
                self.turn.ops.extend(inputs.map(|table| DiskOp::FileRemove { file: table.file() }));
            }
            earlier.files.splice(inputs.clone(), outputs.iter().cloned());
            earlier.superseded.retain(|_| !is_rebuild);
        }
        self.writes_tables(now).then(|| self.table_plan(earlier))
    }

    /// Takes the tables of a checkpoint that has become durable, and removes the others.
    pub(crate) fn adopt_tables(&mut self) {
        let Some(published) = self.flush.published_tables() else { return };
        let PublishedTables { tables, sessions, archives, written } = published;
        self.facts.table_bytes_flushed += written;
        let residency = &mut self.machine.residency;
        (residency.is_converted, residency.archives) = (true, archives);
        (residency.is_superseding, residency.stored_sessions) = (false, sessions);
        for table in std::mem::replace(&mut residency.tables, tables).files {
            if residency.tables.files.iter().all(|kept| kept.file() != table.file()) {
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
