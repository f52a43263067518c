//! The work of a shard on its disk: log, flushes, eviction and erasure.

pub(crate) mod archive_erasure;
mod completions;
pub(crate) mod erasure;
pub(crate) mod eviction;
pub(crate) mod log_reads;
pub(crate) mod log_writes;
pub(crate) mod recycling;
pub(crate) mod text_erasure;
