//! Sends the events of one producer in order, and knows how to continue after a failure.

use std::fmt::{self, Write};
use std::thread;
use std::time::Duration;

use model::error::{Code, Refusal};
use model::json::Json;
use model::limits::{BATCH_EVENTS_MAX, BODY_BYTES_MAX};
use serde::Serialize;

use super::receipts::{self, Style};
use super::{Append, generate_producer_id};
use crate::base::failure::Failure;
use crate::client::remote::{Client, ServerReply};

/// The number of attempts for each request.
const TRIES: u32 = 6;
/// The pause after the first failed attempt; it doubles each time.
const BACKOFF: Duration = Duration::from_millis(200);
/// The most bytes of a batch's events, so that the body has room for the rest.
pub(super) const EVENTS_BYTES_MAX: usize = BODY_BYTES_MAX
    - r#"{"events":[],"run":18446744073709551615,"expected_seq":18446744073709551615}"#.len();
/// The explanation of a conflict after an attempt with an unknown outcome.
const MAY_BE_WRITTEN: &str = "an earlier attempt had an unknown outcome and may have appended the event: read the session first";

#[derive(Debug)]
pub(super) struct Writer<'a> {
    arguments: &'a Append,
    client: Client,
    url: String,
    producer_id: String,
    appended: u64,
    /// The first line that is not appended yet.
    next_line: u64,
    /// Whether an attempt with an unknown outcome may have appended that line.
    may_be_written: bool,
}

/// An event in the request format, and the number of its line.
#[derive(Debug)]
pub(super) struct Event {
    line: u64,
    json: String,
}

#[derive(Serialize)]
struct EventFields<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    payload: Json<'a>,
    producer_id: &'a str,
    producer_seq: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    actor: Option<&'a str>,
}

/// When the server responded to a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Attempt {
    First,
    Retry,
}

/// Why events were not acknowledged.
#[derive(Debug)]
pub(super) enum AppendError {
    /// The server refuses this request for good.
    Refused(ServerReply),
    Failed(Failure),
}

impl<'a> Writer<'a> {
    pub(super) fn new(arguments: &'a Append) -> Result<Writer<'a>, Failure> {
        Ok(Writer {
            url: arguments.server.v1(&["sessions", &arguments.session, "append"])?,
            client: Client::new(&arguments.server)?,
            producer_id: arguments.producer_id.clone().map_or_else(generate_producer_id, Ok)?,
            arguments,
            appended: 0,
            next_line: 1,
            may_be_written: false,
        })
    }

    /// Appends the only event of a command.
    pub(super) fn append_one(mut self, payload: Json<'_>) -> Result<(), Failure> {
        let event = self.event(1, payload, 0).map_err(Failure::failed)?;
        match self.append(&[event]) {
            Ok(_) => Ok(()),
            Err(AppendError::Failed(why)) if self.may_be_written => {
                let again = self.options();
                let text = format!("{why}; the same command with {again} appends the event once");
                Err(Failure::failed(text))
            }
            Err(error) => Err(Failure::failed(error.to_string())),
        }
    }

    /// The event that follows `unsent` others, with its payload unchanged.
    pub(super) fn event(
        &self,
        line: u64,
        payload: Json<'_>,
        unsent: usize,
    ) -> Result<Event, String> {
        let json = serde_json::to_string(&EventFields {
            kind: self.arguments.kind.as_deref().unwrap_or("message"),
            payload,
            producer_id: &self.producer_id,
            producer_seq: self.producer_seq().saturating_add(unsent as u64),
            actor: self.arguments.actor.as_deref(),
        });
        let json = json.map_err(|error| error.to_string())?;
        let bytes = json.len();
        if bytes > BODY_BYTES_MAX {
            return Err(format!("the event has {bytes} bytes; the limit is {BODY_BYTES_MAX}"));
        }
        Ok(Event { line, json })
    }

    /// Appends the next events in one request, and prints their receipts.
    pub(super) fn append(&mut self, events: &[Event]) -> Result<Attempt, AppendError> {
        let last = events.last().expect("a request has events");
        let (reply, attempt) = self.send_until_known(&self.body(events, self.expected_seq()))?;
        if !reply.is_success() {
            return Err(self.refusal(reply));
        }
        self.appended += events.len() as u64;
        self.next_line = last.line + 1;
        self.may_be_written = false;

        let style = match (events, self.arguments.batch) {
            ([_], _) => Style::Single,
            (_, Some(_)) => Style::Batch,
            (_, None) => Style::BatchAsSingles,
        };
        receipts::print(&reply.text, style)?;
        Ok(attempt)
    }

    /// How many events the session has of this producer from the next `producer_seq` on, if they
    /// could be one batch.
    pub(super) fn stored_batch_events(&mut self) -> Result<Option<usize>, Failure> {
        // A token may allow only appends, so the writer cannot read the session. The server refuses
        // every batch that repeats a number, and names the number that the producer has reached.
        let empty = Json::parse("{}").expect("it is JSON");
        let event = || self.event(self.next_line, empty, 0).map_err(Failure::failed);
        let body = self.body(&[event()?, event()?], None);
        let (reply, _) = self.send_until_known(&body)?;

        let (message, seq) = (reply.json().member("message"), self.producer_seq());
        Ok((2..=BATCH_EVENTS_MAX).find(|count| {
            let expected = seq.saturating_add(*count as u64);
            message.is_str(&Refusal::producer_seq(&self.producer_id, expected, seq).message)
        }))
    }

    /// The number of appended events, and how to continue.
    pub(super) fn how_to_continue(&self) -> String {
        let Writer { appended, next_line, .. } = self;
        if *appended == 0 && !self.may_be_written {
            return "no event was appended".to_owned();
        }
        let options = self.options();
        format!(
            "{appended} events were appended; to continue, repeat the input from line {next_line} with {options}"
        )
    }

    fn body(&self, events: &[Event], expected_seq: Option<u64>) -> String {
        let mut body = String::new();
        if let [event] = events {
            body.push_str(event.json.strip_suffix('}').expect("an event is an object"));
        } else {
            for (index, event) in events.iter().enumerate() {
                body.push_str(if index == 0 { "{\"events\":[" } else { "," });
                body.push_str(&event.json);
            }
            body.push(']');
        }
        for (name, number) in [("run", self.arguments.run), ("expected_seq", expected_seq)] {
            if let Some(number) = number {
                write!(body, ",\"{name}\":{number}").expect("a string takes any text");
            }
        }
        body.push('}');
        body
    }

    /// Sends a request until the outcome is known. With the same `producer_seq`, events are
    /// appended once, however often they are sent.
    fn send_until_known(&mut self, body: &str) -> Result<(ServerReply, Attempt), Failure> {
        let mut wait = BACKOFF;
        for number in 1.. {
            let failure = match self.client.post(&self.url, body) {
                Ok(reply) if !reply.is_transient() => {
                    return Ok((reply, if number == 1 { Attempt::First } else { Attempt::Retry }));
                }
                Ok(reply) => {
                    self.may_be_written |= reply.status != 429;
                    Failure::failed(reply.refusal())
                }
                Err(failure) => {
                    self.may_be_written = true;
                    failure
                }
            };
            if number == TRIES {
                return Err(failure);
            }
            thread::sleep(wait);
            wait *= 2;
        }
        unreachable!("the loop ends by returning")
    }

    fn refusal(&self, reply: ServerReply) -> AppendError {
        // A node of 0.7.0 recognizes no retry with `expected_seq`, so an earlier attempt that
        // succeeded may have caused the conflict.
        if self.may_be_written && reply.is(Code::ExpectedSeqConflict) {
            return Failure::failed(format!("{}; {MAY_BE_WRITTEN}", reply.refusal())).into();
        }
        AppendError::Refused(reply)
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
}

impl Event {
    /// Its bytes in a batch, with the comma.
    pub(super) fn bytes(&self) -> usize {
        self.json.len() + ",".len()
    }
}

impl From<Failure> for AppendError {
    fn from(failure: Failure) -> AppendError {
        AppendError::Failed(failure)
    }
}

impl fmt::Display for AppendError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AppendError::Refused(reply) => f.write_str(&reply.refusal()),
            AppendError::Failed(failure) => write!(f, "{failure}"),
        }
    }
}
