//! A child process, of Starcite or of another program, and what the kernel reports about it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::{cpu, leftovers};

/// The timeout of a start: a million sessions and a full log are read back.
const READY_TIMEOUT: Duration = Duration::from_secs(120);
/// How often a starting process is polled, which is also the error of a measured start.
const POLL: Duration = Duration::from_millis(1);
const STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// A running program. It is killed when this is dropped.
#[derive(Debug)]
pub(crate) struct Process {
    child: Child,
    program: String,
    log: PathBuf,
    started: Instant,
}

impl Process {
    /// Starts a program, with its output in a file of `dir`.
    ///
    /// # Errors
    /// If it cannot be run.
    pub(crate) fn start(command: &mut Command, dir: &Path) -> Result<Process, String> {
        Process::start_with_input(command, dir, Stdio::null())
    }

    /// Like [`Process::start`], with a standard input.
    ///
    /// # Errors
    /// If it cannot be run.
    pub(crate) fn start_with_input(
        command: &mut Command,
        dir: &Path,
        input: Stdio,
    ) -> Result<Process, String> {
        let log = dir.join("server.log");
        let failed = |error| format!("{}: {error}", log.display());
        let output = fs::create_dir_all(dir).and_then(|()| File::create(&log)).map_err(failed)?;
        command.stdin(input).stdout(output.try_clone().map_err(failed)?).stderr(output);
        let program = command.get_program().to_string_lossy().into_owned();
        let started = Instant::now();
        let child = command.spawn().map_err(|error| format!("{program} cannot be run: {error}"))?;
        let process = Process { child, program, log, started };
        leftovers::server_started(process.pid());
        Ok(process)
    }

    /// Waits until the program is ready, and returns the time since its start.
    ///
    /// # Errors
    /// If it ends or does not become ready, with the end of its log.
    pub(crate) fn wait_until(&mut self, is_ready: impl Fn() -> bool) -> Result<Duration, String> {
        while !is_ready() {
            let end = self.child.try_wait().map_err(|error| error.to_string())?;
            if end.is_some() || READY_TIMEOUT < self.started.elapsed() {
                let end = end.map_or("is not ready in time".to_owned(), |end| end.to_string());
                return Err(format!("{} {end}: {}", self.program, last_lines(&self.log)));
            }
            thread::sleep(POLL);
        }
        Ok(self.started.elapsed())
    }

    /// Its CPU time so far, of all threads, in units of 10 ms.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn cpu(&self) -> Result<Duration, String> {
        let stat = self.read("stat")?;
        cpu::of_process(&stat, 2).ok_or_else(|| "the kernel reports no CPU time".to_owned())
    }

    /// The exact CPU time of the threads that it has now.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn cpu_of_threads(&self) -> Result<Duration, String> {
        let threads = fs::read_dir(format!("/proc/{}/task", self.child.id()));
        let threads = threads.map_err(|_| self.ended())?.flatten();
        let times = threads.filter_map(|thread| cpu::of_thread(&thread.path()));
        times.reduce(|sum, time| sum + time).ok_or_else(|| "the kernel has no schedstat".to_owned())
    }

    /// Like [`Process::cpu`], with its running and its ended child processes.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn cpu_with_children(&self) -> Result<Duration, String> {
        // The kernel keeps the CPU time of a crashed process, but no memory.
        self.memory()?;
        let (own, id) = (self.read("stat")?, self.child.id().to_string());
        let all = fs::read_dir("/proc").map_err(|error| format!("/proc: {error}"))?.flatten();
        let all = all.filter_map(|entry| fs::read_to_string(entry.path().join("stat")).ok());
        let children = all.filter(|stat| {
            stat.rsplit_once(") ").and_then(|it| it.1.split(' ').nth(1)) == Some(id.as_str())
        });
        let time = |stat: String| {
            let rounded = cpu::of_process(&stat, 2)?;
            let of_ended = cpu::of_process(&stat, 4)? - rounded;
            Some(rounded.max(cpu::of_main_thread(&stat).unwrap_or_default()) + of_ended)
        };
        Ok(children.chain([own]).filter_map(time).sum())
    }

    /// Its current memory in bytes.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn memory(&self) -> Result<u64, String> {
        self.status_bytes("VmRSS:")
    }

    /// Its current memory in bytes, without pages of files such as its program.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn memory_private(&self) -> Result<u64, String> {
        self.status_bytes("RssAnon:")
    }

    /// Its peak memory in bytes.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn memory_peak(&self) -> Result<u64, String> {
        self.status_bytes("VmHWM:")
    }

    /// The bytes that it has written to devices so far.
    ///
    /// # Errors
    /// If it has ended.
    pub(crate) fn written(&self) -> Result<u64, String> {
        let io = self.read("io")?;
        let bytes = io.lines().find_map(|line| line.strip_prefix("write_bytes: ")?.parse().ok());
        bytes.ok_or_else(|| "the kernel reports no written bytes".to_owned())
    }

    /// Suspends it, so that its connections stay open and silent.
    pub(crate) fn pause(&self) -> Result<(), String> {
        kill_process(self.pid(), Signal::STOP).map_err(|_| self.ended())
    }

    /// Sends `SIGKILL` without waiting. The kernel keeps the CPU time until this is dropped.
    pub(crate) fn crash(&self) {
        // This fails only if the process has already ended.
        let _gone = kill_process(self.pid(), Signal::KILL);
    }

    /// Kills it, and waits until it has ended.
    pub(crate) fn kill(&mut self) {
        leftovers::server_ends(self.pid());
        // Both fail only if it has already ended.
        let _gone = self.child.kill();
        let _gone = self.child.wait();
    }

    /// Stops it, and kills it after a timeout.
    ///
    /// # Errors
    /// If it did not stop in time, or failed.
    pub(crate) fn stop(mut self) -> Result<(), String> {
        leftovers::server_ends(self.pid());
        kill_process(self.pid(), Signal::TERM).map_err(|error| error.to_string())?;
        let requested = Instant::now();
        while requested.elapsed() < STOP_TIMEOUT {
            match self.child.try_wait().map_err(|error| error.to_string())? {
                Some(end) if end.success() => return Ok(()),
                Some(end) => return Err(format!("{} stopped with {end}", self.program)),
                None => thread::sleep(POLL),
            }
        }
        Err(format!("{} did not stop in time and was killed", self.program))
    }

    /// The file with its output.
    pub(crate) fn log(&self) -> &Path {
        &self.log
    }

    /// The error for an unexpected end, with the last lines of its output.
    pub(crate) fn ended(&self) -> String {
        format!("{} has ended: {}", self.program, last_lines(&self.log))
    }

    fn status_bytes(&self, name: &str) -> Result<u64, String> {
        kibibytes_of_status(&self.read("status")?, name)
            .map(|kibibytes| kibibytes * 1024)
            .ok_or_else(|| self.ended())
    }

    fn read(&self, name: &str) -> Result<String, String> {
        fs::read_to_string(format!("/proc/{}/{name}", self.child.id()))
            .map_err(|error| format!("{} has ended: {error}", self.program))
    }

    fn pid(&self) -> Pid {
        Pid::from_child(&self.child)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// What a program prints for `--version`.
pub(crate) fn version(program: &Path) -> Result<String, String> {
    let output = Command::new(program).arg("--version").output();
    let output = output.map_err(|error| format!("{} cannot be run: {error}", program.display()))?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// A line of `/proc/<pid>/status` that ends with `kB`.
pub(crate) fn kibibytes_of_status(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find(|line| line.starts_with(name))?;
    line[name.len()..].trim().strip_suffix("kB")?.trim().parse().ok()
}

fn last_lines(path: &Path) -> String {
    let text = fs::read_to_string(path).unwrap_or_default();
    let lines: Vec<&str> = text.lines().collect();
    let last = &lines[lines.len().saturating_sub(5)..];
    if last.is_empty() { "its log is empty".to_owned() } else { last.join("\n") }
}
