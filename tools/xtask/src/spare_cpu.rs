//! Tells the runner when the machine has CPU time for one more test.

use std::fs;
use std::time::{Duration, Instant};

/// Long enough for the test that was started last to show its load.
const WINDOW: Duration = Duration::from_millis(250);
/// The share of a window that the CPUs must have been idle.
const IDLE_PERCENT_MIN: u64 = 15;

#[derive(Debug)]
pub(crate) struct SpareCpu {
    window_start: Instant,
    ticks: Option<Ticks>,
}

/// The time of all CPUs since the machine's start.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Ticks {
    idle: u64,
    all: u64,
}

impl SpareCpu {
    pub(crate) fn new() -> SpareCpu {
        SpareCpu { window_start: Instant::now(), ticks: Ticks::read() }
    }

    /// Whether a window with spare time has ended since the last call.
    pub(crate) fn poll(&mut self) -> bool {
        if self.window_start.elapsed() < WINDOW {
            return false;
        }
        let before = std::mem::replace(self, SpareCpu::new()).ticks;
        self.ticks.zip(before).is_some_and(|(now, before)| now.has_spare_since(before))
    }
}

impl Ticks {
    fn read() -> Option<Ticks> {
        Ticks::parse(&fs::read_to_string("/proc/stat").ok()?)
    }

    pub(crate) fn parse(stat: &str) -> Option<Ticks> {
        let line = stat.lines().next()?.strip_prefix("cpu ")?;
        // Later columns repeat parts of these.
        let ticks: Vec<u64> = line.split_whitespace().take(8).flat_map(str::parse).collect();
        // A CPU that waits for the disk has no spare time: another test would stall all others.
        let [_, _, _, idle, ..] = ticks[..] else { return None };
        Some(Ticks { idle, all: ticks.iter().sum() })
    }

    pub(crate) fn has_spare_since(self, before: Ticks) -> bool {
        let idle = self.idle.saturating_sub(before.idle);
        self.all.saturating_sub(before.all) * IDLE_PERCENT_MIN < idle * 100
    }
}
