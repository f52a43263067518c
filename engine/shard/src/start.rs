//! Recovers a shard from its files, for a server or for a program that only reads.

pub mod offline;
pub mod opening;
pub(crate) mod records;
pub mod recovery;
mod segment_window;
