//! Lends their parts to the jobs that install, compact, check and repair files.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::compaction::Compaction;
use crate::shard::jobs::healing::Healing;
use crate::shard::jobs::imports::Imports;
use crate::shard::jobs::repairs::Repairs;
use crate::shard::jobs::scrub::Scrub;

impl Shard {
    old_job!(imports, Imports);

    old_job!(repairs, Repairs);

    old_job!(scrub, Scrub);

    old_job!(compaction, Compaction);

    old_job!(healing, Healing);
}
