//! Deleted sessions whose events may still be in this node's files, though their group does not
//! wait for this node.
//!
//! A deletion is complete once all members of its group have erased the session. A node that was no
//! member then, and comes back with its old state, learns only that nothing is left. So each node
//! keeps its own list. The list also names living sessions whose redacted text may be left.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use model::ids::{GroupId, SessionId};
use raft::{Index, NodeId};

#[derive(Debug, Default)]
pub(crate) struct Unerased {
    /// For each group the entry up to which passes of this process have erased deleted sessions.
    covered: BTreeMap<GroupId, Index>,
    /// The same once the entries have left memory too. This node reports these.
    erased: BTreeMap<GroupId, Index>,
    /// The same as the other members have reported it.
    reports: BTreeMap<(GroupId, NodeId), Index>,
    /// The sessions, and whether the running pass covers each.
    sessions: BTreeMap<SessionId, bool>,
    /// All ids of the running pass.
    watched: Arc<BTreeSet<SessionId>>,
    /// Those of them that have had a session since it began, each with the first such life.
    in_use: BTreeMap<SessionId, u64>,
}

impl Unerased {
    /// The entry up to which nothing is left here of a group's deleted sessions, if a pass has
    /// covered any.
    pub(crate) fn erased_up_to(&self, group: GroupId) -> Option<Index> {
        self.erased.get(&group).copied()
    }

    /// The entry after which the next pass begins.
    pub(crate) fn covered_up_to(&self, group: GroupId) -> Option<Index> {
        self.covered.get(&group).copied()
    }

    pub(crate) fn note_erased(&mut self, group: GroupId, index: Index) {
        assert!(Some(index) <= self.covered_up_to(group), "a pass has erased the files");
        self.erased.insert(group, index);
    }

    /// The erased entry at any member, as far as the node `own` knows.
    pub(crate) fn erased_at_member(&self, group: GroupId, member: NodeId, own: NodeId) -> Index {
        let known = if member == own {
            self.erased.get(&group)
        } else {
            self.reports.get(&(group, member))
        };
        known.copied().unwrap_or(Index(0))
    }

    pub(crate) fn note_report(&mut self, from: NodeId, group: GroupId, index: Index) {
        let known = self.reports.entry((group, from)).or_insert(index);
        *known = index.max(*known);
    }

    /// Adds a session for the next pass.
    pub(crate) fn add(&mut self, session: SessionId) {
        self.sessions.insert(session, false);
    }

    /// Adds the session that an entry has deleted, unless a pass has covered that entry.
    pub(crate) fn add_deleted(&mut self, group: GroupId, index: Index, session: &SessionId) {
        if self.covered_up_to(group) < Some(index) {
            self.add(session.clone());
        }
    }

    /// The sessions after one, or from the first.
    pub(crate) fn after(&self, last: Option<&SessionId>) -> impl Iterator<Item = &SessionId> {
        let start = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.sessions.range::<SessionId, _>((start, Bound::Unbounded)).map(|(session, _)| session)
    }

    /// Chooses at most `most` sessions for a pass that begins.
    pub(crate) fn begin_pass(&mut self, most: usize) -> Vec<SessionId> {
        for (place, is_covered) in self.sessions.values_mut().enumerate() {
            *is_covered = place < most;
        }
        self.after(None).take(most).cloned().collect()
    }

    /// Tracks which of a pass's ids have a session, beginning with `in_use`. The pass keeps their
    /// blocks, and would otherwise look up all its ids for each chunk.
    pub(crate) fn watch(
        &mut self,
        ids: Arc<BTreeSet<SessionId>>,
        in_use: BTreeMap<SessionId, u64>,
    ) {
        (self.watched, self.in_use) = (ids, in_use);
    }

    /// Returns the ids that were in use.
    pub(crate) fn end_watch(&mut self) -> BTreeMap<SessionId, u64> {
        self.watched = Arc::default();
        std::mem::take(&mut self.in_use)
    }

    /// Notes that a session enters memory.
    pub(crate) fn note_session(&mut self, id: &SessionId, life: u64) {
        if self.watched.contains(id) {
            self.in_use.entry(id.clone()).or_insert(life);
        }
    }

    /// The watched ids that may have a session, each with its first life since the pass began.
    pub(crate) fn in_use(&self) -> impl Iterator<Item = (&SessionId, u64)> {
        self.in_use.iter().map(|(id, life)| (id, *life))
    }

    /// Notes that a pass has erased its sessions, and those that groups have deleted up to some
    /// entries. Returns whether it has taken sessions off the list.
    pub(crate) fn end_pass(&mut self, up_to: &BTreeMap<GroupId, Index>) -> bool {
        self.covered.extend(up_to);
        self.sessions.extract_if(.., |_, is_covered| *is_covered).count() != 0
    }

    /// Whether a session was added after the running pass began.
    pub(crate) fn has_uncovered(&self) -> bool {
        self.sessions.values().any(|is_covered| !is_covered)
    }

    pub(crate) fn has(&self, session: &SessionId) -> bool {
        self.sessions.contains_key(session)
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.sessions.is_empty()
    }
}
