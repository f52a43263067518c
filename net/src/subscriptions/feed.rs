//! Feeds: subscriptions that hand a worker the changes themselves, one batch at a time.
//!
//! A feed delivers the difference between each session and its stored [`Position`]. No clock and no
//! notification decides what is new, so a lost notification can only delay a change.
//!
//! ```text
//!  watches, `comparison` -> `hints` -> `look` -> batch -> `changes` -> worker
//!                                        ^                               |
//!                                        `---- `positions` <---- acknowledgement
//! ```
//!
//! This file has the part of the state that is stored with the subscription. `tracker` takes the
//! driver's steps, `claim` serves workers, and `cleanup` removes the positions of deleted feeds.
//! `deliveries` and `backlog` show whether workers make progress. After a restart, `passes` and
//! `leaf_index` let the driver continue without first reading all sessions and positions.
//!
//! # Invariants
//! - `position-acknowledged`: a position passes a change only after a worker has acknowledged it.
//! - `one-batch`: the next batch is computed after the positions of the previous one are stored.
//!   Each session's changes therefore stay in order.
//! - `known-until-reported`: a life keeps its position until its deletion is acknowledged.

pub(super) mod backlog;
pub(super) mod changes;
mod claim;
pub(super) mod cleanup;
mod comparison;
mod deliveries;
mod hints;
mod leaf_index;
mod look;
mod passes;
mod positions;
pub(super) mod tracker;

use std::fmt;
use std::str::FromStr;

use http::Params;
use serde::{Deserialize, Serialize};
use sessions::View;

use self::deliveries::Deliveries;

/// The settings that only feeds have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct FeedSettings {
    pub(super) start: Start,
    /// Sorted; empty for all types.
    pub(super) types: Vec<Box<str>>,
    /// Whether a fork also delivers the events that it has from its source.
    pub(super) inherited: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Start {
    Beginning,
    Now,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Feed {
    /// Whether a driver watches the sessions, and has stored the positions to start from.
    pub(super) has_begun: bool,
    /// The number of the newest batch.
    pub(super) batch: u64,
    /// The changes of that batch; empty once a worker is done with them.
    pub(super) parts: Vec<Part>,
    pub(super) acked: Cursor,
    /// What to store once a worker is done.
    pub(super) updates: Vec<Update>,
    #[serde(default)]
    pub(super) deliveries: Deliveries,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) bookmark: Option<Bookmark>,
}

/// Where the next driver looks first. Feeds of 0.5.0 lack it, and clocks can be wrong, so it
/// decides only the order of a comparison.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Bookmark {
    /// Events up to about this time are in a batch or delivered, in microseconds since 1970.
    complete_at: u64,
    /// The last id that an unfinished round has compared.
    cursor: Option<Box<str>>,
}

/// Changes of one session. A batch names events and never holds their content, which a deletion
/// could not erase there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Part {
    pub(super) session: Box<str>,
    pub(super) created_at: u64,
    pub(super) kind: PartKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum PartKind {
    Deleted,
    /// The session is new, or its title or metadata has changed.
    Session,
    /// More of its events are redacted. The row says so, since a closed session gets no event.
    Redacted,
    /// The `count` events of the wanted types in `(after, last]`.
    Events {
        after: u64,
        last: u64,
        count: u32,
    },
}

/// How far a life of a session is delivered. The default says that nothing is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Position {
    #[serde(rename = "s")]
    pub(super) seq: u64,
    /// The event `seq` is not younger than this time. After a restore, a younger event can have
    /// that seq.
    #[serde(rename = "t", default)]
    pub(super) at: u64,
    #[serde(rename = "v")]
    pub(super) version: u64,
    /// How many events are redacted.
    #[serde(rename = "r", default, skip_serializing_if = "is_zero")]
    pub(super) redacted: u64,
}

fn is_zero(count: &u64) -> bool {
    *count == 0
}

/// A change of a position. It applies only if the position is still `from`, so that a repetition or
/// a deposed driver moves nothing back.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Update {
    pub(super) session: Box<str>,
    pub(super) created_at: u64,
    pub(super) from: Position,
    /// `None` removes the position.
    pub(super) to: Option<Position>,
}

/// A place in a batch: after all parts before `part`, and after the event `seq` of that part.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Cursor {
    pub(super) part: usize,
    pub(super) seq: u64,
}

/// The next batch, as a driver has computed it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Batch {
    /// The number of the batch whose positions it starts from.
    pub(super) after: u64,
    /// The time of its oldest change.
    pub(super) since: u64,
    pub(super) parts: Vec<Part>,
    pub(super) updates: Vec<Update>,
}

impl Update {
    /// Gives a life a position before all its changes, unless it has one.
    fn creation(session: Box<str>, created_at: u64) -> Update {
        Update { session, created_at, from: Position::default(), to: Some(Position::default()) }
    }
}

impl FeedSettings {
    /// Selects the events that the feed reads.
    fn view(&self) -> View {
        let mut params = Params::new();
        if !self.types.is_empty() {
            params.insert("types".to_owned(), self.types.join(",").into());
        }
        View::read(&params).expect("the types were checked when the feed was created")
    }
}

impl Feed {
    pub(super) fn has_work(&self) -> bool {
        !self.parts.is_empty()
    }

    /// The session of the first unacknowledged change.
    pub(super) fn pending_session(&self) -> Option<&str> {
        let Cursor { part, seq } = self.acked;
        let kind = self.parts.get(part)?.kind;
        let is_done = matches!(kind, PartKind::Events { last, .. } if last <= seq);
        self.parts.get(part + usize::from(is_done)).map(|part| &*part.session)
    }

    /// Whether a smaller batch is possible. The smallest has one session and one event.
    pub(super) fn is_divisible(&self) -> bool {
        self.parts.iter().any(|part| {
            part.session != self.parts[0].session
                || matches!(part.kind, PartKind::Events { count: 2.., .. })
        })
    }

    /// Takes the next batch. Returns `false` if another driver was quicker.
    pub(super) fn offer(&mut self, batch: &Batch) -> bool {
        if self.batch != batch.after {
            return false;
        }
        assert!(!self.has_work(), "a batch follows one that is done");
        self.batch += 1;
        (self.parts, self.updates) = (batch.parts.clone(), batch.updates.clone());
        self.deliveries.since = Some(batch.since);
        true
    }

    /// Acknowledges the changes up to a cursor. Returns `false` if the batch has no such place.
    pub(super) fn acknowledge(&mut self, through: Cursor) -> bool {
        let is_in_batch = match self.parts.get(through.part).map(|part| part.kind) {
            Some(PartKind::Events { last, .. }) => through.seq <= last,
            Some(PartKind::Deleted | PartKind::Session | PartKind::Redacted) => through.seq == 0,
            None => through == Cursor { part: self.parts.len(), seq: 0 },
        };
        // A worker's acknowledgements may overtake each other.
        if is_in_batch && self.acked < through {
            self.acked = through;
            self.deliveries.note_progress();
        }
        is_in_batch
    }

    /// Acknowledges the whole batch.
    pub(super) fn finish(&mut self) {
        (self.parts, self.acked) = (Vec::new(), Cursor::default());
        self.deliveries = Deliveries::default();
    }

    /// Ends the batch without moving a position, so that smaller batches deliver its changes.
    /// Sending only a part of it would lose the rest: `done` acknowledges all that is stored.
    pub(super) fn withdraw(&mut self) {
        self.updates.iter_mut().for_each(|update| update.to = Some(update.from));
        self.finish();
    }

    /// The sessions of the last batch, if that was withdrawn.
    fn withdrawn(&self) -> impl Iterator<Item = &str> {
        self.updates.iter().filter(|it| it.to == Some(it.from)).map(|it| &*it.session)
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.part, self.seq)
    }
}

impl FromStr for Cursor {
    type Err = ();

    fn from_str(text: &str) -> Result<Cursor, ()> {
        let (part, seq) = text.split_once('.').ok_or(())?;
        Ok(Cursor { part: part.parse().map_err(drop)?, seq: seq.parse().map_err(drop)? })
    }
}

#[cfg(test)]
mod tests;
