//! A cache of the objects that sessions are written to now, so that an append needs no read.
//! Its keys are incarnations: what it knows of an erased session says nothing about the next one.

use std::collections::{HashMap, HashSet};
use std::time::Duration;

use model::ending::NumberedLife;
use model::ids::Seq;
use model::limits::ARCHIVE_OPEN_OBJECTS_MAX;

use crate::bucket::Tag;
use crate::formats::chunk::Checksum;

/// Cached sessions without an object: about 2 MB.
const ROWS_MAX: usize = 16 * 1024;

/// An object as it was last written or read.
#[derive(Debug, Clone)]
pub(crate) struct OpenObject {
    /// The seq in its name.
    pub(crate) start: Seq,
    /// Its last event.
    pub(crate) last: Seq,
    pub(crate) bytes: usize,
    pub(crate) hash: blake3::Hash,
    /// That of its events, which `hash` does not give for a part of them.
    pub(crate) checksum: Checksum,
    pub(crate) tag: Tag,
    /// The time of the last write, by the bucket's clock.
    pub(crate) written: Duration,
}

/// The newest object of each session. When there are too many, the half that was used least
/// recently is evicted.
#[derive(Debug, Default)]
pub(crate) struct OpenObjects {
    young: HashMap<NumberedLife, OpenObject>,
    old: HashMap<NumberedLife, OpenObject>,
    /// Sessions whose session object was written, and whose events may follow at once.
    rows: HashSet<NumberedLife>,
}

impl OpenObjects {
    pub(crate) fn get(&mut self, incarnation: &NumberedLife) -> Option<&OpenObject> {
        if let Some((incarnation, object)) = self.old.remove_entry(incarnation) {
            self.put(incarnation, object);
        }
        self.young.get(incarnation)
    }

    pub(crate) fn put(&mut self, incarnation: NumberedLife, object: OpenObject) {
        if ARCHIVE_OPEN_OBJECTS_MAX / 2 <= self.young.len()
            && !self.young.contains_key(&incarnation)
        {
            self.old = std::mem::take(&mut self.young);
        }
        self.old.remove(&incarnation);
        self.young.insert(incarnation, object);
    }

    /// Records that a session object was written.
    pub(crate) fn put_row(&mut self, incarnation: &NumberedLife) {
        if self.rows.len() < ROWS_MAX {
            self.rows.insert(incarnation.clone());
        }
    }

    /// Whether the session object was written; forgets it.
    pub(crate) fn take_row(&mut self, incarnation: &NumberedLife) -> bool {
        self.rows.remove(incarnation)
    }

    pub(crate) fn forget(&mut self, incarnation: &NumberedLife) {
        self.young.remove(incarnation);
        self.old.remove(incarnation);
    }

    pub(crate) fn forget_all(&mut self) {
        *self = OpenObjects::default();
    }
}
