//! Recovers a shard from its files, for a server or for a program that only reads.

mod file_window;
pub mod offline;
pub mod opening;
pub(crate) mod records;
pub mod recovery;
