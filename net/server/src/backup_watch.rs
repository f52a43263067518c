//! Measures the space that backups hold on the data directory's disk.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{io, thread};

use net::BackupBytes;
use node::storage::backup;

const POLL: Duration = Duration::from_secs(5);

/// Returns the measurement. A thread updates it until the last handle is dropped.
///
/// # Errors
/// If the thread cannot be started.
pub(crate) fn start(data_dir: &Path) -> io::Result<Arc<BackupBytes>> {
    let bytes = Arc::new(BackupBytes::default());
    let handle = Arc::downgrade(&bytes);
    let data_dir = data_dir.to_owned();

    let measure = move || {
        while let Some(bytes) = handle.upgrade() {
            bytes.shared.store(backup::shared_bytes(&data_dir), Ordering::Relaxed);
            bytes.exclusive.store(backup::exclusive_bytes(&data_dir), Ordering::Relaxed);
            thread::sleep(POLL);
        }
    };
    thread::Builder::new().name("backup-watch".to_owned()).spawn(measure)?;
    Ok(bytes)
}
