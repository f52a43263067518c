//! Disk space and memory of the process, for operators.

use std::fs;
use std::path::Path;

use rustix::fs::statvfs;

/// Free space on the data directory's file system, and memory in use.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Resources {
    /// Bytes that the server may still write; 0 if unknown.
    pub disk_free_bytes: u64,
    /// Bytes in use on the file system; 0 if unknown.
    pub disk_used_bytes: u64,
    /// Size of the file system in bytes; 0 if unknown.
    pub disk_bytes: u64,
    /// Files that the server may still create; `None` if the file system has no such limit.
    pub disk_free_inodes: Option<u64>,
    /// Resident memory of the process in bytes; 0 if unknown.
    pub memory_bytes: u64,
}

impl Resources {
    /// Reads counters that the kernel has in memory, so it waits for no device.
    pub fn look(data_dir: &Path) -> Resources {
        let disk = statvfs(data_dir);
        let [free, used, all] = disk.as_ref().map_or([0; 3], |disk| {
            let used = disk.f_blocks.saturating_sub(disk.f_bfree);
            [disk.f_bavail, used, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize))
        });
        Resources {
            disk_free_bytes: free,
            disk_used_bytes: used,
            disk_bytes: all,
            disk_free_inodes: disk.ok().filter(|disk| disk.f_files > 0).map(|disk| disk.f_favail),
            memory_bytes: resident_bytes().unwrap_or(0),
        }
    }
}

/// The resident memory of this process.
pub(super) fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kilobytes: u64 = line.trim().strip_suffix(" kB")?.parse().ok()?;
    Some(kilobytes.saturating_mul(1024))
}
