//! Writes chats as an application does, each with a question and a short answer in a run.

use std::ops::Range;
use std::time::{Duration, Instant};

use model::error::Code;

use crate::load::{Verdict, Workload};
use crate::options::Form;
use crate::request::Target;
use crate::scenario::model_output::Answer;
use crate::workload::{exhaust, refusals};

const CLIENTS: usize = 128;
const TOKENS: usize = 3;
/// The events of a chat: its tokens, two messages, and the start and the end of its run.
pub(super) const EVENTS: usize = TOKENS + 4;
/// The chats of one load, which has a timeout.
const CHATS_AT_ONCE: usize = 500_000;
/// A node that refuses new sessions for this long is full. A flush would have made room by then.
const FULL_FOR: Duration = Duration::from_secs(20);

pub(super) fn fill(target: &Target, chats: Range<usize>) -> Result<(), String> {
    for first in chats.clone().step_by(CHATS_AT_ONCE) {
        let end = chats.end.min(first + CHATS_AT_ONCE);
        let writers = (first..first + CLIENTS).map(|chat| Writer { chat, ..Writer::default() });
        let work = Chats { target, chats: end, writers: writers.collect(), full_since: None };
        let outcome = exhaust(target, CLIENTS, work)?;
        let written = first as u64 + outcome.done_ever / STEPS;
        if written < end as u64 {
            return Err(format!("the node took only {written} chats; {}", refusals(&outcome)));
        }
    }
    Ok(())
}

pub(super) fn message(target: &Target, chat: usize, key: &str) -> Vec<u8> {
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
    /// Since when the node has refused every new session for lack of memory.
    full_since: Option<Instant>,
}

#[derive(Default)]
struct Writer {
    chat: usize,
    step: u64,
    run: u64,
    is_retry: bool,
}

impl Workload for Chats<'_> {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let (target, Writer { chat, step, run, .. }) = (self.target, &self.writers[client]);
        if self.full_since.is_some_and(|since| FULL_FOR < since.elapsed()) || self.chats <= *chat {
            return false;
        }
        let id = target.session(*chat);
        let post =
            |rest: &str, body| target.request(&format!("POST /v1/sessions/{id}/{rest}"), body);
        *request = match step {
            0 => target.create_chat(*chat),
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
        // A request can take effect although a cluster responds with an error.
        let is_repeated = status == 409 && writer.is_retry;
        writer.is_retry = !(200..300).contains(&status) && !is_repeated;
        if writer.is_retry {
            if json()["error"] == Code::SessionStoreBackpressure.name() {
                self.full_since.get_or_insert_with(Instant::now);
            }
            return Verdict::of(status);
        }
        if writer.step == 0 {
            self.full_since = None;
        }
        if writer.step == 2 {
            let run = json().pointer(if is_repeated { "/active/run" } else { "/run" }).cloned();
            writer.run = run.and_then(|run| run.as_u64()).unwrap_or_default();
        }
        writer.step = (writer.step + 1) % STEPS;
        if writer.step == 0 {
            writer.chat += CLIENTS;
        }
        Verdict::Done
    }
}
