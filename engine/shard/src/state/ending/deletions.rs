//! The deleted sessions of a shard. Each is remembered until 30 days after nothing was left of it:
//! a repeated deletion is recognized, and its client can read what became of it.
//!
//! Nothing that a command does to a session depends on this table. So a checkpoint may have it as
//! of a later moment than the sessions, and replicas may forget a deletion at different times.

use std::collections::BTreeMap;
use std::ops::Bound;

use model::command::Principal;
use model::ids::{ArchiveId, GroupId, Micros, SessionId};
use model::limits::DELETIONS_KEPT_DAYS;
use raft::Index;

/// What is remembered of a deleted session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The entry that deleted it.
    pub(crate) index: Index,
    /// The principal that created it; `None` for [`Principal::service`].
    pub(crate) creator: Option<Box<Principal>>,
    pub(crate) created_at: Micros,
    pub(crate) deleted_at: Micros,
    /// When nothing was left of it.
    pub(crate) erased_at: Option<Micros>,
    /// The archive that was reported to have some of it.
    pub(crate) archive: Option<ArchiveId>,
}

/// A deleted session: its group, its id, and the life of that id.
pub(crate) type Key = (GroupId, SessionId, u64);

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    records: BTreeMap<Key, Record>,
    /// Those of which something may be left, in the order of their entries.
    pending: BTreeMap<(GroupId, Index), Key>,
}

const MICROS_PER_DAY: u64 = 24 * 60 * 60 * 1_000_000;

/// Microseconds for which a deletion is remembered, from its erasure on.
pub(crate) const KEPT_MICROS: u64 = DELETIONS_KEPT_DAYS * MICROS_PER_DAY;

impl Deletions {
    /// Records a deletion, unless it is known.
    pub(crate) fn add(&mut self, key: Key, record: Record) {
        if self.records.contains_key(&key) {
            return;
        }
        if record.erased_at.is_none() {
            self.pending.insert((key.0, record.index), key.clone());
        }
        self.records.insert(key, record);
    }

    pub(crate) fn get(&self, key: &Key) -> Option<&Record> {
        self.records.get(key)
    }

    /// The deletions of an id, in the order of its lives.
    pub(crate) fn of(
        &self,
        group: GroupId,
        session: &SessionId,
    ) -> impl DoubleEndedIterator<Item = (&Key, &Record)> {
        self.records.range((group, session.clone(), 0)..=(group, session.clone(), u64::MAX))
    }

    /// Whether something may be left of an earlier session with this id.
    pub(crate) fn is_pending(&self, group: GroupId, session: &SessionId) -> bool {
        !self.pending.is_empty()
            && self.of(group, session).any(|(_, record)| record.erased_at.is_none())
    }

    /// Records that nothing is left of a session.
    pub(crate) fn erased(&mut self, key: &Key, at: Micros) {
        let Some(record) = self.records.get_mut(key) else { return };
        record.erased_at.get_or_insert(at);
        self.pending.remove(&(key.0, record.index));
    }

    /// Deletions of a group of which something may be left, from an entry on.
    pub(crate) fn pending_of(
        &self,
        group: GroupId,
        from: Index,
    ) -> impl Iterator<Item = (Index, &Key)> {
        let range = self.pending.range((group, from)..=(group, Index(u64::MAX)));
        range.map(|((_, index), key)| (*index, key))
    }

    pub(crate) fn has_pending(&self) -> bool {
        !self.pending.is_empty()
    }

    /// The groups with such deletions.
    pub(crate) fn pending_groups(&self) -> Vec<GroupId> {
        // A million may be pending, so this looks at one of each group.
        let from = |group| Some(self.pending.range((GroupId(group), Index(0))..).next()?.0.0);
        std::iter::successors(from(0), |group| from(group.0 + 1)).collect()
    }

    /// How many deletions have something left.
    pub(crate) fn pending_count(&self) -> usize {
        self.pending.len()
    }

    /// All deletions after one, or from the first.
    pub(crate) fn after(&self, last: Option<&Key>) -> impl Iterator<Item = (&Key, &Record)> {
        let start = last.map_or(Bound::Unbounded, Bound::Excluded);
        self.records.range((start, Bound::Unbounded))
    }

    /// The deletions of a group after one, or from the first.
    pub(crate) fn of_group(
        &self,
        group: GroupId,
        last: Option<&Key>,
    ) -> impl Iterator<Item = (&Key, &Record)> {
        // No id sorts before this one.
        let first = (group, SessionId::new("\0").expect("it is not empty"), 0);
        let start = last.map_or(Bound::Included(&first), Bound::Excluded);
        let all = self.records.range((start, Bound::Unbounded));
        all.take_while(move |((of, ..), _)| *of == group)
    }

    pub(crate) fn has_group(&self, group: GroupId) -> bool {
        self.of_group(group, None).next().is_some()
    }

    /// Gives the deletions of some ids to another group.
    pub(crate) fn move_some(&mut self, from: GroupId, to: GroupId, moves: impl Fn(&str) -> bool) {
        let keys = self.of_group(from, None).map(|(key, _)| key);
        for key in keys.filter(|key| moves(key.1.as_str())).cloned().collect::<Vec<Key>>() {
            let record = self.records.remove(&key).expect("it was just found");
            self.pending.remove(&(from, record.index));
            self.add((to, key.1, key.2), record);
        }
    }

    /// Forgets the deletions of a group.
    pub(crate) fn forget_group(&mut self, group: GroupId) {
        let keys: Vec<Key> = self.of_group(group, None).map(|(key, _)| key.clone()).collect();
        for key in keys {
            let record = self.records.remove(&key).expect("it was just found");
            self.pending.remove(&(group, record.index));
        }
    }

    /// Forgets some deletions that are remembered for long enough, after the last one that was
    /// looked at. Returns where to go on.
    pub(crate) fn forget_old(
        &mut self,
        after: Option<Key>,
        now: Micros,
        most: usize,
    ) -> Option<Key> {
        let is_old = |record: &Record| {
            record.erased_at.is_some_and(|at| at.0.saturating_add(KEPT_MICROS) <= now.0)
        };
        let (mut last, mut old, mut looked) = (None, Vec::new(), 0);
        for (key, record) in self.after(after.as_ref()).take(most) {
            looked += 1;
            last = Some(key.clone());
            if is_old(record) {
                old.push(key.clone());
            }
        }
        for key in old {
            self.records.remove(&key);
        }
        last.filter(|_| looked == most)
    }
}
