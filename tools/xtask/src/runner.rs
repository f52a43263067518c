//! Runs each test once, in a process of its own, with a time limit.
//!
//! A test talks to the runner through a file of notes (`tools/services/src/gate.rs`): `needs WHAT`
//! moves it to the tier `full`, and between `waits` and `runs` it waits for a lock.

use std::collections::BTreeSet;
use std::fs::{self, File, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::{Duration, Instant};
use std::{env, io, thread};

use crate::process::{final_cpu_time, kill_tree};
use crate::spare_cpu::SpareCpu;

/// How often running tests are checked.
const POLL: Duration = Duration::from_millis(15);
/// How long a test may take to stop its servers once it has asked for more than its tier has.
const UNWIND: Duration = Duration::from_secs(10);

/// Programs that a machine with only Rust lacks, or that need root. Below the tier `full`, a stub
/// of each comes first on the `PATH`, so a test that calls one is recognized without a mark.
const FOREIGN_PROGRAMS: &str = "apt-get chromium curl dpkg go ip java javac jq mkfs.ext4 node npm \
                                npx openssl pgbouncer pip promtool psql python python3 \
                                systemd-analyze";
/// It finds the notes by its own path, since tests clear the environment except for `PATH`.
const STUB: &str = "#!/bin/sh\necho \"needs ${0##*/}\" >> \"${0%/bin/*}/notes\"\nexit 127\n";

/// Runs a command with a `/dev/shm` of its own that has huge pages. Each server allocates 256 MiB
/// there for its log, and with small pages that is most of the CPU time of a short test.
const OWN_MEMORY_DISK: [&str; 6] = [
    "unshare",
    "--mount",
    "sh",
    "-c",
    r#"mount -t tmpfs -o huge=within_size tmpfs /dev/shm && exec "$@""#,
    "sh",
];

#[derive(Debug)]
pub(crate) struct Test {
    pub(crate) name: String,
    pub(crate) command: Command,
    pub(crate) lane: Lane,
    /// Whether the command is Rust's test harness, which must report one passed test.
    pub(crate) has_harness: bool,
    /// The build that must end first, if it is among the tests.
    pub(crate) after: Option<&'static str>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lane {
    Normal,
    /// Long computations. They have the lowest priority, and get the time in which others wait.
    Idle,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    /// With the cause.
    Failed(String),
    /// The test, or a part of it, cannot run on this machine; with its reasons.
    Skipped(Vec<String>),
    /// The test belongs to a larger tier, because it needs this.
    Needs(String),
}

/// A test that has ended.
#[derive(Debug)]
pub(crate) struct Ended {
    pub(crate) name: String,
    pub(crate) outcome: Outcome,
    /// Without its waits for locks.
    pub(crate) time: Duration,
    /// With that of the programs that it has started and waited for. Zero if it was killed.
    pub(crate) cpu_time: Duration,
    /// The file with its output.
    pub(crate) output: PathBuf,
}

#[derive(Debug)]
pub(crate) struct Runner {
    /// It gets a directory for each test. A run empties it first.
    pub(crate) directory: PathBuf,
    /// Where tests create directories with their process id in the name.
    pub(crate) scratch: Vec<PathBuf>,
    /// The variables of every test.
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Whether stubs hide the programs of the tier `full`.
    pub(crate) hides_programs: bool,
    pub(crate) normal: Limits,
    pub(crate) idle: Limits,
}

/// The limits of a lane.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Limits {
    pub(crate) at_once: usize,
    /// Further tests, which start one by one while the machine has spare CPU time.
    pub(crate) extra: usize,
    /// The time of one test.
    pub(crate) time: Duration,
}

#[derive(Debug)]
struct Running {
    test: Test,
    child: Child,
    directory: PathBuf,
    time: Duration,
    checked: Instant,
    is_waiting: bool,
    /// What it needs beyond its tier, and since when.
    need: Option<(String, Instant)>,
}

impl Test {
    /// A test that passes if a command succeeds.
    pub(crate) fn of_command(name: &str, command: Command, lane: Lane) -> Test {
        Test { name: name.to_owned(), command, lane, has_harness: false, after: None }
    }
}

impl Limits {
    /// How many tests may start now.
    pub(crate) fn free(self, busy: usize, has_spare_cpu: bool) -> usize {
        let takes_extra = has_spare_cpu && busy < self.at_once + self.extra;
        self.at_once.saturating_sub(busy).max(usize::from(takes_extra))
    }
}

impl Runner {
    /// Starts the tests in their order, and reports each when it ends. A failure stops no other.
    ///
    /// # Errors
    /// If its directory cannot be prepared.
    pub(crate) fn run(
        &self,
        tests: Vec<Test>,
        mut report: impl FnMut(Ended),
    ) -> Result<(), String> {
        self.prepare().map_err(|error| format!("{}: {error}", self.directory.display()))?;
        let mut unfinished: BTreeSet<String> = tests.iter().map(|test| test.name.clone()).collect();
        let (normal, idle): (Vec<_>, Vec<_>) =
            tests.into_iter().enumerate().partition(|(_, test)| test.lane == Lane::Normal);
        let mut queues = [(Lane::Normal, normal), (Lane::Idle, idle)];
        let wrapper = self.wrapper();
        let mut running: Vec<Running> = Vec::new();
        let mut spare_cpu = SpareCpu::new();
        while !running.is_empty() || queues.iter().any(|(_, queue)| !queue.is_empty()) {
            let has_spare_cpu = spare_cpu.poll();
            for (lane, queue) in &mut queues {
                let is_busy = |other: &&Running| other.test.lane == *lane && !other.is_waiting;
                let busy = running.iter().filter(is_busy).count();
                let free = self.limits(*lane).free(busy, has_spare_cpu);
                let ready = queue.extract_if(.., |(_, test)| {
                    test.after.is_none_or(|build| !unfinished.contains(build))
                });
                for (number, test) in ready.take(free).collect::<Vec<_>>() {
                    let (name, directory) = (test.name.clone(), self.place(number));
                    match self.start(test, &directory, wrapper) {
                        Ok(started) => running.push(started),
                        Err(error) => {
                            let outcome = Outcome::Failed(format!("it does not start: {error}"));
                            let output = directory.join("output");
                            let (time, cpu_time) = (Duration::ZERO, Duration::ZERO);
                            unfinished.remove(&name);
                            report(Ended { name, outcome, time, cpu_time, output });
                        }
                    }
                }
            }
            thread::sleep(POLL);
            running.retain_mut(|test| {
                let Some(ended) = test.check(self.time_max(&test.test)) else { return true };
                self.remove_scratch(test.child.id());
                unfinished.remove(&ended.name);
                report(ended);
                false
            });
        }
        Ok(())
    }

    /// A build shares the CPUs with the heaviest tests, so it gets the time of a long computation.
    fn time_max(&self, test: &Test) -> Duration {
        let lane = if test.name.starts_with("build::") { Lane::Idle } else { test.lane };
        self.limits(lane).time
    }

    fn limits(&self, lane: Lane) -> Limits {
        match lane {
            Lane::Normal => self.normal,
            Lane::Idle => self.idle,
        }
    }

    /// A test's directory has a number: its name has colons, which a `PATH` cannot hold.
    fn place(&self, number: usize) -> PathBuf {
        self.directory.join(number.to_string())
    }

    fn prepare(&self) -> io::Result<()> {
        if self.directory.exists() {
            fs::remove_dir_all(&self.directory)?;
        }
        let stubs = self.directory.join("stubs");
        fs::create_dir_all(&stubs)?;
        for program in FOREIGN_PROGRAMS.split(' ') {
            fs::write(stubs.join(program), STUB)?;
            fs::set_permissions(stubs.join(program), Permissions::from_mode(0o755))?;
        }
        Ok(())
    }

    /// The words before each test's command. Only root may mount, and the mount must hide no
    /// directory that tests need.
    fn wrapper(&self) -> &'static [&'static str] {
        let mut probe = Command::new("ls");
        probe.arg(&self.directory).args(env::current_dir()).arg(env::temp_dir());
        let output = wrapped(&probe, "0", &OWN_MEMORY_DISK).output();
        if output.is_ok_and(|output| output.status.success()) { &OWN_MEMORY_DISK } else { &[] }
    }

    fn start(&self, test: Test, directory: &Path, wrapper: &[&str]) -> io::Result<Running> {
        fs::create_dir(directory)?;
        let output = File::options().create(true).append(true).open(directory.join("output"))?;
        let niceness = if test.lane == Lane::Idle { "19" } else { "0" };
        let mut command = wrapped(&test.command, niceness, wrapper);
        command.envs(self.variables.iter().map(|(name, value)| (name, value)));
        command.env("TEST_NOTES", directory.join("notes"));
        if self.hides_programs && test.has_harness {
            symlink("../stubs", directory.join("bin"))?;
            let mut path = directory.join("bin").into_os_string();
            path.extend([":".into(), env::var_os("PATH").unwrap_or_default()]);
            command.env("PATH", path);
        }
        let child =
            command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).spawn()?;
        Ok(Running {
            test,
            child,
            directory: directory.to_owned(),
            time: Duration::ZERO,
            checked: Instant::now(),
            is_waiting: false,
            need: None,
        })
    }

    /// Removes what a test has left: a killed one leaves everything, and a passed one the data of
    /// servers that it keeps in statics. Much of that is in memory.
    fn remove_scratch(&self, pid: u32) {
        let prefix = format!("starcite-{pid}-");
        for entry in self.scratch.iter().flat_map(fs::read_dir).flatten().flatten() {
            let name = entry.file_name();
            if name.to_string_lossy().starts_with(&prefix) {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }
}

impl Running {
    /// Its result, once it has ended. Kills it when its time is over.
    fn check(&mut self, time_max: Duration) -> Option<Ended> {
        let cpu_time = final_cpu_time(&self.child);
        let status = cpu_time.and_then(|_| self.child.try_wait().ok().flatten());
        if !self.is_waiting {
            self.time += self.checked.elapsed();
        }
        self.checked = Instant::now();
        self.read_notes();
        if status.is_none() {
            let is_stuck = self.need.as_ref().is_some_and(|(_, since)| UNWIND < since.elapsed());
            if self.time <= time_max && !is_stuck {
                return None;
            }
            kill_tree(&mut self.child);
        }
        let output = self.directory.join("output");
        let outcome = match (self.need.take(), status) {
            (Some((what, _)), _) => Outcome::Needs(what),
            (None, Some(status)) => self.judge(status, &output),
            (None, None) => Outcome::Failed(format!("no end within {} s", time_max.as_secs())),
        };
        let cpu_time = cpu_time.unwrap_or_default();
        Some(Ended { name: self.test.name.clone(), outcome, time: self.time, cpu_time, output })
    }

    fn read_notes(&mut self) {
        let notes = fs::read_to_string(self.directory.join("notes")).unwrap_or_default();
        let count = |note: &str| notes.lines().filter(|line| *line == note).count();
        self.is_waiting = count("runs") < count("waits");
        if self.need.is_none() {
            let need = notes.lines().find_map(|line| line.strip_prefix("needs "));
            self.need = need.map(|what| (what.to_owned(), Instant::now()));
        }
    }

    fn judge(&self, status: ExitStatus, output: &Path) -> Outcome {
        if !status.success() {
            return Outcome::Failed(status.to_string());
        }
        let output = fs::read(output).unwrap_or_default();
        let output = String::from_utf8_lossy(&output);
        if self.test.has_harness && !output.contains("test result: ok. 1 passed;") {
            return Outcome::Failed("the harness reports no passed test".to_owned());
        }
        let reasons = output.lines().filter_map(|line| line.strip_prefix("skipped: "));
        let reasons: Vec<String> = reasons.map(str::to_owned).collect();
        if reasons.is_empty() { Outcome::Passed } else { Outcome::Skipped(reasons) }
    }
}

/// The same command under `nice` and a wrapper, which keep its process id.
fn wrapped(command: &Command, niceness: &str, wrapper: &[&str]) -> Command {
    let mut niced = Command::new("nice");
    niced.args(["-n", niceness]).args(wrapper).arg(command.get_program()).args(command.get_args());
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => niced.env(name, value),
            None => niced.env_remove(name),
        };
    }
    niced.current_dir(command.get_current_dir().unwrap_or(Path::new(".")));
    niced
}
