//! What tests share with the gate and with each other.

use std::env;
use std::fs::{self, File};
use std::path::{Path, PathBuf};

/// Keeps plain `cargo test` from needing more than Rust.
///
/// # Panics
/// In a test program that was not asked to run ignored tests.
pub(crate) fn needs(what: &str) {
    let binary = env::current_exe().expect("a process knows its binary");
    let is_test = profile_directory(&binary).is_some();
    let runs_ignored = env::args().any(|word| word == "--ignored" || word == "--include-ignored");
    assert!(!is_test || runs_ignored, "mark this test with #[ignore = \"needs {what}\"]");
}

/// The server of the last release.
///
/// # Panics
/// If `DRILL_OLD_BINARY` is not set.
pub fn released_binary() -> PathBuf {
    let binary = env::var_os("DRILL_OLD_BINARY");
    binary.expect("`cargo xtask full` builds the last release, and sets DRILL_OLD_BINARY").into()
}

/// Takes a lock between tests, also those of other processes, until the file is closed.
///
/// # Panics
/// If the build directory cannot be written.
pub fn lock(name: &str) -> File {
    let lock = File::create(directory().join(format!("{name}.lock")))
        .expect("the build directory can be written");
    lock.lock().expect("a file can be locked");
    lock
}

/// The directory for locks and installed packages, in cargo's build directory, or beside a program
/// that is no test.
pub(crate) fn directory() -> PathBuf {
    let binary = env::current_exe().expect("a process knows its binary");
    let build = profile_directory(&binary).and_then(Path::parent);
    let directory =
        build.map_or_else(|| binary.with_file_name("services"), |it| it.join("services"));
    fs::create_dir_all(&directory).expect("the build directory can be written");
    directory
}

/// Cargo's `PROFILE`, if the binary is a test's. Those are in `PROFILE/build/CRATE/HASH/out`.
pub fn profile_directory(binary: &Path) -> Option<&Path> {
    let build = binary.ancestors().nth(4)?;
    build
        .parent()
        .filter(|_| build.ends_with("build") && binary.with_file_name("").ends_with("out"))
}
