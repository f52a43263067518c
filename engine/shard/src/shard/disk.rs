//! The work of a shard on its disk: the log, completions, and the room for sessions and files.

pub(crate) mod archiver;
mod completions;
pub(crate) mod log_reads;
pub(crate) mod log_writes;
pub(crate) mod recycling;
mod residency;
pub(crate) mod space;
