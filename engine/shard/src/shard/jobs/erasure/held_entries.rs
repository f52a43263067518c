//! Drops the entries of a pass from the memory of the Raft nodes, once no member needs them.
//!
//! No pass waits for that, so a member that stays behind delays only its own group's report. It
//! never delays the erasure of files. Only a member's running snapshot holds entries without a
//! deadline, since dropping them would make a slow snapshot begin again for ever.

use std::collections::{BTreeMap, VecDeque};

use model::ids::{Duration, GroupId, Instant, Now};
use model::limits::ERASURE_LAG_WAIT;
use raft::{Index, PeerStatus};

use super::{Notice, Parts};

#[derive(Debug, Default)]
pub(super) struct HeldEntries {
    /// At most two for each group, oldest first. Later passes extend only the second, so they
    /// cannot keep a follower that makes progress from passing the first.
    groups: BTreeMap<GroupId, VecDeque<Hold>>,
}

#[derive(Debug, Clone, Copy)]
struct Hold {
    /// The last entry to drop.
    up_to: Index,
    /// The entry to report as erased then, if a complete pass has covered one.
    report: Option<Index>,
    /// From then on a follower that answers but stays behind counts as down.
    lagging_until: Instant,
    /// From then on a follower that is down needs a snapshot.
    absent_until: Instant,
}

impl HeldEntries {
    /// Drops a group's entries now if it can. `postponed_until` ends the wait for absent members
    /// that has preceded this pass, so that they do not get a second one.
    pub(super) fn add(
        &mut self,
        parts: &mut Parts,
        (group, up_to): (GroupId, Index),
        postponed_until: Option<Instant>,
        now: Now,
    ) {
        let lagging_until = now.monotonic + ERASURE_LAG_WAIT;
        let pause_end = lagging_until.saturating_add(parts.options.erase_pause);
        let absent_until = postponed_until.unwrap_or(pause_end);
        let hold = Hold { up_to, report: None, lagging_until, absent_until };
        if drop_entries(parts, group, hold, now) {
            return;
        }

        let holds = self.groups.entry(group).or_default();
        match holds.get_mut(1) {
            Some(second) => second.up_to = second.up_to.max(up_to),
            None => holds.push_back(hold),
        }
    }

    /// Reports a group as erased up to an entry, once its entries have left memory.
    pub(super) fn report(&mut self, parts: &mut Parts, group: GroupId, index: Index) {
        match self.groups.get_mut(&group).and_then(VecDeque::back_mut) {
            Some(newest) => newest.report = Some(index),
            None => parts.machine.unerased.note_erased(group, index),
        }
    }

    pub(super) fn release(&mut self, parts: &mut Parts, now: Now) {
        let mut has_reported = false;
        self.groups.retain(|group, holds| {
            while let Some(hold) = holds.pop_front_if(|it| drop_entries(parts, *group, *it, now)) {
                if let Some(index) = hold.report {
                    parts.machine.unerased.note_erased(*group, index);
                    has_reported = true;
                }
            }
            !holds.is_empty()
        });
        if has_reported {
            parts.notices.push_back(Notice::ReceiptsDue(Instant::ZERO));
        }
    }
}

/// Returns whether the entries are gone.
fn drop_entries(parts: &mut Parts, group: GroupId, hold: Hold, now: Now) -> bool {
    // The entries before a split are those of the parent.
    let placement = parts.options.placement;
    if let Some(parent) = placement.parent(group).filter(|it| parts.machine.splits.exists(*it)) {
        let made_by =
            parts.machine.splits.lineage(group)[usize::from(placement.made_by(group)) - 1];
        let up_to = hold.up_to.min(made_by.index).min(parts.group(parent).applied().index);
        if !drop_entries(parts, parent, Hold { up_to, ..hold }, now) {
            return false;
        }
    }
    if is_needed(parts, group, hold, now) {
        return false;
    }
    let slot = parts.options.slot_of(group);
    let outdated = parts.exports.receivers(slot).filter(|(_, has)| *has < hold.up_to);
    parts.outdated_exports.extend(outdated.map(|(node, _)| (slot, node)));
    let group = &mut parts.groups[slot];
    group.drop_kept(|index, _| index <= hold.up_to);
    // The node retains entries that were dropped before its own log had them.
    group.node.compact(hold.up_to.min(group.node.status().applied));
    true
}

fn is_needed(parts: &Parts, id: GroupId, hold: Hold, now: Now) -> bool {
    let group = parts.group(id);
    let members = group.node.membership();
    let mut receivers = parts.exports.receivers(parts.options.slot_of(id));
    if receivers.any(|(node, has)| has < hold.up_to && members.is_member(node)) {
        return true;
    }

    let is_awaited = |peer: &PeerStatus| {
        let absence = parts.neighbours.seen_at(peer.id).map(|at| now.monotonic.since(at));
        let is_short = |absence: Duration| absence < parts.options.erase_pause;
        let may_return = now.monotonic < hold.absent_until && absence.is_some_and(is_short);
        (peer.active && now.monotonic < hold.lagging_until)
            || (may_return && !parts.files.space.no_space())
    };
    let mut behind = group.followers_within_log().filter(|peer| peer.matched < hold.up_to);
    behind.any(|peer| members.is_member(peer.id) && is_awaited(&peer))
}
