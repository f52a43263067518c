//! The load of each core of a node.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use node::{NodeStatus, ShardStatus};
use shard::Condition;

use super::node_report::CoreLoad;

/// The directory in `/proc` of each core's thread. Clones share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct CoreThreads(Arc<Mutex<BTreeMap<usize, PathBuf>>>);

impl CoreThreads {
    /// Records that the calling thread runs this core.
    pub(crate) fn register(&self, core: usize) {
        if let Ok(directory) = fs::canonicalize("/proc/thread-self") {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(core, directory);
        }
    }

    /// A row for each core. A reader derives the use of the CPU from two reports.
    pub(super) fn loads(&self, status: &NodeStatus, cores: usize) -> Vec<CoreLoad> {
        let threads = self.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let shards: Vec<_> = status.shards().collect();
        let row = |core: usize| {
            let own = || shards.iter().skip(core).step_by(cores).flatten();
            let sum = |gauge: fn(&ShardStatus) -> u64| own().map(gauge).sum::<u64>();
            CoreLoad {
                cpu_ms: threads.get(&core).and_then(|thread| cpu_ms(thread)),
                leads: sum(|shard| shard.gauges.groups_led),
                sessions: sum(|shard| shard.gauges.sessions),
                slow: own().any(|shard| shard.conditions.contains(&Condition::ShortOfCpu)),
                tails: sum(|shard| shard.gauges.tails),
            }
        };
        (0..cores).map(row).collect()
    }
}

/// How long a thread has run; `None` if the kernel does not count that. Waits for no device.
fn cpu_ms(thread: &Path) -> Option<u64> {
    let statistics = fs::read_to_string(thread.join("schedstat")).ok()?;
    let nanoseconds: u64 = statistics.split(' ').next()?.parse().ok()?;
    Some(nanoseconds / 1_000_000)
}
