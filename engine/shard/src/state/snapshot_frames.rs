//! Encodes the sessions of one group as of one moment, for a snapshot, in slices while the group
//! continues. A session that is about to change before its turn is encoded first, so all frames
//! show the same moment.

pub(crate) mod spans;

use std::collections::BTreeSet;

use model::ids::GroupId;
use model::limits::{SNAPSHOT_AHEAD_BYTES_MAX, SNAPSHOT_PART_BYTES};
use raft::{Index, Term};

use self::spans::Spans;
use crate::state::encoding::{put_deletion, put_lineage_frame, put_numbers_lives, put_session};
use crate::state::ending::deletions::{Deletions, Key};
use crate::state::group_lists::GroupLists;
use crate::state::machine::Place;
use crate::state::session::Session;
use crate::state::sessions::{Sessions, Slot};

#[derive(Debug)]
pub(crate) struct Frames {
    /// The last entry that was applied at that moment.
    at: Place,
    /// The next and the last slot of that moment in the group's list. The list keeps the slots of
    /// deleted sessions as long as there are frames.
    slots: Option<(Slot, Slot)>,
    /// When the first and the last session were born that are not encoded yet.
    rest: Option<(u64, u64)>,
    /// Of those, sessions that were encoded early since they changed.
    early: BTreeSet<Slot>,
    /// Their frames, until the receiver fetches them.
    ahead: Vec<u8>,
    /// Whether the frames of changed sessions exceeded their bound. The state of that moment is
    /// lost then.
    is_lost: bool,
    /// The last deletion that was encoded. Deletions come after the sessions.
    deletion: Option<Key>,
    /// Where this node has the blocks of the encoded sessions.
    pub(crate) spans: Spans,
    #[cfg(feature = "sabotage")]
    pub(crate) forgets: bool,
}

impl Frames {
    /// Begins with the present sessions of a group, in the order of their creation. The group may
    /// number the lives of ids.
    pub(crate) fn begin(
        at: Place,
        lineage: &[(Term, Index)],
        slots: Option<(Slot, Slot)>,
        sessions: &Sessions,
    ) -> Frames {
        let mut ahead = Vec::new();
        if !lineage.is_empty() {
            put_lineage_frame(&mut ahead, lineage);
        }
        if at.numbers_lives {
            put_numbers_lives(&mut ahead);
        }
        Frames {
            at,
            slots,
            rest: slots.map(|slots| births(slots, sessions)),
            early: BTreeSet::new(),
            ahead,
            is_lost: false,
            deletion: None,
            spans: Spans::default(),
            #[cfg(feature = "sabotage")]
            forgets: false,
        }
    }

    pub(crate) fn group(&self) -> GroupId {
        self.at.group
    }

    /// Encodes a session that is about to change, unless that is done or the session was created
    /// later.
    pub(crate) fn take(&mut self, id: &str, slot: Slot, session: &Session) {
        let waits = self.rest.is_some_and(|(first, last)| (first..=last).contains(&session.born));
        if session.group != self.at.group || self.is_lost || !waits || !self.early.insert(slot) {
            return;
        }
        self.put(id, session);
        if SNAPSHOT_AHEAD_BYTES_MAX < self.ahead.len() {
            self.is_lost = true;
            self.ahead = Vec::new();
        }
    }

    /// The next frames, about [`SNAPSHOT_PART_BYTES`] of them; empty after the last. `None` if too
    /// many sessions changed before their frames were fetched.
    pub(crate) fn next(
        &mut self,
        lists: &GroupLists,
        sessions: &Sessions,
        deletions: &Deletions,
    ) -> Option<Vec<u8>> {
        if self.is_lost {
            return None;
        }
        while let Some((slot, last)) = self.slots
            && self.ahead.len() < SNAPSHOT_PART_BYTES
        {
            // A session that was deleted since was encoded before that.
            if !self.early.remove(&slot) && !sessions.is_gone(slot) {
                self.put(sessions.id(slot).as_str(), sessions.get(slot));
            }
            let next = || lists.next(slot).expect("the last slot is still in the list");
            self.slots = (slot != last).then(|| (next(), last));
        }
        self.rest = self.slots.map(|slots| births(slots, sessions));
        if self.slots.is_none() {
            self.put_deletions(deletions);
        }
        Some(std::mem::take(&mut self.ahead))
    }

    fn put_deletions(&mut self, deletions: &Deletions) {
        let mut last = None;
        for (key, record) in deletions.of_group(self.at.group, self.deletion.as_ref()) {
            if SNAPSHOT_PART_BYTES <= self.ahead.len() {
                break;
            }
            // The receiver still has the sessions that were deleted since.
            if record.index <= self.at.index {
                put_deletion(&mut self.ahead, key, record);
            }
            last = Some(key);
        }
        self.deletion = last.cloned().or(self.deletion.take());
    }

    /// Appends a frame. Extents differ between replicas, so a frame has only the ranges that the
    /// archive alone holds.
    fn put(&mut self, id: &str, session: &Session) {
        self.spans.add(&session.extents);
        #[cfg(feature = "sabotage")]
        if self.forgets {
            return put_session(&mut self.ahead, id, &session.without_memory(), &[]);
        }
        put_session(&mut self.ahead, id, session, &session.archived_places());
    }
}

fn births((first, last): (Slot, Slot), sessions: &Sessions) -> (u64, u64) {
    let (first, last) = (sessions.get(first).born, sessions.get(last).born);
    assert!(first <= last, "a group's sessions are in the order of their birth");
    (first, last)
}
