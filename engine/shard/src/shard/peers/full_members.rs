//! Keeps a leader with room from filling the logs of members without any. A member that takes
//! entries while its reserve is short may become unable to flush. Without a quorum that can write,
//! not even a deletion would commit.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::Now;
use raft::{Body, Index, Message, NodeId, PeerState, PeerStatus};

use crate::cluster::connectivity::SETTLED_MICROS;
use crate::cluster::peer::PeerMessage;
use crate::cluster::tag;
use crate::shard::Shard;
use crate::shard::groups::replica::{Contents, Replica};

#[derive(Debug, Default)]
pub(crate) struct FullMembers {
    /// The nodes that have reported a full disk, until their pulses say that they are ready.
    pub(super) nodes: BTreeSet<NodeId>,
    /// The slots of the groups whose leaders this shard has told since its last pulse.
    pub(super) told: BTreeSet<usize>,
    /// The leaders that have committed entries for which this shard has had no room, by slot.
    pub(crate) ahead: BTreeMap<usize, NodeId>,
    /// When this shard got its first Raft message. Its peers connect about then.
    pub(super) first_message_at: Option<u64>,
}

impl Shard {
    /// Tells a leader with further entries if the disk is full.
    pub(super) fn report_no_room(&mut self, slot: usize, message: &Message) {
        let is_full = self.log_writes.lacks_room && self.files.space.no_space_to_write();
        if !(is_full || self.files.space.lacks_snapshot_room) {
            return;
        }
        let Body::Append { entries, committed, .. } = &message.body else { return };
        let (group, full) = (&self.groups[slot], &mut self.neighbours.full);
        let is_behind = group.node.status().last < *committed;
        if is_behind {
            full.ahead.insert(slot, message.from);
        }
        if is_full && (is_behind || !entries.is_empty()) && full.told.insert(slot) {
            self.turn.sends.push((message.from, PeerMessage::NoRoom { group: group.id }));
        }
    }

    /// Whether this node declines a leader's entries, since its log would take room that a
    /// checkpoint or a snapshot needs.
    pub(super) fn declines_entries(&self, slot: usize, is_committed: bool, now: Now) -> bool {
        let space = &self.files.space;
        // A log that cannot write its backlog would acknowledge further entries no sooner.
        let is_stuck = space.no_space_to_write() && self.has_backlog();
        let is_sparse = space.sparse.is_some_and(|it| self.wal.current_segment() <= Some(it));
        let needs_room = || {
            // After a start, entries can arrive before the first pulse of another voter.
            let first_at = self.neighbours.full.first_message_at;
            let is_starting = first_at.is_none_or(|at| now.monotonic < at + SETTLED_MICROS);
            // An erasure may wait for a snapshot that releases old segments.
            let is_erasing = space.no_space() && !self.machine.unerased.is_empty();
            let is_tight = space.reserve.is_short() || is_erasing;
            is_starting || (is_tight && self.others_have_quorum(slot, is_committed))
        };
        ((is_stuck || (is_sparse && needs_room())) && self.is_placement_stable(slot))
            || self.spares_reserve(slot, is_committed)
    }

    /// Commits the log up to the entry before a leader's declined ones. The leader's heartbeats
    /// name the last entry that it has sent, so this node rejects them. Entries that it never
    /// applied would keep their segments.
    pub(super) fn commit_before_declined(&mut self, slot: usize, message: &Message) {
        let Body::Append { previous, committed, .. } = message.body else { return };
        let group = &mut self.groups[slot];
        let status = group.node.status();
        if previous.index <= committed
            && (status.term, status.leader) == (message.term, Some(message.from))
            && self.machine.splits.exists(group.id)
            && group.replica == Replica::Running(Contents::Applied)
            && group.commit_known(previous)
        {
            self.wake(slot);
        }
    }

    /// Whether this node declines a group's entries and snapshots, and leaves the group to the
    /// other voters. An eviction ends with a flush, which needs what is left of the reserve.
    /// Deletions end with one too, and the log must not take all the room that they free.
    pub(super) fn spares_reserve(&self, slot: usize, is_committed: bool) -> bool {
        let space = &self.files.space;
        let awaits_flush = || {
            space.checkpoint_retry_at.is_some()
                && self.groups.iter().any(|it| it.replica.has_early_changes())
        };
        space.reserve.is_short()
            && (self.options.has_archive || self.has_backlog() || awaits_flush())
            && self.is_placement_stable(slot)
            && self.others_have_quorum(slot, is_committed)
    }

    fn others_have_quorum(&self, slot: usize, is_committed: bool) -> bool {
        let (voters, own) = (&self.groups[slot].node.membership().voters, self.options.cluster.own);
        // If another voter is full too, a deletion may need this node for its commit.
        let continues = |id: &&NodeId| {
            **id != own
                && self.is_alive(**id, slot)
                && (is_committed || self.neighbours.is_ready(**id))
        };
        voters.len() < 2 * voters.iter().filter(continues).count()
    }

    fn has_backlog(&self) -> bool {
        self.files.space.reserve.room_to_rewrite() <= self.wal.backlog_bytes() as u64
    }

    /// Whether no removal or split of a group is due. Only entries or a snapshot bring those.
    fn is_placement_stable(&self, slot: usize) -> bool {
        let group = &self.groups[slot];
        group.wanted.contains(&tag(self.options.cluster.own))
            && self.targets.doublings.ordered <= self.machine.splits.range(group.id).doublings
            && !group.node.membership().is_joint()
    }

    /// Whether a group's entries could commit only with a member whose disk is full.
    pub(crate) fn needs_full_member(&self, slot: usize) -> bool {
        let (full, own) = (&self.neighbours.full.nodes, self.options.cluster.own);
        if full.is_empty() {
            return false;
        }
        let node = &self.groups[slot].node;
        let (voters, first) = (&node.membership().voters, node.status().first);
        // A new leader has matched nothing yet.
        let is_far_behind = |it: PeerStatus| {
            it.state == PeerState::Snapshot || (Index(0) < it.matched && it.matched.next() < first)
        };
        let needs_snapshot = |id| node.progress().any(|it| it.id == id && is_far_behind(it));
        let takes_entries = |&&id: &&NodeId| {
            id == own || (!full.contains(&id) && self.is_alive(id, slot) && !needs_snapshot(id))
        };
        voters.iter().any(|id| full.contains(id))
            && 2 * voters.iter().filter(takes_entries).count() <= voters.len()
    }
}
