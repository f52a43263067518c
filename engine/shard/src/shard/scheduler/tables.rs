//! Lends their parts to the jobs that move sessions between memory and tables.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::flushing::Flushing;
use crate::shard::jobs::indexing::Indexing;
use crate::shard::jobs::table_merges::TableMerges;
use crate::shard::jobs::unloading::Unloading;

impl Shard {
    old_job!(indexing, Indexing);

    old_job!(table_merges, TableMerges);

    old_job!(flushing, Flushing);

    old_job!(unloading, Unloading);
}
