//! Decides which events of a session are those of one actor.
//!
//! A chat of `useChat` needs more than the events' `actor`. A backend writes for the user that a
//! message names as its `author`, and a regeneration or a switch of versions stores other people's
//! messages again. The TypeScript client has the counterpart in `ai/copies.js`.

use std::collections::HashSet;

use model::ids::Seq;
use model::json::{Json, JsonObject};
use model::redaction::Ranges;

const MESSAGE: &str = "ai.message";
const METADATA: &str = "ai.metadata";
/// These continue the message before them.
const CHUNKS: [&str; 2] = ["ai.chunk", "ai.snapshot"];

/// The events to redact in one session. It takes all events of the session, in their order.
#[derive(Debug)]
pub(super) struct Selection<'a> {
    actor: &'a str,
    /// The last event that a fork has from the named session. Of later ones, it loses only copies.
    inherited_seq: Seq,
    /// The last event that it has taken.
    pub(super) cursor: Seq,
    pub(super) ranges: Ranges,
    /// The first selected event that is not needed to find others.
    pub(super) probe: Option<Seq>,
    /// How many of the actor's events were written in the fork, and stay.
    pub(super) kept_count: u64,
    /// The ids of the messages that the actor has begun, and of those that others have.
    own_ids: HashSet<String>,
    other_ids: HashSet<String>,
    /// The newest message, if it is selected.
    newest_message: Option<Message>,
}

#[derive(Debug, Clone, Copy)]
struct Message {
    seq: Seq,
    is_partial: bool,
}

impl<'a> Selection<'a> {
    pub(super) fn new(actor: &'a str) -> Selection<'a> {
        Selection {
            actor,
            inherited_seq: Seq(u64::MAX),
            cursor: Seq(0),
            ranges: Ranges::EMPTY,
            probe: None,
            kept_count: 0,
            own_ids: HashSet::new(),
            other_ids: HashSet::new(),
            newest_message: None,
        }
    }

    /// The selection for a fork that has this session's events up to `seq`.
    pub(super) fn of_fork(&self, seq: Seq) -> Selection<'a> {
        let (inherited_seq, own_ids) = (self.inherited_seq.min(seq), self.own_ids.clone());
        Selection { inherited_seq, own_ids, ..Selection::new(self.actor) }
    }

    pub(super) fn add(&mut self, seq: Seq, event: &JsonObject<'_>) {
        let member = |name: &str| event.get(name).copied().unwrap_or_default();
        let (kind, payload) = (member("type").as_str().unwrap_or_default(), member("payload"));
        let is_of_actor = member("actor").is_str(self.actor)
            || (kind == MESSAGE && payload.member("author").is_str(self.actor));
        let is_inherited = seq <= self.inherited_seq;
        let is_own = is_of_actor && is_inherited;

        let is_selected = match &*kind {
            MESSAGE => self.add_message(seq, payload, is_own),
            METADATA => is_own || id_of(payload).is_some_and(|id| self.own_ids.contains(&id)),
            kind if CHUNKS.contains(&kind) => is_own || self.newest_message.is_some(),
            _ => is_own,
        };

        self.cursor = seq;
        if is_selected {
            self.ranges.add(seq, seq);
            if !self.newest_message.is_some_and(|it| it.seq == seq && it.is_partial) {
                self.probe.get_or_insert(seq);
            }
        } else if is_of_actor {
            self.kept_count += 1;
        }
    }

    /// Whether the run that began at `run_seq` is writing selected events.
    pub(super) fn is_written_by(&self, run_seq: Seq) -> bool {
        self.ranges.contains(run_seq)
            || self.newest_message.is_some_and(|it| it.is_partial && it.seq > run_seq)
    }

    /// Returns whether the message is selected. All versions and copies of a message have its id.
    fn add_message(&mut self, seq: Seq, payload: Json<'_>, is_own: bool) -> bool {
        let id = id_of(payload.member("message"));
        let is_selected = is_own || id.as_ref().is_some_and(|id| self.own_ids.contains(id));
        if let Some(id) = id {
            // An actor who copies or edits another person's message does not become its owner.
            let is_begun = is_own && !self.other_ids.contains(&id);
            if is_begun { &mut self.own_ids } else { &mut self.other_ids }.insert(id);
        }

        let is_partial = payload.member("partial").as_bool() == Some(true);
        self.newest_message = is_selected.then_some(Message { seq, is_partial });
        is_selected
    }
}

fn id_of(object: Json<'_>) -> Option<String> {
    object.get("id").map(|id| id.to_string())
}
