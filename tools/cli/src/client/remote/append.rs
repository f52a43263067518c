//! `append`: sends an event from the command line, or one for each line of standard input.

mod batcher;
mod payloads;
mod receipts;
mod writer;

use std::io;

use clap::Args;
use model::json::JsonBuf;
use model::limits::BATCH_EVENTS_MAX;

use super::{Client, Server, TIMEOUT, escape, object};
use crate::base::failure::Failure;
use crate::base::output;
use crate::client::pipe::{Format, Pipe};
use batcher::Batcher;
use writer::Writer;

#[derive(Debug, Args)]
pub(crate) struct Append {
    /// The session's id.
    session: String,
    /// The event's payload, a JSON object. Without one, each line of standard input is a payload.
    /// With `-`, standard input is streamed as it arrives, in one request: lines of JSON,
    /// server-sent events, or any other text.
    #[arg(value_name = "JSON", value_parser = payload)]
    payload: Option<Input>,
    /// The event's type; `message` if omitted. Server-sent events that are piped in may have their
    /// own.
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// The format of standard input, with `-`. By default, input that is unambiguously JSON or
    /// server-sent events is parsed, and all other input is stored as text.
    #[arg(long)]
    format: Option<Format>,
    /// The event's actor.
    #[arg(long)]
    actor: Option<String>,
    /// The producer's id, by which retries are recognized; generated if omitted.
    #[arg(long, requires = "producer_seq")]
    producer_id: Option<String>,
    /// The producer's sequence number of the first event; later events count up from it.
    #[arg(long, requires = "producer_id", value_name = "NUMBER")]
    producer_seq: Option<u64>,
    /// The maximum number of lines in one request, up to 1000. Each request is appended atomically.
    /// A request is sent earlier after a pause of 0.1 s, or when it is full. If omitted, lines that
    /// have already arrived share a request, no line waits for another, and all lines before a bad
    /// one are appended.
    #[arg(long, value_name = "NUMBER", conflicts_with = "payload",
          value_parser = clap::value_parser!(u16).range(1..=BATCH_EVENTS_MAX as i64))]
    batch: Option<u16>,
    /// The run that the events belong to.
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,
    /// The session's expected last seq before the first event; any other value is a conflict.
    #[arg(long, value_name = "NUMBER")]
    expected_seq: Option<u64>,
    #[command(flatten)]
    server: Server,
}

impl Append {
    /// Prints the seq of each event.
    pub(crate) fn run(self) -> Result<(), Failure> {
        if let Some(Input::Stream) = self.payload {
            return self.pipe();
        }
        if self.format.is_some() {
            return Err(Failure::failed("--format needs `-` in place of the payload"));
        }
        match &self.payload {
            Some(Input::Payload(payload)) => Writer::new(&self)?.append_one(payload.as_json()),
            _ => Batcher::start(&self)?.run(),
        }
    }

    /// Sends standard input in one request, and prints what the log has of it.
    fn pipe(&self) -> Result<(), Failure> {
        if self.actor.is_some() || self.expected_seq.is_some() || self.producer_seq.is_some() {
            let text = "with `-`, events have no --actor, --expected-seq or --producer-seq";
            return Err(Failure::failed(text));
        }
        let producer = escape(&generate_producer_id()?);
        let run = self.run.map(|run| format!("&run={run}")).unwrap_or_default();
        let (session, life) = (escape(&self.session), self.life()?);
        let pipe = Pipe {
            server: &self.server,
            target: format!("/v1/sessions/{session}/append?producer_id={producer}{run}{life}"),
            format: self.format,
            kind: self.kind.as_deref(),
            kind_default: "message",
            alive_every: None,
            write_timeout: TIMEOUT,
        };
        output::line(&pipe.send(&mut io::stdin())?.success()?)
    }

    /// The parameter that keeps a repeated upload out of a later session with the id. It is empty
    /// if the session cannot be read: a token may allow only appends.
    fn life(&self) -> Result<String, Failure> {
        let reply = Client::new(&self.server)?.get(&self.server.v1(&["sessions", &self.session])?);
        let created_at = reply.ok().and_then(|reply| reply.created_at());
        Ok(created_at.map(|at| format!("&created_at={at}")).unwrap_or_default())
    }
}

/// What the command line gives as payload.
#[derive(Debug, Clone)]
enum Input {
    Payload(JsonBuf),
    /// Standard input as it comes.
    Stream,
}

fn payload(text: &str) -> Result<Input, String> {
    if text == "-" { Ok(Input::Stream) } else { object(text).map(Input::Payload) }
}

fn generate_producer_id() -> Result<String, Failure> {
    let number = getrandom::u64();
    let number = number.map_err(|error| Failure::failed(format!("no random number: {error}")))?;
    Ok(format!("cli-{number:016x}"))
}
