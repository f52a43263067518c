//! The `product` scenario: everything that a chat product does, at once and in an open loop.
//!
//! The [`traffic`] follows a [`schedule`], and goes to the [`store`] of each [`side`]. That is
//! [`starcite`], or its [`peer`] with or without an [`application`] server. The [`ledger`] checks
//! what the traffic reads, the [`timeline`] keeps its latencies, and the [`chart`] shows them.

mod application;
pub(crate) mod chart;
mod https;
pub(crate) mod ledger;
pub(crate) mod peer;
mod pool;
pub(super) mod postgres;
pub(crate) mod schedule;
pub(crate) mod side;
pub(crate) mod slow_tokens;
mod starcite;
pub(crate) mod store;
pub(crate) mod timeline;
mod timer;
pub(crate) mod traffic;
pub(crate) mod web;

use std::ffi::OsStr;
use std::fs;
use std::time::Instant;

use self::side::{Side, Software};
use self::slow_tokens::SlowTokens;
use self::timeline::{Operation, Timeline};
use crate::hog::{Hogs, backgrounds};
use crate::options::{Common, Product};
use crate::report::{Figure, Report, plot};
use crate::scenario::{add_compared, binaries, in_turns, rounds};
use crate::server::Binary;

/// The figure for the average number of CPUs that all servers of a side have used.
pub(crate) const SERVER_CPUS: &str = "server cpus";

/// The filled servers of a side. They serve all its rounds, because a fill takes long.
pub(crate) trait Running {
    /// Waits for background work that would disturb the next round of any side.
    fn settle(&self) -> store::Result<()> {
        Ok(())
    }

    fn measure(&mut self) -> store::Result<Outcome>;
    fn stop(self: Box<Self>) -> store::Result<()>;
}

/// What one round of one side has measured.
#[derive(Debug)]
pub(crate) struct Outcome {
    pub(crate) timeline: Timeline,
    pub(crate) slow_tokens: SlowTokens,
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
    let ours = |(name, path)| (name, Software::Starcite(Binary { path, settings: None }));
    let binaries = binaries(common, options.versus.as_deref())?;
    let mut contenders: Vec<_> = binaries.into_iter().map(ours).collect();
    if options.peer {
        contenders.push((peer::NAME.to_owned(), Software::Peer(peer::Programs::find(path)?)));
    }

    let mut report = Report::new("product");
    report.set("load", traffic::describe(options));
    let sides = Side::all(&contenders, &options.setup, |note| report.note(note));
    let mut pooled: Vec<(String, Timeline)> = Vec::new();
    let mut slow_tokens = String::new();
    // A bad path must not waste a measurement.
    write_slow_tokens(options, &slow_tokens)?;
    write_plot(options, &pooled)?;
    write_chart(options, &sides, &report, 0)?;

    let began = Instant::now();
    let mut running = Vec::new();
    for side in &sides {
        report.note(format!("{}: {}", side.name, side.describe(options)));
        show_progress(began, "Filling", side);
        running.push((side, side.start(options, common).map_err(|it| side.explain(&it))?));
    }
    for (side, servers) in &running {
        servers.settle().map_err(|it| side.explain(&it))?;
    }

    rounds(common, |run, background| {
        let _hogs = Hogs::start(background.hogs);
        for pair in running.chunk_by_mut(|a, b| a.0.setup == b.0.setup) {
            let outcomes = in_turns(run, pair.iter_mut(), |(side, servers)| {
                show_progress(began, &format!("Round {} of", run + 1), side);
                let outcome = servers.measure().and_then(|it| servers.settle().map(|()| it));
                outcome.map_err(|it| side.explain(&it))
            })?;

            let mut measured = Vec::new();
            for ((side, _), outcome) in pair.iter().zip(outcomes) {
                let case = format!("{}, {}", background.name, side.name);
                outcome.fault.iter().for_each(|fault| report.doubt(format!("{case}: {fault}")));
                measured.push((side.name.as_str(), outcome.figures()));
                slow_tokens += &outcome.slow_tokens.into_lines(&side.name);
                let label = if common.hog.is_some() { case } else { side.name.clone() };
                match pooled.iter_mut().find(|it| it.0 == label) {
                    Some((_, timeline)) => timeline.merge(outcome.timeline),
                    None => pooled.push((label, outcome.timeline)),
                }
            }
            add_compared(&mut report, &background.name, measured, &[SERVER_CPUS]);
        }
        write_plot(options, &pooled)?;
        write_slow_tokens(options, &slow_tokens)?;
        write_chart(options, &sides, &report, run + 1)
    })?;

    for (side, servers) in running {
        servers.stop().unwrap_or_else(|it| report.doubt(side.explain(&it)));
    }
    Ok(report.conclude())
}

#[expect(clippy::print_stderr, reason = "the scenario takes minutes")]
fn show_progress(began: Instant, step: &str, side: &Side) {
    let seconds = began.elapsed().as_secs();
    eprintln!("{}:{:02}  {step} {}", seconds / 60, seconds % 60, side.name);
}

fn write_plot(options: &Product, sides: &[(String, Timeline)]) -> Result<(), String> {
    let Some(file) = &options.plot else { return Ok(()) };
    let sides: Vec<_> = sides.iter().map(|(name, timeline)| (name.as_str(), timeline)).collect();
    fs::write(file, plot::grid(&timeline::plots(&sides)))
        .map_err(|error| format!("--plot {}: {error}", file.display()))
}

fn write_slow_tokens(options: &Product, lines: &str) -> Result<(), String> {
    let Some(file) = &options.slow_tokens else { return Ok(()) };
    fs::write(file, lines).map_err(|error| format!("--slow-tokens {}: {error}", file.display()))
}

fn write_chart(
    options: &Product,
    sides: &[Side],
    report: &Report,
    runs: u32,
) -> Result<(), String> {
    let Some(file) = &options.chart else { return Ok(()) };
    let quiet = backgrounds(None).remove(0).name;
    let rounds = if runs == 1 { "One round".into() } else { format!("Medians of {runs} rounds") };
    let caption = format!("{rounds}: {}.", traffic::describe(options));
    let svg = chart::draw(&Vec::from_iter(sides), &caption, |side, figure| {
        report.median(&format!("{quiet}, {}", side.name), figure)
    });
    fs::write(file, svg).map_err(|error| format!("--chart {}: {error}", file.display()))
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
