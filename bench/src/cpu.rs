//! CPU time as reported by the kernel: of a process, and of all others.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

/// The unit of the kernel's CPU times on Linux: hundredths of a second.
const TICK_MILLIS: u64 = 10;

/// Measures the CPU time that other programs use during a measurement.
#[derive(Debug)]
pub(crate) struct Meter {
    start: Instant,
    before: Option<Taken>,
}

/// CPU time since boot, or since the process began.
#[derive(Debug, Clone, Copy)]
struct Taken {
    /// Of all processes and the kernel.
    all: Duration,
    /// Of this process, its threads, and its children that have ended.
    own: Duration,
    /// What the host of a virtual machine has withheld.
    stolen: Duration,
}

impl Meter {
    /// Begins to measure.
    pub(crate) fn start() -> Meter {
        Meter { start: Instant::now(), before: Taken::now() }
    }

    /// The average number of CPUs used by others since the start; `None` if unknown. Accurate when
    /// this process's children have ended.
    pub(crate) fn others(&self) -> Option<f64> {
        let (before, now) = (self.before?, Taken::now()?);
        let all = now.all.saturating_sub(before.all);
        let own = now.own.saturating_sub(before.own);
        let others = all.saturating_sub(own).as_secs_f64();
        Some(others / self.start.elapsed().as_secs_f64())
    }

    /// The average number of CPUs that the host has withheld since the start; `None` if unknown.
    pub(crate) fn stolen(&self) -> Option<f64> {
        let stolen = Taken::now()?.stolen.saturating_sub(self.before?.stolen);
        Some(stolen.div_duration_f64(self.start.elapsed()))
    }
}

impl Taken {
    fn now() -> Option<Taken> {
        let all = fs::read_to_string("/proc/stat").ok()?;
        let own = fs::read_to_string("/proc/self/stat").ok()?;
        Some(Taken { all: of_all(&all)?, own: of_process(&own, 4)?, stolen: of_host(&all)? })
    }
}

/// The time in `/proc/stat` that was not idle: user, nice, system, interrupts. Time stolen by the
/// host is not included.
pub(crate) fn of_all(stat: &str) -> Option<Duration> {
    let fields = stat.lines().next()?.strip_prefix("cpu ")?;
    let ticks: Vec<u64> =
        fields.split_ascii_whitespace().map(str::parse).collect::<Result<_, _>>().ok()?;
    let busy = ticks.get(..3)?.iter().chain(ticks.get(5..7)?).sum();
    Some(time(busy))
}

/// The steal time in `/proc/stat`.
pub(crate) fn of_host(stat: &str) -> Option<Duration> {
    let fields = stat.lines().next()?.strip_prefix("cpu ")?;
    fields.split_ascii_whitespace().nth(7)?.parse().ok().map(time)
}

/// The first `fields` of user and system time in `/proc/<pid>/stat`: its own, then those of its
/// children. The name before them may contain spaces and parentheses.
pub(crate) fn of_process(stat: &str, fields: usize) -> Option<Duration> {
    let (_, rest) = stat.rsplit_once(')')?;
    let ticks: Vec<u64> = rest
        .split_ascii_whitespace()
        .skip(11)
        .take(fields)
        .map(str::parse)
        .collect::<Result<_, _>>()
        .ok()?;
    (ticks.len() == fields).then(|| time(ticks.iter().sum()))
}

/// The exact time of the main thread of the process with this `stat`. In a short round, each of
/// PostgreSQL's many processes uses only a few ticks.
pub(crate) fn of_main_thread(stat: &str) -> Option<Duration> {
    let (pid, _) = stat.split_once(' ')?;
    of_thread(&Path::new("/proc").join(pid))
}

/// The exact time of the thread with this directory below `/proc`.
pub(crate) fn of_thread(dir: &Path) -> Option<Duration> {
    let schedstat = fs::read_to_string(dir.join("schedstat")).ok()?;
    schedstat.split(' ').next()?.parse().ok().map(Duration::from_nanos)
}

fn time(ticks: u64) -> Duration {
    Duration::from_millis(ticks.saturating_mul(TICK_MILLIS))
}
