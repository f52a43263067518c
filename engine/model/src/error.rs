//! Error codes: one [`Code`] for each cause, with its tables. Programs branch on the code; people
//! read the text. [`Fatal`] has the exit statuses of the process.

use std::borrow::Cow;
use std::fmt;

/// Whether a refused request was surely not carried out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CarriedOut {
    /// It was not carried out and will not be.
    No,
    /// It may have been carried out, or may yet be. The client retries with the same
    /// `producer_seq`.
    Unknown,
}

macro_rules! codes {
    ($($variant:ident $name:literal $status:literal $effect:ident $message:literal;)*) => {
        /// Why a request was refused. Names and HTTP statuses are part of the public API.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Code {
            $(#[doc = concat!("`", $name, "`, HTTP ", stringify!($status), ": ", $message)] $variant,)*
        }

        impl Code {
            /// Every code, in the order of the table.
            pub const ALL: &[Code] = &[$(Code::$variant),*];

            /// The name in the `error` field of a reply.
            pub const fn name(self) -> &'static str {
                match self { $(Code::$variant => $name),* }
            }

            pub fn status(self) -> u16 {
                match self { $(Code::$variant => $status),* }
            }

            /// The text for the `message` field, if the refusal has none of its own.
            pub fn message(self) -> &'static str {
                match self { $(Code::$variant => $message),* }
            }

            /// Whether the request was surely not carried out.
            pub fn carried_out(self) -> CarriedOut {
                match self { $(Code::$variant => CarriedOut::$effect),* }
            }
        }
    };
}

codes! {
    InvalidEvent             "invalid_event"              400 No      "Invalid event payload";
    InvalidMetadata          "invalid_metadata"           400 No      "Invalid metadata payload";
    InvalidRefs              "invalid_refs"               400 No      "Invalid refs payload";
    InvalidCursor            "invalid_cursor"             400 No      "Invalid cursor value";
    InvalidTailBatchSize     "invalid_tail_batch_size"    400 No      "Invalid tail batch size value";
    InvalidLimit             "invalid_limit"              400 No      "Invalid limit value";
    InvalidListQuery         "invalid_list_query"         400 No      "Invalid list query";
    InvalidSession           "invalid_session"            400 No      "Invalid session payload";
    InvalidSessionId         "invalid_session_id"         400 No      "Invalid session id";
    InvalidWebsocketUpgrade  "invalid_websocket_upgrade"  400 No      "WebSocket upgrade required";
    InvalidWriteNode         "invalid_write_node"         400 No      "Invalid write node";
    InvalidJson              "invalid_json"               400 No      "Request body is not a JSON object";
    InvalidParameters        "invalid_parameters"         400 No      "Query string or form cannot be read";
    MalformedRequest         "malformed_request"          400 No      "Request cannot be read";
    InvalidGroupId           "invalid_group_id"           400 No      "Invalid write group id";
    InvalidMember            "invalid_member"             400 No      "Invalid cluster member";
    InvalidId                "invalid_id"                 400 No      "Invalid id of a context or conversation";
    InvalidContextConfig     "invalid_context_config"     400 No      "Invalid context config";
    InvalidMessage           "invalid_message"            400 No      "Invalid message";
    InvalidReplacement       "invalid_replacement"        400 No      "Invalid replacement of a window";
    InvalidReplacementMessage "invalid_replacement_message" 400 No    "Invalid message in the replacement of a window";
    InvalidPagination        "invalid_pagination"         400 No      "Invalid offset, limit or position";
    InvalidParameter         "invalid_parameter"          400 No      "Invalid parameter";
    InvalidIssueRequest      "invalid_issue_request"      400 No      "Invalid token issue request payload";
    Unauthorized             "unauthorized"               401 No      "Unauthorized";
    Forbidden                "forbidden"                  403 No      "Forbidden";
    ForbiddenScope           "forbidden_scope"            403 No      "Token scope does not allow this operation";
    ForbiddenSession         "forbidden_session"          403 No      "Token is not allowed to access this session";
    ForbiddenTenant          "forbidden_tenant"           403 No      "Token tenant does not match session tenant";
    ForbiddenOrigin          "forbidden_origin"           403 No      "This server has no authentication, and refuses the pages of other sites";
    CallerSuspended          "caller_suspended"           403 No      "An operator has suspended this principal or its tenant";
    NotFound                 "not_found"                  404 No      "Nothing is served at this path, or not with this method";
    NotAcceptable            "not_acceptable"             406 No      "Responses are JSON; the accept header must allow application/json";
    RequestTimeout           "request_timeout"            408 No      "Request body arrived too slowly";
    PayloadTooLarge          "payload_too_large"          413 No      "Request is too large";
    UnsupportedMediaType     "unsupported_media_type"     415 No      "Request body must be application/json, application/x-www-form-urlencoded or multipart/form-data";
    MethodNotAllowed         "method_not_allowed"         405 No      "This path is served by another method";
    SessionNotFound          "session_not_found"          404 No      "Session was not found";
    ContextNotFound          "context_not_found"          404 No      "Context was not found";
    ConversationNotFound     "conversation_not_found"     404 No      "Conversation was not found";
    SessionExists            "session_exists"             409 No      "Session already exists";
    ExpectedSeqConflict      "expected_seq_conflict"      409 No      "Expected seq conflict";
    ProducerSeqConflict      "producer_seq_conflict"      409 No      "Producer seq conflict";
    ProducerReplayConflict   "producer_replay_conflict"   409 No      "Producer sequence was already used with different event content";
    ProducerFenced           "producer_fenced"            409 No      "A later epoch of the producer has taken over";
    IdempotencyConflict      "idempotency_conflict"       409 No      "Idempotency key was already used with different event content";
    ExpectedVersionConflict  "expected_version_conflict"  409 No      "Expected version conflict";
    Conflict                 "conflict"                   409 No      "Version changed";
    ContextTombstoned        "context_tombstoned"         409 No      "Context is tombstoned";
    IdInUse                  "id_in_use"                  409 No      "Id belongs to a session, a context or a conversation already";
    NodeNotMember            "node_not_member"            409 No      "Node holds no copy of the group";
    NodeDraining             "node_draining"              409 No      "Node is draining";
    NodeUnreachable          "node_unreachable"           409 No      "Node is unreachable";
    MemberExists             "member_exists"              409 No      "Node is known at another address";
    TooManyGroups            "too_many_groups"            409 No      "Groups cannot be doubled again";
    TooFewMembers            "too_few_members"            409 No      "Too few nodes would be left to hold data";
    ClusterAlone             "cluster_alone"              409 No      "Node was started without others";
    SessionImporting         "session_importing"          409 No      "Session is being imported";
    SessionClosed            "session_closed"             409 No      "Session is closed and accepts no more events";
    ForksKeepText            "forks_keep_text"            409 No      "Forks show these events; choose `forks=true` to redact them too, or `forks=false`";
    ResumeInvalidated        "resume_invalidated"         409 No      "The id was reused: its current session has a different creation time";
    RunActive                "run_active"                 409 No      "Another run is active in the session";
    RunEnded                 "run_ended"                  409 No      "The run has ended";
    StreamExists             "stream_exists"              409 No      "Stream exists with other settings";
    StreamNeeded             "stream_needed"              409 No      "Stream was deleted, but its forks still need its path";
    ContentTypeConflict      "content_type_conflict"      409 No      "Stream has another content type";
    StreamSeqConflict        "stream_seq_conflict"        409 No      "Stream-Seq is not greater than the Stream-Seq of the previous append";
    StreamGone               "stream_gone"                410 No      "Stream was deleted, but its forks still need its path";
    ConversationTombstoned   "conversation_tombstoned"    410 No      "Conversation is tombstoned";
    RateLimited              "rate_limited"               429 No      "Node has reached its limit of messages";
    TooManyRefusals          "too_many_refusals"          429 No      "The request was refused repeatedly; retry in a second";
    TenantRateLimited        "tenant_rate_limited"        429 No      "The tenant sends more requests than STARCITE_TENANT_REQUESTS_PER_SECOND allows";
    UserRateLimited          "user_rate_limited"          429 No      "The user exceeds a rate limit";
    TooManyConnections       "too_many_connections"       429 No      "Node serves as many WebSockets of contexts and conversations as FASTPACA_STREAM_MAX_CONNECTIONS allows";
    EventStoreBackpressure   "event_store_backpressure"   429 No      "Node is backpressuring writes due to event-store capacity";
    SessionStoreBackpressure "session_store_backpressure" 429 No      "Sessions hold as much memory as STARCITE_SESSION_STORE_MAX_SIZE allows: new sessions and longer metadata are refused";
    InternalError            "internal_error"             500 Unknown "Internal server error";
    RaftTimeout              "raft_timeout"               503 Unknown "Cluster request timed out";
    RaftUnavailable          "raft_unavailable"           503 Unknown "No available replicas";
    ClusterUpgrading         "cluster_upgrading"          503 No      "A doubling needs all nodes, and some are not connected";
    ClusterDivided           "cluster_divided"            503 No      "Other configured nodes belong to another cluster; writes are refused until the conflict is resolved";
    ClusterNotOpen           "cluster_not_open"           503 No      "The cluster is new, and serves no clients yet";
    IssuerUnavailable        "issuer_unavailable"         503 No      "The keys of the token's issuer are unavailable";
    ArchiveReadUnavailable   "archive_read_unavailable"   503 No      "Archive read unavailable";
    EventGapDetected         "event_gap_detected"         503 No      "Ordered replay gap detected";
}

impl Code {
    /// Seconds after which a client may retry, for the `retry-after` header.
    pub fn retry_after_seconds(self) -> Option<u32> {
        match self.status() {
            429 | 503 => Some(1),
            _ => None,
        }
    }
}

/// A refused request. Boxed in messages, since refusals are rare.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub code: Code,
    /// The text for the client.
    pub message: Cow<'static, str>,
    /// The session's present version; only with [`Code::ExpectedVersionConflict`] and
    /// [`Code::Conflict`].
    pub current_version: Option<u64>,
}

impl From<Code> for Refusal {
    fn from(code: Code) -> Refusal {
        Refusal { code, message: Cow::Borrowed(code.message()), current_version: None }
    }
}

impl Refusal {
    /// A refusal with more detail than its code: the code's text, followed by the cause and its
    /// place.
    pub fn because(code: Code, cause: impl fmt::Display) -> Refusal {
        Refusal { message: format!("{}: {cause}", code.message()).into(), ..code.into() }
    }

    /// `expected_seq` is not the session's `last_seq`.
    pub fn expected_seq(expected: u64, current: u64) -> Refusal {
        Refusal {
            message: format!("Expected seq {expected}, current seq is {current}").into(),
            ..Code::ExpectedSeqConflict.into()
        }
    }

    /// A producer skipped a `producer_seq` or went back.
    pub fn producer_seq(producer: &str, expected: u64, got: u64) -> Refusal {
        Refusal {
            message: format!("Producer {producer} expected seq {expected}, got {got}").into(),
            ..Code::ProducerSeqConflict.into()
        }
    }

    /// A producer has begun a later epoch.
    pub fn producer_fenced(producer: &str, epoch: u64) -> Refusal {
        Refusal {
            message: format!("Producer {producer} has begun epoch {epoch}").into(),
            ..Code::ProducerFenced.into()
        }
    }

    /// `expected_version` is not the session's version.
    pub fn expected_version(expected: u64, current: u64) -> Refusal {
        Refusal {
            message: format!("Expected version {expected}, current version is {current}").into(),
            current_version: Some(current),
            ..Code::ExpectedVersionConflict.into()
        }
    }
}

/// Why the process ended, if not by a clean stop. The number is the exit status.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fatal {
    /// A command or the server failed, and printed the reason.
    Failed = 1,
    /// The command line or the environment has an invalid value.
    Configuration = 64,
    /// The machine lacks what the server needs: open files, a usable disk, or io_uring if required.
    Machine = 69,
    /// A file or an archived session is damaged or missing. A restart will not help.
    Corruption = 70,
    /// A core stopped responding. A restart will help.
    CoreDead = 71,
    /// A write or sync of the log failed. A restart reads what the disk has.
    LogWrite = 74,
    /// Another process uses the data directory.
    DataDirectoryInUse = 75,
}

impl Fatal {
    /// All of them, in the order of their numbers.
    pub const ALL: &[Fatal] = &[
        Fatal::Failed,
        Fatal::Configuration,
        Fatal::Machine,
        Fatal::Corruption,
        Fatal::CoreDead,
        Fatal::LogWrite,
        Fatal::DataDirectoryInUse,
    ];

    /// The exit status; systemd's `RestartPreventExitStatus` names 64 and 70.
    pub fn status(self) -> u8 {
        self as u8
    }

    /// The explanation for operators.
    pub fn meaning(self) -> &'static str {
        match self {
            Fatal::Failed => "A command or the server failed for a reason that it printed.",
            Fatal::Configuration => "The command line or the environment holds an invalid value.",
            Fatal::Machine => {
                "The server cannot read a file, or the machine lacks a requirement, which `starcite doctor` names with its fix."
            }
            Fatal::Corruption => {
                "A file of the data directory, or a session that a command restores from the archive, is damaged or missing; a restart will not help."
            }
            Fatal::CoreDead => "A core sent no heartbeat for ten seconds; restart the server.",
            Fatal::LogWrite => {
                "A write or sync of the log failed; a restart recovers from the data on disk."
            }
            Fatal::DataDirectoryInUse => "Another process holds the data directory.",
        }
    }
}
