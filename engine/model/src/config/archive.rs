//! Settings of the archive: where committed events are copied to, and how it is accessed.
//!
//! A variable names the kind of archive. If it is not set, a bucket means S3, and an enabled
//! archiver means PostgreSQL. Earlier versions had only these variables, and did the same. Unless
//! the operator has named the kind, a variable of another kind stops the start.

use std::fmt;
use std::path::PathBuf;

use super::database::{Database, TlsDefaults};
use super::s3_credentials::S3Credentials;
use super::variables::*;
use super::{Environment, Problem, Reader, parse};
use crate::ids::ArchiveId;

const FLUSH_INTERVAL_MS_DEFAULT: u64 = 5_000;
/// An hour. A longer interval is a mistake in the unit.
const FLUSH_INTERVAL_MS_MAX: u64 = 3_600_000;
const READ_CACHE_BYTES_DEFAULT: u64 = 512 * 1024 * 1024;
const READ_CACHE_TTL_MS_DEFAULT: u64 = 600_000;
const READ_CACHE_CLEANUP_MS_DEFAULT: u64 = 60_000;
/// A day. A longer time is a mistake in the unit.
const READ_CACHE_MS_MAX: u64 = 86_400_000;
const RECLAIM_PERMILLE_DEFAULT: u32 = 250;
const S3_REGION_DEFAULT: &str = "us-east-1";
const S3_PREFIX_DEFAULT: &str = "starcite";
const S3_WRITE_RETRIES_DEFAULT: u32 = 4;
const S3_WRITE_RETRIES_MAX: u32 = 100;
/// These name a store for Amazon's tools. Ignoring one would send chats to Amazon, and following it
/// would move an existing archive.
const AWS_ENDPOINTS: [&str; 2] = ["AWS_ENDPOINT_URL_S3", AWS_ENDPOINT_URL.name];
const DB_POOL_SIZE_DEFAULT: u32 = 10;
const DB_POOL_SIZE_MAX: u32 = 1_000;
const DB_BATCH_ROWS_DEFAULT: u32 = 1_000;
const DB_BATCH_ROWS_MAX: u32 = 5_000;

/// The archive, and how a node uses it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ArchiveSettings {
    /// Where archived events are stored.
    pub adapter: Adapter,
    /// Why this adapter was chosen, as text for the log.
    pub reason: Box<str>,
    /// The layout that the operator asks for, if the archive is a directory or a bucket. Without
    /// one, an existing archive keeps its layout, and a new one gets the default.
    pub layout: Option<ArchiveLayout>,
    /// Earlier archives for which deletions do not wait.
    pub lost: Vec<ArchiveId>,
    /// Milliseconds between two checks for events to archive.
    pub flush_interval_ms: u64,
    /// Milliseconds that an event may wait, so that others are archived together with it.
    pub linger_ms: u64,
    /// The cache for events that were read from the archive.
    pub read_cache: ReadCacheSettings,
    /// Size of the data directory in bytes above which archived events are evicted; `None` for a
    /// share of its file system.
    pub disk_max_bytes: Option<u64>,
    /// Newest events of each session that are never evicted.
    pub kept_events: u64,
}

/// How a directory or a bucket stores sessions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ArchiveLayout {
    V1,
    #[default]
    Packed,
}

/// Where archived events are stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Adapter {
    /// Nowhere: there is no archive, and every event stays on the nodes.
    None,
    /// In files of a directory.
    Local {
        /// The directory. It is created if it is missing.
        dir: PathBuf,
    },
    /// In an S3 bucket.
    S3(Box<S3Settings>),
    /// In a PostgreSQL database.
    Postgres(Box<PostgresSettings>),
}

/// A bucket and how it is accessed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Settings {
    pub bucket: Box<str>,
    /// The region for signing requests.
    pub region: Box<str>,
    /// `http(s)://host[:port]` of a store that isn't Amazon's.
    pub endpoint: Option<Box<str>>,
    pub credentials: S3Credentials,
    /// Why this source of credentials was chosen, as text for the log.
    pub credentials_reason: Box<str>,
    /// The prefix of all keys, without slashes around it.
    pub prefix: Box<str>,
    /// Whether the bucket's name is in the path of URLs, not in the host name.
    pub path_style: bool,
    /// How often a write is retried after a conflict with another writer.
    pub write_retries: u32,
    /// `None` leaves the encryption to the bucket.
    pub encryption: Option<S3Encryption>,
}

/// The server-side encryption that each write requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct S3Encryption {
    /// As S3 spells it.
    pub algorithm: &'static str,
    pub kms_key_id: Option<Box<str>>,
}

/// A database and how it is used.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PostgresSettings {
    pub database: Database,
    /// The variable that has the connection string.
    pub url_variable: &'static str,
    /// Options in the connection string that are meant for other programs.
    pub other_options: Vec<String>,
    /// The most connections.
    pub pool_size: u32,
    pub write_batch_rows: u32,
    pub read_batch_rows: u32,
    /// Whether tables are created and migrated.
    pub migrate: bool,
}

/// The cache of events that were read from the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadCacheSettings {
    /// The most bytes that it holds.
    pub bytes_max: u64,
    /// Thousandths of `bytes_max` that are freed at once when the cache is full.
    pub reclaim_permille: u32,
    pub compressed: bool,
    /// Milliseconds before events expire, since they were last read.
    pub ttl_ms: u64,
    /// Milliseconds between two searches for expired events.
    pub cleanup_interval_ms: u64,
}

impl Adapter {
    /// Its name in the configuration.
    pub fn name(&self) -> &'static str {
        match self {
            Adapter::None => "none",
            Adapter::Local { .. } => "local",
            Adapter::S3(_) => "s3",
            Adapter::Postgres(_) => "postgres",
        }
    }

    fn has_layouts(&self) -> bool {
        matches!(self, Adapter::Local { .. } | Adapter::S3(_))
    }
}

/// Has no secrets, so it can be logged.
impl fmt::Display for Adapter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Adapter::None => f.write_str("none"),
            Adapter::Local { dir } => write!(f, "local, {}", dir.display()),
            Adapter::S3(s3) => {
                let endpoint = s3.endpoint.as_deref().unwrap_or("Amazon S3");
                write!(f, "s3, bucket {} at {endpoint}, prefix {}", s3.bucket, s3.prefix)
            }
            Adapter::Postgres(postgres) => write!(f, "postgres, from {}", postgres.url_variable),
        }
    }
}

impl ArchiveSettings {
    /// Reads only the settings of the archive, for commands that need no server.
    ///
    /// # Errors
    /// The first invalid setting.
    pub fn read(environment: &Environment) -> Result<ArchiveSettings, Problem> {
        Reader(environment).archive(None)
    }
}

impl Reader<'_> {
    pub(super) fn archive(&self, memory: Option<u64>) -> Result<ArchiveSettings, Problem> {
        let (adapter, reason) = self.archive_choice()?;
        let subject = format!("the archive is {adapter}");
        let needed = Needed { reader: self, subject, reason: &reason };
        let adapter = match adapter {
            "local" => Adapter::Local { dir: needed.text(&[ARCHIVE_DIR])?.1.into() },
            "s3" => Adapter::S3(Box::new(needed.s3()?)),
            "postgres" => Adapter::Postgres(Box::new(needed.postgres()?)),
            _ => Adapter::None,
        };
        let interval = [ARCHIVE_FLUSH_INTERVAL_MS, FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS];
        let interval = interval.iter().find(|variable| self.get(variable).is_some());
        self.refuse_other_archives(&adapter, &reason)?;
        let layout = match self.word(&ARCHIVE_LAYOUT, "")? {
            "v1" => Some(ArchiveLayout::V1),
            "packed" => Some(ArchiveLayout::Packed),
            _ => None,
        };
        Ok(ArchiveSettings {
            layout: layout.filter(|_| adapter.has_layouts()),
            adapter,
            lost: self.lost_archives()?,
            reason: reason.into(),
            flush_interval_ms: match interval {
                Some(variable) => self.bounded(variable, 1, FLUSH_INTERVAL_MS_MAX)?,
                None => None,
            }
            .unwrap_or(FLUSH_INTERVAL_MS_DEFAULT),
            linger_ms: self.bounded(&ARCHIVE_LINGER_MS, 0, FLUSH_INTERVAL_MS_MAX)?.unwrap_or(0),
            read_cache: self.read_cache(memory)?,
            disk_max_bytes: self.parsed(&DISK_MAX_SIZE, parse::size)?,
            kept_events: self.bounded(&FASTPACA_TAIL_KEEP, 1, u64::MAX)?.unwrap_or(0),
        })
    }

    fn lost_archives(&self) -> Result<Vec<ArchiveId>, Problem> {
        let read = |id: &str| {
            let is_id = id.len() == 16 && id.bytes().all(|byte| byte.is_ascii_hexdigit());
            let number = u64::from_str_radix(id, 16).ok().filter(|_| is_id);
            let kind = "archive id (16 hexadecimal digits)";
            number.map(ArchiveId).ok_or_else(|| parse::invalid(kind, &LOST_ARCHIVES, id))
        };
        self.list(&LOST_ARCHIVES).map(read).collect()
    }

    /// The name of the adapter, and why it is chosen.
    fn archive_choice(&self) -> Result<(&'static str, String), Problem> {
        let set = |variable: &Variable| format!("{} is set", variable.name);
        if self.names_adapter() {
            let adapter = self.word(&ARCHIVE_ADAPTER, "none")?;
            return Ok((adapter, set(&ARCHIVE_ADAPTER)));
        }
        let enabled = self.enabled_archiver()?;
        if self.get(&S3_BUCKET).is_some() {
            let url = POSTGRES_URLS.iter().find(|variable| self.get(variable).is_some());
            if let Some((enabled, url)) = enabled.zip(url) {
                return Err(Problem(format!(
                    "{} selects the archive s3, but {enabled} and {} select postgres; set {} to \
                     one of them",
                    S3_BUCKET.name, url.name, ARCHIVE_ADAPTER.name
                )));
            }
            return Ok(("s3", set(&S3_BUCKET)));
        }
        Ok(match enabled {
            Some(enabled) => ("postgres", format!("{enabled} is on")),
            None => ("none", format!("neither {} nor a bucket is named", ARCHIVE_ADAPTER.name)),
        })
    }

    fn names_adapter(&self) -> bool {
        self.get(&ARCHIVE_ADAPTER).is_some_and(|value| !value.trim().is_empty())
    }

    /// The name of the variable that switches the archiver of earlier versions on.
    fn enabled_archiver(&self) -> Result<Option<&'static str>, Problem> {
        if self.parsed(&ARCHIVER_ENABLED, parse::boolean)? == Some(true) {
            return Ok(Some(ARCHIVER_ENABLED.name));
        }
        // The oldest versions took every other word for a yes.
        let off = ["", "0", "false", "no", "off"];
        let is_on = |value: &str| !off.contains(&value.trim().to_ascii_lowercase().as_str());
        let value = self.get(&FASTPACA_ARCHIVER_ENABLED);
        Ok(value.is_some_and(is_on).then_some(FASTPACA_ARCHIVER_ENABLED.name))
    }

    /// The variables that are set for other kinds of archive, each with the setting that selects
    /// its kind.
    fn of_other_archives(
        &self,
        adapter: &Adapter,
    ) -> impl Iterator<Item = (&'static Variable, &'static str)> {
        let kinds: [(bool, &[Variable], &str); 5] = [
            (matches!(adapter, Adapter::Local { .. }), &[ARCHIVE_DIR], "local"),
            (matches!(adapter, Adapter::S3(_)), S3_VARIABLES, "s3"),
            (matches!(adapter, Adapter::Postgres(_)), POSTGRES_URLS, "postgres"),
            (matches!(adapter, Adapter::Postgres(_)), POSTGRES_VARIABLES, "postgres"),
            (adapter.has_layouts(), &[ARCHIVE_LAYOUT], "local or s3"),
        ];
        kinds
            .into_iter()
            .filter(|(is_used, _, _)| !is_used)
            .flat_map(|(_, variables, kind)| variables.iter().map(move |variable| (variable, kind)))
            .filter(|(variable, _)| self.get(variable).is_some())
    }

    /// Obeying such a variable could move an archive. An operator who names the adapter, or
    /// switches the archiver on or off, has chosen, and may keep the settings of several archives.
    fn refuse_other_archives(&self, adapter: &Adapter, reason: &str) -> Result<(), Problem> {
        let switches = [ARCHIVER_ENABLED, FASTPACA_ARCHIVER_ENABLED];
        if self.names_adapter() || switches.iter().any(|switch| self.get(switch).is_some()) {
            return Ok(());
        }
        let mut unused = self.of_other_archives(adapter);
        let Some((variable, kind)) = unused.find(|(it, _)| !OF_ANY_PROGRAM.contains(it)) else {
            return Ok(());
        };
        Err(Problem(format!(
            "{} is set, but the archive is {} because {reason}; set {} to {kind}, or remove the \
             variable",
            variable.name,
            adapter.name(),
            ARCHIVE_ADAPTER.name
        )))
    }

    fn read_cache(&self, memory: Option<u64>) -> Result<ReadCacheSettings, Problem> {
        let events = self.event_store_bytes(memory)?;
        let reclaim = self.parsed(&ARCHIVE_READ_CACHE_RECLAIM_FRACTION, parse::fraction)?;
        let compressed = self.is_on(&ARCHIVE_READ_CACHE_COMPRESSED)?;
        let ttl = self.bounded(&ARCHIVE_READ_CACHE_TTL_MS, 1, READ_CACHE_MS_MAX)?;
        let cleanup =
            self.bounded(&ARCHIVE_READ_CACHE_CLEANUP_INTERVAL_MS, 1, READ_CACHE_MS_MAX)?;
        Ok(ReadCacheSettings {
            bytes_max: self
                .parsed(&ARCHIVE_READ_CACHE_MAX_SIZE, parse::size)?
                .unwrap_or(READ_CACHE_BYTES_DEFAULT.min(events / 4)),
            reclaim_permille: reclaim.map_or(RECLAIM_PERMILLE_DEFAULT, permille),
            compressed,
            ttl_ms: ttl.unwrap_or(READ_CACHE_TTL_MS_DEFAULT),
            cleanup_interval_ms: cleanup.unwrap_or(READ_CACHE_CLEANUP_MS_DEFAULT),
        })
    }

    /// Warnings for the unused settings that the operator has overruled by name, or that may belong
    /// to other programs, one line each.
    pub(super) fn archive_warnings(&self, adapter: &Adapter) -> Vec<String> {
        let unused = self.of_other_archives(adapter).map(|(variable, _)| {
            format!("{} has no effect: the archive is {}.", variable.name, adapter.name())
        });
        let mut warnings: Vec<String> = unused.collect();
        if let Adapter::S3(s3) = adapter {
            let (keys, reason) = (self.unused_keys(&s3.credentials), &s3.credentials_reason);
            warnings.extend(keys.map(|key| format!("{key} has no effect: {reason}.")));
        }
        if let Adapter::Postgres(postgres) = adapter {
            let variable = postgres.url_variable;
            warnings.extend(postgres.other_options.iter().map(|option| {
                format!(
                    "The option {option} of {variable} has no effect: it belongs to other programs."
                )
            }));
        }
        warnings
    }

    /// The names of the fixed keys that are set beside another source of credentials.
    fn unused_keys(&self, credentials: &S3Credentials) -> impl Iterator<Item = &'static str> {
        let are_used = matches!(credentials, S3Credentials::Keys(_));
        let keys = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN].into_iter();
        keys.filter(move |key| !are_used && self.get(key).is_some()).map(|key| key.name)
    }
}

/// Variables that only the S3 archive uses. Amazon's own are not listed, since they may be meant
/// for other programs.
const S3_VARIABLES: &[Variable] = &[
    S3_BUCKET,
    S3_REGION,
    S3_ENDPOINT,
    S3_CREDENTIALS,
    S3_ACCESS_KEY_ID,
    S3_SECRET_ACCESS_KEY,
    S3_SESSION_TOKEN,
    S3_PREFIX,
    S3_PATH_STYLE,
    S3_ENCRYPTION,
    S3_KMS_KEY_ID,
    S3_MAX_WRITE_RETRIES,
];
/// The variables with a connection string, in the order of precedence.
const POSTGRES_URLS: &[Variable] = &[DATABASE_URL, POSTGRES_URL, FASTPACA_POSTGRES_URL];
/// The other variables that only the PostgreSQL archive uses. Those of `psql` are not listed.
const POSTGRES_VARIABLES: &[Variable] =
    &[DB_POOL_SIZE, ARCHIVE_DB_WRITE_BATCH_SIZE, ARCHIVE_DB_READ_BATCH_SIZE];
/// Platforms set these for every program of an application.
const OF_ANY_PROGRAM: [Variable; 2] = [DATABASE_URL, DB_POOL_SIZE];

/// Converts a fraction in [0.01, 0.99] to thousandths.
fn permille(fraction: f64) -> u32 {
    (10..990).find(|permille| fraction * 1000.0 < f64::from(*permille) + 0.5).unwrap_or(990)
}

/// Reads settings that a choice requires.
pub(super) struct Needed<'a> {
    pub(super) reader: &'a Reader<'a>,
    /// What was chosen, such as "the archive is s3".
    pub(super) subject: String,
    pub(super) reason: &'a str,
}

impl<'a> Needed<'a> {
    /// The first of some variables that is set, and its value.
    pub(super) fn text(&self, variables: &[Variable]) -> Result<(&'static str, &'a str), Problem> {
        for variable in variables {
            if let Some(value) = self.reader.get(variable) {
                return Ok((variable.name, value.trim()));
            }
        }
        let names: Vec<&str> = variables.iter().map(|variable| variable.name).collect();
        Err(Problem(format!(
            "{} because {}, but {} is not set",
            self.subject,
            self.reason,
            names.join(" or ")
        )))
    }

    pub(super) fn optional(&self, variables: &[Variable]) -> Option<&'a str> {
        variables.iter().find_map(|variable| self.reader.get(variable)).map(str::trim)
    }

    fn s3(&self) -> Result<S3Settings, Problem> {
        let bucket = self.text(&[S3_BUCKET])?.1.into();
        let (credentials, credentials_reason) = self.s3_credentials()?;
        if self.reader.word(&S3_CREDENTIALS, "auto")? == "auto"
            && let Some(key) = self.reader.unused_keys(&credentials).next()
        {
            return Err(Problem(format!(
                "{key} is set, but the credentials are not fixed keys because \
                 {credentials_reason}; set {} and {}, or remove the variable",
                S3_ACCESS_KEY_ID.name, S3_SECRET_ACCESS_KEY.name
            )));
        }
        let prefix = self.optional(&[S3_PREFIX]).unwrap_or(S3_PREFIX_DEFAULT);
        let retries = self.reader.bounded(&S3_MAX_WRITE_RETRIES, 1, S3_WRITE_RETRIES_MAX)?;
        Ok(S3Settings {
            bucket,
            region: self.optional(&[S3_REGION, AWS_REGION]).unwrap_or(S3_REGION_DEFAULT).into(),
            endpoint: self.s3_endpoint()?,
            credentials,
            credentials_reason,
            prefix: prefix.trim_matches('/').into(),
            path_style: self.reader.is_on(&S3_PATH_STYLE)?,
            write_retries: retries.unwrap_or(S3_WRITE_RETRIES_DEFAULT),
            encryption: self.s3_encryption()?,
        })
    }

    fn s3_endpoint(&self) -> Result<Option<Box<str>>, Problem> {
        let is_set = |name: &&str| self.reader.0.get(*name).is_some_and(|it| !it.trim().is_empty());
        match (self.reader.get(&S3_ENDPOINT), AWS_ENDPOINTS.into_iter().find(is_set)) {
            (None, Some(name)) => Err(Problem(format!(
                "{name} is set, but without {0} the archive is in Amazon S3; set {0} to the store \
                 that has the archive, or remove {name}",
                S3_ENDPOINT.name
            ))),
            (own, _) => own.map(endpoint).transpose(),
        }
    }

    fn s3_encryption(&self) -> Result<Option<S3Encryption>, Problem> {
        let word = self.reader.word(&S3_ENCRYPTION, "default")?;
        let kms_key_id = self.optional(&[S3_KMS_KEY_ID]);
        if let Some(id) = kms_key_id {
            if !word.starts_with("aws:kms") {
                let text = format!("{} needs {}=aws:kms", S3_KMS_KEY_ID.name, S3_ENCRYPTION.name);
                return Err(Problem(text));
            }
            // It is sent as a header.
            if !id.bytes().all(|byte| byte.is_ascii_graphic()) {
                return Err(parse::invalid("key id", &S3_KMS_KEY_ID, id));
            }
        }

        let algorithm = match word {
            "default" => return Ok(None),
            "aes256" => "AES256",
            kms => kms,
        };
        Ok(Some(S3Encryption { algorithm, kms_key_id: kms_key_id.map(Box::from) }))
    }

    fn postgres(&self) -> Result<PostgresSettings, Problem> {
        let (url_variable, url) = self.text(POSTGRES_URLS)?;
        let defaults = TlsDefaults {
            mode: self.optional(&[PGSSLMODE]),
            root_certificate: self.optional(&[PGSSLROOTCERT]),
        };
        let (database, other_options) = Database::parse(url, defaults)
            .map_err(|why| Problem(format!("{url_variable}: {why}")))?;
        let rows = |variable: &Variable| -> Result<u32, Problem> {
            let rows = self.reader.bounded(variable, 1, u32::MAX)?;
            Ok(rows.unwrap_or(DB_BATCH_ROWS_DEFAULT).min(DB_BATCH_ROWS_MAX))
        };
        Ok(PostgresSettings {
            database,
            url_variable,
            other_options,
            pool_size: self
                .reader
                .bounded(&DB_POOL_SIZE, 1, DB_POOL_SIZE_MAX)?
                .unwrap_or(DB_POOL_SIZE_DEFAULT),
            write_batch_rows: rows(&ARCHIVE_DB_WRITE_BATCH_SIZE)?,
            read_batch_rows: rows(&ARCHIVE_DB_READ_BATCH_SIZE)?,
            migrate: self.reader.is_on(&MIGRATE_ON_BOOT)?,
        })
    }
}

/// Checks `http(s)://host[:port]`. The error does not repeat the value, which may have a password
/// in it.
fn endpoint(value: &str) -> Result<Box<str>, Problem> {
    let value = value.trim().trim_end_matches('/');
    let host = value.strip_prefix("http://").or_else(|| value.strip_prefix("https://"));
    let plain = |host: &str| {
        !host.is_empty()
            && !host.contains(['/', '?', '#', '@'])
            && !host.contains(char::is_whitespace)
    };
    if host.is_some_and(plain) {
        return Ok(value.into());
    }
    let name = S3_ENDPOINT.name;
    Err(Problem(format!("{name} must be http://HOST[:PORT] or https://HOST[:PORT], nothing else")))
}
