//! Drops the sessions of groups that have moved to other nodes. They would take memory and disk for
//! ever, and this node would not learn of their deletion.
//!
//! The group's Raft node keeps its term, its vote and the position of its log: it must go on
//! refusing candidates that lack the entry which removed it. But that position no longer stands for
//! a state. So if the group comes back, the node takes no entries, and asks the leader for a
//! snapshot.

use std::collections::BTreeMap;

use model::api::TailEnd;
use model::doubling::HashRange;
use model::ids::{Now, SessionId};
use model::limits::CLEANUP_SECONDS;
use raft::{Index, Life, NodeId, Restored, Snapshot};

use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::cluster::tag;
use crate::shard::Shard;
use crate::shard::groups::group::open_node;
use crate::state::ending::leftovers::Leftover;
use crate::state::machine::Machine;

const SESSIONS_PER_TURN: usize = 256;

/// Groups are named by their slots.
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    /// Groups that had left at the last check, with their last applied entries.
    left: BTreeMap<usize, Index>,
    check_at: u64,
    /// Groups whose sessions are being dropped.
    dropping: Vec<usize>,
    /// A group whose sessions are being loaded for that.
    loading: Option<usize>,
}

impl Cleanup {
    /// The groups whose sessions must all be in memory.
    pub(crate) fn slots(&self) -> impl Iterator<Item = usize> {
        self.dropping.iter().copied().chain(self.loading)
    }

    /// Whether some sessions of a group are gone and others are not. No flush and no import may
    /// begin then.
    pub(crate) fn is_running(&self) -> bool {
        !self.dropping.is_empty()
    }
}

impl Shard {
    /// Begins to drop the groups that had left at the last check too. One that comes back sooner
    /// needs no snapshot.
    pub(crate) fn check_cleanup(&mut self, now: Now) {
        let is_busy = || {
            self.flush.is_running()
                || self.imports.running.is_some()
                || self.cleanup.is_running()
                || self.erases_leftovers()
        };
        if now.monotonic < self.cleanup.check_at || is_busy() {
            return;
        }
        let pause = self.options.erase_pause_micros.min(CLEANUP_SECONDS * 1_000_000);
        self.cleanup.check_at = now.monotonic + pause;
        let before = std::mem::take(&mut self.cleanup.left);
        self.cleanup.loading = None;
        for slot in self.active_groups.former.to_vec() {
            if !self.has_left(slot) {
                continue;
            }
            let applied = self.groups[slot].applied().1;
            let is_due = before.get(&slot) == Some(&applied);
            let range = self.machine.divisions.range(self.groups[slot].id);
            let supersedes = is_due && self.is_held_with_losses(range) && self.tables_rest();
            if supersedes {
                self.machine.supersede(range);
            }
            if supersedes || (is_due && self.is_held(range)) {
                self.begin_drop(slot, now);
                continue;
            }
            self.cleanup.left.insert(slot, applied);
            if is_due && self.cleanup.loading.is_none() {
                (self.cleanup.loading, self.cleanup.check_at) = (Some(slot), now.monotonic);
            }
        }
    }

    /// Whether this node has state of a group, has applied its own removal, and has nothing more to
    /// do in it.
    fn has_left(&self, slot: usize) -> bool {
        let (group, own) = (&self.groups[slot], self.options.cluster.own);
        let (applied, status) = (group.applied().1, group.node.status());
        let has_state = || {
            applied < status.last
                || 0 < self.machine.by_group.len(group.id)
                || self.machine.deletions.has_group(group.id)
                || (self.machine.residency.is_converted && !group.is_dropped && Index(0) < applied)
        };
        let is_idle = || {
            !(group.awake || group.has_waiting() || group.has_reads())
                && applied == status.committed
                && self.log_writes.waiting.iter().all(|write| write.slot != slot)
        };
        !group.wanted.contains(&tag(own))
            && self.targets.complete
            && group.node.is_outside()
            && has_state()
            && is_idle()
            && !self.is_member_since_applied(slot)
    }

    fn begin_drop(&mut self, slot: usize, now: Now) {
        self.drop_exports(slot, now);
        let group = &mut self.groups[slot];
        // Entries behind the removal hold events too. No quorum has counted this node for them.
        let restored = Restored {
            hard_state: group.node.hard_state(),
            snapshot: Snapshot {
                last: group.applied(),
                membership: group.node.membership_applied(),
            },
            entries: Vec::new(),
            tail_uncertain: group.node.is_rejoining().then_some(Life(self.options.life)),
        };
        group.node = open_node(&self.options, group.id, restored);
        group.note_dropped();
        self.machine.leftovers.add(self.machine.divisions.range(group.id));
        self.machine.forget_deletions(group.id);
        self.machine.recent.forget(group.id);
        self.archive_erasure.forget_requests(group.id);
        self.cleanup.dropping.push(slot);
        self.facts.groups_dropped += 1;
        self.turn.more_work = true;
        self.wake(slot);
    }

    /// Drops some sessions.
    pub(crate) fn work_on_cleanup(&mut self) {
        let Some(slot) = self.cleanup.dropping.last() else { return };
        let sessions = &self.machine.sessions;
        let slots = self.machine.by_group.newest_first(self.groups[*slot].id);
        let present = slots.filter(|slot| !sessions.is_gone(*slot)).take(SESSIONS_PER_TURN);
        let ids: Vec<SessionId> = present.map(|slot| sessions.id(slot).clone()).collect();
        if ids.len() < SESSIONS_PER_TURN {
            self.cleanup.dropping.pop();
        }
        for id in ids {
            let place = self.machine.remove(id.as_str());
            self.tails.close_session(place, TailEnd::Lost, &mut self.machine);
        }
        self.turn.more_work = true;
    }

    /// The leftovers for the checkpoint that begins now.
    pub(crate) fn leftovers_for_checkpoint(&mut self) -> Vec<Leftover> {
        // These files may get blocks of sessions that come back.
        let begun = [self.imports.unplaced(), self.repairs.unplaced()].into_iter().flatten();
        let chunk = begun.fold(self.flush.next_number(), u64::min);
        let Machine { leftovers, divisions, .. } = &mut self.machine;
        let is_absent = |part: &HashRange| {
            let home = divisions.home_of_slot(part.group.0);
            !divisions.exists(home) || self.groups[self.options.slot_of(home)].is_dropped
        };
        leftovers.begin_checkpoint(chunk, |range| {
            let doublings = divisions.most();
            let parts = divisions.placement.parts(range, doublings);
            parts.map(|group| HashRange { group, doublings }).filter(is_absent).collect()
        })
    }

    /// Asks a leader for the state of a group that was dropped here, or is damaged.
    pub(crate) fn request_snapshot(&mut self, slot: usize, leader: NodeId) {
        let (group, step) = (self.groups[slot].id, SnapshotStep::Request);
        self.turn.sends.push((leader, PeerMessage::Snapshot { group, step }));
    }

    /// Handles a request for a snapshot. A snapshot that names the node as a member is newer than
    /// all entries that the node acknowledged before it dropped them.
    pub(crate) fn snapshot_requested(&mut self, slot: usize, from: NodeId, now: Now) {
        let node = &self.groups[slot].node;
        if node.status().role.leads()
            && node.membership_applied().is_member(from)
            && !self.exports.has_installed(slot, from)
        {
            self.begin_export(slot, from, now);
        }
    }
}
