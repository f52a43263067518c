//! Measures the rounds of one part of the report, with the loads of the scenarios.

use std::env;
use std::num::{NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::config::{self, Variable};

use crate::address::Address;
use crate::live::allow_connections;
use crate::live::protocol::{Kind, Protocol};
use crate::live::timetable::Timetable;
use crate::load_result::LoadResult;
use crate::options::{Common, Producer, Survey};
use crate::peer::PeerServer;
use crate::process::Process;
use crate::report::{Figure, Latencies};
use crate::request::Target;
use crate::scenario::answers::{self, Outage, Setup};
use crate::scenario::append::{self, AppendShape};
use crate::scenario::contender::{await_balance, start_broker};
use crate::scenario::disk::{Probe, per_second};
use crate::scenario::{LIMITED, cpu_per_request, errors, is_limit, lateness, seconds, target};
use crate::scratch::Scratch;
use crate::server::{Binary, Server};
use crate::survey::plan::{PAYLOAD_BYTES, Part, TOKEN_RATE, Work};
use crate::survey::results::{ACHIEVED, ALL_BUSY, Sample};
use crate::survey::running::Running;
use crate::survey::subject::Subject;
use crate::workload::{create_sessions, refusals};

/// The only variables that a started node inherits. With an operator's other settings, it could
/// join a real cluster or write to a real archive.
const INHERITED: [Variable; 7] = [
    config::CORES,
    config::PIN,
    config::IO,
    config::LOG_SYNC,
    config::NUM_GROUPS,
    config::EVENT_STORE_MAX_SIZE,
    config::SESSION_STORE_MAX_SIZE,
];
const NATS_STREAMS: usize = 16;

/// Where Starcite runs.
#[derive(Debug)]
pub(super) enum Place {
    /// The report starts this binary.
    Here(PathBuf),
    Running(Running),
}

pub(super) struct Rig<'a> {
    common: &'a Common,
    place: &'a Place,
    part: &'a Part,
    clients: NonZeroU32,
    warmup: Duration,
    measured: Duration,
    /// A cluster serves all loads, because it takes seconds to balance its leaders.
    cluster: Option<Nodes>,
}

struct Nodes {
    servers: Vec<Server>,
    /// The index of the node that leads the most groups.
    leader: usize,
    _scratch: Scratch,
}

impl<'a> Rig<'a> {
    pub(super) fn new(
        options: &Survey,
        common: &'a Common,
        place: &'a Place,
        part: &'a Part,
    ) -> Result<Rig<'a>, String> {
        let (warmup, measured) = (seconds(options.warmup)?, seconds(options.seconds)?);
        // The node fails after the first third.
        let measured = if matches!(part.work, Work::Failover(_)) { 3 * measured } else { measured };
        Ok(Rig { common, place, part, clients: options.clients, warmup, measured, cluster: None })
    }

    pub(super) fn measure(&mut self, subject: Subject, load: NonZeroU32) -> Result<Sample, String> {
        match self.part.work {
            Work::Device => {
                let mut latencies = Latencies::default();
                Probe::new(&self.common.dir)?.measure(self.measured, &mut latencies)?;
                Ok(Sample::new(latencies, self.measured))
            }
            Work::Appends => self.appends(subject, load),
            Work::Answers | Work::Failover(_) => self.answers(subject, load),
        }
    }

    fn appends(&mut self, subject: Subject, rate: NonZeroU32) -> Result<Sample, String> {
        // At a low rate, more connections would stay unused.
        let clients = self.clients.get().min(rate.get().div_ceil(4));
        allow_connections(clients)?;
        let (clients, measured) = (clients as usize, self.measured);
        let threads = append_threads().min(clients);
        let shape =
            AppendShape::open(rate, clients, threads, PAYLOAD_BYTES, self.warmup, measured)?;
        // In a cluster, a client needs a producer to retry after a failover.
        let producer = match (subject, self.part.nodes) {
            (Subject::Starcite, 1) => Producer::Without,
            _ => Producer::With,
        };
        let mut cpu = Vec::new();
        let outcome = match subject.for_appends() {
            Some(peer) => {
                let peer = PeerServer::start(peer, &self.common.dir)?;
                shape.apply_to_peer(&peer, &mut || cpu.push(peer.process.cpu()))?
            }
            None => self.with_sessions(clients, |target, nodes| {
                let of_all = |nodes: &Nodes| nodes.servers.iter().map(|it| it.process.cpu()).sum();
                shape.apply(target, producer, &mut || cpu.extend(nodes.map(of_all)))
            })?,
        };
        let mut sample = append_sample(&outcome, threads, measured);
        if let [before, after] = cpu.into_iter().collect::<Result<Vec<_>, _>>()?[..] {
            sample.figures.push(cpu_per_request(append::SERVER_CPU, after - before, outcome.done));
        }
        Ok(sample)
    }

    fn answers(&mut self, subject: Subject, load: NonZeroU32) -> Result<Sample, String> {
        allow_connections(load.get())?;
        let timetable = Timetable::new(load, TOKEN_RATE, self.warmup, self.measured);
        let (count, part) = (timetable.answers(), self.part);
        if let Some(broker) = subject.for_answers() {
            let scratch = Scratch::new(&self.common.dir)?;
            let (nodes, protocol) =
                start_broker(broker, scratch.path(), part.nodes, NATS_STREAMS, count)?;
            let (addresses, processes) =
                nodes.iter().map(|it| (Address::from(it.0), &it.1)).unzip();
            return answer_sample(addresses, processes, &protocol, None, timetable);
        }
        self.with_sessions(count, |target, nodes| {
            // A writer that resumes sends its tokens again, which could exceed the maximum rate
            // of a running cluster.
            let kind = Kind::Pipe { has_producer: 1 < part.nodes };
            let protocol = Protocol::of_sessions(kind, target, count);
            let Some(Nodes { servers, leader, .. }) = nodes else {
                return answer_sample(vec![target.address], Vec::new(), &protocol, None, timetable);
            };
            let (addresses, processes) =
                servers.iter().map(|it| (Address::from(it.address()), &it.process)).unzip();
            let outage = match part.work {
                Work::Failover(outage) => Some((outage, *leader)),
                Work::Device | Work::Appends | Work::Answers => None,
            };
            answer_sample(addresses, processes, &protocol, outage, timetable)
        })
    }

    /// Calls `work` with new sessions of Starcite, and with its nodes if they were started here.
    fn with_sessions<T>(
        &mut self,
        count: usize,
        work: impl FnOnce(&Target, Option<&Nodes>) -> Result<T, String>,
    ) -> Result<T, String> {
        let program = match self.place {
            Place::Running(running) => return running.with_sessions(count, |it| work(it, None)),
            Place::Here(program) => program,
        };
        let command = || binary(program, self.part.nodes).command();
        let nodes = match self.cluster.take() {
            Some(nodes) => nodes,
            None => {
                let scratch = Scratch::new(&self.common.dir)?;
                let servers = Server::start_nodes(command, scratch.path(), self.part.nodes)?;
                Nodes { leader: await_balance(&servers, self.common)?, servers, _scratch: scratch }
            }
        };
        let target = target(nodes.servers[0].address().into(), None, 0);
        create_sessions(&target, count)?;
        let outcome = work(&target, Some(&nodes));
        self.cluster = (1 < self.part.nodes).then_some(nodes);
        outcome
    }
}

pub(super) fn binary(program: &Path, nodes: usize) -> Binary {
    Binary { path: program.to_owned(), settings: Some(environment(nodes)) }
}

/// The settings of each of so many nodes. They divide the CPUs that the generator leaves them.
pub(super) fn environment(nodes: usize) -> Vec<(&'static str, String)> {
    let cores = ((cpus() - append_threads()) / nodes).max(1);
    let setting = |variable: &Variable| {
        let default = (*variable == config::CORES).then(|| cores.to_string());
        Some((variable.name, env::var(variable.name).ok().or(default)?))
    };
    INHERITED.iter().filter_map(setting).collect()
}

pub(super) fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, NonZeroUsize::get)
}

pub(super) fn append_threads() -> usize {
    (cpus() / 4).clamp(1, 8)
}

fn append_sample(outcome: &LoadResult, threads: usize, measured: Duration) -> Sample {
    let mut sample = Sample::new(outcome.latencies.clone(), measured);
    let share = outcome.cpu.div_duration_f64(measured) / threads as f64;
    let p99 = outcome.latencies.percentile("p99");
    let is_limited = is_limit(share, outcome.lags.percentile("p99"), p99);
    let is_busy = !is_limited && is_limit(0.0, outcome.lateness.percentile("p99"), p99);
    sample.figures.extend([
        per_second(ACHIEVED, outcome.done, measured),
        cpu_per_request("generator cpu/append", outcome.cpu, outcome.done),
        Figure::count(LIMITED, is_limited.into()),
        Figure::count(ALL_BUSY, is_busy.into()),
    ]);
    sample.figures.extend(lateness(outcome).chain(errors(outcome)));
    let is_short = !outcome.refused.is_empty() || 0 < outcome.unanswered;
    sample.shortfall =
        is_short.then(|| format!("{} unanswered, {}", outcome.unanswered, refusals(outcome)));
    let wrong = outcome.wrong_reply.as_ref().map(|reply| format!("a wrong response: {reply}"));
    sample.fault = wrong.or_else(|| outcome.lost_reason.clone());
    sample
}

fn answer_sample(
    addresses: Vec<Address>,
    processes: Vec<&Process>,
    protocol: &Protocol,
    outage: Option<(Outage, usize)>,
    timetable: Timetable,
) -> Result<Sample, String> {
    let setup = Setup { addresses, processes, protocol, credentials: None, writer: None, outage };
    let (tally, figures) = answers::measure(setup, timetable)?;
    let missing =
        (0 < tally.undelivered).then(|| format!("{} tokens did not arrive", tally.undelivered));
    // A peer gets only seconds for its backlog. Starcite gets a minute, and then has lost tokens.
    let (shortfall, fault) = match protocol.kind {
        Kind::Redis | Kind::Nats => (missing, tally.fault),
        _ => (None, tally.fault.or(missing)),
    };
    let length = timetable.end - timetable.warmup;
    Ok(Sample { latencies: tally.delays, length, figures, shortfall, fault })
}
