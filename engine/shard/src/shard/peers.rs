//! A shard and other nodes: pulses, and the snapshots and events that they request.

mod clocks;
pub(crate) mod event_server;
mod full_members;
pub(crate) mod health;
pub mod neighbours;
pub(crate) mod partitions;
pub(crate) mod snapshot_export;
mod stalled_disk;
