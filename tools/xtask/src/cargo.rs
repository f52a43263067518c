//! Runs cargo, with the same settings for every build of the gate, so that they share their work.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs, thread};

use crate::process;

/// Longer than any build takes on a slow machine with two cores.
const TIME_MAX: Duration = Duration::from_secs(40 * 60);
/// How often a running command is checked.
const POLL: Duration = Duration::from_millis(50);

/// The command for cargo with these arguments.
pub(crate) fn command(root: &Path, words: &[&str]) -> Command {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(program);
    command.args(words).current_dir(root).stdin(Stdio::null());
    // These describe this program's package. Build scripts that watch them would run again.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(&name);
        }
    }
    if !is_built_incrementally(root) {
        command.env("CARGO_INCREMENTAL", "0");
        // Both spare CPU time, and such a build is not debugged. A panic still names its line.
        command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "1");
    }
    command
}

/// The command for `cargo test` of all packages: for a subset, cargo would rebuild dependencies
/// with other features. Clippy replaces the compiler, so the code is analysed only once.
pub(crate) fn test_command(root: &Path, words: &[&str]) -> Command {
    let mut command = command(root, &[&["test", "--workspace"], words].concat());
    command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
    command.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    command
}

/// The command that builds another variant of one of the workspace's programs into `place`. It
/// shares compiled dependencies with the tests, and does not replace the programs that they run.
pub(crate) fn variant_command(root: &Path, program: &str, place: &Path) -> Command {
    // There are no examples. Naming them gives the dependencies the features of a test build.
    let mut command = command(root, &["build", "--workspace", "--examples", "--bin", program]);
    command.env("CARGO_BUILD_BUILD_DIR", target(root)).env("CARGO_TARGET_DIR", place);
    command
}

/// Runs a command of cargo. After the time limit it is killed with all its children.
///
/// # Errors
/// If it fails or exceeds the time limit.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let words: Vec<_> = command.get_args().map(|word| word.to_string_lossy()).collect();
    let words = words.join(" ");
    let mut child = command.spawn().map_err(|error| format!("cargo cannot be run: {error}"))?;
    let began = Instant::now();
    loop {
        match child.try_wait().map_err(|error| error.to_string())? {
            Some(status) if status.success() => return Ok(()),
            Some(status) => return Err(format!("`cargo {words}` ended with {status}")),
            None if TIME_MAX < began.elapsed() => {
                process::kill_tree(&mut child);
                let minutes = TIME_MAX.as_secs() / 60;
                return Err(format!("`cargo {words}` did not end within {minutes} minutes"));
            }
            None => thread::sleep(POLL),
        }
    }
}

/// Runs cargo with additional variables and without a time limit.
///
/// # Errors
/// If it fails.
pub(crate) fn cargo_with(
    root: &Path,
    words: &[&str],
    variables: &[(&str, String)],
) -> Result<(), String> {
    let mut command = command(root, words);
    command.envs(variables.iter().map(|(name, value)| (name, value)));
    let status = command.status().map_err(|error| format!("cargo cannot be run: {error}"))?;
    if status.success() {
        return Ok(());
    }
    Err(format!("`cargo {}` ended with {status}", words.join(" ")))
}

/// Cargo's target directory.
pub(crate) fn target(root: &Path) -> PathBuf {
    root.join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}

/// Whether this is a developer's working copy. A machine that builds a clone only once does not
/// benefit from incremental compilation, and is faster without it.
fn is_built_incrementally(root: &Path) -> bool {
    let entries = fs::read_dir(target(root).join("debug/incremental"));
    let names = entries.into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| name.to_string_lossy().starts_with("starcite_net-"))
}
