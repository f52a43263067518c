//! Brings a session's state up to date with archived events, which come without that state.

use std::collections::BTreeMap;

use archive::{Members, Recognized};
use model::history::{ContextState, ImportedDedupe, ImportedWindow};
use model::ids::{Micros, Seq};
use model::json::Json;
use model::limits::{
    IDEMPOTENCY_KEYS_PER_SESSION, PRODUCERS_PER_SESSION, REMEMBERED_BYTES_PER_SESSION,
};
use model::redaction::is_redacted;

use super::SessionState;
use crate::data::archive::messages::Messages;

#[derive(Debug)]
pub(crate) struct Replay {
    state: SessionState,
    /// The latest event of each producer and of each key.
    producers: Table,
    keys: Table,
    messages: Option<Messages>,
}

type Table = BTreeMap<Box<str>, ImportedDedupe>;

impl Replay {
    /// `messages` is set for contexts and conversations.
    pub(crate) fn new(mut state: SessionState, messages: Option<Messages>) -> Replay {
        let table = |known: &mut Vec<ImportedDedupe>| {
            known.drain(..).map(|known| (known.name.clone(), known)).collect()
        };
        let (producers, keys) = (table(&mut state.rest.producers), table(&mut state.rest.keys));
        Replay { state, producers, keys, messages }
    }

    /// Adds the next event. Returns its time.
    ///
    /// # Errors
    /// If it is malformed.
    pub(crate) fn add(&mut self, seq: Seq, json: &str) -> Result<Micros, String> {
        let wrong = |error| format!("event {seq}: {error}");
        let event = Members::read(json.as_bytes()).map_err(wrong)?;
        self.state.record = None;
        let (rest, at) = (&mut self.state.rest, event.at().map_err(wrong)?);
        (rest.first, rest.last_at) = (seq.next().0, rest.last_at.max(at.0));
        if is_redacted(json.as_bytes()) && !self.state.redacted.ranges.contains(seq) {
            // A redaction is a change of the row.
            let changed_at = at.max(Micros(self.state.made().updated_at));
            let redacted = &mut self.state.redacted;
            redacted.ranges.add(seq, seq);
            redacted.at = redacted.at.max(changed_at);
        }
        match event.recognized().map_err(wrong)? {
            // A producer in a run counts for that run alone.
            Some(Recognized::Producer(known)) if !is_in_run(json) => {
                self.producers.insert(known.name.clone(), known);
            }
            Some(Recognized::Key(known)) => {
                self.keys.insert(known.name.clone(), known);
            }
            Some(Recognized::Producer(_)) | None => {}
        }
        if let Some(messages) = &mut self.messages {
            messages.add(seq, json)?;
        }
        Ok(at)
    }

    /// The state after the events so far.
    pub(crate) fn state(&self) -> SessionState {
        let mut state = self.state.clone();
        state.rest.producers = newest(&self.producers, PRODUCERS_PER_SESSION);
        state.rest.keys = newest(&self.keys, IDEMPOTENCY_KEYS_PER_SESSION);
        if let Some(messages) = &self.messages {
            let ContextState { kind, context, window: entries } = messages.state();
            let window = ImportedWindow { place: 0, entries };
            state.rest.window = Some(window).filter(|window| !window.entries.is_empty());
            state.rest.kind = Some(kind);
            // Each message changes a context, but its archived row is not written each time.
            let last_at = state.rest.last_at;
            let made = state.made_mut();
            (made.context, made.updated_at) = (Some(context), made.updated_at.max(last_at));
        }
        state
    }
}

fn is_in_run(json: &str) -> bool {
    let run = || Json::parse(json).ok()?.get("metadata")?.get("starcite_run");
    json.contains("\"starcite_run\"") && run().is_some_and(|run| !run.is_null())
}

/// The entries with the newest events, up to the number and the bytes that a session keeps.
fn newest(table: &Table, limit: usize) -> Vec<ImportedDedupe> {
    let mut known: Vec<&ImportedDedupe> = table.values().collect();
    known.sort_unstable_by_key(|known| std::cmp::Reverse(known.seq));
    let mut bytes = 0;
    let kept = known.into_iter().take(limit).take_while(|known| {
        let is_newest = bytes == 0;
        bytes += known.name.len();
        is_newest || bytes <= REMEMBERED_BYTES_PER_SESSION
    });
    kept.cloned().collect()
}
