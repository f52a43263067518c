//! Requests of clients, and the commands that a leader proposes on its own.

mod contexts;
mod deadlines;
mod growth;
pub(crate) mod held;
pub(crate) mod id_reuse;
mod imports;
pub(crate) mod keeper_copies;
pub(crate) mod parked;
pub(crate) mod proposals;
mod reconciling;
pub(crate) mod requests;
