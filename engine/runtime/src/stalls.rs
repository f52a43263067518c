//! Names the task that has kept a core from its other tasks.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// A longer poll is a stall.
pub(crate) const STALL: Duration = Duration::from_millis(20);
/// The least time between two log lines of a core.
const LOG_PAUSE: Duration = Duration::from_secs(10);

/// What a task is, and what it last worked on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct TaskName {
    /// The type of its future, which names the function.
    pub(crate) future: &'static str,
    pub(crate) work: &'static str,
}

#[derive(Debug, Default)]
pub(crate) struct StallLog {
    logged: Cell<Option<Instant>>,
    /// Stalls since the last line.
    unlogged: Cell<u64>,
}

impl StallLog {
    /// Logs a stall, unless the core has logged one lately. `tasks` are those that were polled
    /// between two readings of the clock.
    #[cold]
    pub(crate) fn note(&self, tasks: &[TaskName], time: Duration, now: Instant) {
        let Some(unlogged) = self.admit(now) else { return };
        let thread = std::thread::current();
        let ms = u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
        let (core, task) = (thread.name().unwrap_or_default(), describe(tasks));
        tracing::info!(core, task, ms, unlogged, "a task has stalled its core");
    }

    /// The number of stalls that got no line, if this one gets one.
    pub(crate) fn admit(&self, now: Instant) -> Option<u64> {
        if self.logged.get().is_some_and(|logged| now < logged + LOG_PAUSE) {
            self.unlogged.set(self.unlogged.get() + 1);
            return None;
        }
        self.logged.set(Some(now));
        Some(self.unlogged.take())
    }
}

pub(crate) fn describe(tasks: &[TaskName]) -> String {
    let name = |task: &TaskName| {
        let function = task.future.split(['<', '{']).next().unwrap_or_default();
        let function = function.trim_start_matches("starcite_").trim_end_matches(':');
        if task.work.is_empty() {
            function.to_owned()
        } else {
            format!("{function} ({})", task.work)
        }
    };
    let mut names: Vec<String> = tasks.iter().map(name).collect();
    names.dedup();
    names.join(" or ")
}
