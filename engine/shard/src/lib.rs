//! One shard: the state machine for everything that one core owns.
//!
//! A driver passes inputs ([`effect::Input`]) to the shard and carries out its effects
//! ([`effect::Effect`]):
//!
//! ```text
//! gather   wait for an input or the next tick, then take what has arrived
//! step     shard.step(input, now) for each input: changes state, has no effects
//! settle   shard.settle(now, &mut effects) once: drains every group, seals one log batch
//!          for all of them, resolves replies, advances tails
//! perform  effects become calls on Disk and Clients
//! ```
//!
//! All proposals of a turn share one write and one sync. While that batch is in flight, the next
//! one grows. Nothing here does IO, reads a clock, draws a random number or starts a thread.
//!
//! The modules, lowest first. Each imports only those before it.
//!
//! | module | holds |
//! | --- | --- |
//! | `base` | tables and encodings that know nothing of sessions |
//! | [`cluster`] | what a shard knows of other nodes, and the messages between them |
//! | [`effect`] | the inputs and effects |
//! | [`wal`] | the write-ahead log |
//! | `tables` | sorted files of keys and values, and the cache of their pages |
//! | `state` | the replicated state: sessions, and what each command does to them |
//! | `files` | the owner of all files beside the log; chunks, checkpoints and the flush |
//! | `readers` | tails, pages and watches |
//! | [`shard`] | the turn: groups, clients, disk, peers and background jobs |
//! | `start` | recovery from the files |
#![forbid(unsafe_code)]

mod base;
pub mod cluster;
pub mod effect;
mod files;
mod readers;
pub mod shard;
mod start;
mod state;
mod tables;
pub mod wal;

pub use base::codec::Take;
#[cfg(feature = "sabotage")]
pub use base::sabotage::Sabotage;
pub use cluster::admission::DeclineReason;
pub use cluster::{membership, operator_targets, peer, route, timing};
pub use files::{checkpoint, chunk};
pub use raft::NodeId;
pub use readers::lists::summary::{ListProbe, ListSummary};
pub use shard::conditions::Condition;
pub use shard::groups::moves::{LeadershipMove, MoveReason};
pub use shard::peers::neighbours;
pub use start::{offline, opening, recovery};
pub use state::context::ContextReplay;
pub use state::splits::Lineage;
pub use state::{extras, record, session};
pub use tables::{Loss, TableDamage};

#[cfg(test)]
mod tests;
