//! The name of a session's object in the layout `packed`. A listing of names shows an incarnation's
//! whole history and its branches, so a reader gets only the object that it needs.

use std::fmt;

use model::archived::Point;
use model::ids::{Micros, Seq};
use model::redaction::Ranges;

pub(crate) const EXTENSION: &str = ".ndjson.zst";

/// `<created_at>-<generation>-<first>-<last>-<base>-<digest>-<updated_at>-<version>-<captured_at>`,
/// then `-r<tombstones>` if it has that number, and `-<hash>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Name {
    pub created_at: Micros,
    pub generation: u64,
    /// The first event. The object may repeat events of the history that it continues.
    pub first: Seq,
    /// The history with this object.
    pub end: Point,
    /// The digest of the history that it continues; 0 if it is the first object.
    pub base: u64,
    /// When the session's state last changed. A `PATCH` leaves it as it is after a clock was set
    /// back.
    pub updated_at: Micros,
    /// The session's version, which no clock affects.
    pub version: u64,
    /// When a node read the state. It orders changes that leave the other two as they are.
    pub captured_at: Micros,
    /// How many redaction tombstones of the events up to `end` were applied to it. `None` if its
    /// events were read with its state, so that it has the redactions up to `updated_at`.
    pub tombstones: Option<u64>,
    /// The digest of the object's bytes.
    pub hash: u64,
}

impl Name {
    pub fn parse(name: &str) -> Option<Name> {
        let mut fields = name.strip_suffix(EXTENSION)?.split('-').peekable();
        let mut next = |radix| u64::from_str_radix(fields.next()?, radix).ok();
        let (created_at, generation) = (Micros(next(10)?), next(16)?);
        let (first, last, base) = (Seq(next(10)?), Seq(next(10)?), next(16)?);
        let end = Point { seq: last, digest: next(16)? };
        let (updated_at, version, captured_at) = (Micros(next(16)?), next(16)?, Micros(next(16)?));
        let tombstones = match fields.next_if(|field| field.starts_with('r')) {
            Some(field) => Some(field[1..].parse().ok()?),
            None => None,
        };
        let hash = u64::from_str_radix(fields.next()?, 16).ok()?;
        let is_sound = fields.next().is_none() && 1 <= first.0 && first.0 - 1 <= last.0;
        let name = Name {
            created_at,
            generation,
            first,
            end,
            base,
            updated_at,
            version,
            captured_at,
            tombstones,
            hash,
        };
        is_sound.then_some(name)
    }

    /// Orders the states of one incarnation, the newest last.
    pub(crate) fn recency(&self) -> (Seq, Micros, u64, Micros, Option<u64>) {
        (self.end.seq, self.updated_at, self.version, self.captured_at, self.tombstones)
    }

    /// Whether a redaction has put this object in the place of another one.
    pub(crate) fn replaces(&self, other: &Name) -> bool {
        other.tombstones < self.tombstones
            && *other == Name { tombstones: other.tombstones, hash: other.hash, ..*self }
    }

    pub(crate) fn incarnation(&self) -> (Micros, u64) {
        (self.created_at, self.generation)
    }

    pub(crate) fn has(&self, seq: Seq) -> bool {
        self.first <= seq && seq <= self.end.seq
    }

    pub(super) fn has_any(&self, events: &Ranges) -> bool {
        self.first <= self.end.seq && !events.within(self.first, self.end.seq).is_empty()
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Name { created_at, generation, first, end, base, tombstones, hash, .. } = self;
        write!(f, "{:016}-{generation:x}-{:012}-{:012}", created_at.0, first.0, end.seq.0)?;
        write!(f, "-{base:016x}-{:016x}", end.digest)?;
        write!(f, "-{:x}-{:x}-{:x}", self.updated_at.0, self.version, self.captured_at.0)?;
        if let Some(tombstones) = tombstones {
            write!(f, "-r{tombstones}")?;
        }
        write!(f, "-{hash:016x}{EXTENSION}")
    }
}
