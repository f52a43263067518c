//! The runtime below a node: threads, tasks, sockets and durable writes. It knows nothing of
//! sessions, Raft or other nodes.
//!
//! In reading order: [`io_path`] decides whether the process uses io_uring; no other crate depends
//! on that choice. `locked_memory` reserves what its rings need. [`pinning`] chooses the CPUs, and
//! a short [`time_slice`] gets them sooner.
//! [`rt`] is the interface for tasks, `run_queue` runs the tasks of a core, and `timers` and the
//! [`reactor`] wake them. `sockets` register with the reactor. A [`channel`] connects two cores.
//! [`log_writer`] waits for the batches that [`log_io`] writes through a `ring` or a `log_thread`.
//! [`direct`] writes other files, as fast as [`write_priority`] allows. A core reads them from
//! the [`page_cache`]. The [`watchdog`] ends a process whose core hangs, and [`fatal`] one whose
//! disk fails. [`allocator`] provides the memory. `stalls` names a task that holds its core for too
//! long.

pub mod allocator;
pub mod channel;
pub mod direct;
mod enter;
pub mod fatal;
pub mod io_path;
mod locked_memory;
pub mod log_io;
mod log_thread;
pub mod log_writer;
pub mod page_cache;
pub mod pinning;
pub mod reactor;
mod ring;
pub mod rt;
mod run_queue;
mod sockets;
mod stalls;
pub mod time_slice;
mod timers;
pub mod watchdog;
pub mod write_priority;

pub use log_io::{LogError, LogIo, SyncStrategy};
pub use log_writer::LogWriter;

#[cfg(test)]
mod tests;
