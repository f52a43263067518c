//! The Raft groups of a shard: their entries, members and leaders, and how they split.

pub(crate) mod active_groups;
mod apply;
mod commit;
pub(crate) mod group;
mod kept_entries;
mod leadership;
mod members;
pub(crate) mod moves;
pub(crate) mod replica;
pub(crate) mod splitting;
