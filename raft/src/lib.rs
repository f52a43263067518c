//! Raft as a deterministic state machine: no IO, no clock, no threads, no randomness but a seed.
//!
//! A [`Node`] is one member of a group. Inputs are method calls. Their effects wait in the node
//! until [`Node::ready`] returns them:
//!
//! ```text
//!  tick, campaign, propose,   +---> hard state, snapshot, entries ---> disk --+
//!  read, change, transfer,    |                                               |
//!  step, restore ---> Node ---+---> messages --> network                      |
//!                      ^      +---> snapshots --> transfers of state ---+     |
//!                      |      +---> reads ----> their callers           |     |
//!                      |      +---> committed -> state machine --+      |     |
//!                      |                                         |      |     |
//!                      +--- applied(index) <---------------------+      |     |
//!                      +--- snapshot_ended(to) <------------------------+     |
//!                      +--- persisted(receipt) <------------------------------+
//! ```
//!
//! # What the driver guarantees
//!
//! *Writing*
//!
//! 1. The driver writes the Readys in order, each as one batch: hard state, then snapshot, then
//!    entries. A crash may lose the last batches, and the end of the last one that remains, nothing
//!    else.
//! 2. It calls [`Node::persisted`] when a batch is durable, in order. It may take further Readys
//!    before: the next batch grows while one is written.
//! 3. It may send [`Ready::messages`] at once, and [`Ready::messages_after_persist`] only when that
//!    Ready's write is durable. Messages may be lost, duplicated, delayed and reordered, but reach
//!    only the node they name, and name their sender.
//! 4. [`Ready::snapshot`] makes the log on disk begin after the snapshot. Entries written before
//!    stay if they follow the snapshot and the entry at its index has its term. Otherwise all of
//!    them are deleted.
//! 5. After a crash, [`Node::new`] gets exactly what was durable: the last hard state, the snapshot
//!    that the log begins with (a checkpoint of the driver, or an installed one), and the entries
//!    after it. A driver that cannot tell whether the end of the log is missing sets
//!    [`Restored::tail_uncertain`] to a number that no other life of the node has. It sets it again
//!    after every restart for as long as [`Node::is_rejoining`] returned true. A node that returns
//!    with less, and without this mark, breaks the group. A node that has lost its disk returns
//!    with another id, as a new member.
//!
//!    Commands that do not fit in memory are passed as [`Content::Stored`]. [`Node::stored`] lists
//!    those that the node needs, and [`Node::load`] takes them. The driver completes a message with
//!    such an entry before it sends it, or drops it.
//!
//! *Applying and snapshots*
//!
//! 6. The driver applies [`Ready::committed`] in order, at once, and reports it with
//!    [`Node::applied`]. Entries without a command are included.
//! 7. A checkpoint holds the state as of an entry that is applied *and* durable,
//!    [`Node::membership_applied`] at that time, and [`Node::hard_state`]. After it
//!    [`Node::compact`] releases entries. Compacting without a checkpoint is allowed: the entries
//!    are then still on disk.
//! 8. The driver sends its applied state to each peer in [`Ready::snapshots`], by its own protocol.
//!    It calls [`Node::snapshot_ended`] when the transfer has ended, successfully or not. A peer
//!    that still lacks entries is then listed again. The receiver's driver makes the state durable
//!    and passes it to [`Node::restore`], after it has applied all earlier [`Ready::committed`]. It
//!    replaces its state machine's state only if that returns true.
//!
//!    A node that joins later starts with the members that the group began with, or with none. It
//!    must not send its state to other nodes before it knows the members.
//!
//! *Time*
//!
//! 9. The driver calls [`Node::tick`] at a constant rate, the same on all nodes.
//! 10. A quiet node ([`Node::is_quiet`]) needs no ticks. The driver watches the *machines* of a
//!     group and wakes it: it calls [`Node::suspect_leader`] repeatedly while the leader's machine
//!     does not answer, [`Node::wake`] when a machine is back, and [`Node::peer_is_back`] on nodes
//!     without a leader. It calls [`Node::ask_whether_member`] now and then on a quiet node whose
//!     machine should not be in the group, and [`Node::ask_for_newer_term`] while a member's
//!     machine does not answer.
//! 11. It calls [`Node::step_down`] on a leader whose disk does not answer.
//!
//! *Reads and limits*
//!
//! 12. Each read of a node has a unique context, also across restarts. A read is answered once, and
//!     lost with the process.
//! 13. The driver bounds how many proposals and reads are pending. What waits for a leader inside
//!     the node is bounded too, and refused beyond that.
//!
//! There is no input for a failed write: the driver must end the process.
//!
//! # What a node guarantees
//!
//! 1. An entry is committed only when a quorum has it on disk. The node's own disk counts as one
//!    replica, in a group of one as in any other. During a change of voters both sets must agree.
//! 2. A term has at most one leader. A node's vote and term are durable before any message names
//!    them.
//! 3. [`Ready::committed`] returns the same entries, in the same order, on every node of the group.
//! 4. State is accepted, then submitted (returned for writing), then durable. Only durable state
//!    counts towards a quorum.
//! 5. A late receipt, whose entries have been replaced, is harmless.
//! 6. The index of a read is at least the highest commit index that any node had reported before
//!    the read.
//! 7. A node that is partitioned does not disturb the others: it runs a pre-vote before it
//!    campaigns, and a node that hears a leader refuses. A leader that hears no quorum for an
//!    election timeout steps down. After failed elections all nodes wait longer, up to nine
//!    timeouts, so that an election succeeds even where a round trip takes longer than a timeout.
//!    When enough machines are back they wait two at most.
//! 8. A membership change takes effect when it is in the log. Only one is in progress at a time.
//!    Only a leader that has committed an entry of its own term begins one, and the current leader
//!    completes it. Removed nodes learn of their removal, even if they were unreachable: a node
//!    that hears no leader asks the voters it knows, and the leader sends it the log until it
//!    knows. It does not count towards a quorum, but if it has a newer term, the leader steps down
//!    once.
//! 9. A rejoining node asks the others before it votes, campaigns or acknowledges. It never votes
//!    for a log that ends before the longest one reported to it. That is safe if no other node
//!    loses entries in the meantime and all voters can be asked, including those listed in the
//!    answers. If some do not answer, the node continues without them after two election timeouts.
//!    A leader that was asked does not count the node towards a quorum until the node has
//!    acknowledged its log again. Earlier acknowledgements commit nothing any more, however late
//!    they arrive.
//! 10. An idle group becomes quiet if [`Config::quiet_ticks`] allows it: no messages, no ticks.
//!
//! # Example
//!
//! A group of one, from its first start to its first committed entry:
//!
//! ```
//! use std::sync::Arc;
//!
//! use starcite_raft::{Config, Content, Entry, Membership, Node, NodeId, Ready, Restored};
//!
//! /// Writes a Ready, with a disk that takes no time.
//! fn persist(node: &mut Node, disk: &mut Vec<Entry>) -> Ready {
//!     let mut ready = node.ready();
//!     disk.extend(ready.entries.iter().cloned());
//!     if let Some(receipt) = ready.receipt.take() {
//!         node.persisted(receipt);
//!     }
//!     ready
//! }
//!
//! let id = NodeId(1);
//! let config = Config {
//!     id,
//!     election_ticks: 10,
//!     heartbeat_ticks: 1,
//!     quiet_ticks: 0,
//!     seed: 7,
//!     inflight_max: 8,
//!     append_bytes_max: 1 << 20,
//! #   #[cfg(feature = "sabotage")]
//! #   sabotage: None,
//! };
//! let members = Arc::new(Membership::new(vec![id], Vec::new()));
//! let mut node = Node::new(config, Restored::fresh(members));
//! let mut disk = Vec::new();
//!
//! // A group of one need not wait for the election timeout.
//! node.campaign();
//! let ready = persist(&mut node, &mut disk);
//! assert_eq!(ready.hard_state.expect("a vote").vote, Some(id));
//!
//! // Its vote is durable, so it is the leader.
//! let index = node.propose(b"hello"[..].into()).expect("it is the leader").index;
//! let ready = persist(&mut node, &mut disk);
//! assert!(ready.committed.is_empty(), "nothing is committed before it is durable");
//!
//! // Now it is: the first entry of the leader, then the command.
//! let ready = node.ready();
//! assert_eq!(ready.committed, disk);
//! assert_eq!(ready.committed[0].content, Content::NoOp);
//! assert_eq!(ready.committed[1].content, Content::Command(b"hello"[..].into()));
//! node.applied(index);
//!
//! // With one voter a read needs no heartbeat round.
//! node.read(1);
//! let ready = node.ready();
//! assert_eq!(ready.reads[0].index, Some(index));
//! assert!(!node.has_ready());
//! ```
//!
//! # Reading order
//!
//! `message` (the data types), `ready` (the interface to the driver), `node` (the state and its
//! inputs), `log`, `membership`, `quorum`, `election`, `leader`, `progress`, `follower`, `read`,
//! `change`, `removed`, `rejoin`, `inherit`, `limits`, `invariants`; then a script in `testdata`.
//!
//! The feature `sabotage` adds deliberate bugs, which the tests must find.

#![forbid(unsafe_code)]

mod change;
mod election;
mod follower;
mod inherit;
mod invariants;
mod leader;
mod limits;
mod log;
mod membership;
mod message;
mod node;
mod progress;
mod quorum;
mod read;
mod ready;
mod rejoin;
mod removed;
#[cfg(feature = "sabotage")]
mod sabotage;
mod status;
#[cfg(test)]
mod tests;

pub use limits::ELECTION_TIMEOUTS_MAX;
pub use membership::Membership;
pub use message::{
    Body, Content, Entry, EntryId, HardState, Index, Life, Message, NodeId, Snapshot, Term,
};
pub use node::{Config, Node, Restored};
pub use progress::{PeerState, PeerStatus};
pub use ready::{Read, Ready, Receipt};
#[cfg(feature = "sabotage")]
pub use sabotage::Sabotage;
pub use status::{ChangeRefused, NotLeader, Role, Status, TransferRefused};
