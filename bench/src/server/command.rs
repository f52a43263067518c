//! Runs a command of the server's program, as an operator does.

use std::io::{self, Read};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;
use std::{fs, thread};

use model::config;

use crate::process::kibibytes_of_status;

/// The pause between two looks at the command's memory.
const PAUSE: Duration = Duration::from_millis(10);

/// Runs a command for the node that was started in `dir`, and returns its peak memory in bytes.
///
/// # Errors
/// If it fails, with its standard error.
pub(crate) fn run(program: &Path, dir: &Path, words: &[&str]) -> Result<u64, String> {
    let failed = |error: io::Error| format!("{}: {error}", words.join(" "));
    let mut child = Command::new(program)
        .args(words)
        .env(config::DATA_DIR.name, dir.join("data"))
        .stdout(Stdio::null())
        .stderr(Stdio::piped())
        .spawn()
        .map_err(failed)?;
    let (status, mut peak) = (Path::new("/proc").join(child.id().to_string()).join("status"), 0);
    let mut errors = child.stderr.take().expect("it is a pipe");
    let mut said = String::new();
    thread::scope(|scope| {
        let reader = scope.spawn(|| errors.read_to_string(&mut said));
        while !reader.is_finished() {
            let status = fs::read_to_string(&status).unwrap_or_default();
            peak = kibibytes_of_status(&status, "VmHWM:").unwrap_or(peak);
            thread::sleep(PAUSE);
        }
    });
    if !child.wait().map_err(failed)?.success() {
        return Err(format!("{} has failed: {said}", words.join(" ")));
    }
    Ok(peak * 1024)
}
