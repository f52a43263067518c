//! Decides when a [flush](crate::files::flush) begins, runs it, and frees what its checkpoint
//! replaces.

use model::doubling::HashRange;
use model::ids::Now;
use model::limits::UNFLUSHED_JSON_BYTES;

use super::Job;
#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::effect::{BatchNumber, FileName};
use crate::files::checkpoint::{GroupMark, Head, covered};
use crate::files::file_set::locks::{Lock, Token, Unreplaced};
use crate::files::file_set::space::SPACE_RETRY_MICROS;
use crate::files::flush::{Flush, Plan, Progress, PublishedTables, TablePlan};
use crate::shard::Shard;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;

/// The least monotonic microseconds between flushes for dirty records.
const PAUSE_MICROS: u64 = 100_000;
/// The least time between two attempts to convert the checkpoint. Each may fill the disk.
const CONVERT_PAUSE_MICROS: u64 = 60_000_000;

#[derive(Debug, Default)]
pub(crate) struct Flushing {
    running: Option<Box<Flush>>,
    lock: Option<Token>,
    /// Whether its checkpoint names the output of a merge.
    has_merged: bool,
    /// When dirty records may cause the next flush.
    records_at: u64,
}

impl Job for Flushing {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        shard.check_new_segment(now);
        if self.running.is_none() && self.is_due(shard, now) && may_begin(shard, now) {
            self.begin(shard, now);
        }
        let Some(flush) = &mut self.running else { return };
        match flush.work(&mut shard.machine, &mut shard.files) {
            Progress::Pending => return,
            Progress::Again => {}
            Progress::Published(tables) => published(shard, &flush.head, tables, self.has_merged),
            Progress::Complete => self.running = None,
            Progress::NoSpace => {
                shard.files.space.checkpoint_retry_at = Some(now.monotonic + SPACE_RETRY_MICROS);
                (shard.files.has_changes, self.running) = (true, None);
            }
        }
        shard.files.locks.set(&mut self.lock, Lock::Checkpoint, self.running.is_some());
        shard.turn.more_work = true;
    }
}

impl Flushing {
    fn is_due(&self, shard: &Shard, now: Now) -> bool {
        let (files, machine) = (&shard.files, &shard.machine);
        let (hot, half) = (machine.hot_bytes, shard.options.hot_bytes_max / 2);
        // Only events in chunks can be evicted, and packed events take long to fill the memory.
        let json_max = if files.space.is_above_bound(now) { half } else { UNFLUSHED_JSON_BYTES };
        let has_events = half <= hot.held || json_max.min(UNFLUSHED_JSON_BYTES) <= hot.json;
        let has_records = || {
            shard.options.has_many_dirty_records(&shard.machine)
                && shard.files.writes_tables(&shard.machine, now)
        };
        // Only a complete flush shows that there is room again, since an incomplete one removes
        // what it has written.
        files.space.checkpoint_retry_at.is_some()
            || files.wants_checkpoint()
            || machine.residency.is_superseding
            || machine.leftovers.wants_checkpoint()
            || shard.log_wants_checkpoint()
            || (has_events && files.has_changes)
            || (self.records_at <= now.monotonic && has_records())
    }

    fn begin(&mut self, shard: &mut Shard, now: Now) {
        let unreplaced = shard.files.locks.unreplaced();
        let groups = group_marks(shard, unreplaced);
        let floor = shard.wal.floor_after(|group| covered(&groups, group));
        #[cfg(feature = "sabotage")]
        if shard.options.sabotage == Some(Sabotage::ReleaseBeforeCheckpoint) {
            shard.turn.ops.extend(shard.wal.release(floor));
        }
        #[cfg(feature = "sabotage")]
        if shard.options.sabotage == Some(Sabotage::RemoveMergedEarly)
            && let Some(inputs) = shard.files.merged.as_ref().map(|it| it.inputs.clone())
        {
            let inputs = &shard.machine.residency.tables.files[inputs];
            inputs.iter().for_each(|table| shard.files.remove_referenced(table.file()));
        }
        let plan = Plan {
            floor,
            groups,
            leftovers: leftovers(shard),
            format: shard.files.chunk_format,
            tables: shard.files.writes_tables(&shard.machine, now).then(|| table_plan(shard)),
            replacing: unreplaced.map(|it| (it.group, it.file)),
        };
        if plan.tables.is_some() {
            shard.files.space.convert_at = now.monotonic + CONVERT_PAUSE_MICROS;
        }
        self.running = Some(Box::new(Flush::begin(&mut shard.machine, &mut shard.files, plan)));
        (self.has_merged, self.records_at) =
            (shard.files.merged.is_some(), now.monotonic + PAUSE_MICROS);
        self.lock = Some(shard.files.locks.acquire(Lock::Checkpoint));
        shard.files.has_changes = false;
        shard.recycling.flush_due = false;
    }
}

fn may_begin(shard: &Shard, now: Now) -> bool {
    shard.files.locks.is_available(Lock::Checkpoint)
        && (!shard.files.locks.is_held(Lock::Paused)
            || shard.files.writes_tables(&shard.machine, now))
        && BatchNumber(0) < shard.wal.durable_batch()
        && shard.files.space.checkpoint_retry_at.is_none_or(|at| at <= now.monotonic)
}

fn group_marks(shard: &Shard, unreplaced: Option<Unreplaced>) -> Vec<GroupMark> {
    let divisions = &shard.machine.divisions;
    let groups = shard.groups.iter().filter(|group| divisions.exists(group.id));
    let marks = groups.map(|group| group.mark(divisions.lineage(group.id).to_vec()));
    let in_file = |mark: GroupMark| match unreplaced.filter(|it| it.group == mark.group) {
        Some(Unreplaced { last: (term, index), .. }) => GroupMark { term, index, ..mark },
        None => mark,
    };
    marks.map(in_file).collect()
}

fn leftovers(shard: &mut Shard) -> Vec<Leftover> {
    let Machine { leftovers, divisions, .. } = &mut shard.machine;
    let is_absent = |part: &HashRange| {
        let home = divisions.home_of_slot(part.group.0);
        !divisions.exists(home) || shard.groups[shard.options.slot_of(home)].replica.is_dropped()
    };
    leftovers.begin_checkpoint(shard.files.first_chunk_for_newcomers(), |range| {
        let doublings = divisions.most();
        let parts = divisions.placement.parts(range, doublings);
        parts.map(|group| HashRange { group, doublings }).filter(is_absent).collect()
    })
}

fn table_plan(shard: &Shard) -> TablePlan {
    let mut earlier = shard.machine.residency.tables.clone();
    if let Some(merged) = &shard.files.merged {
        earlier.files.splice(merged.inputs.clone(), merged.outputs.iter().cloned());
        earlier.superseded.retain(|_| !shard.files.locks.is_held(Lock::Rebuild));
    }
    shard.options.table_plan(&shard.machine, earlier)
}

/// Recycles segments and removes files, now that a checkpoint is durable.
fn published(shard: &mut Shard, head: &Head, tables: Option<PublishedTables>, has_merged: bool) {
    let replaced = tables.map_or_else(Vec::new, |tables| adopt_tables(shard, tables));
    let (files, facts) = (&mut shard.files, &mut shard.facts);
    if let Some(merged) = files.merged.take_if(|_| has_merged) {
        merged.outputs.iter().for_each(|table| files.close(table.file()));
        files.locks.release(merged.lock);
        facts.table_merges += 1;
    }
    let snapshot = head.stored.as_ref().and_then(|stored| Some(stored.replacing?.1));
    files.replace_checkpoint(head.number, &head.groups, snapshot, replaced.into_iter());
    (files.space.checkpoint_retry_at, facts.checkpoints) = (None, facts.checkpoints + 1);
    shard.machine.leftovers.checkpoint_is_durable();
    #[cfg(feature = "sabotage")]
    if shard.options.sabotage == Some(Sabotage::ReleaseBeforeCheckpoint) {
        return;
    }
    shard.release_log(head.floor);
}

/// Takes the tables of a durable checkpoint. Returns the others.
fn adopt_tables(shard: &mut Shard, published: PublishedTables) -> Vec<FileName> {
    let PublishedTables { tables, sessions, archives, written } = published;
    shard.facts.table_bytes_flushed += written;
    let residency = &mut shard.machine.residency;
    (residency.is_converted, residency.archives) = (true, archives);
    (residency.is_superseding, residency.stored_sessions) = (false, sessions);
    let mut replaced = std::mem::replace(&mut residency.tables, tables).files;
    replaced.retain(|table| residency.tables.files.iter().all(|kept| kept.file() != table.file()));
    replaced.iter().for_each(|table| shard.pages.forget(table));
    replaced.iter().map(|table| table.file()).collect()
}
