//! The checks at the end of a run, after the faults and the clients have stopped.

pub(super) mod ailment;
pub(super) mod cut;
pub(super) mod erasure;
pub(super) mod full_disk;
pub(super) mod list;
mod probes;
pub(super) mod restore;
pub(super) mod rollback;
