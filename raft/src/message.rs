//! The messages between nodes, and the data that a node keeps.

use std::fmt;
use std::sync::Arc;

use crate::membership::Membership;

/// A period with at most one leader. Term 0 is before the first election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Term(pub u64);

impl Term {
    /// The term after this one.
    pub fn next(self) -> Term {
        Term(self.0 + 1)
    }
}

impl fmt::Display for Term {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A position in the log. The first entry has index 1; index 0 is the position before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Index(pub u64);

impl Index {
    pub fn next(self) -> Index {
        Index(self.0 + 1)
    }
}

impl fmt::Display for Index {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies an entry. Two logs that have the same one agree on everything up to it.
///
/// The order compares terms first, as an election does. The default is the position before a log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct EntryId {
    pub term: Term,
    pub index: Index,
}

/// The identity of a member, valid as long as its disk is. A node that has lost its disk returns
/// with another id.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Identifies one life of a node, from a start to its end, by a number that no other life of the
/// node has. The numbers are not ordered in time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Life(pub u64);

impl fmt::Display for Life {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The content of an entry. Clones share it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Content {
    /// Empty: the first entry of each leader.
    NoOp,
    /// A proposed command, opaque to this crate.
    Command(Arc<[u8]>),
    /// A command that is on the driver's disk only: see [`Node::load`](crate::Node::load). Never
    /// sent.
    Stored {
        /// The location, in the driver's own terms.
        place: u64,
        bytes: u32,
    },
    /// The members from this entry on.
    Membership(Arc<Membership>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    /// The term of the leader that made it.
    pub term: Term,
    pub index: Index,
    pub content: Content,
}

impl Entry {
    /// Whether the command is on disk only.
    pub fn is_stored(&self) -> bool {
        matches!(self.content, Content::Stored { .. })
    }

    pub fn id(&self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }

    /// The approximate memory it takes, or would take if the command were in memory.
    pub fn bytes(&self) -> usize {
        let content = match &self.content {
            Content::NoOp => 0,
            Content::Command(payload) => payload.len(),
            Content::Stored { bytes, .. } => *bytes as usize,
            Content::Membership(membership) => {
                membership.members().count() * size_of::<NodeId>() + size_of::<Membership>()
            }
        };
        size_of::<Entry>() + content
    }
}

/// What a node must remember besides its log, so that it never votes twice in a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct HardState {
    /// The newest term seen.
    pub term: Term,
    /// The node that got this node's vote in that term.
    pub vote: Option<NodeId>,
}

/// The metadata of a snapshot. The state itself is the driver's.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Snapshot {
    /// The last entry that the state includes.
    pub last: EntryId,
    /// The members as of that entry.
    pub membership: Arc<Membership>,
}

/// A message from one node to another. Messages may be lost, duplicated, delayed and reordered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Message {
    pub from: NodeId,
    pub to: NodeId,
    /// The sender's term, except in pre-votes. In the requests of a rejoining node, and of one that
    /// does not know of its removal, the receiver does not enter this term.
    pub term: Term,
    pub body: Body,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Body {
    /// Asks whether the receiver would vote for the sender in this message's term. The receiver
    /// does not enter that term (thesis, 9.6).
    PreVoteRequest {
        /// The last entry of the sender's log.
        last: EntryId,
    },
    /// Answers `PreVoteRequest`. Carries the requested term if granted, else the sender's own.
    PreVoteReply {
        /// Whether the sender would vote for the receiver.
        granted: bool,
    },
    /// A candidate asks for a vote (RequestVote of the paper).
    VoteRequest {
        /// The last entry of the candidate's log.
        last: EntryId,
        /// Whether the leader asked the candidate to campaign.
        transferred: bool,
    },
    /// Answers `VoteRequest`.
    VoteReply {
        /// Whether the sender votes for the receiver.
        granted: bool,
    },
    /// Entries from the leader, or none as a heartbeat or a commit notice (AppendEntries of the
    /// paper). A follower does not acknowledge a commit notice.
    Append {
        /// The position just before `entries`.
        previous: EntryId,
        /// Entries in order, without a gap.
        entries: Vec<Entry>,
        /// The leader's commit index.
        committed: Index,
        /// Returned in the answer. A follower that answers a round followed this leader after the
        /// round began.
        round: u64,
    },
    /// The follower's log agrees with the leader's up to `matched`, and is durable up to there.
    AppendAccepted {
        /// The last entry that the append covered.
        matched: Index,
        /// The append's round.
        round: u64,
    },
    /// The follower has no entry at `previous`, or one of another term.
    AppendRejected {
        /// The index after which the append continued.
        previous: Index,
        /// The last position where the follower may agree with the leader, with the term it holds
        /// there.
        hint: EntryId,
        /// The append's round.
        round: u64,
    },
    /// The leader has nothing to do: its log ends here and is committed. A follower with the same
    /// log may quiesce.
    Quiesce {
        /// The last entry of the leader's log.
        last: EntryId,
    },
    /// A follower asks the leader up to which index it must apply to answer a read.
    ReadRequest {
        /// Returned in the answer.
        context: u64,
        /// Whether the request counts as its sender's response to a heartbeat.
        confirms: bool,
    },
    /// Answers `ReadRequest`.
    ReadReply {
        /// The request's context.
        context: u64,
        /// The index, or `None` if the leader cannot answer.
        index: Option<Index>,
    },
    /// The leader asks the receiver to campaign at once (thesis, 3.10).
    TimeoutNow,
    /// A node that may have lost the end of its log asks what others know of it.
    Rejoin {
        /// The sender's life; returned in the answer.
        life: Life,
        /// The last entry of the sender's log.
        last: EntryId,
    },
    /// Answers `Rejoin`.
    RejoinReply {
        /// The request's life.
        life: Life,
        /// The highest index that the receiver has acknowledged to the sender; 0 if none.
        remembered: Index,
        /// The last entry of the sender's log.
        last: EntryId,
        /// The voters that the sender knows, including itself if it may be elected.
        voters: Vec<NodeId>,
    },
    /// A node hears no leader, or is quiet on a machine that should not be in the group. If it was
    /// removed, the leader is to send it the log up to its removal. The receiver does not enter
    /// this message's term, but answers a member of an older term with the newer one.
    MembershipQuery {
        /// The node in question: the sender, or one whose query the sender forwards.
        node: NodeId,
    },
}

impl Message {
    /// The approximate memory it takes.
    pub fn bytes(&self) -> usize {
        let entries = match &self.body {
            Body::Append { entries, .. } => entries.iter().map(Entry::bytes).sum(),
            Body::RejoinReply { voters, .. } => size_of_val(voters.as_slice()),
            _ => 0,
        };
        size_of::<Message>() + entries
    }

    /// Whether a correct peer could have sent this. Malformed messages are ignored.
    pub(crate) fn is_well_formed(&self) -> bool {
        match &self.body {
            Body::PreVoteRequest { last } | Body::VoteRequest { last, .. } => last.term < self.term,
            Body::PreVoteReply { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::ReadRequest { .. }
            | Body::ReadReply { .. }
            | Body::TimeoutNow
            | Body::MembershipQuery { .. } => true,
            Body::Quiesce { last } | Body::Rejoin { last, .. } | Body::RejoinReply { last, .. } => {
                last.term <= self.term
            }
            Body::AppendRejected { previous, hint, .. } => hint.index <= *previous,
            Body::Append { previous, entries, .. } => {
                let mut last = *previous;
                for entry in entries {
                    let follows = entry.index.0.checked_sub(1) == Some(last.index.0)
                        && last.term <= entry.term
                        && entry.index.0 < u64::MAX;
                    let sound = match &entry.content {
                        Content::Membership(membership) => {
                            membership.is_sound() && !membership.voters.is_empty()
                        }
                        Content::NoOp | Content::Command(_) => true,
                        Content::Stored { .. } => false,
                    };
                    if !follows || !sound {
                        return false;
                    }
                    last = entry.id();
                }
                last.term <= self.term
            }
        }
    }
}
