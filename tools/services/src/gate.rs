//! What a test tells the gate, which runs each test in a process of its own.
//!
//! The gate names a file in `TEST_NOTES`, and a test appends lines to it: `needs WHAT`, `waits` or
//! `runs`. Under plain `cargo test` there is no such file, and every test runs.

use std::env;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;

/// Declares that the test needs more than Rust, so it belongs to `cargo xtask full`. In a smaller
/// tier the test ends here, and the gate counts it as skipped.
///
/// # Panics
/// In a smaller tier. Unwinding stops the servers that the test has started.
pub fn needs(what: &str) {
    if env::var_os("TEST_TIER").is_some_and(|tier| tier != "full") {
        note(&format!("needs {what}"));
        panic!("the test needs {what}");
    }
}

/// Reports that the test, or a part of it, cannot run on this machine. The gate counts a test that
/// prints such a line as skipped. The line bypasses the capture of `cargo test`.
pub fn skipped(reason: &str) {
    let _ = writeln!(io::stderr(), "skipped: {reason}");
}

/// The server of the last release. Without one the test is reported as skipped.
pub fn released_binary() -> Option<PathBuf> {
    needs("the released server");
    let binary = env::var_os("DRILL_OLD_BINARY").map(PathBuf::from);
    if binary.is_none() {
        skipped("DRILL_OLD_BINARY names no released server");
    }
    binary
}

/// Takes a lock between tests, also those of other processes, until the file is closed. The gate
/// does not count the wait as the test's time, and runs other tests meanwhile.
///
/// # Panics
/// If the build directory cannot be written.
pub fn lock(name: &str) -> File {
    let lock = File::create(directory().join(format!("{name}.lock")))
        .expect("the build directory can be written");
    if lock.try_lock().is_err() {
        note("waits");
        lock.lock().expect("a file can be locked");
        note("runs");
    }
    lock
}

/// The directory for locks and installed packages, in cargo's build directory, or beside a program
/// that is no test.
pub(crate) fn directory() -> PathBuf {
    // A test's binary is in `PROFILE/deps`.
    let binary = env::current_exe().expect("a process knows its binary");
    let deps = binary.parent().filter(|parent| parent.ends_with("deps"));
    let build = deps.and_then(|deps| deps.ancestors().nth(2));
    let directory =
        build.map_or_else(|| binary.with_file_name("services"), |it| it.join("services"));
    fs::create_dir_all(&directory).expect("the build directory can be written");
    directory
}

fn note(line: &str) {
    let Some(path) = env::var_os("TEST_NOTES") else { return };
    let file = File::options().append(true).create(true).open(path);
    file.and_then(|mut file| file.write_all(format!("{line}\n").as_bytes()))
        .expect("the gate's notes can be written");
}
