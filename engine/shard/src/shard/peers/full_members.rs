//! Keeps a leader with room from filling the logs of members without any. A member that takes
//! entries while its reserve is short may become unable to flush. Without a quorum that can write,
//! not even a deletion would commit.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::{Duration, Instant, Now};
use model::limits::FULL_NODE_BYTES_PER_SECOND;
use raft::{Body, Index, Message, NodeId, PeerState, PeerStatus};

use crate::cluster::admission::{DeclineReason, DiskPressure, FollowerView, admit_entries};
use crate::cluster::connectivity::SETTLING_TIME;
use crate::cluster::peer::PeerMessage;
use crate::cluster::tag;
use crate::shard::groups::replica::{Contents, Replica};
use crate::shard::{GroupSlot, Shard};

/// How long a node counts as declining entries after it has said so. It repeats that at the pace
/// of pulses. A node with room again must catch up at full speed, or it would never become ready.
const DECLINE_TTL: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(crate) struct FullMembers {
    /// The nodes that have reported a full disk, until their pulses say that they are ready.
    pub(super) nodes: BTreeMap<NodeId, FullNode>,
    /// The slots of the groups whose leaders this shard has told in this interval of pulses.
    told: BTreeSet<GroupSlot>,
    /// The leaders that have committed entries for which this shard has had no room, by slot.
    pub(crate) ahead: BTreeMap<GroupSlot, NodeId>,
    /// When this shard got its first Raft message. Its peers connect about then.
    pub(super) first_message_at: Option<Instant>,
}

#[derive(Debug, Default)]
pub(super) struct FullNode {
    pub(super) reported_at: Instant,
    /// For each group, what the node had when it was last sent entries, and when it may get the
    /// same ones again.
    retries: BTreeMap<GroupSlot, (Index, Instant)>,
}

impl FullMembers {
    pub(crate) fn is_empty(&self) -> bool {
        self.nodes.is_empty()
    }

    pub(crate) fn report_again(&mut self) {
        self.told.clear();
    }

    /// A full node takes the entries that remove it from a group, or split one.
    pub(crate) fn retry_at_once(&mut self) {
        self.nodes.values_mut().for_each(|node| node.retries.clear());
    }
}

impl Shard {
    /// Turns the appends that a full member would decline again into heartbeats. Raft repeats them
    /// after each heartbeat, up to a whole message for each group.
    #[cold]
    pub(crate) fn pace_entries(&mut self, slot: GroupSlot, messages: &mut [Message]) {
        if self.groups[slot].node.membership().is_joint() || self.needs_full_member(slot) {
            return;
        }
        let now = self.machine.clock;
        for message in messages {
            let bytes = message.bytes() as u64;
            let Body::Append { entries, .. } = &mut message.body else { continue };
            let full = self.neighbours.full.nodes.get_mut(&message.to);
            let full = full.filter(|it| now < it.reported_at + DECLINE_TTL && !entries.is_empty());
            let peer = self.groups[slot].node.progress().find(|peer| peer.id == message.to);
            let Some((FullNode { retries, .. }, peer)) = full.zip(peer) else { continue };

            if retries.get(&slot).is_some_and(|(had, at)| *had == peer.matched && now < *at) {
                entries.clear();
                continue;
            }
            // Each group has an equal share, so that none keeps the others from a retry.
            let groups = (retries.len() + usize::from(!retries.contains_key(&slot))) as u64;
            let pause = Duration::from_secs(bytes * groups) / FULL_NODE_BYTES_PER_SECOND;
            retries.insert(slot, (peer.matched, now + pause));
        }
    }

    /// Tells a leader with further entries if the disk is full.
    pub(super) fn report_no_room(&mut self, slot: GroupSlot, message: &Message) {
        let is_full = self.log_writes.lacks_room && self.files.space.no_space_to_write();
        if !(is_full || self.files.space.lacks_snapshot_room()) {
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

    /// Declines a leader's entries if the log would take room that a checkpoint or a snapshot
    /// needs.
    pub(super) fn check_disk_room(
        &self,
        slot: GroupSlot,
        is_committed: bool,
        now: Now,
    ) -> Result<(), DeclineReason> {
        let space = &self.files.space;
        // Each replicated append asks, and nearly all disks have room.
        if !space.no_space_to_write() && !space.is_sparse(self.wal.current_segment()) {
            return Ok(());
        }
        admit_entries(self.disk_pressure(now), self.follower_view(slot, is_committed))
    }

    /// Commits the log up to the entry before a leader's declined ones. The leader's heartbeats
    /// name the last entry that it has sent, so this node rejects them. Entries that it never
    /// applied would keep their segments.
    pub(super) fn commit_before_declined(&mut self, slot: GroupSlot, message: &Message) {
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

    #[cold]
    pub(super) fn disk_pressure(&self, now: Now) -> DiskPressure {
        let space = &self.files.space;
        let first_at = self.neighbours.full.first_message_at;
        DiskPressure {
            no_space_to_write: space.no_space_to_write(),
            lacks_snapshot_room: space.lacks_snapshot_room(),
            is_reserve_short: space.reserve().is_short(),
            is_log_sparse: space.is_sparse(self.wal.current_segment()),
            has_backlog: self.wal.backlog_bytes() as u64 >= space.reserve().room_to_rewrite(),
            is_starting: first_at.is_none_or(|at| now.monotonic < at + SETTLING_TIME),
            has_unerased: !self.machine.unerased.is_empty(),
            has_archive: self.options.has_archive,
            awaits_flush: space.lacks_checkpoint_room()
                && self.groups.iter().any(|group| group.replica.has_early_changes()),
        }
    }

    pub(super) fn follower_view(&self, slot: GroupSlot, is_committed: bool) -> FollowerView {
        let group = &self.groups[slot];
        let own = self.options.cluster.own;
        let voters = &group.node.membership().voters;
        // If another voter is full too, a deletion may need this node for its commit.
        let continues = |id: &&NodeId| {
            **id != own
                && self.is_alive(**id, slot)
                && (is_committed || self.neighbours.is_ready(**id))
        };
        FollowerView {
            is_placement_stable: group.wanted.contains(&tag(own))
                && self.targets.doublings.ordered <= self.machine.splits.range(group.id).doublings
                && !group.node.membership().is_joint(),
            others_have_quorum: 2 * voters.iter().filter(continues).count() > voters.len(),
        }
    }

    /// Whether a group's entries could commit only with a member whose disk is full.
    pub(crate) fn needs_full_member(&self, slot: GroupSlot) -> bool {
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
            id == own || (!full.contains_key(&id) && self.is_alive(id, slot) && !needs_snapshot(id))
        };
        voters.iter().any(|id| full.contains_key(id))
            && 2 * voters.iter().filter(takes_entries).count() <= voters.len()
    }
}
