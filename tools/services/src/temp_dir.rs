//! Temporary directories for tests.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::{env, fs, process};

/// A new, empty directory that every user may search. It is deleted with its handle.
///
/// The name has the process's id, by which the gate removes the directories of a killed test.
#[derive(Debug)]
pub struct TempDir(PathBuf);

impl TempDir {
    /// Creates one in the system's temporary directory.
    #[expect(clippy::new_without_default, reason = "it creates a directory")]
    pub fn new() -> TempDir {
        TempDir::below(&env::temp_dir())
    }

    /// Creates one in memory, if [`in_memory_or`](crate::in_memory_or) allows that.
    pub fn in_memory() -> TempDir {
        TempDir::below(&crate::in_memory_or(env::temp_dir()))
    }

    /// # Panics
    /// If `parent` cannot be written.
    pub fn below(parent: &Path) -> TempDir {
        static COUNT: AtomicU32 = AtomicU32::new(0);
        fs::create_dir_all(parent).unwrap_or_else(|error| panic!("{}: {error}", parent.display()));
        loop {
            let count = COUNT.fetch_add(1, Ordering::Relaxed);
            let path = parent.join(format!("starcite-{}-{count}", process::id()));
            match fs::create_dir(&path) {
                Ok(()) => return TempDir(path),
                // An earlier process with this id has left it.
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => panic!("{}: {error}", path.display()),
            }
        }
    }

    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TempDir {
    fn drop(&mut self) {
        // If this fails, the system cleans its temporary directory.
        let _ = fs::remove_dir_all(&self.0);
    }
}
