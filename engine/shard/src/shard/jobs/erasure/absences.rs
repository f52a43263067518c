//! Leaves a group out of erasure while a member has just gone down.
//!
//! A pass drops a deletion's entry and all before it. A member that lacks them would need a
//! snapshot, and the receipt waits for that member anyway. So its leader postpones the group until
//! the member has caught up, or for one pause between passes since the member was last seen.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::{GroupId, Instant, Now};
use raft::{Index, PeerStatus};

use super::Parts;

#[derive(Debug, Default)]
pub(super) struct Absences {
    /// Until when each postponed group may wait. A deadline stays until a pass has covered the
    /// group, so members that keep failing cannot extend it.
    deadlines: BTreeMap<GroupId, Instant>,
}

impl Absences {
    /// Decides whether a group's deletions and redactions wait for a later pass.
    pub(super) fn postpone(&mut self, parts: &mut Parts, group: GroupId, now: Now) -> bool {
        if parts.files.space.no_space() {
            return false;
        }
        // A member that has returned needs some time before it takes entries.
        if let Some(deadline) = self.deadlines.get(&group) {
            return now.monotonic < *deadline && behind(parts, group).next().is_some();
        }

        let is_down =
            |peer: &PeerStatus| !peer.active || !parts.neighbours.is_alive(peer.id, group);
        let down = behind(parts, group).filter(is_down);
        let seen_at = down.filter_map(|peer| parts.neighbours.seen_at(peer.id)).max();
        let deadline = seen_at.map(|at| at.saturating_add(parts.options.erase_pause));
        let Some(deadline) = deadline.filter(|it| now.monotonic < *it) else { return false };

        self.deadlines.insert(group, deadline);
        parts.facts.erasures_postponed += 1;
        true
    }

    /// The end of a group's wait, if it was postponed.
    pub(super) fn deadline(&self, group: GroupId) -> Option<Instant> {
        self.deadlines.get(&group).copied()
    }

    /// Forgets all other groups. One that has left the node may return, and be postponed again.
    pub(super) fn retain(&mut self, erasing: &BTreeSet<GroupId>) {
        self.deadlines.retain(|group, _| erasing.contains(group));
    }

    /// Notes that a pass has covered groups up to these entries.
    pub(super) fn end_pass(&mut self, up_to: &BTreeMap<GroupId, Index>) {
        self.deadlines.retain(|group, _| !up_to.contains_key(group));
    }
}

/// The members that lack an unerased deletion or redaction, and can still get it from the log.
fn behind(parts: &Parts, id: GroupId) -> impl Iterator<Item = PeerStatus> {
    let (machine, group) = (&*parts.machine, parts.group(id));
    let covered = machine.unerased.covered_up_to(id).unwrap_or(Index(0));
    group.followers_within_log().filter(move |peer| {
        let from = peer.matched.max(covered).next();
        group.node.membership().is_member(peer.id)
            && (machine.deletions.pending_of(id, from).next().is_some()
                || machine.pending_texts.of(id, from).next().is_some())
    })
}
