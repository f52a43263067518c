//! `serve --check`: prints what a server would do with these settings, the parsed value of each
//! setting, and which settings have no effect. It runs the checks of a start, but starts and
//! changes nothing, so it can run next to the server that is to be restarted.

use std::time::Duration;

use archive::{Browser, DatabaseFault};
use model::config::{
    self, Adapter, AllowedOrigins, ArchiveSettings, AuthMode, Environment, Kind, ServeConfig,
    Variable,
};
use node::storage::dry_run;
use runtime::{io_path, pinning};
use server::setting_warnings::{Process, in_memory, setting_warnings};
use server::{preflight, terminal};

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::settings::{Understood, understand};

/// Prints what a server would do in this environment.
///
/// # Errors
/// If a server would not start, or would refuse the tables of its database.
pub(crate) fn run(environment: Environment) -> Result<(), Failure> {
    let Understood { environment, config, warnings, harmless } =
        understand(environment, Duration::ZERO)?;
    let settings = settings(&environment);
    let unexpected =
        setting_warnings(&config, Process::own()).into_iter().chain(in_memory(&config));
    let warnings = warnings.into_iter().chain(unexpected).map(|text| format!("warning: {text}"));
    let notes = warnings.chain(harmless.into_iter().map(|line| format!("note: {line}")));
    let blank = || [String::new()].into_iter();
    for line in summary(&config).into_iter().chain(blank()).chain(settings).chain(blank()) {
        output::line(&line)?;
    }
    notes.into_iter().try_for_each(|note| output::line(&note))?;
    preflight::usable(&config)?;
    let start = preflight::dry_run(&config)?;
    check_tables(&config.archive)?;
    if let Some(user) = dry_run::other_user(&config.data_dir) {
        output::line(&format!(
            "note: user {user} owns the data; run the check as that user to test the rights to \
             certificates, keys and ports"
        ))?;
    }
    output::line(&format!("Cores: {}.", pinning::current()))?;
    output::line(&format!("The server would use {}.", io_path::summary()))?;
    output::line(&format!("A server would start with these settings{start}."))
}

/// A start does not wait for its database, so only this check can tell beforehand that the
/// archive's names are taken, or that the encoding is wrong.
fn check_tables(archive: &ArchiveSettings) -> Result<(), Failure> {
    if !matches!(archive.adapter, Adapter::Postgres(_)) {
        return Ok(());
    }

    let browser = Browser::new(archive).map_err(|error| error.to_string());
    let fault = browser.and_then(|it| it.database_fault().map_err(|error| error.to_string()));
    let line = match fault {
        Ok(None) => return Ok(()),
        Ok(Some(DatabaseFault::Refused(why))) => {
            return Err(Failure::configuration(format!("a server would archive nothing: {why}")));
        }
        Ok(Some(DatabaseFault::Tolerated(text))) => format!("warning: {text}"),
        Err(why) => format!("note: the database's tables were not checked: {}", escaped(&why)),
    };
    output::line(&line)
}

/// A summary of the settings, one topic a line.
fn summary(config: &ServeConfig) -> Vec<String> {
    let cluster = &config.cluster;
    let health = match config.ops_listen {
        Some(address) => format!("; health, metrics and the console at {address}"),
        None => ", with health, metrics and the console".to_owned(),
    };
    let tls = if config.tls.is_some() { " in TLS" } else { "" };
    let who = match &config.auth {
        AuthMode::Jwt(jwt)
            if config.own_tokens.as_ref().is_some_and(|it| it.has_backend_tokens) =>
        {
            format!("with a token of {} or of `starcite token`", jwt.issuer)
        }
        AuthMode::Jwt(jwt) => format!("with a token of {}", jwt.issuer),
        AuthMode::OwnTokens { .. } => "with a token of `starcite token`".to_owned(),
        AuthMode::None if config.contexts.api_key.is_some() => "with the API key".to_owned(),
        AuthMode::None => {
            "no authentication: every client that reaches the port has full access".to_owned()
        }
    };
    let pages = match &config.allowed_origins {
        AllowedOrigins::Any => "of any origin".to_owned(),
        AllowedOrigins::LocalAnd(further) => {
            let local = ["localhost", "this server"].into_iter();
            format!("of {}", Vec::from_iter(local.chain(further.iter().map(|it| &**it))).join(", "))
        }
    };
    let names: Vec<&str> = cluster.write.iter().map(|name| name.as_str()).collect();
    let nodes = if cluster.is_alone() {
        "this node only; there is one copy of each event".to_owned()
    } else {
        format!("each event on {} of the nodes {}", cluster.factor, names.join(", "))
    };
    let keys = match &config.archive.adapter {
        Adapter::S3(s3) => Some(format!("{}, because {}", s3.credentials, s3.credentials_reason)),
        Adapter::None | Adapter::Local { .. } | Adapter::Postgres(_) => None,
    };
    [
        ("node", cluster.own.to_string()),
        ("clients", format!("at {}{tls}{health}", config.listen)),
        ("access", who),
        ("pages", pages),
        ("data", format!("in {}", config.data_dir.display())),
        ("memory", format!("{} for events", terminal::size(config.event_store_bytes))),
        ("copies", nodes),
        ("archive", format!("{}, because {}", config.archive.adapter, config.archive.reason)),
    ]
    .into_iter()
    .chain(keys.map(|text| ("s3 keys", text)))
    .map(|(what, text)| format!("{what:<9}{text}"))
    .collect()
}

/// The settings that are set and used, each with its parsed value and its meaning.
fn settings(environment: &Environment) -> Vec<String> {
    let set: Vec<(&Variable, String)> = config::used()
        .filter_map(|variable| {
            let value = environment.get(variable.name).map(|value| value.trim())?;
            Some((variable, understood(variable, value)?))
        })
        .collect();
    let width = |text: fn(&(&Variable, String)) -> usize| set.iter().map(text).max().unwrap_or(0);
    let names = width(|(variable, _)| variable.name.len());
    let values = width(|(_, value)| value.chars().count()).min(24);
    let line = |(variable, value): &(&Variable, String)| {
        format!("{:<names$}  {value:<values$}  {}", variable.name, variable.meaning)
    };
    set.iter().map(line).collect()
}

/// The parsed form of a valid value; `None` if it is empty.
pub(crate) fn understood(variable: &Variable, value: &str) -> Option<String> {
    let is_time = variable.name.ends_with("_MS");
    let text = match variable.kind {
        _ if value.is_empty() => return None,
        Kind::Secret => "(not shown)".to_owned(),
        Kind::Size => exact_size(config::size(variable, value).ok()?),
        Kind::Boolean => {
            let yes = ["1", "true", "yes", "on"].contains(&value.to_ascii_lowercase().as_str());
            if yes { "yes" } else { "no" }.to_owned()
        }
        Kind::Word(_) => value.to_ascii_lowercase(),
        Kind::Integer | Kind::IntegerOrZero => match value.parse::<u64>().ok()? {
            time if is_time && time.is_multiple_of(1_000) => format!("{} s", time / 1_000),
            time if is_time => format!("{time} ms"),
            number => number.to_string(),
        },
        Kind::Fraction | Kind::Text => value.to_owned(),
    };
    Some(text)
}

/// Bytes in the largest unit that leaves a whole number.
fn exact_size(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB"), (10, "KiB"), (0, "B")];
    let fits = |(shift, _): &(u32, &str)| bytes.is_multiple_of(1 << shift);
    let (shift, unit) = units.into_iter().find(fits).expect("bytes are whole");
    format!("{} {unit}", bytes >> shift)
}
