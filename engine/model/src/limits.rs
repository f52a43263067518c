//! Every bound of the system, with the calculation it comes from. Only Raft's own are in
//! `raft/src/limits.rs`, and its times in `engine/shard/src/cluster/timing.rs`. Relations between
//! bounds are checked at compile time at the end of the file.

pub mod shares;

use crate::ids::Duration;

/// Largest request body, in bytes: fixed by the public API.
pub const BODY_BYTES_MAX: usize = 8_000_000;
/// Bytes of a title that a request sets. With its metadata and its owner, a session's row then fits
/// one log record, as a restore needs it to. Stored titles may be longer.
pub const TITLE_BYTES_MAX: usize = 1024 * 1024;
/// Bytes of a producer id, an idempotency key, and the id and the tenant of an owner that a request
/// sets. Those in a query, a header or a token are shorter anyway. Stored ones may be longer.
pub const NAME_BYTES_MAX: usize = HEAD_BYTES_MAX;
const _: () = assert!(TITLE_BYTES_MAX + BODY_BYTES_MAX + 4 * NAME_BYTES_MAX < RECORD_BYTES_MAX);
/// Deepest nesting of a JSON document. Deeper ones are refused before they are parsed.
pub const JSON_DEPTH_MAX: usize = 64;
/// Largest request head, in bytes. Beyond it hyper answers 431.
pub const HEAD_BYTES_MAX: usize = 64 * 1024;
/// Longest session id in a request line, percent-encoded, in bytes: what a head has room for beside
/// the rest of that line and the host.
pub const SESSION_ID_URL_BYTES_MAX: usize = HEAD_BYTES_MAX - 512;
/// Most headers in one request.
pub const HEADERS_MAX: usize = 100;
/// Most parameters of one query string or form.
pub const PARAMETERS_MAX: usize = 1_000;

/// Verified tokens that a core caches, at least half of them: 2 KiB each.
pub const TOKENS_PER_CORE: usize = 8_192;
/// Refused requests that a core caches, at least half of them: up to 100 bytes each.
pub const REFUSALS_PER_CORE: usize = 16_384;
/// Identical refusals for one token in a row before it is rate limited to one a second.
pub const REFUSALS_IN_A_ROW: u64 = 20;
/// Tenants and principals whose requests are counted for rate limits, at least half of them.
pub const CALLERS_COUNTED: usize = 131_072;
/// Tenants and principals without a connection that `ops callers` remembers, up to twice as many.
pub const CALLERS_REMEMBERED: usize = 4_096;
/// Suspended tenants and principals in a cluster.
pub const SUSPENSIONS_MAX: usize = 1_000;
/// Bytes of the name of each. All of them fit into a node's copy of the operators' commands.
pub const SUSPENDED_NAME_BYTES_MAX: usize = 4_096;
/// Backend names with revoked tokens in a cluster. A name counts once, and for good.
pub const REVOCATIONS_MAX: usize = 10_000;
/// Expiring backend tokens that a node remembers for `status`, and postdated ones.
pub const EXPIRING_TOKENS_MAX: usize = 1_000;
/// Tenants that metrics name. The others are counted together.
pub const TENANTS_IN_METRICS: usize = 1_000;
/// Longest tenant name that metrics show, in bytes.
pub const TENANT_LABEL_BYTES_MAX: usize = 256;
/// Longest token that the server signs itself, in bytes.
pub const PRINCIPAL_TOKEN_BYTES_MAX: usize = 8 * 1024;
/// Most scopes, sessions or principals in such a token.
pub const PRINCIPAL_TOKEN_LIST_MAX: usize = 100;
/// Bytes of the tenant and of the name in a backend token, which must fit a request's head.
pub const BACKEND_TOKEN_NAME_BYTES_MAX: usize = 255;
/// The longest lifetime of a backend token: ten years.
pub const BACKEND_TOKEN_SECONDS_MAX: u64 = 10 * 31_557_600;
/// Largest key set (JWKS) of an issuer, in bytes.
pub const JWKS_BYTES_MAX: u64 = 1024 * 1024;
/// Timeout for fetching it, in seconds.
pub const JWKS_SECONDS: u64 = 2;
/// Seconds that a request waits for a key that is not known yet.
pub const JWKS_WAIT_SECONDS: u64 = 5;

/// Seconds from the first byte of a request's head to its last.
pub const HEAD_SECONDS: u64 = 10;
/// Seconds a connection may wait between requests.
pub const KEEP_ALIVE_SECONDS: u64 = 75;
/// Seconds that a body may take before its minimum rate applies.
pub const BODY_SECONDS: u64 = 10;
/// Minimum rate of a body after that, in bytes per second since it began: the largest body may take
/// four minutes.
pub const BODY_BYTES_PER_SECOND: u64 = 32 * 1024;
/// Bytes that all request bodies being read may hold in one core. A body up to `BODY_BYTES_SMALL`
/// is always accepted.
pub const BODIES_BYTES_MAX: usize = 16 * BODY_BYTES_MAX;
/// A body up to this size is read even if other bodies have used up that room.
pub const BODY_BYTES_SMALL: usize = 64 * 1024;
/// Bytes of responses and tails that one core holds for its clients: some of the largest pages.
pub const RESPONSES_BYTES_MAX: usize = 16 * PAGE_BYTES_MAX;
/// Their [reserve](shares). Another caller of the same tenant gets half: a largest event fits.
pub const RESPONSES_RESERVE_BYTES: usize = 4 * PAGE_BYTES_MAX;
/// A connection may hold this much even if others have used up that budget.
pub const RESPONSE_BYTES_SMALL: usize = 64 * 1024;
/// Seconds that a client may read nothing while half of that budget is used, or the server stops.
pub const READER_STALL_SECONDS: u64 = 5;
/// Seconds that the HTTP layer waits for a shard's answer before it reports the outcome as unknown.
pub const ANSWER_SECONDS: u64 = 10;
/// Seconds that a blocked response may stall before its minimum rate applies.
pub const WRITE_SECONDS: u64 = 30;
/// The same for a tail: long enough for the shard to notice first and report the reason.
pub const TAIL_WRITE_SECONDS: u64 = 2 * TAIL_STALL_SECONDS;
/// Minimum rate of a blocked connection after that, in bytes per second since it blocked: the
/// largest page of events stays in memory for less than three minutes.
pub const WRITE_BYTES_PER_SECOND: u64 = 64 * 1024;
/// Bytes that are read and discarded from a connection before it is closed. Without that, a client
/// that is still sending its body would see a reset in place of the last response.
pub const LINGER_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;
/// Seconds that this may take.
pub const LINGER_SECONDS: u64 = 2;

/// Streams that a client may have open on one connection with HTTP/2. Each counts as a connection.
/// A browser opens one for each session that a page follows, in all its tabs together.
pub const HTTP2_STREAMS_MAX: u32 = 256;
/// Bytes of a request's body that may wait in one stream: a client a tenth of a second away sends a
/// megabyte a second.
pub const HTTP2_STREAM_WINDOW_BYTES: u32 = 128 * 1024;
/// Bytes of an answer that may wait in one stream for the socket: 8 MiB on a connection with all
/// its streams.
pub const HTTP2_SEND_BYTES: usize = 32 * 1024;
/// Cookies in a request with the largest head. HTTP/2 sends each as a field of its own, and they
/// count as one header. A browser keeps 180 for a site.
pub const HTTP2_COOKIES_MAX: usize = 1_000;
/// Requests that a client may reset before they are answered: four times all streams of a
/// connection.
pub const HTTP2_RESETS_MAX: u32 = 4 * HTTP2_STREAMS_MAX;
/// The seconds within which they are counted.
pub const HTTP2_RESETS_SECONDS: u64 = 10;

/// Seconds of silence after which server-sent events get a comment: half of the time after which
/// OkHttp ends a read.
pub const SSE_COMMENT_SECONDS: u64 = 5;
/// Seconds between pings on a tail.
pub const PING_SECONDS: u64 = 30;
/// Seconds without a byte from the client before a tail is closed.
pub const TAIL_IDLE_SECONDS: u64 = 120;
/// Largest message or frame that a client may send on a tail. The server ignores their content.
pub const TAIL_INBOUND_BYTES_MAX: usize = 64 * 1024;
/// Messages that a client may send between two pings.
pub const TAIL_INBOUND_MESSAGES_PER_PING: u32 = 600;
/// Bytes that a client may send between two pings.
pub const TAIL_INBOUND_BYTES_PER_PING: u64 = 4 * TAIL_INBOUND_BYTES_MAX as u64;
/// Topics that a client may join on one WebSocket of Phoenix channels.
pub const CHANNEL_TOPICS_MAX: usize = 1_000;
/// Messages that it may send there between two pings: enough to join and leave all topics twice.
pub const CHANNEL_INBOUND_MESSAGES_PER_PING: u32 = TAIL_INBOUND_MESSAGES_PER_PING + 4_000;
const _: () = assert!(4 * CHANNEL_TOPICS_MAX <= 4_000);
/// The same in bytes: a message that joins has less than a kilobyte.
pub const CHANNEL_INBOUND_BYTES_PER_PING: u64 =
    TAIL_INBOUND_BYTES_PER_PING + 4 * 1024 * CHANNEL_TOPICS_MAX as u64;
/// Bytes of replies that may wait for the socket. Beyond that, no more messages are read.
pub const CHANNEL_REPLY_BYTES_MAX: usize = 64 * 1024;
/// Timeout for joining a topic, in seconds: clients give up after 10.
pub const CHANNEL_JOIN_SECONDS: u64 = 8;
/// Bytes of changes that wait for a client of the topic `lifecycle`: some ten thousand changes, or
/// a single larger one. Beyond that the client must join again.
pub const LIFECYCLE_QUEUE_BYTES: usize = 4 * 1024 * 1024;
/// Encoded bytes that a tail holds for its socket: ten thousand stalled tails hold 160 MB.
pub const TAIL_OUT_BYTES: usize = 16 * 1024;

/// Bytes of log lines that wait for the thread that writes them: some five thousand lines. Further
/// lines are dropped and counted.
pub const LOG_QUEUE_BYTES: usize = 1024 * 1024;
/// The same for each class of audit lines.
pub const AUDIT_QUEUE_BYTES: usize = 1024 * 1024;
/// Audit lines of refusals that a node logs at once, for known callers and again for unknown ones.
pub const AUDIT_REFUSALS_BURST: u32 = 1_000;
/// Further ones in each second. With the bursts, that is below the default limit of journald, which
/// would drop the lines of deletions too.
pub const AUDIT_REFUSALS_PER_SECOND: u32 = 10;
/// Bytes of one field of an audit line. Clients choose ids, so longer ones are cut.
pub const AUDIT_FIELD_BYTES_MAX: usize = 512;

/// The use of a disk, or of the memory for sessions, from which operators are warned.
pub const USE_WARNING_PERCENT: u64 = 80;

/// Unit of direct IO: offsets, lengths and memory addresses of log writes are multiples of it.
pub const BLOCK_BYTES: usize = 4096;
/// Size at which a batch is sealed, unless a single record exceeds it. Writing 64 KiB takes as long
/// as 4 KiB, and 256 KiB half as long again.
pub const BATCH_BYTES: usize = 256 * 1024;
/// The same for a batch behind a sealed one that still waits. The disk is the limit then, so fewer
/// syncs shorten every record's wait. One turn applies this much.
pub const BACKLOG_BATCH_BYTES: usize = APPLIED_BYTES_PER_TURN;
/// Bytes of waiting records from which the log's next write precedes applying the previous one.
pub const URGENT_BACKLOG_BYTES: usize = BATCH_BYTES / 2;
/// Largest log record: the largest body, doubled by the escapes that rewriting its strings may add,
/// plus stamped metadata.
pub const RECORD_BYTES_MAX: usize = 2 * BODY_BYTES_MAX + 1024 * 1024;
/// Size of a log segment: several of the largest records fit.
pub const SEGMENT_BYTES: u64 = 64 * 1024 * 1024;
/// Segments in use before a checkpoint is due. A restart replays at most these and the ones that
/// fill while the checkpoint is written.
pub const SEGMENTS_PER_CHECKPOINT: usize = 8;
/// Segments on disk before appends are refused with backpressure: twice the number that makes a
/// checkpoint due, and one spare.
pub const SEGMENTS_MAX: usize = 2 * SEGMENTS_PER_CHECKPOINT + 1;

/// Requests waiting in one shard before new ones are refused with backpressure.
pub const REQUESTS_PER_SHARD: usize = 16 * 1024;

/// Days for which a deletion is remembered, from the time on when nothing was left of the session.
pub const DELETIONS_KEPT_DAYS: u64 = 30;

/// The time within which nothing is left of a deleted session on nodes that run.
pub const ERASE_WITHIN_DEFAULT: Duration = Duration::from_secs(24 * 60 * 60);
/// Passes that erase deleted sessions within that time.
pub const ERASE_PASSES: u64 = 24;
/// How long erasure waits for a follower that answers but stays behind, before it counts as down.
pub const ERASURE_LAG_WAIT: Duration = Duration::from_secs(3);
/// The time between checks for groups that have left a node. The second check that finds one drops
/// its sessions.
pub const CLEANUP_INTERVAL: Duration = Duration::from_secs(60);
/// Deleted sessions that one pass erases. The others wait for the next one.
pub const ERASED_PER_PASS: usize = 100_000;
/// Deletions or marks that a leader lists at once for a follower with a full disk.
pub const EARLY_CHANGES_PER_MESSAGE: usize = 512;
/// Separate ranges of redacted events in one session. Every row of the session has them.
pub const REDACTED_RANGES_MAX: usize = 4_096;
/// Deleted sessions of one group that the archive deletes at the same time.
pub const ERASURES_IN_ARCHIVE: usize = 16;
/// Seconds of silence after which a run is lost, unless its worker says otherwise.
pub const RUN_TTL_SECONDS_DEFAULT: u32 = 30;
/// The most seconds that a worker may ask for.
pub const RUN_TTL_SECONDS_MAX: u32 = 3_600;
/// Bytes of JSON of a worker's name, of a reason, and of the key of a run. The server shortens a
/// longer reason.
pub const RUN_TEXT_BYTES_MAX: usize = 1_024;
/// Bytes of JSON of the payload that is appended if a run is lost. A session keeps it as long as
/// the run is active.
pub const RUN_LOST_BYTES_MAX: usize = 64 * 1024;
/// Bytes of that event up to which a run starts even if sessions have used up their budget.
pub const RUN_LOST_BYTES_SMALL: usize = 4 * 1024;
/// Seconds for which a stream that is piped in may bring nothing: models think, and tools take
/// their time.
pub const PIPE_SILENCE_SECONDS: u64 = 600;
/// Bytes that a response quotes of what a piped stream has besides events: a provider's error fits.
pub const PIPE_QUOTE_BYTES: usize = 512;
/// Sessions whose time is over that a shard looks at in one tick.
pub const TIMES_PER_TICK: usize = 256;
/// How long an expired session is kept, in case that the leader's clock was wrong.
pub const EXPIRED_RETENTION: Duration = Duration::from_secs(60 * 60);
/// Seconds after which a fork expires whose copy has stopped.
pub const FORK_SECONDS: u32 = 600;
/// Other sessions that a fork reads its events from. A read looks each of them up, so a deeper fork
/// is a copy. Replicas decide by this bound and the next when they apply a fork: other values need
/// another kind of command.
pub const FORK_DEPTH_MAX: usize = 64;
/// Forks that share the events of one session. Its deletion changes them all in one turn, so
/// further ones are copies.
pub const FORKS_SHARING_MAX: usize = 4_096;
/// Deleted sessions whose shared events a shard copies at the same time.
pub const KEEPER_COPIES_PER_SHARD: usize = 16;
/// Requests for new sessions that wait until the session with their id is deleted.
pub const ID_WAITERS_PER_SHARD: usize = 256;
/// The most seconds after its last event that a session may expire: a hundred years.
pub const EXPIRY_SECONDS_MAX: u32 = 100 * 365 * 24 * 60 * 60;
/// Bytes of those requests: four of the largest records, or a hundred thousand small ones.
pub const REQUEST_BYTES_PER_SHARD: usize = 4 * RECORD_BYTES_MAX;
/// How long requests wait for their entries once another node leads their group. Their outcome is
/// unknown until this node has applied the new leader's entries at their indexes.
pub const DEPOSED_WAIT: Duration = Duration::from_secs(1);
/// How long one batch of the log may take before the shard gives up its leaderships: a leader that
/// cannot write would delay requests that other nodes could serve.
pub const LOG_STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The gap between two ticks of a shard that counts as a stall. Ticks are at most 25 ms apart.
pub const STALL_GAP_MIN: Duration = Duration::from_millis(50);
/// A shard is slow if it stalled for half of such a window, and more than once.
pub const STALL_WINDOW: Duration = Duration::from_millis(500);
/// How long a slow shard must run without stalls before it leads again. Doubled if it becomes slow
/// again soon after that, up to the maximum.
pub const SLOW_PAUSE_MIN: Duration = Duration::from_secs(10);
/// See [`SLOW_PAUSE_MIN`].
pub const SLOW_PAUSE_MAX: Duration = Duration::from_secs(320);
/// How far the wall clocks of two nodes may differ and still agree.
pub const CLOCK_ERROR_MAX: Duration = Duration::from_secs(10);
/// Bytes of entries that a shard sends each second to a node that declines them for a full disk.
pub const FULL_NODE_BYTES_PER_SECOND: u64 = 256 * 1024;
/// Bytes of applied entries that a shard keeps in memory for followers that are behind: two seconds
/// of a core's fastest appends. Its groups share them by need. A follower that is further behind
/// gets a snapshot.
pub const LOG_KEPT_BYTES_PER_SHARD: usize = 64 * 1024 * 1024;
/// How often a shard checks that bound while it applies as many bytes: once for each MiB.
pub const LOG_KEPT_CHECKS: usize = 64;
/// A group yields all but one of so many parts of its equal share to other groups. After an
/// election, the new leader needs that part for followers that are slightly behind.
pub const LOG_KEPT_SHARE_PARTS: usize = 4;
/// The factor by which a shard keeps more entries for groups whose snapshots it sends: the
/// receivers continue from there.
pub const LOG_KEPT_WHILE_SENDING: usize = 4;
/// Consecutive snapshots that were too old once a follower had installed them, since the log no
/// longer had the entries after them. After this number the group waits for the follower.
pub const LEARNER_OUTRUN_MAX: u32 = 3;
/// Milliseconds for which a group may then refuse commands that the log has no room to keep, from
/// the beginning of the next snapshot. It is at least this long, and twice as long as the previous
/// snapshot took, if that is more.
pub const LEARNER_WAIT_MS: u64 = 5_000;
/// The longest such wait, in milliseconds. If the follower has not caught up by then, the group
/// accepts commands for the same time before it waits again, and for twice as long after each
/// further wait.
pub const LEARNER_WAIT_MAX_MS: u64 = 30_000;
/// How often that time is doubled, at most.
pub const LEARNER_PAUSE_DOUBLED_MAX: u32 = 5;
/// Snapshots one shard sends at a time.
pub const EXPORTS_PER_SHARD: usize = 2;
/// Bytes of one part of a snapshot, unless a single event is longer.
pub const SNAPSHOT_PART_BYTES: usize = 256 * 1024;
/// Bytes of sessions that changed before their turn in a snapshot and wait to be sent. If there
/// would be more, the snapshot is started again.
pub const SNAPSHOT_AHEAD_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Bytes of one session's frame; a longer one counts as damaged. Its title, its metadata, its
/// creator and the newest name in each of its tables may each have filled a request.
pub const SESSION_FRAME_BYTES_MAX: usize = 12 * RECORD_BYTES_MAX;
/// Bytes of a session's record in an archive. A reply holds the record and the same state as a row.
/// A session with more state has a partial record.
pub const SESSION_RECORD_BYTES_MAX: usize = BODY_BYTES_MAX;
/// Sessions whose events a replica requests from another one at a time.
pub const SNAPSHOT_WANTS_MAX: usize = 64;
/// Blocks that a replica reads for one answer to another replica.
pub const SNAPSHOT_BLOCKS_MAX: usize = 64;
/// Requests for events from other replicas that one shard answers at a time. Further ones are
/// ignored.
pub const EVENT_REQUESTS_PER_SHARD: usize = 32;
/// Offers of snapshots that wait in one shard. Further ones are dropped: senders repeat their
/// offers.
pub const OFFERS_PER_SHARD: usize = 256;
/// Damaged blocks that wait in one shard to be fetched from another replica.
pub const REPAIRS_PER_SHARD: usize = 64;
/// How long to wait for such a block before the next replica is asked.
pub const REPAIR_TIMEOUT: Duration = Duration::from_secs(1);
/// The time before the request for a part of a snapshot is repeated.
pub const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_millis(500);
/// The time without a message after which either side abandons a snapshot.
pub const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(5);
/// Leaderships that a shard transfers in a second to balance them. If its node is being drained, it
/// transfers a quarter of those that it leads, if that is more.
pub const TRANSFERS_PER_SECOND: usize = 16;
/// The time before a group is offered again to a node that did not take over its leadership: during
/// each attempt, no node accepts the group's commands.
pub const DECLINED_WAIT: Duration = Duration::from_secs(5);
/// The time before a node that is gone, and no member here, is forgotten: each start with an empty
/// disk creates another member id.
pub const NEIGHBOUR_RETENTION: Duration = Duration::from_secs(120);
/// Membership changes that a shard begins in a second. A group that gets two more members takes
/// three changes. So a node with the default number of groups that grows into a cluster of three is
/// done in a quarter of a minute.
pub const CHANGES_PER_SECOND: usize = 64;
const _: () = assert!(3 * GROUPS_DEFAULT as usize <= 15 * CHANGES_PER_SECOND);
/// Seconds between the questions of a quiet replica whether it is still a member, if its node
/// should not hold the group. In each second a part of the groups asks.
pub const MEMBERSHIP_ASK_SECONDS: u64 = 5;
/// Election timeouts without a leader after which a replica is presumed removed, if its node should
/// not hold the group. It is longer than any candidate waits before it stands, however many
/// elections have failed.
pub const PRESUMED_REMOVED_TIMEOUTS: u64 = 10;
/// Entries that a learner may lack when it becomes a voter.
pub const LEARNER_LAG_MAX: u64 = 256;
/// Append messages in flight to one follower of one group.
pub const APPENDS_IN_FLIGHT_MAX: usize = 64;
/// Bytes of entries in one append message, unless a single entry is longer.
pub const APPEND_BYTES_MAX: usize = 256 * 1024;
/// Clients' requests and replies that wait for one connection to another node. Further ones wait at
/// their source.
pub const CLIENT_QUEUE_MESSAGES: usize = 16 * 1024;
/// Bytes of those: some of the largest requests. A single message may exceed it.
pub const CLIENT_QUEUE_BYTES: usize = 4 * RECORD_BYTES_MAX;
/// Requests of one other node's clients that one core has in progress. Further ones are refused. It
/// equals the number of messages that may wait for the connection.
pub const CLIENT_ANSWERS_MAX: usize = CLIENT_QUEUE_MESSAGES;
/// Bytes of replies to those requests that wait for room on the connection: some of the largest
/// pages. A single reply may exceed it.
pub const CLIENT_ANSWER_BYTES: usize = 4 * PAGE_BYTES_MAX;
/// Tails that one core serves for clients of other nodes. Further ones are refused.
pub const CLIENT_TAILS_MAX: usize = TAILS_PER_SHARD;
/// Seconds that a node waits for another node's reply to a client's request before it reports the
/// outcome as unknown.
pub const FORWARD_SECONDS: u64 = 5;
/// Milliseconds that a node waits for that reply before it checks whether another node leads by
/// now: less than an election takes.
pub const FORWARD_SILENCE_MS: u64 = 200;
/// Entries in which a member searches for a forwarded command: about a tenth of a millisecond.
pub const ATTEMPT_SEARCH_ENTRIES: usize = 8_192;
/// Milliseconds for which a core uses a term that it has requested from a leader. The search begins
/// at that response's commit index, and members keep only their newest entries.
pub const LEADER_TERM_KEPT_MS: u64 = 1_000;
/// Appends without a producer, and changes of contexts, that each replica of a group remembers by
/// their numbers, for nodes that have lost the reply: 40 bytes each. A group whose leader is gone
/// accepts no others meanwhile.
pub const RECENT_APPENDS_PER_GROUP: usize = 1_024;
/// Milliseconds before such a node asks for the outcome for the first time. The pause doubles each
/// time.
pub const FATE_PAUSE_MS_MIN: u64 = 20;
/// The longest such pause.
pub const FATE_PAUSE_MS_MAX: u64 = 1_000;
/// Timeout for another node's answer whether it leads, in milliseconds.
pub const LEADER_LOOKUP_MS: u64 = 1_000;
/// Inputs that a shard handles in one turn, so that a burst does not delay the log or the tails.
pub const INPUTS_PER_TURN: usize = 1024;
/// Messages for which an empty queue keeps its memory. Elections in thousands of groups make queues
/// grow by megabytes.
pub const QUEUE_SLOTS_KEPT: usize = 1024;
/// Bytes of committed entries that a shard applies in one turn to groups that are up to date, and
/// as many to groups that are behind, plus one entry: some milliseconds.
pub const APPLIED_BYTES_PER_TURN: usize = 1024 * 1024;
/// The weight of a byte of a title or of metadata in that sum, and of a byte of the fields by which
/// lists find the session.
pub const APPLIED_TEXT_WEIGHT: usize = 4;
/// Sessions, and keys of sessions, that are added to the index for lists in one turn after a start.
pub const INDEXED_PER_TURN: usize = 32 * 1024;
/// Messages in flight from one core to another.
pub const MESH_SLOTS: usize = 4096;

/// Largest body of a frame between nodes: the largest record, and the fields around it.
pub const PEER_FRAME_BYTES_MAX: usize = RECORD_BYTES_MAX + 1024 * 1024;
/// The same before a node has proved that it knows the cluster's secret.
pub const PEER_HANDSHAKE_BYTES_MAX: usize = 4096;
/// Bytes that wait in TLS to be sent on one connection to another node.
pub const PEER_TLS_BYTES_MAX: usize = 256 * 1024;
/// Waiting messages to one node are sent together up to this many bytes. At ten gigabits a second
/// they take a fifth of a millisecond, which is how long a heartbeat after them waits.
pub const PEER_BATCH_BYTES: usize = 256 * 1024;
/// The most nodes that a core dials on average. In a larger cluster cores share connections. Each
/// node is still dialed by one core, even if that exceeds this number.
pub const PEERS_DIALED_PER_CORE: usize = 8;
/// Messages that wait for one connection to another node. Further ones are dropped.
pub const PEER_QUEUE_MESSAGES: usize = 16 * 1024;
/// Bytes of those: twice the largest message.
pub const PEER_QUEUE_BYTES: usize = 2 * PEER_FRAME_BYTES_MAX;
/// Bytes of other nodes' messages that wait for a shard's next turn. Further ones are dropped.
pub const PEER_BYTES_PER_SHARD: usize = 2 * PEER_FRAME_BYTES_MAX;
/// Messages of other nodes that wait for a shard's next turn. Further ones are dropped.
pub const PEER_MESSAGES_PER_SHARD: usize = 64 * 1024;
/// Peer connections in one core that have not authenticated yet. Further ones are closed. The
/// number of authenticated ones is bounded by the lanes of other nodes' cores.
pub const PEER_HANDSHAKES_MAX: usize = 256;
/// Timeout for the mutual authentication of two nodes, in seconds.
pub const PEER_HANDSHAKE_SECONDS: u64 = 5;
/// Timeout for a connection to another node, in milliseconds: a lost packet is sent again after one
/// second.
pub const PEER_CONNECT_MS: u64 = 1_500;
/// Milliseconds between two heartbeats on a connection between nodes.
pub const PEER_BEAT_MS: u64 = 1_000;
/// Milliseconds of silence after which such a connection is closed, and of a socket that accepts no
/// bytes.
pub const PEER_SILENCE_MS: u64 = 4 * PEER_BEAT_MS;
/// Milliseconds before a broken connection is retried. The pause doubles with every retry.
pub const PEER_BACKOFF_MS_MIN: u64 = 50;
/// The longest such pause.
pub const PEER_BACKOFF_MS_MAX: u64 = 2_000;

/// Events that one request appends.
pub const BATCH_EVENTS_MAX: usize = 1000;
/// Keys of metadata that one request removes.
pub const REMOVED_KEYS_MAX: usize = 1000;
/// Messages that one request appends to a stream, or makes it with.
pub const STREAM_MESSAGES_MAX: usize = 10_000;
/// The largest number of a producer's turn, and of its epoch: the largest integer that JavaScript
/// reads exactly.
pub const PRODUCER_NUMBER_MAX: u64 = (1 << 53) - 1;
/// Streams from which a stream was made, one from the other, that it remembers.
pub const STREAM_ANCESTORS_MAX: usize = 100;
/// Seconds that a client waits for a stream's next message before it is answered that there is
/// none.
pub const STREAM_POLL_SECONDS: u64 = 4;
/// Seconds after which a client of a stream's events connects again.
pub const STREAM_EVENTS_SECONDS: u64 = 60;
/// Bytes of a stream's text that a live reader waits for because the last character is incomplete.
pub const STREAM_HELD_BYTES_MAX: usize = 64 * 1024;
/// Subscriptions in a cluster, without the [reserve](shares).
pub const SUBSCRIPTIONS_MAX: usize = 1_000;
/// Streams that clients name in one subscription.
pub const SUBSCRIPTION_STREAMS_MAX: usize = 1_000;
/// Streams in which a subscription knows how far messages are acknowledged: those, and others with
/// new messages. Further ones wait.
pub const SUBSCRIPTION_LINKS_MAX: usize = 4 * SUBSCRIPTION_STREAMS_MAX;
/// Longest path of a stream that a subscription can have, in bytes.
pub const SUBSCRIPTION_PATH_BYTES_MAX: usize = 1_024;
// The state of a subscription fits a session's metadata.
const _: () =
    assert!(SUBSCRIPTION_LINKS_MAX * (SUBSCRIPTION_PATH_BYTES_MAX + 128) < BODY_BYTES_MAX);
/// Bytes of each other text in a subscription's settings.
pub const SUBSCRIPTION_TEXT_BYTES_MAX: usize = 2_048;
/// Segments of a subscription's pattern. With many wildcards each path would take long to compare.
pub const PATTERN_SEGMENTS_MAX: usize = 32;
/// Milliseconds for which a worker has a wake if the subscription does not say.
pub const SUBSCRIPTION_LEASE_MS_DEFAULT: u64 = 30_000;
/// The least of these milliseconds.
pub const SUBSCRIPTION_LEASE_MS_MIN: u64 = 1_000;
/// The most of them.
pub const SUBSCRIPTION_LEASE_MS_MAX: u64 = 600_000;
/// The default for a feed without a webhook, whose workers renew their leases.
pub const FEED_LEASE_MS_DEFAULT: u64 = 10_000;
/// Milliseconds for which a claim may wait for a batch.
pub const FEED_WAIT_MS_MAX: u64 = 10_000;
/// Types that a feed may name.
pub const FEED_TYPES_MAX: usize = 32;
/// Sessions in a batch of a feed.
pub const FEED_BATCH_SESSIONS_MAX: usize = 128;
/// Events in a batch.
pub const FEED_BATCH_EVENTS_MAX: u32 = 1_000;
/// Bytes of a batch's JSON, unless one event with its session's row has more.
pub const FEED_BATCH_BYTES: usize = 1024 * 1024;
/// A feed is stuck after this many deliveries in a row without an acknowledged change.
pub const FEED_STUCK_DELIVERIES: u32 = 5;
/// The lag of a feed at which `status` warns.
pub const FEED_LAG_WARNING_SECONDS: u64 = 300;
/// Bytes of positions that are read and written together, unless one id has more.
pub const FEED_LEAF_BYTES_MAX: usize = 8 * 1024;
/// Bytes of memory for the ids of a feed's changed sessions. Beyond that, the feed finds them by
/// comparing all sessions with their positions.
pub const FEED_HINT_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Webhooks that a node calls at a time, each on a thread of its own. Further ones wait.
pub const WEBHOOKS_IN_FLIGHT_MAX: usize = 32;
/// Seconds in which a webhook must answer, unless its lease is shorter.
pub const WEBHOOK_SECONDS: u64 = 30;
/// Bytes of a webhook's answer that are read.
pub const WEBHOOK_ANSWER_BYTES_MAX: u64 = 64 * 1024;

/// Producers that a session remembers. Beyond it, the one whose latest event is oldest is removed.
pub const PRODUCERS_PER_SESSION: usize = 10_000;
/// Bytes of producer ids that a session remembers, and likewise of its idempotency keys. Beyond it,
/// those whose latest event is oldest are removed. Ten thousand names of 400 bytes fit.
pub const REMEMBERED_BYTES_PER_SESSION: usize = 4 * 1024 * 1024;
/// Idempotency keys that a session remembers, for appends without a producer.
pub const IDEMPOTENCY_KEYS_PER_SESSION: usize = 1_000;

/// Bytes of the id of a context or a conversation.
pub const CONTEXT_ID_BYTES_MAX: usize = 512;
/// Messages in a context's window, whatever its policy is. Beyond it the oldest ones leave the
/// window.
pub const WINDOW_ENTRIES_MAX: usize = 16 * 1024;
/// The same in bytes. A window is read in one reply.
pub const WINDOW_BYTES_MAX: u64 = 4 * BODY_BYTES_MAX as u64;
/// The same for the bytes that a window stores beside the log: messages that a client put there,
/// and types of parts. Together with metadata and policy, each at most as large as a body, they fit
/// a session's frame.
pub const WINDOW_OWN_BYTES_MAX: u64 = 3 * BODY_BYTES_MAX as u64;
/// Different types of the parts of one message, besides `text`.
pub const PART_TYPES_MAX: usize = 32;
/// Bytes of a part's type that a policy looks at.
pub const PART_TYPE_BYTES_MAX: usize = 64;
/// Messages on one page of a context or a conversation.
pub const MESSAGES_LIMIT_MAX: u64 = 10_000;
/// Messages on a page if the request names no limit.
pub const MESSAGES_LIMIT_DEFAULT: u64 = 100;
/// Bytes of such a page. It ends early rather than exceed them, but has at least one message.
pub const MESSAGES_BYTES_MAX: usize = 4 * PAGE_BYTES_MAX;

/// Events, and bytes of JSON, that a shard unpacks for a page or a replay in one turn. Live tokens
/// wait that long.
pub const READ_SLICE_EVENTS: usize = 128;
pub const READ_SLICE_BYTES: usize = 128 * 1024;
/// Events in one message of a live tail, or in one copy for a keeper.
pub const TAIL_FETCH_EVENTS: usize = 1_000;
/// Largest `batch_size` of a tail.
pub const TAIL_BATCH_MAX: u32 = 1_000;
/// Bytes that a tail may have sent to a connection before the shard waits for the connection to
/// write them. A single event that is larger is sent alone.
pub const TAIL_WINDOW_BYTES: u64 = 256 * 1024;
/// Bytes that a tail writes before it returns them to the window of a shard on its own node. Credit
/// for each token would cost the shard as much as the token.
pub const TAIL_CREDIT_BYTES: u64 = 16 * 1024;
/// Seconds that a tail's window may stay full before the tail is closed as too slow.
pub const TAIL_STALL_SECONDS: u64 = 30;
/// The time without a leader, or behind it, after which the tails of a group end: several
/// elections. Other nodes may have its later events, and a client must not take silence for a lack
/// of events.
pub const STALE_TAIL_TIMEOUT: Duration = Duration::from_secs(5);
/// Bytes of changes that a watch may have in flight before it ends: two of the largest sessions, or
/// some fifty thousand usual ones.
pub const WATCH_WINDOW_BYTES: u64 = 2 * BODY_BYTES_MAX as u64;
/// Tails that one node's clients have in one shard, without the [reserve](shares).
pub const TAILS_ADMITTED: usize = 100_000;
/// Tails and watches open in one shard: what seven nodes admit, and the server's own.
pub const TAILS_PER_SHARD: usize = 8 * TAILS_ADMITTED;

/// Rows on one page of a session list.
pub const LIST_LIMIT_MAX: u32 = 1_000;
/// Rows on a page if the request names no limit.
pub const LIST_LIMIT_DEFAULT: u32 = 100;
/// Names that a list skips in one turn, of sessions that it need not check: about a tenth of a
/// millisecond.
pub const LIST_NAMES_PER_TURN: usize = 4_096;
/// The same if a list by activity compares only times, which are adjacent in memory.
pub const LIST_TIMES_PER_TURN: usize = 128 * 1_024;
/// The same if an index leads from one name to the next: they are not adjacent in memory.
pub const LIST_KEYED_PER_TURN: usize = 1_024;
/// Texts of a session's metadata in the index for lists. A session with more has at least 8 KiB of
/// them, so there cannot be many such sessions. Each list that filters by texts visits them all,
/// and checks only those whose keys match.
pub const LIST_TEXTS_PER_SESSION: usize = 1_024;
/// Sessions that a list checks in one turn: about a tenth of a millisecond.
pub const LIST_SCAN_PER_TURN: usize = 256;
/// Bytes of titles and metadata that a list checks in one turn, plus one session.
pub const LIST_SCAN_BYTES_PER_TURN: usize = 256 * 1024;
/// The divisor for these numbers while writes are in flight: they wait for the turn's end.
pub const LIST_PARTS_BESIDE_WRITES: usize = 4;
/// New lists that one turn of a shard begins, as long as each is complete at once.
pub const LISTS_BEGUN_PER_TURN: usize = 4;
/// Lists that one node's clients have in progress, without the [reserve](shares).
pub const LISTS_ADMITTED: usize = 256;
/// Events in the appends that one core has in progress, without the [reserve](shares). That is
/// about a tenth of a second of work, and many times what keeps three nodes busy.
pub const APPEND_EVENTS_ADMITTED: usize = 32 * 1024;
/// The fewest events for which a request counts there. Single appends then reach that bound, which
/// spares light callers, before [`REQUESTS_PER_SHARD`].
pub const APPEND_EVENTS_MIN: usize = 4;
/// Lists in progress in one shard: what seven nodes admit, and the server's own.
pub const LISTS_PER_SHARD: usize = 8 * LISTS_ADMITTED;
/// Events on one page of a session's events.
pub const PAGE_LIMIT_MAX: u32 = 1_000;
/// Events on a page if the request names no limit.
pub const PAGE_LIMIT_DEFAULT: u32 = 100;
/// Pages of events that wait for the disk in one shard.
pub const PAGES_PER_SHARD: usize = 256;
/// Reads that a core carries out for other nodes at once, and the time for each. Beyond these, the
/// other node takes the steps of its read itself.
pub const SERVED_READS_MAX: usize = 64;
pub const SERVED_READ_MS: u64 = 4_500;
const _: () = assert!(ARCHIVE_READ_SECONDS * 1_000 < SERVED_READ_MS);
const _: () = assert!(SERVED_READ_MS < FORWARD_SECONDS * 1_000);
/// Bytes of one page of events. A page ends early rather than exceed it, but has at least one
/// event.
pub const PAGE_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Pages and lists that one core compresses at once: each takes 400 KB for that, 26 MB together.
pub const COMPRESSORS_PER_CORE: usize = 64;

/// Raft groups of a new cluster if the configuration names no number: at least and at most.
pub const GROUPS_DEFAULT: u32 = 256;
pub const GROUPS_DEFAULT_MAX: u32 = 4096;
/// Between those, groups for each data node. Ten times as many nodes lead eight groups each.
pub const GROUPS_PER_FOUNDER: u32 = 80;
/// Groups for each core of a cluster. With fewer, some cores lead far more groups than others.
pub const GROUPS_PER_CORE: u32 = 8;
/// Most Raft groups in one cluster.
pub const GROUPS_MAX: u32 = 65_536;
/// Groups that a shard splits at the same time. Requests for the sessions that move wait
/// meanwhile.
pub const SPLITS_PER_SHARD: usize = 4;
/// Messages that a shard keeps for a group until its parent has split there: one of each member.
pub const EARLY_MESSAGES_PER_GROUP: usize = 8;
/// Groups in one reply: with a few members each, it stays far smaller than a frame.
pub const GROUPS_PAGE_MAX: u32 = 1_024;
/// Members that a group can have while they change: all nodes before and after, and learners.
pub const GROUP_MEMBERS_MAX: usize = 192;
/// Least memory for the events of one shard, however little the configuration gives the node: with
/// less, every append would be refused.
pub const EVENT_STORE_BYTES_PER_SHARD_MIN: u64 = 1024 * 1024;
/// Memory for events per node if the configuration names no size: the 2 GiB of the public API, or
/// less if the machine has less than `EVENT_STORE_MEMORY_SHARE` times as much memory.
pub const EVENT_STORE_BYTES_DEFAULT: u64 = 2 * 1024 * 1024 * 1024;
/// The default share of the machine's memory for events, as a divisor. Sessions, the log's newest
/// entries, requests in flight and the kernel's cache need the rest.
pub const EVENT_STORE_MEMORY_SHARE: u64 = 4;
/// Least memory for the sessions of one shard beside their events: some thousand of them.
pub const SESSION_STORE_BYTES_PER_SHARD_MIN: u64 = 1024 * 1024;
/// The default share of the machine's memory for sessions beside their events, as a divisor.
pub const SESSION_STORE_MEMORY_SHARE: u64 = 3;
/// The same in bytes, if the size of the machine's memory is unknown.
pub const SESSION_STORE_BYTES_DEFAULT: u64 = 2 * 1024 * 1024 * 1024;
/// Open connections per node if the configuration names no number. If all of them had sent half of
/// the largest head they would hold 4 GiB; in practice it is a hundredth of that.
pub const CONNECTIONS_DEFAULT: u32 = 64 * 1024;

/// Bytes after which a block ends: of packed events before compression, or of JSON in a chunk of
/// format 1.
pub const CHUNK_BLOCK_BYTES: usize = 64 * 1024;
/// Events in one pack. A read decodes the rows before its first event.
pub const PACK_EVENTS_MAX: usize = 4_096;
/// Bytes of one pack's events once they are unpacked, without their seqs and times.
pub const PACK_TEXT_BYTES_MAX: usize = 2 * 1024 * 1024;
/// Bytes of an event that is packed. A larger one is a block by itself and is not compressed, which
/// would take a core more than a millisecond.
pub const PACKED_EVENT_BYTES_MAX: usize = 256 * 1024;
/// Bytes of one pack after decompression.
pub const PACK_BYTES_MAX: usize = 2 * PACKED_EVENT_BYTES_MAX;
const _: () = assert!(2 * CHUNK_BLOCK_BYTES + PACKED_EVENT_BYTES_MAX < PACK_BYTES_MAX);
/// A shard's cached blocks take at most this fraction of its event budget. A flush begins at half
/// of the budget, so new events rarely displace them.
pub const BLOCK_CACHE_SHARE: u64 = 4;
/// Blocks that stay cached whatever the budget is, since readers stop within them.
pub const BLOCKS_KEPT_PER_SHARD: usize = 64;
/// Blocks in one reply to a reader that filters or joins events. The shard reads them at once.
pub const BLOCKS_PER_REPLY: u32 = 16;
/// Bytes of those blocks, unless there is only one.
pub const BLOCK_REPLY_BYTES: usize = 1024 * 1024;
/// Bytes of JSON in the events of a shard's memory that set off a flush. A start applies the log's
/// events again, which takes time by their unpacked size.
pub const UNFLUSHED_JSON_BYTES: u64 = 2 * 1024 * 1024 * 1024;
/// Bytes of JSON in the events of one message to another replica, unless there is only one block.
pub const SNAPSHOT_JSON_BYTES: usize = 2 * PACK_TEXT_BYTES_MAX;
/// Bytes that a checkpoint writes to its buffer in one turn.
pub const CHECKPOINT_BYTES_PER_TURN: usize = 64 * 1024;
/// The same for tables, while the core has turns to spare. A request may wait for such a slice.
pub const SLICE_BYTES_MIN: usize = CHECKPOINT_BYTES_PER_TURN / 4;
/// Bytes of packs that a flush gives to its compression thread at once: some milliseconds.
pub const COMPRESSED_AHEAD_BYTES: usize = 2 * 1024 * 1024;
/// Bytes of one write to a chunk or checkpoint file. Each open file has two buffers that are a
/// quarter larger.
pub const FILE_WRITE_BYTES: usize = 256 * 1024;
/// Bytes that one read of the log takes after the start, unless one record is longer.
pub const LOG_READ_BYTES: u64 = 1024 * 1024;
/// Append messages to other nodes that wait in one shard for entries that are only on its disk.
/// Further ones are dropped and sent again later. At the largest size of an append message, they
/// hold 16 MiB.
pub const APPENDS_WAITING_FOR_LOG_MAX: usize = 64;
/// The share of its memory for events that a shard fills with its log when it is opened, as a
/// divisor. The rest of the log stays on disk until it is applied.
pub const OPENED_LOG_SHARE: u64 = 4;
/// Bytes of chunks that one shard keeps while it sends snapshots, since the receivers will soon
/// request their blocks.
pub const READ_AHEAD_BYTES_PER_SHARD: usize = 32 * 1024 * 1024;
/// Reads of those bytes in flight in one shard. They share the disk with the reads of clients.
pub const READS_AHEAD_IN_FLIGHT_MAX: usize = 8;
/// Reads of single blocks in flight in one shard.
pub const READS_IN_FLIGHT_MAX: usize = 32;
/// Bytes of those from which the read of a large event waits.
pub const READS_IN_FLIGHT_BYTES_MAX: usize = 4 * PAGE_BYTES_MAX;
/// Bytes of large blocks from the archive that a shard's tails keep while they pass through them.
pub const TAIL_BLOCKS_BYTES_MAX: usize = 2 * ARCHIVE_OBJECT_BYTES_MAX;

/// Events in one object of the archive, by their seqs. Existing buckets depend on it.
pub const ARCHIVE_OBJECT_EVENTS: u64 = 256;
/// Bytes of one such object. Events that exceed it go to the next object, so that 256 of the
/// largest do not need 4 GiB of memory. A single event may exceed it.
pub const ARCHIVE_OBJECT_BYTES_MAX: usize = 32 * 1024 * 1024;
/// Bytes of JSON after which a session gets an object of its own in the layout `packed`, and after
/// which the next object begins. A reader unpacks a whole object.
pub const ARCHIVE_PART_BYTES: usize = 4 * 1024 * 1024;
/// Bytes to which such an object may unpack: its last page of events, the repeated ones, the
/// session's state, and the session's id in each line.
pub const ARCHIVE_PART_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Events that a session's newest object has at least, so that it alone opens the chat.
pub const ARCHIVE_OVERLAP_EVENTS: usize = 100;
/// Compressed bytes after which a copier begins another pack within one flush interval.
pub const ARCHIVE_PACK_BYTES: usize = 16 * 1024 * 1024;
/// Bytes of other nodes' packs that a node covers at a time. A single pack may exceed it.
pub const ARCHIVE_ORPHAN_BYTES: usize = 32 * 1024 * 1024;
/// Sessions that wait for their own objects, for each of the archiver's threads.
pub const ARCHIVE_WAITING_SESSIONS_MAX: usize = 128 * 1024;
/// Requests of the archiver's tasks in the channel to one core: one for each writer of a round.
pub const ARCHIVE_CALLS_PER_CORE: usize = 64;
/// Reads, comparisons, erasures and lookups that wait for the archive or are in progress. A node
/// multiplies this bound and the next five by its archiver's threads.
pub const ARCHIVE_JOBS_MAX: usize = 4 * 1024;
/// Bytes of those, and separately of the archiver's writes. A single one may exceed it.
pub const ARCHIVE_JOBS_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Sessions that are written to the archive at a time.
pub const ARCHIVE_WRITES_AT_ONCE: usize = 16;
/// The same for PostgreSQL.
pub const ARCHIVE_DATABASE_WRITES_AT_ONCE: usize = 64;
/// Reads of the archive at a time.
pub const ARCHIVE_READS_AT_ONCE: usize = 8;
/// Comparisons with the archive at a time, beside those reads.
pub const ARCHIVE_COMPARES_AT_ONCE: usize = 8;
/// Timeout for a read of the archive, in seconds: less than a client, or another node, waits for
/// the answer.
pub const ARCHIVE_READ_SECONDS: u64 = 4;
/// Sessions that a core takes from its shards at a time when it archives.
pub const ARCHIVE_SESSIONS_PER_SCAN: u32 = 4_096;
/// Events of one session that are archived before other sessions have their turn.
pub const ARCHIVE_EVENTS_PER_SCAN: u64 = 5_000;
/// Objects that a read gets concurrently beside its first one. In the layout `v1` they hold the
/// tokens of about five long answers.
pub const ARCHIVE_WINDOW_OBJECTS: usize = 32;
/// Bytes of their events, as estimated from the first object.
pub const ARCHIVE_WINDOW_BYTES: u64 = 4 * 1024 * 1024;
/// Reads of the archive in flight in one shard. Further ones wait for their turn.
pub const ARCHIVE_READS_PER_SHARD: usize = 16;
/// Blocks that a shard reads, and compares with the archive, at a time during eviction: other
/// readers need the disk too.
pub const EVICTION_BLOCKS_MAX: usize = 16;
/// The time before a shard checks again what it could evict, after a check that found nothing.
pub const EVICTION_PAUSE: Duration = Duration::from_secs(10);
/// Bytes of the chunks that a shard evicts at a time. A single chunk may exceed it.
pub const EVICTION_BYTES_MAX: u64 = 256 * 1024 * 1024;
/// A chunk is small if the blocks that sessions refer to take fewer bytes.
pub const SMALL_CHUNK_BYTES: u64 = 8 * 1024 * 1024;
/// Small chunks from which on a shard merges them. A merge ends with a checkpoint, and may rewrite
/// the result of the merge before it.
pub const MERGED_CHUNKS_MIN: usize = 32;
/// The time between two surveys for small chunks.
pub const MERGE_PAUSE: Duration = Duration::from_secs(10 * 60);
/// Newest events that stay on the disk of a session that is in use.
pub const IN_USE_KEPT_EVENTS: u64 = 100;
/// How long after its last event a session is in use.
pub const IN_USE_PERIOD: Duration = Duration::from_secs(24 * 60 * 60);
/// Sessions whose newest archived object is cached, so that it need not be read: some 30 MB.
pub const ARCHIVE_OPEN_OBJECTS_MAX: usize = 128 * 1024;
/// Sessions that are listed because the archive has other events of them.
pub const ARCHIVE_CONFLICTS_SHOWN_MAX: usize = 100;
/// Sessions that a comparison with the archive remembers as lost, or as newer in the archive.
pub const ARCHIVE_FINDINGS_MAX: usize = 10_000;
/// Sessions or deletions that a node compares with its archive in one step.
pub const ARCHIVE_INVENTORY_PAGE: usize = 64;

const _: () = assert!(BATCH_BYTES.is_multiple_of(BLOCK_BYTES));
const _: () = assert!(SEGMENT_BYTES.is_multiple_of(BLOCK_BYTES as u64));
const _: () = assert!(2 * (RECORD_BYTES_MAX + BACKLOG_BATCH_BYTES) as u64 <= SEGMENT_BYTES);
const _: () = assert!(RECORD_BYTES_MAX <= REQUEST_BYTES_PER_SHARD);
const _: () = assert!(SEGMENTS_PER_CHECKPOINT < SEGMENTS_MAX);
// The requests in flight fit the segments that may fill while a checkpoint is written.
const _: () = assert!(
    REQUEST_BYTES_PER_SHARD as u64
        <= (SEGMENTS_MAX - SEGMENTS_PER_CHECKPOINT - 1) as u64 * SEGMENT_BYTES
);
const _: () = assert!(PEER_BATCH_BYTES < PEER_FRAME_BYTES_MAX);
const _: () = assert!(PEER_FRAME_BYTES_MAX <= PEER_QUEUE_BYTES);
const _: () = assert!(PEER_FRAME_BYTES_MAX <= PEER_BYTES_PER_SHARD);
const _: () = assert!(ARCHIVE_READ_SECONDS < FORWARD_SECONDS);
const _: () = assert!(FORWARD_SECONDS < ANSWER_SECONDS);
const _: () = assert!(LIST_LIMIT_DEFAULT <= LIST_LIMIT_MAX);
const _: () = assert!(PAGE_LIMIT_DEFAULT <= PAGE_LIMIT_MAX);
const _: () = assert!(GROUPS_DEFAULT <= GROUPS_DEFAULT_MAX && GROUPS_DEFAULT_MAX <= GROUPS_MAX);
