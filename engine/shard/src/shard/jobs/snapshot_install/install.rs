//! The step of an installation at which the group's Raft node restarts after the snapshot.

use raft::Index;

use super::replacement::Replacement;
use super::{End, Heals, Incoming, Next, Parts, Restarted, Stage};
use crate::files::file_set::locks::Lock;
use crate::files::file_writer::FileState;
use crate::shard::groups::replica::Replica;
use crate::state::ending::Doubts;
use crate::state::residency::holds::Hold;

impl Incoming {
    /// Whether a group must not wait for the installation that heals it: this node leads it, or its
    /// log has a split. Only a stalled group skips that, and loses the child's sessions.
    pub(super) fn must_apply(&self, parts: &mut Parts) -> bool {
        let Some(heals) = self.heals else { return false };
        let group = &mut parts.groups[self.slot];
        // The leader may no longer have the entries with which it would commit the split.
        let mut splits = self.download.lineage.iter().filter(|_| heals == Heals::Running);
        splits.any(|split| group.applied().index < split.index && group.commit_known(*split))
            || group.node.status().role.leads()
    }

    /// When to try again, if the installation must wait. It replaces the group's log. So splits
    /// in that log are applied first, and the groups that they have made are put into a checkpoint.
    fn must_wait(&self, parts: &mut Parts) -> Option<Next> {
        if self.hold.as_ref().is_some_and(|hold| !hold.is_loaded()) {
            return Some(Next::Idle);
        }
        let (group, files) = (&mut parts.groups[self.slot], &mut parts.files);
        let (applied, last) = (group.applied().index, self.head().last.index);
        let mut splits = self.download.lineage.iter().rev().filter(|it| applied < it.index);
        let may_install = if self.heals.is_some() {
            let handed = Index(applied.0 + group.committed().len() as u64);
            (last <= handed || group.node.status().committed < last)
                && files.locks.try_supersede()
                && files.require(parts.splitting.last_begun)
        } else if files.locks.is_held(Lock::Checkpoint) || group.delay.is_some() {
            false
        } else if splits.any(|entry| group.commit_known(*entry)) {
            parts.active_groups.wake(parts.groups, self.slot);
            return Some(Next::again_if(parts.groups[self.slot].node.has_ready()));
        } else {
            files.require(parts.splitting.last_begun)
                && (!self.hold.as_ref().is_some_and(Hold::has_losses)
                    || files.locks.try_supersede())
        };
        (!may_install).then_some(Next::Idle)
    }

    /// Restarts the group's Raft node after the snapshot.
    pub(super) fn install(&mut self, parts: &mut Parts) -> Result<Next, End> {
        // A snapshot that skips a split leaves leftovers, if the group has any session here.
        let holds = self.hold.is_none() && self.range.doublings < self.snapshot_range().doublings;
        if holds {
            self.hold = Some(parts.machine.hold(self.range));
        }
        if let Some(next) = self.must_wait(parts) {
            return Ok(next | Next::again_if(holds));
        }
        // It is older than a split that this node has seen the result of. The next one is newer.
        if parts.machine.splits.has_gap(self.snapshot_range()) {
            return Err(End::Failed("it is older than a split of the group"));
        }
        let is_durable = self.files().all(|file| parts.files.state(file) == FileState::Durable);
        assert!(is_durable, "the files replace the entries of the log");
        let (slot, head) = (self.slot, self.head().clone());
        parts.active_groups.wake(parts.groups, slot);
        let group = &mut parts.groups[slot];
        let skips_entries =
            group.applied().index < group.node.status().last || parts.splitting.is_parked(slot);
        // The entries of an ancestor may hold text of a group that begins here.
        let has_skipped_entries = skips_entries || !parts.machine.splits.exists(self.group);
        let is_in_log = self.heals.is_none() || group.node.status().committed < head.last.index;
        if is_in_log {
            group.node.restore(head.clone()).then_some(()).ok_or(End::Needless)?;
            parts.files.add_snapshot(self.file, self.group, head.last.index);
        } else if group.node.status().applied < head.last.index {
            group.node.applied(head.last.index);
            group.node.compact(head.last.index);
        }
        assert!(group.applied().index <= head.last.index, "a snapshot undoes no applied entry");
        if self.heals.is_some() {
            group.skip_committed(head.last.index);
            parts.machine.merges.remove(&self.group);
        }
        group.replica = Replica::Replacing;
        group.needs_healing = false;
        group.numbers_lives = self.download.numbers_lives;
        let has_lost_records = self.hold.as_ref().is_some_and(Hold::has_losses);
        if has_lost_records {
            assert!(parts.files.locks.is_available(Lock::Supersede), "no job copies the records");
            parts.machine.supersede(self.range);
        }
        self.chunk.iter().for_each(|chunk| chunk.adopt(parts.files));
        let lineage = self.download.lineage.clone();
        parts.restarted = Some(Restarted { slot, lineage, skips_entries });
        self.replacement =
            Replacement::new(is_in_log, Doubts { has_skipped_entries, has_lost_records });
        self.stage = Stage::Replace;
        Ok(Next::Again)
    }
}
