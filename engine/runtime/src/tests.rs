//! Tests with real files, io_urings, sockets and executors.

use services::TempDir;

use crate::rt;

mod enter;
mod log;
mod pinning;
mod reactor;
mod run_queue;
mod sockets;
mod stalls;
mod time_slice;
mod waking;

/// Runs `main` on an executor. The deadline needs a thread of its own, because the executor's
/// timers are under test.
fn run<F, T>(main: impl FnOnce() -> F + Send + 'static) -> Result<T, String>
where
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    services::watch_test();
    rt::run(None, main)
}
