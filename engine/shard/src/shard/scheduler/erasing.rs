//! Lends their parts to the jobs that complete deletions and redactions.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::Job;
use crate::shard::jobs::cleanup::{self, Cleanup};
use crate::shard::jobs::early_changes::EarlyChanges;
use crate::shard::jobs::erasure::Erasure;
use crate::shard::jobs::keeper_copies::KeeperCopies;
use crate::shard::jobs::receipts::Receipts;

impl Shard {
    old_job!(keeper_copies, KeeperCopies);

    pub(super) fn cleanup<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Cleanup, &mut cleanup::Parts) -> T,
    ) -> T {
        let mut parts = cleanup::Parts {
            options: &self.options,
            groups: &mut self.groups,
            former: &self.active_groups.former,
            log_writes: &self.log_writes,
            machine: &mut self.machine,
            pages: &mut self.pages,
            tails: &mut self.tails,
            locks: &mut self.files.locks,
            notices: &mut self.turn.notices,
            has_parked_entries: self.dividing.has_parked(),
            are_targets_complete: self.targets.complete,
        };
        call(&mut self.jobs.cleanup.job, &mut parts)
    }

    pub(super) fn tick_cleanup(&mut self, now: Now) {
        self.jobs.cleanup.due_at = 0;
        for slot in self.cleanup(now, |job, parts| job.tick(parts, now)) {
            self.drop_exports(slot, now);
            let lineage = self.cleanup(now, |job, parts| job.begin_drop(parts, slot));
            self.take_lineage(slot, lineage, true, now);
            self.wake(slot);
            self.facts.groups_dropped += 1;
            self.turn.more_work = true;
        }
    }

    old_job!(early_changes, EarlyChanges);

    old_job!(erasure, Erasure);

    old_job!(receipts, Receipts);

    /// What keeps this shard from completing deletions until an operator acts.
    pub fn erasure_obstacle(&self) -> Option<String> {
        let erasure = self.jobs.erasure.job.obstacle(self);
        let receipts = || self.jobs.receipts.job.obstacle(self);
        erasure.or_else(receipts).or_else(|| self.jobs.keeper_copies.job.obstacle(self))
    }
}
