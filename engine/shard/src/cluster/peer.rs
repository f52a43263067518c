//! Messages between shards of different nodes. Any message may be lost, duplicated, delayed or
//! reordered. If a connection is full, messages are dropped; the sender does not wait.
//! The fields of the archived types are the wire format.

use bytes::Bytes;
use model::cluster::NameTag;
use model::ids::{ArchiveId, GroupId, Micros, Placement, Seq, SessionId, ShardId};
use model::packed::Block;
use raft::{EntryId, Index, NodeId, Snapshot};
use rkyv::{Archive, Deserialize, Serialize};

use crate::cluster::vitals::Vitals;

/// A message from one node's shard to another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PeerMessage {
    /// A message for a group's Raft node.
    Raft {
        group: GroupId,
        /// The message. Its receiver is the node it is sent to.
        message: raft::Message,
    },
    /// A pulse, for [some shards](Pulse::receivers) of the receiver.
    Pulse(Pulse),
    /// The sender's wall-clock time, for every shard of the receiver.
    Clock(Micros),
    /// Nothing is left on the sender of sessions that were deleted up to an entry.
    Erased {
        group: GroupId,
        /// The entry.
        index: Index,
    },
    /// A message about a snapshot. It travels on a lane of its own, so that large transfers do not
    /// delay other messages.
    Snapshot { group: GroupId, step: SnapshotStep },
    /// The data nodes that the sender does not hear, for every shard of the receiver.
    LinkReport { unheard: Vec<NameTag> },
    /// Answers a link report that names the leader of a group, if the report's sender is no member.
    Leader { group: GroupId, leader: NameTag },
    /// Tells a leader with further entries that the sender's disk is full.
    NoRoom { group: GroupId },
}

/// A shard's pulse, sent at intervals. Quiet groups send no heartbeats and rely on it: when the
/// pulses of a leader's node stop, its groups are woken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pulse {
    /// The sender's shard.
    pub shard: ShardId,
    /// How many shards the sender's node has. Its shard holds every `shards`-th group.
    pub shards: u32,
    /// The version of the operators' targets that the sender has.
    pub intent: u64,
    /// Whether the groups of the sender's shard can all commit and are caught up there.
    pub ready: bool,
    /// Whether the sender transfers its leaderships away and accepts none: operators drain it, it
    /// is about to stop, or it cannot lead well at the moment.
    pub draining: bool,
    /// Within how many intervals the receiver gets the next one: 1 if the two share a group, or the
    /// cluster is small.
    pub rounds: u8,
    /// A node of 0.7.0 sends none until its cluster has recorded protocol 7.
    pub vitals: Option<Vitals>,
}

impl Pulse {
    /// The shards of a node that get this pulse: those that share groups with the sender's shard.
    /// The first shard also gets all pulses, for the node's status, and all shards get those of the
    /// first one, which stand for its node. None if no correct node could have sent the pulse.
    pub fn receivers(&self, placement: Placement) -> Vec<ShardId> {
        if self.shards <= self.shard.0 || placement.groups() < self.shards {
            return Vec::new();
        }
        if self.shard == ShardId(0) {
            return (0..placement.shards()).map(ShardId).collect();
        }
        let groups = (self.shard.0..placement.groups()).step_by(self.shards as usize);
        let mut homes = groups.map(|group| placement.shard(GroupId(group)));
        let first = homes.next().expect("every shard has a group");
        // The homes repeat from the first one on.
        let mut receivers = vec![first];
        receivers.extend(homes.take_while(|home| *home != first));
        if !receivers.contains(&ShardId(0)) {
            receivers.push(ShardId(0));
        }
        receivers
    }
}

/// A message about a snapshot. The receiver pulls, so it sets the pace and can repeat requests for
/// lost parts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SnapshotStep {
    /// A node that has dropped a group's sessions asks its leader for a snapshot.
    Request,
    /// The sender offers a snapshot to the receiver.
    Offer {
        /// Identifies this snapshot among the sender's.
        number: u64,
        /// The snapshot will end with this entry or a later one. Which one is decided when the
        /// receiver first asks for frames.
        last: EntryId,
    },
    /// The receiver asks for the sessions' frames from this byte on.
    PullFrames {
        number: u64,
        /// The first byte: the end of the last part that the receiver has.
        offset: u64,
    },
    Frames {
        number: u64,
        offset: u64,
        bytes: Bytes,
    },
    FramesEnd {
        number: u64,
        /// The total bytes of frames.
        offset: u64,
        /// The snapshot's index, term and members.
        head: Snapshot,
    },
    /// A replica asks another replica for events.
    PullEvents {
        /// The snapshot, or another number that the requester chose.
        number: u64,
        /// The ranges of events, the most urgent first.
        wants: Vec<Want>,
    },
    /// The requested events, in that order, as many as fit. Empty if the first of them cannot be
    /// sent.
    Events {
        /// The requester's number.
        number: u64,
        runs: Vec<Run>,
    },
    /// The receiver has installed the snapshot, or does not need it.
    End {
        number: u64,
        /// Whether the receiver now has all entries up to the snapshot's.
        installed: bool,
    },
    /// The sender does not have this snapshot, or no longer has it.
    Gone {
        number: u64,
    },
    /// A follower without room for entries or a snapshot asks for the deletions after an entry.
    PullDeletions {
        after: Index,
    },
    /// The first of those, in the order of their entries.
    Deletions {
        /// The last entry that the sender has applied.
        applied: Index,
        deleted: Vec<DeletedLife>,
    },
    /// Such a follower asks how far some sessions are archived.
    PullMarks {
        /// The last entry that it has applied.
        after: Index,
        sessions: Vec<SessionId>,
    },
    Marks {
        /// The last entry that the sender has applied.
        applied: Index,
        marks: Vec<EarlyMark>,
    },
}

/// The last event of a session that committed marks allow a node to evict.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct EarlyMark {
    pub session: SessionId,
    /// The life of its id.
    pub life: u64,
    pub archive: ArchiveId,
    pub seq: Seq,
}

/// A session that a committed entry has deleted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeletedLife {
    pub index: Index,
    pub session: SessionId,
    /// The life of its id.
    pub life: u64,
}

/// A request for events `(after, last]` of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Want {
    pub session: SessionId,
    /// The life of its id. It travels beside the archive.
    #[rkyv(with = rkyv::with::Skip)]
    pub life: u64,
    /// The last seq that the requester has.
    pub after: Seq,
    /// The last seq that it needs.
    pub last: Seq,
}

/// Consecutive events of one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Run {
    pub session: SessionId,
    /// The first event's seq.
    pub first: Seq,
    /// The events from `first` on, not yet [checked](Block::checked) by the receiver. `None` if the
    /// session was deleted.
    pub block: Option<Block>,
}

impl PeerMessage {
    /// About how many bytes of memory it uses, for the byte bounds of queues.
    pub fn bytes(&self) -> usize {
        const FIXED: usize = 128;
        FIXED
            + match self {
                PeerMessage::Raft { message, .. } => message.bytes(),
                PeerMessage::Pulse(_)
                | PeerMessage::Clock(_)
                | PeerMessage::Erased { .. }
                | PeerMessage::NoRoom { .. }
                | PeerMessage::Leader { .. } => 0,
                PeerMessage::LinkReport { unheard } => size_of_val(unheard.as_slice()),
                PeerMessage::Snapshot { step, .. } => match step {
                    SnapshotStep::Frames { bytes, .. } => bytes.len(),
                    SnapshotStep::PullEvents { wants, .. } => {
                        wants.iter().map(|want| want.session.as_str().len() + FIXED).sum()
                    }
                    SnapshotStep::Events { runs, .. } => {
                        let block = |block: &Block| block.json_bytes() + block.held_bytes();
                        let run = |run: &Run| FIXED + run.block.as_ref().map_or(0, block);
                        runs.iter().map(run).sum()
                    }
                    SnapshotStep::Deletions { deleted, .. } => {
                        deleted.iter().map(|it| it.session.as_str().len() + FIXED).sum()
                    }
                    SnapshotStep::PullMarks { sessions, .. } => {
                        sessions.iter().map(|id| id.as_str().len() + FIXED).sum()
                    }
                    SnapshotStep::Marks { marks, .. } => {
                        marks.iter().map(|it| it.session.as_str().len() + FIXED).sum()
                    }
                    SnapshotStep::Request
                    | SnapshotStep::PullDeletions { .. }
                    | SnapshotStep::Offer { .. }
                    | SnapshotStep::PullFrames { .. }
                    | SnapshotStep::FramesEnd { .. }
                    | SnapshotStep::End { .. }
                    | SnapshotStep::Gone { .. } => 0,
                },
            }
    }
}

/// The state of another node, for status reports. Only the first shard sees all of its shards.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NeighbourStatus {
    pub node: NodeId,
    /// Whether it is connected and the pulses of all its shards arrive.
    pub alive: bool,
    /// Whether it reports that it votes in every group it should hold, and that every group it
    /// holds can commit and is caught up there.
    pub ready: bool,
    /// The version of the operators' targets that it has.
    pub intent: u64,
    /// Whether it transfers its leaderships away and accepts none.
    pub draining: bool,
}
