//! The deleted sessions of a shard. Each is remembered until 30 days after nothing was left of it:
//! a repeated deletion is recognized, and its client can read what became of it.
//!
//! Nothing that a command does to a session depends on this table. So a checkpoint may have it as
//! of a later moment than the sessions, and replicas may forget a deletion at different times.

use std::collections::{BTreeMap, BTreeSet, btree_map};
use std::ops::Bound;

use model::command::Principal;
use model::ending::NumberedLife;
use model::fork::is_keeper;
use model::ids::{ArchiveId, Duration, GroupId, Instant, Micros, SessionId};
use model::limits::DELETIONS_KEPT_DAYS;
use raft::Index;

use crate::base::allocation::allocated;
use crate::state::session_budget::creator_bytes;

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
    /// The archives that may have some of it. The one that it was marked in is first.
    pub(crate) archives: Vec<ArchiveId>,
    pub(crate) generation: u64,
    pub(crate) in_archive: InArchive,
}

/// What this process has done as a leader about a deleted session, or about redacted text. Not
/// replicated.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct InArchive {
    /// The archive that has the deletion mark, and may get the id's next life.
    pub(crate) removed: Option<ArchiveId>,
    /// When all members were known to have erased it.
    pub(crate) erased_by_all_at: Option<Instant>,
    /// The archive that had nothing of it after that.
    pub(crate) emptied: Option<ArchiveId>,
}

impl Record {
    pub(crate) fn life(&self, (_, session, number): &Key) -> NumberedLife {
        NumberedLife::new(session.clone(), self.created_at, *number)
            .with_generation(self.generation)
    }
}

/// A deleted session: its group, its id, and the life of that id.
pub(crate) type Key = (GroupId, SessionId, u64);

#[derive(Debug, Default)]
pub(crate) struct Deletions {
    records: BTreeMap<Key, Record>,
    /// Those of which something may be left, in the order of their entries.
    pending: BTreeMap<(GroupId, Index), Key>,
    /// The keepers among those.
    pending_keepers: BTreeSet<(GroupId, Index)>,
    /// How many of them each group has, unless it has none.
    pub(crate) pending_counts: BTreeMap<GroupId, usize>,
    /// The sum of [`held_bytes`] over the records.
    bytes: u64,
}

/// Bytes of a record in a tree whose nodes are half full. Its list of archives may change, and is
/// left out.
fn held_bytes((_, session, _): &Key, record: &Record) -> u64 {
    let texts = allocated(session.as_str().len()) + creator_bytes(record.creator.as_deref());
    (2 * size_of::<(Key, Record)>() + texts) as u64
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);

/// How long a deletion is remembered, from its erasure on.
pub(crate) const RECEIPT_RETENTION: Duration = DAY.saturating_mul(DELETIONS_KEPT_DAYS);

impl Deletions {
    /// Records a deletion, unless it is known.
    pub(crate) fn add(&mut self, key: Key, record: Record) {
        if self.records.contains_key(&key) {
            return;
        }
        if record.erased_at.is_none() {
            if self.pending.insert((key.0, record.index), key.clone()).is_none() {
                *self.pending_counts.entry(key.0).or_default() += 1;
            }
            if is_keeper(key.1.as_str()) {
                self.pending_keepers.insert((key.0, record.index));
            }
        }
        self.bytes += held_bytes(&key, &record);
        self.records.insert(key, record);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    pub(crate) fn remove(&mut self, key: &Key) -> Record {
        let record = self.records.remove(key).expect("it was just found");
        self.bytes -= held_bytes(key, &record);
        self.end_pending(key.0, record.index);
        record
    }

    /// Bytes of memory that the records take.
    pub(crate) fn held_bytes(&self) -> u64 {
        self.bytes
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
        if self.records.is_empty() {
            return btree_map::Range::default();
        }
        self.records.range((group, session.clone(), 0)..=(group, session.clone(), u64::MAX))
    }

    pub(crate) fn get_mut(&mut self, key: &Key) -> Option<&mut Record> {
        self.records.get_mut(key)
    }

    /// Whether an archive may still hold an earlier session with this id in the next one's place.
    pub(crate) fn occupies(&self, group: GroupId, session: &SessionId, archive: ArchiveId) -> bool {
        let is_there = |record: &Record| {
            record.erased_at.is_none() && record.in_archive.removed != Some(archive)
        };
        !self.pending.is_empty() && self.of(group, session).any(|(_, record)| is_there(record))
    }

    /// The entry that deleted the first keeper of a group that an archive may still hold.
    pub(crate) fn first_keeper_in(&self, group: GroupId, archive: ArchiveId) -> Option<Index> {
        let mut keepers = self.pending_keepers.range((group, Index(0))..=(group, Index(u64::MAX)));
        let is_there = |place: &&(GroupId, Index)| {
            self.records[&self.pending[*place]].in_archive.emptied != Some(archive)
        };
        keepers.find(is_there).map(|(_, index)| *index)
    }

    /// The same for sessions of any kind.
    pub(crate) fn first_in(&self, group: GroupId, archive: ArchiveId) -> Option<Index> {
        let is_there =
            |(_, key): &(Index, &Key)| self.records[*key].in_archive.emptied != Some(archive);
        Some(self.pending_of(group, Index(0)).find(is_there)?.0)
    }

    /// Whether something may be left of a deleted keeper whose id begins with a mark.
    pub(crate) fn has_pending_keeper(&self, group: GroupId, mark: &str) -> bool {
        let mut keepers = self.pending_keepers.range((group, Index(0))..=(group, Index(u64::MAX)));
        keepers.any(|place| self.pending[place].1.as_str().starts_with(mark))
    }

    fn end_pending(&mut self, group: GroupId, index: Index) {
        if self.pending.remove(&(group, index)).is_some()
            && let Some(count @ 2..) = self.pending_counts.remove(&group)
        {
            self.pending_counts.insert(group, count - 1);
        }
        self.pending_keepers.remove(&(group, index));
    }

    /// Records that nothing is left of a session.
    pub(crate) fn erased(&mut self, key: &Key, at: Micros) {
        let Some(record) = self.records.get_mut(key) else { return };
        record.erased_at.get_or_insert(at);
        let index = record.index;
        self.end_pending(key.0, index);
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
            let record = self.remove(&key);
            self.add((to, key.1, key.2), record);
        }
    }

    /// Looks at some deletions after one. Returns those that are remembered for long enough, and
    /// where to go on.
    pub(crate) fn old(
        &self,
        after: Option<&Key>,
        now: Micros,
        most: usize,
    ) -> (Vec<Key>, Option<Key>) {
        let is_old = |(_, record): &(&Key, &Record)| {
            record.erased_at.is_some_and(|at| at.saturating_add(RECEIPT_RETENTION) <= now)
        };
        let old = self.after(after).take(most).filter(is_old).map(|(key, _)| key.clone());
        (old.collect(), self.after(after).nth(most - 1).map(|(key, _)| key.clone()))
    }
}
