//! The `pipe` scenario: events of bodies that go on, beside single appends at the same times. It
//! measures the server's CPU time for each event, the time until a tail has it, and the memory of
//! open bodies.

use std::io::Write as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use net::ClientStream;

use crate::client::patience::SILENCE_MAX;
use crate::follow::{self, Tails};
use crate::hog::Hogs;
use crate::options::{Common, Pipe, Where};
use crate::report::{Figure, Report};
use crate::request::Target;
use crate::scenario::{Under, cpu_per_request, describe, mebibytes, rounds, seconds};
use crate::server::{Server, reply};
use crate::workload::create_sessions;

/// How long open bodies are left alone before the server's memory is read.
const SETTLE: Duration = Duration::from_secs(1);

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Pipe, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("pipe");
    let place = Where { url: None, token: None };
    describe(&mut report, &place, common);
    report.set("writers", options.writers.get());
    report.set("events_a_second_each", options.rate.get());
    report.set("seconds", options.seconds);
    report.set("payload_bytes", follow::payload(options.bytes, 0).len());
    let mut under = Under::new(&place, common)?;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        for (name, is_piped) in [("appends", false), ("streams", true)] {
            let target = under.target();
            let server = under.servers.first().expect("it was started here");
            let figures = write(options, &target, server, is_piped)?;
            report.add(&format!("{}, {name}", background.name), figures);
        }
        let target = under.target();
        let server = under.servers.first().expect("it was started here");
        let figure = open_bodies(&target, server, options.open as usize)?;
        report.add(&format!("{}, {} open streams", background.name, options.open), vec![figure]);
        Ok(())
    })?;
    under.stop()?;
    Ok(report.conclude())
}

/// All writers write at even intervals, each to its own session. The first session has a tail.
fn write(
    options: &Pipe,
    target: &Target,
    server: &Server,
    is_piped: bool,
) -> Result<Vec<Figure>, String> {
    let count = options.writers.get() as usize;
    create_sessions(target, count)?;
    let mut tails = Tails::open(target, 1)?;
    let writer = |session| Writer::open(target, session, is_piped);
    let mut writers = (0..count).map(writer).collect::<Result<Vec<_>, _>>()?;
    let (over, acknowledged) = (AtomicBool::new(false), AtomicU64::new(0));
    let every = seconds(1.0 / f64::from(options.writers.get()) / f64::from(options.rate.get()))?;
    let length = seconds(options.seconds)?;
    let cpu_before = server.process.cpu()?;
    let origin = Instant::now();
    let (written, delivered) = thread::scope(|scope| {
        let (over, acknowledged) = (&over, &acknowledged);
        let follower = scope.spawn(move || tails.follow(origin, origin, over, acknowledged));
        let written = (|| -> Result<u64, String> {
            let mut at = Duration::ZERO;
            for number in 0.. {
                if length <= at {
                    break;
                }
                thread::sleep(at.saturating_sub(origin.elapsed()));
                writers[number % count].event(&payload(options.bytes, at))?;
                at += every;
            }
            let ended = writers.into_iter().map(Writer::end).collect::<Result<Vec<u64>, _>>()?;
            acknowledged.store(ended[0], Ordering::Relaxed);
            Ok(ended.iter().sum())
        })();
        over.store(true, Ordering::Relaxed);
        (written, follower.join().expect("a follower returns its errors"))
    });
    let (written, delivered) = (written?, delivered?);
    if delivered.missing > 0 {
        return Err(format!("{} acknowledged events did not reach a tail", delivered.missing));
    }
    let cpu = server.process.cpu()?.saturating_sub(cpu_before);
    let mut figures = vec![
        Figure::count("events", written),
        cpu_per_request("server cpu/event", cpu, written),
        Figure::count("missing", delivered.missing),
    ];
    figures.extend(delivered.latencies.figures("delivery "));
    Ok(figures)
}

fn payload(bytes: usize, at: Duration) -> String {
    follow::payload(bytes, u64::try_from(at.as_nanos()).expect("a run of few centuries"))
}

/// The memory that the server needs for open bodies, each of which has brought an event.
fn open_bodies(target: &Target, server: &Server, count: usize) -> Result<Figure, String> {
    create_sessions(target, count)?;
    let before = server.process.memory()?;
    let mut writers = Vec::with_capacity(count);
    for session in 0..count {
        let mut writer = Writer::open(target, session, true)?;
        writer.event("{}")?;
        writers.push(writer);
    }
    thread::sleep(SETTLE);
    let after = server.process.memory()?;
    for writer in writers {
        writer.end()?;
    }
    Ok(mebibytes("memory", after.saturating_sub(before)))
}

/// A connection that appends events to one session, as one body or with a request for each.
struct Writer {
    stream: ClientStream,
    target: Target,
    /// The head of each request; empty in a body.
    head: String,
    events: u64,
}

impl Writer {
    fn open(target: &Target, session: usize, is_piped: bool) -> Result<Writer, String> {
        let failed = |error| format!("{}: {error}", target.address);
        let mut stream = target.address.connect().map_err(failed)?;
        stream.socket().set_read_timeout(Some(SILENCE_MAX)).map_err(failed)?;
        let (id, host) = (target.session(session), target.address);
        let head = if is_piped {
            let head = format!(
                "POST /v1/sessions/{id}/append?type=token HTTP/1.1\r\nhost: {host}\r\n\
                 content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n"
            );
            stream.write_all(head.as_bytes()).map_err(failed)?;
            String::new()
        } else {
            format!(
                "POST /v1/sessions/{id}/append HTTP/1.1\r\nhost: {host}\r\n\
                 content-type: application/json\r\n"
            )
        };
        Ok(Writer { stream, target: target.clone(), head, events: 0 })
    }

    /// Writes an event. The answer to the one before is read first.
    fn event(&mut self, payload: &str) -> Result<(), String> {
        let text = if self.head.is_empty() {
            format!("{:x}\r\n{payload}\n\r\n", payload.len() + 1)
        } else {
            if 0 < self.events {
                self.answer(201)?;
            }
            let body = format!("{{\"type\":\"token\",\"payload\":{payload}}}");
            format!("{}content-length: {}\r\n\r\n{body}", self.head, body.len())
        };
        self.events += 1;
        let sent = self.stream.write_all(text.as_bytes());
        sent.map_err(|error| format!("{}: {error}", self.target.address))
    }

    /// Ends the body, and reads the last answer. Returns the number of events.
    fn end(mut self) -> Result<u64, String> {
        if self.head.is_empty() {
            let sent = self.stream.write_all(b"0\r\n\r\n");
            sent.map_err(|error| format!("{}: {error}", self.target.address))?;
            let answer = self.answer(200)?;
            let events = format!("\"events\":{}", self.events);
            if !answer.contains(&events) {
                return Err(format!("the server did not take {} events: {answer}", self.events));
            }
        } else if 0 < self.events {
            self.answer(201)?;
        }
        Ok(self.events)
    }

    fn answer(&mut self, wanted: u16) -> Result<String, String> {
        let (status, body) = reply(&mut self.stream, self.target.address)?;
        let body = String::from_utf8_lossy(&body).into_owned();
        if status == wanted { Ok(body) } else { Err(format!("the server sent {status}: {body}")) }
    }
}
