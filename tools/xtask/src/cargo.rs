//! Runs cargo, with the same settings for every build of the gate, so that they share their work.

use std::env;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Selects every test. Without these flags, cargo builds only the product and its quick tests.
pub(crate) const ALL_TESTS: [&str; 2] = ["--workspace", "--all-targets"];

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

/// Runs a command until it ends.
///
/// # Errors
/// If it fails.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    output(command.stdout(Stdio::inherit())).map(drop)
}

/// Runs a command until it ends, and returns its standard output.
///
/// # Errors
/// If it fails.
pub(crate) fn output(command: &mut Command) -> Result<String, String> {
    let words = [command.get_program()].into_iter().chain(command.get_args());
    let line = words.map(|word| word.to_string_lossy()).collect::<Vec<_>>().join(" ");
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("`{line}` does not start: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(text);
    }
    Err(format!("`{line}` ended with {}\n{text}", output.status).trim_end().to_owned())
}

/// Whether a command starts and succeeds. Its output is dropped.
pub(crate) fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

/// Runs cargo with additional variables.
///
/// # Errors
/// If it fails.
pub(crate) fn cargo_with(
    root: &Path,
    words: &[&str],
    variables: &[(&str, String)],
) -> Result<(), String> {
    run(command(root, words).envs(variables.iter().map(|(name, value)| (name, value))))
}

/// Cargo's target directory.
pub(crate) fn target(root: &Path) -> PathBuf {
    root.join(env::var_os("CARGO_TARGET_DIR").unwrap_or_else(|| "target".into()))
}
