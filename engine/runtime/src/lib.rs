//! The runtime below a node: threads, tasks, sockets and io_uring. It knows nothing of sessions, Raft or other nodes.
//!
//! In reading order: [`rt`] is the interface for tasks, `run_queue` runs the tasks of a core, and `timers` and the
//! [`reactor`] wake them. `sockets` register with the reactor, and a `socket_batch` serves many at
//! once. A [`channel`] connects two cores. [`log_writer`]
//! writes a log through its [`ring`]. [`direct`] writes other files with direct IO, as fast as [`write_priority`]
//! allows. The [`watchdog`] ends a process whose core hangs, and [`fatal`] one whose disk fails.

pub mod channel;
pub mod direct;
mod enter;
pub mod fatal;
pub mod log_writer;
pub mod reactor;
pub mod ring;
pub mod rt;
mod run_queue;
mod socket_batch;
mod sockets;
mod timers;
pub mod watchdog;
pub mod write_priority;

pub use log_writer::LogWriter;
pub use ring::{LogError, Ring, SyncStrategy};

#[cfg(test)]
mod tests;
