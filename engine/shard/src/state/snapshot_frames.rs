//! Encodes the sessions of one group as of one moment, for a snapshot, in slices while the group
//! continues. A session that is about to change before its turn is encoded first, so all frames
//! show the same moment.

pub(crate) mod spans;

use std::collections::BTreeSet;

use model::ids::{GroupId, Placement, SessionId};
use model::limits::{SNAPSHOT_AHEAD_BYTES_MAX, SNAPSHOT_PART_BYTES};

use self::spans::Spans;
use crate::base::sort_key::SortKey;
use crate::state::encoding::{put_deletion, put_lineage_frame, put_numbers_lives, put_session};
use crate::state::machine::{Machine, Place};
use crate::state::residency::walk::Walk;
use crate::state::session::Session;
use crate::tables::PageSource;
use crate::tables::keys::{self, KeyRange};

#[derive(Debug)]
pub(crate) struct Frames {
    /// The last entry that was applied at that moment.
    at: Place,
    placement: Placement,
    /// Over the group's records. They leave memory again after each step.
    walk: Walk,
    /// Records ahead of it whose sessions were encoded early, or were created since.
    early: BTreeSet<SortKey>,
    /// The frames that the receiver has yet to fetch.
    ahead: Vec<u8>,
    /// Whether those exceeded their bound. The state of that moment is lost then.
    is_lost: bool,
    /// Where this node has the blocks of the encoded sessions.
    pub(crate) spans: Spans,
    #[cfg(feature = "sabotage")]
    pub(crate) forgets: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NextFrames {
    /// About [`SNAPSHOT_PART_BYTES`] of them; empty after the last.
    Part(Vec<u8>),
    /// The next call continues the part.
    Again,
    /// Pages are being read, or cannot be read for now.
    Pending,
    /// Too many sessions changed before their frames were fetched.
    Lost,
}

impl Machine {
    /// Begins to encode the present state of a group's sessions for a snapshot.
    pub(crate) fn begin_frames(&mut self, number: u64, at: Place) -> &mut Frames {
        let (placement, lineage) = (self.splits.placement, self.splits.lineage(at.group));
        let mut ahead = Vec::new();
        if !lineage.is_empty() {
            put_lineage_frame(&mut ahead, lineage);
        }
        if at.numbers_lives {
            put_numbers_lives(&mut ahead);
        }
        let frames = Frames {
            at,
            placement,
            walk: Walk::over(KeyRange::records(placement, self.splits.range(at.group))),
            early: BTreeSet::new(),
            ahead,
            is_lost: false,
            spans: Spans::default(),
            #[cfg(feature = "sabotage")]
            forgets: false,
        };
        assert!(self.frames.insert(number, frames).is_none(), "a snapshot is begun once");
        self.frames.get_mut(&number).expect("it was just begun")
    }

    /// Encodes some records of a snapshot.
    pub(crate) fn next_frames(&mut self, number: u64, source: &mut dyn PageSource) -> NextFrames {
        let Some(mut frames) = self.frames.remove(&number) else { return NextFrames::Lost };
        let next = frames.next(self, source);
        self.frames.insert(number, frames);
        next
    }

    /// Where the blocks of a snapshot's sessions lie, if it has these frames and is of this group.
    pub(crate) fn spans(&self, number: u64, group: GroupId) -> Option<&Spans> {
        self.frames.get(&number).filter(|frames| frames.group() == group).map(|it| &it.spans)
    }

    /// Ends the encoding: no more frames are needed.
    pub(crate) fn end_frames(&mut self, number: u64) {
        self.frames.remove(&number);
    }
}

impl Frames {
    pub(crate) fn group(&self) -> GroupId {
        self.at.group
    }

    /// Encodes a session that is about to change, unless that is done or the session was created
    /// later.
    pub(crate) fn take(&mut self, id: &str, session: &Session) {
        if self.pass(id, session.group) {
            self.put(id, session);
        }
    }

    /// Has the walk omit the session under an id. Returns whether it would have encoded one.
    pub(crate) fn pass(&mut self, id: &str, group: GroupId) -> bool {
        if group != self.at.group || self.is_lost || self.walk.is_over() {
            return false;
        }
        if SNAPSHOT_AHEAD_BYTES_MAX < self.ahead.len() + self.early.len() * size_of::<SortKey>() {
            (self.is_lost, self.ahead, self.early) = (true, Vec::new(), BTreeSet::new());
            return false;
        }
        let key = keys::record(self.placement, id);
        self.walk.is_before(&key) && self.early.insert(SortKey::new(key))
    }

    fn next(&mut self, machine: &mut Machine, source: &mut dyn PageSource) -> NextFrames {
        if self.is_lost {
            return NextFrames::Lost;
        }
        if !self.has_part() {
            let Ok(ids) = machine.walk_ids(source, &mut self.walk) else {
                return NextFrames::Pending;
            };
            ids.iter().for_each(|id| self.put_record(machine, id));
        }
        if self.has_part() {
            NextFrames::Part(std::mem::take(&mut self.ahead))
        } else {
            NextFrames::Again
        }
    }

    fn has_part(&self) -> bool {
        self.walk.is_over() || SNAPSHOT_PART_BYTES <= self.ahead.len()
    }

    fn put_record(&mut self, machine: &Machine, id: &SessionId) {
        let key = || SortKey::new(keys::record(self.placement, id.as_str()));
        let is_done = !self.early.is_empty() && self.early.remove(&key());
        let session = machine.sessions.resident(id.as_str()).map(|it| machine.sessions.get(it));
        if let Some(session) = session.filter(|it| !is_done && it.group == self.at.group) {
            self.put(id.as_str(), session);
        }
        // The receiver still has the sessions that were deleted since.
        for (key, record) in machine.receipts(id).filter(|it| it.1.index <= self.at.index) {
            put_deletion(&mut self.ahead, key, record);
        }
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
