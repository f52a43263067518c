//! The Raft groups of a shard: their entries, members and leaders, and how they divide and leave.

pub(crate) mod active_groups;
mod apply;
pub(crate) mod cleanup;
mod commit;
pub(crate) mod dividing;
pub(crate) mod group;
mod leadership;
mod members;
