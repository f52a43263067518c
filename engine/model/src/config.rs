//! Reads the environment variables once and validates them as settings. Names and rules are part of
//! the public API.

mod archive;
mod auth;
mod cluster;
mod conflicts;
mod contexts;
mod database;
mod legacy;
mod memory;
mod near_miss;
mod origins;
mod parse;
mod rates;
mod s3_credentials;
mod service_url;
mod tls;
mod unknown;
mod variables;
mod webhooks;

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use crate::limits::{
    CONNECTIONS_DEFAULT, ERASE_WITHIN_DEFAULT, GROUPS_DEFAULT, GROUPS_MAX, KEEP_ALIVE_SECONDS,
};

pub use archive::{
    Adapter, ArchiveLayout, ArchiveSettings, PostgresSettings, ReadCacheSettings, S3Encryption,
    S3Settings,
};
pub use auth::{AuthMode, JwtSettings, TokenSettings};
pub use cluster::{ClusterConfig, Discovery, Host, NODES_MAX, NodeEntry, Secret, Unnamed};
pub use contexts::{ContextSettings, Estimator};
pub use database::{
    Authorities, ChannelBinding, Database, DatabaseServer, DatabaseTls, Keepalive, TlsDefaults,
    TlsMode, TlsVersions, WantedServer,
};
pub use legacy::translate;
pub use memory::event_store_default;
pub use origins::AllowedOrigins;
pub use parse::size;
pub use rates::RateSettings;
pub use s3_credentials::{
    ContainerAuthorization, ContainerCredentials, CredentialsFile, FixedKeys, S3Credentials,
    WebIdentity,
};
pub use service_url::ServiceUrl;
pub use tls::{ServerTlsFiles, TlsFiles};
pub use variables::*;
pub use webhooks::WebhookAllow;

/// The environment, or the part of it that the caller passes on.
pub type Environment = BTreeMap<String, String>;

const PORT_DEFAULT: u16 = 4000;
/// The data directory if none is configured.
pub const DATA_DIR_DEFAULT: &str = "/var/lib/starcite";
const SHUTDOWN_TIMEOUT_MS_DEFAULT: u64 = 30_000;
/// An hour. A longer timeout is a mistake in the unit.
const SHUTDOWN_TIMEOUT_MS_MAX: u64 = 3_600_000;
/// A day. A longer timeout is a mistake in the unit.
const IDLE_TIMEOUT_MS_MAX: u64 = 86_400_000;
/// Passes over all files that come more often would slow everything else down.
const PASS_INTERVAL_MIN: Duration = Duration::from_secs(1);
const SCRUB_INTERVAL_DEFAULT: Duration = Duration::from_secs(7 * 24 * 60 * 60);
/// A core's number must fit the high bits of tickets and tail ids. This leaves room.
pub const CORES_MAX: u32 = 1024;

/// All settings of `starcite serve`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServeConfig {
    /// The address of REST and WebSocket.
    pub listen: SocketAddr,
    /// The address of health checks and metrics; `None` to serve them at `listen`.
    pub ops_listen: Option<SocketAddr>,
    /// The certificate for TLS at `listen`; `None` to serve without TLS.
    pub tls: Option<ServerTlsFiles>,
    /// The directory of log and data.
    pub data_dir: PathBuf,
    /// The number of Raft groups of a new cluster, in `[1, GROUPS_MAX]`. `None` for a number that
    /// suits its nodes.
    pub groups: Option<u32>,
    /// The number of shards, in `[1, groups]`. `None` for the data directory's number, or the
    /// number of cores for a new one.
    pub shards: Option<u32>,
    /// The most cores to run on; `None` for all that the process may use.
    pub cores: Option<u32>,
    /// Whether the cores are pinned.
    pub pin: PinSetting,
    /// Bytes of events kept in memory, for the whole node.
    pub event_store_bytes: u64,
    /// Bytes that sessions may hold in memory beside their events, for the whole node.
    pub session_store_bytes: u64,
    /// The time within which nothing is left of a deleted session on nodes that run.
    pub erase_within: Duration,
    /// The interval at which the node checks each stored block of events; `None` for never.
    pub scrub_interval: Option<Duration>,
    /// Whether a node that cannot open its files replaces them from other nodes.
    pub replaces_damaged: bool,
    /// Open connections, for the whole node.
    pub connections_max: u32,
    /// Milliseconds that a connection may stay open without a request.
    pub idle_timeout_ms: u64,
    /// Milliseconds that a shutdown waits for leaderships to move, and then for open requests.
    pub shutdown_timeout_ms: u64,
    /// Whether the server uses io_uring.
    pub io: IoSetting,
    /// How the log is made durable.
    pub log_sync: LogSync,
    /// Format of the log lines on standard error.
    pub log_format: LogFormat,
    /// The lowest level that is logged.
    pub log_level: LogLevel,
    /// Which audit lines are logged.
    pub audit: Audit,
    /// Whether metrics are collected.
    pub telemetry: bool,
    /// Whether a crash may write the process's memory to a core file.
    pub allows_core_dumps: bool,
    /// How clients are authenticated.
    pub auth: AuthMode,
    pub allowed_origins: AllowedOrigins,
    /// The tokens that the server signs itself, if it does.
    pub own_tokens: Option<TokenSettings>,
    pub rates: RateSettings,
    /// The archive that committed events are copied to.
    pub archive: ArchiveSettings,
    /// Settings of the two older APIs.
    pub contexts: ContextSettings,
    /// What webhooks may call although it is not public.
    pub webhook_allow: WebhookAllow,
    /// The cluster that the node belongs to.
    pub cluster: ClusterConfig,
}

/// Whether each core's thread is pinned to a CPU.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PinSetting {
    /// Pinned if the server fills its CPUs, and the machine allows it.
    Auto,
    /// Pinned; the start fails if the machine refuses it.
    On,
    /// The kernel places the threads.
    Off,
}

/// Whether the server uses io_uring. No choice weakens durability.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IoSetting {
    /// io_uring if the machine allows it, else plain system calls.
    Auto,
    /// io_uring; the start fails if the machine refuses it.
    Uring,
    /// Plain system calls; the server never calls io_uring.
    Plain,
}

/// How the log is made durable. Neither weakens durability.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogSync {
    /// A write and a sync, as linked submissions.
    Link,
    /// A write through the device's cache. It is slow if the device needs several commands for
    /// that.
    Dsync,
}

/// Format of the log lines on standard error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, else JSON.
    Auto,
    /// One JSON object for each line.
    Json,
    /// Text for people.
    Text,
}

/// The lowest level that is logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevel {
    /// Something failed.
    Error,
    /// Something may fail soon.
    Warn,
    /// Events that operators should know of.
    Info,
    /// Details that help to explain a fault.
    Debug,
    /// Everything.
    Trace,
}

/// Which audit lines are logged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audit {
    Off,
    /// All but those of reads.
    On,
    /// Those of reads too.
    Reads,
}

/// Why a configuration is invalid, in one line for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem(String);

impl Problem {
    /// Adds the permitted values.
    fn permitting(self, values: &str) -> Problem {
        Problem(format!("{self} ({values})"))
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Problem {}

impl ServeConfig {
    /// Reads and validates the settings. `memory` is the number of bytes that the process can have,
    /// if that is known. The second part of the result has warnings, one line each: accepted
    /// variables without effect, and values that are probably mistakes. They repeat only sizes:
    /// other values may be secrets.
    ///
    /// # Errors
    /// The unknown variables, or else the first setting that is invalid or would have no effect.
    pub fn read(
        environment: &Environment,
        memory: Option<u64>,
    ) -> Result<(ServeConfig, Vec<String>), Problem> {
        let reader = Reader(environment);
        // First, because a misspelled name is often the cause of another problem.
        reader.refuse_unknown()?;
        for variable in variables() {
            reader.check(variable)?;
        }
        let (auth, archive) = (reader.auth()?, reader.archive(memory)?);
        let bind = reader.bind()?;
        let port = reader.bounded(&PORT, 1, u16::MAX)?.unwrap_or(PORT_DEFAULT);
        let groups = reader.bounded(&NUM_GROUPS, 1, GROUPS_MAX)?;
        let ops_port = reader.ops_port(port)?;
        let ports: Vec<u16> = [port].into_iter().chain(ops_port).collect();
        let config = ServeConfig {
            listen: SocketAddr::new(bind, port),
            ops_listen: reader.ops_listen(bind, ops_port)?,
            tls: reader.server_tls()?,
            data_dir: reader.data_dir()?,
            groups,
            shards: reader.shards(groups.unwrap_or(GROUPS_DEFAULT))?,
            cores: reader.bounded(&CORES, 1, CORES_MAX)?,
            pin: reader.pin()?,
            event_store_bytes: reader.event_store_bytes(memory)?,
            session_store_bytes: reader.session_store_bytes(memory)?,
            erase_within: reader.erase_within()?,
            scrub_interval: reader.scrub_interval()?,
            replaces_damaged: reader.is_on(&REPLACE_DAMAGED)?,
            connections_max: reader
                .bounded(&MAX_CONNECTIONS, 1, u32::MAX)?
                .unwrap_or(CONNECTIONS_DEFAULT),
            idle_timeout_ms: reader
                .bounded(&IDLE_TIMEOUT_MS, 1, IDLE_TIMEOUT_MS_MAX)?
                .unwrap_or(KEEP_ALIVE_SECONDS * 1_000),
            shutdown_timeout_ms: reader
                .bounded(&SHUTDOWN_DRAIN_TIMEOUT_MS, 1, SHUTDOWN_TIMEOUT_MS_MAX)?
                .unwrap_or(SHUTDOWN_TIMEOUT_MS_DEFAULT),
            io: reader.io()?,
            log_sync: reader.log_sync()?,
            log_format: reader.log_format()?,
            log_level: reader.log_level()?,
            audit: reader.audit()?,
            telemetry: reader.is_on(&ENABLE_TELEMETRY)?,
            allows_core_dumps: reader.parsed(&CORE_DUMPS, parse::boolean)?.unwrap_or(false),
            allowed_origins: reader.allowed_origins(&auth)?,
            auth,
            own_tokens: reader.own_tokens()?,
            rates: reader.rates()?,
            archive,
            contexts: reader.contexts()?,
            webhook_allow: reader.webhook_allow()?,
            cluster: reader.cluster(bind, &ports)?,
        };
        reader.refuse_conflicts(&config.auth)?;
        let mut warnings = reader.warnings(&config.archive.adapter);
        warnings.extend(reader.memory_warnings(memory));
        warnings.extend(reader.weak_secret().map(str::to_owned));
        Ok((config, warnings))
    }
}

/// Whether a value was set by Kubernetes: for a service named `starcite-ops` it sets
/// `STARCITE_OPS_PORT` in every container to the service's address.
fn is_service_link(variable: &Variable, value: &str) -> bool {
    variable.kind == Kind::Integer && is_service_address(value)
}

fn is_service_address(value: &str) -> bool {
    ["tcp://", "udp://", "sctp://"].iter().any(|scheme| value.starts_with(scheme))
}

/// The server's data directory.
///
/// # Errors
/// Two variables that name different directories.
pub fn data_dir(environment: &Environment) -> Result<PathBuf, Problem> {
    Reader(environment).data_dir()
}

/// The setting for io_uring alone, for commands that need no other.
///
/// # Errors
/// If the value is invalid.
pub fn io(environment: &Environment) -> Result<IoSetting, Problem> {
    Reader(environment).io()
}

/// The settings of authentication alone, for signing a token without a server.
///
/// # Errors
/// The first of them that is invalid.
pub fn tokens(environment: &Environment) -> Result<(AuthMode, Option<TokenSettings>), Problem> {
    let reader = Reader(environment);
    Ok((reader.auth()?, reader.own_tokens()?))
}

/// Settings that have no effect and need none, one line each.
pub fn harmless(environment: &Environment) -> Vec<String> {
    Reader(environment).without_effect(Notice::Debug).collect()
}

/// Reads the environment by the table of variables.
struct Reader<'a>(&'a Environment);

type Parser<T> = fn(&Variable, &str) -> Result<T, Problem>;

/// Parses the time for a pass over all files.
fn pass_interval(variable: &Variable, text: &str, examples: &str) -> Result<Duration, Problem> {
    let read = humantime::parse_duration(text).ok().filter(|time| PASS_INTERVAL_MIN <= *time);
    read.ok_or_else(|| {
        let name = variable.name;
        Problem(format!(
            "{name} must be a duration of at least a second, such as {examples}: {text:?}"
        ))
    })
}

impl<'a> Reader<'a> {
    fn erase_within(&self) -> Result<Duration, Problem> {
        let Some(text) = self.get(&ERASE_WITHIN) else {
            return Ok(Duration::from_micros(ERASE_WITHIN_DEFAULT.as_micros()));
        };
        pass_interval(&ERASE_WITHIN, text, "12h or 1day")
    }

    fn scrub_interval(&self) -> Result<Option<Duration>, Problem> {
        match self.get(&SCRUB_INTERVAL) {
            None => Ok(Some(SCRUB_INTERVAL_DEFAULT)),
            Some("off") => Ok(None),
            Some(text) => pass_interval(&SCRUB_INTERVAL, text, "7days, or off").map(Some),
        }
    }

    /// A switch that is on by default.
    fn is_on(&self, variable: &Variable) -> Result<bool, Problem> {
        Ok(self.parsed(variable, parse::boolean)?.unwrap_or(true))
    }

    fn parsed<T>(&self, variable: &Variable, parse: Parser<T>) -> Result<Option<T>, Problem> {
        self.get(variable).map(|value| parse(variable, value)).transpose()
    }

    /// A variable's value. An empty text counts as not set. For other kinds, an empty value is
    /// returned, and then refused as invalid.
    fn get(&self, variable: &Variable) -> Option<&'a str> {
        let value = self.0.get(variable.name)?.as_str();
        if is_service_link(variable, value) {
            return None;
        }
        if variable.kind.is_text() && value.trim().is_empty() { None } else { Some(value) }
    }

    fn bounded<T>(&self, variable: &Variable, min: T, max: T) -> Result<Option<T>, Problem>
    where
        T: TryFrom<u64> + Into<u64> + Copy,
    {
        self.get(variable).map(|value| parse::bounded(variable, value, min, max)).transpose()
    }

    /// Checks that a value has the format of its kind, whether or not the variable is used.
    /// Variables for authentication are checked where they are used, with an error text of their
    /// own.
    fn check(&self, variable: &Variable) -> Result<(), Problem> {
        let Some(value) = self.get(variable) else { return Ok(()) };
        match variable.kind {
            Kind::Integer => parse::integer(variable, value, 1).map(drop),
            Kind::IntegerOrZero => parse::integer(variable, value, 0).map(drop),
            Kind::Size => parse::size(variable, value).map(drop),
            Kind::Fraction => parse::fraction(variable, value).map(drop),
            Kind::Boolean => parse::boolean(variable, value).map(drop),
            Kind::Word(_)
                if value.trim().is_empty() && [AUTH_MODE, ARCHIVE_ADAPTER].contains(variable) =>
            {
                Ok(())
            }
            Kind::Word(words) => parse::word(variable, value, words).map(drop),
            Kind::Text | Kind::Secret => Ok(()),
        }
    }

    fn word(&self, variable: &Variable, default: &'static str) -> Result<&'static str, Problem> {
        let Kind::Word(words) = variable.kind else { panic!("{} is a word", variable.name) };
        self.get(variable).map_or(Ok(default), |value| parse::word(variable, value, words))
    }

    fn bind(&self) -> Result<IpAddr, Problem> {
        parse::address(&BIND, self.get(&BIND).unwrap_or("0.0.0.0"))
    }

    fn ops_listen(&self, bind: IpAddr, port: Option<u16>) -> Result<Option<SocketAddr>, Problem> {
        let own = self.parsed(&OPS_BIND, parse::address)?;
        // The public port would serve what the operator wants to keep private.
        if own.is_some() && port.is_none() {
            return Err(Problem(format!("{} needs {}", OPS_BIND.name, OPS_PORT.name)));
        }
        Ok(port.map(|port| SocketAddr::new(own.unwrap_or(bind), port)))
    }

    fn ops_port(&self, port: u16) -> Result<Option<u16>, Problem> {
        for variable in [OPS_PORT, PPROF_PORT] {
            if let Some(ops_port) = self.bounded(&variable, 1, u16::MAX)? {
                if ops_port == port {
                    let text = format!("{} and {} are both {port}", variable.name, PORT.name);
                    return Err(Problem(text));
                }
                return Ok(Some(ops_port));
            }
        }
        Ok(None)
    }

    fn data_dir(&self) -> Result<PathBuf, Problem> {
        match (self.get(&DATA_DIR), self.get(&RAFT_DATA_DIR)) {
            (Some(ours), Some(older)) if ours != older => Err(Problem(format!(
                "{} is {ours:?}, but {} is {older:?}; set one of them",
                DATA_DIR.name, RAFT_DATA_DIR.name
            ))),
            (Some(path), _) | (None, Some(path)) => Ok(PathBuf::from(path)),
            (None, None) => Ok(PathBuf::from(DATA_DIR_DEFAULT)),
        }
    }

    fn shards(&self, groups: u32) -> Result<Option<u32>, Problem> {
        let shards = self.bounded(&SHARDS, 1, GROUPS_MAX)?;
        if let Some(shards) = shards.filter(|shards| groups < *shards) {
            let (ours, theirs) = (SHARDS.name, NUM_GROUPS.name);
            let text = format!("{ours} is {shards}, more than the {groups} groups of {theirs}");
            return Err(Problem(text));
        }
        Ok(shards)
    }

    fn pin(&self) -> Result<PinSetting, Problem> {
        Ok(match self.word(&PIN, "auto")? {
            "on" => PinSetting::On,
            "off" => PinSetting::Off,
            _ => PinSetting::Auto,
        })
    }

    fn io(&self) -> Result<IoSetting, Problem> {
        Ok(match self.word(&IO, "auto")? {
            "uring" => IoSetting::Uring,
            "plain" => IoSetting::Plain,
            _ => IoSetting::Auto,
        })
    }

    fn log_sync(&self) -> Result<LogSync, Problem> {
        Ok(match self.word(&LOG_SYNC, "link")? {
            "dsync" => LogSync::Dsync,
            _ => LogSync::Link,
        })
    }

    fn log_format(&self) -> Result<LogFormat, Problem> {
        Ok(match self.word(&LOG_FORMAT, "auto")? {
            "json" => LogFormat::Json,
            "text" => LogFormat::Text,
            _ => LogFormat::Auto,
        })
    }

    fn log_level(&self) -> Result<LogLevel, Problem> {
        Ok(match self.word(&LOG_LEVEL, "info")? {
            "error" => LogLevel::Error,
            "warn" => LogLevel::Warn,
            "debug" => LogLevel::Debug,
            "trace" => LogLevel::Trace,
            _ => LogLevel::Info,
        })
    }

    fn audit(&self) -> Result<Audit, Problem> {
        Ok(match self.word(&AUDIT, "on")? {
            "off" => Audit::Off,
            "reads" => Audit::Reads,
            _ => Audit::On,
        })
    }

    /// The variables that are set, have no effect and are logged at this level, and why they have
    /// none.
    fn without_effect(&self, notice: Notice) -> impl Iterator<Item = String> {
        WITHOUT_EFFECT
            .iter()
            .filter(move |row| row.notice == notice)
            .map(|row| &row.variable)
            .filter(|variable| self.get(variable).is_some())
            .map(|variable| format!("{} has no effect: {}", variable.name, variable.meaning))
    }

    /// Warnings for the variables that are accepted although they have no effect.
    fn warnings(&self, archive: &Adapter) -> Vec<String> {
        let known = self.without_effect(Notice::Warn);
        let links = variables()
            .filter(|variable| {
                self.0.get(variable.name).is_some_and(|value| is_service_link(variable, value))
            })
            .map(|variable| {
                let name = variable.name;
                format!(
                    "{name} is ignored: it holds the address of a Kubernetes service, not a port."
                )
            });
        known.chain(links).chain(self.archive_warnings(archive)).collect()
    }
}

/// Prefixes of variables for this server, or for its predecessor.
const OWN_PREFIXES: [&str; 2] = ["STARCITE_", "FASTPACA_"];
