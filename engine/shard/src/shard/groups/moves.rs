//! Counts why leaderships move, for the node's log.

use std::collections::BTreeMap;

use model::cluster::NameTag;
use raft::NodeId;

use crate::cluster::tag;
use crate::shard::Shard;

/// Why a group changes its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveReason {
    Preferred,
    Balance,
    /// Operators drain this node, or it is about to stop.
    Drained,
    NoRoom,
    WrongClock,
    Damage,
    ShortOfCpu,
    SlowNetwork,
    SlowDisk,
    FailingArchive,
    Crashes,
    BrokenLink,
    /// This node steps down without a transfer.
    StalledDisk,
    /// The pulses of another node's leader have stopped.
    LeaderSilent,
}

/// Leaderships that have begun to move for one reason.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeadershipMove {
    pub reason: MoveReason,
    /// The transferee, or the leader that has fallen silent.
    pub node: Option<NameTag>,
    pub groups: u64,
}

/// Has at most one count for each reason and node.
#[derive(Debug, Default)]
pub(crate) struct Moves(BTreeMap<(MoveReason, Option<NameTag>), u64>);

impl Moves {
    pub(crate) fn record(&mut self, reason: MoveReason, node: Option<NodeId>) {
        *self.0.entry((reason, node.map(tag))).or_default() += 1;
    }
}

impl Shard {
    /// The moves since the last call.
    pub fn take_leadership_moves(&mut self) -> Vec<LeadershipMove> {
        let Moves(counts) = std::mem::take(&mut self.health.moves);
        let moves = counts.into_iter();
        moves.map(|((reason, node), groups)| LeadershipMove { reason, node, groups }).collect()
    }
}
