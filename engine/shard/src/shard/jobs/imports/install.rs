//! The step of an import at which the group's Raft node restarts after the snapshot.

use model::ids::Now;
use raft::Index;

use super::replacement::Replacement;
use super::{End, Heals, Import, Stage};
use crate::files::file_set::locks::Lock;
use crate::shard::Shard;
use crate::shard::groups::replica::Replica;
use crate::state::ending::Doubts;
use crate::state::residency::holds::Hold;

impl Import {
    /// Whether a group must not wait for the import that heals it: this node leads it, or its log
    /// has a division. Only a stalled group skips that, and loses the child's sessions.
    pub(super) fn must_apply(&self, shard: &mut Shard) -> bool {
        let Some(heals) = self.heals else { return false };
        let group = &mut shard.groups[self.slot];
        // The leader may no longer have the entries with which it would commit the division.
        let mut divisions = self.download.lineage.iter().filter(|_| heals == Heals::Running);
        divisions.any(|division| group.applied().1 < division.1 && group.commit_known(*division))
            || group.node.status().role.leads()
    }

    fn may_install(&mut self, shard: &mut Shard) -> bool {
        // A snapshot that skips a division leaves leftovers, if the group has any session here.
        if self.hold.is_none() && self.range.doublings < self.snapshot_range().doublings {
            self.hold = Some(shard.machine.hold(self.range));
            shard.turn.more_work = true;
        }
        if self.hold.as_ref().is_some_and(|hold| !hold.is_loaded()) {
            return false;
        }
        let group = &shard.groups[self.slot];
        if self.heals.is_none() {
            let waits = shard.files.locks.is_held(Lock::Checkpoint) || group.delay.is_some();
            return !waits
                && !shard.divides_first(self.slot, &self.download.lineage)
                && (!self.hold.as_ref().is_some_and(Hold::has_losses)
                    || shard.files.locks.try_supersede());
        }
        let last = self.head().last.1;
        let handed = Index(group.applied().1.0 + group.committed().len() as u64);
        (last <= handed || group.node.status().committed < last)
            && shard.files.locks.try_supersede()
            && !shard.divides_first(self.slot, &[])
    }

    /// Restarts the group's Raft node after the snapshot, and begins to replace its sessions.
    pub(super) fn install(&mut self, shard: &mut Shard, now: Now) -> Result<(), End> {
        if !self.may_install(shard) {
            return Ok(());
        }
        // It is older than a division that this node has seen the result of. The next one is newer.
        if shard.machine.divisions.has_gap(self.snapshot_range()) {
            return Err(End::Failed);
        }
        let (slot, head) = (self.slot, self.head().clone());
        shard.wake(slot);
        let group = &mut shard.groups[slot];
        let skips_entries =
            group.applied().1 < group.node.status().last || shard.dividing.is_parked(slot);
        // The entries of an ancestor may hold text of a group that begins here.
        let has_skipped_entries = skips_entries || !shard.machine.divisions.exists(self.group);
        let is_in_log = self.heals.is_none() || group.node.status().committed < head.last.1;
        if is_in_log {
            group.node.restore(head.clone()).then_some(()).ok_or(End::Needless)?;
            shard.files.add_snapshot(self.file, self.group, head.last.1);
        } else if group.node.status().applied < head.last.1 {
            group.node.applied(head.last.1);
            group.node.compact(head.last.1);
        }
        if self.heals.is_some() {
            group.skip_committed(head.last.1);
            shard.machine.merges.remove(&self.group);
        }
        group.replica = Replica::Replacing;
        group.needs_healing = false;
        // So that checkpoints are written in a format that has them.
        group.has_later_commands |= self.download.has_later_commands;
        group.numbers_lives = self.download.numbers_lives;
        let has_lost_records = self.hold.as_ref().is_some_and(Hold::has_losses);
        if has_lost_records {
            shard.machine.supersede(self.range);
        }
        self.chunk.iter().for_each(|chunk| chunk.adopt(&mut shard.files));
        shard.drop_exports(slot, now);
        shard.tails.end_watches(self.group);
        shard.give_up_waiting(slot, true);
        shard.take_lineage(slot, self.download.lineage.clone(), skips_entries, now);
        shard.wake(slot);
        let machine = &mut shard.machine;
        machine.erase_pending(self.group);
        let has_state =
            0 < machine.by_group.len(self.group) || machine.deletions.has_group(self.group);
        let is_needless = !has_state && !has_lost_records;
        self.hold.take_if(|_| is_needless).into_iter().for_each(|hold| shard.machine.release(hold));
        shard.machine.residency.holds.replaced = Some(self.group);
        self.replacement =
            Replacement::new(is_in_log, Doubts { has_skipped_entries, has_lost_records });
        self.stage = Stage::Replace;
        shard.files.locks.exchange(&mut self.lock, Lock::Replacing);
        self.begin_replacing(shard);
        Ok(())
    }
}
