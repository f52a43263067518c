//! Chooses the place of a temporary directory, and gives it to the user of the servers.

use std::path::{Path, PathBuf};
use std::thread;

use services::TempDir;

use crate::harness::confined;

/// A directory that is deleted with its handle.
#[derive(Debug)]
pub(crate) struct Directory(TempDir);

impl Directory {
    /// Creates an empty directory on the disk of the build.
    pub(crate) fn new() -> Directory {
        Directory::below(&disk())
    }

    /// Creates one for a server: in memory, unless the test is about its files or about a crash.
    pub(crate) fn for_server() -> Directory {
        const ON_DISK: [&str; 5] = [
            "storage::backup::",
            "storage::disk::",
            "storage::drill::",
            "storage::release::the_chunks",
            "program::commands::",
        ];
        let test = thread::current();
        if test.name().is_some_and(|name| ON_DISK.iter().any(|it| name.starts_with(it))) {
            return Directory::new();
        }
        Directory::below(&services::in_memory_or(disk()))
    }

    pub(crate) fn below(place: &Path) -> Directory {
        let directory = TempDir::below(place);
        confined::hand_over(directory.path());
        Directory(directory)
    }

    pub(crate) fn path(&self) -> &Path {
        self.0.path()
    }
}

/// A place on a disk that the user of the servers can reach.
fn disk() -> PathBuf {
    if confined::changes_user() { std::env::temp_dir() } else { env!("CARGO_TARGET_TMPDIR").into() }
}
