//! Runs cargo with a time limit: a test that hangs fails the gate and is named.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, ErrorKind, Write};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::channel;
use std::time::{Duration, Instant};
use std::{env, thread};

/// Longer than any stage takes on a slow machine with two cores.
const TIME_MAX: Duration = Duration::from_secs(40 * 60);
/// How often a running command is checked.
const POLL: Duration = Duration::from_millis(50);
/// After a command has ended, its output is complete when it pauses for this long.
const SILENCE: Duration = Duration::from_secs(2);

/// Runs cargo with these arguments.
///
/// # Errors
/// If it fails or exceeds the time limit.
pub(crate) fn cargo(root: &Path, words: &[&str]) -> Result<(), String> {
    let status = wait(start(command(root, words))?, words, TIME_MAX)?;
    judge(status, words)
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
    judge(status, words)
}

/// The result of a command, and its output.
#[derive(Debug)]
pub(crate) struct Done {
    pub(crate) result: Result<(), String>,
    pub(crate) printed: String,
}

/// Like [`cargo`], for tests that mostly wait: it runs two more at a time than there are cores. The
/// output is shown and returned.
///
/// # Errors
/// If cargo cannot be run.
pub(crate) fn cargo_heard(root: &Path, words: &[&str]) -> Result<Done, String> {
    const THREADS: &str = "RUST_TEST_THREADS";
    let mut command = command(root, words);
    if env::var_os(THREADS).is_none() {
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        command.env(THREADS, (cores + 2).to_string());
    }
    command.stdout(Stdio::piped());
    let mut child = start(command)?;
    let out = BufReader::new(child.stdout.take().expect("it is piped"));
    let (sender, heard) = channel();
    thread::spawn(move || {
        for line in out.split(b'\n').map_while(Result::ok) {
            let line = String::from_utf8_lossy(&line).into_owned();
            show(&line);
            let _ = sender.send(line + "\n");
        }
    });
    let status = wait(child, words, TIME_MAX);
    // A process that a test left behind may hold the pipe open forever.
    let printed = std::iter::from_fn(|| heard.recv_timeout(SILENCE).ok()).collect();
    Ok(Done { result: status.and_then(|status| judge(status, words)), printed })
}

/// Like [`cargo`], for use next to other commands: the output is shown at the end. If it is `idle`,
/// it runs at the lowest priority.
///
/// # Errors
/// If cargo cannot be run.
pub(crate) fn cargo_aside(root: &Path, words: &[&str], idle: bool) -> Result<Done, String> {
    let path = env::temp_dir().join(format!("starcite-gate-{}-{idle}", std::process::id()));
    let file = || -> std::io::Result<(File, File)> {
        let file = File::create(&path)?;
        Ok((file.try_clone()?, file))
    };
    let (out, errors) = file().map_err(|error| format!("{}: {error}", path.display()))?;
    let mut command = command(root, words);
    if idle {
        command = niced(&command);
    }
    command.stdout(out).stderr(errors);
    let began = Instant::now();
    let status = wait(start(command)?, words, TIME_MAX);
    let printed = fs::read(&path).unwrap_or_default();
    let printed = String::from_utf8_lossy(&printed).into_owned();
    let _ = fs::remove_file(&path);
    let seconds = began.elapsed().as_secs();
    show(&format!("== cargo {}, {seconds} s\n{printed}", words.join(" ")));
    Ok(Done { result: status.and_then(|status| judge(status, words)), printed })
}

/// Prints a text and a line break. A program of a test may make the shared output non-blocking, and `println!` panics
/// if that is full.
fn show(text: &str) {
    let (line, mut out) = (format!("{text}\n"), std::io::stdout().lock());
    let mut rest = line.as_bytes();
    while !rest.is_empty() {
        match out.write(rest) {
            Ok(written @ 1..) => rest = &rest[written..],
            Err(error)
                if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) =>
            {
                thread::sleep(POLL)
            }
            Ok(_) | Err(_) => return,
        }
    }
}

/// The packages to build for tests. For a subset, or with other features, cargo would rebuild
/// dependencies.
const TESTED: &str = "--workspace";

/// The same command at the lowest priority.
fn niced(command: &Command) -> Command {
    let mut niced = Command::new("nice");
    niced.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
    niced.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));
    niced.current_dir(command.get_current_dir().unwrap_or(Path::new("."))).stdin(Stdio::null());
    niced
}

fn command(root: &Path, words: &[&str]) -> Command {
    let program = env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(program);
    command.current_dir(root).stdin(Stdio::null());
    match words {
        // Clippy compiles as `cargo clippy -- -D warnings` does, but also generates code.
        ["test", rest @ ..] => {
            command.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
            command.env("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
            command.args(["test", TESTED]).args(rest);
            if let ["--doc"] = rest {
                command.env("RUSTDOC", root.join("tools/xtask/rustdoc"));
                command.env("DOC_DIR", target(root).join("doc"));
            }
        }
        _ => {
            command.args(words);
        }
    }
    if !is_built_incrementally(root) {
        command.env("CARGO_INCREMENTAL", "0");
        // Both spare CPU time, and such a build is not debugged. A panic still names its line.
        command.env("CARGO_PROFILE_DEV_DEBUG", "false").env("CARGO_PROFILE_DEV_CODEGEN_UNITS", "1");
    }
    command
}

/// Cargo's target directory.
pub(crate) fn target(root: &Path) -> PathBuf {
    env::var_os("CARGO_TARGET_DIR").map_or_else(|| root.join("target"), PathBuf::from)
}

/// Whether this is a developer's working copy. A machine that builds a clone only once does not
/// benefit from incremental compilation, and is faster without it.
fn is_built_incrementally(root: &Path) -> bool {
    let entries = fs::read_dir(target(root).join("debug/incremental"));
    let names = entries.into_iter().flatten().flatten().map(|entry| entry.file_name());
    names.into_iter().any(|name| name.to_string_lossy().starts_with("starcite_net-"))
}

fn start(mut command: Command) -> Result<Child, String> {
    command.spawn().map_err(|error| format!("cargo cannot be run: {error}"))
}

fn judge(status: ExitStatus, words: &[&str]) -> Result<(), String> {
    if status.success() {
        return Ok(());
    }
    Err(format!("`cargo {}` ended with {status}", words.join(" ")))
}

/// Waits until a command ends. After the time limit it is killed with all its children.
fn wait(mut child: Child, words: &[&str], time: Duration) -> Result<ExitStatus, String> {
    let began = Instant::now();
    loop {
        if let Some(status) = child.try_wait().map_err(|error| error.to_string())? {
            return Ok(status);
        }
        if time < began.elapsed() {
            end(child.id());
            let _ = child.wait();
            let (words, minutes) = (words.join(" "), time.as_secs() / 60);
            return Err(format!("`cargo {words}` did not end within {minutes} minutes"));
        }
        thread::sleep(POLL);
    }
}

/// Kills a process and its descendants, parents first, so that none starts another.
fn end(pid: u32) {
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    let _ = Command::new("kill").args(["-9", &pid.to_string()]).status();
    for child in children.unwrap_or_default().split_whitespace().filter_map(|pid| pid.parse().ok())
    {
        end(child);
    }
}
