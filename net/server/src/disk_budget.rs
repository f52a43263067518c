//! Measures by how much the data directory exceeds its size limit.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;
use std::{fs, io, thread};

use model::metric::Metric;
use node::Resources;
use node::storage::{data_dir, layout};
use tokio::sync::watch;

/// The time between two measurements.
const POLL: Duration = Duration::from_secs(1);
/// The default limit: the percentage of the file system that the directory may fill.
const SHARE_PERCENT: u64 = 80;
/// Additional space to free, as a fraction of the limit, so that the limit is not exceeded again at
/// once.
const RESERVE: u64 = 16;

/// Measures the data directory periodically, on a thread that ends with the last handle.
#[derive(Debug, Clone)]
pub(crate) struct DiskBudget(watch::Receiver<Measured>);

/// The result of the last measurement.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Measured {
    /// The number of bytes to free.
    pub(crate) excess: u64,
    /// The bytes above the limit, and those of the whole directory.
    pub(crate) over: u64,
    pub(crate) bytes: u64,
}

impl DiskBudget {
    /// Starts to measure. `max` is the configured limit, if there is one.
    ///
    /// # Errors
    /// If a thread cannot be started.
    pub(crate) fn start(dir: &Path, max: Option<u64>) -> io::Result<DiskBudget> {
        let (sender, measured) = watch::channel(Measured::default());
        let dir = dir.to_owned();
        let work = move || measure(&sender, &dir, max);
        thread::Builder::new().name("disk-budget".to_owned()).spawn(work)?;
        Ok(DiskBudget(measured))
    }

    pub(crate) fn measured(&self) -> Measured {
        *self.0.borrow()
    }

    /// Waits for the next measurement.
    pub(crate) async fn next(&self) -> Measured {
        let mut measured = self.0.clone();
        measured.mark_unchanged();
        measured.changed().await.expect("the thread lives as long as a handle");
        self.measured()
    }
}

fn measure(sender: &watch::Sender<Measured>, dir: &Path, max: Option<u64>) {
    while !sender.is_closed() {
        let of_disk = Resources::look(dir).disk_bytes / 100 * SHARE_PERCENT;
        let max = max.or(Some(of_disk).filter(|bytes| *bytes != 0)).unwrap_or(u64::MAX);
        let bytes = bytes_in(dir);
        let over = bytes.saturating_sub(max);
        // Exact up to 2^53.
        metrics::gauge!(Metric::DiskExcessBytes.name()).set(over as f64);
        let excess = if over == 0 { 0 } else { over + max / RESERVE };
        sender.send_replace(Measured { excess, over, bytes });
        thread::sleep(POLL);
    }
}

/// The size of all files in a directory. Files deleted in the meantime do not count. Nor do the
/// shards' reserves and backups, which no eviction could free.
fn bytes_in(dir: &Path) -> u64 {
    const BLOCK: u64 = 512;
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let is_counted = |entry: &fs::DirEntry| {
        let name = entry.file_name();
        name != layout::RESERVE && name != data_dir::BACKUPS
    };
    let bytes = entries.flatten().filter(is_counted).map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => bytes_in(&entry.path()),
        Ok(metadata) => metadata.blocks() * BLOCK,
        Err(_) => 0,
    });
    bytes.sum()
}
