//! Informing nodes that were removed while they were unreachable. Such a node still counts itself
//! as a member and waits for a leader, and no leader knows of it.
//!
//! ```text
//!   a node without a leader --- pre-vote, or a membership query if it may not campaign ---> all voters it knows
//!   a quiet node on a machine outside the group --- membership query, now and then ---> all voters it knows
//!   a receiver that is not the leader --- membership query ---> its leader, or the voters it knows
//!   the leader --- appends, until the node knows of its removal ---> the node
//!   a quiet leader, if the node is a member --- Quiesce ---> the node
//!   a non-leader with a newer term, if the node is a member --- its term ---> the node
//! ```
//!
//! A quiet leader may have been deposed without hearing of it, and the node may not have heard
//! either. The leader then answers that the group is quiet, and the node believes it. But members
//! with a newer term answer too, and the node enters that term. It then has no leader until the new
//! one contacts it, and the deposed leader learns the newer term from the node. If all members have
//! the same term, only the leader answers, and no node wakes.
//!
//! A removed node learns of its removal from committed entries only. It does not count towards any
//! quorum, but its term has an effect. If it campaigned while it was unreachable, it has a newer
//! term and rejects the leader's appends with it, and the leader must step down. That happens once
//! for each such node, and seldom, because nodes send a pre-vote before they campaign. The next
//! leader's term is new enough.
//!
//! A query is forwarded once, so that it cannot circulate. So it does not reach the leader if all
//! voters that the node knows were replaced meanwhile. The driver then names the nodes that should
//! hold the group: [`Node::ask_others_whether_member`].

use crate::leader::continue_from;
use crate::limits::REMOVED_PEERS_MAX;
use crate::message::{Body, Message, NodeId};
use crate::node::{Node, RoleState};
use crate::progress::Progress;

impl Node {
    /// Whether this node knows that it was removed: it is no member, and the change that removed it
    /// is committed. Ticks have no effect on it until a leader contacts it.
    pub fn is_outside(&self) -> bool {
        !self.log.membership().is_member(self.id) && !self.log.may_have_vote(self.id)
    }

    /// Asks the voters whether this node is still a member. A node that was removed while it was
    /// quiet and unreachable stays quiet. Drivers call this now and then on a quiet node whose
    /// machine should not be in the group. It changes no state here, and wakes no member. Does
    /// nothing on a leader, or on a node that knows of its removal.
    pub fn ask_whether_member(&mut self) {
        if !matches!(self.state, RoleState::Leader(_)) {
            self.ask_membership();
        }
        self.check();
    }

    /// Asks the voters whether the group has a newer term. A quiet node, even a leader, does not
    /// hear of an election that a node out of its reach has won. Only such a term wakes a node.
    pub fn ask_for_newer_term(&mut self) {
        self.ask_membership();
        self.check();
    }

    /// Asks nodes that may have become members without this node's knowledge. A node that has lost
    /// its vote asks too: a learner may hold its removal and not know that it is committed.
    pub fn ask_others_whether_member(&mut self, others: &[NodeId]) {
        let (own, asks_voters) = (self.id, !self.is_outside());
        if !matches!(self.state, RoleState::Leader(_)) {
            for other in others.iter().filter(|id| **id != own) {
                if !(asks_voters && self.log.membership().is_voter(*other)) {
                    self.send(*other, Body::MembershipQuery { node: own });
                }
            }
        }
        self.check();
    }

    /// Asks the voters whether the group went on without this node. Called when this node has no
    /// leader and may not campaign, or has a leader that may be silent for another reason than a
    /// quiet group. Of the members only a quiet leader answers, and those with a newer term.
    pub(crate) fn ask_membership(&mut self) {
        if self.is_outside() {
            return;
        }
        let (membership, own) = (std::sync::Arc::clone(self.log.membership()), self.id);
        for voter in membership.electors().filter(|id| *id != own) {
            self.send(voter, Body::MembershipQuery { node: own });
        }
    }

    /// Handles a query whether `node` is a member. Its sender may be in an older term.
    pub(crate) fn on_membership_query(&mut self, message: &Message, node: NodeId) {
        let leads = matches!(self.state, RoleState::Leader(_));
        let is_own = message.from == node && self.log.membership().is_member(node);
        if is_own && !leads && message.term < self.term() {
            return self.send(node, Body::PreVoteReply { granted: false });
        }
        self.answer_membership_query(message.from, node);
    }

    /// `from` reports that `node` hears no leader. An active leader sends a member heartbeats
    /// anyway. A quiet one repeats `Quiesce`, which does not wake the node unless its log is
    /// incomplete.
    pub(crate) fn answer_membership_query(&mut self, from: NodeId, node: NodeId) {
        let membership = std::sync::Arc::clone(self.log.membership());
        if node == self.id {
            return;
        }
        if membership.is_member(node) {
            return self.send_quiesce(node);
        }
        if matches!(self.state, RoleState::Leader(_)) {
            return self.track_removed(node);
        }
        // Forwarded once, so that it cannot circulate.
        if from != node {
            return;
        }
        let own = self.id;
        match self.leader {
            Some(leader) => self.send(leader, Body::MembershipQuery { node }),
            None if membership.is_member(own) => {}
            None => {
                for voter in membership.electors() {
                    self.send(voter, Body::MembershipQuery { node });
                }
            }
        }
    }

    /// A quiet leader tells a member that the group is quiet.
    fn send_quiesce(&mut self, node: NodeId) {
        if !self.quiet || !matches!(self.state, RoleState::Leader(_)) {
            return;
        }
        let last = self.log.last();
        assert!(self.log.committed() == last.index, "a quiet leader has committed its whole log");
        self.send(node, Body::Quiesce { last });
    }

    /// Sends the log to a removed node until it knows of its removal.
    fn track_removed(&mut self, node: NodeId) {
        assert!(node != self.id, "a leader does not track itself");
        let (last, membership) = (self.log.last().index, self.log.membership());
        assert!(!membership.is_member(node), "members are tracked anyway");
        let RoleState::Leader(leadership) = &mut self.state else { return };
        let peers = &mut leadership.peers;
        let removed = peers.iter().filter(|peer| !membership.is_member(peer.id)).count();
        if peers.iter().any(|peer| peer.id == node) {
            // It is tracked already; the leader may have stopped sending while it was quiet.
            return self.wake();
        }
        if REMOVED_PEERS_MAX <= removed {
            return;
        }
        let round = leadership.rounds.begin();
        peers.push(Progress::new(node, last.next(), round));
        peers.sort_unstable_by_key(|peer| peer.id);
        let twins = peers.iter().zip(&peers[1..]).any(|(one, next)| next.id <= one.id);
        assert!(!twins, "each peer is tracked once");
        let body = continue_from(&self.log, last, round);
        self.wake();
        self.send(node, body);
    }
}
