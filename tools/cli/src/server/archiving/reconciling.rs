//! Connects the comparison of node and archive to the data directory, the shards and the operator.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use archive::reconcile::{Host, Memory, Report, Start};
use model::api::Reply;
use model::config::{Adapter, LOST_ARCHIVES, ServeConfig};
use model::health::Cause;
use model::ids::{ArchiveId, Micros, ShardId};
use model::reconcile::{Order, Reconcile};
use net::Reconciliation;
use node::storage::archive_memory;
use node::storage::data_dir::provenance::Provenance;
use node::{DataDir, ShardStatus};
use runtime::rt;
use shard::effect::Lack;
use shard::shard::Shard;

use super::{Core, POLL};

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

#[derive(Debug, Clone)]
pub(crate) struct Reconciling {
    pub(crate) start: Start,
    pub(crate) operator: Reconciliation,
    data_dir: PathBuf,
}

/// Reads the node's memory of its archive, and records whether the directory is a copy. Joining the
/// cluster makes a single node's copy the original, so this must come first.
pub(crate) fn recall(data_dir: &DataDir, config: &ServeConfig) -> Memory {
    if config.archive.adapter == Adapter::None {
        return Memory::default();
    }
    let read = archive_memory::read(data_dir.path()).map_err(|error| error.to_string());
    let read = read.and_then(|json| json.map_or(Ok(Memory::default()), |it| Memory::parse(&it)));
    let mut memory = read.unwrap_or_else(|error| {
        let file = archive_memory::FILE;
        tracing::warn!(file, error, "cannot read the file; the node compares all sessions instead");
        Memory::default()
    });
    if data_dir.provenance() != Provenance::Original {
        memory.is_copy = true;
        save(data_dir.path(), memory);
    }
    memory
}

impl Reconciling {
    /// Holds the shards of a single node on a copy back. A node with peers catches up through Raft.
    pub(crate) fn prepare(
        config: &ServeConfig,
        data_dir: &DataDir,
        (cluster, is_alone): (u64, bool),
        mut memory: Memory,
        shards: &mut [(ShardId, Shard)],
    ) -> Reconciling {
        memory.is_copy &= is_alone;
        if memory.is_copy {
            shards.iter_mut().for_each(|(_, shard)| shard.hold_back());
        }
        let mut needed: BTreeSet<ArchiveId> =
            shards.iter().flat_map(|it| it.1.archives()).collect();
        // Archive 0 stands for events of deleted sessions.
        needed.retain(|archive| archive.0 != 0 && !config.archive.lost.contains(archive));
        let operator = Reconciliation::default();
        if config.archive.adapter == Adapter::None {
            operator.publish(&needed.iter().copied().map(unconfigured).collect::<Vec<_>>());
        }
        let interval = Duration::from_millis(config.archive.flush_interval_ms);
        let start = Start {
            name: format!("{cluster:016x}-{:08x}", config.cluster.own.tag().0),
            memory,
            needed: needed.into_iter().collect(),
            created_at: Micros(data_dir.manifest().made_at),
            is_alone,
            pause: interval.saturating_mul(2).clamp(PAUSE_MIN, PAUSE_MAX),
        };
        Reconciling { start, operator, data_dir: data_dir.path().to_owned() }
    }
}

fn unconfigured(archive: ArchiveId) -> (Cause, String) {
    let text = format!(
        "cannot read evicted events: they are in an archive that is not configured; configure \
         archive {archive}, or add it to {}",
        LOST_ARCHIVES.name
    );
    tracing::error!(%archive, "this node {text}");
    (Cause::ArchiveEventsLost, text)
}

/// A full or failing disk has its own reports, and the task retries.
fn save(data_dir: &Path, memory: Memory) -> bool {
    let written = archive_memory::write(data_dir, &memory.json());
    written
        .inspect_err(|error| tracing::debug!(%error, "cannot save the archive's counter"))
        .is_ok()
}

impl Host for Core {
    fn shards(&self) -> u32 {
        self.gateway.placement().shards()
    }

    fn has_caught_up(&self) -> bool {
        let stopper = self.gateway.stopper();
        // A node whose disk is full needs the archive most.
        let is_current = |it: ShardStatus| it.failing.is_none_or(|(_, lack)| lack == Lack::Room);
        stopper.status().shards().all(|shard| shard.is_some_and(is_current))
    }

    async fn ask_shard(&self, shard: ShardId, step: Reconcile) -> Reply {
        self.gateway.reconcile(shard, step).await
    }

    /// A core must not wait for a disk.
    async fn save(&self, memory: Memory) -> bool {
        let data_dir = self.reconciling.data_dir.clone();
        let builder = thread::Builder::new().name("archive-counter".to_owned());
        let Ok(saving) = builder.spawn(move || save(&data_dir, memory)) else { return false };
        while !saving.is_finished() {
            rt::sleep(POLL).await;
        }
        saving.join().unwrap_or(false)
    }

    fn take_order(&self) -> Option<Order> {
        self.reconciling.operator.take_order()
    }

    fn publish(&self, report: Report) {
        self.reconciling.operator.publish(&report.problems);
        self.gateway.stopper().status().set_held_back(report.is_held_back);
    }
}
