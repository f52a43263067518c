//! The simulated machines: nodes with their clocks and disks, the network, and the archive's store.

pub(crate) mod archive_store;
pub(crate) mod archiver;
pub(crate) mod clock;
pub(crate) mod disk;
pub(crate) mod files;
pub(crate) mod network;
pub(crate) mod node;
pub(crate) mod rival;
pub(crate) mod tasks;
