//! Frees the disk of a follower that has no room for the entries that would free it.
//!
//! The other members continue without a full follower. It then has no room for the entries that
//! precede a deletion or an archiver's mark, or for a snapshot. So it asks the leader for those
//! [deletions] and [marks], and carries them out. Erasure and eviction then free the room.
//!
//! The group's state then matches no entry. Until it has installed a snapshot, the follower applies
//! no entry, sends no snapshot and does not become leader.
//!
//! An early mark has no digest, so until the snapshot the follower reads a session's newest history
//! in a packed archive. If it restarts before its next checkpoint, it can report the blocks that it
//! has overwritten as damaged until it has caught up.

mod deletions;
mod marks;

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use model::ids::{Duration, Instant, Now};
use raft::{Index, NodeId};

use self::deletions::Deletions;
use self::marks::Marks;
use super::{Next, Notice, Offered};
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::files::file_set::FileSet;
use crate::readers::tails::Tails;
use crate::shard::groups::group::Groups;
use crate::shard::{GroupSlot, Options};
use crate::state::machine::Machine;
use crate::tables::cache::PageCache;

/// The time between two checks. A group that has applied nothing since the last one is stuck.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct EarlyChanges {
    /// The groups that were behind at the last check, by slot.
    behind: BTreeMap<GroupSlot, Behind>,
    check_at: Instant,
    deletions: Deletions,
    marks: Marks,
}

#[derive(Debug, Clone, Copy)]
struct Behind {
    leader: NodeId,
    applied: Index,
    /// The last deletion that was carried out, or `applied`.
    done: Index,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a mut Groups,
    pub(crate) machine: &'a mut Machine,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) files: &'a mut FileSet,
    pub(crate) tails: &'a mut Tails,
    /// The leaders that have continued without this full shard since the last check, by slot.
    pub(crate) ahead: &'a mut BTreeMap<GroupSlot, NodeId>,
    pub(crate) sends: &'a mut Vec<(NodeId, PeerMessage)>,
}

impl EarlyChanges {
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        self.deletions.work(parts, &mut self.behind) | self.marks.work(parts, &self.behind, now)
    }

    /// Finds the groups that are stuck.
    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Next {
        if now.monotonic < self.check_at {
            return Next::Idle;
        }
        self.check_at = now.monotonic + CHECK_INTERVAL;
        let (before, mut stuck) = (std::mem::take(&mut self.behind), Vec::new());
        for (slot, leader) in std::mem::take(parts.ahead) {
            let applied = parts.groups[slot].applied().index;
            let known = before.get(&slot).filter(|it| it.applied == applied);
            stuck.extend(known.map(|_| slot));
            let done = known.map_or(applied, |it| it.done);
            self.behind.insert(slot, Behind { leader, applied, done });
        }
        self.marks.begin_round(parts, &stuck, now);
        self.deletions.begin_round(parts, &self.behind, stuck);
        Next::Idle
    }

    pub(crate) fn receive(&mut self, parts: &mut Parts, notice: Notice, _: Now) -> Offered {
        let Notice::EarlyChange { from, slot, step } = notice else {
            return ControlFlow::Continue(notice);
        };
        match *step {
            SnapshotStep::PullDeletions { after } => deletions::respond(parts, from, slot, after),
            SnapshotStep::Deletions { applied, deleted } => {
                self.deletions.received(slot, applied, deleted);
            }
            SnapshotStep::PullMarks { after, sessions } => {
                self.marks.requested(from, slot, after, sessions);
            }
            SnapshotStep::Marks { applied, marks } => self.marks.received(slot, applied, marks),
            _ => unreachable!("the other steps belong to snapshots"),
        }
        ControlFlow::Break(Next::Again)
    }
}

impl Behind {
    /// Whether the group is still at its entry and would stay there, and its log lacks an entry
    /// that the leader has applied.
    fn may_change(&self, parts: &Parts, slot: GroupSlot, leader_applied: Index) -> bool {
        let (group, status) = (&parts.groups[slot], parts.groups[slot].node.status());
        parts.files.space.no_space()
            && group.applied().index == self.applied
            && status.committed == self.applied
            && status.last < leader_applied
            && group.replica.is_running()
            && !group.replica.is_dropped()
    }
}

/// Whether a group has split after an entry. A member whose log has the split must apply it,
/// or the new group would lack its copy.
fn has_split(parts: &Parts, slot: GroupSlot, after: Index) -> bool {
    parts.machine.splits.lineage(parts.groups[slot].id).iter().any(|it| after < it.index)
}

/// Notes that a group's state is ahead of its log.
fn note_change(parts: &mut Parts, slot: GroupSlot) {
    let group = &mut parts.groups[slot];
    assert_eq!(
        group.node.status().committed,
        group.applied().index,
        "no entry needs the old state"
    );
    group.replica.note_early_change();
    parts.files.has_changes = true;
}

fn send(parts: &mut Parts, to: NodeId, slot: GroupSlot, step: SnapshotStep) {
    parts.sends.push((to, PeerMessage::Snapshot { group: parts.groups[slot].id, step }));
}
