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
    /// Resident memory of the process in bytes; 0 if unknown.
    pub memory_bytes: u64,
}

impl Resources {
    /// Reads counters that the kernel has in memory, so it waits for no device.
    pub fn look(data_dir: &Path) -> Resources {
        let disk = statvfs(data_dir);
        let [free, used, all] = disk.map_or([0; 3], |disk| {
            let used = disk.f_blocks.saturating_sub(disk.f_bfree);
            [disk.f_bavail, used, disk.f_blocks].map(|blocks| blocks.saturating_mul(disk.f_frsize))
        });
        let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
        Resources {
            disk_free_bytes: free,
            disk_used_bytes: used,
            disk_bytes: all,
            memory_bytes: resident(&status),
        }
    }
}

/// The resident set of a `/proc/PID/status`, in bytes.
pub(crate) fn resident(status: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kilobytes = line.and_then(|line| line.trim().strip_suffix(" kB")?.parse::<u64>().ok());
    kilobytes.unwrap_or(0).saturating_mul(1024)
}
