//! Decides when a [flush](crate::files::flush) begins, runs it, and frees what its checkpoint
//! replaces.

use model::doubling::HashRange;
use model::ids::{Duration, Instant, Now};
use model::limits::UNFLUSHED_JSON_BYTES;

use super::Next;
#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::effect::{BatchNumber, DiskOp, Facts, FileName};
use crate::files::checkpoint::{GroupMark, Head, covered};
use crate::files::file_set::FileSet;
use crate::files::file_set::locks::{Lock, Token, Unreplaced};
use crate::files::flush::{Flush, Plan, Progress, PublishedTables, TablePlan};
use crate::shard::Options;
use crate::shard::disk::recycling::Recycling;
use crate::shard::groups::group::Groups;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;
use crate::tables::cache::PageCache;
use crate::wal::Wal;

/// The least time between flushes for dirty records.
const PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a Groups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) files: &'a mut FileSet,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) wal: &'a mut Wal,
    pub(crate) recycling: &'a mut Recycling,
    pub(crate) ops: &'a mut Vec<DiskOp>,
    pub(crate) facts: &'a mut Facts,
}

#[derive(Debug, Default)]
pub(crate) struct Flushing {
    running: Option<Box<Flush>>,
    lock: Option<Token>,
    /// Whether its checkpoint names the output of a merge.
    has_merged: bool,
    /// When dirty records may cause the next flush.
    records_at: Instant,
}

impl Flushing {
    /// Whether a flush runs or is due, apart from the needs of the log.
    #[inline]
    pub(crate) fn has_work(
        &self,
        options: &Options,
        machine: &Machine,
        files: &FileSet,
        now: Now,
    ) -> bool {
        let (hot, half) = (machine.hot_bytes, options.hot_bytes_max / 2);
        // Only events in chunks can be evicted, and packed events take long to fill the memory.
        let json_max = if files.space.is_above_bound(now) { half } else { UNFLUSHED_JSON_BYTES };
        let has_events = half <= hot.held || json_max.min(UNFLUSHED_JSON_BYTES) <= hot.json;
        // Only a complete flush shows that there is room again, since an incomplete one removes
        // what it has written.
        files.space.lacks_checkpoint_room()
            || files.wants_checkpoint()
            || machine.residency.is_superseding
            || machine.leftovers.wants_checkpoint()
            || self.running.is_some()
            || (has_events && files.has_changes)
            || (self.records_at <= now.monotonic && options.has_many_dirty_records(machine))
    }

    /// Continues the flush, or begins one: the scheduler has checked that one is due.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        if self.running.is_none() && may_begin(parts, now) {
            self.begin(parts, now);
        }
        let Some(flush) = &mut self.running else { return Next::Idle };
        match flush.work(parts.machine, parts.files) {
            Progress::Pending => return Next::Idle,
            Progress::Again => {}
            Progress::Published(tables) => published(parts, &flush.head, tables, self.has_merged),
            Progress::Complete => self.running = None,
            Progress::NoSpace => {
                parts.files.space.on_checkpoint_refused(now);
                parts.files.has_changes = true;
                self.running = None;
            }
        }
        parts.files.locks.set(&mut self.lock, Lock::Checkpoint, self.running.is_some());
        Next::Again
    }

    fn begin(&mut self, parts: &mut Parts, now: Now) {
        let unreplaced = parts.files.locks.unreplaced();
        let groups = group_marks(parts, unreplaced);
        let floor = parts.wal.floor_after(|group| covered(&groups, group));
        #[cfg(feature = "sabotage")]
        if parts.options.sabotage == Some(Sabotage::ReleaseBeforeCheckpoint) {
            parts.ops.extend(parts.wal.release(floor));
        }
        #[cfg(feature = "sabotage")]
        if parts.options.sabotage == Some(Sabotage::RemoveMergedEarly)
            && let Some(inputs) = parts.files.merged.as_ref().map(|it| it.inputs.clone())
        {
            let inputs = &parts.machine.residency.tables.files[inputs];
            inputs.iter().for_each(|table| parts.files.remove_referenced(table.file()));
        }
        let plan = Plan {
            floor,
            groups,
            leftovers: leftovers(parts),
            tables: table_plan(parts),
            replacing: unreplaced.map(|it| (it.group, it.file)),
        };
        self.running = Some(Box::new(Flush::begin(parts.machine, parts.files, plan)));
        self.has_merged = parts.files.merged.is_some();
        self.records_at = now.monotonic + PAUSE;
        self.lock = Some(parts.files.locks.acquire(Lock::Checkpoint));
        parts.files.has_changes = false;
        parts.recycling.flush_due = false;
    }
}

fn may_begin(parts: &Parts, now: Now) -> bool {
    parts.files.locks.is_available(Lock::Checkpoint)
        && BatchNumber(0) < parts.wal.durable_batch()
        && parts.files.space.may_begin_checkpoint(now)
}

fn group_marks(parts: &Parts, unreplaced: Option<Unreplaced>) -> Vec<GroupMark> {
    let splits = &parts.machine.splits;
    let groups = parts.groups.iter().filter(|group| splits.exists(group.id));
    let marks = groups.map(|group| group.mark(splits.lineage(group.id).to_vec()));
    let in_file = |mark: GroupMark| match unreplaced.filter(|it| it.group == mark.group) {
        Some(Unreplaced { last, .. }) => GroupMark { last, ..mark },
        None => mark,
    };
    marks.map(in_file).collect()
}

fn leftovers(parts: &mut Parts) -> Vec<Leftover> {
    let Machine { leftovers, splits, .. } = &mut *parts.machine;
    let is_absent = |part: &HashRange| {
        let home = splits.home_of_slot(part.group.0);
        !splits.exists(home) || parts.groups[parts.options.slot_of(home)].replica.is_dropped()
    };
    leftovers.begin_checkpoint(parts.files.first_chunk_for_newcomers(), |range| {
        let doublings = splits.most();
        let groups = splits.placement.parts(range, doublings);
        groups.map(|group| HashRange { group, doublings }).filter(is_absent).collect()
    })
}

fn table_plan(parts: &Parts) -> TablePlan {
    let mut earlier = parts.machine.residency.tables.clone();
    if let Some(merged) = &parts.files.merged {
        earlier.files.splice(merged.inputs.clone(), merged.outputs.iter().cloned());
        earlier.superseded.retain(|_| !parts.files.locks.is_held(Lock::Rebuild));
    }
    parts.options.table_plan(parts.machine.budgeted_bytes(), earlier)
}

/// Recycles segments and removes files, now that a checkpoint is durable.
fn published(parts: &mut Parts, head: &Head, tables: PublishedTables, has_merged: bool) {
    let replaced = adopt_tables(parts, tables);
    assert!(has_merged || replaced.is_empty(), "only the output of a merge replaces tables");
    let Parts { files, facts, .. } = parts;
    if let Some(merged) = files.merged.take_if(|_| has_merged) {
        merged.outputs.iter().for_each(|table| files.close(table.file()));
        files.locks.release(merged.lock);
        facts.table_merges += 1;
    }
    files.replace_checkpoint(head, replaced);
    files.space.on_checkpoint_durable();
    facts.checkpoints += 1;
    parts.machine.leftovers.checkpoint_is_durable();
    #[cfg(feature = "sabotage")]
    if parts.options.sabotage == Some(Sabotage::ReleaseBeforeCheckpoint) {
        return;
    }
    let needed = parts.wal.floor_after(|group| covered(&head.groups, group));
    assert!(head.floor.segment <= needed.segment, "the checkpoint covers the released entries");
    parts.ops.extend(parts.wal.release(head.floor));
}

/// Takes the tables of a durable checkpoint. Returns the others.
fn adopt_tables(parts: &mut Parts, published: PublishedTables) -> Vec<FileName> {
    let PublishedTables { tables, sessions, archives, written, rewritten } = published;
    if parts.files.space.no_space() || !parts.options.has_room_to_merge(parts.files, written) {
        parts.files.rewritten_records.extend(rewritten);
    }
    parts.facts.table_bytes_flushed += written;
    parts.machine.sessions.unflushed_keys.end_flush();
    #[cfg(feature = "sabotage")]
    if parts.options.sabotage == Some(Sabotage::ForgetKeysSetDuringFlush) {
        parts.machine.sessions.unflushed_keys.begin_flush();
        parts.machine.sessions.unflushed_keys.end_flush();
    }
    let residency = &mut parts.machine.residency;
    residency.archives = archives;
    residency.is_superseding = false;
    residency.stored_sessions = sessions;
    let mut replaced = std::mem::replace(&mut residency.tables, tables).files;
    replaced.retain(|table| residency.tables.files.iter().all(|kept| kept.file() != table.file()));
    replaced.iter().for_each(|table| parts.pages.forget(table));
    replaced.iter().map(|table| table.file()).collect()
}
