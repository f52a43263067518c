//! Temporary directories.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::{fs, thread};

use crate::harness::confined;

/// A directory that is deleted with its handle.
#[derive(Debug)]
pub(crate) struct Directory(PathBuf);

impl Directory {
    /// Creates an empty directory on the disk of the build.
    pub(crate) fn new() -> Directory {
        Directory::below(&disk())
    }

    /// Creates one for a server: in memory, unless the test is about its files or about a crash.
    pub(crate) fn for_server() -> Directory {
        const ON_DISK: [&str; 4] =
            ["storage::backup::", "storage::disk::", "storage::drill::", "program::commands::"];
        let test = thread::current();
        if test.name().is_some_and(|name| ON_DISK.iter().any(|it| name.starts_with(it))) {
            return Directory::new();
        }
        Directory::below(&services::in_memory_or(disk()))
    }

    pub(crate) fn below(place: &Path) -> Directory {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        let count = COUNT.fetch_add(1, Ordering::Relaxed);
        let name = format!("starcite-{}-{count}", std::process::id());
        let path = place.join(name);
        fs::create_dir_all(&path).expect("a directory for a test can be made");
        confined::hand_over(&path);
        Directory(path)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for Directory {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// A place on a disk that the user of the servers can reach.
fn disk() -> PathBuf {
    if confined::changes_user() { std::env::temp_dir() } else { env!("CARGO_TARGET_TMPDIR").into() }
}
