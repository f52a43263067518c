//! Which groups exist on this shard, and which sessions each of them has. See [`model::doubling`].
//!
//! A group that is not a founding one begins here in one of two ways: its parent applies the entry
//! that splits it, or its snapshot is installed. In the second case the parent may still be before
//! that entry. The parent then has a *gap*: the child's sessions are newer than its own, and it
//! skips its entries for them.

use std::collections::BTreeMap;

use model::doubling::HashRange;
use model::ids::{GroupId, Placement};
use raft::EntryId;

use crate::state::machine::Machine;
use crate::state::sessions::Slot;

/// The entries that split a group and its ancestors, one for each doubling.
pub type Lineage = Vec<EntryId>;

#[derive(Debug)]
pub(crate) struct Splits {
    pub(crate) placement: Placement,
    /// The groups that have split here, and all that exist here and are no founding groups.
    lineages: BTreeMap<GroupId, Lineage>,
    /// The length of the longest lineage.
    most: u8,
    /// How often a lineage was set.
    pub(crate) changes: u64,
}

impl Default for Splits {
    fn default() -> Splits {
        Splits::new(Placement::new(1, 1))
    }
}

/// The number of doublings that a lineage stands for.
pub(crate) fn doublings(lineage: &[EntryId]) -> u8 {
    u8::try_from(lineage.len()).unwrap_or(u8::MAX)
}

impl Splits {
    pub(crate) fn new(placement: Placement) -> Splits {
        Splits { placement, lineages: BTreeMap::new(), most: 0, changes: 0 }
    }

    /// The most doublings that any group here has behind it.
    pub(crate) fn most(&self) -> u8 {
        self.most
    }

    pub(crate) fn exists(&self, group: GroupId) -> bool {
        group.0 < self.placement.groups() || self.lineages.contains_key(&group)
    }

    pub(crate) fn lineage(&self, group: GroupId) -> &[EntryId] {
        self.lineages.get(&group).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn lineages(&self) -> impl Iterator<Item = (GroupId, &Lineage)> {
        self.lineages.iter().map(|(group, lineage)| (*group, lineage))
    }

    /// The sessions of a group that exists, a gap included.
    pub(crate) fn range(&self, group: GroupId) -> HashRange {
        HashRange { group, doublings: doublings(self.lineage(group)) }
    }

    /// Whether a group can have this lineage.
    pub(crate) fn is_possible(&self, group: GroupId, lineage: &[EntryId]) -> bool {
        self.placement.can_have_range(HashRange { group, doublings: doublings(lineage) })
    }

    /// The youngest group that exists here and has, or once had, a hash slot.
    pub(crate) fn nearest(&self, hash_slot: u32) -> GroupId {
        let groups = (0..=self.most).rev().map(|it| self.placement.group_of_slot(hash_slot, it));
        groups.into_iter().find(|group| self.exists(*group)).expect("founding groups exist")
    }

    /// The group that has a hash slot, as far as this shard knows. It may not exist here: a
    /// snapshot of its parent has shown the split.
    pub(crate) fn home_of_slot(&self, hash_slot: u32) -> GroupId {
        self.placement.group_of_slot(hash_slot, self.range(self.nearest(hash_slot)).doublings)
    }

    /// The same for a session.
    pub(crate) fn home(&self, session: &str) -> GroupId {
        if self.most == 0 {
            return self.placement.founding_group(session);
        }
        self.home_of_slot(self.placement.hash_slot(session))
    }

    /// Whether another group exists here that has a part of a range.
    pub(crate) fn has_gap(&self, range: HashRange) -> bool {
        range.doublings < self.most
            && self.placement.parts(range, self.most).skip(1).any(|part| self.exists(part))
    }

    /// The entry that splits a group with a gap next, as a descendant's lineage shows it.
    pub(crate) fn next_split(&self, group: GroupId) -> Option<EntryId> {
        let range = Some(self.range(group)).filter(|it| self.exists(group) && self.has_gap(*it))?;
        let mut descendants = self.placement.parts(range, self.most).skip(1);
        descendants.find_map(|it| self.lineage(it).get(usize::from(range.doublings)).copied())
    }

    /// Whether a group has all sessions of its range.
    pub(crate) fn is_whole(&self, group: GroupId) -> bool {
        self.most == 0 || (self.exists(group) && !self.has_gap(self.range(group)))
    }

    /// Records a group's lineage, by which it exists.
    pub(crate) fn set(&mut self, group: GroupId, lineage: Lineage) {
        if !lineage.is_empty() {
            self.most = self.most.max(doublings(&lineage));
            self.lineages.insert(group, lineage);
            self.changes += 1;
        }
    }
}

/// What a split did on this replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SplitOutcome {
    /// The child begins, with its half of the sessions.
    Made(GroupId),
    /// Nothing moved: a snapshot has brought the child before, or the entry repeats an earlier one.
    Nothing,
}

impl Machine {
    /// Applies the entry that splits a group.
    pub(crate) fn split(&mut self, group: GroupId, doubling: u8, entry: EntryId) -> SplitOutcome {
        let mut lineage = self.splits.lineage(group).to_vec();
        lineage.push(entry);
        if doublings(&lineage) != doubling || !self.splits.is_possible(group, &lineage) {
            return SplitOutcome::Nothing;
        }
        self.splits.set(group, lineage.clone());
        let child = self.splits.placement.child(group, doubling);
        if self.splits.exists(child) {
            return SplitOutcome::Nothing;
        }
        self.recent.share(group, child);
        self.take_range(child, lineage, false);
        SplitOutcome::Made(child)
    }

    /// Gives a group the lineage that an entry or a snapshot shows. If the group begins by that, it
    /// takes its sessions and deletions from the ancestor that had them here. Skipped entries may
    /// hold text of sessions that never existed here.
    pub(crate) fn take_range(&mut self, group: GroupId, lineage: Lineage, skips_entries: bool) {
        let placement = self.splits.placement;
        let ancestor = (!self.splits.exists(group)).then(|| self.splits.nearest(group.0));
        let before = self.splits.range(group).doublings.max(placement.made_by(group));
        self.splits.set(group, lineage);
        if let Some(ancestor) = ancestor {
            self.take_from(ancestor, group);
        }
        // The snapshot lacks the sessions that went to the children of these doublings.
        let had_state =
            skips_entries || 0 < self.by_group.len(group) || self.deletions.has_group(group);
        for doublings in (before + 1..=self.splits.range(group).doublings).filter(|_| had_state) {
            self.leftovers.add(HashRange { group: placement.child(group, doublings), doublings });
        }
    }

    fn take_from(&mut self, ancestor: GroupId, group: GroupId) {
        let placement = self.splits.placement;
        assert!(self.frames.values().all(|it| it.group() != ancestor), "no snapshot lists them");
        let range = HashRange { group, doublings: placement.made_by(group) };
        let moves = |id: &str| placement.contains(range, placement.hash_slot(id));
        let slots = self.of_group(ancestor);
        let moved: Vec<Slot> = slots.filter(|it| moves(self.sessions.id(*it).as_str())).collect();
        // A running flush need not capture them: a checkpoint's lineages say where its sessions
        // belong.
        for slot in &moved {
            self.by_group.remove(ancestor, *slot);
            self.by_group.push(group, *slot);
            self.pending_texts.remove(*slot, self.sessions.get(*slot));
            self.sessions.get_mut(*slot).group = group;
            if !self.sessions.is_gone(*slot) {
                self.pending_texts.add(*slot, self.sessions.get(*slot));
            }
            if let Some(archiving) = &mut self.archiving {
                archiving.move_session(*slot, ancestor, group);
            }
        }
        self.archiving.iter_mut().for_each(|archiving| archiving.split(ancestor, group));
        self.deletions.move_some(ancestor, group, moves);
    }
}
