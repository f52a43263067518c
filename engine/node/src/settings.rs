//! The settings of a node at its start: how it uses the machine, and the listeners that run beside
//! its shards.

use std::future::Future;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;

use model::ids::Placement;
use model::intent::Intent;
use runtime::SyncStrategy;
use shard::cluster::Cluster;

use crate::routing::gateway::Gateway;
use crate::storage::archive::Archive;

/// How a node uses its machine.
#[derive(Debug, Clone)]
pub struct Settings {
    /// The directory with the shards' directories, which exist.
    pub data_dir: PathBuf,
    /// Number of cores to use; `None` for all that the process may run on.
    pub cores: Option<usize>,
    /// How sessions map to shards.
    pub placement: Placement,
    /// How log batches become durable.
    pub sync: SyncStrategy,
    /// Bytes of one log segment; the shards must have been opened with the same value.
    pub segment_bytes: u64,
    /// This node and the others of its cluster.
    pub cluster: Cluster,
    /// The operators' commands that the node knew when it last ran.
    pub intent: Intent,
    /// Where to read events that have left the disk, if an archive is configured.
    pub archive: Option<Arc<dyn Archive>>,
}

/// Runs beside the shards of each core: listeners and connections. Called once on every core. It
/// returns when its listeners are closed, soon after [`Gateway::stopped`] resolves. An error stops
/// the node.
pub type ListenerTask =
    Arc<dyn Fn(Gateway) -> Pin<Box<dyn Future<Output = Result<(), String>>>> + Send + Sync>;
