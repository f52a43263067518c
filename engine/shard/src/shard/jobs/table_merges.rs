//! Keeps the tables few. One merge or rebuild runs at a time. Its output replaces its inputs with
//! the next checkpoint, so the tables in memory are always those that a start would find.

use std::ops::Range;
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::ids::Now;

use super::{Job, Notice};
use crate::effect::FileName;
use crate::files::file_set::MergedTables;
use crate::files::file_set::locks::{Lock, Token};
use crate::files::file_writer::FileState;
use crate::files::merge::{self, Merge};
use crate::files::rebuild::Rebuild;
use crate::shard::Shard;
use crate::tables::Unread;
use crate::tables::keys::KeyRange;
use crate::tables::table::Table;

/// Monotonic microseconds between two attempts while the disk has no room.
const RETRY_MICROS: u64 = 10_000_000;
/// The same for a table that cannot be read.
const UNREADABLE_MICROS: u64 = 3_600_000_000;

#[derive(Debug, Default)]
pub(crate) struct TableMerges {
    running: Option<(Running, Token)>,
    retry_at: u64,
    /// A table that a merge could not read, and until when only later tables are merged.
    unreadable: Option<(FileName, u64)>,
}

#[derive(Debug)]
enum Running {
    Merge(Box<Merge>),
    Rebuild(Box<Rebuild>),
}

impl Running {
    /// Its open files. It writes the last one.
    fn files(&self) -> Vec<FileName> {
        match self {
            Running::Merge(merge) => vec![merge.writer.file()],
            Running::Rebuild(rebuild) => rebuild.files().collect(),
        }
    }
}

impl Job for TableMerges {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        let Some((running, _)) = &mut self.running else {
            if shard.files.merged.is_some() {
                return self.discard_without_checkpoint(shard, now);
            }
            return self.begin(shard, now);
        };
        let state = running.files().last().map(|file| shard.files.state(*file));
        // The log needs the room more.
        if state == Some(FileState::NoSpace)
            || (state == Some(FileState::Open) && shard.files.space.no_space_to_write())
        {
            self.retry_at = now.monotonic + RETRY_MICROS;
            return self.abort(shard);
        }
        let (files, ops) = (&mut shard.files, &mut shard.turn.ops);
        let (progress, is_complete) = match running {
            Running::Merge(merge) => (Ok(merge.work(files, ops)), merge.writer.is_complete(files)),
            Running::Rebuild(rebuild) => {
                let progress = rebuild.work(&mut shard.pages, files);
                (progress, rebuild.is_complete() && !files.locks.is_held(Lock::Checkpoint))
            }
        };
        shard.turn.more_work |= progress == Ok(true);
        if let Err(Unread::Damaged(damage)) = progress {
            shard.files.damage.add_page(damage);
            return self.abort(shard);
        }
        match self.running.take_if(|_| is_complete) {
            Some((Running::Merge(merge), lock)) => {
                let output = merge.writer.into_table(&mut shard.files).map(Arc::new);
                complete(shard, merge.places, Vec::from_iter(output), lock);
            }
            Some((Running::Rebuild(rebuild), lock)) => {
                let (inputs, outputs) = rebuild.finish(&mut shard.machine.residency);
                complete(shard, 0..inputs, outputs, lock);
            }
            None => {}
        }
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, now: Now) -> Option<Notice> {
        if let (Notice::FileRead(read, bytes), Some((Running::Merge(merge), _))) =
            (&notice, &mut self.running)
            && let Err(damage) = merge.done(*read, bytes.as_ref().map(AlignedBuffer::as_slice))
        {
            shard.pages.report(damage);
            self.unreadable = Some((damage.file, now.monotonic + UNREADABLE_MICROS));
            self.abort(shard);
        }
        Some(notice)
    }
}

impl TableMerges {
    fn begin(&mut self, shard: &mut Shard, now: Now) {
        let (residency, locks) = (&shard.machine.residency, &shard.files.locks);
        let tables = &residency.tables.files;
        let is_locked = !locks.is_available(Lock::Merge);
        let waits = now.monotonic < self.retry_at || residency.is_superseding;
        if tables.is_empty() || is_locked || waits || shard.files.space.no_space_to_write() {
            return;
        }
        let superseded = residency.tables.superseded.iter().map(|it| it.tables).max();
        if (shard.files.damage.wants_rebuild || superseded.is_some())
            && shard.files.damage.pages.is_empty()
            && has_room_to_copy(shard, tables)
        {
            return self.begin_rebuild(shard);
        }
        let unreadable = self.unreadable.filter(|(_, until)| now.monotonic < *until);
        // Merges could move a damaged value again and again before it is examined.
        let unreadable = tables.iter().map(|table| table.file()).rposition(|file| {
            unreadable.is_some_and(|it| it.0 == file)
                || shard.files.damage.pages.iter().any(|page| page.file == file)
        });
        // A merge would mix superseded records with current ones.
        let first = unreadable.map_or(0, |place| place + 1).max(superseded.unwrap_or(0));
        let Some(places) = merge::choose(&tables[first..]) else { return };
        let places = first + places.start..first + places.end;
        if !has_room_to_copy(shard, &tables[places.clone()]) {
            return;
        }
        #[cfg(feature = "sabotage")]
        let tables = &{
            let mut tables = tables.clone();
            if shard.options.sabotage == Some(crate::base::sabotage::Sabotage::MergeKeepsOldest) {
                tables[places.clone()].reverse();
            }
            tables
        };
        let page_bytes = shard.options.page_bytes();
        let merge = Merge::new(&mut shard.files, tables, places, page_bytes);
        let lock = shard.files.locks.acquire(Lock::Merge);
        self.running = Some((Running::Merge(Box::new(merge)), lock));
        shard.turn.more_work = true;
    }

    fn begin_rebuild(&mut self, shard: &mut Shard) {
        let (residency, placement) = (&shard.machine.residency, shard.options.placement);
        let ranges =
            shard.options.groups_after(0).map(|it| KeyRange::records(placement, it.into()));
        let plan = shard.options.table_plan(&shard.machine, residency.tables.clone());
        let rebuild = Rebuild::new(plan, ranges.collect(), residency);
        let lock = shard.files.locks.acquire(Lock::Rebuild);
        self.running = Some((Running::Rebuild(Box::new(rebuild)), lock));
        shard.files.damage.wants_rebuild = false;
        shard.turn.more_work = true;
    }

    /// Gives up a complete merge if its checkpoint has found no room.
    fn discard_without_checkpoint(&mut self, shard: &mut Shard, now: Now) {
        let files = &mut shard.files;
        if files.space.checkpoint_retry_at.is_some()
            && !(files.locks.is_held(Lock::Checkpoint) || files.locks.is_held(Lock::Rebuild))
            && let Some(merged) = files.merged.take()
        {
            merged.outputs.iter().for_each(|table| files.discard(table.file()));
            files.locks.release(merged.lock);
            self.retry_at = now.monotonic + RETRY_MICROS;
        }
    }

    fn abort(&mut self, shard: &mut Shard) {
        let files = &mut shard.files;
        let (running, lock) = self.running.take().expect("only a running rewrite fails");
        running.files().into_iter().for_each(|file| files.discard(file));
        files.damage.wants_rebuild |= files.locks.is_held(Lock::Rebuild);
        files.locks.release(lock);
    }
}

fn has_room_to_copy(shard: &Shard, tables: &[Arc<Table>]) -> bool {
    let bytes: u64 = tables.iter().map(|table| table.bytes()).sum();
    shard.wal.has_begun() && shard.files.space.has_free(bytes + 3 * shard.options.segment_bytes)
}

fn complete(shard: &mut Shard, inputs: Range<usize>, outputs: Vec<Arc<Table>>, lock: Token) {
    shard.facts.table_bytes_merged += outputs.iter().map(|table| table.bytes()).sum::<u64>();
    shard.files.merged = Some(MergedTables { inputs, outputs, lock });
    shard.files.request_checkpoint();
}
