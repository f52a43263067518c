//! The exchange of a shard with other nodes: pulses, snapshots and repairs.

pub(crate) mod event_server;
pub mod neighbours;
pub(crate) mod partitions;
pub(crate) mod repairs;
pub(crate) mod snapshot_export;
pub(crate) mod snapshot_import;
