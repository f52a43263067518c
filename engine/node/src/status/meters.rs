//! Metrics of a shard and its core. The handles are made once, so that counting takes nanoseconds.

use std::cell::Cell;
use std::time::{Duration, Instant};

use metrics::{Counter, Gauge, Histogram, counter, gauge, histogram};
use model::ids::ShardId;
use model::metric::Metric;
use shard::Condition;
use shard::effect::{Facts, Gauges};

/// Counters and gauges of a shard.
#[derive(Debug)]
pub(crate) struct ShardMeters {
    /// In the order of [`COUNTERS`].
    counters: [Counter; COUNTERS.len()],
    /// In the order of [`GAUGES`].
    gauges: [Gauge; GAUGES.len()],
    /// The shard's part of [`Metric::TailEvents`]. Connections add the backlogs of tails.
    tail_events: Cell<u64>,
}

/// Reads a counter's value.
type Count = fn(&Facts) -> u64;
/// Reads a gauge's value.
type Level = fn(&Levels) -> u64;

const COUNTERS: [(Metric, Count); 37] = [
    (Metric::EventStoreWrites, |f| f.events_appended),
    (Metric::EventStorePayloadBytes, |f| f.event_bytes_appended),
    (Metric::EventStoreBackpressure, |f| f.backpressure),
    (Metric::SessionStoreBackpressure, |f| f.session_backpressure),
    (Metric::AppendsDeduped, |f| f.appends_deduped),
    (Metric::AppendsConflicted, |f| f.appends_conflicted),
    (Metric::LogBatches, |f| f.log_batches),
    (Metric::LogBytes, |f| f.log_bytes),
    (Metric::LogRecords, |f| f.log_records),
    (Metric::TailEvents, |f| f.tail_events),
    (Metric::TailsTooSlow, |f| f.tails_too_slow),
    (Metric::Checkpoints, |f| f.checkpoints),
    (Metric::ReadRounds, |f| f.read_rounds),
    (Metric::ChunkReads, |f| f.chunk_reads),
    (Metric::ChunkBlocksScrubbed, |f| f.blocks_scrubbed),
    (Metric::ChunkReadFailures, |f| f.chunk_read_failures),
    (Metric::ChunkBlocksRepaired, |f| f.chunk_blocks_repaired),
    (Metric::ChunksRepacked, |f| f.chunks_repacked),
    (Metric::ChunksMerged, |f| f.chunks_merged),
    (Metric::TableReads, |f| f.table_reads),
    (Metric::TableMerges, |f| f.table_merges),
    (Metric::TableFlushedBytes, |f| f.table_bytes_flushed),
    (Metric::TableMergedBytes, |f| f.table_bytes_merged),
    (Metric::ErasedBytes, |f| f.erased_bytes),
    (Metric::ErasuresFailed, |f| f.erasures_failed),
    (Metric::ArchiveEvictedBytes, |f| f.evicted_bytes),
    (Metric::ArchiveEvictionRecords, |f| f.eviction_records),
    (Metric::ArchiveEvictionsRefused, |f| f.evictions_refused),
    (Metric::ArchiveReads, |f| f.archive_reads),
    (Metric::ArchiveReadFailures, |f| f.archive_read_failures),
    (Metric::ElectionsWon, |f| f.elections_won),
    (Metric::LeadershipsGiven, |f| f.leaderships_given),
    (Metric::GroupsDropped, |f| f.groups_dropped),
    (Metric::LeadershipsDropped, |f| f.leaderships_dropped),
    (Metric::SnapshotsSent, |f| f.snapshots_sent),
    (Metric::SnapshotsInstalled, |f| f.snapshots_installed),
    (Metric::LearnerWaits, |f| f.learner_waits),
];

const GAUGES: [(Metric, Level); 21] = [
    (Metric::Sessions, |l| l.shard.sessions),
    (Metric::GroupsToErase, |l| l.shard.leftovers),
    (Metric::DeletionsPending, |l| l.shard.deletions_pending),
    (Metric::Tails, |l| l.shard.tails),
    (Metric::EventStoreBytes, |l| l.shard.hot_bytes),
    (Metric::SessionStoreBytes, |l| l.shard.session_bytes),
    (Metric::SessionsResident, |l| l.shard.sessions_resident),
    (Metric::TableBytes, |l| l.shard.table_bytes),
    (Metric::TableIndexBytes, |l| l.shard.table_index_bytes),
    (Metric::LogSegments, |l| l.shard.log_segments),
    (Metric::ChunksToRepack, |l| l.shard.chunks_to_repack),
    (Metric::GroupsNotReady, |l| l.shard.groups_not_ready),
    (Metric::GroupsHosted, |l| l.shard.groups_hosted),
    (Metric::GroupsLed, |l| l.shard.groups_led),
    (Metric::GroupsShort, |l| l.shard.groups_short),
    (Metric::GroupsOfOneZone, |l| l.shard.groups_of_one_zone),
    (Metric::GroupsQuiet, |l| l.shard.groups_quiet),
    (Metric::NoSpace, |l| u64::from(l.conditions.contains(&Condition::NoSpace))),
    (Metric::Slow, |l| u64::from(l.conditions.contains(&Condition::ShortOfCpu))),
    (Metric::RequestsWaiting, |l| l.requests as u64),
    (Metric::RequestBytesWaiting, |l| l.request_bytes as u64),
];

/// How full a shard and its inbox are.
#[derive(Debug)]
pub(crate) struct Levels {
    pub(crate) shard: Gauges,
    pub(crate) conditions: Vec<Condition>,
    /// Requests that were admitted and not yet answered.
    pub(crate) requests: usize,
    /// Bytes of those requests.
    pub(crate) request_bytes: usize,
}

impl ShardMeters {
    /// Makes the handles, labelled with the shard.
    pub(crate) fn new(shard: ShardId) -> ShardMeters {
        let label = shard.0.to_string();
        let counters = COUNTERS.map(|(metric, _)| match metric {
            // A shard refuses for this reason only. The HTTP layer counts other reasons.
            Metric::EventStoreBackpressure => {
                counter!(metric.name(), "shard" => label.clone(), "reason" => "memory_limit")
            }
            _ => counter!(metric.name(), "shard" => label.clone()),
        });
        let gauges = GAUGES.map(|(metric, _)| gauge!(metric.name(), "shard" => label.clone()));
        ShardMeters { counters, gauges, tail_events: Cell::new(0) }
    }

    /// Updates the counters.
    pub(crate) fn count(&self, facts: &Facts) {
        for (counter, (metric, read)) in self.counters.iter().zip(COUNTERS) {
            let count = read(facts);
            if matches!(metric, Metric::TailEvents) {
                counter.increment(count - self.tail_events.replace(count));
            } else {
                counter.absolute(count);
            }
        }
    }

    /// Updates the gauges.
    pub(crate) fn show(&self, levels: &Levels) {
        for (gauge, (_, read)) in self.gauges.iter().zip(GAUGES) {
            // Exact up to 2^53, far more than any of these values.
            gauge.set(read(levels) as f64);
        }
    }
}

/// Measures log writes, from submission until they are durable.
#[derive(Debug)]
pub(crate) struct LogMeters {
    seconds: Histogram,
    submitted: Cell<Option<Instant>>,
}

impl LogMeters {
    pub(crate) fn new(shard: ShardId) -> LogMeters {
        let seconds = histogram!(Metric::LogSync.name(), "shard" => shard.0.to_string());
        LogMeters { seconds, submitted: Cell::new(None) }
    }

    pub(crate) fn submitted(&self, now: Instant) {
        self.submitted.set(Some(now));
    }

    /// Notes that the batch is durable. Returns how long that took.
    pub(crate) fn durable(&self, now: Instant) -> Duration {
        let took = self.submitted.take().map_or(Duration::ZERO, |at| now - at);
        self.seconds.record(took);
        took
    }
}

/// Counts what a core's queues refuse.
#[derive(Debug)]
pub(crate) struct QueueMeters {
    /// By inboxes of this core's shards.
    pub(crate) inbox: Counter,
    /// By queues to other cores.
    pub(crate) mesh: Counter,
    /// Replies and tails for other nodes' clients.
    pub(crate) clients: Counter,
    /// Other nodes' messages, by inboxes of this core's shards.
    pub(crate) peer_inbox: Counter,
    /// Other nodes' messages, by queues to other cores.
    pub(crate) peer_mesh: Counter,
    /// Requests, responses and tails' messages that arrived from other cores.
    pub(crate) client_crossings: Counter,
    /// Raft messages that did.
    pub(crate) raft_crossings: Counter,
}

impl QueueMeters {
    pub(crate) fn new(core: usize) -> QueueMeters {
        let refusals = |queue: &'static str| {
            let core = core.to_string();
            counter!(Metric::QueueRefusals.name(), "core" => core, "queue" => queue)
        };
        let dropped = |reason: &'static str| {
            let core = core.to_string();
            counter!(Metric::PeerMessagesDropped.name(), "core" => core, "reason" => reason)
        };
        let crossings = |kind: &'static str| counter!(Metric::CoreMessages.name(), "core" => core.to_string(), "kind" => kind);
        QueueMeters {
            client_crossings: crossings("client"),
            raft_crossings: crossings("raft"),
            inbox: refusals("inbox"),
            mesh: refusals("mesh"),
            clients: refusals("clients"),
            peer_inbox: dropped("inbox"),
            peer_mesh: dropped("mesh"),
        }
    }
}
