//! The work of a shard on its disk: log, flushes, eviction, erasure and the scrub.

pub(crate) mod archive_erasure;
mod completions;
pub(crate) mod erasure;
pub(crate) mod eviction;
pub(crate) mod healing;
pub(crate) mod log_reads;
pub(crate) mod log_writes;
pub(crate) mod recycling;
mod reserve;
pub(crate) mod scrub;
pub(crate) mod space;
pub(crate) mod table_merges;
pub(crate) mod text_erasure;
pub(crate) mod unloading;
