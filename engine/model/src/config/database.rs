//! Parses PostgreSQL connection strings as its own clients do: URLs, and lists of `name=value`.
//!
//! An error names the option and what would be right. It never repeats a value that could be part
//! of a password.

use std::net::IpAddr;
use std::path::PathBuf;

use super::{PGSSLMODE, Secret};

/// The directory of the server's socket in Debian's packages, and in most others.
const SOCKET_DIRECTORY: &str = "/var/run/postgresql";
const PORT_DEFAULT: u16 = 5432;

/// A database, and how a connection to it is made.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Database {
    /// Servers, in the order in which they are tried; at least one.
    pub servers: Vec<DatabaseServer>,
    /// Whether they are tried in random order.
    pub balances: bool,
    /// The role that a server must have.
    pub wanted: WantedServer,
    /// The user; `None` for the user that runs the process.
    pub user: Option<Box<str>>,
    /// The user's password.
    pub password: Option<Secret>,
    /// The database's name; `None` for the user's name.
    pub name: Option<Box<str>>,
    /// Command line options for the server's process.
    pub options: Option<Box<str>>,
    /// The name of the connections in the server's statistics.
    pub application_name: Box<str>,
    /// The timeout for connecting to each server, if one is given.
    pub connect_seconds: Option<u64>,
    /// TCP keepalive for silent connections; `None` to disable it.
    pub keepalive: Option<Keepalive>,
    /// Milliseconds that sent data may stay unacknowledged (`TCP_USER_TIMEOUT`); `None` for the
    /// system's default.
    pub receipt_ms: Option<u64>,
    pub tls: DatabaseTls,
    /// Whether the password is bound to the server's certificate.
    pub channel_binding: ChannelBinding,
}

/// One server of several.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseServer {
    /// Its name or address, as in its certificate. If it begins with a slash, it is the directory
    /// of a Unix socket.
    pub host: Box<str>,
    /// Its address, so that the name need not be resolved.
    pub address: Option<IpAddr>,
    /// Its port, which is also part of the name of a Unix socket.
    pub port: u16,
}

/// The role that a server must have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WantedServer {
    /// Any role.
    Any,
    /// It accepts writes.
    ReadWrite,
    /// It accepts no writes.
    ReadOnly,
    /// It is not a standby.
    Primary,
    Standby,
    /// It is a standby; if there is none, any server.
    PreferStandby,
}

/// When a silent connection counts as broken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Keepalive {
    /// Seconds of silence before the first probe.
    pub idle_seconds: u64,
    /// Seconds between two probes.
    pub interval_seconds: u64,
    /// Probes without an answer before the connection counts as broken.
    pub probes: u32,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DatabaseTls {
    /// Whether TLS is used, and how the server's certificate is checked.
    pub mode: TlsMode,
    /// The trusted certificate authorities.
    pub authorities: Authorities,
    /// Files with the client's certificate and its key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// Whether the host name is sent to the server (SNI).
    pub tells_name: bool,
    /// Whether the connection begins with TLS, without PostgreSQL's request for it.
    pub is_direct: bool,
    pub versions: TlsVersions,
}

/// Whether TLS is used, and how the server's certificate is checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsMode {
    /// Never.
    Disable,
    /// Only if the server requires it.
    Allow,
    /// If the server supports it.
    Prefer,
    /// Always, with any certificate.
    Require,
    /// Always, with a certificate of a trusted authority.
    VerifyCa,
    /// The same, and the certificate must have the server's name.
    VerifyFull,
}

/// The trusted certificate authorities.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Authorities {
    /// Those of the operating system.
    System,
    File(PathBuf),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TlsVersions {
    /// 1.2 and 1.3.
    Both,
    Tls12,
    Tls13,
}

/// Whether the password is bound to the server's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChannelBinding {
    /// Never.
    Disable,
    /// If both sides support it.
    Prefer,
    /// Always.
    Require,
}

/// What the environment says about TLS. As in `psql`, the connection string overrides it.
#[derive(Debug, Clone, Copy, Default)]
pub struct TlsDefaults<'a> {
    pub mode: Option<&'a str>,
    pub root_certificate: Option<&'a str>,
}

/// Options in connection strings that are meant for other programs.
const OF_OTHERS: &[&str] = &[
    "binary_parameters",
    "checkout_timeout",
    "conn_max_age",
    "connection_limit",
    "encoding",
    "idle_timeout",
    "max",
    "max_conns",
    "min_conns",
    "pgbouncer",
    "pool",
    "pool_max_conns",
    "pool_min_conns",
    "pool_mode",
    "pool_size",
    "pool_timeout",
    "prepareThreshold",
    "prepare_threshold",
    "prepared_statement_cache_size",
    "prepared_statements",
    "reaping_frequency",
    "socket_options",
    "socket_timeout",
    "sslpassword",
    "statement-cache-capacity",
    "statement_cache_size",
    "supa",
    "timeout",
    "uselibpqcompat",
];

/// Options of PostgreSQL's own clients that have no effect here, whatever their value is: text is
/// always UTF-8, nothing is compressed, and Kerberos is not supported.
const WITHOUT_EFFECT: &[&str] = &[
    "client_encoding",
    "gssdelegation",
    "gsslib",
    "krbsrvname",
    "max_protocol_version",
    "min_protocol_version",
    "sslcompression",
];

/// Options of PostgreSQL's own clients for features that are not supported here.
const UNSUPPORTED: &[&str] = &[
    "oauth_client_id",
    "oauth_client_secret",
    "oauth_issuer",
    "oauth_scope",
    "passfile",
    "replication",
    "require_auth",
    "requirepeer",
    "scram_client_key",
    "scram_server_key",
    "service",
    "servicefile",
    "sslcertmode",
    "sslcrl",
    "sslcrldir",
    "sslkeylogfile",
];

impl Database {
    /// Parses a connection string. Also returns the options that are meant for other programs.
    ///
    /// # Errors
    /// The error, as text to follow `NAME: `.
    pub fn parse(text: &str, defaults: TlsDefaults<'_>) -> Result<(Database, Vec<String>), String> {
        let schemes = ["postgres://", "postgresql://", "ecto://"];
        let url = schemes.iter().find_map(|scheme| text.strip_prefix(scheme));
        let pairs = match url {
            Some(rest) => pairs_of_url(rest)?,
            None if !text.contains("://") && text.contains('=') => pairs_of_words(text)?,
            None => return Err(FORM.to_owned()),
        };
        let mut options = Options::default();
        for (name, value) in pairs {
            options.take(&name, value)?;
        }
        options.apply(defaults)?;
        let others = std::mem::take(&mut options.of_others);
        Ok((options.finish()?, others))
    }
}

const FORM: &str = "it must be postgres://USER:PASSWORD@HOST[:PORT]/DATABASE";
/// Does not repeat the URL's parts: each may be part of the password.
const UNCODED: &str = "its host or port cannot be read; in a password, write / as %2F, ? as %3F, @ as %40 \
                       and # as %23";

type Pair = (String, String);

/// Parses a URL after its scheme.
fn pairs_of_url(text: &str) -> Result<Vec<Pair>, String> {
    let mut pairs: Vec<Pair> = Vec::new();
    let mut put = |name: &str, value: String| {
        if !value.is_empty() {
            pairs.push((name.to_owned(), value));
        }
    };
    // A slash in a password should be encoded as %2F, but many write it as it is.
    let end = text.find(['@', '/']).filter(|end| text[*end..].starts_with('@'));
    let end = end.or_else(|| text.split('?').next().unwrap_or_default().find('@'));
    let rest = match end {
        Some(end) => {
            let (user, password) = text[..end].split_once(':').unwrap_or((&text[..end], ""));
            put("user", decoded(user)?);
            put("password", decoded(password)?);
            &text[end + 1..]
        }
        None => text,
    };
    let (place, options) = rest.split_once('?').unwrap_or((rest, ""));
    let (servers, name) = place.split_once('/').unwrap_or((place, ""));
    let (mut hosts, mut ports) = (Vec::new(), Vec::new());
    for server in servers.split(',') {
        let (host, port) = match server.strip_prefix('[').map(|rest| rest.split_once(']')) {
            Some(Some((host, ""))) => (host, ""),
            Some(Some((host, rest))) => (host, rest.strip_prefix(':').ok_or(UNCODED)?),
            Some(None) => return Err(UNCODED.to_owned()),
            None => server.split_once(':').unwrap_or((server, "")),
        };
        if host.contains('@') || !port.bytes().all(|byte| byte.is_ascii_digit()) {
            return Err(UNCODED.to_owned());
        }
        hosts.push(decoded(host)?);
        ports.push(port);
    }
    put("host", hosts.join(","));
    put("port", ports.join(","));
    put("dbname", decoded(name)?);
    for option in options.split('&').filter(|option| !option.is_empty()) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        pairs.push((decoded(name)?, decoded(value)?));
    }
    // Without a user, these options may be parts of a password.
    if options.contains('@') && !pairs.iter().any(|(name, _)| name == "user") {
        return Err(UNCODED.to_owned());
    }
    Ok(pairs)
}

/// Decodes percent-encoding. A `%` without two hexadecimal digits stays as it is.
fn decoded(text: &str) -> Result<String, String> {
    let (mut bytes, mut rest) = (Vec::with_capacity(text.len()), text.as_bytes());
    while let [byte, after @ ..] = rest {
        let digit = |at: usize| char::from(*after.get(at)?).to_digit(16);
        let coded = digit(0).zip(digit(1)).filter(|_| *byte == b'%');
        let coded = coded.and_then(|(high, low)| u8::try_from(high * 16 + low).ok());
        bytes.push(coded.unwrap_or(*byte));
        rest = if coded.is_some() { &after[2..] } else { after };
    }
    String::from_utf8(bytes).map_err(|_| "it has bytes that are not UTF-8".to_owned())
}

/// Parses `host=... dbname=...`, separated by blanks. A value may be in single quotes, and `\`
/// escapes a character.
fn pairs_of_words(text: &str) -> Result<Vec<Pair>, String> {
    let (mut pairs, mut rest) = (Vec::new(), text.trim());
    while !rest.is_empty() {
        let (name, after) = rest.split_once('=').ok_or(FORM)?;
        let (mut value, mut is_quoted, mut characters) =
            (String::new(), false, after.trim_start().chars());
        if characters.as_str().starts_with('\'') {
            is_quoted = true;
            characters.next();
        }
        loop {
            match characters.next() {
                Some('\\') => value.extend(characters.next()),
                Some('\'') if is_quoted => break,
                Some(blank) if !is_quoted && blank.is_whitespace() => break,
                Some(character) => value.push(character),
                None if is_quoted => return Err("a quote in it is not closed".to_owned()),
                None => break,
            }
        }
        pairs.push((name.trim().to_owned(), value));
        rest = characters.as_str().trim_start();
    }
    Ok(pairs)
}

/// The options that were parsed so far. If an option occurs twice, the last one counts.
#[derive(Default)]
struct Options {
    host: String,
    hostaddr: String,
    port: String,
    user: Option<Box<str>>,
    password: Option<Secret>,
    name: Option<Box<str>>,
    options: Option<Box<str>>,
    application_name: Option<Box<str>>,
    application_name_else: Option<Box<str>>,
    connect_timeout: Option<u64>,
    keepalives: Option<u64>,
    idle: Option<u64>,
    interval: Option<u64>,
    probes: Option<u64>,
    receipt_ms: Option<u64>,
    balances: bool,
    wanted: Option<WantedServer>,
    mode: Option<TlsMode>,
    /// The mode that other options than `sslmode` ask for.
    implied_mode: Option<TlsMode>,
    is_strict: bool,
    authorities: Option<Authorities>,
    certificate: Option<PathBuf>,
    key: Option<PathBuf>,
    hides_name: bool,
    is_direct: bool,
    version_min: Option<u8>,
    version_max: Option<u8>,
    channel_binding: Option<ChannelBinding>,
    of_others: Vec<String>,
}

impl Options {
    fn take(&mut self, name: &str, value: String) -> Result<(), String> {
        // PostgreSQL's own clients treat an empty value as not set.
        let text = || (!value.is_empty()).then(|| Box::<str>::from(value.as_str()));
        let file = || Some(PathBuf::from(&value)).filter(|file| !file.as_os_str().is_empty());
        match name {
            "host" => self.host = value,
            "hostaddr" => self.hostaddr = value,
            "port" => self.port = value,
            "user" => self.user = text(),
            "password" => {
                self.password = text().map(|password| Secret::new(password.as_bytes()));
            }
            "dbname" => self.name = text(),
            "options" => self.options = text(),
            "application_name" => self.application_name = text(),
            "fallback_application_name" => self.application_name_else = text(),
            "connect_timeout" => self.connect_timeout = number(name, &value)?,
            "keepalives" => self.keepalives = number(name, &value)?,
            "keepalives_idle" => self.idle = number(name, &value)?,
            "keepalives_interval" => self.interval = number(name, &value)?,
            "keepalives_count" | "keepalives_retries" => self.probes = number(name, &value)?,
            "tcp_user_timeout" => self.receipt_ms = number(name, &value)?,
            "load_balance_hosts" => {
                self.balances = word(name, &value, &[("disable", false), ("random", true)])?
                    .unwrap_or_default();
            }
            "target_session_attrs" => self.wanted = word(name, &value, WANTED)?,
            "sslmode" => self.mode = word(name, &value, MODES)?,
            "ssl" => self.implied_mode = word(name, &value, SSL)?.flatten(),
            // The option of PostgreSQL before it had `sslmode`.
            "requiressl" if matches!(value.as_str(), "true" | "1") => {
                self.implied_mode = self.implied_mode.or(Some(TlsMode::Require));
            }
            "requiressl" => {}
            // Prisma's option, which it uses beside `sslmode=require`.
            "sslaccept" => {
                let words = [("strict", true), ("accept_invalid_certs", false)];
                self.is_strict = word(name, &value, &words)?.unwrap_or_default();
            }
            "sslrootcert" => {
                self.authorities = file().map(|file| match value.as_str() {
                    "system" => Authorities::System,
                    _ => Authorities::File(file),
                });
            }
            "sslcert" => self.certificate = file(),
            "sslkey" => self.key = file(),
            "sslsni" => self.hides_name = number(name, &value)? == Some(0),
            "sslnegotiation" => {
                self.is_direct = word(name, &value, &[("postgres", false), ("direct", true)])?
                    .unwrap_or_default();
            }
            "ssl_min_protocol_version" => self.version_min = word(name, &value, VERSIONS)?,
            "ssl_max_protocol_version" => self.version_max = word(name, &value, VERSIONS)?,
            "channel_binding" => self.channel_binding = word(name, &value, BINDINGS)?,
            "gssencmode" => {
                word(name, &value, &[("disable", ()), ("prefer", ())])?;
            }
            "sslidentity" => {
                return Err(format!("its option {name} is not supported; use sslcert and sslkey"));
            }
            // Obeying these would move an archive, and ignoring them misplaces a new one.
            "schema" | "currentSchema" | "search_path" if value != "public" => {
                return Err(format!(
                    "its option {name} is not supported; remove it, and for a new archive in that \
                     schema write options=-csearch_path%3DSCHEMA"
                ));
            }
            "schema" | "currentSchema" | "search_path" => self.of_others.push(name.to_owned()),
            _ if WITHOUT_EFFECT.contains(&name) => {}
            _ if OF_OTHERS.contains(&name) => self.of_others.push(name.to_owned()),
            _ if UNSUPPORTED.contains(&name) && value.is_empty() => {}
            _ if UNSUPPORTED.contains(&name) => {
                return Err(format!("its option {name} is not supported here; remove it"));
            }
            _ => return Err(format!("its option {name} is unknown, to PostgreSQL's clients too")),
        }
        Ok(())
    }

    /// Decides the TLS options that the connection string does not have.
    fn apply(&mut self, defaults: TlsDefaults<'_>) -> Result<(), String> {
        self.mode = self.mode.or(self.implied_mode);
        if let (None, Some(mode)) = (self.mode, defaults.mode) {
            self.mode = word(&format!("sslmode, which {} sets,", PGSSLMODE.name), mode, MODES)?;
        }
        if self.is_strict && self.mode != Some(TlsMode::Disable) {
            self.mode = Some(TlsMode::VerifyFull);
        }
        if let (None, Some(file)) = (&self.authorities, defaults.root_certificate) {
            self.take("sslrootcert", file.to_owned())?;
        }
        Ok(())
    }

    fn finish(self) -> Result<Database, String> {
        let servers = self.servers()?;
        let tls = self.tls()?;
        let keepalive = Keepalive {
            // So a server that has disappeared is noticed before a statement times out.
            idle_seconds: self.idle.filter(|seconds| 0 < *seconds).unwrap_or(20),
            interval_seconds: self.interval.filter(|seconds| 0 < *seconds).unwrap_or(10),
            probes: self.probes.and_then(|probes| u32::try_from(probes).ok()).unwrap_or(3).max(1),
        };
        Ok(Database {
            servers,
            balances: self.balances,
            wanted: self.wanted.unwrap_or(WantedServer::Any),
            user: self.user,
            password: self.password,
            name: self.name,
            options: self.options,
            application_name: (self.application_name)
                .or(self.application_name_else)
                .unwrap_or_else(|| "starcite".into()),
            connect_seconds: self.connect_timeout.filter(|seconds| 0 < *seconds),
            keepalive: (self.keepalives != Some(0)).then_some(keepalive),
            receipt_ms: self.receipt_ms.filter(|milliseconds| 0 < *milliseconds),
            tls,
            channel_binding: self.channel_binding.unwrap_or(ChannelBinding::Prefer),
        })
    }

    fn servers(&self) -> Result<Vec<DatabaseServer>, String> {
        let list = |text: &str| -> Vec<String> {
            text.split(',').map(|part| part.trim().to_owned()).collect()
        };
        let (hosts, addresses, ports) = (list(&self.host), list(&self.hostaddr), list(&self.port));
        let count = hosts.len().max(addresses.len());
        let fits = |list: &[String]| list.len() == count || list.concat().is_empty();
        if !fits(&hosts) || !fits(&addresses) || !fits(&ports) && ports.len() != 1 {
            return Err("it has more or fewer ports or addresses than hosts".to_owned());
        }
        let server = |at: usize| {
            // A single port applies to all hosts.
            let part = |list: &[String]| list.get(at).unwrap_or(&list[0]).clone();
            let address = Some(part(&addresses)).filter(|address| !address.is_empty());
            let address = address.map(|address| {
                let wrong = |_| format!("its hostaddr must be an address, not {address:?}");
                address.parse::<IpAddr>().map_err(wrong)
            });
            let (address, port) = (address.transpose()?, part(&ports));
            let port = if port.is_empty() { Ok(PORT_DEFAULT) } else { port.parse() };
            let host = match (part(&hosts), address) {
                (host, Some(address)) if host.is_empty() => address.to_string(),
                (host, None) if host.is_empty() => SOCKET_DIRECTORY.to_owned(),
                (host, _) => host,
            };
            let port = port.map_err(|_| "its port must be a number up to 65535".to_owned())?;
            Ok(DatabaseServer { host: host.into(), address, port })
        };
        (0..count).map(server).collect()
    }

    fn tls(&self) -> Result<DatabaseTls, String> {
        let asks_system = self.authorities == Some(Authorities::System);
        let mode = match (self.mode, &self.authorities) {
            (None, Some(Authorities::System)) => TlsMode::VerifyFull,
            (None, _) => TlsMode::Prefer,
            (Some(mode), _) if asks_system && mode != TlsMode::VerifyFull => {
                return Err("with sslrootcert=system its sslmode must be verify-full".to_owned());
            }
            // PostgreSQL's own clients do the same, for compatibility with older ones.
            (Some(TlsMode::Require), Some(Authorities::File(_))) => TlsMode::VerifyCa,
            (Some(mode), _) => mode,
        };
        if self.is_direct && matches!(mode, TlsMode::Disable | TlsMode::Allow | TlsMode::Prefer) {
            return Err("with sslnegotiation=direct its sslmode must be require or more".to_owned());
        }
        let certificate = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => Some((certificate.clone(), key.clone())),
            (None, None) => None,
            (Some(_), None) => return Err("its sslcert needs an sslkey".to_owned()),
            (None, Some(_)) => return Err("its sslkey needs an sslcert".to_owned()),
        };
        let versions = match (self.version_min.unwrap_or(2), self.version_max.unwrap_or(3)) {
            (min, max) if max < 2 || max < min => {
                return Err(
                    "its ssl_max_protocol_version leaves neither TLSv1.2 nor TLSv1.3".to_owned()
                );
            }
            (3, _) => TlsVersions::Tls13,
            (_, 2) => TlsVersions::Tls12,
            _ => TlsVersions::Both,
        };
        Ok(DatabaseTls {
            mode,
            authorities: self.authorities.clone().unwrap_or(Authorities::System),
            certificate,
            tells_name: !self.hides_name,
            is_direct: self.is_direct,
            versions,
        })
    }
}

const WANTED: &[(&str, WantedServer)] = &[
    ("any", WantedServer::Any),
    ("read-write", WantedServer::ReadWrite),
    ("read-only", WantedServer::ReadOnly),
    ("primary", WantedServer::Primary),
    ("standby", WantedServer::Standby),
    ("prefer-standby", WantedServer::PreferStandby),
];
const MODES: &[(&str, TlsMode)] = &[
    ("disable", TlsMode::Disable),
    ("allow", TlsMode::Allow),
    ("prefer", TlsMode::Prefer),
    ("require", TlsMode::Require),
    ("verify-ca", TlsMode::VerifyCa),
    ("verify-full", TlsMode::VerifyFull),
];
/// The option `ssl`. With `true`, JDBC, node-postgres and Ecto verify the server. Other drivers
/// take a mode there.
const SSL: &[(&str, Option<TlsMode>)] = &[
    ("true", Some(TlsMode::VerifyFull)),
    ("1", Some(TlsMode::VerifyFull)),
    ("false", None),
    ("0", None),
    ("disable", None),
    ("prefer", None),
    ("no-verify", Some(TlsMode::Require)),
    ("require", Some(TlsMode::Require)),
    ("verify-ca", Some(TlsMode::VerifyCa)),
    ("verify-full", Some(TlsMode::VerifyFull)),
];
/// The minor number of each version.
const VERSIONS: &[(&str, u8)] = &[("TLSv1", 0), ("TLSv1.1", 1), ("TLSv1.2", 2), ("TLSv1.3", 3)];
const BINDINGS: &[(&str, ChannelBinding)] = &[
    ("disable", ChannelBinding::Disable),
    ("prefer", ChannelBinding::Prefer),
    ("require", ChannelBinding::Require),
];

/// Parses one of some words; `None` for an empty value.
fn word<T: Copy>(name: &str, value: &str, words: &[(&str, T)]) -> Result<Option<T>, String> {
    if value.is_empty() {
        return Ok(None);
    }
    let found = words.iter().find(|(word, _)| word.eq_ignore_ascii_case(value));
    let names = || words.iter().map(|(word, _)| *word).collect::<Vec<_>>().join(", ");
    match found {
        Some((_, meant)) => Ok(Some(*meant)),
        None => Err(format!("its {name} must be one of {}, not {value:?}", names())),
    }
}

/// Parses a whole number. A negative one counts as zero, as in PostgreSQL's own clients.
fn number(name: &str, value: &str) -> Result<Option<u64>, String> {
    match value.trim().parse::<i64>() {
        _ if value.is_empty() => Ok(None),
        Ok(number) => Ok(Some(number.try_into().unwrap_or(0))),
        Err(_) => Err(format!("its {name} must be a whole number, not {value:?}")),
    }
}
