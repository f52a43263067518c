//! Progress of a start. First the files of the data directory are read, then the cores run and
//! apply the log.

use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError};

use crate::status::node_status::{Readiness, ShardStatus};
use crate::status::stop::Stopper;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StartStep {
    /// A short name, for programs.
    pub name: &'static str,
    pub percent: u64,
}

impl StartStep {
    fn new(name: &'static str, done: u64, all: u64) -> Option<StartStep> {
        let percent = done.saturating_mul(100).checked_div(all)?;
        Some(StartStep { name, percent: percent.min(100) })
    }

    /// Progress of shards that apply their logs; `None` if all entries that they had at the start
    /// are applied.
    pub fn of_shards<'a>(shards: impl IntoIterator<Item = &'a ShardStatus>) -> Option<StartStep> {
        let (mut entries, mut left) = (0, 0);
        for shard in shards {
            entries += shard.gauges.start_entries;
            left += shard.gauges.start_entries_left;
        }
        if left == 0 { None } else { StartStep::new("applying_log", entries - left, entries) }
    }
}

impl fmt::Display for StartStep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {} % done", self.name.replace('_', " "), self.percent)
    }
}

/// The progress of a server's start. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct StartProgress(Arc<Shared>);

#[derive(Debug, Default)]
struct Shared {
    /// Bytes of the files to read, and bytes read so far.
    bytes: AtomicU64,
    bytes_read: AtomicU64,
    /// The last thing that the start had to wait for.
    waits_for: Mutex<Option<String>>,
    /// The node, once it runs.
    node: OnceLock<Stopper>,
}

impl StartProgress {
    /// Notes what the start waits for, as a phrase that follows "waits for". The files are read
    /// from their beginning afterwards.
    pub fn wait_for(&self, what: String) {
        self.0.bytes.store(0, Ordering::Relaxed);
        self.0.bytes_read.store(0, Ordering::Relaxed);
        *self.0.waits_for.lock().unwrap_or_else(PoisonError::into_inner) = Some(what);
    }

    /// What the start waits for; `None` once the files are read.
    pub fn waits_for(&self) -> Option<String> {
        self.0.waits_for.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds to the number of bytes that are to be read.
    pub(crate) fn expect(&self, bytes: u64) {
        *self.0.waits_for.lock().unwrap_or_else(PoisonError::into_inner) = None;
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Adds to the number of bytes that were read.
    pub(crate) fn read(&self, bytes: u64) {
        self.0.bytes_read.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Notes that the files are read and the cores run.
    pub fn follow(&self, node: Stopper) {
        assert!(self.0.node.set(node).is_ok(), "there is one server in a process");
    }

    /// The current step; `None` before the first file is read, and after the log is applied.
    pub fn step(&self) -> Option<StartStep> {
        let Some(node) = self.0.node.get() else {
            let [read, all] =
                [&self.0.bytes_read, &self.0.bytes].map(|n| n.load(Ordering::Relaxed));
            return StartStep::new("reading_files", read, all);
        };
        let shards: Vec<ShardStatus> = node.status().shards().flatten().collect();
        StartStep::of_shards(&shards)
    }

    /// Whether the server takes requests; `None` before its cores run.
    pub fn readiness(&self) -> Option<Readiness> {
        self.0.node.get().map(Stopper::readiness)
    }
}
