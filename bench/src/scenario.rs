//! The scenarios, and what they share: rounds, background load, server, figures.

pub(crate) mod answers;
pub(crate) mod append;
pub(crate) mod archive;
pub(crate) mod archive_cost;
pub(crate) mod callers;
pub(crate) mod chats;
pub(crate) mod contender;
pub(crate) mod costs;
pub(crate) mod disk;
pub(crate) mod footprint;
pub(crate) mod idle_chats;
pub(crate) mod libraries;
pub(crate) mod log;
pub(crate) mod model_output;
pub(crate) mod product;
mod short_chats;
pub(crate) mod smoke;
mod stored;
pub(crate) mod tail;
pub(crate) mod topics;

use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use model::config;

use crate::address::Address;
use crate::hog::{Background, backgrounds};
use crate::load_result::LoadResult;
use crate::options::{Api, Common, Where};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scratch::Scratch;
use crate::server::credentials::Credentials;
use crate::server::{self, Server};
use crate::workload::refusals;

/// The timeout for an archive to become available, and to receive all events.
const TIMEOUT: Duration = Duration::from_secs(300);
/// How often a condition is checked.
const POLL: Duration = Duration::from_millis(250);
/// How long to wait for responses after the end of a round.
pub(crate) const DRAIN: Duration = Duration::from_secs(5);
/// The share of a CPU at which the generator or a client library is the limit.
const CPU_SHARE_MAX: f64 = 0.9;
/// The name of the figure that is 1 if the generator was the limit, and otherwise 0.
pub(crate) const LIMITED: &str = "generator was the limit";
/// The p99 up to which a server copes with a load, in microseconds.
pub(crate) const P99_MICROS_MAX: f64 = 100_000.0;

/// Whether the source of a load was the limit: it used nearly a whole CPU, or its own lag was half
/// of the latency, both at p99.
pub(crate) fn is_limit(cpu_share: f64, lag: Option<f64>, latency: Option<f64>) -> bool {
    CPU_SHARE_MAX <= cpu_share || lag.zip(latency).is_some_and(|(lag, all)| all <= 2.0 * lag)
}

/// An option in seconds.
///
/// # Errors
/// If the value is not a valid duration.
pub(crate) fn seconds(value: f64) -> Result<Duration, String> {
    Duration::try_from_secs_f64(value).map_err(|error| format!("{value} seconds: {error}"))
}

/// Waits for a condition.
///
/// # Errors
/// If the check fails, or the condition does not hold in time.
pub(crate) fn until(
    what: &str,
    mut is_so: impl FnMut() -> Result<bool, String>,
) -> Result<(), String> {
    let began = Instant::now();
    while !is_so()? {
        if TIMEOUT < began.elapsed() {
            return Err(format!("timeout while waiting until {what}"));
        }
        thread::sleep(POLL);
    }
    Ok(())
}

/// The measured server. If it was started here, it ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Under {
    /// The nodes that were started here. They end before their directory is deleted.
    pub(crate) servers: Vec<Server>,
    address: Address,
    token: Option<String>,
    /// The number of the round.
    rounds: u32,
    _scratch: Option<Scratch>,
}

impl Under {
    /// Starts a server, or uses the selected one.
    ///
    /// # Errors
    /// If it cannot be started.
    pub(crate) fn new(place: &Where, common: &Common) -> Result<Under, String> {
        let (server, scratch) = match &place.url {
            Some(_) => (None, None),
            None => {
                let program = server::program(common.server.as_deref())?;
                let scratch = Scratch::new(&common.dir)?;
                (Some(Server::start(&program, scratch.path())?), Some(scratch))
            }
        };
        let address = match (&server, &place.url) {
            (Some(server), _) => server.address().into(),
            (None, Some(url)) => Address::of(url)?,
            (None, None) => unreachable!("a server was started"),
        };
        let known = || std::env::var(config::TOKEN.name).ok().filter(|token| !token.is_empty());
        let token = place.token.clone().or_else(|| place.url.as_ref().and_then(|_| known()));
        Ok(Under { servers: Vec::from_iter(server), address, token, rounds: 0, _scratch: scratch })
    }

    /// Uses a server that was started in `scratch`.
    pub(crate) fn started(server: Server, scratch: Scratch) -> Under {
        let address = server.address().into();
        Under { servers: vec![server], address, token: None, rounds: 0, _scratch: Some(scratch) }
    }

    /// Starts nodes of one core that require TLS and an access token.
    ///
    /// # Errors
    /// If they cannot be started.
    pub(crate) fn in_production(nodes: u8, common: &Common) -> Result<Under, String> {
        let program = server::program(common.server.as_deref())?;
        let scratch = Scratch::new(&common.dir)?;
        let credentials = Credentials::generate();
        // Pinned nodes would all take the same CPU.
        let pin = if nodes == 1 { "on" } else { "off" };
        let settings = [(config::CORES.name, "1".to_owned()), (config::PIN.name, pin.to_owned())];
        let command = || Command::new(&program);
        let servers = credentials.start_nodes(command, scratch.path(), nodes.into(), &settings)?;
        contender::await_balance(&servers, common)?;

        let address = servers[0].client_address();
        let token = Some(credentials.backend_jwt());
        Ok(Under { servers, address, token, rounds: 0, _scratch: Some(scratch) })
    }

    /// The sessions of a new round, which no other round uses.
    pub(crate) fn target(&mut self) -> Target {
        self.rounds += 1;
        target(self.address, self.token.clone(), self.rounds)
    }

    /// Stops the server if it was started here.
    pub(crate) fn stop(self) -> Result<(), String> {
        Server::stop_all(self.servers)
    }
}

/// The binaries to measure in turns, with their names in the report: the server's, and `versus`.
///
/// # Errors
/// If one does not exist.
fn binaries(common: &Common, versus: Option<&Path>) -> Result<Vec<(String, PathBuf)>, String> {
    let mut all = vec![("Starcite".to_owned(), server::program(common.server.as_deref())?)];
    if let Some(path) = versus {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        all.push((format!("versus {name}"), server::program(Some(path))?));
    }
    Ok(all)
}

/// Sessions whose names begin with the time and a number.
pub(crate) fn target(address: Address, token: Option<String>, number: u32) -> Target {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let prefix = format!("bench-{:x}-{number}", now.as_millis());
    Target { address, token, prefix, api: Api::Sessions }
}

pub(crate) fn describe(report: &mut Report, place: &Where, common: &Common) {
    report.set("server", place.url.clone().unwrap_or_else(|| "started here".to_owned()));
    if place.url.is_none() {
        report.set("shares_cores_with_generator", true);
    }
    report.set("dir", common.dir.display().to_string());
}

/// Calls `round` for each run and each background load. The outer loop is over runs, so that slow
/// changes of the machine affect all cases equally.
pub(crate) fn rounds(
    common: &Common,
    mut round: impl FnMut(u32, &Background) -> Result<(), String>,
) -> Result<(), String> {
    for run in 0..common.runs.get() {
        for background in backgrounds(common.hog) {
            round(run, &background)?;
        }
    }
    Ok(())
}

/// Measures each contender once, and returns the results in the contenders' order. Every other run
/// goes backward, so that none of them always follows another.
pub(crate) fn in_turns<C, T>(
    run: u32,
    contenders: impl DoubleEndedIterator<Item = C>,
    measure: impl FnMut(C) -> Result<T, String>,
) -> Result<Vec<T>, String> {
    if run.is_multiple_of(2) {
        return contenders.map(measure).collect();
    }
    let mut results = contenders.rev().map(measure).collect::<Result<Vec<_>, _>>()?;
    results.reverse();
    Ok(results)
}

/// Adds adjacent rounds to the cases `PREFIX, NAME`. The first round also gets its `compared`
/// figures divided by those of each other round.
pub(crate) fn add_compared(
    report: &mut Report,
    prefix: &str,
    mut rounds: Vec<(&str, Vec<Figure>)>,
    compared: &[&str],
) {
    let Some(((_, ours), others)) = rounds.split_first_mut() else { return };
    for (other, theirs) in others {
        for name in compared {
            let value = |all: &[Figure]| all.iter().find(|it| it.name == *name).map(|it| it.value);
            let pair = value(ours).zip(value(theirs).filter(|it| 0.0 < *it));
            let ratio = pair.map(|(ours, theirs)| ours / theirs);
            ours.extend(ratio.map(|it| Figure::new(format!("{name} / {other}"), Unit::Ratio, it)));
        }
    }

    for (name, figures) in rounds {
        report.add(&format!("{prefix}, {name}"), figures);
    }
}

/// The part of the latency that the generator itself causes.
pub(crate) fn lateness(outcome: &LoadResult) -> impl Iterator<Item = Figure> {
    let wanted = ["sent late p50", "sent late p99", "sent late max"];
    let figures = outcome.lateness.figures("sent late ");
    figures.into_iter().filter(move |figure| wanted.contains(&figure.name.as_str()))
}

/// Errors, as figures; always included, so that a zero is visible.
pub(crate) fn errors(outcome: &LoadResult) -> [Figure; 3] {
    [
        Figure::count("refused", outcome.refused.values().sum()),
        Figure::count("unanswered", outcome.unanswered),
        Figure::count("connections lost", outcome.lost),
    ]
}

/// Notes in words why figures are invalid, or need an explanation.
pub(crate) fn judge(outcome: &LoadResult, report: &mut Report) {
    if let Some(reply) = &outcome.wrong_reply {
        report.doubt(format!("the server sent wrong responses, the first was: {reply}"));
    }
    if let Some(reason) = &outcome.lost_reason {
        report.doubt(format!("connections were lost: {reason}"));
    }
    if !outcome.refused.is_empty() {
        report.note(format!("the server {}", refusals(outcome)));
    }
    if 0 < outcome.unanswered {
        report.note(
            "requests unanswered at the end are in the latencies with the time they had waited",
        );
    }
}

pub(crate) fn cpu_per_request(name: &str, cpu: Duration, requests: u64) -> Figure {
    Figure::new(name, Unit::Micros, quotient(cpu.as_nanos(), u128::from(requests) * 1_000))
}

pub(crate) fn mebibytes(name: &str, bytes: u64) -> Figure {
    Figure::new(name, Unit::Mebibytes, quotient(u128::from(bytes), 1024 * 1024))
}

pub(crate) fn millis(name: &str, time: Duration) -> Figure {
    Figure::new(name, Unit::Millis, quotient(time.as_micros(), 1_000))
}

/// The quotient of two numbers; zero if the divisor is zero.
#[expect(clippy::cast_precision_loss, reason = "three digits are exact enough")]
pub(crate) fn quotient(number: u128, by: u128) -> f64 {
    if by == 0 { 0.0 } else { number as f64 / by as f64 }
}
