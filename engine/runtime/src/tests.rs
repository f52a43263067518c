//! Tests with real files, io_urings, sockets and executors.

use services::TempDir;

mod enter;
mod log;
mod pinning;
mod reactor;
mod run_queue;
mod sockets;
mod stalls;
mod time_slice;
mod waking;
