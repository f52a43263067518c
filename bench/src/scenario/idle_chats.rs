//! The `idle-chats` scenario: what chats that are no longer used cost a node in memory, in writes,
//! at its start and in lists.

use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use model::config;
use model::error::Code;
use model::metric::Metric;

use crate::client::blocking::Client;
use crate::load::{Verdict, Workload};
use crate::options::{Common, Form, IdleChats};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scenario::model_output::Answer;
use crate::scenario::stored::{METRICS_DELAY, file_bytes, flush};
use crate::scenario::{mebibytes, quotient, target};
use crate::scratch::Scratch;
use crate::server::{self, Server};
use crate::workload::{exhaust, refusals};

const CLIENTS: usize = 128;
const USERS: usize = 5_000;
const TOKENS: usize = 3;
/// The chats that get an event before the measured flush.
const CHANGED: usize = 1_000;
/// The requests after the first one of a kind.
const REPETITIONS: u32 = 5;

/// Runs the scenario. The node is filled once, and killed and started in each round.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &IdleChats, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("idle-chats");
    let chats = options.chats.get() as usize;
    report.set("chats", chats);
    report.set("session_memory", options.session_memory.clone());
    report.set("unload", options.unload);
    let (program, scratch) =
        (server::program(common.server.as_deref())?, Scratch::new(&common.dir)?);
    let mut server = start(&program, scratch.path(), options)?;
    let mut target = target(server.address().into(), None, 0);
    flush(&target)?;
    let empty = server.process.memory()?;
    fill(&target, chats)?;
    flush(&target)?;
    let mut figures = writes(&server, &target, chats)?;
    let checkpoints = file_bytes(scratch.path(), "checkpoint-").map_err(|it| it.to_string())?;
    figures.push(mebibytes("checkpoint", checkpoints));
    thread::sleep(METRICS_DELAY);
    if options.unload {
        let each =
            |metric| Ok::<_, String>(server.metric(metric)? / f64::from(options.chats.get()));
        figures.push(Figure::new("tables/chat", Unit::Bytes, each(Metric::TableBytes)?));
        figures.push(Figure::new("their index/chat", Unit::Bytes, each(Metric::TableIndexBytes)?));
    }
    figures.push(mebibytes("peak memory", server.process.memory_peak()?));
    let counted = server.metric(Metric::SessionStoreBytes)? / f64::from(options.chats.get());
    figures.push(Figure::new("counted/chat", Unit::Bytes, counted));
    report.add("filled", figures);
    for _ in 0..common.runs.get() {
        server.process.kill();
        server = start(&program, scratch.path(), options)?;
        target.address = server.address().into();
        let mut figures = vec![millis("CPU of the start", server.process.cpu()?)];
        figures.extend(reads(&target, chats)?);
        let grown = server.process.memory()?.saturating_sub(empty);
        figures.push(Figure::new(
            "memory/chat",
            Unit::Bytes,
            quotient(grown.into(), chats as u128),
        ));
        figures.push(mebibytes("peak memory", server.process.memory_peak()?));
        report.add("killed and started", figures);
    }
    server.process.stop()?;
    Ok(report.conclude())
}

fn start(program: &Path, dir: &Path, options: &IdleChats) -> Result<Server, String> {
    let environment = [
        // One deletion flushes only its own shard.
        (config::SHARDS.name, "1"),
        (config::CORES.name, "1"),
        (config::ERASE_WITHIN.name, "24s"),
        (config::EVENT_STORE_MAX_SIZE.name, "256MB"),
        (config::SESSION_STORE_MAX_SIZE.name, &options.session_memory),
    ];
    let unload = options.unload.then_some((config::UNLOAD_IDLE_SESSIONS.name, "true"));
    let all = environment.into_iter().chain(unload).map(|(name, value)| (name, value.to_owned()));
    Server::start_with(program, dir, &all.collect::<Vec<_>>())
}

fn fill(target: &Target, chats: usize) -> Result<(), String> {
    let writers = (0..CLIENTS).map(|chat| Writer { chat, step: 0, run: 0 }).collect();
    let outcome = exhaust(target, CLIENTS, Chats { target, chats, writers, is_full: false })?;
    let written = outcome.done_ever / STEPS;
    if written < chats as u64 {
        return Err(format!("the node took only {written} chats; {}", refusals(&outcome)));
    }
    Ok(())
}

/// What the node writes for one deletion, with the log and with the flush that ends the erasure.
fn writes(server: &Server, target: &Target, chats: usize) -> Result<Vec<Figure>, String> {
    let erasure = |name| {
        let before = server.process.written()?;
        flush(target)?;
        Ok::<_, String>(mebibytes(name, server.process.written()? - before))
    };
    let alone = erasure("written for an erasure")?;
    let mut client = Client::connect(target.address)?;
    for chat in (0..chats).step_by(chats.div_ceil(CHANGED)) {
        client.send(&message(target, chat, "later"))?;
    }
    Ok(vec![alone, erasure("the same after changes")?])
}

fn reads(target: &Target, chats: usize) -> Result<Vec<Figure>, String> {
    let mut client = Client::connect(target.address)?;
    let recent = "/v1/sessions?order=recent&limit=20";
    let mut figures = Vec::new();
    for (name, path) in [
        ("a chat", format!("/v1/sessions/{}/events?last=20", target.session(chats / 2))),
        ("a user's newest", format!("{recent}&metadata.user={}", user(0))),
        ("newest of all", recent.to_owned()),
    ] {
        let request = target.request(&format!("GET {path}"), "");
        let mut mean = |times| {
            let began = Instant::now();
            (0..times).try_for_each(|_| client.send(&request).map(drop))?;
            Ok::<_, String>(began.elapsed() / times)
        };
        figures.push(millis(&format!("{name}, first"), mean(1)?));
        figures.push(millis(&format!("{name}, again"), mean(REPETITIONS)?));
    }
    Ok(figures)
}

fn millis(name: &str, time: Duration) -> Figure {
    Figure::new(name, Unit::Millis, quotient(time.as_micros(), 1_000))
}

fn user(chat: usize) -> String {
    format!("user_{:024}", chat % USERS)
}

fn message(target: &Target, chat: usize, key: &str) -> Vec<u8> {
    let body = format!(
        r#"{{"type":"message","payload":{{"text":"hello"}},"idempotency_key":"{key}_{chat:010}"}}"#
    );
    target.request(&format!("POST /v1/sessions/{}/append", target.session(chat)), &body)
}

/// The requests of a chat: its creation, a question, the start of a run, the piped answer, the
/// whole answer and the end of the run.
const STEPS: u64 = 6;

/// Each client writes one chat after the other.
struct Chats<'a> {
    target: &'a Target,
    chats: usize,
    writers: Vec<Writer>,
    /// Whether the node has refused a session for lack of memory. A retry would not help.
    is_full: bool,
}

struct Writer {
    chat: usize,
    step: u64,
    run: u64,
}

impl Workload for Chats<'_> {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let (target, Writer { chat, step, run }) = (self.target, &self.writers[client]);
        if self.is_full || self.chats <= *chat {
            return false;
        }
        let id = target.session(*chat);
        let post =
            |rest: &str, body| target.request(&format!("POST /v1/sessions/{id}/{rest}"), body);
        *request = match step {
            0 => {
                let body = serde_json::json!({
                    "id": id,
                    "title": format!("How do I plan a trip to Oslo in {chat}?"),
                    "metadata": {"user": user(*chat), "model": "gpt-4o"},
                    "owner": {"type": "user", "id": user(*chat)},
                });
                target.request("POST /v1/sessions", &body.to_string())
            }
            1 => message(target, *chat, "question"),
            2 => post("runs", r#"{"worker":"agent-1","ttl_seconds":3600}"#),
            3 => {
                let answer = Answer::new(Form::AiSdk, *chat, TOKENS);
                target.piped(*chat, Form::AiSdk.kind(), *run, &answer.payloads)
            }
            4 => message(target, *chat, "answer"),
            _ => post(&format!("runs/{run}/end"), r#"{"status":"done"}"#),
        };
        true
    }

    fn answered(&mut self, client: usize, status: u16, body: &[u8]) -> Verdict {
        let writer = &mut self.writers[client];
        let json = || serde_json::from_slice::<serde_json::Value>(body).unwrap_or_default();
        if !(200..300).contains(&status) {
            self.is_full |= json()["error"] == Code::SessionStoreBackpressure.name();
            return Verdict::of(status);
        }
        if writer.step == 2 {
            writer.run = json()["run"].as_u64().unwrap_or_default();
        }
        writer.step = (writer.step + 1) % STEPS;
        if writer.step == 0 {
            writer.chat += CLIENTS;
        }
        Verdict::Done
    }
}
