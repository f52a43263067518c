//! Membership changes, one at a time (paper, section 6; thesis, chapter 4).
//!
//! ```text
//!   voters A ---- joint: A and B must both agree ----> voters B
//!                 once that entry is committed, the current leader appends the second one
//! ```
//!
//! A leader begins a change only after it has committed an entry of its own term. Otherwise two
//! leaders could each commit with a membership that the other has not seen. Learners are added and
//! removed in one step.

use std::sync::Arc;

use crate::membership::Membership;
use crate::message::{Body, Content, EntryId, NodeId};
use crate::node::{Node, RoleState};
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;
use crate::status::{ChangeRefused, NotLeader};

impl Node {
    /// Proposes a new membership. A voter that becomes a learner keeps its vote until the change is
    /// complete. The change is complete when [`Node::membership`] returns the new members, is no
    /// longer joint, and its entry is committed.
    ///
    /// # Errors
    /// If this node is not the leader, cannot begin a change now, or the members would stay the
    /// same.
    pub fn change(
        &mut self,
        voters: Vec<NodeId>,
        learners: Vec<NodeId>,
    ) -> Result<EntryId, ChangeRefused> {
        let RoleState::Leader(leadership) = &self.state else {
            return Err(ChangeRefused::NotLeader(NotLeader { leader: self.leader }));
        };
        let current = self.log.membership();
        let under_way = current.is_joint() || self.log.committed() < self.log.membership_since();
        let too_early = self.log.committed() < leadership.began;
        #[cfg(feature = "sabotage")]
        let (under_way, too_early) = match self.breaks(Sabotage::ChangeBeforeOwnCommit) {
            true => (current.is_joint(), false),
            false => (under_way, too_early),
        };
        if under_way || too_early || leadership.transferee().is_some() {
            return Err(ChangeRefused::Busy);
        }
        if voters.is_empty() || learners.iter().any(|id| voters.contains(id)) {
            return Err(ChangeRefused::Pointless);
        }
        let mut target = Membership::new(voters, learners);
        if target == **current {
            return Err(ChangeRefused::Pointless);
        }
        let is_joint = target.voters != current.voters;
        #[cfg(feature = "sabotage")]
        let is_joint = is_joint && !self.changes_in_one_step(&target);
        if is_joint {
            target.outgoing.clone_from(&current.voters);
        }
        self.wake();
        let position = self.append_own(Content::Membership(Arc::new(target)));
        self.check();
        Ok(position)
    }

    #[cfg(feature = "sabotage")]
    fn changes_in_one_step(&self, target: &Membership) -> bool {
        let current = &self.log.membership().voters;
        let differ =
            |one: &[NodeId], other: &[NodeId]| one.iter().filter(|id| !other.contains(id)).count();
        let steps = differ(current, &target.voters) + differ(&target.voters, current);
        self.breaks(Sabotage::ChangeWithoutJoint)
            || (self.breaks(Sabotage::ChangeBeforeOwnCommit) && steps == 1)
    }

    /// Called when an entry was committed. If it was a joint membership, the leader appends the
    /// final one. If it was one without this node, the leader steps down.
    pub(crate) fn finish_change(&mut self) {
        let membership = self.log.membership();
        if self.log.committed() < self.log.membership_since() {
            return;
        }
        if membership.is_joint() {
            let (voters, learners) = (membership.voters.clone(), membership.learners.clone());
            let next = Membership::new(voters, learners);
            self.append_own(Content::Membership(Arc::new(next)));
        } else if !membership.is_voter(self.id) {
            self.send_heartbeats(|_| true);
            if let Some(transferee) = self.best_transferee() {
                self.send(transferee, Body::TimeoutNow);
            }
            self.become_follower();
        }
    }
}
