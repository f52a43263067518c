//! A server that keeps answers in memory until the scenario has it flush them to chunks.

use std::path::Path;
use std::time::{Duration, Instant};
use std::{io, thread};

use model::config;
use model::metric::Metric;

use crate::client::blocking::Client;
use crate::load::{Verdict, Workload};
use crate::options::Form;
use crate::request::Target;
use crate::scenario::model_output::Answer;
use crate::scenario::{target, until};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::workload::{create_sessions, exhaust, refusals};

/// Shards publish their metrics once a second.
pub(super) const METRICS_DELAY: Duration = Duration::from_millis(1_200);

#[derive(Debug)]
pub(super) struct Stored {
    /// Declared before the directory, so that the server ends before its data is deleted.
    pub(super) server: Server,
    pub(super) target: Target,
    scratch: Scratch,
}

impl Stored {
    /// Starts a server with so many empty sessions.
    pub(super) fn start(program: &Path, parent: &Path, sessions: usize) -> Result<Stored, String> {
        let environment = [
            // One deletion flushes only its own shard.
            (config::SHARDS.name, "1"),
            (config::CORES.name, "1"),
            (config::ERASE_WITHIN.name, "24s"),
            (config::EVENT_STORE_MAX_SIZE.name, "2GB"),
        ];
        let environment = environment.map(|(name, value)| (name, value.to_owned()));
        let scratch = Scratch::new(parent)?;
        let server = Server::start_with(program, scratch.path(), &environment)?;
        let target = target(server.address().into(), None, 0);
        create_sessions(&target, sessions)?;
        Ok(Stored { server, target, scratch })
    }

    pub(super) fn client(&self) -> Result<Client, String> {
        Client::connect(self.target.address)
    }

    /// Writes an answer as a run with one streamed append.
    pub(super) fn pipe(&self, session: usize, form: Form, answer: &Answer) -> Result<(), String> {
        let mut client = self.client()?;
        let run = client.start_run(&self.target, session)?;
        client.send(&self.target.piped(session, form.kind(), run, &answer.payloads))?;
        self.end_run(&mut client, session, run)
    }

    /// Writes all answers at once, each as a run in its own session, with an append for each token.
    pub(super) fn append(&self, form: Form, answers: &[Answer]) -> Result<(), String> {
        let mut client = self.client()?;
        let runs = (0..answers.len()).map(|session| client.start_run(&self.target, session));
        let runs = runs.collect::<Result<Vec<_>, _>>()?;
        let sent = vec![0; answers.len()];
        let tokens = Tokens { target: &self.target, form, answers, runs: &runs, sent };
        let outcome = exhaust(&self.target, answers.len(), tokens)?;
        if outcome.done_ever != answers.iter().map(|it| it.payloads.len() as u64).sum::<u64>() {
            return Err(format!("not all tokens were appended; {}", refusals(&outcome)));
        }
        (0..).zip(runs).try_for_each(|(session, run)| self.end_run(&mut client, session, run))
    }

    /// Metrics that include all requests so far.
    pub(super) fn metrics<const N: usize>(&self, metrics: [Metric; N]) -> Result<[f64; N], String> {
        thread::sleep(METRICS_DELAY);
        let mut values = [0.0; N];
        for (value, metric) in values.iter_mut().zip(metrics) {
            *value = self.server.metric(metric)?;
        }
        Ok(values)
    }

    pub(super) fn chunk_bytes(&self) -> Result<u64, String> {
        file_bytes(self.scratch.path(), "chunk-").map_err(|error| format!("chunks: {error}"))
    }

    fn end_run(&self, client: &mut Client, session: usize, run: u64) -> Result<(), String> {
        let line = format!("POST /v1/sessions/{}/runs/{run}/end", self.target.session(session));
        client.send(&self.target.request(&line, r#"{"status":"done"}"#)).map(drop)
    }
}

/// Moves all events of a server with one shard from memory to chunks. No request does that
/// directly, but the erasure of a deleted session ends with a flush.
pub(super) fn flush(target: &Target) -> Result<(), String> {
    let mut client = Client::connect(target.address)?;
    let mut send = |line, body| client.json(&target.request(line, body));
    send("POST /v1/sessions", r#"{"id":"flush"}"#)?;
    send("DELETE /v1/sessions/flush", "")?;
    until("the server has flushed", || {
        Ok(send("GET /v1/deletions/flush", "")?["erased_at"].is_string())
    })
}

/// The size of the files below `dir` whose names begin with `prefix`.
pub(super) fn file_bytes(dir: &Path, prefix: &str) -> io::Result<u64> {
    let mut bytes = 0;
    for entry in dir.read_dir()? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            bytes += file_bytes(&entry.path(), prefix)?;
        } else if entry.file_name().to_string_lossy().starts_with(prefix) {
            bytes += match entry.metadata() {
                // A running server removes the files that it has merged.
                Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
                metadata => metadata?.len(),
            };
        }
    }
    Ok(bytes)
}

/// Each client appends the tokens of one answer.
struct Tokens<'a> {
    target: &'a Target,
    form: Form,
    answers: &'a [Answer],
    runs: &'a [u64],
    sent: Vec<usize>,
}

impl Workload for Tokens<'_> {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let Some(payload) = self.answers[client].payloads.get(self.sent[client]) else {
            return false;
        };
        let (kind, run, seq) = (self.form.kind(), self.runs[client], self.sent[client] + 1);
        let body = format!(
            "{{\"type\":\"{kind}\",\"payload\":{payload},\"run\":{run},\
             \"producer_id\":\"answer\",\"producer_seq\":{seq}}}"
        );
        let line = format!("POST /v1/sessions/{}/append", self.target.session(client));
        *request = self.target.request(&line, &body);
        true
    }

    fn answered(&mut self, client: usize, status: u16, _body: &[u8]) -> Verdict {
        let verdict = Verdict::of(status);
        self.sent[client] += usize::from(verdict == Verdict::Done);
        verdict
    }
}
