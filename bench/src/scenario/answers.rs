//! The `answers` scenario: many live answers, each written token by token and followed by one
//! reader. It measures the delay from the time that a token is due until its reader has it.

use std::fs;
use std::num::NonZeroU32;
use std::time::{Duration, Instant};

use crate::address::Address;
use crate::client::patience::SILENCE_MAX;
use crate::hog::{Hogs, backgrounds};
use crate::live::http2::Http2Generator;
use crate::live::library::LibraryWriter;
use crate::live::protocol::{Kind, Protocol};
use crate::live::tally::Tally;
use crate::live::timetable::Timetable;
use crate::live::{self, Generator, Load};
use crate::load_result::cpu_of_thread;
use crate::options::{Answers, Common};
use crate::process::Process;
use crate::report::plot::{self, Point, Series};
use crate::report::{Figure, Report, Unit};
use crate::scenario::contender::Contender;
use crate::scenario::{
    CPU_SHARE_MAX, DRAIN, LIMITED, P99_MICROS_MAX, cpu_per_request, is_limit, mebibytes, quotient,
    rounds, seconds,
};
use crate::server::credentials::Credentials;

pub(crate) const SERVER_CPU: &str = "server cpu/token";
pub(crate) const LONGEST_GAP: &str = "longest gap";
const CLIENT_LIMITED: &str = "client was the limit";

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Answers, common: &Common) -> Result<Report, String> {
    let silence = options.silence_leader.then_some(Outage::Silence);
    let outage = options.kill_leader.then_some(Outage::Kill).or(silence);
    if outage.is_some() && options.nodes < 3 {
        let flag = if options.kill_leader { "--kill-leader" } else { "--silence-leader" };
        return Err(format!("{flag} needs a cluster that survives it: add --nodes 3"));
    }
    let (warmup, measured) = (seconds(options.warmup)?, seconds(options.seconds)?);
    let mut loads = options.answers.clone();
    loads.sort_unstable();
    loads.dedup();
    live::allow_connections(loads.last().map_or(0, |load| load.get()))?;
    let contenders = Contender::all(options, common)?;
    let mut report = Report::new("answers");
    report.set("dir", common.dir.display().to_string());
    report.set("nodes", options.nodes);
    report.set("kill_leader", options.kill_leader);
    report.set("silence_leader", options.silence_leader);
    report.set("tokens_a_second_each", options.rate.get());
    report.set("seconds", options.seconds);
    report.set("warmup", options.warmup);
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        let mut remaining: Vec<&Contender> = contenders.iter().collect();
        for load in &loads {
            let timetable = Timetable::new(*load, options.rate, warmup, measured);
            let mut turn = Vec::new();
            for contender in std::mem::take(&mut remaining) {
                let case = case(&background.name, *load, contender);
                let (tally, figures) = contender
                    .start(options, common, timetable.answers())
                    .and_then(|nodes| {
                        let setup = Setup {
                            addresses: nodes.addresses.iter().map(|it| (*it).into()).collect(),
                            processes: nodes.processes.iter().collect(),
                            protocol: &nodes.protocol,
                            credentials: contender.credentials.as_ref(),
                            writer: contender.start_writer(options, &nodes, timetable)?,
                            outage: outage.map(|outage| (outage, nodes.leader)),
                        };
                        let results = measure(setup, timetable)?;
                        contender.stop(nodes).map(|()| results)
                    })
                    .map_err(|error| format!("{case}: {error}"))?;
                judge(&tally, &case, contender, &mut report);
                remaining.extend((tally.undelivered == 0).then_some(contender));
                turn.push((case, contender, figures));
            }
            compare(&mut turn);
            turn.into_iter().for_each(|(case, _, figures)| report.add(&case, figures));
        }
        Ok(())
    })?;
    for background in backgrounds(common.hog) {
        for contender in &contenders {
            summarize(&background.name, &loads, contender, &mut report);
        }
    }
    if let Some(path) = &options.plot {
        let background = &backgrounds(None)[0].name;
        let series = contenders.iter().enumerate().map(|(color, it)| Series {
            name: it.name.clone(),
            color,
            points: points(background, &loads, it, &report),
        });
        let svg = plot::against_load(plot::ANSWERS, &series.collect::<Vec<_>>(), plot::NARROW);
        if let Err(error) = fs::write(path, svg) {
            report.doubt(format!("the plot is missing: {}: {error}", path.display()));
        }
    }
    Ok(report.conclude())
}

fn case(background: &str, load: NonZeroU32, contender: &Contender) -> String {
    format!("{background}, {load} answers, {}", contender.name)
}

/// How a node fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Outage {
    /// Its connections close.
    Kill,
    /// Its connections stay open.
    Silence,
}

/// The nodes and the clients of one round.
pub(crate) struct Setup<'a> {
    pub(crate) addresses: Vec<Address>,
    /// Empty for nodes that this program has not started.
    pub(crate) processes: Vec<&'a Process>,
    pub(crate) protocol: &'a Protocol,
    /// With these, the clients use HTTP/2.
    pub(crate) credentials: Option<&'a Credentials>,
    pub(crate) writer: Option<LibraryWriter>,
    /// With an index of `processes`.
    pub(crate) outage: Option<(Outage, usize)>,
}

/// Applies one load to one server.
///
/// # Errors
/// If the answers cannot begin, or a process ends by itself.
pub(crate) fn measure(
    setup: Setup<'_>,
    timetable: Timetable,
) -> Result<(Tally, Vec<Figure>), String> {
    let Setup { addresses, processes, protocol, credentials, mut writer, outage } = setup;
    let server_cpu = || processes.iter().map(|it| it.cpu()).sum::<Result<Duration, _>>();
    let mut generator: Box<dyn Load> = if let Some(credentials) = credentials {
        Box::new(Http2Generator::open(protocol, addresses[0].socket, credentials, timetable)?)
    } else {
        let mut generator = Generator::open(protocol, &addresses, timetable)?;
        if let Some((Outage::Silence, _)) = outage {
            generator.watch_nodes();
        }
        writer.iter_mut().try_for_each(|writer| writer.begin(generator.start))?;
        Box::new(generator)
    };
    let client_cpu = || writer.iter().map(|it| it.process.cpu()).sum::<Result<Duration, _>>();
    generator.run_until(timetable.warmup)?;
    let (began, arrived_before) = (Instant::now(), generator.tally().arrived);
    let (server_before, own_before) = (server_cpu()?, cpu_of_thread());
    let client_before = client_cpu()?;
    let mut survivors = processes.clone();
    let mut memory = 0;
    if let Some((outage, node)) = outage {
        generator.run_until(timetable.warmup + (timetable.end - timetable.warmup) / 3)?;
        let leader = survivors.remove(node);
        memory += leader.memory_peak()?;
        match outage {
            Outage::Kill => leader.crash(),
            Outage::Silence => leader.pause()?,
        }
    }
    generator.run_until(timetable.end)?;
    let share = quotient((cpu_of_thread() - own_before).as_nanos(), began.elapsed().as_nanos());
    let client_share =
        quotient((client_cpu()? - client_before).as_nanos(), began.elapsed().as_nanos());
    let private = survivors.iter().map(|it| it.memory_private()).sum::<Result<u64, _>>()?;
    // This fails if the writer has ended, whose tokens are not worth waiting for.
    writer.iter().try_for_each(|it| it.process.memory().map(drop))?;
    let is_starcite = !matches!(protocol.kind, Kind::Redis | Kind::Nats);
    if is_starcite && generator.tally().fault.is_none() {
        live::await_tokens(generator.as_mut(), timetable.end, SILENCE_MAX)?;
    } else {
        generator.run_until(timetable.end + DRAIN)?;
    }
    let (server, own) = (server_cpu()? - server_before, cpu_of_thread() - own_before);
    let client = client_cpu()? - client_before;
    memory += survivors.into_iter().map(Process::memory_peak).sum::<Result<u64, _>>()?;
    let tally = generator.finish();
    let arrived = tally.arrived - arrived_before;
    let (lag, delay) = (tally.lags.percentile("p99"), tally.delays.percentile("p99"));
    let mut figures = vec![Figure::count("tokens", tally.delays.count())];
    figures.extend(tally.delays.figures(""));
    figures.extend([
        Figure::new(LONGEST_GAP, Unit::Micros, quotient(tally.gap_max.as_nanos(), 1_000)),
        cpu_per_request(SERVER_CPU, server, arrived),
    ]);
    if let Some(writer) = &writer {
        let lag = writer.lag();
        let is_limit = is_limit(client_share, lag, delay);
        figures.extend([
            cpu_per_request("client cpu/token", client, arrived),
            Figure::new("client share of a cpu", Unit::Ratio, client_share),
            mebibytes("client memory peak", writer.process.memory_peak()?),
            Figure::count(CLIENT_LIMITED, u64::from(is_limit)),
        ]);
        figures.extend(lag.map(|lag| Figure::new("client lag p99", Unit::Micros, lag)));
    }
    figures.extend([
        mebibytes("server memory peak", memory),
        mebibytes("server private memory", private),
        cpu_per_request("generator cpu/token", own, arrived),
        Figure::new("generator share of a cpu", Unit::Ratio, share),
    ]);
    figures.extend(lag.map(|lag| Figure::new("generator lag p99", Unit::Micros, lag)));
    figures.extend([
        Figure::count(LIMITED, u64::from(is_limit(share, lag, delay))),
        Figure::count("reconnections", tally.reconnections),
        Figure::count("undelivered", tally.undelivered),
    ]);
    if processes.is_empty() {
        figures.retain(|figure| !figure.name.starts_with("server "));
    }
    Ok((tally, figures))
}

/// Notes what went wrong. A failure of Starcite makes the whole report invalid.
fn judge(tally: &Tally, case: &str, contender: &Contender, report: &mut Report) {
    let undelivered = (0 < tally.undelivered).then_some(
        "tokens did not arrive; the delays include the time that they had waited, and higher \
         loads were skipped",
    );
    for problem in tally.fault.as_deref().into_iter().chain(undelivered) {
        match contender.is_starcite() {
            true => report.doubt(format!("{case}: {problem}")),
            false => report.note(format!("{case}: {problem}")),
        }
    }
    if let Some(cause) = &tally.disconnection {
        report.note(format!("{case}: clients reconnected, first because {cause}"));
    }
}

/// Adds the first contender's figures, as ratios to those of each other contender in the turn.
fn compare(turn: &mut [(String, &Contender, Vec<Figure>)]) {
    let Some(((_, _, ours), others)) = turn.split_first_mut() else { return };
    for (_, other, theirs) in others {
        for name in ["p50", "p99", SERVER_CPU] {
            let value = |all: &[Figure]| all.iter().find(|it| it.name == name).map(|it| it.value);
            if let (Some(our), Some(their)) = (value(ours), value(theirs).filter(|it| 0.0 < *it)) {
                ours.push(Figure::new(
                    format!("{name} / {}", other.name),
                    Unit::Ratio,
                    our / their,
                ));
            }
        }
    }
}

/// Adds the highest load that the contender copes with, and names the loads that the generator
/// or a client library did not cope with. Both go by medians.
fn summarize(background: &str, loads: &[NonZeroU32], contender: &Contender, report: &mut Report) {
    let median = |load: &NonZeroU32, name| report.median(&case(background, *load, contender), name);
    let copes = |load: &&NonZeroU32| median(load, "p99").is_some_and(|p99| p99 <= P99_MICROS_MAX);
    let most = loads.iter().rfind(copes).map_or(0, |load| load.get());
    let limits = [("generator", LIMITED), ("client", CLIENT_LIMITED)].map(|(part, figure)| {
        let limited = loads.iter().filter(|load| median(load, figure) == Some(1.0));
        (part, limited.map(NonZeroU32::to_string).collect::<Vec<_>>())
    });
    let name = format!("{background}, {}", contender.name);
    report.add(&name, vec![Figure::count("most answers, p99 <= 100 ms", most.into())]);
    for (part, limited) in limits.iter().filter(|(_, limited)| !limited.is_empty()) {
        report.note(format!(
            "{name}: the {part} was the limit at {} answers: it used {CPU_SHARE_MAX} of a CPU, \
             or its lag was half of the p99",
            limited.join(", ")
        ));
    }
}

fn points(
    background: &str,
    loads: &[NonZeroU32],
    contender: &Contender,
    report: &Report,
) -> Vec<Point> {
    let point = |load: &NonZeroU32| {
        let median = |name| report.median(&case(background, *load, contender), name);
        let is_limited = median(LIMITED) == Some(1.0);
        Some(Point {
            load: load.get(),
            p50_micros: median("p50")?,
            p99_micros: median("p99")?,
            is_limited,
        })
    };
    loads.iter().filter_map(point).collect()
}
