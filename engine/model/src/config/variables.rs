//! The table of all environment variables. The parser, the flags of the command line and the
//! reference in the documentation use it.

/// An environment variable.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Variable {
    pub name: &'static str,
    /// The command line flag for the same setting, without leading dashes; empty if there is none.
    pub flag: &'static str,
    /// The format of its value.
    pub kind: Kind,
    /// The default: a value if it is in back quotes, else a description.
    pub default: &'static str,
    /// Its description. For a variable without effect, why it has none.
    pub meaning: &'static str,
}

/// The format of a value.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A whole number above zero.
    Integer,
    /// A whole number.
    IntegerOrZero,
    /// Digits with an optional unit, in powers of 1024. Without a unit, the number is in megabytes.
    Size,
    /// A number in [0.01, 0.99].
    Fraction,
    /// `1|true|yes|on` or `0|false|no|off`.
    Boolean,
    /// One of these words.
    Word(&'static [&'static str]),
    /// Any text. An empty text counts as not set.
    Text,
    /// Any text, which is never shown.
    Secret,
}

impl Kind {
    /// Whether it accepts any text, so that an empty text counts as not set.
    pub fn is_text(self) -> bool {
        matches!(self, Kind::Text | Kind::Secret)
    }
}

/// Another name of a setting, which some environments have set already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct OtherName {
    pub variable: Variable,
    /// The setting, by the name that documents use.
    pub setting: Variable,
}

/// A variable of another implementation, or of another command. Its value must be valid, and does
/// nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WithoutEffect {
    /// The variable; its meaning says why it has no effect.
    pub variable: Variable,
    /// The level at which the log names it if it is set.
    pub notice: Notice,
}

/// The level at which a variable without effect is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Notice {
    /// The operator may miss its effect.
    Warn,
    /// Its effect is not needed.
    Debug,
}

/// Every variable that the server knows: each setting, followed by its other names, and then those
/// without effect.
pub fn variables() -> impl Iterator<Item = &'static Variable> {
    used().chain(WITHOUT_EFFECT.iter().map(|row| &row.variable))
}

/// Each setting, followed by its other names.
pub fn used() -> impl Iterator<Item = &'static Variable> {
    SETTINGS.iter().flat_map(|setting| [setting].into_iter().chain(other_names(setting)))
}

pub fn other_names(setting: &Variable) -> impl Iterator<Item = &'static Variable> {
    OTHER_NAMES.iter().filter(|row| row.setting.name == setting.name).map(|row| &row.variable)
}

macro_rules! settings {
    ($($id:ident $name:literal $flag:literal $kind:expr, $default:literal $meaning:literal;)*) => {
        $(
            #[doc = $meaning]
            pub const $id: Variable = Variable {
                name: $name,
                flag: $flag,
                kind: $kind,
                default: $default,
                meaning: $meaning,
            };
        )*

        /// Every setting, in the order of the documentation.
        pub const SETTINGS: &[Variable] = &[$($id),*];
    };
}

macro_rules! other_names {
    ($($id:ident $name:literal for $setting:ident, $kind:expr, $meaning:literal;)*) => {
        $(
            #[doc = $meaning]
            pub const $id: Variable = bare($name, $kind, $meaning);
        )*

        pub const OTHER_NAMES: &[OtherName] =
            &[$(OtherName { variable: $id, setting: $setting }),*];
    };
}

macro_rules! without_effect {
    ($($name:literal $kind:expr, $notice:ident $meaning:literal;)*) => {
        /// Every variable without effect, in the order of the documentation.
        pub const WITHOUT_EFFECT: &[WithoutEffect] = &[
            WithoutEffect { variable: TOKEN, notice: Notice::Debug },
            WithoutEffect { variable: TOKEN_FILE, notice: Notice::Debug },
            WithoutEffect { variable: URL, notice: Notice::Debug },
            WithoutEffect { variable: CA_FILE, notice: Notice::Debug },
            $(WithoutEffect { variable: bare($name, $kind, $meaning), notice: Notice::$notice }),*
        ];
    };
}

/// The token of the commands that are clients of a server.
pub const TOKEN: Variable = bare("STARCITE_TOKEN", Secret, "The token that client commands send.");
/// A file with that token.
pub const TOKEN_FILE: Variable = bare(
    "STARCITE_TOKEN_FILE",
    Text,
    "A file with that token, which they read for each request. It overrides `STARCITE_TOKEN`.",
);
/// The server of those commands.
pub const URL: Variable =
    bare("STARCITE_URL", Secret, "The default of `--url` in client commands.");
/// The authorities that those commands trust in addition to the system's.
pub const CA_FILE: Variable =
    bare("STARCITE_CA_FILE", Text, "A PEM file of further authorities that clients trust.");

const fn bare(name: &'static str, kind: Kind, meaning: &'static str) -> Variable {
    Variable { name, flag: "", kind, default: "none", meaning }
}

use Kind::{Boolean, Fraction, Integer, IntegerOrZero, Secret, Size, Text, Word};

settings! {
    PORT "PORT" "port" Integer, "`4000`"
        "Port of REST, WebSocket and, without an operator's port, health and metrics.";
    BIND "STARCITE_BIND" "bind" Text, "`0.0.0.0`"
        "Address of all ports that have no address setting of their own; `::` for IPv6 and IPv4.";
    OPS_PORT "STARCITE_OPS_PORT" "ops-port" Integer, "`STARCITE_PPROF_PORT`, else none"
        "Separate port for health checks, metrics, the console and `/ops/`; if set, `PORT` no longer serves them.";
    OPS_BIND "STARCITE_OPS_BIND" "ops-bind" Text, "the value of `STARCITE_BIND`"
        "Address of `STARCITE_OPS_PORT`; `127.0.0.1` keeps that port to this machine.";
    TLS_CERT "STARCITE_TLS_CERT" "tls-cert" Text, "none"
        "PEM file of the certificate chain for clients at `PORT`. With the chain and its key, the port accepts only TLS. The server reloads both files when they change.";
    TLS_KEY "STARCITE_TLS_KEY" "tls-key" Text, "none"
        "PEM file of the certificate's private key.";
    DATA_DIR "STARCITE_DATA_DIR" "data-dir" Text, "`STARCITE_RAFT_DATA_DIR`, else `/var/lib/starcite`"
        "Directory of log and data; held by one process at a time.";
    NUM_GROUPS "STARCITE_NUM_GROUPS" "groups" Integer, "the cluster's current number; for a new cluster, 256 with up to three data nodes, and up to 4096 with more"
        "Raft groups that a new cluster begins with. `starcite ops groups double` doubles them later.";
    SHARDS "STARCITE_SHARDS" "shards" Integer, "the data directory's current number; for a new directory, the number of cores"
        "Logs that the groups are divided over. Fixed when a data directory is created.";
    CORES "STARCITE_CORES" "cores" Integer, "the available cores minus one, at least one"
        "Cores to run on, one thread each. More cores than CPUs need `STARCITE_PIN=off`.";
    PIN "STARCITE_PIN" "pin" Word(&["auto", "on", "off"]), "`auto`"
        "Whether each core's thread is pinned to a CPU. `auto` pins if the server uses at least two cores, and all CPUs that it may run on or all but one.";
    EVENT_STORE_MAX_SIZE "STARCITE_EVENT_STORE_MAX_SIZE" "event-store-max-size" Size, "a quarter of the memory that the machine or the container has, at most `2GB`"
        "Memory for events, on the whole node.";
    SESSION_STORE_MAX_SIZE "STARCITE_SESSION_STORE_MAX_SIZE" "session-store-max-size" Size, "a third of the memory that the machine or the container has"
        "Memory for the sessions in use and a cache of idle ones, on the whole node: ids, titles, metadata, and the state that deduplicates retries.";
    ERASE_WITHIN "STARCITE_ERASE_WITHIN" "erase-within" Text, "`1day`"
        "Time within which running nodes erase deleted or redacted text, such as `12h`.";
    SCRUB_INTERVAL "STARCITE_SCRUB_INTERVAL" "scrub-interval" Text, "`7days`"
        "Interval at which a node checks each stored block of events, such as `30days`, or `off`.";
    REPLACE_DAMAGED "STARCITE_REPLACE_DAMAGED" "replace-damaged" Boolean, "`true`"
        "Whether a cluster node that cannot start on damaged files discards its data and copies it from the other nodes, once they can do without it. Otherwise it exits with status 70.";
    MAX_CONNECTIONS "STARCITE_MAX_CONNECTIONS" "max-connections" Integer, "`65536`"
        "Maximum number of open connections; lowered to nine tenths of the available open files. With tokens, a ninth more is reserved for callers that hold few.";
    IDLE_TIMEOUT_MS "STARCITE_IDLE_TIMEOUT_MS" "idle-timeout-ms" Integer, "`75000`"
        "Milliseconds a connection may stay open without a request; should exceed the idle timeout of a proxy in front of the server.";
    SHUTDOWN_DRAIN_TIMEOUT_MS "STARCITE_SHUTDOWN_DRAIN_TIMEOUT_MS" "shutdown-drain-timeout-ms" Integer, "`30000`"
        "Milliseconds that a shutdown waits for its leaderships to move, and then again for open requests and tails before it closes them.";
    IO "STARCITE_IO" "io" Word(&["auto", "uring", "plain"]), "`auto`"
        "How the server does IO: `uring` needs io_uring, `plain` uses threads and plain system calls, and `auto` uses io_uring where the machine allows it. Durability is the same.";
    LOG_SYNC "STARCITE_LOG_SYNC" "log-sync" Word(&["link", "dsync"]), "`link`"
        "How the log is made durable: `link` writes and then syncs, `dsync` writes through, on devices without a volatile cache or with forced unit access.";
    LOG_FORMAT "STARCITE_LOG_FORMAT" "log-format" Word(&["auto", "json", "text"]), "`auto`"
        "Format of the log on standard error; `auto` is `text` on a terminal, else `json`.";
    LOG_LEVEL "STARCITE_LOG_LEVEL" "log-level" Word(&["error", "warn", "info", "debug", "trace"]), "`info`"
        "The lowest level that is logged.";
    AUDIT "STARCITE_AUDIT" "audit" Word(&["off", "on", "reads"]), "`on`"
        "Audit lines, at every log level: `on` for deletions, issued tokens, operators' commands and refusals of rights; `reads` for reads too.";
    ENABLE_TELEMETRY "STARCITE_ENABLE_TELEMETRY" "enable-telemetry" Boolean, "`true`"
        "Whether metrics are collected and shown.";
    CORE_DUMPS "STARCITE_CORE_DUMPS" "" Boolean, "`false`"
        "Whether a crash may leave a core file, and debuggers without root's rights may attach. A core file holds sessions and secrets, and erasure does not reach it.";
    AUTH_MODE "STARCITE_AUTH_MODE" "auth-mode" Word(&["none", "jwt"]), "jwt"
        "`jwt` requires a token from your issuer or from the cluster; `none` gives full access to every client that reaches the port.";
    ALLOWED_ORIGINS "STARCITE_ALLOWED_ORIGINS" "allowed-origins" Text, "none"
        "Comma-separated origins of the web pages that may use a server without authentication, as in `https://chat.intranet`, or `*` for all. Pages of `localhost` and the server's own pages always may.";
    AUTH_BACKEND_TOKENS "STARCITE_AUTH_BACKEND_TOKENS" "" Boolean, "`false`"
        "Whether the node issues and accepts the tokens of `starcite token`. With them, `jwt` mode needs no issuer.";
    AUTH_JWT_ISSUER "STARCITE_AUTH_JWT_ISSUER" "auth-jwt-issuer" Text, "required for an issuer"
        "Required value of a token's `iss` claim.";
    AUTH_JWT_AUDIENCE "STARCITE_AUTH_JWT_AUDIENCE" "auth-jwt-audience" Text, "required for an issuer"
        "Value that a token's `aud` claim must equal or contain.";
    AUTH_JWT_AUDIENCE_CLAIM "STARCITE_AUTH_JWT_AUDIENCE_CLAIM" "" Text, "`aud`"
        "Claim of a token that is compared with `STARCITE_AUTH_JWT_AUDIENCE`. Here and below, `realm_access.roles` means `roles` within `realm_access`.";
    AUTH_JWT_TENANT_CLAIM "STARCITE_AUTH_JWT_TENANT_CLAIM" "" Text, "`tenant_id`"
        "Claim that names a token's tenant.";
    AUTH_JWT_TENANT "STARCITE_AUTH_JWT_TENANT" "" Text, "none"
        "The tenant of all tokens, where no claim names one.";
    AUTH_JWT_PRINCIPAL "STARCITE_AUTH_JWT_PRINCIPAL" "" Word(&["user", "agent", "service"]), "the prefix of each `sub`, as in `user:ID`"
        "The type of principal that every token's `sub` identifies.";
    AUTH_JWT_REACH "STARCITE_AUTH_JWT_REACH" "" Word(&["own", "tenant"]), "`own`"
        "Which sessions the issuer's users and agents can access. `own`: the session that the token names, or else the sessions that the principal created. `tenant`: all sessions of the tenant.";
    AUTH_JWT_SCOPE_CLAIM "STARCITE_AUTH_JWT_SCOPE_CLAIM" "" Text, "`scope` and `scopes`"
        "Comma-separated claims that hold a token's scopes; each claim is a list of strings or a space-separated string.";
    AUTH_JWT_SCOPE_MAP "STARCITE_AUTH_JWT_SCOPE_MAP" "" Text, "each value is a scope's name"
        "Maps the values of the scope claims to scopes, as in `reader=session:read,writer=session:read+session:append`; other values grant nothing.";
    AUTH_JWT_SCOPES "STARCITE_AUTH_JWT_SCOPES" "" Text, "none"
        "The scopes of all tokens, where no claim names any, as in `session:read,session:append`.";
    AUTH_JWT_SESSION_CLAIM "STARCITE_AUTH_JWT_SESSION_CLAIM" "" Text, "`session_id`"
        "Claim that names the one session a token reaches; `none` if no claim does.";
    AUTH_JWKS_URL "STARCITE_AUTH_JWKS_URL" "auth-jwks-url" Text, "required for an issuer"
        "URL of the public keys of the issuer that signs tokens, a JSON Web Key Set.";
    AUTH_JWT_LEEWAY_SECONDS "STARCITE_AUTH_JWT_LEEWAY_SECONDS" "" IntegerOrZero, "`1`"
        "Tolerated skew of the issuer's clock, in seconds.";
    AUTH_JWKS_REFRESH_MS "STARCITE_AUTH_JWKS_REFRESH_MS" "" Integer, "`60000`"
        "Age in milliseconds at which the keys are fetched again.";
    AUTH_JWKS_HARD_EXPIRY_MS "STARCITE_AUTH_JWKS_HARD_EXPIRY_MS" "" Integer, "`86400000`"
        "Age in milliseconds at which keys expire if they cannot be refreshed; at most a day.";
    AUTH_PRINCIPAL_TOKEN_DEFAULT_TTL_SECONDS "STARCITE_AUTH_PRINCIPAL_TOKEN_DEFAULT_TTL_SECONDS" "" Integer, "`600`"
        "Default lifetime of a token from `POST /v1/auth/issue`, in seconds.";
    AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS "STARCITE_AUTH_PRINCIPAL_TOKEN_MAX_TTL_SECONDS" "" Integer, "`900`"
        "Maximum lifetime of a token from `POST /v1/auth/issue`, in seconds.";
    AUTH_PRINCIPAL_TOKEN_SALT "STARCITE_AUTH_PRINCIPAL_TOKEN_SALT" "" Secret, "`principal-token-v1`"
        "Salt of the key that signs issued tokens; must be the same on every node. Changing the salt invalidates all issued tokens.";
    TENANT_REQUESTS_PER_SECOND "STARCITE_TENANT_REQUESTS_PER_SECOND" "" Integer, "none"
        "Requests that each tenant may send to this node in a second; the excess gets status 429.";
    USER_REQUESTS_PER_SECOND "STARCITE_USER_REQUESTS_PER_SECOND" "" Integer, "none"
        "Requests that each user or agent may send to this node in a second; the excess gets status 429.";
    USER_BYTES_PER_SECOND "STARCITE_USER_BYTES_PER_SECOND" "" Integer, "none"
        "Bytes that each user or agent may send to or read from this node in a second, without live events; further requests get status 429.";
    WEBHOOK_ALLOW "STARCITE_WEBHOOK_ALLOW" "webhook-allow" Text, "none"
        "Hosts and networks that webhooks may call in addition to public `https` addresses, as in `127.0.0.1,10.1.0.0/16,worker.internal`. Webhooks may use `http` for the listed targets.";
    NODE_NAME "NODE_NAME" "node-name" Text, "the value of `RELEASE_NODE`"
        "This node's name in its cluster, with or without `@host`; it stays with the data directory.";
    ZONE "STARCITE_ZONE" "zone" Text, "none"
        "This node's zone, rack or building; the copies of an event are spread over as many zones as possible.";
    CLUSTER_NODES "CLUSTER_NODES" "cluster-nodes" Text, "none"
        "Comma-separated `name@host` or `name@host:port` of all nodes, this one included; the port is the peer port, and an IPv6 host is written in brackets.";
    PEER_PORT "STARCITE_PEER_PORT" "peer-port" Integer, "the port in this node's entry, else 4100"
        "Port that listens for other nodes; also the default port of entries in `CLUSTER_NODES`.";
    PEER_BIND "STARCITE_PEER_BIND" "peer-bind" Text, "the address in this node's entry, else `STARCITE_BIND`"
        "Address that listens for other nodes.";
    WRITE_NODE_IDS "STARCITE_WRITE_NODE_IDS" "write-node-ids" Text, "all of `CLUSTER_NODES`"
        "Comma-separated names, with or without `@host`, of the nodes that hold data; the other nodes forward requests.";
    WRITE_REPLICATION_FACTOR "STARCITE_WRITE_REPLICATION_FACTOR" "write-replication-factor" Integer, "3; 1 for a single node"
        "Nodes that hold each event; at most the number of data nodes.";
    SECRET_KEY_BASE "SECRET_KEY_BASE" "" Secret, "required with more than one node"
        "The cluster's secret, at least 16 bytes, with which nodes authenticate each other. A secret of 32 bytes or more also signs the tokens of `starcite token` and `POST /v1/auth/issue`.";
    PEER_TLS_CERT "STARCITE_PEER_TLS_CERT" "peer-tls-cert" Text, "none"
        "PEM file of the certificate chain that this node presents to other nodes. With the chain, its key and the authorities, nodes use TLS with each other. Either all nodes use TLS, or none.";
    PEER_TLS_KEY "STARCITE_PEER_TLS_KEY" "peer-tls-key" Text, "none"
        "PEM file of the certificate's private key.";
    PEER_TLS_CA "STARCITE_PEER_TLS_CA" "peer-tls-ca" Text, "none"
        "PEM file of the authorities that sign the nodes' certificates, and no other certificates.";
    DNS_CLUSTER_QUERY "DNS_CLUSTER_QUERY" "" Text, "none"
        "A DNS name that resolves to the addresses of all nodes, instead of `CLUSTER_NODES`. Each node is then named `BASE@ADDRESS`, also in `STARCITE_WRITE_NODE_IDS`. If that variable is not set, the nodes found first hold data.";
    DNS_CLUSTER_NODE_BASENAME "DNS_CLUSTER_NODE_BASENAME" "" Text, "`starcite`"
        "Base name of the nodes found by `DNS_CLUSTER_QUERY`.";
    DNS_POLL_INTERVAL_MS "DNS_POLL_INTERVAL_MS" "" Integer, "`5000`"
        "Milliseconds between two DNS lookups of the nodes.";
    ARCHIVE_ADAPTER "STARCITE_ARCHIVE_ADAPTER" "archive-adapter" Word(&["none", "local", "s3", "postgres"]), "`s3` if a bucket is named, `postgres` if an archiver is switched on, else `none`"
        "Where committed events are copied to: a directory, a bucket or a database.";
    ARCHIVE_DIR "STARCITE_ARCHIVE_DIR" "archive-dir" Text, "required for the `local` archive"
        "Directory of the archive `local`; the nodes of a cluster must share it.";
    ARCHIVE_LAYOUT "STARCITE_ARCHIVE_LAYOUT" "archive-layout" Word(&["v1", "packed"]), "`packed` for a new archive; an existing one keeps its layout"
        "Layout of a directory or a bucket. `packed` also switches an existing archive, for good; `v1` applies only to a new one.";
    LOST_ARCHIVES "STARCITE_LOST_ARCHIVES" "" Text, "none"
        "Comma-separated ids of earlier archives that no longer exist. Receipts of deletions do not wait for them, and a node evicts to the archive that replaces one.";
    ARCHIVE_FLUSH_INTERVAL_MS "STARCITE_ARCHIVE_FLUSH_INTERVAL_MS" "archive-flush-interval-ms" Integer, "`5000`"
        "Milliseconds between two checks for events to archive.";
    ARCHIVE_LINGER_MS "STARCITE_ARCHIVE_LINGER_MS" "archive-linger-ms" IntegerOrZero, "`0`"
        "Milliseconds that an event may wait to be archived in a batch; a longer wait needs fewer requests.";
    DISK_MAX_SIZE "STARCITE_DISK_MAX_SIZE" "disk-max-size" Size, "80 % of its file system"
        "Size of the data directory above which archived events are evicted.";
    ARCHIVE_READ_CACHE_MAX_SIZE "STARCITE_ARCHIVE_READ_CACHE_MAX_SIZE" "" Size, "512 MB, but at most a quarter of `STARCITE_EVENT_STORE_MAX_SIZE`"
        "Size of the read cache, which holds events that were read from the archive.";
    ARCHIVE_READ_CACHE_RECLAIM_FRACTION "STARCITE_ARCHIVE_READ_CACHE_RECLAIM_FRACTION" "" Fraction, "`0.25`"
        "Fraction of the read cache that is freed when the cache is full.";
    ARCHIVE_READ_CACHE_COMPRESSED "STARCITE_ARCHIVE_READ_CACHE_COMPRESSED" "" Boolean, "`true`"
        "Whether the read cache compresses events.";
    ARCHIVE_READ_CACHE_TTL_MS "STARCITE_ARCHIVE_READ_CACHE_TTL_MS" "" Integer, "`600000`"
        "Milliseconds that events stay in the read cache after their last read.";
    ARCHIVE_READ_CACHE_CLEANUP_INTERVAL_MS "STARCITE_ARCHIVE_READ_CACHE_CLEANUP_INTERVAL_MS" "" Integer, "`60000`"
        "Milliseconds between two removals of expired events from the read cache.";
    S3_BUCKET "STARCITE_S3_BUCKET" "s3-bucket" Text, "required for the `s3` archive"
        "Bucket of the archive `s3`.";
    S3_REGION "STARCITE_S3_REGION" "s3-region" Text, "the value of `AWS_REGION`, else `us-east-1`"
        "Region that requests are signed for; some stores require `auto`.";
    S3_ENDPOINT "STARCITE_S3_ENDPOINT" "s3-endpoint" Text, "Amazon S3 in that region"
        "`http(s)://HOST[:PORT]` of another store.";
    S3_CREDENTIALS "STARCITE_S3_CREDENTIALS" "" Word(&["auto", "keys", "web-identity", "file", "container", "instance"]), "`auto`"
        "Source of the keys that sign requests. `auto` takes the first whose variables are set, but never `instance`.";
    S3_ACCESS_KEY_ID "STARCITE_S3_ACCESS_KEY_ID" "" Text, "the value of `AWS_ACCESS_KEY_ID`"
        "Name of the key that signs requests.";
    S3_SECRET_ACCESS_KEY "STARCITE_S3_SECRET_ACCESS_KEY" "" Secret, "the value of `AWS_SECRET_ACCESS_KEY`"
        "The key that signs requests.";
    S3_SESSION_TOKEN "STARCITE_S3_SESSION_TOKEN" "" Secret, "the value of `AWS_SESSION_TOKEN`, if the key also comes from an `AWS_` variable"
        "Token that belongs to a key that expires.";
    AWS_WEB_IDENTITY_TOKEN_FILE "AWS_WEB_IDENTITY_TOKEN_FILE" "" Text, "none"
        "File with the token that `web-identity` exchanges for the keys of a role.";
    AWS_ROLE_ARN "AWS_ROLE_ARN" "" Text, "must be given to `web-identity`"
        "The role that `web-identity` assumes.";
    AWS_ROLE_SESSION_NAME "AWS_ROLE_SESSION_NAME" "" Text, "`starcite`"
        "Name under which Amazon logs the use of that role.";
    AWS_ENDPOINT_URL_STS "AWS_ENDPOINT_URL_STS" "" Secret, "Amazon's STS in the region"
        "URL of the STS that `web-identity` calls.";
    AWS_STS_REGIONAL_ENDPOINTS "AWS_STS_REGIONAL_ENDPOINTS" "" Text, "`regional`"
        "`legacy` means Amazon's global STS instead of the region's.";
    AWS_SHARED_CREDENTIALS_FILE "AWS_SHARED_CREDENTIALS_FILE" "" Text, "`.aws/credentials` in the home directory"
        "The credentials file of the source `file`.";
    AWS_PROFILE "AWS_PROFILE" "" Text, "`default`"
        "The profile in that file.";
    AWS_CONTAINER_CREDENTIALS_RELATIVE_URI "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI" "" Secret, "none"
        "Path of the keys of `container` at the credentials service of ECS.";
    AWS_CONTAINER_CREDENTIALS_FULL_URI "AWS_CONTAINER_CREDENTIALS_FULL_URI" "" Secret, "none"
        "URL of the keys of `container`, where no relative URI is set.";
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE" "" Text, "none"
        "File with the `Authorization` header for that service.";
    AWS_CONTAINER_AUTHORIZATION_TOKEN "AWS_CONTAINER_AUTHORIZATION_TOKEN" "" Secret, "none"
        "That header, where no file is set.";
    AWS_EC2_METADATA_SERVICE_ENDPOINT "AWS_EC2_METADATA_SERVICE_ENDPOINT" "" Text, "the metadata service of EC2"
        "`http(s)://HOST[:PORT]` of the service that `instance` calls.";
    AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE "AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE" "" Text, "`IPv4`"
        "`IPv6` means the IPv6 address of EC2's metadata service.";
    AWS_EC2_METADATA_DISABLED "AWS_EC2_METADATA_DISABLED" "" Text, "`false`"
        "`true` forbids the source `instance`.";
    S3_PREFIX "STARCITE_S3_PREFIX" "s3-prefix" Text, "`starcite`"
        "Prefix of all object names.";
    S3_PATH_STYLE "STARCITE_S3_PATH_STYLE" "" Text, "`true`"
        "Whether requests name the bucket in the path instead of the host name.";
    S3_ENCRYPTION "STARCITE_S3_ENCRYPTION" "" Word(&["default", "aes256", "aws:kms", "aws:kms:dsse"]), "`default`"
        "Server-side encryption that each write requests, for bucket policies that demand it. `default` leaves it to the bucket.";
    S3_KMS_KEY_ID "STARCITE_S3_KMS_KEY_ID" "" Text, "the store's default key"
        "Id or ARN of the key for the encryption `aws:kms` or `aws:kms:dsse`.";
    S3_MAX_WRITE_RETRIES "STARCITE_S3_MAX_WRITE_RETRIES" "" Text, "`4`"
        "Maximum attempts of a write that conflicts with another writer.";
    DATABASE_URL "DATABASE_URL" "" Secret, "required for the `postgres` archive"
        "`postgres://USER:PASSWORD@HOST[:PORT]/DATABASE` of the archive `postgres`.";
    PGSSLMODE "PGSSLMODE" "" Text, "`prefer`"
        "The `sslmode` of a `DATABASE_URL` that has none.";
    PGSSLROOTCERT "PGSSLROOTCERT" "" Text, "the system's authorities"
        "The `sslrootcert` of a `DATABASE_URL` that has none.";
    DB_POOL_SIZE "DB_POOL_SIZE" "" Integer, "`10`"
        "Maximum number of connections to the database.";
    ARCHIVE_DB_WRITE_BATCH_SIZE "STARCITE_ARCHIVE_DB_WRITE_BATCH_SIZE" "" Integer, "`1000`"
        "Rows of one insert; at most 5,000.";
    ARCHIVE_DB_READ_BATCH_SIZE "STARCITE_ARCHIVE_DB_READ_BATCH_SIZE" "" Integer, "`1000`"
        "Rows of one read; at most 5,000.";
    MIGRATE_ON_BOOT "MIGRATE_ON_BOOT" "" Boolean, "`true`"
        "Whether the server creates and migrates the archive's tables.";
    ARCHIVER_ENABLED "STARCITE_ARCHIVER_ENABLED" "" Boolean, "`false`"
        "If true, selects the `postgres` archive unless another archive is configured.";
    FASTPACA_API_KEY "FASTPACA_API_KEY" "" Secret, "none"
        "Key that every request below `/v1` must send as a bearer token; in `jwt` mode, it opens only contexts and conversations. With a key, `STARCITE_AUTH_MODE` is optional.";
    FASTPACA_TOKEN_ESTIMATOR "FASTPACA_TOKEN_ESTIMATOR" "" Text, "`tiktoken:gpt-4o`; `bytes4` for conversations"
        "Tokenizer for messages without a token count: `tiktoken:` and a model or an encoding (`o200k_base`, `cl100k_base`), `chars4` or `bytes4`.";
    FASTPACA_FILE_TOKENS "FASTPACA_FILE_TOKENS" "" IntegerOrZero, "`1000`"
        "Tokens that the server counts for each image, audio part or document in a context's message, except with `bytes4`.";
    FASTPACA_STREAM_MAX_CONNECTIONS "FASTPACA_STREAM_MAX_CONNECTIONS" "" Integer, "`512`"
        "WebSockets of contexts and conversations that a node serves at once; the excess gets status 429. `STARCITE_MAX_CONNECTIONS` bounds all connections.";
    FASTPACA_TAIL_KEEP "FASTPACA_TAIL_KEEP" "" Integer, "none"
        "Newest events of each session that stay on the nodes' disks when older events are evicted, however long the session is idle.";
}

other_names! {
    PPROF_PORT "STARCITE_PPROF_PORT" for OPS_PORT, Integer, "Used as `STARCITE_OPS_PORT` if that variable is not set.";
    RAFT_DATA_DIR "STARCITE_RAFT_DATA_DIR" for DATA_DIR, Text, "An older name of `STARCITE_DATA_DIR`.";
    RELEASE_NODE "RELEASE_NODE" for NODE_NAME, Text, "As `NODE_NAME`, if that variable is not set.";
    ROUTING_REPLICATION_FACTOR "STARCITE_ROUTING_REPLICATION_FACTOR" for WRITE_REPLICATION_FACTOR, Integer, "Used as `STARCITE_WRITE_REPLICATION_FACTOR` if that variable is not set.";
    AWS_REGION "AWS_REGION" for S3_REGION, Text, "Used as `STARCITE_S3_REGION` if that variable is not set.";
    AWS_ACCESS_KEY_ID "AWS_ACCESS_KEY_ID" for S3_ACCESS_KEY_ID, Text, "Used as `STARCITE_S3_ACCESS_KEY_ID` if that variable is not set.";
    AWS_SECRET_ACCESS_KEY "AWS_SECRET_ACCESS_KEY" for S3_SECRET_ACCESS_KEY, Secret, "Used as `STARCITE_S3_SECRET_ACCESS_KEY` if that variable is not set.";
    AWS_SESSION_TOKEN "AWS_SESSION_TOKEN" for S3_SESSION_TOKEN, Secret, "Used as `STARCITE_S3_SESSION_TOKEN` if neither that variable nor `STARCITE_S3_ACCESS_KEY_ID` is set.";
    AWS_ENDPOINT_URL "AWS_ENDPOINT_URL" for AWS_ENDPOINT_URL_STS, Secret, "Used as `AWS_ENDPOINT_URL_STS` where that is not set; it does not name the store.";
    POSTGRES_URL "STARCITE_POSTGRES_URL" for DATABASE_URL, Secret, "Used as `DATABASE_URL` if that variable is not set.";
    FASTPACA_ARCHIVER_ENABLED "FASTPACA_ARCHIVER_ENABLED" for ARCHIVER_ENABLED, Text, "An older name of `STARCITE_ARCHIVER_ENABLED`.";
    FASTPACA_POSTGRES_URL "FASTPACA_POSTGRES_URL" for DATABASE_URL, Secret, "An older name of `STARCITE_POSTGRES_URL`.";
    FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS "FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS" for ARCHIVE_FLUSH_INTERVAL_MS, Integer, "An older name of `STARCITE_ARCHIVE_FLUSH_INTERVAL_MS`.";
}

without_effect! {
    "STARCITE_API_KEY" Secret, Debug "It configures the official SDK.";
    "STARCITE_AUTH_URL" Secret, Debug "It configures the official SDK.";
    "STARCITE_BASE_URL" Secret, Debug "It configures the official SDK.";
    "STARCITE_HOME" Text, Debug "It configures the official SDK.";
    "PHX_SERVER" Text, Debug "`starcite serve` always serves.";
    "PHX_HOST" Text, Debug "No response contains an absolute address.";
    "RELEASE_NODE_BASENAME" Text, Warn "`NODE_NAME` names the node.";
    "RELEASE_COOKIE" Secret, Debug "Nodes authenticate each other with `SECRET_KEY_BASE`.";
    "RELEASE_DISTRIBUTION" Text, Debug "`CLUSTER_NODES` configures a cluster.";
    "FLY_PRIVATE_IP" Text, Debug "`STARCITE_BIND` names the address.";
    "STARCITE_ROUTE_LEADER_PROBE_ON_MISS" Boolean, Debug "Any node knows who leads a group.";
    "STARCITE_ROUTE_LEADER_CACHE_TTL_MS" Integer, Debug "Any node knows who leads a group.";
    "STARCITE_ROUTING_STORE_DIR" Text, Warn "All data is in `STARCITE_DATA_DIR`.";
    "STARCITE_RA_WAL_DATA_DIR" Text, Warn "All data is in `STARCITE_DATA_DIR`.";
    "STARCITE_RA_WAL_WRITE_STRATEGY" Text, Warn "`STARCITE_LOG_SYNC` chooses; no choice weakens durability.";
    "STARCITE_RA_WAL_SYNC_METHOD" Text, Warn "`STARCITE_LOG_SYNC` chooses; no choice weakens durability.";
    "STARCITE_EVENT_STORE_CAPACITY_CHECK_INTERVAL" Integer, Debug "Capacity is checked before every append.";
    "STARCITE_SESSION_STORE_TTL_MS" Integer, Debug "Idle sessions move to disk by themselves.";
    "STARCITE_SESSION_STORE_PURGE_INTERVAL_MS" Integer, Debug "Idle sessions move to disk by themselves.";
    "STARCITE_SESSION_STORE_COMPRESSED" Boolean, Debug "Idle sessions move to disk by themselves.";
    "STARCITE_SESSION_STORE_TOUCH_ON_READ" Boolean, Debug "Idle sessions move to disk by themselves.";
    "STARCITE_PPROF_TIMEOUT_MS" Integer, Debug "There is no profile to fetch.";
    "STARCITE_PAYLOAD_PLANE" Word(&["legacy", "dual_write"]), Debug "There is one way to store payloads.";
    "STARCITE_TAIL_SOURCE" Word(&["legacy", "ets"]), Debug "There is one source of tails.";
    "REDIS_HOST" Text, Debug "Nodes need no bus.";
    "REDIS_PORT" Text, Debug "Nodes need no bus.";
    "SLOT_LOG_DIR" Text, Debug "All data is in `STARCITE_DATA_DIR`.";
}
