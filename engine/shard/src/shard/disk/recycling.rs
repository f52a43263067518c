//! Keeps the log short and memory free. A flush writes what both hold, and lets old segments of the
//! log be recycled. Old entries that are not applied would prevent that, so they are rewritten at
//! the end of the log.

use std::collections::BTreeMap;

use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::{SEGMENTS_MAX, SEGMENTS_PER_CHECKPOINT};
use raft::Node;

use crate::effect::{BatchNumber, SegmentNumber};
use crate::files::file_set::locks::Lock;
use crate::shard::Shard;
use crate::shard::groups::group::Delay;
use crate::wal::{RecordKind, Wal};

/// How long unapplied entries may keep an old segment before they are rewritten. Most are applied
/// within the time of an election.
const REWRITE_AFTER: Duration = Duration::from_secs(3);
/// Entries whose size a full shard adds up at each tick.
const FEW_ENTRIES_MAX: u64 = 4_096;

/// Which segments of the log can be recycled, and what keeps the others.
#[derive(Debug, Default)]
pub(crate) struct Recycling {
    /// Whether the log is long and a flush would free a part of it.
    pub(crate) flush_due: bool,
    /// The last segment that must go, since it may hold erased events.
    pub(crate) must_go: Option<SegmentNumber>,
    /// The segment that the log was in at the last check for `flush_due`.
    looked_at: Option<SegmentNumber>,
    /// Since when entries that are not applied keep the oldest segment from being recycled.
    pinned_since: Option<Instant>,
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

    /// Whether the log must begin another segment.
    pub(crate) fn wants_segment(&self, current: Option<SegmentNumber>) -> bool {
        self.must_go.is_some_and(|last| current <= Some(last))
    }

    /// Whether only a checkpoint keeps such segments from going.
    fn waits_for_checkpoint(&self, current: Option<SegmentNumber>) -> bool {
        self.must_go.is_some_and(|last| Some(last) < current)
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
    /// Checks the log if it has begun another segment.
    pub(crate) fn check_new_segment(&mut self, now: Now) {
        if self.recycling.looked_at != self.wal.current_segment() {
            self.recycling.looked_at = self.wal.current_segment();
            self.look_at_log(now);
        }
    }

    #[cfg(test)]
    pub(crate) fn flush_now(&mut self) {
        self.files.request_checkpoint();
    }

    /// Whether a checkpoint would free segments that should go.
    pub(crate) fn log_wants_checkpoint(&self) -> bool {
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().index.0;
        self.recycling.flush_due
            || (self.recycling.waits_for_checkpoint(self.wal.current_segment())
                && self.wal.would_release(applied))
    }

    /// Checks whether the log is long enough for a flush that frees a part of it, or an erasure
    /// needs one. Old entries that are not applied would prevent that, so they are rewritten at the
    /// end of the log.
    pub(crate) fn look_at_log(&mut self, now: Now) {
        self.recycling.flush_due = false;
        if self.files.locks.is_held(Lock::Checkpoint) {
            return;
        }
        let erasure_waits = self.recycling.waits_for_checkpoint(self.wal.current_segment());
        // Without a spare, this segment is the last one with room for rewritten entries.
        let is_last = self.files.space.lacks_segment_room() && 1 < self.wal.segments_in_use();
        if self.wal.segments_in_use() < SEGMENTS_PER_CHECKPOINT && !erasure_waits && !is_last {
            self.recycling.pinned_since = None;
            self.recycling.flush_due = self.flush_frees_space();
            return;
        }
        let applied = |group: GroupId| self.groups[self.slot_of(group)].applied().index.0;
        let due = self.wal.would_release(applied);
        let mut pinning = if due { Vec::new() } else { self.wal.pinning(applied) };
        // Committed entries that wait for their turn are applied soon and need not be rewritten.
        pinning.retain(|group| self.groups[self.slot_of(*group)].delay != Some(Delay::Behind));
        self.recycling.flush_due = due || self.flush_frees_space();
        if pinning.is_empty() {
            self.recycling.pinned_since = None;
            return;
        }
        let since = *self.recycling.pinned_since.get_or_insert(now.monotonic);
        let may_wait = now.monotonic.since(since) < REWRITE_AFTER
            && self.wal.segments_in_use() < SEGMENTS_MAX
            && !is_last;
        if !may_wait && (!self.files.space.no_space_to_write() || self.are_few(&pinning)) {
            let due = |group: &GroupId| self.may_rewrite(*group, is_last);
            let pinning: Vec<_> = pinning.into_iter().filter(due).collect();
            pinning.into_iter().for_each(|group| self.rewrite(group));
        }
    }

    /// Whether a full disk has room for a copy of these groups' unapplied entries. After a start,
    /// they may be the whole log.
    fn are_few(&self, groups: &[GroupId]) -> bool {
        let nodes = || groups.iter().map(|group| &self.groups[self.slot_of(*group)].node);
        let count = nodes().map(|node| node.status()).map(|it| it.last.0 - it.applied.0);
        count.sum::<u64>() <= FEW_ENTRIES_MAX
            && nodes().flat_map(Node::unapplied).map(|entry| entry.bytes() as u64).sum::<u64>()
                <= self.files.space.reserve().room_to_rewrite()
    }

    /// Whether enough was written since the last rewrite of a group's entries. If they alone make
    /// the log long enough for the next check, rewriting them frees nothing and would never end.
    fn may_rewrite(&self, group: GroupId, is_last: bool) -> bool {
        let Some((began, ended)) = self.recycling.rewritten.get(&group) else { return true };
        let next =
            SegmentNumber(ended.0 + if is_last { 1 } else { SEGMENTS_PER_CHECKPOINT as u64 });
        let is_to_erase = self.recycling.must_go.is_some_and(|last| *began <= last);
        is_to_erase || self.wal.current_segment().is_some_and(|current| next <= current)
    }

    /// Rewrites a group's unapplied entries at the end of the log.
    fn rewrite(&mut self, group: GroupId) {
        let slot = self.slot_of(group);
        let Some(from) = self.wal.current_segment() else { return };
        if self.splitting.is_parked(slot) || self.reads_all_of(slot) {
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
}
