//! Frees the disk of a follower that has no room for the entries that would free it.
//!
//! The other members continue without a full follower. It then has no room for the entries that
//! precede a deletion or an archiver's mark, or for a snapshot. So it asks the leader for those
//! [deletions] and [marks], and carries them out. Erasure and eviction then free the room.
//!
//! The group's state then matches no entry. Until it has installed a snapshot, the follower applies
//! no entry, sends no snapshot and does not become leader.

mod deletions;
mod marks;

use std::collections::BTreeMap;

use model::ids::Now;
use raft::{Index, NodeId};

use self::deletions::Deletions;
use self::marks::Marks;
use super::{Job, Notice};
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::shard::Shard;

/// Monotonic microseconds between two checks. A group that has applied nothing since the last one
/// is stuck.
const CHECK_MICROS: u64 = 2_000_000;

#[derive(Debug, Default)]
pub(crate) struct EarlyChanges {
    /// The groups that were behind at the last check, by slot.
    behind: BTreeMap<usize, Behind>,
    check_at: u64,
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

impl Job for EarlyChanges {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        self.deletions.work(shard, &mut self.behind);
        self.marks.work(shard, &self.behind, now);
    }

    /// Finds the groups that are stuck.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        if now.monotonic < self.check_at {
            return;
        }
        self.check_at = now.monotonic + CHECK_MICROS;
        let (before, mut stuck) = (std::mem::take(&mut self.behind), Vec::new());
        for (slot, leader) in shard.take_leaders_ahead() {
            let applied = shard.groups[slot].applied().1;
            let known = before.get(&slot).filter(|it| it.applied == applied);
            stuck.extend(known.map(|_| slot));
            let done = known.map_or(applied, |it| it.done);
            self.behind.insert(slot, Behind { leader, applied, done });
        }
        self.marks.begin_round(shard, &stuck, now);
        self.deletions.begin_round(shard, &self.behind, stuck);
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, _: Now) -> Option<Notice> {
        let Notice::EarlyChange { from, slot, step } = notice else { return Some(notice) };
        match *step {
            SnapshotStep::PullDeletions { after } => deletions::respond(shard, from, slot, after),
            SnapshotStep::Deletions { applied, deleted } => {
                self.deletions.received(slot, applied, deleted);
            }
            SnapshotStep::PullMarks { after, sessions } => {
                self.marks.requested(from, slot, after, sessions);
            }
            SnapshotStep::Marks { applied, marks } => self.marks.received(slot, applied, marks),
            _ => unreachable!("the other steps belong to snapshots"),
        }
        shard.turn.more_work = true;
        None
    }
}

impl Behind {
    /// Whether the group is still at its entry and would stay there, and its log lacks an entry
    /// that the leader has applied.
    fn may_change(&self, shard: &Shard, slot: usize, leader_applied: Index) -> bool {
        let (group, status) = (&shard.groups[slot], shard.groups[slot].node.status());
        shard.files.space.no_space()
            && group.applied().1 == self.applied
            && status.committed == self.applied
            && status.last < leader_applied
            && group.replica.is_running()
            && !group.replica.is_dropped()
    }
}

/// Whether a group has divided after an entry. A member whose log has the division must apply it,
/// or the new group would lack its copy.
fn has_divided(shard: &Shard, slot: usize, after: Index) -> bool {
    shard.machine.divisions.lineage(shard.groups[slot].id).iter().any(|it| after < it.1)
}

fn send(shard: &mut Shard, to: NodeId, slot: usize, step: SnapshotStep) {
    shard.turn.sends.push((to, PeerMessage::Snapshot { group: shard.groups[slot].id, step }));
}
