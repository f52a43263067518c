//! The `bulk` scenario: batches in a closed loop, and then a replay of all that they have stored.
//! Each round has a new server. Rates count the bytes of payloads.

use std::io::{BufRead, BufReader, Write};
use std::thread;
use std::time::{Duration, Instant};

use crate::client::blocking::Client;
use crate::hog::Hogs;
use crate::load::{self, Workload};
use crate::options::{Bulk, Common, Peer, Producer};
use crate::pace::{Pace, Plan};
use crate::peer::PeerServer;
use crate::process::Process;
use crate::redis::{self, Entries};
use crate::report::{Figure, Report, Unit};
use crate::request::{Target, payload};
use crate::scenario::disk::{bandwidth, per_second};
use crate::scenario::product::store::Failure;
use crate::scenario::stored::{Stored, flush};
use crate::scenario::{
    add_compared, binaries, cpu_per_request, errors, in_turns, judge, mebibytes, rounds, seconds,
    target,
};
use crate::scratch::Scratch;
use crate::server::{Binary, Server};
use crate::workload::{Appends, create_sessions, exhaust};

pub(crate) const WRITE: &str = "write";
pub(crate) const REPLAY: &str = "replay";
pub(crate) const WRITE_CPU: &str = "server cpu/event";
pub(crate) const REPLAY_CPU: &str = "server cpu/replayed event";
pub(crate) const PEER: &str = "Valkey";
/// The replay is checked against the acknowledged events, so every batch needs its response.
const DRAIN: Duration = Duration::from_secs(60);
const BUFFER_BYTES: usize = 256 * 1024;
/// The entries of one `XRANGE` have about this size.
const RANGE_BYTES: usize = 256 * 1024;

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Bulk, common: &Common) -> Result<Report, String> {
    let binaries = binaries(common, options.versus.as_deref())?.into_iter();
    let binaries = binaries.map(|(name, path)| (name, Binary { path, settings: None }));
    measure(options, common, &binaries.collect::<Vec<_>>()).map(Report::conclude)
}

/// Like [`run`], after the binaries are chosen.
pub(crate) fn measure(
    options: &Bulk,
    common: &Common,
    binaries: &[(String, Binary)],
) -> Result<Report, String> {
    let mut report = Report::new("bulk");
    report.set("clients", options.clients);
    report.set("seconds", options.seconds);
    let payloads = options.bytes.iter().copied().map(payload).collect::<Result<Vec<_>, _>>()?;

    // The peer is first, so that its round is adjacent to Starcite's, as is that of `--versus`.
    let mut contenders = Vec::from_iter(options.peer.then(|| (PEER.to_owned(), None)));
    for producer in &options.producer {
        let suffix = producer.suffix(&options.producer);
        contenders.extend(
            binaries.iter().map(|(name, it)| (format!("{name}{suffix}"), Some((it, *producer)))),
        );
    }

    rounds(common, |run, background| {
        let _hogs = Hogs::start(background.hogs);
        for payload in &payloads {
            let mut round = Round { options, common, payload, report: &mut report };
            let mut measured = in_turns(run, contenders.iter(), |(name, starcite)| {
                let figures = match starcite {
                    Some((binary, producer)) => round.of_starcite(binary, *producer),
                    None => round.of_valkey(),
                };
                Ok((name.as_str(), figures.map_err(|why| format!("{name}: {why}"))?))
            })?;
            measured.rotate_left(options.peer.into());
            let case = format!("{}, {} x {} B", background.name, options.batch, payload.len());
            add_compared(&mut report, &case, measured, &[WRITE, WRITE_CPU, REPLAY, REPLAY_CPU]);

            let Some(megabytes) = options.equal_replays else { continue };
            let round = Round { options, common, payload, report: &mut report };
            let batch_bytes = u64::from(options.batch) * payload.len() as u64;
            let batches = (u64::from(megabytes.get()) * 1_000_000).div_ceil(batch_bytes);
            let mut measured = in_turns(run, contenders.iter(), |(name, starcite)| {
                let replays = match starcite {
                    Some((binary, producer)) => {
                        round.replays_of_starcite(binary, *producer, batches)
                    }
                    None => round.replays_of_valkey(batches),
                };
                Ok((name.as_str(), replays.map_err(|why| format!("{name}: {why}"))?))
            })?;
            measured.rotate_left(options.peer.into());
            for (index, source) in ["from memory", "after a flush"].into_iter().enumerate() {
                let figures = measured.iter().map(|(name, all)| (*name, all[index].to_vec()));
                let case =
                    format!("{}, {megabytes} MB of {} B {source}", background.name, payload.len());
                add_compared(&mut report, &case, figures.collect(), &[REPLAY, REPLAY_CPU]);
            }
        }

        let [writes, reads] = bandwidth(&common.dir, seconds(options.seconds)? / 8)?;
        let figures = vec![megabytes(WRITE, writes), megabytes(REPLAY, reads)];
        report.add(&format!("{}, the device", background.name), figures);
        Ok(())
    })?;
    Ok(report)
}

struct Round<'a> {
    options: &'a Bulk,
    common: &'a Common,
    payload: &'a str,
    report: &'a mut Report,
}

impl Round<'_> {
    fn of_starcite(&mut self, binary: &Binary, producer: Producer) -> Result<Vec<Figure>, Failure> {
        let scratch = Scratch::new(&self.common.dir)?;
        let server = Server::start_nodes(|| binary.command(), scratch.path(), 1)?.remove(0);
        let target = target(server.address().into(), None, 0);
        let clients = self.options.clients.into();
        create_sessions(&target, clients)?;

        let batch = self.options.batch as usize;
        let appends =
            Appends::new(&target, clients, 0..clients, clients, self.payload, batch, producer);
        let (events, mut figures) = self.write(&server.process, &target, appends)?;
        figures.extend(self.replay(&server.process, events, |client| tail(&target, client))?);
        server.process.stop()?;
        Ok(figures)
    }

    fn of_valkey(&mut self) -> Result<Vec<Figure>, Failure> {
        let server = PeerServer::start(Peer::Valkey, &self.common.dir)?;
        let target = target(server.address.into(), None, 0);
        let entries = Entries::new(&target.prefix, 0..self.options.clients.into(), self.payload, 1);
        let entries = entries.pipelined(self.options.batch as usize);

        let (events, mut figures) = self.write(&server.process, &target, entries)?;
        let count = RANGE_BYTES.div_ceil(self.payload.len());
        figures.extend(self.replay(&server.process, events, |it| ranges(&target, it, count))?);
        Ok(figures)
    }

    /// Stores so many batches, and replays them before and after a flush.
    fn replays_of_starcite(
        &self,
        binary: &Binary,
        producer: Producer,
        batches: u64,
    ) -> Result<[[Figure; 3]; 2], Failure> {
        let clients = self.options.clients.into();
        let stored = Stored::start(&binary.path, &self.common.dir, clients)?;
        let Stored { server, target, .. } = &stored;
        let batch = self.options.batch as usize;
        let appends =
            Appends::new(target, clients, 0..clients, clients, self.payload, batch, producer);
        exhaust(target, clients, appends.limited(batches))?;

        let events = batches * u64::from(self.options.batch);
        let replay = || self.replay(&server.process, events, |client| tail(target, client));
        let from_memory = replay()?;
        if stored.chunk_bytes()? > 0 {
            return Err("the server has flushed by itself: choose fewer megabytes".into());
        }
        flush(target)?;
        Ok([from_memory, replay()?])
    }

    /// Valkey has only its memory, so both replays read that.
    fn replays_of_valkey(&self, batches: u64) -> Result<[[Figure; 3]; 2], Failure> {
        let server = PeerServer::start(Peer::Valkey, &self.common.dir)?;
        let target = target(server.address.into(), None, 0);
        let clients = self.options.clients.into();
        let entries = Entries::new(&target.prefix, 0..clients, self.payload, 1);
        exhaust(&target, clients, entries.pipelined(self.options.batch as usize).limited(batches))?;

        let events = batches * u64::from(self.options.batch);
        let count = RANGE_BYTES.div_ceil(self.payload.len());
        let replay = || self.replay(&server.process, events, |it| ranges(&target, it, count));
        Ok([replay()?, replay()?])
    }

    /// Also returns the number of acknowledged events, including those of the warm-up.
    fn write(
        &mut self,
        server: &Process,
        target: &Target,
        workload: impl Workload,
    ) -> Result<(u64, Vec<Figure>), Failure> {
        let plan = Plan {
            address: target.address,
            pace: Pace::Closed,
            warmup: seconds(self.options.warmup)?,
            measured: seconds(self.options.seconds)?,
            drain: DRAIN,
        };
        let mut cpu = Vec::new();
        let workloads = vec![(self.options.clients.into(), workload)];
        let (outcome, _) = load::run(&plan, workloads, &mut || cpu.push(server.cpu()))?;
        let cpu = cpu.into_iter().collect::<Result<Vec<_>, _>>()?;
        judge(&outcome, self.report);

        let batch = u64::from(self.options.batch);
        let events = outcome.done * batch;
        let mut figures = vec![
            self.rate(WRITE, events, plan.measured),
            per_second("events", events, plan.measured),
            cpu_per_request(WRITE_CPU, cpu[1].saturating_sub(cpu[0]), events),
            cpu_per_request("generator cpu/event", outcome.cpu, events),
            mebibytes("server memory peak", server.memory_peak()?),
        ];
        figures.extend(outcome.latencies.figures("batch "));
        figures.extend(errors(&outcome));
        Ok((outcome.done_ever * batch, figures))
    }

    /// Lets all clients read at once. `read` returns the number of a client's events.
    fn replay(
        &self,
        server: &Process,
        acknowledged: u64,
        read: impl Fn(usize) -> Result<u64, Failure> + Sync,
    ) -> Result<[Figure; 3], Failure> {
        let before = server.cpu_of_threads()?;
        let began = Instant::now();
        let events = thread::scope(|scope| {
            let read = &read;
            let spawn = |client| scope.spawn(move || read(client));
            let readers: Vec<_> = (0..self.options.clients.into()).map(spawn).collect();
            let counts = readers.into_iter().map(|it| it.join().expect("it returns its errors"));
            counts.sum::<Result<u64, _>>()
        })?;
        let time = began.elapsed();

        if events < acknowledged {
            return Err(format!("the replay has {events} of {acknowledged} events").into());
        }
        Ok([
            self.rate(REPLAY, events, time),
            cpu_per_request(REPLAY_CPU, server.cpu_of_threads()?.saturating_sub(before), events),
            Figure::count("replayed events", events),
        ])
    }

    fn rate(&self, name: &str, events: u64, time: Duration) -> Figure {
        megabytes(name, events as f64 * self.payload.len() as f64 / time.as_secs_f64())
    }
}

fn megabytes(name: &str, bytes_per_second: f64) -> Figure {
    Figure::new(name, Unit::MegabytesPerSecond, bytes_per_second / 1e6)
}

/// Reads a session's seqs and payloads as server-sent events.
fn tail(target: &Target, session: usize) -> Result<u64, Failure> {
    let state = Client::connect(target.address)?.json(&target.get(session))?;
    let last_seq = state["last_seq"].as_u64().ok_or("a session has no last_seq")?;
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, target.address.connect()?);
    let request = format!(
        "GET /v1/sessions/{}/tail?cursor=0&view=payload HTTP/1.1\r\nhost: bench\r\n\
         accept: text/event-stream\r\nconnection: close\r\n\r\n",
        target.session(session)
    );
    stream.get_mut().write_all(request.as_bytes())?;

    let mut events = 0;
    let mut progressed = Instant::now();
    while events < last_seq {
        let received = stream.fill_buf()?;
        // Each payload has one closing brace, and the framing has none.
        let arrived = memchr::memchr_iter(b'}', received).count();
        let bytes = received.len();
        if 0 < arrived {
            progressed = Instant::now();
        } else if bytes == 0 || DRAIN < progressed.elapsed() {
            return Err(format!("a tail has stopped after {events} of {last_seq} events").into());
        }
        events += arrived as u64;
        stream.consume(bytes);
    }
    Ok(events)
}

/// Reads a client's stream of Valkey, `count` entries at a time.
fn ranges(target: &Target, client: usize, count: usize) -> Result<u64, Failure> {
    const ENTRY_LINES: usize = 8;
    const LINES_AFTER_ID: usize = 5;
    let key = format!("{}-{client}", target.prefix);
    let mut stream = BufReader::with_capacity(BUFFER_BYTES, target.address.connect()?);
    let mut start = "-".to_owned();
    let mut events = 0;
    loop {
        let words = ["XRANGE", &key, start.trim_end(), "+", "COUNT", &count.to_string()];
        stream.get_mut().write_all(redis::command(&words).as_bytes())?;
        let mut line = String::new();
        stream.read_line(&mut line)?;
        let entries = line.strip_prefix('*').and_then(|it| it.trim_end().parse().ok());
        let entries: usize = entries.ok_or_else(|| format!("XRANGE got {line:?}"))?;
        if entries == 0 {
            return Ok(events);
        }

        start = "(".to_owned();
        for lines_left in (0..entries * ENTRY_LINES).rev() {
            match lines_left {
                LINES_AFTER_ID => stream.read_line(&mut start)?,
                _ => stream.skip_until(b'\n')?,
            };
        }
        events += entries as u64;
    }
}
