//! One shard: the state machine for everything that one core owns.
//!
//! A driver passes inputs ([`effect::Input`]) to the shard and carries out its effects ([`effect::Effect`]):
//!
//! ```text
//! gather   wait for an input or the next tick, then take what has arrived
//! step     shard.step(input, now) for each input: changes state, has no effects
//! settle   shard.settle(now, &mut effects) once: drains every group, seals one log batch for all of
//!          them, resolves replies, advances tails
//! perform  effects become calls on Disk and Clients
//! ```
//!
//! All proposals of a turn share one write and one sync. While that batch is in flight, the next one grows. Nothing
//! here does IO, reads a clock, draws a random number or starts a thread.
//!
//! In reading order: [`effect`] has the inputs and effects, [`shard`] the turn, `group` one Raft group, `machine` and
//! [`session`] what commands do. [`wal`] is the write-ahead log, `tails` and `pages` serve readers, `flush` moves
//! events and state from memory and log into [`chunk`] and [`checkpoint`] files. [`opening`] recovers a shard at the
//! start, and [`offline`] does so for programs that only read.
#![forbid(unsafe_code)]

mod activity;
pub mod aligned;
mod append_outcome;
mod batch;
mod capture;
pub mod checkpoint;
pub mod chunk;
mod chunk_writer;
pub mod cluster;
mod codec;
mod context;
mod deletions;
mod divisions;
pub mod effect;
mod ending;
mod expiry;
pub mod extras;
mod flush;
mod forks;
mod frames;
mod group;
mod history;
mod keepers;
mod key_index;
mod leftovers;
mod lines;
mod list_keys;
mod machine;
pub mod membership;
pub mod offline;
pub mod opening;
pub mod operator_targets;
mod pages;
pub mod peer;
mod pulse_pace;
mod reads;
pub mod recovery;
pub mod route;
mod runs;
#[cfg(feature = "sabotage")]
mod sabotage;
pub mod session;
mod session_budget;
mod sessions;
pub mod shard;
mod sharers;
mod slab;
mod slot_set;
mod stall_detector;
mod stream;
mod streams;
mod tails;
mod timetable;
pub mod timing;
mod unarchived;
mod unerased;
pub mod wal;
mod watches;

pub use context::ContextReplay;
pub use divisions::Lineage;
pub use raft::NodeId;
#[cfg(feature = "sabotage")]
pub use sabotage::Sabotage;
pub use shard::neighbours;

#[cfg(test)]
mod tests;
