//! The `archive` scenario: how much an archive slows appends down, compared with none, and how fast
//! a session is read from it.

use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use model::config::{self, Environment};
use model::metric::Metric;

use crate::address::Address;
use crate::filler::Filler;
use crate::follow;
use crate::hog::Background;
use crate::options::{Archive, Common};
use crate::relay::Relay;
use crate::report::{Figure, Report, Unit};
use crate::scenario::append::{AppendShape, append_round, first_variant};
use crate::scenario::disk::per_second;
use crate::scenario::{Under, quotient, rounds, target, until};
use crate::scratch::Scratch;
use crate::server::{self, Server};
use crate::workload::{append_events, create_sessions};

/// Eviction is complete after this many checks without a change.
const UNCHANGED_CHECKS: u32 = 16;

/// The state of the archive in a variant.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Health {
    None,
    /// The server has none. Meanwhile this program writes the same number of events to one.
    Beside,
    Healthy,
    Slow,
    Dead,
}

impl Health {
    fn name(self) -> &'static str {
        match self {
            Health::None => "no archive",
            Health::Beside => "none, beside a filler",
            Health::Healthy => "healthy",
            Health::Slow => "slow",
            Health::Dead => "dead",
        }
    }
}

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Archive, common: &Common) -> Result<Report, String> {
    if options.append.place.url.is_some() || options.append.production.is_some() {
        return Err("this scenario starts its own servers: omit --url and --production".into());
    }
    let mut report = Report::new("archive");
    let shape = AppendShape::new(&options.append)?;
    shape.describe(&options.append, &mut report);
    report.set("memory", options.memory.clone());
    report.set("disk", options.disk.clone());
    let endpoint = variable(&config::S3_ENDPOINT).filter(|url| url.starts_with("http://"));
    let mut variants = vec![Health::None];
    variants.extend(options.append.rate.map(|_| Health::Beside));
    variants.push(Health::Healthy);
    if endpoint.is_some() {
        variants.extend([Health::Slow, Health::Dead]);
    }
    rounds(common, |_, background| {
        let (mut without, mut beside) = (Vec::new(), Vec::new());
        for health in &variants {
            let mut figures =
                run_variant(options, common, *health, &shape, background, &mut report)?;
            let mut compared = ratios(&figures, &without, "no archive");
            match health {
                Health::None => without.clone_from(&figures),
                Health::Beside => beside.clone_from(&figures),
                Health::Healthy => compared.extend(ratios(&figures, &beside, "filler")),
                Health::Slow | Health::Dead => {}
            }
            figures.extend(compared);
            report.add(&format!("{}, {}", background.name, health.name()), figures);
        }
        if 0 < options.replay {
            report.add(&format!("{}, replay", background.name), replay_round(options, common)?);
        }
        Ok(())
    })?;
    Ok(report.conclude())
}

/// The value of a variable that a server would get.
fn variable(variable: &config::Variable) -> Option<String> {
    std::env::var(variable.name).ok().filter(|value| !value.is_empty())
}

/// The location of an empty archive.
struct Place {
    environment: Vec<(&'static str, String)>,
    relay: Option<Relay>,
}

impl Place {
    fn new(scratch: &Scratch) -> Result<Place, String> {
        // The server is compared with the filler, which writes this layout.
        let layout = variable(&config::ARCHIVE_LAYOUT).unwrap_or_else(|| "v1".to_owned());
        let layout = (config::ARCHIVE_LAYOUT.name, layout);
        let named = [&config::ARCHIVE_ADAPTER, &config::S3_BUCKET];
        if named.into_iter().all(|it| variable(it).is_none()) {
            let dir = scratch.path().join("archive").display().to_string();
            let adapter = (config::ARCHIVE_ADAPTER.name, "local".to_owned());
            let environment = vec![adapter, layout, (config::ARCHIVE_DIR.name, dir)];
            return Ok(Place { environment, relay: None });
        }
        let name = scratch.path().file_name().unwrap_or_default().to_string_lossy();
        let mut environment = vec![layout, (config::S3_PREFIX.name, name.into_owned())];
        let endpoint = variable(&config::S3_ENDPOINT).filter(|url| url.starts_with("http://"));
        let relay = endpoint.map(|url| Relay::start(Address::of(&url)?.socket)).transpose()?;
        if let Some(relay) = &relay {
            environment.push((config::S3_ENDPOINT.name, format!("http://{}", relay.address())));
        }
        Ok(Place { environment, relay })
    }

    /// This program's environment with the location's settings.
    fn whole_environment(&self) -> Environment {
        let here = self.environment.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
        std::env::vars().chain(here).collect()
    }
}

/// A server, with its archive if it has one.
struct Archived {
    server: Server,
    scratch: Scratch,
    place: Place,
}

impl Archived {
    fn start(options: &Archive, common: &Common, is_archived: bool) -> Result<Archived, String> {
        let scratch = Scratch::new(&common.dir)?;
        let place = Place::new(&scratch)?;
        let mut environment = vec![
            (config::EVENT_STORE_MAX_SIZE.name, options.memory.clone()),
            (config::DISK_MAX_SIZE.name, options.disk.clone()),
        ];
        if is_archived {
            environment.extend(place.environment.iter().cloned());
        } else {
            environment.push((config::ARCHIVE_ADAPTER.name, "none".to_owned()));
        }
        let program = server::program(common.server.as_deref())?;
        let server = Server::start_with(&program, scratch.path(), &environment)?;
        let archived = Archived { server, scratch, place };
        if is_archived {
            let is_up = || Ok(archived.server.metric(Metric::ArchiveUp)? == 1.0);
            until("the archive answers", is_up)?;
            // A new server whose archive fails before it has seen it empty refuses clients.
            let address = archived.server.address().into();
            let list = target(address, None, 0).request("GET /v1/sessions", "");
            until("the server is open", || Ok(server::exchange(address, &list)?.0 == 200))?;
        }
        Ok(archived)
    }
}

fn run_variant(
    options: &Archive,
    common: &Common,
    health: Health,
    shape: &AppendShape,
    background: &Background,
    report: &mut Report,
) -> Result<Vec<Figure>, String> {
    let is_archived = !matches!(health, Health::None | Health::Beside);
    let Archived { server, scratch, place } = Archived::start(options, common, is_archived)?;
    let filler = match (health, options.append.rate) {
        (Health::Beside, Some(rate)) => {
            Some(Filler::start(&place.whole_environment(), shape.stream(rate))?)
        }
        _ => None,
    };
    if let Some(relay) = &place.relay {
        match health {
            Health::None | Health::Beside | Health::Healthy => {}
            Health::Slow => relay.slow_down(Duration::from_millis(options.delay)),
            Health::Dead => relay.die(),
        }
    }
    let mut under = Under::started(server, scratch);
    let way = first_variant(&options.append);
    let mut figures = append_round(shape, &way, &mut under, background, &mut None, report)?.figures;
    if let Some(filler) = filler {
        figures.push(Figure::count("events of the filler", filler.stop()?));
    }
    let server = under.servers.first().expect("it was started");
    for (name, metric) in [
        ("archived events", Metric::ArchiveInserted),
        ("requests to a bucket", Metric::ArchiveRequests),
        ("evicted bytes", Metric::ArchiveEvictedBytes),
    ] {
        figures.push(Figure::new(name, Unit::Count, server.metric(metric)?));
    }
    under.stop()?;
    Ok(figures)
}

/// Some figures, divided by those of another variant if it was measured.
fn ratios(figures: &[Figure], others: &[Figure], whose: &str) -> Vec<Figure> {
    let value = |figures: &[Figure], name: &str| {
        figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    };
    let ratio = |name: &str| {
        let (ours, theirs) = (value(figures, name)?, value(others, name)?);
        Some(Figure::new(format!("{name} / {whose}"), Unit::Ratio, ours / theirs))
    };
    ["appends", "p50", "p99", "server cpu/append"].into_iter().filter_map(ratio).collect()
}

/// Replays a session that is only in the archive, except for its newest events; and reads the same
/// objects without a server.
fn replay_round(options: &Archive, common: &Common) -> Result<Vec<Figure>, String> {
    let archived = Archived::start(options, common, true)?;
    let target = target(archived.server.address().into(), None, 0);
    let events = u64::from(options.replay);
    create_sessions(&target, 1)?;
    append_events(&target, 1, events, options.append.bytes)?;
    let (mut before, mut at_rest) = (0.0, 0);
    let server = &archived.server;
    until("all is archived and evicted", || {
        let evicted = server.metric(Metric::ArchiveEvictedBytes)?;
        let is_pending = 0.0 < server.metric(Metric::ArchivePendingRows)?;
        at_rest = if is_pending || evicted != before { 0 } else { at_rest + 1 };
        before = evicted;
        Ok(UNCHANGED_CHECKS <= at_rest)
    })?;
    let replayed = follow::replay(&target, events)?;
    let program = server::program(common.server.as_deref())?;
    let began = Instant::now();
    let mut cat = Command::new(program);
    cat.args(["archive", "cat", &target.session(0)]).stdout(Stdio::null());
    cat.envs(archived.place.environment.iter().map(|(name, value)| (name, value)));
    let status = cat.status().map_err(|error| format!("the archive cannot be read: {error}"))?;
    if !status.success() {
        return Err(format!("`starcite archive cat` ended with {status}"));
    }
    let alone = began.elapsed();
    let bytes = quotient(u128::from(replayed.bytes), 1024 * 1024);
    let ratio = quotient(alone.as_nanos(), replayed.time.as_nanos());
    archived.server.process.stop()?;
    Ok(vec![
        per_second("replay events", replayed.events, replayed.time),
        Figure::new("replay bytes", Unit::MebibytesPerSecond, bytes / replayed.time.as_secs_f64()),
        per_second("archive cat events", events, alone),
        Figure::new("replay / archive cat", Unit::Ratio, ratio),
        Figure::new("evicted bytes", Unit::Count, before),
    ])
}
