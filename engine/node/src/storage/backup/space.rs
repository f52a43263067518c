//! The disk space that backups take.

use std::collections::HashSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use crate::status::resources::Resources;
use crate::storage::data_dir::BACKUPS;
use crate::storage::layout;

/// A backup leaves this percentage of its file system free, up to `SPARE_BYTES_MAX`. The node or
/// the operating system may need it.
const SPARE_PERCENT: u64 = 5;
const SPARE_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// The unit of `st_blocks`.
const STAT_BLOCK_BYTES: u64 = 512;

/// Why a copy does not fit its file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortage {
    /// A lower bound for the size of the copy.
    pub needed_bytes: u64,
    /// The free space when the copy began.
    pub free_bytes: u64,
    /// The part of it that must stay free.
    pub spare_bytes: u64,
}

/// The file system that receives a copy.
#[derive(Debug)]
pub(super) struct Space<'a> {
    directory: &'a Path,
    free_bytes_at_start: u64,
}

impl Space<'_> {
    pub(super) fn of(directory: &Path) -> Space<'_> {
        Space { directory, free_bytes_at_start: Resources::look(directory).disk_free_bytes }
    }

    /// Refuses at once a copy whose sealed files alone cannot fit.
    pub(super) fn check_sealed_files(&self, data_dir: &Path) -> Result<(), Shortage> {
        let device = fs::metadata(self.directory).map(|metadata| metadata.dev()).ok();
        let unlinkable = sealed_files(data_dir).filter(|file| Some(file.dev()) != device);
        self.check(unlinkable.map(|file| file.len()).sum())
    }

    /// Must precede each write, since other processes use the file system too.
    pub(super) fn check(&self, bytes: u64) -> Result<(), Shortage> {
        let Resources { disk_free_bytes, disk_bytes, .. } = Resources::look(self.directory);
        let spare_bytes = (disk_bytes / 100 * SPARE_PERCENT).min(SPARE_BYTES_MAX);
        let is_size_unknown = disk_bytes == 0;
        if is_size_unknown || bytes + spare_bytes <= disk_free_bytes {
            return Ok(());
        }

        let written_bytes = self.free_bytes_at_start.saturating_sub(disk_free_bytes);
        Err(Shortage {
            needed_bytes: written_bytes + bytes,
            free_bytes: written_bytes + disk_free_bytes,
            spare_bytes,
        })
    }
}

/// Bytes of a data directory's files that backups have linked. They take space a second time once
/// the node replaces these files. Reads the metadata of each file, so it must not run on a core.
pub fn shared_bytes(data_dir: &Path) -> u64 {
    let shared = sealed_files(data_dir).filter(|file| 1 < file.nlink());
    shared.map(|file| file.blocks() * STAT_BLOCK_BYTES).sum()
}

/// Bytes that removing the `backups` of a data directory would free. Reads the metadata of each
/// file, so it must not run on a core.
pub fn exclusive_bytes(data_dir: &Path) -> u64 {
    let device = fs::metadata(data_dir).map(|metadata| metadata.dev()).ok();
    // A file with several links takes its space once.
    let mut seen: HashSet<u64> = sealed_files(data_dir).map(|file| file.ino()).collect();
    let mut directories = vec![data_dir.join(BACKUPS)];
    let mut bytes = 0;

    while let Some(directory) = directories.pop() {
        for entry in fs::read_dir(directory).into_iter().flatten().flatten() {
            let Ok(file) = entry.metadata() else { continue };
            if Some(file.dev()) != device {
                continue;
            }
            if file.is_dir() {
                directories.push(entry.path());
            } else if seen.insert(file.ino()) {
                bytes += file.blocks() * STAT_BLOCK_BYTES;
            }
        }
    }
    bytes
}

/// The files that a backup links. Skips those that the server removes meanwhile.
fn sealed_files(data_dir: &Path) -> impl Iterator<Item = fs::Metadata> {
    let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
    entries(data_dir)
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(layout::SHARD))
        .flat_map(move |shard| entries(&shard.path()))
        .filter(|entry| entry.file_name().to_str().and_then(layout::parse_file).is_some())
        .filter_map(|entry| entry.metadata().ok())
}
