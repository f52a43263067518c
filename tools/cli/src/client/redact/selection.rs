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
    /// The first selected event that is no partial message.
    pub(super) probe: Option<Seq>,
    /// The id of that event's message, and the later events that may be found only through it.
    probe_id: Option<String>,
    pub(super) probe_dependents: Ranges,
    /// How many of the actor's events were written in the fork, and stay.
    pub(super) kept_count: u64,
    /// The ids of the messages that the actor has begun, and of those that others have.
    own_ids: HashSet<String>,
    other_ids: HashSet<String>,
    /// The id and time of each version that the actor has written. Only a copy has the same.
    own_versions: HashSet<(String, String)>,
    /// The newest message, if it is selected.
    newest_message: Option<Message>,
}

#[derive(Debug, Clone, Copy)]
struct Message {
    seq: Seq,
    is_partial: bool,
    has_probe_id: bool,
}

impl<'a> Selection<'a> {
    pub(super) fn new(actor: &'a str) -> Selection<'a> {
        Selection {
            actor,
            inherited_seq: Seq(u64::MAX),
            cursor: Seq(0),
            ranges: Ranges::EMPTY,
            probe: None,
            probe_id: None,
            probe_dependents: Ranges::EMPTY,
            kept_count: 0,
            own_ids: HashSet::new(),
            other_ids: HashSet::new(),
            own_versions: HashSet::new(),
            newest_message: None,
        }
    }

    /// The selection for a fork that has this session's events up to `seq`.
    pub(super) fn of_fork(&self, seq: Seq) -> Selection<'a> {
        Selection {
            inherited_seq: self.inherited_seq.min(seq),
            own_ids: self.own_ids.clone(),
            own_versions: self.own_versions.clone(),
            ..Selection::new(self.actor)
        }
    }

    pub(super) fn add(&mut self, seq: Seq, event: &JsonObject<'_>) {
        let member = |name: &str| event.get(name).copied().unwrap_or_default();
        let (kind, payload) = (member("type").as_str().unwrap_or_default(), member("payload"));
        let is_of_actor = member("actor").is_str(self.actor)
            || (kind == MESSAGE && payload.member("author").is_str(self.actor));
        let is_inherited = seq <= self.inherited_seq;
        let is_own = is_of_actor && is_inherited;

        let is_selected = match &*kind {
            MESSAGE => {
                let time = payload.get("time").unwrap_or_else(|| member("inserted_at"));
                self.add_message(seq, payload, is_of_actor.then_some(time))
            }
            METADATA => is_own || id_of(payload).is_some_and(|id| self.own_ids.contains(&id)),
            kind if CHUNKS.contains(&kind) => is_own || self.newest_message.is_some(),
            _ => is_own,
        };

        self.cursor = seq;
        if is_selected {
            self.ranges.add(seq, seq);
            self.add_to_probe(seq, &kind, payload);
        } else if is_of_actor {
            self.kept_count += 1;
        }
    }

    /// Whether the run that began at `run_seq` is writing selected events.
    pub(super) fn is_written_by(&self, run_seq: Seq) -> bool {
        self.ranges.contains(run_seq)
            || self.newest_message.is_some_and(|it| it.is_partial && it.seq > run_seq)
    }

    /// Takes a selected event.
    fn add_to_probe(&mut self, seq: Seq, kind: &str, payload: Json<'_>) {
        let id = match kind {
            MESSAGE => id_of(payload.member("message")),
            METADATA => id_of(payload),
            _ => None,
        };
        let is_partial = self.newest_message.is_some_and(|it| it.seq == seq && it.is_partial);
        if self.probe.is_none() && !is_partial {
            self.probe = Some(seq);
            self.probe_id = id.clone().filter(|_| kind == MESSAGE);
        }

        let has_probe_id = id.is_some() && id == self.probe_id;
        if let Some(message) = self.newest_message.as_mut().filter(|it| it.seq == seq) {
            message.has_probe_id = has_probe_id;
        }
        let is_chunk_of_probe =
            CHUNKS.contains(&kind) && self.newest_message.is_some_and(|it| it.has_probe_id);
        if self.probe != Some(seq) && (has_probe_id || is_chunk_of_probe) {
            self.probe_dependents.add(seq, seq);
        }
    }

    /// Returns whether the message is selected. All versions and copies of a message have its id.
    /// `own_time` is the time of a version that the actor has written.
    fn add_message(&mut self, seq: Seq, payload: Json<'_>, own_time: Option<Json<'_>>) -> bool {
        let is_own = own_time.is_some() && seq <= self.inherited_seq;
        let mut is_selected = is_own;
        if let Some(id) = id_of(payload.member("message")) {
            is_selected |= self.own_ids.contains(&id);
            if let Some(time) = own_time {
                let version = (id.clone(), time.to_string());
                is_selected |= self.own_versions.contains(&version);
                if is_own {
                    self.own_versions.insert(version);
                }
            }
            // An actor who copies or edits another person's message does not become its owner.
            let is_begun = is_own && !self.other_ids.contains(&id);
            if is_begun { &mut self.own_ids } else { &mut self.other_ids }.insert(id);
        }

        let is_partial = payload.member("partial").as_bool() == Some(true);
        self.newest_message =
            is_selected.then_some(Message { seq, is_partial, has_probe_id: false });
        is_selected
    }
}

fn id_of(object: Json<'_>) -> Option<String> {
    object.get("id").map(|id| id.to_string())
}
