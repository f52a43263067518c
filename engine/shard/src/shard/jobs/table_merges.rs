//! Keeps the tables few. One merge or rebuild runs at a time. Its output replaces its inputs with
//! the next checkpoint, so the tables in memory are always those that a start would find.

mod overridden;

use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::ids::{Duration, Instant, Now};

use self::overridden::Overridden;
use super::{Next, Notice, Offered};
use crate::effect::{DiskOp, Facts, FileName};
use crate::files::file_set::locks::{Lock, Token};
use crate::files::file_set::{FileSet, MergedTables};
use crate::files::file_writer::FileState;
use crate::files::merge::{self, Merge};
use crate::files::rebuild::Rebuild;
use crate::shard::Options;
use crate::state::residency::Residency;
use crate::tables::Unread;
use crate::tables::cache::PageCache;
use crate::tables::dead_keys::{DeadKeys, TablePair};
use crate::tables::keys::KeyRange;
use crate::tables::table::Table;
use crate::wal::Wal;

/// The time between two attempts while the disk has no room.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The same for a table that cannot be read.
const UNREADABLE_PAUSE: Duration = Duration::from_secs(60 * 60);

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) wal: &'a Wal,
    pub(crate) residency: &'a mut Residency,
    /// See `Machine::budgeted_bytes`.
    pub(crate) held_bytes: u64,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) ops: &'a mut Vec<DiskOp>,
    pub(crate) facts: &'a mut Facts,
}

#[derive(Debug, Default)]
pub(crate) struct TableMerges {
    running: Option<(Running, Token)>,
    retry_at: Instant,
    /// The count of checkpoints at which nothing was left to merge. Only the next one adds tables.
    settled_at: Option<u64>,
    /// A table that a merge could not read, and until when only later tables are merged.
    unreadable: Option<(FileName, Instant)>,
    dead_keys: DeadKeys,
    overridden: Overridden,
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

impl TableMerges {
    pub(crate) fn has_work(&self, files: &FileSet, facts: &Facts) -> bool {
        self.settled_at != Some(facts.checkpoints)
            || files.damage.wants_rebuild
            || self.overridden.has_work(files)
    }

    /// Notes that lists have stepped over dead keys, which may make a merge due.
    pub(crate) fn note_dead_keys(&mut self, pairs: &[TablePair]) {
        self.dead_keys.add(pairs);
        self.settled_at = None;
    }

    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        let Some((running, _)) = &mut self.running else {
            self.discard_without_checkpoint(parts.files, now);
            let next = self.begin(parts, now);
            let has_values = self.overridden.has_work(parts.files);
            return if has_values { next | self.overridden.work(parts) } else { next };
        };
        let state = running.files().last().map(|file| parts.files.state(*file));
        // The log needs the room more.
        if state == Some(FileState::NoSpace)
            || (state == Some(FileState::Open) && parts.files.space.no_space_to_write())
        {
            self.retry_at = now.monotonic + RETRY_INTERVAL;
            self.abort(parts.files);
            return Next::Idle;
        }
        let Parts { files, ops, .. } = parts;
        let (progress, is_complete) = match running {
            Running::Merge(merge) => (Ok(merge.work(files, ops)), merge.writer.is_complete(files)),
            Running::Rebuild(rebuild) => {
                let progress = rebuild.work(parts.pages, files);
                (progress, rebuild.is_complete() && !files.locks.is_held(Lock::Checkpoint))
            }
        };
        if let Err(Unread::Damaged(damage)) = progress {
            parts.files.damage.add_page(damage);
            self.abort(parts.files);
            return Next::Idle;
        }
        match self.running.take_if(|_| is_complete) {
            Some((Running::Merge(merge), lock)) => {
                let output = merge.writer.into_table(parts.files).map(Arc::new);
                complete(parts, merge.places, Vec::from_iter(output), lock);
            }
            Some((Running::Rebuild(rebuild), lock)) => {
                let (inputs, outputs) = rebuild.finish(parts.residency);
                complete(parts, 0..inputs, outputs, lock);
            }
            None => {}
        }
        Next::again_if(progress == Ok(true))
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, now: Now) -> Offered {
        if let (Notice::FileRead(read, bytes), Some((Running::Merge(merge), _))) =
            (&notice, &mut self.running)
            && let Err(damage) = merge.done(*read, bytes.as_ref().map(AlignedBuffer::as_slice))
        {
            parts.pages.report(damage);
            self.unreadable = Some((damage.file, now.monotonic + UNREADABLE_PAUSE));
            self.abort(parts.files);
        }
        ControlFlow::Continue(notice)
    }

    fn begin(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.settled_at = None;
        self.dead_keys.retain(&parts.residency.tables.files);
        if now.monotonic < self.retry_at {
            return Next::At(self.retry_at);
        }
        let residency = &*parts.residency;
        let waits = residency.is_superseding
            || parts.files.space.no_space_to_write()
            || parts.files.is_freeing_blocks();
        if waits || !parts.files.locks.is_available(Lock::Merge) {
            return Next::Idle;
        }
        let tables = &residency.tables.files;
        let superseded = residency.tables.superseded.iter().map(|it| it.tables).max();
        let wants_rebuild = parts.files.damage.wants_rebuild
            || superseded.is_some()
            || tables.iter().any(|table| !table.mark.filters_lists());
        if tables.is_empty() || (!wants_rebuild && merge::choose(tables, &self.dead_keys).is_none())
        {
            self.settled_at = Some(parts.facts.checkpoints);
            return Next::Idle;
        }
        if wants_rebuild && parts.files.damage.pages.is_empty() && has_room_to_copy(parts, tables) {
            return self.begin_rebuild(parts);
        }
        let unreadable = self.unreadable.filter(|(_, until)| now.monotonic < *until);
        // Merges could move a damaged value again and again before it is examined.
        let unreadable = tables.iter().map(|table| table.file()).rposition(|file| {
            unreadable.is_some_and(|it| it.0 == file)
                || parts.files.damage.pages.iter().any(|page| page.file == file)
        });
        // A merge would mix superseded records with current ones.
        let first = unreadable.map_or(0, |place| place + 1).max(superseded.unwrap_or(0));
        let Some(places) = merge::choose(&tables[first..], &self.dead_keys) else {
            return Next::Idle;
        };
        let places = first + places.start..first + places.end;
        if !has_room_to_copy(parts, &tables[places.clone()]) {
            return Next::Idle;
        }
        #[cfg(feature = "sabotage")]
        let tables = &{
            let mut tables = tables.clone();
            if parts.options.sabotage == Some(crate::base::sabotage::Sabotage::MergeKeepsOldest) {
                tables[places.clone()].reverse();
            }
            tables
        };
        let page_bytes = parts.options.page_bytes();
        let merge = Merge::new(parts.files, tables, places, page_bytes);
        #[cfg(feature = "sabotage")]
        let merge = {
            let mut merge = merge;
            if parts.options.sabotage == Some(crate::base::sabotage::Sabotage::MergeOmitsListKeys) {
                merge.writer.omit_list_keys();
            }
            merge
        };
        let lock = parts.files.locks.acquire(Lock::Merge);
        self.running = Some((Running::Merge(Box::new(merge)), lock));
        Next::Again
    }

    fn begin_rebuild(&mut self, parts: &mut Parts) -> Next {
        let placement = parts.options.placement;
        let ranges =
            parts.options.groups_after(0).map(|it| KeyRange::records(placement, it.into()));
        let plan = parts.options.table_plan(parts.held_bytes, parts.residency.tables.clone());
        let rebuild = Rebuild::new(plan, ranges.collect(), parts.residency);
        let lock = parts.files.locks.acquire(Lock::Rebuild);
        self.running = Some((Running::Rebuild(Box::new(rebuild)), lock));
        parts.files.damage.wants_rebuild = false;
        Next::Again
    }

    /// Gives up a complete merge if its checkpoint has found no room.
    fn discard_without_checkpoint(&mut self, files: &mut FileSet, now: Now) {
        if files.space.lacks_checkpoint_room()
            && !(files.locks.is_held(Lock::Checkpoint) || files.locks.is_held(Lock::Rebuild))
            && let Some(merged) = files.merged.take()
        {
            merged.outputs.iter().for_each(|table| files.discard(table.file()));
            files.locks.release(merged.lock);
            self.retry_at = now.monotonic + RETRY_INTERVAL;
        }
    }

    fn abort(&mut self, files: &mut FileSet) {
        let (running, lock) = self.running.take().expect("only a running rewrite fails");
        running.files().into_iter().for_each(|file| files.discard(file));
        files.damage.wants_rebuild |= files.locks.is_held(Lock::Rebuild);
        files.locks.release(lock);
    }
}

impl Options {
    /// Whether the disk has room for a copy of tables, beside the log's next segments.
    pub(crate) fn has_room_to_merge(&self, files: &FileSet, table_bytes: u64) -> bool {
        files.space.has_free(table_bytes + 3 * self.segment_bytes)
    }
}

fn has_room_to_copy(parts: &Parts, tables: &[Arc<Table>]) -> bool {
    let bytes: u64 = tables.iter().map(|table| table.bytes()).sum();
    parts.wal.has_begun() && parts.options.has_room_to_merge(parts.files, bytes)
}

fn complete(parts: &mut Parts, inputs: Range<usize>, outputs: Vec<Arc<Table>>, lock: Token) {
    parts.facts.table_bytes_merged += outputs.iter().map(|table| table.bytes()).sum::<u64>();
    parts.files.merged = Some(MergedTables { inputs, outputs, lock });
    parts.files.request_checkpoint();
}
