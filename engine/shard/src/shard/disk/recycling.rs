//! Keeps the log short and memory free. A flush writes what both hold, and lets old segments of the
//! log be recycled. Old entries that are not applied would prevent that, so they are rewritten at
//! the end of the log.

use std::collections::BTreeMap;

use model::ids::{GroupId, Now};
use model::limits::{SEGMENTS_MAX, SEGMENTS_PER_CHECKPOINT, UNFLUSHED_JSON_BYTES};

use crate::effect::{BatchNumber, SegmentNumber};
use crate::files::flush::covered;
use crate::shard::Shard;
use crate::wal::{LogFloor, RecordKind, Wal};

/// Monotonic microseconds for which unapplied entries may keep an old segment before they are
/// rewritten. Most are applied within the time of an election.
const REWRITE_AFTER_MICROS: u64 = 3_000_000;

/// Which segments of the log can be recycled, and what keeps the others.
#[derive(Debug, Default)]
pub(crate) struct Recycling {
    /// Whether the log is long and a flush would free a part of it.
    flush_due: bool,
    /// The segment that the log was in at the last check for `flush_due`.
    looked_at: Option<SegmentNumber>,
    /// Since when entries that are not applied keep the oldest segment from being recycled.
    pinned_since: Option<u64>,
    /// Groups whose entries are being rewritten to the log: the batch that completes it, and the
    /// segment where it began.
    rewriting: Vec<(GroupId, BatchNumber, SegmentNumber)>,
    /// The segments in which the last complete rewrite of a group's entries began and ended.
    rewritten: BTreeMap<GroupId, (SegmentNumber, SegmentNumber)>,
}

impl Recycling {
    pub(crate) fn is_rewriting(&self) -> bool {
        !self.rewriting.is_empty()
    }

    /// Records which rewrites are durable.
    pub(crate) fn note_durable(&mut self, durable: BatchNumber, wal: &mut Wal) {
        self.rewriting.retain(|(group, batch, from)| {
            let waits = durable < *batch;
            if !waits {
                wal.note_rewritten(*group, *from);
                self.rewritten
                    .extend(wal.current_segment().map(|current| (*group, (*from, current))));
            }
            waits
        });
    }
}

impl Shard {
    pub(crate) fn work_on_flush(&mut self, now: Now) {
        if self.recycling.looked_at != self.wal.current_segment() {
            self.recycling.looked_at = self.wal.current_segment();
            self.look_at_log(now);
        }
        let retry = self.flush.retry_at.is_none_or(|at| at <= now.monotonic);
        let is_consistent = !self.replaces_sessions() && !self.cleanup.is_running();
        if !self.flush.is_running() && self.wants_flush(now) && retry && is_consistent {
            let divisions = &self.machine.divisions;
            let groups = self.groups.iter().filter(|group| divisions.exists(group.id));
            let marks: Vec<_> =
                groups.map(|group| group.mark(divisions.lineage(group.id).to_vec())).collect();
            let floor = self.wal.floor_after(|group| covered(&marks, group));
            #[cfg(feature = "sabotage")]
            if self.options.sabotage
                == Some(crate::base::sabotage::Sabotage::ReleaseBeforeCheckpoint)
            {
                self.turn.ops.extend(self.wal.release(floor));
            }
            let leftovers = self.leftovers_for_checkpoint();
            let format = (self.chunk_format(), self.plan_tables(now));
            self.flush.begin(&mut self.machine, floor, marks, leftovers, format);
            self.pause_record_flushes(now);
            self.erasure.needs_flush = false;
            self.eviction.needs_flush = false;
            self.recycling.flush_due = false;
            self.dividing.wants_checkpoint = false;
        }
        self.turn.more_work |= self.flush.work(&mut self.machine, &mut self.turn.ops);
    }

    #[cfg(test)]
    pub(crate) fn flush_now(&mut self) {
        self.eviction.needs_flush = true;
    }

    fn wants_flush(&self, now: Now) -> bool {
        let (hot, half) = (self.machine.hot_bytes, self.options.hot_bytes_max / 2);
        // Only events in chunks can be evicted, and packed events take long to fill the memory.
        let json_max = if self.eviction.is_wanted(now) { half } else { UNFLUSHED_JSON_BYTES };
        let memory = half <= hot.held || json_max.min(UNFLUSHED_JSON_BYTES) <= hot.json;
        // After a flush that found no room, the next one is tried even if it is not due yet. Only a
        // complete flush shows that there is room, since an incomplete one removes what it has
        // written.
        let failed = self.flush.retry_at.is_some();
        BatchNumber(0) < self.wal.durable_batch()
            && (self.recycling.flush_due
                || failed
                || self.table_merges.wants_checkpoint()
                || self.machine.residency.is_superseding
                || self.wants_records_flushed(now)
                || self.dividing.wants_checkpoint
                || self.machine.leftovers.wants_checkpoint()
                || self.eviction.has_emptied_chunks()
                || self.eviction.needs_flush
                || self.erasure.needs_flush
                || self.erasure_needs_checkpoint()
                || (memory && self.flush.has_changes))
    }

    /// Whether deleted sessions wait for a checkpoint that lets old segments go.
    fn erasure_needs_checkpoint(&self) -> bool {
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().1.0;
        self.erasure.wants_checkpoint(self.wal.current_segment()) && self.wal.would_release(applied)
    }

    /// Checks whether the log is long enough for a flush that frees a part of it, or an erasure
    /// needs one. Old entries that are not applied would prevent that, so they are rewritten at the
    /// end of the log.
    pub(crate) fn look_at_log(&mut self, now: Now) {
        self.recycling.flush_due = false;
        if self.flush.is_running() {
            return;
        }
        let erasure_waits = self.erasure.wants_checkpoint(self.wal.current_segment());
        if self.wal.segments_in_use() < SEGMENTS_PER_CHECKPOINT && !erasure_waits {
            self.recycling.pinned_since = None;
            self.recycling.flush_due = self.flush_frees_space();
            return;
        }
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().1.0;
        let due = self.wal.would_release(applied);
        let mut pinning = if due { Vec::new() } else { self.wal.pinning(applied) };
        // Committed entries that wait for their turn are applied soon and need not be rewritten.
        pinning.retain(|group| !self.groups[self.slot_of(*group)].is_behind);
        self.recycling.flush_due = due || self.flush_frees_space();
        if pinning.is_empty() {
            self.recycling.pinned_since = None;
            return;
        }
        let since = *self.recycling.pinned_since.get_or_insert(now.monotonic);
        let may_wait = now.monotonic.saturating_sub(since) < REWRITE_AFTER_MICROS
            && self.wal.segments_in_use() < SEGMENTS_MAX;
        if !may_wait {
            let due = |group: &GroupId| self.may_rewrite(*group);
            let pinning: Vec<_> = pinning.into_iter().filter(due).collect();
            pinning.into_iter().for_each(|group| self.rewrite(group));
        }
    }

    /// Whether enough was written since the last rewrite of a group's entries. If they alone make
    /// the log long enough for the next check, rewriting them frees nothing and would never end.
    fn may_rewrite(&self, group: GroupId) -> bool {
        let Some((began, ended)) = self.recycling.rewritten.get(&group) else { return true };
        let next = SegmentNumber(ended.0 + SEGMENTS_PER_CHECKPOINT as u64);
        let is_to_erase = self.erasure.log_waits_for().is_some_and(|last| *began <= last);
        is_to_erase || self.wal.current_segment().is_some_and(|current| next <= current)
    }

    /// Rewrites a group's unapplied entries at the end of the log.
    fn rewrite(&mut self, group: GroupId) {
        let slot = self.slot_of(group);
        let Some(from) = self.wal.current_segment() else { return };
        if self.dividing.is_parked(slot) || self.reads_all_of(slot) {
            return;
        }
        let entries = self.groups[slot].node.unapplied();
        if !entries.is_empty()
            && self.recycling.rewriting.iter().any(|(known, _, _)| *known == group)
        {
            return;
        }
        let mut batch = None;
        let committed = self.groups[slot].node.status().committed;
        for entry in &entries {
            batch = Some(self.accept(group, entry, true));
        }
        // An erasure may rely on a commit record in the old segment.
        if let Some(entry) = entries.iter().rfind(|entry| entry.index <= committed) {
            let commit = RecordKind::Commit { term: entry.term.0, index: entry.index.0 };
            batch = Some(self.wal.accept(group, commit));
        }
        match batch {
            Some(batch) => self.recycling.rewriting.push((group, batch, from)),
            // The entries that kept the segment were replaced, and the group has no unapplied ones
            // left.
            None => self.wal.note_rewritten(group, from),
        }
    }

    /// Recycles the segments before `floor`, and removes files, once a checkpoint is durable.
    pub(crate) fn flushed(&mut self, floor: LogFloor) {
        self.facts.checkpoints += 1;
        self.adopt_tables();
        self.machine.leftovers.checkpoint_is_durable();
        self.turn.more_work = true;
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(crate::base::sabotage::Sabotage::ReleaseBeforeCheckpoint) {
            self.drop_snapshot_files();
            return self.drop_emptied_chunks();
        }
        self.turn.ops.extend(self.wal.release(floor));
        // A released segment makes room for the next one.
        self.log_writes.segment_retry_at = self.log_writes.segment_retry_at.map(|_| 0);
        self.drop_snapshot_files();
        // After the snapshot files: such a file names chunks that must exist as long as it does.
        self.drop_emptied_chunks();
    }
}
