//! Lends their parts to the jobs that install, compact, check and repair files.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::compaction::Compaction;
use crate::shard::jobs::healing::{self, Healing};
use crate::shard::jobs::imports::Imports;
use crate::shard::jobs::repairs::Repairs;
use crate::shard::jobs::scrub::Scrub;

impl Shard {
    old_job!(imports, Imports);

    old_job!(repairs, Repairs);

    old_job!(scrub, Scrub);

    old_job!(compaction, Compaction);

    pub(super) fn healing<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Healing, &mut healing::Parts) -> T,
    ) -> T {
        let mut parts = healing::Parts {
            options: &self.options,
            groups: &mut self.groups,
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            sends: &mut self.turn.sends,
        };
        call(&mut self.jobs.healing.job, &mut parts)
    }
}
