//! The `append` scenario: the latency of acknowledged appends, and their rate.

pub(crate) mod bulk;
pub(crate) mod cluster;

use std::num::NonZeroU32;
use std::ops::Range;
use std::time::Duration;
use std::{iter, thread};

use crate::address::Address;
use crate::filler::Stream;
use crate::hog::{Background, Hogs};
use crate::load;
use crate::load_result::LoadResult;
use crate::options::{Api, Append, Common, Peer, Producer};
use crate::pace::{Pace, Plan};
use crate::peer::PeerServer;
use crate::redis::Entries;
use crate::report::{Figure, Latencies, Report, Unit};
use crate::request::{Target, payload};
use crate::scenario::disk::{Probe, per_second, ratios, serve_open_loop};
use crate::scenario::{
    DRAIN, Under, cpu_per_request, describe, errors, judge, lateness, mebibytes, quotient, rounds,
    seconds, target,
};
use crate::server::Server;
use crate::workload::{Appends, Lists, create_for_users, create_sessions};

/// How long the device is measured before and after a round of a closed loop.
const PROBE: Duration = Duration::from_millis(500);
/// Users of the sessions that are there beside the measured ones.
const USERS: usize = 1000;
pub(crate) const SERVER_CPU: &str = "server cpu/append";

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Append, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("append");
    let shape = AppendShape::new(options)?;
    describe(&mut report, &options.place, common);
    shape.describe(options, &mut report);
    let mut probe = match options.against_disk {
        true => Some(Probe::new(&common.dir)?),
        false => None,
    };
    let peers = options.beside.iter().map(|peer| PeerServer::start(*peer, &common.dir));
    let peers = peers.collect::<Result<Vec<_>, _>>()?;
    let variants = variants(options);
    if let Some(nodes) = options.production {
        report.set("production_nodes", nodes);
    }
    if 0 < options.among {
        report.set("among_sessions", options.among);
    }
    if let Some(query) = &options.lists {
        report.set("lists", query.clone());
    }
    let mut servers: [Option<Under>; 2] = [None, None];
    rounds(common, |_, background| {
        let mut theirs = Vec::new();
        for peer in &peers {
            let round = peer_round(&shape, peer, background)?;
            report.add(&format!("{}, {}", background.name, peer.peer), round.figures.clone());
            theirs.push((peer.peer.to_string(), round));
        }
        let mut ours = Vec::new();
        for variants in variants.chunk_by(|a, b| (a.server, a.producer) == (b.server, b.producer)) {
            let server = variants[0].server;
            let mut under =
                servers[server].take().map_or_else(|| start(server, options, common), Ok)?;
            for variant in variants {
                ours.push(append_round(
                    &shape,
                    variant,
                    &mut under,
                    background,
                    &mut probe,
                    &mut report,
                )?);
            }
            // A server's background work would disturb the next turn. But many sessions take too
            // long to create again.
            match options.among {
                0 => under.stop()?,
                _ => servers[server] = Some(under),
            }
        }
        let of_first = variants.iter().filter(|variant| variant.server == 0).count();
        for (place, (variant, round)) in variants.iter().zip(&ours).enumerate() {
            let mut figures = round.figures.clone();
            figures.extend(theirs.iter().flat_map(|(name, other)| round.beside(other, name)));
            if let Some(other) = ours.get(of_first + place) {
                figures.extend(round.beside(other, "versus"));
            }
            report.add(&format!("{}{}", background.name, variant.name), figures);
        }
        Ok(())
    })?;
    servers.into_iter().flatten().try_for_each(Under::stop)?;
    // Their CPU time counts as this program's when they have ended.
    drop(peers);
    Ok(report.conclude())
}

/// A variant of appending, measured in turns with the others.
pub(crate) struct Variant {
    /// Its name in the report; empty if it is the only one.
    name: String,
    /// The index of the server.
    server: usize,
    api: Api,
    producer: Producer,
    /// The query of concurrent lists, if any.
    lists: Option<String>,
}

/// Each API at each server, without lists and, if requested, with concurrent ones.
fn variants(options: &Append) -> Vec<Variant> {
    let servers = match (&options.place.url, &options.versus) {
        (_, None) => vec![String::new()],
        (None, Some(_)) => vec![String::new(), ", versus".to_owned()],
        (Some(first), Some(second)) => vec![format!(", {first}"), format!(", {second}")],
    };
    let producers = match (&options.producer[..], &options.beside[..]) {
        ([], []) => &[Producer::With][..],
        ([], _) => &[Producer::Without, Producer::With],
        (chosen, _) => chosen,
    };

    let mut variants = Vec::new();
    for (server, server_name) in servers.iter().enumerate() {
        for api in options.to.iter().copied() {
            let api_name = if 1 < options.to.len() { format!(", {api}") } else { String::new() };
            // Only the events of sessions have a producer.
            let producers = if api == Api::Sessions { producers } else { &producers[..1] };
            for producer in producers.iter().copied() {
                let name = format!("{server_name}{api_name}{}", producer.suffix(producers));
                variants.push(Variant { name: name.clone(), server, api, producer, lists: None });
                if options.lists.is_some() {
                    let name = format!("{name}, beside lists");
                    variants.push(Variant {
                        name,
                        server,
                        api,
                        producer,
                        lists: options.lists.clone(),
                    });
                }
            }
        }
    }
    variants
}

impl Producer {
    /// The end of a case's name, among the cases of `all`.
    fn suffix(self, all: &[Producer]) -> &'static str {
        if self == Producer::With && 1 < all.len() { ", with a producer" } else { "" }
    }
}

/// The first variant, for scenarios that compare something else.
pub(crate) fn first_variant(options: &Append) -> Variant {
    variants(options).swap_remove(0)
}

/// The first server or that of `--versus`, with its additional sessions.
fn start(server: usize, options: &Append, common: &Common) -> Result<Under, String> {
    let (mut place, mut common) = (options.place.clone(), common.clone());
    match options.versus.clone().filter(|_| 0 < server) {
        Some(url) if place.url.is_some() => place.url = Some(url),
        Some(path) => common.server = Some(path.into()),
        None => {}
    }
    let mut under = match options.production {
        Some(nodes) => Under::in_production(nodes, &common)?,
        None => Under::new(&place, &common)?,
    };
    create_for_users(&under.target(), options.among, USERS)?;
    Ok(under)
}

/// The parameters of a round.
pub(crate) struct AppendShape {
    clients: usize,
    sessions: usize,
    threads: usize,
    plan_pace: Pace,
    warmup: Duration,
    measured: Duration,
    payload: String,
    batch: usize,
}

impl AppendShape {
    /// # Errors
    /// If the options contradict each other.
    pub(crate) fn new(options: &Append) -> Result<AppendShape, String> {
        let clients = options.clients.get() as usize;
        let sessions = options.sessions.map_or(clients, |sessions| sessions.get() as usize);
        let batch = options.batch as usize;
        if 1 < batch && options.to.iter().any(|api| !matches!(api, Api::Sessions | Api::Streams)) {
            return Err("only events and streams take batches: omit --batch or --to".into());
        }
        Ok(AppendShape {
            clients,
            sessions,
            threads: (options.threads.get() as usize).min(clients),
            plan_pace: options.rate.map_or(Pace::Closed, Pace::Open),
            warmup: seconds(options.warmup)?,
            measured: seconds(options.seconds)?,
            payload: payload(options.bytes)?,
            batch,
        })
    }

    /// Single appends in an open loop, with a session for each client.
    ///
    /// # Errors
    /// If the payload is too small.
    pub(crate) fn open(
        rate: NonZeroU32,
        clients: usize,
        threads: usize,
        bytes: usize,
        warmup: Duration,
        measured: Duration,
    ) -> Result<AppendShape, String> {
        let (plan_pace, payload) = (Pace::Open(rate), payload(bytes)?);
        Ok(AppendShape {
            clients,
            sessions: clients,
            threads,
            plan_pace,
            warmup,
            measured,
            payload,
            batch: 1,
        })
    }

    /// Applies the load to existing sessions. See [`load::run`] for `edge`.
    ///
    /// # Errors
    /// If the load cannot be completed.
    pub(crate) fn apply(
        &self,
        target: &Target,
        producer: Producer,
        edge: &mut dyn FnMut(),
    ) -> Result<LoadResult, String> {
        let ran = load::run(&self.plan(target.address), self.workloads(target, producer), edge);
        ran.map(|(outcome, _)| outcome).map_err(|failure| failure.to_string())
    }

    /// Like [`AppendShape::apply`], to new streams of another program.
    ///
    /// # Errors
    /// If the load cannot be completed.
    pub(crate) fn apply_to_peer(
        &self,
        peer: &PeerServer,
        edge: &mut dyn FnMut(),
    ) -> Result<LoadResult, String> {
        let target = Target { api: Api::Streams, ..target(peer.address.into(), None, 0) };
        match peer.peer {
            Peer::Redis | Peer::Valkey => {
                let entries = |own: Range<usize>| {
                    (own.len(), Entries::new(&target.prefix, own, &self.payload, self.batch))
                };
                let workloads = self.shares().map(entries).collect();
                let ran = load::run(&self.plan(target.address), workloads, edge);
                ran.map(|(outcome, _)| outcome).map_err(|failure| failure.to_string())
            }
            Peer::DurableStreams => {
                create_sessions(&target, self.sessions)?;
                self.apply(&target, Producer::Without, edge)
            }
        }
    }

    pub(crate) fn describe(&self, options: &Append, report: &mut Report) {
        report.set("clients", self.clients);
        report.set("sessions", self.sessions);
        match self.plan_pace {
            Pace::Closed => report.set("pace", "closed loop"),
            Pace::Open(rate) => report.set("rate", rate.get()),
        }
        report.set("seconds", options.seconds);
        report.set("warmup", options.warmup);
        report.set("payload_bytes", options.bytes);
        if 1 < self.batch {
            report.set("events_in_an_append", self.batch);
        }
        report.set("threads", self.threads);
    }

    /// The same load for an archive.
    pub(crate) fn stream(&self, rate: NonZeroU32) -> Stream {
        let payload = self.payload.clone();
        let events = f64::from(rate.get()) * self.batch as f64;
        Stream { sessions: self.sessions, events, payload }
    }

    fn plan(&self, address: Address) -> Plan {
        Plan {
            address,
            pace: self.plan_pace,
            warmup: self.warmup,
            measured: self.measured,
            drain: DRAIN,
        }
    }

    /// Takes the half of the device's latencies that precedes or follows a round.
    fn probe(&self, probe: &mut Probe, latencies: &mut Latencies) -> Result<(), String> {
        let Pace::Open(rate) = self.plan_pace else { return probe.measure(PROBE, latencies) };
        let mut write = || probe.write().map(drop);
        // A server that has just started still prepares its log on the same device.
        serve_open_loop(rate, self.warmup, &mut Latencies::default(), &mut write)?;
        // In the same total time, the device meets as many of its rare stalls as the server.
        serve_open_loop(rate, self.measured / 2, latencies, write)
    }

    /// The rate and the latencies of a round, for the server and its peers alike.
    fn figures(&self, outcome: &LoadResult) -> Vec<Figure> {
        let mut figures: Vec<Figure> = self.speed(outcome.done).collect();
        figures.extend(outcome.latencies.figures(""));
        if matches!(self.plan_pace, Pace::Open(_)) {
            figures.extend(lateness(outcome));
        }
        figures
    }

    /// The clients of each thread.
    fn shares(&self) -> impl Iterator<Item = Range<usize>> {
        let until = |thread: usize| self.clients * thread / self.threads;
        (0..self.threads).map(move |thread| until(thread)..until(thread + 1))
    }

    /// The rate of appends, and of events if that differs.
    fn speed(&self, done: u64) -> impl Iterator<Item = Figure> {
        let events =
            (1 < self.batch).then(|| per_second("events", done * self.batch as u64, self.measured));
        iter::once(per_second("appends", done, self.measured)).chain(events)
    }

    fn workloads(&self, target: &Target, producer: Producer) -> Vec<(usize, Appends)> {
        let appends = |own| {
            Appends::new(
                target,
                self.clients,
                own,
                self.sessions,
                &self.payload,
                self.batch,
                producer,
            )
        };
        self.shares().map(|own| (own.len(), appends(own))).collect()
    }
}

/// The results of one round.
pub(crate) struct Round {
    pub(crate) figures: Vec<Figure>,
    latencies: Latencies,
    done: u64,
}

impl Round {
    /// The ratio to another round of the same length.
    fn beside(&self, other: &Round, name: &str) -> Vec<Figure> {
        let appends = quotient(self.done.into(), other.done.into());
        let appends = Figure::new(format!("appends / {name} appends"), Unit::Ratio, appends);
        let cpu = |round: &Round| {
            round
                .figures
                .iter()
                .find(|it| it.name == SERVER_CPU && 0.0 < it.value)
                .map(|it| it.value)
        };
        let cpu = cpu(self).zip(cpu(other)).map(|(ours, theirs)| {
            Figure::new(format!("{SERVER_CPU} / {name}"), Unit::Ratio, ours / theirs)
        });
        iter::once(appends)
            .chain(cpu)
            .chain(ratios(&self.latencies, &other.latencies, name))
            .collect()
    }
}

/// Applies the same load to another program.
fn peer_round(
    shape: &AppendShape,
    peer: &PeerServer,
    background: &Background,
) -> Result<Round, String> {
    let _hogs = Hogs::start(background.hogs);
    let mut cpu = Vec::new();
    let outcome = shape.apply_to_peer(peer, &mut || cpu.push(peer.process.cpu()))?;
    let cpu = cpu.into_iter().collect::<Result<Vec<_>, _>>()?;
    let mut figures = shape.figures(&outcome);
    figures.push(cpu_per_request(SERVER_CPU, cpu[1].saturating_sub(cpu[0]), outcome.done));
    figures.extend(errors(&outcome));
    Ok(Round { figures, latencies: outcome.latencies, done: outcome.done })
}

/// Measures one round. With a probe, the device is measured before and after it.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn append_round(
    shape: &AppendShape,
    variant: &Variant,
    under: &mut Under,
    background: &Background,
    probe: &mut Option<Probe>,
    report: &mut Report,
) -> Result<Round, String> {
    let target = Target { api: variant.api, ..under.target() };
    create_sessions(&target, shape.sessions)?;
    let plan = shape.plan(target.address);
    let _hogs = Hogs::start(background.hogs);
    let mut device = Latencies::default();
    if let Some(probe) = probe {
        shape.probe(probe, &mut device)?;
    }
    let mut server_cpu = Vec::new();
    let servers = &under.servers;
    let nodes: Vec<_> = servers.iter().map(Server::client_address).collect();
    let spread = |(clients, appends): (_, Appends)| (clients, appends.spread_over(nodes.clone()));
    let workloads = shape.workloads(&target, variant.producer).into_iter().map(spread).collect();
    let (appended, listed) = thread::scope(|scope| {
        let lists = variant.lists.as_ref().map(|query| {
            let lists = vec![(1, Lists(target.list(query)))];
            let plan = Plan { pace: Pace::Closed, ..plan };
            scope.spawn(move || load::run(&plan, lists, &mut || {}))
        });
        let appended = load::run(&plan, workloads, &mut || {
            server_cpu.push(servers.iter().map(|it| it.process.cpu()).sum::<Result<Duration, _>>());
        });
        (appended, lists.map(|lists| lists.join().expect("a load thread returns its errors")))
    });
    let (outcome, workloads) = appended.map_err(|failure| failure.to_string())?;
    let listed = listed.transpose().map_err(|failure| failure.to_string())?;
    if let Some(probe) = probe {
        shape.probe(probe, &mut device)?;
    }
    report.set("request_bytes", workloads.first().map_or(0, |appends| appends.request_bytes()));
    judge(&outcome, report);
    let mut figures = shape.figures(&outcome);
    if let Some((listed, _)) = &listed {
        judge(listed, report);
        figures.push(per_second("lists", listed.done, shape.measured));
        figures.extend(listed.latencies.figures("list "));
    }
    figures.push(cpu_per_request("generator cpu/append", outcome.cpu, outcome.done));
    if !servers.is_empty() {
        let samples = server_cpu.into_iter().collect::<Result<Vec<_>, _>>()?;
        let taken = samples[1].saturating_sub(samples[0]);
        figures.push(cpu_per_request(SERVER_CPU, taken, outcome.done));
        let peaks = servers.iter().map(|it| it.process.memory_peak());
        figures.push(mebibytes("server memory peak", peaks.sum::<Result<_, _>>()?));
    }
    if probe.is_some() {
        figures.extend(device.figures("device "));
        figures.extend(ratios(&outcome.latencies, &device, "device"));
    }
    figures.extend(errors(&outcome));
    Ok(Round { figures, latencies: outcome.latencies, done: outcome.done })
}
