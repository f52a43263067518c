//! The table of all metrics: name, type, unit, labels, help, and the bounds of histogram buckets.
//! Code that records a metric takes its name from here, so each name occurs once in the project.
//!
//! Labels only have values of closed sets, never an id of a session, an event or a client: the
//! number of time series does not depend on what clients send. `shard` and `core` are numbers
//! from 0. `tenant_id` is `service` for all tenants together. If the operator has a port of its
//! own, it has the names of the first thousand tenants there; the others share one name.

/// The type of a metric.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Kind {
    /// It only grows.
    Counter,
    /// It goes up and down.
    Gauge,
    /// It counts samples by size. The numbers are the upper bounds of the buckets, ascending, in
    /// the unit of the metric.
    Histogram(&'static [f64]),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A number of things.
    Count,
    Bytes,
    Seconds,
    /// Milliseconds, for metrics whose published name has that unit.
    Milliseconds,
}

/// Buckets for latencies that clients see, in milliseconds.
const EDGE_MS: &[f64] = &[
    1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 40.0, 50.0, 75.0, 100.0, 125.0, 150.0, 200.0, 300.0, 500.0,
    1000.0, 2000.0,
];

/// Buckets for an event's payload, in bytes.
const PAYLOAD_BYTES: &[f64] =
    &[128.0, 512.0, 1024.0, 4096.0, 16384.0, 65536.0, 262_144.0, 1_048_576.0];

/// Buckets for one write and sync, in seconds: a good device needs 0.1 ms, a poor one 10 ms.
const SYNC_SECONDS: &[f64] = &[
    0.000_05, 0.000_1, 0.000_15, 0.000_2, 0.000_3, 0.000_5, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05,
    0.1, 0.5, 1.0, 5.0,
];

/// Buckets for the time in which a core's turn delayed its other tasks, in seconds.
const STALL_SECONDS: &[f64] = &[0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.5, 1.0, 5.0];

/// Buckets for one write to the archive, in milliseconds.
const FLUSH_MS: &[f64] =
    &[1.0, 5.0, 10.0, 25.0, 50.0, 100.0, 250.0, 500.0, 1000.0, 2500.0, 5000.0, 10000.0];

/// Buckets for the events and bytes of one write to the archive.
const FLUSH_ROWS: &[f64] = &[1.0, 10.0, 50.0, 100.0, 500.0, 1000.0, 2000.0, 5000.0, 10000.0];
const FLUSH_BYTES: &[f64] = &[1024.0, 10240.0, 102_400.0, 1_048_576.0, 10_485_760.0, 52_428_800.0];

const ARCHIVED_EVENT_BYTES: &[f64] =
    &[100.0, 1000.0, 5000.0, 10000.0, 50000.0, 100_000.0, 1_000_000.0];

/// Buckets for a message's tokens.
const MESSAGE_TOKENS: &[f64] = &[10.0, 50.0, 100.0, 500.0, 1000.0, 5000.0, 10000.0];

/// Metrics that are also exported under the names they had in earlier versions.
pub const OLDER_NAMES: &[(Metric, &str)] = &[
    (Metric::ArchivePendingRows, "fastpaca_archive_pending_rows"),
    (Metric::ArchivePendingRows, "fastpaca_archive_lag"),
    (Metric::ArchivePendingRows, "starcite_archive_lag"),
    (Metric::ArchivePendingSessions, "fastpaca_archive_pending_contexts"),
    (Metric::ArchivePendingSessions, "fastpaca_archive_pending_conversations"),
    (Metric::ArchiveFlushDuration, "fastpaca_archive_flush_duration_ms"),
    (Metric::ArchiveAttempted, "fastpaca_archive_attempted_total"),
    (Metric::ArchiveInserted, "fastpaca_archive_inserted_total"),
    (Metric::ArchiveBytesAttempted, "fastpaca_archive_bytes_attempted_total"),
    (Metric::ArchiveBytesInserted, "fastpaca_archive_bytes_inserted_total"),
];

macro_rules! metrics {
    ($($variant:ident $name:literal $kind:expr, $unit:ident, $labels:expr, $help:literal;)*) => {
        /// A metric. It has one time series for each set of label values.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Metric {
            $(#[doc = concat!("`", $name, "`: ", $help)] $variant,)*
        }

        impl Metric {
            /// Every metric, in the order of the table.
            pub const ALL: &[Metric] = &[$(Metric::$variant),*];

            /// The name in the Prometheus exposition.
            pub const fn name(self) -> &'static str {
                match self { $(Metric::$variant => $name),* }
            }

            pub const fn kind(self) -> Kind {
                use Kind::{Counter, Gauge, Histogram};
                match self { $(Metric::$variant => $kind),* }
            }

            pub const fn unit(self) -> Unit {
                match self { $(Metric::$variant => Unit::$unit),* }
            }

            pub const fn labels(self) -> &'static [&'static str] {
                match self { $(Metric::$variant => &$labels),* }
            }

            /// One sentence for readers of the exposition.
            pub const fn help(self) -> &'static str {
                match self { $(Metric::$variant => $help),* }
            }
        }
    };
}

metrics! {
    // HTTP and WebSocket.
    IngestEdge "starcite_ingest_edge_total" Counter, Count, ["operation", "outcome", "error_reason", "tenant_id"],
        "Writes completed: create_session, update_session, append_event.";
    EventsAppend "starcite_events_append_total" Counter, Count, ["tenant_id"],
        "Events appended and acknowledged, retries not counted.";
    EventsPayloadBytes "starcite_events_payload_bytes" Histogram(PAYLOAD_BYTES), Bytes, ["tenant_id"],
        "Payload of events appended and acknowledged.";
    SessionCreate "starcite_session_create_total" Counter, Count, ["tenant_id"],
        "Sessions created.";
    EdgeHttp "starcite_edge_http_total" Counter, Count, ["method", "status_class"],
        "HTTP responses sent.";
    EdgeHttpDuration "starcite_edge_http_duration_ms" Histogram(EDGE_MS), Milliseconds, ["method"],
        "Time from a request's head to its response.";
    Request "starcite_request_total" Counter, Count, ["operation", "phase", "outcome", "error_reason"],
        "Appends submitted to a shard, by outcome.";
    RequestDuration "starcite_request_duration_ms" Histogram(EDGE_MS), Milliseconds, ["operation", "phase", "outcome"],
        "Time from parsing an append until its shard responds.";
    Read "starcite_read_total" Counter, Count, ["operation", "outcome"],
        "Batches of events a tail received: tail_catchup from the log, tail_live as they were appended.";
    TailCursorLookup "starcite_tail_cursor_lookup_total" Counter, Count, ["source", "result", "tenant_id"],
        "Tails opened, at 0 (replay, hit) or at a later cursor (live, hit), and tails that failed to read (replay, error).";
    TailWriteBytes "starcite_tail_write_bytes_total" Counter, Bytes, [],
        "Bytes of events written to tails.";
    TailsClosed "starcite_tails_closed_total" Counter, Count, ["reason"],
        "Tails ended, by reason.";
    Connections "starcite_connections" Gauge, Count, ["core"],
        "Connections open, tails included; a stream of HTTP/2 counts as one.";
    ResponseBytes "starcite_memory_layout_response_bytes" Gauge, Bytes, ["core"],
        "Bytes of large responses and tails that their clients have not received yet.";
    ConnectionsRefused "starcite_connections_refused_total" Counter, Count, ["core"],
        "Connections refused with 503 because too many were open.";
    CallerRefusals "starcite_caller_refusals_total" Counter, Count, ["tenant_id", "reason"],
        "Requests refused at a shared bound, at a rate limit, or because of a suspension or revocation.";
    ConnectionsTimedOut "starcite_connections_timed_out_total" Counter, Count, ["reason"],
        "Connections closed for being idle or slow, by the phase that timed out: idle, head, body, write.";
    TlsHandshakesFailed "starcite_tls_handshakes_failed_total" Counter, Count, [],
        "Failed TLS handshakes: the client sends plain text, or does not trust the certificate.";
    TlsCertificateExpiry "starcite_tls_certificate_expiry_timestamp_seconds" Gauge, Seconds, [],
        "Earliest expiry in the certificate chain for clients, in seconds since 1970.";
    MessagesAppend "fastpaca_messages_append_total" Counter, Count, ["role", "source"],
        "Messages appended to contexts and conversations, by who counted their tokens: client or server.";
    MessagesTokens "fastpaca_messages_token_count" Histogram(MESSAGE_TOKENS), Count, ["role", "source"],
        "Tokens of the messages appended to contexts and conversations.";
    ContextSockets "starcite_context_sockets" Gauge, Count, [],
        "WebSockets of contexts and conversations that are open.";
    // Shards.
    EventStoreWrites "starcite_event_store_writes_total" Counter, Count, ["shard"],
        "Events stored, retries not counted.";
    EventStorePayloadBytes "starcite_event_store_payload_bytes" Counter, Bytes, ["shard"],
        "Bytes of events stored.";
    EventStoreBackpressure "starcite_event_store_backpressure_total" Counter, Count, ["shard", "reason"],
        "Requests refused for lack of space: in memory, in the log, or on disk.";
    EventStoreBytes "starcite_memory_layout_event_store_bytes" Gauge, Bytes, ["shard"],
        "Bytes of memory that packed events take.";
    EventStoreLimitBytes "starcite_memory_layout_event_store_limit_bytes" Gauge, Bytes, [],
        "Limit on the bytes of events in memory, for the whole node.";
    SessionStoreBackpressure "starcite_session_store_backpressure_total" Counter, Count, ["shard"],
        "New sessions and longer metadata refused because sessions have reached their memory limit.";
    SessionStoreBytes "starcite_memory_layout_session_store_bytes" Gauge, Bytes, ["shard"],
        "Bytes that sessions hold in memory apart from their events: ids, titles, metadata, producers.";
    SessionsResident "starcite_sessions_resident" Gauge, Count, ["shard"],
        "Sessions that are in memory. The others are read from tables on demand.";
    TableBytes "starcite_table_bytes" Gauge, Bytes, ["shard"],
        "Bytes of the tables that hold sessions on disk.";
    TableIndexBytes "starcite_table_index_bytes" Gauge, Bytes, ["shard"],
        "Bytes of memory for the indexes and filters of those tables.";
    SessionStoreLimitBytes "starcite_memory_layout_session_store_limit_bytes" Gauge, Bytes, [],
        "Limit on the memory of sessions, for the whole node.";
    AppendsDeduped "starcite_appends_deduped_total" Counter, Count, ["shard"],
        "Appends recognized as retries.";
    AppendsConflicted "starcite_appends_conflicted_total" Counter, Count, ["shard"],
        "Appends refused for a conflict.";
    Sessions "starcite_sessions" Gauge, Count, ["shard"],
        "Sessions.";
    DeletionsPending "starcite_deletions_pending" Gauge, Count, ["shard"],
        "Deletions and redactions that are not yet erased from every node and the archive.";
    ErasedBytes "starcite_erased_bytes_total" Counter, Bytes, ["shard"],
        "Bytes of deleted or redacted events that were overwritten on the node's disk.";
    ErasuresFailed "starcite_erasures_failed_total" Counter, Count, ["shard"],
        "Files in which deleted events could not be overwritten, and failed reads of events that forks keep. Each failure is retried.";
    Tails "starcite_tails" Gauge, Count, ["shard"],
        "Open tails.";
    TailEvents "starcite_tail_events_total" Counter, Count, ["shard"],
        "Events delivered to tails.";
    TailsTooSlow "starcite_tails_too_slow_total" Counter, Count, ["shard"],
        "Tails ended because their connections did not keep up.";
    GroupsNotReady "starcite_groups_not_ready" Gauge, Count, ["shard"],
        "Groups in which this node should vote but does not yet, that cannot commit, or that are not caught up here.";
    GroupsHosted "starcite_groups_hosted" Gauge, Count, ["shard"],
        "Groups this node is a member of.";
    GroupsLed "starcite_groups_led" Gauge, Count, ["shard"],
        "Groups that this node leads.";
    GroupsShort "starcite_groups_short_of_copies" Gauge, Count, ["shard"],
        "Groups led here that have fewer copies than the replication factor.";
    GroupsOfOneZone "starcite_groups_lost_with_a_zone" Gauge, Count, ["shard"],
        "Groups led here that would have no majority if one zone failed.";
    GroupsQuiet "starcite_groups_quiet" Gauge, Count, ["shard"],
        "Idle groups, which send no heartbeats.";
    ElectionsWon "starcite_elections_won_total" Counter, Count, ["shard"],
        "Times this node became the leader of a group.";
    LeadershipsGiven "starcite_leaderships_given_total" Counter, Count, ["shard"],
        "Leaderships transferred to another node.";
    LeadershipsDropped "starcite_leaderships_dropped_total" Counter, Count, ["shard"],
        "Leaderships given up because the log's disk stalled.";
    GroupsDropped "starcite_groups_dropped_total" Counter, Count, ["shard"],
        "Groups whose sessions the node has dropped after they moved to other nodes.";
    GroupsToErase "starcite_groups_to_erase" Gauge, Count, ["shard"],
        "Groups that have left the node, and whose events are yet to be erased from its disk.";
    SnapshotsSent "starcite_snapshots_sent_total" Counter, Count, ["shard"],
        "Snapshots sent completely to other nodes.";
    SnapshotsInstalled "starcite_snapshots_installed_total" Counter, Count, ["shard"],
        "Snapshots installed from other nodes.";
    LearnerWaits "starcite_learner_waits_total" Counter, Count, ["shard"],
        "Times a group began to wait for a learner, or for a voter that delays a node's replacement. During the wait, the group refuses writes that its log cannot retain.";
    NoSpace "starcite_no_space" Gauge, Count, ["shard"],
        "1 while the disk lacks space for appends or for a copy of a group, else 0.";
    Slow "starcite_slow" Gauge, Count, ["shard"],
        "1 while a shard is short of CPU time and leads only groups that no other node can lead, else 0.";
    LogBatches "starcite_log_batches_total" Counter, Count, ["shard"],
        "Batches written to the log.";
    LogBytes "starcite_log_bytes_total" Counter, Bytes, ["shard"],
        "Bytes of the batches written to the log.";
    LogRecords "starcite_log_records_total" Counter, Count, ["shard"],
        "Records in the batches written to the log.";
    LogSync "starcite_log_sync_seconds" Histogram(SYNC_SECONDS), Seconds, ["shard"],
        "Time from submitting a batch to the device until the batch is durable.";
    LogSegments "starcite_log_segments" Gauge, Count, ["shard"],
        "Segments the log holds.";
    Checkpoints "starcite_checkpoints_total" Counter, Count, ["shard"],
        "Checkpoints published.";
    ReadRounds "starcite_read_rounds_total" Counter, Count, ["shard"],
        "Heartbeat rounds that confirmed a leader for reads on this node.";
    ChunkReads "starcite_chunk_reads_total" Counter, Count, ["shard"],
        "Blocks of sealed chunks read for replay.";
    ChunkBlocksScrubbed "starcite_chunk_blocks_scrubbed_total" Counter, Count, ["shard"],
        "Blocks of sealed chunks that the scrub has checked.";
    ChunkReadFailures "starcite_chunk_read_failures_total" Counter, Count, ["shard"],
        "Blocks of sealed chunks that could not be read or failed their checksum.";
    ChunkBlocksRepaired "starcite_chunk_blocks_repaired_total" Counter, Count, ["shard"],
        "Damaged blocks that were repaired from another node or from the archive.";
    ChunksMerged "starcite_chunks_merged_total" Counter, Count, ["shard"],
        "Small chunks that were merged into larger ones.";
    TableReads "starcite_table_reads_total" Counter, Count, ["shard"],
        "Pages of tables that were read to find sessions on disk.";
    TableMerges "starcite_table_merges_total" Counter, Count, ["shard"],
        "Merges of several tables into one.";
    TableFlushedBytes "starcite_table_flushed_bytes_total" Counter, Bytes, ["shard"],
        "Bytes of tables that flushes have written.";
    TableMergedBytes "starcite_table_merged_bytes_total" Counter, Bytes, ["shard"],
        "Bytes of tables that merges have written.";
    ChunksToRepack "starcite_chunks_to_repack" Gauge, Count, ["shard"],
        "Chunks of the format before 0.3.0. The node rewrites them in the background.";
    ChunksRepacked "starcite_chunks_repacked_total" Counter, Count, ["shard"],
        "Chunks of the format before 0.3.0 that were rewritten.";
    RequestsWaiting "starcite_requests_waiting" Gauge, Count, ["shard"],
        "Requests in flight at the shard.";
    RequestBytesWaiting "starcite_request_bytes_waiting" Gauge, Bytes, ["shard"],
        "Bytes of the requests in flight at the shard.";
    QueueRefusals "starcite_queue_refusals_total" Counter, Count, ["core", "queue"],
        "Requests refused because a queue was full: inbox of a shard, mesh between cores, budgets for bodies and for responses, replies and tails for other nodes' clients.";
    CoreMessages "starcite_core_messages_total" Counter, Count, ["core", "kind"],
        "Messages that the core received from the node's other cores: client for requests, responses and tails, or raft.";
    // Cluster.
    NodesElsewhere "starcite_nodes_of_other_clusters" Gauge, Count, [],
        "Configured nodes that belong to another cluster.";
    PeerConnections "starcite_peer_connections" Gauge, Count, ["core", "lane", "direction"],
        "Open connections with other nodes: out or in.";
    PeerBytes "starcite_peer_bytes_total" Counter, Bytes, ["core", "lane", "direction"],
        "Bytes of frames sent to other nodes (out) and received from them (in).";
    PeerFrames "starcite_peer_frames_total" Counter, Count, ["core", "lane", "direction"],
        "Those frames.";
    PeerMessagesDropped "starcite_peer_messages_dropped_total" Counter, Count, ["core", "reason"],
        "Messages to and from other nodes that were dropped and will be retried: unconnected, full, too_large, inbox, mesh.";
    PeerHandshakesFailed "starcite_peer_handshakes_failed_total" Counter, Count, ["core", "direction", "reason"],
        "Handshakes with other nodes that failed: unreachable, timeout, broken, malformed, secret, tls, refused, refuses.";
    // Archive.
    ArchiveUp "starcite_archive_up" Gauge, Count, [],
        "1 while the archive can be used, else 0.";
    ArchiveRenewalFailing "starcite_archive_renewal_failing" Gauge, Count, [],
        "1 while the node cannot renew its S3 credentials, else 0.";
    ArchiveConflicts "starcite_archive_conflicts" Gauge, Count, [],
        "Sessions that are not archived because the archive holds conflicting events, up to 100.";
    ArchivePendingSessions "starcite_archive_pending_sessions" Gauge, Count, ["core"],
        "Sessions led by this node that are not completely archived.";
    ArchivePendingRows "starcite_archive_pending_rows" Gauge, Count, ["core"],
        "Events that are not archived yet, in sessions led by this node.";
    ArchiveAttempted "starcite_archive_attempted_total" Counter, Count, [],
        "Events written to the archive, including archived events that were rewritten with their object.";
    ArchiveInserted "starcite_archive_inserted_total" Counter, Count, [],
        "Events written to the archive for the first time.";
    ArchiveBytesAttempted "starcite_archive_bytes_attempted_total" Counter, Bytes, [],
        "Bytes of the events written to the archive.";
    ArchiveBytesInserted "starcite_archive_bytes_inserted_total" Counter, Bytes, [],
        "Bytes of the events written to the archive for the first time.";
    ArchiveFlushDuration "starcite_archive_flush_duration_ms" Histogram(FLUSH_MS), Milliseconds, [],
        "Duration of one write of a session's events to the archive, including retries.";
    ArchiveBatchRows "starcite_archive_batch_rows" Histogram(FLUSH_ROWS), Count, ["tenant_id"],
        "New events in one write to the archive.";
    ArchiveBatchBytes "starcite_archive_batch_bytes" Histogram(FLUSH_BYTES), Bytes, ["tenant_id"],
        "Bytes of the new events in one write to the archive.";
    ArchiveEventBytes "starcite_archive_event_bytes" Histogram(ARCHIVED_EVENT_BYTES), Bytes, ["tenant_id"],
        "Bytes of each newly archived event.";
    ArchiveRequests "starcite_archive_requests_total" Counter, Count, ["operation", "outcome"],
        "Requests to a bucket, which stores charge for: get, put, list, delete; ok, refused by a condition, or error.";
    ArchiveEvictionRecords "starcite_archive_eviction_records_total" Counter, Count, ["shard"],
        "Records of sessions that complete evictions and the searches before them have examined.";
    ArchiveEvictedBytes "starcite_archive_evicted_bytes_total" Counter, Bytes, ["shard"],
        "Bytes of JSON in the archived events that were evicted from the node's disk.";
    ArchiveEvictionsRefused "starcite_archive_evictions_refused_total" Counter, Count, ["shard"],
        "Blocks that were not evicted because their events differ from the archive's or are missing there.";
    ArchiveReads "starcite_archive_reads_total" Counter, Count, ["shard"],
        "Reads of events that are not on the node's disk any more.";
    ArchiveReadFailures "starcite_archive_read_failures_total" Counter, Count, ["shard"],
        "Reads of evicted events that the archive failed to serve.";
    DiskExcessBytes "starcite_disk_excess_bytes" Gauge, Bytes, [],
        "Bytes by which the data directory exceeds `STARCITE_DISK_MAX_SIZE`.";
    ArchiveReadCacheLookups "starcite_archive_read_cache_lookups_total" Counter, Count, ["result"],
        "Lookups in the archive's read cache: hit or miss.";
    ArchiveReadCacheBytes "starcite_memory_layout_archive_read_cache_bytes" Gauge, Bytes, [],
        "Bytes in the archive's read cache.";
    // Subscriptions.
    Subscriptions "starcite_subscriptions" Gauge, Count, [],
        "Subscriptions to streams that this node drives.";
    SubscriptionWakes "starcite_subscription_wakes_total" Counter, Count, ["delivery"],
        "Wakes that this node has begun: webhook, pull-wake, or feed for a batch of a feed.";
    Webhooks "starcite_webhooks_total" Counter, Count, ["outcome"],
        "Webhooks that this node has called: ok or failed.";
    FeedsComparing "starcite_feeds_comparing" Gauge, Count, [],
        "Feeds that this node drives and has yet to compare with all their sessions.";
    FeedsStuck "starcite_feeds_stuck" Gauge, Count, [],
        "Feeds that this node drives and that repeat a batch without progress.";
    FeedLag "starcite_feed_lag_seconds" Gauge, Seconds, [],
        "Age of the oldest change in the current batches of the feeds that this node drives.";
    FeedSessionsRead "starcite_feed_sessions_read_total" Counter, Count, ["cause"],
        "Sessions that this node has examined for feeds: after news, or in a comparison.";
    FeedPositionBytes "starcite_feed_position_bytes_total" Counter, Bytes, ["direction"],
        "Bytes of the positions of feeds that this node has read or written.";
    // Health.
    Problem "starcite_problem" Gauge, Count, ["cause"],
        "1 while this node sees a problem that `starcite status` reports, else 0.";
    SessionStorePercent "starcite_session_store_used_percent" Gauge, Count, [],
        "How much of its memory for sessions the fullest shard uses, in percent.";
    DiskUsedBytes "starcite_disk_used_bytes" Gauge, Bytes, [],
        "Bytes in use on the file system of the data directory.";
    DiskFreeBytes "starcite_disk_free_bytes" Gauge, Bytes, [],
        "Bytes that the server may still write there.";
    AuditLinesDropped "starcite_audit_lines_dropped_total" Counter, Count, ["class"],
        "Audit lines that were dropped: change, read, refusal or unauthenticated.";
    // Cores.
    TurnStall "starcite_turn_stall_seconds" Histogram(STALL_SECONDS), Seconds, ["core"],
        "Delay of a core's heartbeat.";
    LogLinesDropped "starcite_log_lines_dropped_total" Counter, Count, [],
        "Lines of the server's log that were dropped because they could not be written, or not fast enough, without audit lines.";
    Cores "starcite_cores" Gauge, Count, [],
        "Cores the node runs on.";
    IoInfo "starcite_io_info" Gauge, Count, ["path", "reason", "writes"],
        "Always 1. `path` is `uring` or `plain`; `reason` is `available`, `setting`, `refused` or `locked_memory`; `writes` is `direct` or `buffered`.";
    BuildInfo "starcite_build_info" Gauge, Count, ["version"],
        "Always 1; the label names the version.";
    // The process, under the names that all Prometheus clients use.
    ProcessStartTime "process_start_time_seconds" Gauge, Seconds, [],
        "Start of the process, in seconds since 1970.";
    ProcessCpu "process_cpu_seconds_total" Counter, Seconds, [],
        "User and system CPU time of the process, in whole seconds.";
    ProcessResidentMemory "process_resident_memory_bytes" Gauge, Bytes, [],
        "Resident memory of the process.";
}
