//! The `archive-cost` scenario: the requests and bytes that chats cost in each layout of a bucket,
//! and how fast a new server gets the chats back after the loss of the first.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use model::config;
use model::limits::ARCHIVE_OBJECT_EVENTS;
use model::metric::Metric;
use services::{Bucket, Lists, MemoryStore, Rules, Seaweed};

use crate::address::Address;
use crate::client::blocking::Client;
use crate::options::{ArchiveCost, Common, Form, Layout, ObjectStore};
use crate::relay::{Relay, Requests};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scenario::disk::per_second;
use crate::scenario::model_output::Answer;
use crate::scenario::stored::METRICS_DELAY;
use crate::scenario::{quotient, seconds, target, until};
use crate::scratch::Scratch;
use crate::server::{self, Server};

/// The folder of packs. It is empty once all events are in their sessions' own objects.
const PACKS: &str = "/packs/";
/// The folder of events in the layout `v1`.
const EVENTS: &str = "/events/v1/";
/// An archive is at rest after this long without a put.
const QUIET: Duration = Duration::from_secs(2);

/// Runs the scenario. Counts do not vary between rounds, so they are measured once.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &ArchiveCost, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("archive-cost");
    report.set("chats", options.chats.get());
    report.set("tokens", options.tokens.get());
    report.set("seconds", options.seconds);
    report.set("delay_ms", options.delay);
    let program = server::program(common.server.as_deref())?;
    for store in &options.store {
        for layout in &options.layout {
            let archive = RelayedArchive::new(*store, *layout, options)?;
            let (chats, mut figures) = fill(&program, &archive, options, common)?;
            figures.extend(restore(&program, &archive, chats, options, common)?);
            report.add(&format!("{}, {}", store.name(), layout.name()), figures);
        }
    }
    Ok(report.conclude())
}

impl Layout {
    fn name(self) -> &'static str {
        match self {
            Layout::V1 => "v1",
            Layout::Packed => "packed",
        }
    }
}

impl ObjectStore {
    fn name(self) -> &'static str {
        match self {
            ObjectStore::Seaweedfs => "SeaweedFS",
            ObjectStore::R2 => "mock of R2",
            ObjectStore::Google => "mock of Google",
        }
    }

    fn bucket(self, name: &str) -> Bucket {
        let rules = match self {
            ObjectStore::Seaweedfs => return Seaweed::shared().bucket(name),
            ObjectStore::R2 => Rules::R2,
            ObjectStore::Google => Rules::GOOGLE,
        };
        MemoryStore::start(Rules { lists: Lists::Full, ..rules }).bucket(name)
    }
}

/// An empty bucket behind a relay.
struct RelayedArchive {
    store: ObjectStore,
    layout: Layout,
    relay: Relay,
    environment: Vec<(&'static str, String)>,
}

impl RelayedArchive {
    fn new(
        store: ObjectStore,
        layout: Layout,
        options: &ArchiveCost,
    ) -> Result<RelayedArchive, String> {
        let bucket = store.bucket(&format!("layout-{}", layout.name()));
        let relay = Relay::start(Address::of(&bucket.endpoint)?.socket)?;
        relay.slow_down(Duration::from_millis(options.delay));
        let environment = vec![
            (config::ARCHIVE_ADAPTER.name, "s3".to_owned()),
            (config::ARCHIVE_LAYOUT.name, layout.name().to_owned()),
            (config::ARCHIVE_FLUSH_INTERVAL_MS.name, options.flush_interval.to_string()),
            (config::ERASE_WITHIN.name, options.erase_within.clone()),
            (config::S3_ENDPOINT.name, format!("http://{}", relay.address())),
            (config::S3_BUCKET.name, bucket.name),
            (config::S3_ACCESS_KEY_ID.name, bucket.access_key_id),
            (config::S3_SECRET_ACCESS_KEY.name, bucket.secret_access_key),
        ];
        Ok(RelayedArchive { store, layout, relay, environment })
    }

    fn start_server(&self, program: &Path, scratch: &Scratch) -> Result<Server, String> {
        let server = Server::start_with(program, scratch.path(), &self.environment)?;
        until("the archive responds", || Ok(server.metric(Metric::ArchiveUp)? == 1.0))?;
        Ok(server)
    }

    fn take_requests(&self) -> Requests {
        std::mem::take(&mut self.relay.tally().requests)
    }
}

/// Writes the chats, waits until the archive is at rest, and kills the server.
fn fill(
    program: &Path,
    archive: &RelayedArchive,
    options: &ArchiveCost,
    common: &Common,
) -> Result<(Target, Vec<Figure>), String> {
    let RelayedArchive { store, layout, .. } = *archive;
    let scratch = Scratch::new(&common.dir)?;
    let server = archive.start_server(program, &scratch)?;
    let target = target(server.address().into(), None, 0);
    await_ownership(&server, &target, "first")?;
    archive.take_requests();
    write_chats(&target, options)?;
    let written = Instant::now();
    // The last round must have begun, and its metrics must be published.
    thread::sleep(Duration::from_millis(options.flush_interval) + METRICS_DELAY);
    // Without conditional writes, the layout `v1` never gets the newest events.
    let has_tails = store != ObjectStore::Google || layout == Layout::Packed;
    // A paused server is quiet too, so its complete objects are counted. The probe has one.
    let objects_each = (u64::from(options.tokens.get()) + 2) / ARCHIVE_OBJECT_EVENTS;
    let objects_wanted = 1 + u64::from(options.chats.get()) * objects_each;
    let (mut before, mut unmet) = (u64::MAX, String::new());
    until("all events are in their sessions' objects", || {
        thread::sleep(QUIET);
        let tally = archive.relay.tally();
        let puts = tally.requests.puts;
        let count = |folder: &str| tally.objects.keys().filter(|it| it.contains(folder)).count();
        let (packs, objects) = (count(PACKS), count(EVENTS) as u64);
        drop(tally);
        let pending = server.metric(Metric::ArchivePendingRows)?;
        let conditions = [
            (std::mem::replace(&mut before, puts) != puts)
                .then(|| format!("; puts continue, {puts} so far")),
            (0 < packs).then(|| format!("; {packs} packs remain")),
            (has_tails && 0.0 < pending).then(|| format!("; {pending} events are pending")),
            (!has_tails && objects < objects_wanted)
                .then(|| format!("; only {objects} of {objects_wanted} objects exist")),
        ];
        unmet = conditions.into_iter().flatten().collect();
        Ok(unmet.is_empty())
    })
    .map_err(|error| format!("{}, {}: {error}{unmet}", store.name(), layout.name()))?;
    let (settled, requests) = (written.elapsed(), archive.take_requests());
    let bytes: u64 = archive.relay.tally().objects.values().sum();
    let tokens = u128::from(options.chats.get()) * u128::from(options.tokens.get());
    let figures = vec![
        Figure::count("puts", requests.puts),
        Figure::count("gets and lists", requests.gets + requests.lists),
        Figure::count("lists", requests.lists),
        Figure::count("gets", requests.gets),
        Figure::count("gets of id and owner", requests.identity_gets),
        Figure::count("deletes", requests.deletes),
        Figure::new("kept/token", Unit::Bytes, quotient(bytes.into(), tokens)),
        Figure::count("seconds until at rest", settled.as_secs()),
    ];
    Ok((target, figures))
}

/// Starts the chats at even intervals, so that the last answer ends with the time.
fn write_chats(target: &Target, options: &ArchiveCost) -> Result<(), String> {
    let pause = Duration::from_secs(1) / options.rate.get();
    let starts = seconds(options.seconds)?.saturating_sub(pause * options.tokens.get());
    let began = Instant::now();
    thread::scope(|scope| {
        let start = |chat: u32| {
            sleep_until(began + starts * chat / options.chats.get());
            let answer = Answer::new(Form::AiSdk, chat as usize, options.tokens.get() as usize);
            scope.spawn(move || write_chat(target, chat as usize, &answer, pause))
        };
        let writers: Vec<_> = (0..options.chats.get()).map(start).collect();
        writers.into_iter().try_for_each(|writer| writer.join().expect("a writer does not panic"))
    })
}

/// Creates a chat, and pipes an answer into a run, token by token.
fn write_chat(
    target: &Target,
    chat: usize,
    answer: &Answer,
    pause: Duration,
) -> Result<(), String> {
    let (mut client, id) = (Client::connect(target.address)?, target.session(chat));
    client.send(&target.request("POST /v1/sessions", &format!(r#"{{"id":"{id}"}}"#)))?;
    let (run, kind) = (client.start_run(target, chat)?, Form::AiSdk.kind());
    let head = format!(
        "POST /v1/sessions/{id}/append?type={kind}&producer_id=answer&run={run} HTTP/1.1\r\n\
         host: bench\r\ncontent-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n"
    );
    client.write(head.as_bytes())?;
    let began = Instant::now();
    for (token, payload) in (0..).zip(&answer.payloads) {
        sleep_until(began + pause * token);
        client.write(format!("{:x}\r\n{payload}\n\r\n", payload.len() + 1).as_bytes())?;
    }
    client.send(b"0\r\n\r\n")?;
    let end = format!("POST /v1/sessions/{id}/runs/{run}/end");
    client.send(&target.request(&end, r#"{"status":"done"}"#)).map(drop)
}

fn sleep_until(time: Instant) {
    thread::sleep(time.saturating_duration_since(Instant::now()));
}

/// A new server owns an archive after a fixed wait, which is no part of what is measured.
fn await_ownership(server: &Server, target: &Target, probe: &str) -> Result<(), String> {
    let mut client = Client::connect(target.address)?;
    client.send(&target.request("POST /v1/sessions", &format!(r#"{{"id":"{probe}"}}"#)))?;
    let event = r#"{"type":"probe","payload":{}}"#;
    // The layout `v1` may wait for a complete object.
    let batch = format!(r#"{{"events":[{}]}}"#, [event; 256].join(","));
    client.send(&target.request(&format!("POST /v1/sessions/{probe}/append"), &batch))?;
    until("the server owns the archive", || Ok(0.0 < server.metric(Metric::ArchiveInserted)?))
}

/// Lets the probe reach a new server before its restore.
fn open_to_clients(program: &Path, scratch: &Scratch) -> Result<(), String> {
    let mut command = Command::new(program);
    command.args(["ops", "open", "--data-dir"]).arg(scratch.path().join("data"));
    let output = command.output().map_err(|error| format!("cannot run `ops open`: {error}"))?;
    if !output.status.success() {
        return Err(format!("`ops open` failed: {}", String::from_utf8_lossy(&output.stderr)));
    }
    Ok(())
}

/// Restores all chats to a new server, and counts the tokens that the archive lacked.
fn restore(
    program: &Path,
    archive: &RelayedArchive,
    chats: Target,
    options: &ArchiveCost,
    common: &Common,
) -> Result<Vec<Figure>, String> {
    let scratch = Scratch::new(&common.dir)?;
    let server = archive.start_server(program, &scratch)?;
    let chats = Target { address: server.address().into(), ..chats };
    open_to_clients(program, &scratch)?;
    await_ownership(&server, &chats, "second")?;
    let mut command = Command::new(program);
    command.args(["archive", "restore", "--all", "--data-dir"]).arg(scratch.path().join("data"));
    // The event that ends a cut run would count as one that the archive had.
    command.args(["--run-wait", "3600"]);
    command.envs(archive.environment.iter().map(|(name, value)| (name, value)));
    archive.take_requests();
    let began = Instant::now();
    let output = command.output().map_err(|error| format!("cannot run the restore: {error}"))?;
    let (took, requests) = (began.elapsed(), archive.take_requests());
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        return Err(format!("the restore ended with {}: {errors}", output.status));
    }
    let (mut client, mut lost) = (Client::connect(chats.address)?, 0);
    for chat in 0..options.chats.get() {
        let line = format!("GET /v1/sessions/{}", chats.session(chat as usize));
        let last_seq = client.json(&chats.request(&line, ""))?["last_seq"].as_u64();
        // A run adds an event at its start and one at its end.
        lost += (u64::from(options.tokens.get()) + 2).saturating_sub(last_seq.unwrap_or(0));
    }
    server.process.stop()?;
    let count = options.chats.get();
    Ok(vec![
        per_second("restored chats", count.into(), took),
        Figure::new("restore gets/chat", Unit::Ratio, quotient(requests.gets.into(), count.into())),
        Figure::count("restore lists", requests.lists),
        Figure::count("lost events", lost),
    ])
}
