//! Measures how much of the data directory is shared with backups.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use std::{io, thread};

use node::storage::backup;

const POLL: Duration = Duration::from_secs(5);

/// Returns the shared bytes. A thread updates them until the last handle is dropped.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn start(data_dir: &Path) -> io::Result<Arc<AtomicU64>> {
    let shared_bytes = Arc::new(AtomicU64::new(0));
    let handle = Arc::downgrade(&shared_bytes);
    let data_dir = data_dir.to_owned();

    let measure = move || {
        while let Some(shared_bytes) = handle.upgrade() {
            shared_bytes.store(backup::shared_bytes(&data_dir), Ordering::Relaxed);
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("backup-watch".to_owned()).spawn(measure)?;
    Ok(shared_bytes)
}
