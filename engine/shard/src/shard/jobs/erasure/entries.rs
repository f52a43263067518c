//! The step of a pass that drops entries from the memory of the Raft nodes.

use model::ids::{GroupId, Now};
use raft::{Index, Role};

use super::absences::Absences;
use super::{Parts, Pass};

impl Pass {
    /// Drops the pass's entries, group by group. Returns whether that is done.
    pub(super) fn drop_entries(
        &mut self,
        parts: &mut Parts,
        absences: &mut Absences,
        now: Now,
    ) -> bool {
        while let Some(&(group, index)) = self.in_memory.last() {
            let is_selected = self.up_to.get(&group) == Some(&index);
            if is_selected && absences.postpone(parts, group, index, now) {
                // A member has gone down since the selection. The entries stay, so this pass must
                // not report the group.
                self.up_to.remove(&group);
            } else if !forget_entries(parts, group, index) {
                return false;
            }
            self.in_memory.pop();
        }
        true
    }
}

/// Drops entries of a group from memory. Returns whether that is done: a follower that answers
/// may still need them. One that is down gets a snapshot.
fn forget_entries(parts: &mut Parts, group: GroupId, up_to: Index) -> bool {
    // The entries before a split are those of the parent.
    let placement = parts.options.placement;
    if let Some(parent) = placement.parent(group).filter(|it| parts.machine.splits.exists(*it)) {
        let made_by =
            parts.machine.splits.lineage(group)[usize::from(placement.made_by(group)) - 1];
        let applied = parts.group(parent).applied().index;
        if !forget_entries(parts, parent, up_to.min(made_by.index).min(applied)) {
            return false;
        }
    }
    let slot = parts.options.slot_of(group);
    let is_passed = parts.exports.passed(slot).is_none_or(|passed| up_to <= passed);
    let group = &mut parts.groups[slot];
    let leads = group.node.status().role == Role::Leader;
    let is_needed = leads && group.node.progress().any(|peer| peer.active && peer.matched < up_to);
    if !is_passed || is_needed {
        return false;
    }
    group.drop_kept(|index, _| index <= up_to);
    // The node retains entries that were dropped before its own log had them.
    group.node.compact(up_to.min(group.node.status().applied));
    true
}
