//! Routes requests between a connection and the shard that answers: on this core, on another core,
//! or on another node.
//!
//! Connections use the [`gateway`]. A `hub` holds what the connections of one core share. `mesh`
//! sends messages to other cores, [`peers`] and [`forward`] to other nodes, each over a bounded
//! [`queue`]. `served` answers requests that other nodes forward, within their `reply_quota`.
//! `followed`, `leaders` and `leader_lookup` find the leader of a group. `gather` sends a request
//! to all shards and nodes, and `lists` does so for lists. `attempts` forwards commands that must
//! not take effect twice, and `append_outcome` recovers the lost answer of an append. `reports`
//! collects the nodes' status reports, and `moves` hands a client's connection to another core. The
//! steps of one read share a [`confirmation`], and `delegation` has a replica take them.

pub(crate) mod append_outcome;
pub(crate) mod attempts;
pub mod confirmation;
pub mod delegation;
pub(crate) mod followed;
pub mod forward;
pub mod gateway;
pub(crate) mod gather;
pub(crate) mod hub;
pub(crate) mod leader_lookup;
pub(crate) mod leaders;
pub(crate) mod lists;
pub(crate) mod mesh;
pub(crate) mod moves;
pub mod peers;
pub(crate) mod pending;
pub mod queue;
pub(crate) mod reply_quota;
pub(crate) mod reports;
pub(crate) mod served;
