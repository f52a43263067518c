//! The `cluster-appends` scenario: appends on three nodes, in a closed loop.
//!
//! Starcite's clients have a session each, and are spread over the nodes, which forward to the
//! leaders. Those of NATS have a subject each in one stream, and connect to its leader.

use std::io::Write;
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use memchr::memmem;
use model::config;

use crate::address::Address;
use crate::client::{Malformed, Reply};
use crate::hog::Hogs;
use crate::live::{allow_connections, nats};
use crate::load::{self, Verdict, Workload};
use crate::options::{ClusterAppends, Common, Producer};
use crate::pace::{Pace, Plan};
use crate::process::Process;
use crate::report::{Figure, Report};
use crate::request::prose::Prose;
use crate::request::{payload, seq_of};
use crate::scenario::append::SERVER_CPU;
use crate::scenario::contender::await_balance;
use crate::scenario::disk::per_second;
use crate::scenario::{
    DRAIN, add_compared, binaries, cpu_per_request, errors, in_turns, judge, rounds, seconds,
    target,
};
use crate::scratch::Scratch;
use crate::server::{Binary, Server};
use crate::workload::{Appends, create_sessions};

const NODES: usize = 3;
const PAYLOAD_BYTES: usize = 256;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &ClusterAppends, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("cluster-appends");
    report.set("seconds", options.seconds);
    report.set("payload_bytes", PAYLOAD_BYTES);

    let scratch = Scratch::new(&common.dir)?;
    let mut clusters = Vec::new();
    for (name, program) in binaries(common, options.versus.as_deref())? {
        let dir = scratch.path().join(clusters.len().to_string());
        clusters.push((name, Cluster::of_starcite(&program, &dir, common)?));
    }
    if options.peer {
        clusters.push(("NATS".to_owned(), Cluster::of_nats(scratch.path())?));
    }

    rounds(common, |run, background| {
        let _hogs = Hogs::start(background.hogs);
        for clients in &options.clients {
            allow_connections(clients.get())?;
            for producer in options.producer.iter().copied() {
                let measured = in_turns(run, clusters.iter(), |(name, cluster)| {
                    let figures =
                        cluster.round(options, clients.get() as usize, producer, &mut report)?;
                    Ok((name.as_str(), figures))
                })?;
                let suffix = producer.suffix(&[Producer::Without, Producer::With]);
                let case = format!("{}, {clients} clients{suffix}", background.name);
                add_compared(&mut report, &case, measured, &["appends", "p50", "p99", SERVER_CPU]);
            }
        }
        Ok(())
    })?;

    for (_, cluster) in clusters {
        if let Cluster::Starcite(servers) = cluster {
            Server::stop_all(servers)?;
        }
    }
    Ok(report.conclude())
}

enum Cluster {
    Starcite(Vec<Server>),
    Nats { addresses: Vec<SocketAddr>, processes: Vec<Process> },
}

impl Cluster {
    fn of_starcite(program: &Path, dir: &Path, common: &Common) -> Result<Cluster, String> {
        let settings = Some(vec![(config::CORES.name, "1".to_owned())]);
        let binary = Binary { path: program.to_owned(), settings };
        let servers = Server::start_nodes(|| binary.command(), dir, NODES)?;
        await_balance(&servers, common)?;
        Ok(Cluster::Starcite(servers))
    }

    fn of_nats(dir: &Path) -> Result<Cluster, String> {
        let (addresses, processes): (Vec<_>, _) = nats::start(dir, NODES)?.into_iter().unzip();
        nats::create(&addresses, 1, 0)?;
        Ok(Cluster::Nats { addresses, processes })
    }

    fn round(
        &self,
        options: &ClusterAppends,
        clients: usize,
        producer: Producer,
        report: &mut Report,
    ) -> Result<Vec<Figure>, String> {
        let payload = payload(PAYLOAD_BYTES)?;
        let warmup = seconds(options.warmup)?;
        let measured = seconds(options.seconds)?;
        let plan = |address| Plan { address, pace: Pace::Closed, warmup, measured, drain: DRAIN };
        let mut cpu = Vec::new();
        let edge = &mut || cpu.push(self.cpu());

        let outcome = match self {
            Cluster::Starcite(servers) => {
                let nodes: Vec<Address> = servers.iter().map(|it| it.address().into()).collect();
                let target = target(nodes[0], None, 0);
                create_sessions(&target, clients)?;
                let all = 0..clients;
                let appends = Appends::new(&target, clients, all, clients, &payload, 1, producer);
                let workloads = vec![(clients, appends.spread_over(nodes))];
                load::run(&plan(target.address), workloads, edge).map(|it| it.0)
            }
            Cluster::Nats { addresses, .. } => {
                let target = target(nats::leader(addresses)?.into(), None, 0);
                let publishers = match producer {
                    Producer::Without => Publishers::new(clients, &payload),
                    Producer::With => Publishers::with_ids(clients, &payload, &target.prefix),
                };
                load::run(&plan(target.address), vec![(clients, publishers)], edge).map(|it| it.0)
            }
        };
        let outcome = outcome.map_err(|failure| failure.to_string())?;
        let cpu = cpu.into_iter().collect::<Result<Vec<_>, _>>()?;
        judge(&outcome, report);

        let mut figures = vec![
            per_second("appends", outcome.done, measured),
            cpu_per_request(SERVER_CPU, cpu[1].saturating_sub(cpu[0]), outcome.done),
            cpu_per_request("generator cpu/append", outcome.cpu, outcome.done),
        ];
        figures.extend(outcome.latencies.figures(""));
        figures.extend(errors(&outcome));
        Ok(figures)
    }

    fn cpu(&self) -> Result<Duration, String> {
        match self {
            Cluster::Starcite(servers) => servers.iter().map(|it| it.process.cpu()).sum(),
            Cluster::Nats { processes, .. } => processes.iter().map(Process::cpu).sum(),
        }
    }
}

/// The clients of NATS, each with its message.
pub(crate) struct Publishers {
    messages: Vec<(Vec<u8>, Prose)>,
    /// The number in the latest message's id, if messages have ids.
    number: Option<u64>,
    /// Bytes of a message after its id.
    after_id_bytes: usize,
}

impl Publishers {
    const NUMBER_DIGITS: usize = 12;

    pub(crate) fn new(clients: usize, payload: &str) -> Publishers {
        let message =
            |client| format!("PUB s0.{client} ack.{client} {}\r\n{payload}\r\n", payload.len());
        Publishers::of((0..clients).map(message))
    }

    /// The stream deduplicates these messages. No other round may have the same prefix.
    pub(crate) fn with_ids(clients: usize, payload: &str, prefix: &str) -> Publishers {
        let number = "0".repeat(Publishers::NUMBER_DIGITS);
        let head = format!("NATS/1.0\r\nNats-Msg-Id: {prefix}-{number}\r\n\r\n");
        let sizes = format!("{} {}", head.len(), head.len() + payload.len());
        let message =
            |client| format!("HPUB s0.{client} ack.{client} {sizes}\r\n{head}{payload}\r\n");

        let after_id_bytes = "\r\n\r\n".len() + payload.len() + "\r\n".len();
        Publishers { number: Some(0), after_id_bytes, ..Publishers::of((0..clients).map(message)) }
    }

    fn of(messages: impl Iterator<Item = String>) -> Publishers {
        let messages = messages.map(String::into_bytes).zip((0..).map(Prose::of_writer));
        Publishers { messages: messages.collect(), number: None, after_id_bytes: 0 }
    }
}

impl Workload for Publishers {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        if request.is_empty() {
            request.extend(format!("{}SUB ack.{client} 1\r\n", nats::CONNECT).bytes());
        } else {
            request.clear();
        }
        let (message, prose) = &mut self.messages[client];
        prose.renew(message);
        if let Some(number) = &mut self.number {
            *number += 1;
            let width = Publishers::NUMBER_DIGITS;
            let start = message.len() - self.after_id_bytes - width;
            write!(&mut message[start..], "{number:0width$}").expect("the message has room");
        }
        request.extend_from_slice(message);
        true
    }

    fn answered(&mut self, _client: usize, _status: u16, body: &[u8]) -> Verdict {
        // An error has the seq 0. The stream does not store a duplicate.
        let is_stored = seq_of(body) > Some(0) && memmem::find(body, b"duplicate").is_none();
        if is_stored { Verdict::Done } else { Verdict::Wrong }
    }

    /// The server's greeting and its pings can surround an acknowledgement.
    fn scan(&self, received: &[u8]) -> Result<Option<Reply>, Malformed> {
        let body = memmem::find(received, b"\r\n{").filter(|_| received.ends_with(b"\r\n"));
        Ok(body.map(|at| Reply {
            status: 201,
            head_bytes: at + 2,
            bytes: received.len(),
            last: false,
        }))
    }
}
