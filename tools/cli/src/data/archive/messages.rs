//! Reconstructs the state of a context or a conversation. The archive has the state after one of
//! its messages; later messages are replayed. Earlier versions archived only messages, each with
//! the version and window that it led to.

use std::collections::VecDeque;

use model::context::{Config, Kind, Message, PartTypeSet, PartTypes};
use model::history::{ContextState, ImportedContext, WindowEntry};
use model::ids::Seq;
use model::json::Json;
use model::limits::WINDOW_ENTRIES_MAX;
use model::redaction::is_redacted;
use serde::Deserialize;
use shard::ContextReplay;

/// The message parts that the policy skips by default.
const SKIPPED: [&str; 2] = ["tool", "reasoning"];

/// A context or a conversation after the messages read so far.
#[derive(Debug)]
pub(crate) enum Messages {
    /// Replayed from its archived state.
    State(Seq, Box<ContextReplay>),
    /// Reconstructed from the messages alone.
    Reconstructed(Reconstructed),
}

/// What messages contain about their context.
#[derive(Debug)]
pub(crate) struct Reconstructed {
    kind: Kind,
    /// The version after the last message.
    version: u64,
    window: VecDeque<WindowEntry>,
}

/// An event of the older APIs, the only ones without an actor.
#[derive(Deserialize)]
struct MessageEvent<'a> {
    #[serde(rename = "type")]
    kind: &'a str,
    actor: Option<Json<'a>>,
    payload: Json<'a>,
    metadata: Json<'a>,
}

#[derive(Deserialize)]
struct Payload<'a> {
    #[serde(borrow)]
    parts: Json<'a>,
    token_count: u32,
    version: u64,
    /// Only contexts have a window.
    window_tokens: Option<u64>,
    /// The oldest message that stayed in the window after this message was compacted into it.
    window_from: Option<u64>,
}

/// A message, and the information about its context in its payload.
fn message(json: &str) -> Option<(Message, Payload<'_>)> {
    let event: MessageEvent<'_> = serde_json::from_str(json).ok()?;
    if event.kind != "message" || event.actor.is_some() {
        return None;
    }
    let text = event.payload.text();
    let payload: Payload<'_> = serde_json::from_str(text).ok()?;
    // The shard appends its fields after the client's; they contain no text.
    let (given, _) = text.strip_prefix('{')?.rsplit_once(",\"version\":")?;
    let message = Message {
        payload: given.into(),
        metadata: event.metadata.text().into(),
        tokens: payload.token_count,
        part_types: part_types(payload.parts)?,
        expected_version: None,
    };
    Some((message, payload))
}

impl Messages {
    /// The state after message `at`, to be continued up to `last`.
    pub(crate) fn from_state((at, mut state): (Seq, ContextState), last: Seq) -> Messages {
        // The archive may have received the state before the messages.
        state.window.retain(|entry| entry.seq <= last.0);
        Messages::State(at, Box::new(ContextReplay::new(state)))
    }

    /// Reconstruction from messages, if the session's last event is one of a context or a
    /// conversation.
    pub(crate) fn from_last(json: &str) -> Option<Messages> {
        let (_, Payload { version, window_tokens, .. }) = message(json)?;
        let kind = if window_tokens.is_some() { Kind::Context } else { Kind::Conversation };
        Some(Messages::Reconstructed(Reconstructed { kind, version, window: VecDeque::new() }))
    }

    /// Adds a message.
    ///
    /// # Errors
    /// If the event is not a message.
    pub(crate) fn add(&mut self, seq: Seq, json: &str) -> Result<(), String> {
        match self {
            Messages::State(at, _) if seq <= *at => Ok(()),
            Messages::State(_, replay) if is_redacted(json.as_bytes()) => {
                replay.skip_redacted();
                Ok(())
            }
            Messages::Reconstructed(_) if is_redacted(json.as_bytes()) => Ok(()),
            Messages::State(_, replay) => {
                let (message, payload) = read(seq, json)?;
                replay.push(seq, &message, payload.version);
                Ok(())
            }
            Messages::Reconstructed(reconstructed) => reconstructed.add(seq, json),
        }
    }

    /// The current state, apart from the log.
    pub(crate) fn state(&self) -> ContextState {
        match self {
            Messages::State(_, replay) => replay.state(),
            Messages::Reconstructed(reconstructed) => reconstructed.state(),
        }
    }
}

fn read(seq: Seq, json: &str) -> Result<(Message, Payload<'_>), String> {
    message(json).ok_or_else(|| format!("event {seq} is not a message"))
}

impl Reconstructed {
    /// Adds a message to the window, and removes those that left the window with it.
    fn add(&mut self, seq: Seq, json: &str) -> Result<(), String> {
        let (message, payload) = read(seq, json)?;
        let Some(tokens) = payload.window_tokens else { return Ok(()) };
        let bytes =
            u32::try_from(message.bytes()).map_err(|_| format!("event {seq} is too long"))?;
        let Message { tokens: own_tokens, part_types, .. } = message;
        let entry =
            WindowEntry { tokens: own_tokens, bytes, seq: seq.0, part_types, replaced: None };
        self.window.push_back(entry);
        if let Some(first) = payload.window_from {
            self.window.retain(|entry| first <= entry.seq);
            let sum: u64 = self.window.iter().map(|entry| u64::from(entry.tokens)).sum();
            if tokens < sum {
                let skipped = SKIPPED.map(Into::into);
                self.window.retain(|entry| !entry.part_types.begin_with(&skipped));
            }
        }
        while WINDOW_ENTRIES_MAX < self.window.len() {
            self.window.pop_front();
        }
        Ok(())
    }

    /// The messages do not contain the budget, so nothing is compacted before one is set again.
    fn state(&self) -> ContextState {
        let context = ImportedContext {
            tombstoned: false,
            version: self.version,
            config: (self.kind == Kind::Context).then(Config::unbounded),
            compacted: None,
        };
        ContextState { kind: self.kind, context, window: self.window.iter().cloned().collect() }
    }
}

/// The distinct types of a message's parts. A client wrote the parts, so a name may be repeated.
fn part_types(parts: Json<'_>) -> Option<PartTypes> {
    let mut types = PartTypeSet::default();
    for kind in parts.as_array()?.into_iter().filter_map(|part| part.get("type")?.as_str()) {
        types.add(&kind);
    }
    Some(types.into())
}
