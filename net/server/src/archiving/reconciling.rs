//! Connects the comparison of node and archive to the data directory, the shards and the operator.

use std::collections::BTreeSet;
use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use archive::reconcile::{Host, Memory, Peer, PeerArchive, Report, Start};
use archive::{ArchiveError, ArchiveResult, ArchivedRestrictions, Archiver};
use model::api::Reply;
use model::cluster::NodeName;
use model::config::{Adapter, LOST_ARCHIVES, ServeConfig};
use model::health::Cause;
use model::ids::{ArchiveId, Micros, ShardId};
use model::json::Json;
use model::reconcile::{Order, Reconcile};
use net::Reconciliation;
use node::storage::archive_memory;
use node::storage::data_dir::provenance::Provenance;
use node::{DataDir, NodeStatus, ShardStatus};
use shard::effect::Lack;
use shard::shard::Shard;

use super::Core;

const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Whether the server has stopped. Held while the memory is written: the tasks outlast the cores.
static HAS_STOPPED: Mutex<bool> = Mutex::new(false);

#[derive(Debug, Clone)]
pub(crate) struct Reconciling {
    pub(crate) start: Start,
    pub(crate) operator: Reconciliation,
    data_dir: PathBuf,
    /// The data nodes of the settings.
    configured: Vec<NodeName>,
}

/// Reads the node's memory of its archive, and records whether the directory is a copy. Joining the
/// cluster makes a single node's copy the original, so this must come first.
pub(crate) fn recall(data_dir: &DataDir, config: &ServeConfig) -> Memory {
    if config.archive.adapter == Adapter::None {
        return Memory::default();
    }
    let mut memory = load(data_dir.path()).unwrap_or_else(|error| {
        let file = archive_memory::FILE;
        tracing::warn!(file, error, "cannot read the file; the node compares all sessions instead");
        Memory::default()
    });
    if data_dir.provenance() == Provenance::Backup {
        memory = memory.of_backup();
    }
    if data_dir.provenance() != Provenance::Original {
        memory.is_copy = true;
        save(data_dir.path(), memory);
    }
    memory
}

/// Records the clean stop of a single node, which spares a moved directory the comparison.
pub(crate) fn record_stop(config: &ServeConfig, node: &NodeStatus, archiver: &Archiver) {
    *HAS_STOPPED.lock().unwrap_or_else(PoisonError::into_inner) = true;
    let is_alone = node.intent().write(&config.cluster.write) == [config.cluster.own.clone()];
    if !is_alone {
        return;
    }
    if let Ok(memory) = load(&config.data_dir) {
        save(&config.data_dir, memory.stopped(archiver.status().holder.directory));
    }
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
            checkpointed: shards
                .iter()
                .find_map(|it| it.1.checkpointed_archive())
                .filter(|_| is_alone),
            lost: config.archive.lost.clone(),
            created_at: Micros(data_dir.manifest().made_at),
            is_alone,
            pause: interval.saturating_mul(2).clamp(PAUSE_MIN, PAUSE_MAX),
        };
        Reconciling {
            start,
            operator,
            data_dir: data_dir.path().to_owned(),
            configured: config.cluster.write.clone(),
        }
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

fn peer(report: &[u8]) -> Peer {
    let report = Json::parse(report).unwrap_or_default();
    let id = |text: Json<'_>| u64::from_str_radix(&text.as_str()?, 16).ok().map(ArchiveId);
    match report.get("archive") {
        None => Peer::default(),
        Some(archive) if archive.is_null() => {
            Peer { place: PeerArchive::Unconfigured, trusted: None }
        }
        Some(archive) => Peer {
            place: id(archive.member("id")).map_or(PeerArchive::Unknown, PeerArchive::Found),
            trusted: id(archive.member("trusted")),
        },
    }
}

fn load(data_dir: &Path) -> Result<Memory, String> {
    let json = archive_memory::read(data_dir).map_err(|error| error.to_string())?;
    json.map_or(Ok(Memory::default()), |it| Memory::parse(&it).map_err(|error| error.to_string()))
}

/// A full or failing disk has its own reports, and the task retries.
fn save(data_dir: &Path, memory: Memory) -> bool {
    let written = archive_memory::write(data_dir, &memory.json());
    written
        .inspect_err(|error| tracing::debug!(%error, "cannot save the archive's counter"))
        .is_ok()
}

impl Host for Core<'_> {
    fn shards(&self) -> u32 {
        self.shards
    }

    async fn has_caught_up(&self) -> bool {
        // A node whose disk is full needs the archive most.
        let is_current = |it: ShardStatus| it.failing.is_none_or(|(_, lack)| lack == Lack::Room);
        self.shard_statuses().await.into_iter().all(|shard| shard.is_some_and(is_current))
    }

    async fn ask_shard(&self, shard: ShardId, step: Reconcile) -> Reply {
        self.on_core(async move |gateway| gateway.reconcile(shard, step).await).await
    }

    async fn peers(&self) -> Vec<Peer> {
        let status = self.stopper.status();
        let mut peers = Vec::new();
        let nodes = status.intent().write(&self.reconciling.configured);
        for node in nodes.iter().map(NodeName::tag).filter(|it| *it != status.own()) {
            let report = self.on_core(async move |gateway| gateway.report_of(node).await).await;
            peers.push(peer(&report.unwrap_or_default()));
        }
        peers
    }

    async fn merge_restrictions(&self) -> ArchiveResult<Option<String>> {
        let ArchivedRestrictions { restrictions, damage } =
            ArchivedRestrictions::read(self.worker).await?;

        let operator = self.operator.clone();
        self.on_core(async move |gateway| {
            operator.merge_restrictions(gateway, &restrictions).await
        })
        .await
        .map_err(ArchiveError::Transient)?;
        self.auth.callers.set_awaits_archive(false);
        Ok(damage)
    }

    async fn save(&self, memory: Memory) -> bool {
        let data_dir = self.reconciling.data_dir.clone();
        let saved = tokio::task::spawn_blocking(move || {
            let has_stopped = HAS_STOPPED.lock().unwrap_or_else(PoisonError::into_inner);
            (!*has_stopped).then(|| save(&data_dir, memory))
        });
        // After a stop, the task must not go on to raise the counter.
        let Ok(Some(is_saved)) = saved.await else { return pending().await };
        is_saved
    }

    fn take_order(&self) -> Option<Order> {
        self.reconciling.operator.take_order()
    }

    fn publish(&self, report: Report) {
        // The comparison can also end without a merge: by a waiver, or for a moved directory.
        if !report.is_held_back {
            self.auth.callers.set_awaits_archive(false);
        }
        self.reconciling.operator.publish(&report.problems);
        self.stopper.status().set_held_back(report.is_held_back);
        let losses = [Cause::ArchiveChanged, Cause::ArchiveIncomplete, Cause::ArchiveEventsLost];
        let doubts = report.problems.iter().any(|(cause, _)| losses.contains(cause));
        self.stopper.status().set_doubts_archive(doubts);
    }
}
