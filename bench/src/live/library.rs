//! A child process that writes all answers with `run.pipe` of a client library.
//!
//! The programs are in `bench/writers`, and exchange lines with the generator:
//!
//! 1. The generator sends the plan as JSON.
//! 2. The program starts a run in each session, prints `ready`, and writes each token 0.
//! 3. The generator sends the origin of the timetable, in milliseconds of `CLOCK_MONOTONIC`.
//! 4. Before its last token, the program prints `lag` and the p99 of its lag in microseconds.
//! 5. The program exits when its input ends.

use std::fs;
use std::io::{self, PipeWriter, Write as _};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use rustix::time::{ClockId, clock_gettime};
use serde_json::json;

use crate::live::protocol::WORDS;
use crate::live::timetable::Timetable;
use crate::process::Process;
use crate::scenario::quotient;

#[derive(Debug, Clone, Copy)]
pub(crate) enum Library {
    Typescript,
    Python,
}

#[derive(Debug)]
pub(crate) struct LibraryWriter {
    pub(crate) process: Process,
    input: PipeWriter,
}

impl Library {
    /// Checks that the program can run, so that no measurement precedes the error.
    ///
    /// # Errors
    /// If the sources, the interpreter or a package is missing.
    pub(crate) fn check(self, sources: &Path) -> Result<(), String> {
        let program = self.program(sources, "pipe");
        let (needs, probe) = match self {
            Library::Typescript => ("`node`", ["-e", "fetch"]),
            Library::Python => ("`python3` with httpx and httptools", ["-c", "import starcite"]),
        };
        fs::metadata(&program).map_err(|error| {
            format!("{}: {error}; name Starcite's repository with --sources", program.display())
        })?;
        let cause = match self.interpreter(sources).args(probe).output() {
            Ok(output) if output.status.success() => return Ok(()),
            Ok(output) => String::from_utf8_lossy(&output.stderr).trim().to_owned(),
            Err(error) => error.to_string(),
        };
        Err(format!("the {self:?} client needs {needs} on the PATH: {cause}"))
    }

    /// Starts the program with its output in `dir`, and waits until each session has a run.
    ///
    /// # Errors
    /// If the program fails.
    pub(crate) fn start(
        self,
        sources: &Path,
        dir: &Path,
        nodes: &[SocketAddr],
        sessions: &[String],
        timetable: Timetable,
    ) -> Result<LibraryWriter, String> {
        let (stdin, input) = io::pipe().map_err(|error| format!("no pipe: {error}"))?;
        let mut command = self.command(sources, "pipe");
        let process = Process::start_with_input(&mut command, dir, stdin.into())?;
        // The command holds the reading end, with which a write to a dead program would block.
        drop(command);
        let mut writer = LibraryWriter { process, input };
        let plan = json!({
            "urls": nodes.iter().map(|node| format!("http://{node}")).collect::<Vec<_>>(),
            "sessions": sessions,
            "words": WORDS,
            "rate": timetable.rate,
            "tokens": timetable.tokens,
            "warmup_millis": timetable.warmup.as_millis(),
        });
        writer.send(&plan.to_string())?;
        let log = writer.process.log().to_owned();
        writer.process.wait_until(|| line(&log, "ready").is_some())?;
        Ok(writer)
    }

    /// The command that runs a program of `bench/writers`.
    pub(crate) fn command(self, sources: &Path, name: &str) -> Command {
        let mut command = self.interpreter(sources);
        command.arg(self.program(sources, name));
        command
    }

    fn program(self, sources: &Path, name: &str) -> PathBuf {
        let extension = match self {
            Library::Typescript => "mjs",
            Library::Python => "py",
        };
        sources.join("bench/writers").join(name).with_extension(extension)
    }

    fn interpreter(self, sources: &Path) -> Command {
        match self {
            Library::Typescript => Command::new("node"),
            Library::Python => {
                let mut path = sources.join("tools/clients/python").into_os_string();
                if let Some(inherited) = std::env::var_os("PYTHONPATH") {
                    path.push(":");
                    path.push(inherited);
                }
                let mut command = Command::new("python3");
                command.arg("-B").env("PYTHONPATH", path);
                command
            }
        }
    }
}

impl LibraryWriter {
    /// Starts the timetable, whose origin is in the past.
    ///
    /// # Errors
    /// If the program has ended.
    pub(crate) fn begin(&mut self, origin: Instant) -> Result<(), String> {
        // In this order, a pause between the two readings cannot make a token early.
        let (elapsed, now) = (origin.elapsed(), clock_gettime(ClockId::Monotonic));
        let now = Duration::try_from(now).expect("the clock is not negative");
        self.send(&quotient(now.saturating_sub(elapsed).as_nanos(), 1_000_000).to_string())
    }

    /// The p99 of the time from a token's due time until `run.pipe` took it, in microseconds.
    /// `None` if the program has not reached its last token.
    pub(crate) fn lag(&self) -> Option<f64> {
        line(self.process.log(), "lag ")?.parse().ok()
    }

    fn send(&mut self, line: &str) -> Result<(), String> {
        writeln!(self.input, "{line}").map_err(|_| self.process.ended())
    }
}

/// The rest of the first line that begins with `prefix`.
fn line(log: &Path, prefix: &str) -> Option<String> {
    let text = fs::read_to_string(log).ok()?;
    text.lines().find_map(|line| line.strip_prefix(prefix)).map(str::to_owned)
}
