//! The entries kept in memory, and how far each step of their processing has come.
//!
//! ```text
//!  floor <= durable <= submitted <= last      our own disk
//!  floor <= applied <= handed    <= committed <= last      the group
//!                      handed    <= submitted, loaded
//! ```
//!
//! Each name stands for the last index that has reached that step. Entries that a quorum holds may
//! be applied before our own disk has them: then `durable < applied`. Entries after `loaded` may be
//! on disk only.

use std::collections::VecDeque;
use std::sync::Arc;

use crate::limits::CAPACITY_KEPT;
use crate::membership::{Members, Membership};
use crate::message::{Content, Entry, EntryId, Index, NodeId, Snapshot, Term};

#[derive(Debug)]
pub(crate) struct Log {
    /// The position just before the first entry kept. It is applied and durable, so it agrees with
    /// every leader.
    floor: EntryId,
    /// Entries `(floor, last]`, without a gap, in ascending terms.
    entries: VecDeque<Entry>,
    /// The position of the last entry, or the floor if there is none.
    last: EntryId,
    /// Whether a truncation keeps the membership changes of the entries it removes.
    #[cfg(feature = "sabotage")]
    keeps_members: bool,
    /// The membership at each position of the log.
    members: Members,
    /// The commands of all entries up to here are in memory.
    loaded: Index,
    submitted: Index,
    durable: Index,
    committed: Index,
    handed: Index,
    applied: Index,
}

impl Log {
    /// A log read back from disk: all entries are durable, and those up to the floor are applied.
    pub(crate) fn new(snapshot: Snapshot, entries: Vec<Entry>) -> Log {
        let floor = snapshot.last;
        let last = entries.last().map_or(floor.index, |entry| entry.index);
        let mut log = Log {
            floor,
            entries: VecDeque::with_capacity(entries.len()),
            last: floor,
            #[cfg(feature = "sabotage")]
            keeps_members: false,
            members: Members::new(floor.index, snapshot.membership),
            loaded: floor.index,
            submitted: last,
            durable: last,
            committed: floor.index,
            handed: floor.index,
            applied: floor.index,
        };
        entries.into_iter().for_each(|entry| log.append(entry));
        log
    }

    #[cfg(feature = "sabotage")]
    pub(crate) fn broken_by(mut self, sabotage: Option<crate::sabotage::Sabotage>) -> Log {
        self.keeps_members = sabotage == Some(crate::sabotage::Sabotage::KeepTruncatedMembers);
        self
    }

    /// The current members: the newest in the log, committed or not.
    pub(crate) fn membership(&self) -> &Arc<Membership> {
        self.members.current()
    }

    /// Whether a node has a vote, or had one whose removal is not known to be committed: that
    /// change may still be replaced, or need this node's vote to be committed.
    pub(crate) fn may_have_vote(&self, id: NodeId) -> bool {
        self.members.any_since(self.committed, id)
    }

    /// The index of the current membership.
    pub(crate) fn membership_since(&self) -> Index {
        self.members.since()
    }

    /// The members as of the last applied entry.
    pub(crate) fn membership_applied(&self) -> &Arc<Membership> {
        self.members.at(self.applied)
    }

    /// The members as of an index that is kept.
    pub(crate) fn membership_at(&self, index: Index) -> &Arc<Membership> {
        self.members.at(index)
    }

    pub(crate) fn last(&self) -> EntryId {
        debug_assert_eq!(self.last, self.find_last());
        self.last
    }

    fn find_last(&self) -> EntryId {
        self.entries.back().map_or(self.floor, Entry::id)
    }

    /// The term of the first entry, if there is one.
    pub(crate) fn first_term(&self) -> Option<Term> {
        self.entries.front().map(|entry| entry.term)
    }

    pub(crate) fn floor(&self) -> EntryId {
        self.floor
    }

    pub(crate) fn loaded(&self) -> Index {
        self.loaded
    }

    /// Entries up to `last` whose commands are on disk only.
    pub(crate) fn stored(&self, last: Index) -> impl Iterator<Item = &Entry> {
        let (start, end) = (self.slot_after(self.loaded), self.slot_after(last.max(self.loaded)));
        self.entries.range(start..end).filter(|entry| entry.is_stored())
    }

    /// Puts an entry's command back into memory.
    pub(crate) fn load(&mut self, place: EntryId, payload: Arc<[u8]>) {
        if self.term_at(place.index) == Some(place.term) && self.loaded < place.index {
            let slot = self.slot_after(place.index) - 1;
            let content = &mut self.entries[slot].content;
            if matches!(content, Content::Stored { .. }) {
                *content = Content::Command(payload);
            }
            self.note_loaded();
        }
    }

    fn note_loaded(&mut self) {
        while self.get(self.loaded.next()).is_some_and(|entry| !entry.is_stored()) {
            self.loaded = self.loaded.next();
        }
    }

    pub(crate) fn submitted(&self) -> Index {
        self.submitted
    }

    pub(crate) fn durable(&self) -> Index {
        self.durable
    }

    pub(crate) fn committed(&self) -> Index {
        self.committed
    }

    pub(crate) fn handed(&self) -> Index {
        self.handed
    }

    pub(crate) fn applied(&self) -> Index {
        self.applied
    }

    /// The term at an index from the floor to the end; `None` elsewhere.
    pub(crate) fn term_at(&self, index: Index) -> Option<Term> {
        if index == self.floor.index {
            return Some(self.floor.term);
        }
        self.get(index).map(|entry| entry.term)
    }

    pub(crate) fn get(&self, index: Index) -> Option<&Entry> {
        let slot = index.0.checked_sub(self.floor.index.next().0)?;
        let entry = self.entries.get(usize::try_from(slot).ok()?)?;
        assert!(entry.index == index, "an entry is in its slot");
        Some(entry)
    }

    /// The last position with neither index nor term above `place`: the last one at which this log
    /// can agree with another that holds `place`. At least the floor, since every leader holds it.
    pub(crate) fn last_agreeable(&self, place: EntryId) -> EntryId {
        let within = self.slot_after(place.index);
        let slot = self.entries.partition_point(|entry| entry.term <= place.term).min(within);
        match slot.checked_sub(1) {
            Some(slot) => self.entries[slot].id(),
            None => self.floor,
        }
    }

    pub(crate) fn append(&mut self, entry: Entry) {
        let last = self.last();
        assert!(entry.index == last.index.next(), "an entry continues the log");
        assert!(last.term <= entry.term, "terms ascend along the log");
        note(&mut self.members, &entry);
        if self.loaded == last.index && !entry.is_stored() {
            self.loaded = entry.index;
        }
        self.last = entry.id();
        self.entries.push_back(entry);
    }

    /// Appends the new ones among `entries`, which continue a position that this log holds. The
    /// first entry of another term replaces the log from there on.
    pub(crate) fn merge(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            if self.last().index < entry.index {
                self.append(entry);
                continue;
            }
            // At or below the floor all logs agree.
            let conflicts = self.floor.index < entry.index
                && self.term_at(entry.index).is_some_and(|term| term != entry.term);
            if conflicts {
                self.truncate(entry.index);
                self.append(entry);
            }
        }
    }

    /// Removes the entries from `from` on. Their copies on disk will be overwritten, so they no
    /// longer count as submitted.
    pub(crate) fn truncate(&mut self, from: Index) {
        assert!(self.committed < from, "committed entries are never truncated");
        let kept = self.slot_after(from).checked_sub(1).expect("truncated above the floor");
        self.entries.truncate(kept);
        self.last = self.find_last();
        #[cfg(feature = "sabotage")]
        let from_members = if self.keeps_members { Index(u64::MAX) } else { from };
        #[cfg(not(feature = "sabotage"))]
        let from_members = from;
        self.members.truncate(from_members);
        let last = self.last().index;
        self.submitted = self.submitted.min(last);
        self.durable = self.durable.min(last);
        self.loaded = self.loaded.min(last);
        assert!(last.next() == from, "the log ends just before the truncated entries");
    }

    /// Entries from `first` on that take at most `bytes_max` bytes of memory, but at least one
    /// entry.
    pub(crate) fn entries_from(&self, first: Index, bytes_max: usize) -> Vec<Entry> {
        assert!(self.floor.index < first, "only entries in memory can be sent");
        let start = self.slot_after(first) - 1;
        let mut bytes = 0;
        let fits = |entry: &&Entry| {
            let is_first = entry.index == first;
            bytes += entry.bytes();
            is_first || bytes <= bytes_max
        };
        self.entries.range(start..).take_while(fits).cloned().collect()
    }

    /// Returns the entries that were not submitted for writing, and marks them as submitted.
    pub(crate) fn submit(&mut self) -> impl Iterator<Item = Entry> {
        let after = std::mem::replace(&mut self.submitted, self.last.index);
        self.range(after, self.submitted)
    }

    /// The last entry, if it is not known to be durable.
    pub(crate) fn last_if_not_durable(&self) -> Option<EntryId> {
        assert!(self.submitted == self.last().index, "called after all entries were submitted");
        (self.durable < self.submitted).then(|| self.last())
    }

    /// The disk holds everything up to `place`, as it was when submitted. It is durable here only
    /// if the entry is still the same. The caller guarantees that no entry submitted in the current
    /// term was replaced and put back since.
    pub(crate) fn persisted(&mut self, place: EntryId) {
        let still_here =
            self.durable < place.index && self.term_at(place.index) == Some(place.term);
        if still_here {
            assert!(place.index <= self.submitted, "only submitted entries become durable");
            self.durable = place.index;
        }
    }

    /// Entries up to `index` are committed. Does nothing if that is known.
    pub(crate) fn commit(&mut self, index: Index) {
        assert!(index <= self.last().index, "only existing entries can be committed");
        self.committed = self.committed.max(index);
    }

    /// Returns the committed entries that were not returned before, for applying. Entries whose
    /// commands are on disk only wait until they are loaded.
    pub(crate) fn take_committed(&mut self) -> impl Iterator<Item = Entry> {
        let end = self.committed.min(self.submitted).min(self.loaded);
        let after = std::mem::replace(&mut self.handed, end);
        self.range(after, end)
    }

    /// The state machine has applied entries up to `index`.
    pub(crate) fn set_applied(&mut self, index: Index) {
        assert!(self.applied <= index, "the applied index never decreases");
        assert!(index <= self.handed, "only entries handed out can be applied");
        self.applied = index;
    }

    /// Restarts the log after a snapshot: everything up to its last entry is applied. Later entries
    /// stay if they `continue` the same history.
    pub(crate) fn restore(&mut self, snapshot: &Snapshot, continues: bool) {
        let place = snapshot.last;
        assert!(self.committed < place.index, "the snapshot is ahead of the commit index");
        let kept = if continues { self.slot_after(place.index) } else { self.entries.len() };
        self.entries.drain(..kept);
        if !continues {
            self.submitted = place.index;
            self.durable = place.index;
        }
        self.floor = place;
        self.last = self.find_last();
        self.submitted = self.submitted.max(place.index);
        self.durable = self.durable.max(place.index);
        self.committed = place.index;
        self.handed = place.index;
        self.applied = place.index;
        self.loaded = place.index;
        self.members = Members::new(place.index, Arc::clone(&snapshot.membership));
        for entry in &self.entries {
            note(&mut self.members, entry);
        }
        self.note_loaded();
    }

    /// Releases entries up to `index`, but none that is not known to be durable.
    pub(crate) fn compact(&mut self, index: Index) {
        assert!(index <= self.applied, "only applied entries may be released");
        let floor = index.min(self.durable);
        if self.floor.index < floor {
            while self.floor.index < floor {
                self.floor = self.entries.pop_front().expect("applied entries exist").id();
            }
            self.members.compact(floor);
            // Most logs are idle most of the time, so memory taken in a burst is released. A little
            // stays, so that a log which is emptied after every write does not allocate each time.
            let room = (self.entries.len() * 2).max(CAPACITY_KEPT);
            if 2 * room < self.entries.capacity() {
                self.entries.shrink_to(room);
            }
        }
    }

    pub(crate) fn release_memory(&mut self) {
        self.entries.shrink_to_fit();
    }

    /// Heap memory, without that of entries and members.
    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.entries.capacity() * size_of::<Entry>() + self.members.heap_bytes()
    }

    #[cfg(test)]
    pub(crate) fn capacity(&self) -> usize {
        self.entries.capacity()
    }

    /// Entries that were submitted for writing and are not applied.
    pub(crate) fn unapplied(&self) -> Vec<Entry> {
        let after = self.applied.min(self.submitted);
        self.range(after, self.submitted).collect()
    }

    /// Entries `(after, last]`.
    fn range(&self, after: Index, last: Index) -> impl Iterator<Item = Entry> {
        assert!(after <= last, "the range is not reversed");
        (self.slot_after(after)..self.slot_after(last)).map(|slot| self.entries[slot].clone())
    }

    /// The slot of the first entry above `index`, at most the number of entries.
    fn slot_after(&self, index: Index) -> usize {
        let slot =
            usize::try_from(index.0.saturating_sub(self.floor.index.0)).unwrap_or(usize::MAX);
        slot.min(self.entries.len())
    }
}

/// Records the membership of an entry, if it changes the members.
fn note(members: &mut Members, entry: &Entry) {
    if let Content::Membership(membership) = &entry.content {
        members.push(entry.index, Arc::clone(membership));
    }
}
