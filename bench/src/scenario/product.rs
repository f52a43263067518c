//! The `product` scenario: everything that a chat product does, at once and in an open loop.
//!
//! The [`traffic`] goes to a [`store`], which is [`starcite`] or its [`peer`]. The [`ledger`]
//! checks what the traffic reads, and the [`timeline`] keeps its latencies.

mod https;
pub(crate) mod ledger;
pub(crate) mod peer;
mod pool;
mod postgres;
mod starcite;
pub(crate) mod store;
pub(crate) mod timeline;
mod timer;
pub(crate) mod traffic;

use std::ffi::OsStr;
use std::fs;
use std::path::PathBuf;
use std::process::Command;

use self::timeline::{Operation, Timeline};
use crate::hog::Hogs;
use crate::live::allow_connections;
use crate::options::{Common, Product};
use crate::report::{Figure, Report, Unit, plot};
use crate::scenario::{binaries, rounds};

/// The figure for the average number of CPUs that all servers of a side have used.
pub(crate) const SERVER_CPUS: &str = "server cpus";

#[derive(Debug)]
pub(crate) enum Side {
    /// A binary. With settings, its nodes inherit no other variable from this process.
    Starcite(PathBuf, Option<Vec<(&'static str, String)>>),
    Peer(peer::Programs),
}

/// What one round of one side has measured.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) timeline: Timeline,
    /// CPU time and background work.
    pub(crate) costs: Vec<Figure>,
    /// Why the figures are invalid.
    pub(crate) fault: Option<String>,
}

/// Runs the scenario. Looks for the peer in the directories of `path`.
///
/// # Errors
/// If a side cannot be started or filled, or the plot cannot be written.
pub(crate) fn run(options: &Product, common: &Common, path: &OsStr) -> Result<Report, String> {
    let binaries = binaries(common, options.versus.as_deref())?.into_iter();
    let mut sides: Vec<_> = binaries.map(|(name, it)| (name, Side::Starcite(it, None))).collect();
    if options.peer {
        sides.push((peer::NAME.to_owned(), Side::Peer(peer::Programs::find(path)?)));
    }
    let mut report = Report::new("product");
    report.set("load", traffic::describe(options));
    let mut pooled: Vec<(String, Timeline)> = Vec::new();
    // A bad path must not waste a measurement.
    write_plot(options, &pooled)?;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        let mut measured = Vec::new();
        for (name, side) in &sides {
            let case = format!("{}, {name}", background.name);
            let outcome = side.measure(options, common).map_err(|why| format!("{name}: {why}"))?;
            report.note(format!("{name}: {}", side.describe(options)));
            outcome.fault.iter().for_each(|fault| report.doubt(format!("{case}: {fault}")));
            measured.push((case.clone(), outcome.figures(), outcome.server_cpus()));
            let label = if common.hog.is_some() { case } else { name.clone() };
            match pooled.iter_mut().find(|it| it.0 == label) {
                Some((_, timeline)) => timeline.merge(outcome.timeline),
                None => pooled.push((label, outcome.timeline)),
            }
        }
        let ratios = sides.iter().zip(&measured).skip(1).filter(|(_, other)| 0.0 < other.2);
        let ratios = Vec::from_iter(ratios.map(|((name, _), other)| {
            Figure::new(format!("{SERVER_CPUS} / {name}"), Unit::Ratio, measured[0].2 / other.2)
        }));
        measured[0].1.extend(ratios);
        measured.into_iter().for_each(|(case, figures, _)| report.add(&case, figures));
        write_plot(options, &pooled)
    })?;
    Ok(report.conclude())
}

fn write_plot(options: &Product, sides: &[(String, Timeline)]) -> Result<(), String> {
    let Some(file) = &options.plot else { return Ok(()) };
    let sides: Vec<_> = sides.iter().map(|(name, timeline)| (name.as_str(), timeline)).collect();
    fs::write(file, plot::grid(&timeline::plots(&sides)))
        .map_err(|error| format!("--plot {}: {error}", file.display()))
}

impl Side {
    /// Starts its servers, fills them with chats, and applies the traffic.
    ///
    /// # Errors
    /// If they cannot be started or filled.
    pub(crate) fn measure(&self, options: &Product, common: &Common) -> Result<Outcome, String> {
        // An answer also has a timer, and visits need connections too.
        allow_connections(options.answers.get().saturating_mul(2))?;
        let outcome = match self {
            Side::Peer(programs) => peer::measure(programs, options, common),
            Side::Starcite(program, settings) => {
                let command = || {
                    let mut command = Command::new(program);
                    if let Some(settings) = settings {
                        command.env_clear().envs(settings.clone());
                    }
                    command
                };
                starcite::measure(command, options, common)
            }
        };
        outcome.map_err(|failure| store::explain(&failure))
    }

    /// What its figures include.
    pub(crate) fn describe(&self, Product { nodes, memory, .. }: &Product) -> String {
        match self {
            Side::Starcite(..) => format!(
                "{nodes} node{} with TLS, a JWT for each user, {memory} of memory for events, and \
                 a packed archive in a directory. Every token is synced, kept and archived.",
                if *nodes == 1 { "" } else { "s" }
            ),
            Side::Peer(programs) => format!(
                "{} has a row for each finished message, and {} keeps live tokens for a minute. \
                 Both sync every write. They have no TLS, access control for users, replica or \
                 archive, and the API server that browsers would need is not measured.",
                programs.versions[0], programs.versions[1]
            ),
        }
    }
}

impl Outcome {
    pub(crate) fn figures(&self) -> Vec<Figure> {
        let mut figures = Vec::new();
        for (operation, name) in Operation::ALL {
            let latencies = self.timeline.total(operation);
            figures.push(Figure::count(format!("{name} samples"), latencies.count()));
            figures.extend(latencies.figures(&format!("{name} ")));
        }
        figures.retain(|it| !it.name.ends_with("p90") && !it.name.ends_with("p99.99"));
        [figures, self.costs.clone()].concat()
    }

    pub(crate) fn server_cpus(&self) -> f64 {
        self.costs.iter().find(|it| it.name == SERVER_CPUS).expect("every round has it").value
    }
}
