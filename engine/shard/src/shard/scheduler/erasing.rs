//! Lends their parts to the jobs that complete deletions and redactions.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::Job;
use crate::shard::jobs::cleanup::Cleanup;
use crate::shard::jobs::early_changes::EarlyChanges;
use crate::shard::jobs::erasure::Erasure;
use crate::shard::jobs::keeper_copies::KeeperCopies;
use crate::shard::jobs::receipts::Receipts;

impl Shard {
    old_job!(keeper_copies, KeeperCopies);

    old_job!(cleanup, Cleanup);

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
