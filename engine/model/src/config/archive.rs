//! Settings of the archive: where committed events are copied to, and how it is accessed.
//!
//! A variable names the kind of archive. If it is not set, a bucket means S3, and an enabled
//! archiver means PostgreSQL. Earlier versions had only these variables, and did the same.

use std::fmt;
use std::path::PathBuf;

use super::database::Database;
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
/// It names a store for Amazon's tools. It may be meant for other programs, and following it would
/// move an existing archive.
const AWS_ENDPOINT_URL_S3: &str = "AWS_ENDPOINT_URL_S3";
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
    /// The layout that the operator asks for. It is `V1` unless the archive is a directory or a
    /// bucket.
    pub layout: ArchiveLayout,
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
    #[default]
    V1,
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

    /// A warning if the operator may expect the archive in another store.
    pub fn endpoint_warning(&self, environment: &Environment) -> Option<String> {
        let is_amazon = matches!(self, Adapter::S3(s3) if s3.endpoint.is_none());
        let names_other =
            environment.get(AWS_ENDPOINT_URL_S3).is_some_and(|it| !it.trim().is_empty());
        (is_amazon && names_other).then(|| {
            format!(
                "{AWS_ENDPOINT_URL_S3} has no effect: the archive is in Amazon S3, unless {} names \
                 another store.",
                S3_ENDPOINT.name
            )
        })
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
        let is_packed = self.word(&ARCHIVE_LAYOUT, "v1")? == "packed" && adapter.has_layouts();
        Ok(ArchiveSettings {
            adapter,
            layout: if is_packed { ArchiveLayout::Packed } else { ArchiveLayout::V1 },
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
        if self.get(&ARCHIVE_ADAPTER).is_some_and(|value| !value.trim().is_empty()) {
            let adapter = self.word(&ARCHIVE_ADAPTER, "none")?;
            return Ok((adapter, set(&ARCHIVE_ADAPTER)));
        }
        if self.get(&S3_BUCKET).is_some() {
            return Ok(("s3", set(&S3_BUCKET)));
        }
        let enabled = self.parsed(&ARCHIVER_ENABLED, parse::boolean)?.unwrap_or(false);
        // The oldest versions took every other word for a yes.
        let off = ["", "0", "false", "no", "off"];
        let enabled_of_old = self.get(&FASTPACA_ARCHIVER_ENABLED);
        let enabled_of_old = enabled_of_old
            .is_some_and(|value| !off.contains(&value.trim().to_ascii_lowercase().as_str()));
        for (enabled, variable) in
            [(enabled, ARCHIVER_ENABLED), (enabled_of_old, FASTPACA_ARCHIVER_ENABLED)]
        {
            if enabled {
                let reason = format!("{} is on", variable.name);
                return Ok(("postgres", reason));
            }
        }
        let reason = format!("neither {} nor a bucket is named", ARCHIVE_ADAPTER.name);
        Ok(("none", reason))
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

    /// Warnings for settings of an archive that is not in use, one line each.
    pub(super) fn archive_warnings(&self, adapter: &Adapter) -> Vec<String> {
        let of = |name: &str, variables: &[Variable]| -> Vec<String> {
            let unused = if adapter.name() == name { &[] } else { variables };
            let set = unused.iter().filter(|variable| self.get(variable).is_some());
            set.map(|variable| {
                format!("{} has no effect: the archive is {}.", variable.name, adapter.name())
            })
            .collect()
        };
        let mut warnings = of("local", &[ARCHIVE_DIR]);
        warnings.extend(of("s3", S3_VARIABLES));
        warnings.extend(of("postgres", POSTGRES_VARIABLES));
        warnings.extend(adapter.endpoint_warning(self.0));
        if matches!(adapter, Adapter::Postgres(_)) {
            warnings.extend(of("local", &[ARCHIVE_LAYOUT]));
        }
        if let Adapter::S3(s3) = adapter
            && !matches!(s3.credentials, S3Credentials::Keys(_))
        {
            let keys = [S3_ACCESS_KEY_ID, S3_SECRET_ACCESS_KEY, S3_SESSION_TOKEN];
            let set = keys.iter().filter(|variable| self.get(variable).is_some());
            let reason = &s3.credentials_reason;
            warnings.extend(set.map(|key| format!("{} has no effect: {reason}.", key.name)));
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
/// Variables that only the PostgreSQL archive uses.
const POSTGRES_VARIABLES: &[Variable] = &[
    DATABASE_URL,
    POSTGRES_URL,
    FASTPACA_POSTGRES_URL,
    DB_POOL_SIZE,
    ARCHIVE_DB_WRITE_BATCH_SIZE,
    ARCHIVE_DB_READ_BATCH_SIZE,
];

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
        let prefix = self.optional(&[S3_PREFIX]).unwrap_or(S3_PREFIX_DEFAULT);
        let retries = self.reader.bounded(&S3_MAX_WRITE_RETRIES, 1, S3_WRITE_RETRIES_MAX)?;
        Ok(S3Settings {
            bucket,
            region: self.optional(&[S3_REGION, AWS_REGION]).unwrap_or(S3_REGION_DEFAULT).into(),
            endpoint: self.reader.get(&S3_ENDPOINT).map(endpoint).transpose()?,
            credentials,
            credentials_reason,
            prefix: prefix.trim_matches('/').into(),
            path_style: self.reader.is_on(&S3_PATH_STYLE)?,
            write_retries: retries.unwrap_or(S3_WRITE_RETRIES_DEFAULT),
            encryption: self.s3_encryption()?,
        })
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
        let (url_variable, url) =
            self.text(&[DATABASE_URL, POSTGRES_URL, FASTPACA_POSTGRES_URL])?;
        let (database, other_options) =
            Database::parse(url).map_err(|why| Problem(format!("{url_variable}: {why}")))?;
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
