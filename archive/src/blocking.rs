//! Bounds the threads that run blocking calls for one of the archive's threads.
//!
//! A call on a dead mount never returns, and keeps its thread after its caller has given up. A
//! directory's calls therefore get only a part of the pool.

use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use model::limits::{ARCHIVE_COMPARES_AT_ONCE, ARCHIVE_READS_AT_ONCE, ARCHIVE_WRITES_AT_ONCE};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

pub(crate) const FILE_CALLS_MAX: usize =
    ARCHIVE_WRITES_AT_ONCE + ARCHIVE_READS_AT_ONCE + ARCHIVE_COMPARES_AT_ONCE;
/// The other threads compress, resolve names, read credentials and write to the data directory.
pub(crate) const THREADS_MAX: usize = FILE_CALLS_MAX + 4;

thread_local! {
    /// Each runtime has one thread and its own pool, while all of them share the store.
    static FILE_CALLS: Arc<Semaphore> = Arc::new(Semaphore::new(FILE_CALLS_MAX));
}

/// Runs a call of the archive's file system. It waits for a thread here and not in the pool's
/// queue, where a cancelled call would stay.
pub(crate) async fn call_file_system<T: Send + 'static>(
    wait_max: Duration,
    work: impl FnOnce() -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let Ok(permit) = timeout(wait_max, FILE_CALLS.with(Arc::clone).acquire_owned()).await else {
        let why = format!(
            "the file system hangs, with {FILE_CALLS_MAX} calls in progress; check its mount"
        );
        return Err(io::Error::new(ErrorKind::TimedOut, why));
    };
    let done = spawn_blocking(move || {
        let _permit = permit;
        work()
    });
    done.await.unwrap_or_else(|error| Err(io::Error::other(error)))
}
