//! Changes the members of groups. The leader of a group turns configuration and operators' targets
//! into membership changes, one at a time. A new node first becomes a learner, and a voter when it
//! has caught up. The node that it replaces leaves in the same step. A node that lost its disk is a
//! new member under an old name, and replaces its predecessor in the same way.
//!
//! A removed node asks about its membership only if it knows that it should not hold the group, or
//! hears of newer targets. If it misses both, its tails stay silent until the next read or restart.

use std::collections::BTreeSet;

use model::ids::{Duration, Instant, Now};
use model::limits::{
    CHANGES_PER_SECOND, MEMBERSHIP_ASK_SECONDS, PRESUMED_REMOVED_TIMEOUTS, STALE_TAIL_TIMEOUT,
};
use raft::{ELECTION_TIMEOUTS_MAX, Membership, NodeId};

use crate::cluster::tag;
use crate::cluster::timing::Timing;
use crate::shard::groups::leadership::is_caught_up;
use crate::shard::{GroupSlot, Shard};

// A member that may still stand for election is not presumed removed, and its tails are not closed.
const _: () = assert!((ELECTION_TIMEOUTS_MAX as u64) < PRESUMED_REMOVED_TIMEOUTS);
const _: () = assert!(
    ELECTION_TIMEOUTS_MAX as u64 * Timing::DEFAULT.election_timeout().as_micros()
        < STALE_TAIL_TIMEOUT.as_micros()
);

impl Shard {
    /// Begins the membership changes that are due in groups that this node leads.
    pub(crate) fn order_members(&mut self) {
        // A node that lacks the operators' newest targets would undo them.
        if self.options.cluster.is_alone() || !self.targets.complete || self.knows_less() {
            return;
        }
        let mut left = CHANGES_PER_SECOND;
        for slot in self.active_groups.involved.to_vec() {
            if left == 0 {
                return;
            }
            if !self.groups[slot].is_serving() {
                continue;
            }
            let Some((voters, learners)) = self.next_members(slot) else { continue };
            if self.groups[slot].node.change(voters, learners).is_ok() {
                left -= 1;
                self.wake(slot);
            }
        }
    }

    /// Whether another node reports newer targets of operators than this node has.
    fn knows_less(&self) -> bool {
        self.targets.seq < self.neighbours.intent_known()
    }

    /// Ends the tails and reads of groups that have left this node, and the tails of groups that
    /// lack a leader or stay behind it: they get no events here, but may elsewhere. A node that was
    /// disconnected when it was removed does not learn of it, since no leader sends to it any more.
    /// It is presumed removed if it also should not hold the group.
    pub(crate) fn look_at_hosting(&mut self, now: Now) {
        let own = self.options.cluster.own;
        let timeout = self.options.cluster.timing.election_timeout() * PRESUMED_REMOVED_TIMEOUTS;
        let (mut without_tails, mut without_watches) = (BTreeSet::new(), Vec::new());
        let mut reads = Vec::new();
        for slot in self.active_groups.unsteady.to_vec() {
            let group = &mut self.groups[slot];
            let is_led = group.is_led();
            let is_wanted = group.wanted.contains(&tag(own));
            let hears_leader = group.hears_leader();
            let leaderless = lasts(&mut group.leaderless_since, !hears_leader, now);
            let lost = lasts(&mut group.leaderless_and_unwanted_since, !is_led && !is_wanted, now);
            assert!(lost <= leaderless, "who is lost has no leader for at least as long");
            group.presumed_removed = lost.is_some_and(|lost| timeout <= lost);
            let leaderless_too_long = leaderless.is_some_and(|silent| STALE_TAIL_TIMEOUT <= silent);
            if !std::mem::replace(&mut group.leaderless_too_long, leaderless_too_long)
                && leaderless_too_long
            {
                without_tails.insert(group.id);
            }
            let is_hosted = group.is_hosted(own);
            if std::mem::replace(&mut group.was_hosted, is_hosted) && !is_hosted {
                without_tails.insert(group.id);
                without_watches.push(group.id);
                reads.append(&mut group.give_up_reads());
            }
            self.active_groups.unsteady.put(slot, !group.is_steady(own));
        }
        // Heartbeats still arrive if a link drops only large packets, or if the disk is full.
        for slot in self.active_groups.failing() {
            let group = &mut self.groups[slot];
            if let Some(since) = &mut group.lagging_since
                && *since + STALE_TAIL_TIMEOUT <= now.monotonic
            {
                *since = now.monotonic;
                without_tails.insert(group.id);
                without_watches.extend(group.hears_leader().then_some(group.id));
            }
        }
        if !without_tails.is_empty() {
            self.tails.close_groups(&without_tails, &mut self.machine);
        }
        // Without a leader nothing is committed, and entries committed later are applied here. So
        // the watches of such groups can stay.
        without_watches.into_iter().for_each(|group| self.tails.end_watches(group));
        reads.into_iter().for_each(|read| self.redirect(read, None));
    }

    /// Has quiet followers ask whether they are still members. This is needed where this node
    /// should not hold the group, or another node has newer targets: if all messages about its
    /// removal were lost, a removed follower would stay quiet for ever, and so would its tails.
    /// Called once a second with the number of the call. Each follower asks in one of
    /// `MEMBERSHIP_ASK_SECONDS` calls. Followers that should be members do not ask, so an idle
    /// cluster sends nothing.
    pub(crate) fn ask_where_unwanted(&mut self, looks: u64) {
        let own = self.options.cluster.own;
        let may_be_wrong = self.knows_less();
        for slot in self.active_groups.involved.to_vec() {
            let group = &mut self.groups[slot];
            let due = slot.0 as u64 % MEMBERSHIP_ASK_SECONDS == looks % MEMBERSHIP_ASK_SECONDS;
            let doubted = may_be_wrong || !group.wanted.contains(&tag(own));
            if due && doubted && group.node.is_quiet() && group.is_hosted(own) {
                group.node.ask_whether_member();
                self.wake(slot);
            }
            let group = &self.groups[slot];
            let is_silent = !group.is_led() || (due && group.node.is_quiet());
            if is_silent && !group.node.is_outside() {
                self.ask_wanted_nodes(slot);
            }
        }
        for slot in self.active_groups.former.to_vec() {
            let group = &self.groups[slot];
            let status = group.node.status();
            let due = slot.0 as u64 % MEMBERSHIP_ASK_SECONDS == looks % MEMBERSHIP_ASK_SECONDS;
            // A learner has no vote, so it is outside before it knows that its removal is
            // committed. It may not know that of its addition either.
            if due
                && status.committed < status.last
                && group.is_member_since(self.options.cluster.own, group.applied().index)
            {
                self.ask_wanted_nodes(slot);
            }
        }
    }

    /// Asks the nodes that should hold a group in place of this one whether this one is still a
    /// member. All members that it knows may have left or lost their disks. It drops and erases the
    /// group's sessions only after a leader has sent it its removal.
    fn ask_wanted_nodes(&mut self, slot: GroupSlot) {
        let group = &mut self.groups[slot];
        if group.wanted.contains(&tag(self.options.cluster.own)) {
            return;
        }
        let wanted = self.neighbours.linked().filter(|id| group.wanted.contains(&tag(*id)));
        let wanted: Vec<NodeId> = wanted.collect();
        group.node.ask_others_whether_member(&wanted);
        self.wake(slot);
    }

    /// The next step from a group's present members to those it should have.
    fn next_members(&self, slot: GroupSlot) -> Option<(Vec<NodeId>, Vec<NodeId>)> {
        let group = &self.groups[slot];
        let members = group.node.membership();
        if members.is_joint() || self.has_wanted_members(slot, members) {
            return None;
        }
        let wanted = self.wanted_members(slot, members)?;
        if wanted == members.voters && members.learners.is_empty() {
            return None;
        }
        let missing = |id: &&NodeId| !members.is_member(**id);
        let mut learners = members.learners.clone();
        learners.retain(|id| wanted.contains(id));
        if let Some(&learner) = wanted.iter().find(missing) {
            learners.push(learner);
            return Some((members.voters.clone(), learners));
        }
        if learners != members.learners {
            return Some((members.voters.clone(), learners));
        }
        let voters = self.next_voters(slot, members, &wanted);
        assert!(voters.is_sorted_by(|one, next| one < next), "ascending, each once");
        assert!(
            members.voters.len().min(wanted.len()) <= voters.len(),
            "a member is given up only for another one"
        );
        if voters == members.voters || !self.hears_most(slot, &voters) {
            return None;
        }
        learners.retain(|id| !voters.contains(id));
        Some((voters, learners))
    }

    /// Whether a group has the wanted nodes as live voters, and no other member. Nearly all groups
    /// have, and each is checked once a second, so this check allocates nothing.
    fn has_wanted_members(&self, slot: GroupSlot, members: &Membership) -> bool {
        let (wanted, own) = (&self.groups[slot].wanted, self.options.cluster.own);
        let is_alive = |id: &NodeId| *id == own || self.is_alive(*id, slot);
        members.learners.is_empty()
            && members.voters.len() == wanted.len()
            && wanted.iter().all(|name| members.voters.iter().any(|id| tag(*id) == *name))
            && members.voters.iter().all(is_alive)
    }

    /// The next voters, ascending. If all wanted nodes have caught up, these are the wanted nodes.
    /// Otherwise those that have caught up become voters now. Each replaces a voter that should
    /// leave, once the group has as many voters as it should. They need not wait for the others:
    /// the nodes may never all be caught up at the same moment.
    fn next_voters(&self, slot: GroupSlot, members: &Membership, wanted: &[NodeId]) -> Vec<NodeId> {
        let (node, own) = (&self.groups[slot].node, self.options.cluster.own);
        let new = wanted.iter().filter(|id| !members.voters.contains(id)).copied();
        let (ready, late): (Vec<_>, Vec<_>) = new.partition(|id| is_caught_up(node, *id));
        if late.is_empty() {
            return wanted.to_vec();
        }
        let mut leaving: Vec<_> =
            members.voters.iter().filter(|id| !wanted.contains(id)).copied().collect();
        let is_replaced = |id: NodeId| ready.iter().any(|new| tag(*new) == tag(id));
        let stays = |id: &&NodeId| !leaving.contains(id);
        let others: Vec<_> = members.voters.iter().filter(stays).chain(&ready).copied().collect();
        let is_alone = |id: NodeId| self.is_alone_in_zone(id, &others);
        leaving.sort_by_key(|id| {
            (!is_replaced(*id), is_alone(*id), *id == own, self.is_alive(*id, slot))
        });
        // While the group has too few voters, no other voter leaves: two voters cannot tolerate a
        // failure.
        let replaced = leaving.iter().filter(|id| is_replaced(**id)).count();
        let lacking = wanted.len().saturating_sub(members.voters.len());
        let rest = ready.len().saturating_sub(lacking);
        leaving.truncate(replaced.max(rest).min(ready.len()));
        let stay = members.voters.iter().filter(|id| !leaving.contains(id)).copied();
        let mut next: Vec<_> = stay.chain(ready).collect();
        next.sort_unstable();
        next
    }

    /// Whether a group would have no member in a node's zone without that node.
    fn is_alone_in_zone(&self, id: NodeId, others: &[NodeId]) -> bool {
        let zone = self.targets.zone(id);
        zone.is_none() || others.iter().all(|other| self.targets.zone(*other) != zone)
    }

    /// Whether this node hears a majority of some voters. Without one, a change to these voters
    /// would never complete, and until then the group could not elect a leader: a wanted node that
    /// is not heard may have lost its disk.
    fn hears_most(&self, slot: GroupSlot, voters: &[NodeId]) -> bool {
        let own = self.options.cluster.own;
        let answers = |id: NodeId| {
            let mut all = self.groups[slot].node.progress();
            all.any(|progress| progress.id == id && progress.active)
        };
        let heard =
            voters.iter().filter(|id| **id == own || (self.is_alive(**id, slot) && answers(**id)));
        voters.len() < 2 * heard.count()
    }

    /// The members that a group should have, ascending. A wanted node may have several member ids.
    /// The first of these is chosen: a live member, another live one, a learner, another member,
    /// one that is only connected. In place of a wanted node that is not known at all a present
    /// voter stays, a live one if possible. `None` if the group would have fewer voters than now.
    fn wanted_members(&self, slot: GroupSlot, members: &Membership) -> Option<Vec<NodeId>> {
        let group = &self.groups[slot];
        let own = self.options.cluster.own;
        let is_alive = |id: &NodeId| *id == own || self.is_alive(*id, slot);
        let mut wanted = Vec::new();
        for name in &group.wanted {
            let known: Vec<NodeId> = members.members().filter(|id| tag(*id) == *name).collect();
            let linked: Vec<NodeId> =
                self.neighbours.linked().filter(|id| tag(*id) == *name).collect();
            let all = known.iter().chain(&linked).copied();
            // A learner that is briefly not heard is kept: it has more of the log than a new one.
            let learns = |id: &NodeId| members.learners.contains(id);
            let chosen = all.clone().find(is_alive).or_else(|| all.clone().find(learns));
            let chosen = chosen.or_else(|| all.clone().next());
            let chosen = if tag(own) == *name { Some(own) } else { chosen };
            wanted.extend(chosen);
        }
        let unknown = group.wanted.len() - wanted.len();
        let spare = |id: &&NodeId| !group.wanted.contains(&tag(**id));
        let mut stay: Vec<NodeId> = members.voters.iter().filter(spare).copied().collect();
        stay.sort_by_key(|id| (!is_alive(id), !self.is_alone_in_zone(*id, &wanted)));
        wanted.extend(stay.into_iter().take(unknown));
        wanted.sort_unstable();
        assert!(wanted.is_sorted_by(|one, next| one < next), "ascending, each once");
        let enough = members.voters.len().min(group.wanted.len());
        (enough <= wanted.len()).then_some(wanted)
    }
}

/// For how long a condition has held. `since` is when it began, and is updated.
fn lasts(since: &mut Option<Instant>, is_so: bool, now: Now) -> Option<Duration> {
    *since = is_so.then(|| since.unwrap_or(now.monotonic));
    since.map(|since| now.monotonic.since(since))
}
