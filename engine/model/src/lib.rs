//! The types, limits and settings that all other crates share. This crate depends on no other crate
//! of the project. It does no IO, reads no clock and draws no random number.
//!
//! In reading order: [`ids`] has identifiers and times, [`limits`] all bounds, and [`error`] the
//! codes of refused requests. [`command`] is what Raft replicates ([`creation`], [`history`] for
//! imports, [`run`], [`fork`], [`stream`], [`life`], [`ending`], [`expiry`], [`redaction`] and
//! [`archived`]), [`request`] what clients ask of shards, [`api`] the replies, [`call`] which reply
//! belongs to which request, and [`exchange`] the messages between connections and shards.
//! [`fence`] limits the sessions that a client reaches, [`context`] has the types of the two older
//! APIs, [`canonical`] the canonical JSON behind fingerprints, and [`json`] checks and merges
//! metadata. [`cluster`] computes which nodes hold a group, [`doubling`] how groups split,
//! [`config`] turns environment variables into validated settings, [`metric`] lists every metric,
//! and [`claims`] describes the claims in tokens. [`health`] lists what can be wrong with a
//! cluster, and [`audit`] the classes of audit lines. [`packed`] is the stored form of events.
//! [`aligned`] is the buffer that shards fill and the runtime writes.
#![forbid(unsafe_code)]

pub mod aligned;
pub mod api;
pub mod audit;
pub mod canonical;
pub mod claims;
pub mod cluster;
pub mod command;
pub mod config;
pub mod context;
pub mod creation;
pub mod doubling;
pub mod error;
pub mod exchange;
pub mod fence;
pub mod health;
pub mod ids;
pub mod intent;
pub mod json;
pub mod limits;
pub mod metric;
pub mod packed;
pub mod request;
mod session;

#[cfg(test)]
mod tests;

pub use request::call;
pub use session::{
    archived, ending, expiry, fork, history, life, reconcile, redaction, run, stream,
};
