//! Decides which groups may have lost entries in the damaged parts of a log.
//!
//! A lost record does not tell its group. But a group has lost nothing if its next entry continues
//! its last one, or if the missing indexes of other groups explain all lost records.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::GroupId;
use raft::{EntryId, Index, Term};

use crate::wal::salvage::Found;
use crate::wal::{Record, RecordKind};

#[derive(Debug, Default)]
pub(super) struct LogGaps {
    groups: BTreeMap<GroupId, Progress>,
    /// Counts the places at which records may be lost.
    gaps: u64,
    /// The lost records of the batches whose headers are intact.
    counted: u64,
    has_uncounted: bool,
    /// Whether all lost records are known as missing indexes. Valid after [`LogGaps::finish`].
    is_explained: bool,
    /// Entries whose predecessors a new leader may have replaced within a gap.
    unlinked: BTreeSet<(GroupId, Index)>,
}

#[derive(Debug)]
struct Progress {
    /// The checkpoint covers the entries up to this one.
    floor: Index,
    last: EntryId,
    /// The gaps before that entry.
    gaps: u64,
    missing_indexes: u64,
}

impl Progress {
    fn new(last: EntryId) -> Progress {
        Progress { floor: last.index, last, gaps: 0, missing_indexes: 0 }
    }
}

impl LogGaps {
    pub(super) fn new(floors: impl Iterator<Item = (GroupId, EntryId)>) -> LogGaps {
        let groups = floors.map(|(group, floor)| (group, Progress::new(floor))).collect();
        LogGaps { groups, ..LogGaps::default() }
    }

    /// Takes the next finding, and passes on the records that belong to the log.
    pub(super) fn add(&mut self, found: Found<'_>, mut sink: impl FnMut(&Record<'_>)) {
        let part = match found {
            Found::Intact(record) => {
                self.note(&record);
                return sink(&record);
            }
            Found::Damaged(part) => part,
        };
        let is_whole = part.lost == Some(0);
        self.counted += part.lost.unwrap_or(0);
        self.has_uncounted |= part.lost.is_none();
        self.gaps += u64::from(!is_whole);
        for record in &part.readable {
            if is_whole || self.is_new(record) {
                self.note(record);
                sink(record);
                self.gaps += u64::from(!is_whole);
            }
        }
    }

    pub(super) fn finish(mut self) -> LogGaps {
        let missing = self.groups.values().map(|group| group.missing_indexes);
        let missing = missing.fold(0, u64::saturating_add);
        self.is_explained = !self.has_uncounted && missing == self.counted;
        self
    }

    pub(super) fn is_empty(&self) -> bool {
        self.gaps == 0
    }

    /// Whether the entries before this one may be of another history, although no index is missing.
    pub(super) fn is_unlinked(&self, group: GroupId, index: Index) -> bool {
        !self.is_explained && self.unlinked.contains(&(group, index))
    }

    /// Whether lost entries may follow a group's last readable one.
    pub(super) fn may_lack_end(&self, group: GroupId) -> bool {
        !self.is_explained && self.groups.get(&group).map_or(0, |it| it.gaps) < self.gaps
    }

    /// An old entry of a recycled segment would replace all later ones.
    fn is_new(&self, record: &Record<'_>) -> bool {
        let known = entry_of(record).zip(self.groups.get(&record.group));
        known.is_none_or(|(entry, group)| group.last < entry && group.floor < entry.index)
    }

    fn note(&mut self, record: &Record<'_>) {
        if let RecordKind::EntryAgain { term, index, .. }
        | RecordKind::MembershipAgain { term, index, .. } = record.kind
            && let Some(group) = self.groups.get_mut(&record.group)
        {
            // The indexes may have been missing because their segment was released.
            group.missing_indexes = 0;
            group.last = group.last.max(EntryId { term: Term(term), index: Index(index) });
        }
        let Some(entry @ EntryId { term, index }) = entry_of(record) else { return };
        let of_child = || Progress::new(EntryId { term, index: Index(index.0.saturating_sub(1)) });
        let group = self.groups.entry(record.group).or_insert_with(of_child);
        let follows_gap = std::mem::replace(&mut group.gaps, self.gaps) < self.gaps;
        if index <= group.floor {
            return;
        }
        let last = std::mem::replace(&mut group.last, entry);
        if !follows_gap || matches!(record.kind, RecordKind::Snapshot { .. }) {
            return;
        }
        let missing = index.0.saturating_sub(last.index.next().0);
        group.missing_indexes = group.missing_indexes.saturating_add(missing);
        let begins_next_term = matches!(record.kind, RecordKind::Entry { payload: [], .. })
            && (term.0, index) == (last.term.0 + 1, last.index.next());
        if term != last.term && !begins_next_term && index != group.floor.next() {
            self.unlinked.insert((record.group, index));
        }
    }
}

/// The term and index of a record that continues its group's log.
fn entry_of(record: &Record<'_>) -> Option<EntryId> {
    match record.kind {
        RecordKind::Entry { term, index, .. }
        | RecordKind::Membership { term, index, .. }
        | RecordKind::Snapshot { term, index, .. } => {
            Some(EntryId { term: Term(term), index: Index(index) })
        }
        RecordKind::HardState { .. }
        | RecordKind::Commit { .. }
        | RecordKind::EntryAgain { .. }
        | RecordKind::MembershipAgain { .. } => None,
    }
}
