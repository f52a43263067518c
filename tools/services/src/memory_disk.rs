//! A place in memory for the data directories of tests. On a disk each server zeroes hundreds of
//! megabytes for its log when it starts, and the tests start hundreds of servers. They would wait
//! for that half of their time.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rustix::fs::{Mode, OFlags, open, statvfs};

const PLACE: &str = "/dev/shm";
/// What the servers that run at the same time may need.
const BYTES_MIN: u64 = 8 << 30;

/// That place, or `disk` if memory is short, if the kernel has no direct IO there, or if
/// `TEST_ON_DISK` is set.
pub fn in_memory_or(disk: impl Into<PathBuf>) -> PathBuf {
    static IS_USABLE: LazyLock<bool> = LazyLock::new(|| {
        let flags = OFlags::TMPFILE | OFlags::WRONLY | OFlags::DIRECT;
        std::env::var_os("TEST_ON_DISK").is_none()
            && statvfs(PLACE).is_ok_and(|it| BYTES_MIN <= it.f_bavail * it.f_frsize)
            && open(PLACE, flags, Mode::WUSR).is_ok()
    });
    if *IS_USABLE { Path::new(PLACE).to_owned() } else { disk.into() }
}
