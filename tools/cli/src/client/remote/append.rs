//! `append`: sends an event from the command line, or one for each line of standard input.

use std::time::{Duration, Instant};
use std::{io, thread};

use clap::Args;
use model::error::Code;
use model::json::{Json, JsonBuf};
use model::limits::{BATCH_EVENTS_MAX, BODY_BYTES_MAX};
use serde::Serialize;
use signal_hook::low_level::{emulate_default_handler, signal_name};

use super::payloads::{Next, Payloads};
use super::{Client, Server, TIMEOUT, escape, object};
use crate::base::failure::Failure;
use crate::base::output;
use crate::client::pipe::{Format, Pipe};

/// The number of attempts for each request.
const TRIES: u32 = 6;
/// The pause after the first failed attempt; it doubles each time.
const BACKOFF: Duration = Duration::from_millis(200);
/// The longest time an event waits for its batch to fill, even if lines arrive without a pause.
const HOLD: Duration = Duration::from_secs(1);
/// The most bytes of a batch apart from its events.
const ENVELOPE_BYTES: usize = "{\"events\":[],\"expected_seq\":18446744073709551615}".len();
/// The explanation of a conflict after an attempt with an unknown outcome.
const MAY_BE_WRITTEN: &str = "an earlier attempt had an unknown outcome and may have appended the event: read the session first";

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
    /// A request is sent earlier after a pause of 0.1 s, or when it is full.
    #[arg(long, default_value_t = 1, value_name = "NUMBER", conflicts_with = "payload",
          value_parser = clap::value_parser!(u16).range(1..=BATCH_EVENTS_MAX as i64))]
    batch: u16,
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
        let mut writer = Writer {
            url: self.server.v1(&["sessions", &self.session, "append"])?,
            client: Client::new(&self.server)?,
            producer_id: match &self.producer_id {
                Some(id) => id.clone(),
                None => format!("cli-{:016x}", random()?),
            },
            arguments: &self,
            appended: 0,
            next_line: 1,
            batch: Batch::default(),
        };
        let Some(Input::Payload(payload)) = &self.payload else {
            let ended = writer.lines();
            return ended.map_err(|Stopped { why, may_be_written }| {
                Failure::failed(format!("{why}; {}", writer.how_to_continue(may_be_written)))
            });
        };
        let event = writer.event(payload.as_json()).map_err(Failure::failed)?;
        let sent = writer.add(1, &event).and_then(|()| writer.send());
        sent.map_err(|Stopped { why, may_be_written }| {
            if !may_be_written {
                return Failure::failed(why);
            }
            let again = writer.options();
            Failure::failed(format!("{why}; the same command with {again} appends the event once"))
        })
    }

    /// Sends standard input in one request, and prints what the log has of it.
    fn pipe(&self) -> Result<(), Failure> {
        if self.actor.is_some() || self.expected_seq.is_some() || self.producer_seq.is_some() {
            let text = "with `-`, events have no --actor, --expected-seq or --producer-seq";
            return Err(Failure::failed(text));
        }
        let producer = escape(&format!("cli-{:016x}", random()?));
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

/// Sends events in order.
struct Writer<'a> {
    arguments: &'a Append,
    client: Client,
    url: String,
    producer_id: String,
    appended: u64,
    /// The first line that is not appended yet.
    next_line: u64,
    batch: Batch,
}

/// Events to send in one request.
#[derive(Default)]
struct Batch {
    /// Their JSON, separated by commas.
    events: String,
    count: u64,
    last_line: u64,
    began: Option<Instant>,
}

/// Why appending stopped.
struct Stopped {
    why: String,
    /// Whether the last request may have been carried out.
    may_be_written: bool,
}

impl From<Failure> for Stopped {
    fn from(failure: Failure) -> Stopped {
        Stopped { why: failure.to_string(), may_be_written: false }
    }
}

/// An event in the request format.
#[derive(Serialize)]
struct Event<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    payload: Json<'a>,
    producer_id: &'a str,
    producer_seq: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    actor: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    run: Option<u64>,
}

impl Writer<'_> {
    /// Appends the lines of standard input.
    fn lines(&mut self) -> Result<(), Stopped> {
        let payloads = Payloads::start()?;
        loop {
            match payloads.next(0 < self.batch.count)? {
                Next::Payload(payload) => {
                    let event = self.event(payload.json.as_json()).map_err(|what| {
                        Failure::failed(format!("standard input, line {}: {what}", payload.line))
                    })?;
                    self.add(payload.line, &event)?;
                }
                Next::Pause => self.send()?,
                Next::End => {
                    self.send()?;
                    // If the process ends by the signal, a shell ends its loop too.
                    return payloads.signal().map_or(Ok(()), end_by);
                }
                Next::Signal(signal) => {
                    self.send()?;
                    let name = signal_name(signal).unwrap_or("a signal");
                    output::note(&format!("ended by {name}; {}", self.how_to_continue(false)));
                    return end_by(signal);
                }
            }
        }
    }

    /// The next event, with its payload unchanged.
    fn event(&self, payload: Json<'_>) -> Result<String, String> {
        let event = serde_json::to_string(&Event {
            kind: self.arguments.kind.as_deref().unwrap_or("message"),
            run: self.arguments.run,
            payload,
            producer_id: &self.producer_id,
            producer_seq: self.producer_seq().saturating_add(self.batch.count),
            actor: self.arguments.actor.as_deref(),
        });
        let event = event.map_err(|error| error.to_string())?;
        let bytes = event.len();
        if BODY_BYTES_MAX < bytes {
            return Err(format!("the event has {bytes} bytes; the limit is {BODY_BYTES_MAX}"));
        }
        Ok(event)
    }

    /// Adds an event to the batch, and sends the batch when it is full.
    fn add(&mut self, line: u64, event: &str) -> Result<(), Stopped> {
        if BODY_BYTES_MAX < self.batch.events.len() + ",".len() + event.len() + ENVELOPE_BYTES {
            self.send()?;
        }
        let batch = &mut self.batch;
        if 0 < batch.count {
            batch.events.push(',');
        }
        batch.events.push_str(event);
        batch.count += 1;
        batch.last_line = line;
        let is_late = HOLD <= batch.began.get_or_insert_with(Instant::now).elapsed();
        if is_late || batch.count == u64::from(self.arguments.batch) { self.send() } else { Ok(()) }
    }

    /// Sends the batch, and prints the seqs of its events.
    fn send(&mut self) -> Result<(), Stopped> {
        let Batch { events, count, last_line, .. } = std::mem::take(&mut self.batch);
        let expected = self.expected_seq().map(|seq| format!(",\"expected_seq\":{seq}"));
        let expected = expected.unwrap_or_default();
        let body = match count {
            0 => return Ok(()),
            1 => format!("{}{expected}}}", &events[..events.len() - 1]),
            _ => format!("{{\"events\":[{events}]{expected}}}"),
        };
        let reply = self.until_known(&body)?;
        self.appended += count;
        self.next_line = last_line + 1;
        let printed = if count == 1 {
            output::line(&reply)
        } else {
            receipts(&reply)?.iter().try_for_each(|receipt| output::line(receipt.text()))
        };
        printed.map_err(|failure| {
            let why = failure.to_string();
            let why = if why.is_empty() { "standard output was closed".to_owned() } else { why };
            Stopped { why, may_be_written: false }
        })
    }

    /// Sends events until the outcome is known. With the same `producer_seq` they are appended
    /// once, however often they are sent.
    fn until_known(&self, body: &str) -> Result<String, Stopped> {
        let mut wait = BACKOFF;
        let mut may_be_written = false;
        for attempt in 1.. {
            let failure = match self.client.post(&self.url, body) {
                // A node of 0.7.0 recognizes no retry with `expected_seq`, so an earlier attempt
                // that succeeded may have caused the conflict.
                Ok(reply) if may_be_written && reply.is(Code::ExpectedSeqConflict) => {
                    let why = format!("{}; {MAY_BE_WRITTEN}", reply.refusal());
                    return Err(Stopped { why, may_be_written });
                }
                Ok(reply) if !reply.is_transient() => {
                    return reply.success().map_err(Stopped::from);
                }
                Ok(reply) => {
                    may_be_written |= reply.status != 429;
                    Failure::failed(reply.refusal())
                }
                Err(failure) => {
                    may_be_written = true;
                    failure
                }
            };
            if attempt == TRIES {
                return Err(Stopped { why: failure.to_string(), may_be_written });
            }
            thread::sleep(wait);
            wait *= 2;
        }
        unreachable!("the loop ends by returning")
    }

    /// The producer's sequence number of the next event.
    fn producer_seq(&self) -> u64 {
        self.arguments.producer_seq.unwrap_or(1).saturating_add(self.appended)
    }

    fn expected_seq(&self) -> Option<u64> {
        self.arguments.expected_seq.map(|seq| seq.saturating_add(self.appended))
    }

    /// The options that prevent a second append of events that may already be appended.
    fn options(&self) -> String {
        let (id, seq) = (&self.producer_id, self.producer_seq());
        let expected = self.expected_seq().map(|seq| format!(" --expected-seq {seq}"));
        format!("--producer-id {id} --producer-seq {seq}{}", expected.unwrap_or_default())
    }

    /// The number of appended events, and how to continue.
    fn how_to_continue(&self, may_be_written: bool) -> String {
        let Writer { appended, next_line, .. } = self;
        if *appended == 0 && !may_be_written {
            return "no event was appended".to_owned();
        }
        let options = self.options();
        format!(
            "{appended} events were appended; to continue, repeat the input from line {next_line} with {options}"
        )
    }
}

fn end_by(signal: i32) -> Result<(), Stopped> {
    let ended = emulate_default_handler(signal);
    ended.map_err(|error| Failure::failed(format!("cannot end: {error}")).into())
}

/// The receipts of a batch's events, each as the server wrote it.
fn receipts(reply: &str) -> Result<Vec<Json<'_>>, Failure> {
    let unexpected = || Failure::failed("the server's response lists no events");
    Json::parse(reply)
        .ok()
        .and_then(|reply| reply.member("events").as_array())
        .ok_or_else(unexpected)
}

fn random() -> Result<u64, Failure> {
    getrandom::u64().map_err(|error| Failure::failed(format!("no random number: {error}")))
}
