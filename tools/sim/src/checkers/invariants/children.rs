//! Groups that are split from others. For the checker, all entries up to the one that made such a
//! group are committed and have left its log.

use std::sync::Arc;

use histories::verdict::Kind;
use raft::{EntryId, Membership, NodeId};

use super::{RaftChecker, UNKNOWN};

impl RaftChecker {
    /// A group begins on a node after an entry of its parent. All nodes must agree on that entry.
    pub(crate) fn begins(&mut self, group: u32, parent: u32, entry: EntryId, id: NodeId) {
        let EntryId { term, index } = entry;
        if !self.children.contains_key(&group) {
            let members = self.members_before(parent, entry).cloned();
            let members = members.map_or_else(|| Arc::clone(self.first_members(parent)), Arc::new);
            self.children.insert(group, (entry, members));
            self.tells(parent, index);
            let (known, _) = self.group(group);
            known.committed = vec![(term, term); usize::try_from(index.0).expect("in memory")];
            known.entries.insert((index, term), (UNKNOWN, None));
            known.reported = index;
        }
        let first = self.children[&group].0;
        let (known, findings) = self.group(group);
        if first != entry {
            let text = format!("group {group} begins after {first:?}, and at {id} after {entry:?}");
            findings.add(Kind::StateMachineSafety, text);
        }
        let node = known.nodes.entry(id).or_default();
        if node.floor < index {
            node.floor = index;
            node.floor_term = term;
        }
        node.floor_ever = node.floor_ever.max(index);
    }

    /// The groups that splits have made, ascending.
    pub(crate) fn children(&self) -> impl Iterator<Item = u32> {
        self.children.keys().copied()
    }

    /// Whether a group that a split has made has had a leader. A group of one sends no message
    /// that would show it.
    pub(crate) fn has_been_led(&self, group: u32) -> bool {
        self.children.get(&group).is_some_and(|(split, members)| {
            split.index < self.committed(group) || members.voters.len() == 1
        })
    }

    /// The members that a group began with.
    pub(super) fn first_members(&self, group: u32) -> &Arc<Membership> {
        self.children
            .get(&group)
            .map_or_else(|| &self.first[group as usize], |(_, members)| members)
    }
}
