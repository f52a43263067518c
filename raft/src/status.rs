//! The status of a node, and its reasons for refusals.

use crate::message::{Index, NodeId, Term};

/// The node is not the leader, or is transferring leadership.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NotLeader {
    /// The leader or the transferee, if known.
    pub leader: Option<NodeId>,
}

/// Why a membership change was not started. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeRefused {
    /// Another node is the leader.
    NotLeader(NotLeader),
    /// Another change is in progress, no entry of this term is committed yet, or leadership is
    /// being transferred.
    Busy,
    /// The members are the same already, or there would be no voters.
    Pointless,
}

/// Why a leadership transfer was not started. Nothing was changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TransferRefused {
    /// Another node is the leader.
    NotLeader(NotLeader),
    /// The transferee has no vote, or is the leader.
    InvalidTransferee,
    /// Another transfer is in progress.
    Busy,
}

/// The role of a node in its group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Follows a leader, or waits for one.
    Follower,
    /// Campaigns, or runs a pre-vote.
    Candidate,
    /// Leads the current term.
    Leader,
}

impl Role {
    /// Whether the node is the leader.
    pub fn leads(self) -> bool {
        self == Role::Leader
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    pub role: Role,
    pub term: Term,
    /// The leader of that term, if known.
    pub leader: Option<NodeId>,
    /// The last index of its log.
    pub last: Index,
    /// Its log is durable up to here.
    pub durable: Index,
    pub committed: Index,
    /// The last index applied to the state machine.
    pub applied: Index,
    /// The first index kept in memory; one more than `last` if none is.
    pub first: Index,
    pub quiet: bool,
    /// The transferee, during a leadership transfer.
    pub transferring: Option<NodeId>,
}
