//! Opens the shards of a starting server. A cluster node with damaged files starts empty instead.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use model::config::{Adapter, ServeConfig};
use model::error::Fatal;
use model::ids::{self, ShardId};
use model::intent::Intent;
use model::limits::ERASE_PASSES;
use net::{Links, Notices};
use node::storage::data_dir::provenance::Provenance;
use node::storage::open::{self, OpenError};
use node::{CoreThreads, DataDir, StartProgress};
use shard::cluster::Cluster;
use shard::cluster::crashes::Crashes;
use shard::cluster::replacement::{self, Decision, Rounds};
use shard::shard::{Options, Shard};

use crate::cluster::Membership;
use crate::failure::Failure;

/// A waiting node pauses this many times as long as it took to read its failing disk.
const RETRY_PAUSE_FACTOR: u32 = 10;

type Shards = Vec<(ShardId, Shard)>;

#[derive(Debug, Clone, Copy)]
pub(crate) struct Opener<'a> {
    pub(crate) threads: &'a CoreThreads,
    pub(crate) config: &'a ServeConfig,
    pub(crate) intent: &'a Intent,
    pub(crate) progress: &'a StartProgress,
    pub(crate) crashes: Crashes,
}

impl Opener<'_> {
    pub(crate) fn open_or_replace(
        self,
        data_dir: &mut DataDir,
        membership: &mut Membership,
    ) -> Result<Shards, Failure> {
        let Opener { config, intent, .. } = self;
        let cluster = membership.for_shards(config, intent);
        let error = match self.open(data_dir, &cluster) {
            Ok(shards) => return Ok(shards),
            Err(error) => error,
        };
        let may_replace = error.is_damage
            && config.replaces_damaged
            && membership.provenance() == Provenance::Original
            && replacement::may_request(&cluster, intent.protocol());
        let Some(links) = membership.links(config).filter(|_| may_replace) else {
            return Err(error.into());
        };
        data_dir.check_identity()?;
        tracing::error!(
            damage = error.text,
            "a file is damaged: the node replaces its data once the other nodes can do without it"
        );
        let reopened = self.await_consent(data_dir, &cluster, &links, error)?;
        // An operator may have moved files during a long wait.
        data_dir.check_identity()?;
        if let Some(shards) = reopened {
            tracing::warn!("the files are readable again: the node keeps its data; check its disk");
            return Ok(shards);
        }
        data_dir.discard_shards()?;
        membership.rejoin(data_dir.manifest());
        let member = data_dir.manifest().member();
        tracing::warn!(%member, "the damaged data is discarded: the node joins as a new member");
        Ok(self.open(data_dir, &membership.for_shards(config, intent))?)
    }

    /// Blocks until the other nodes can do without this node's files. Returns the shards instead
    /// if a read error was transient.
    fn await_consent(
        self,
        data_dir: &DataDir,
        cluster: &Cluster,
        links: &Links,
        mut error: OpenError,
    ) -> Result<Option<Shards>, OpenError> {
        let report = |reason: &str| {
            let what = format!("the other nodes before it replaces its damaged data: {reason}");
            self.progress.wait_for(what);
        };
        let (mut rounds, mut retry_at) = (Rounds::default(), Instant::now());
        let mut reason = "none has responded yet".to_owned();
        loop {
            report(&reason);
            thread::sleep(Duration::from_micros(replacement::PAUSE.as_micros()));
            // Wrong bytes only change if an operator puts files back, and those may be older.
            let (is_read_error, began) = (error.fatal == Fatal::Machine, Instant::now());
            if is_read_error && retry_at <= began {
                // Opening removes unused files, and those of an unfinished copy look unused.
                data_dir.check_identity()?;
                error = match self.open(data_dir, cluster) {
                    Err(error) if error.is_damage => error,
                    opened => return opened.map(Some),
                };
                retry_at = Instant::now() + began.elapsed() * RETRY_PAUSE_FACTOR;
                report(&reason);
            }
            let decision;
            (decision, reason) = links.request_replacement(self.intent, &mut rounds);
            match decision {
                Decision::Wait => {}
                Decision::Confirm => retry_at = began,
                Decision::Discard => return Ok(None),
                Decision::Exit => {
                    let text = format!("{}; the data is not replaced: {reason}", error.text);
                    return Err(OpenError::new(Fatal::Corruption, text));
                }
            }
        }
    }

    /// Opens each shard on the thread of its core.
    fn open(self, data_dir: &DataDir, cluster: &Cluster) -> Result<Shards, OpenError> {
        let Opener { threads, config, progress, crashes, .. } = self;
        let manifest = data_dir.manifest();
        let shards = manifest.placement.shards();
        let life = node::random_id().map_err(|error| {
            OpenError::new(Fatal::Failed, format!("no random numbers: {error}"))
        })?;
        let hot_bytes_max = config.event_store_bytes / u64::from(shards);
        let options = |shard: ShardId| {
            let log_id = manifest.identity(shard).log_id;
            Options {
                crashes,
                session_bytes_max: config.session_store_bytes / u64::from(shards),
                kept_events: config.archive.kept_events,
                erase_pause: shard_duration(config.erase_within) / ERASE_PASSES,
                scrub_interval: config.scrub_interval.map(shard_duration),
                lost_archives: config.archive.lost.clone(),
                has_archive: config.archive.adapter != Adapter::None,
                ..Options::new(
                    manifest.placement,
                    shard,
                    log_id,
                    life,
                    hot_bytes_max,
                    cluster.clone(),
                )
            }
        };
        open::expect(data_dir.path(), (0..shards).map(ShardId), progress);
        threads.open(shards, |shard| {
            let (path, options, progress) =
                (data_dir.path().to_owned(), options(shard), progress.clone());
            move || Ok((shard, open_shard(&path, options, &progress)?))
        })
    }
}

/// The warning of a node that has replaced its data since an operator last stopped it.
pub(crate) fn replacement_notices(data_dir: &DataDir) -> Notices {
    let notice = "discarded its damaged data at a start, for a copy from the other nodes; its log \
                  names the file; check its disk";
    let notices = Notices::default();
    notices.set(Vec::from_iter(data_dir.was_replaced().then(|| notice.to_owned())));
    notices
}

fn shard_duration(duration: Duration) -> ids::Duration {
    ids::Duration::from_micros(u64::try_from(duration.as_micros()).unwrap_or(u64::MAX))
}

fn open_shard(
    data_dir: &Path,
    options: Options,
    progress: &StartProgress,
) -> Result<Shard, OpenError> {
    let (start, number) = (Instant::now(), options.shard.0);
    let opened = open::open(data_dir, options, false, progress);
    // Opening has freed a segment, and applying the log allocates as much again.
    runtime::allocator::release_freed_memory();
    let (shard, found) = opened?;
    tracing::info!(
        shard = number,
        segments = found.segments,
        records = found.records,
        milliseconds = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX),
        "shard opened: checkpoint read, write-ahead log replayed"
    );
    if let Some((segment, byte)) = found.cut {
        tracing::warn!(
            shard = number,
            segment = segment.0,
            byte,
            "the log ended with an incomplete batch, which was never acknowledged; it was truncated there"
        );
    }
    Ok(shard)
}
