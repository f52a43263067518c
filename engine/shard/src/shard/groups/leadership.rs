//! Transfers leaderships: to the nodes that operators prefer, and away from nodes that are being
//! drained, are sick, have a broken link or have damaged records of the group.

use model::cluster::{NameTag, replicas};
use model::ids::{Duration, GroupId, Now};
use model::limits::{LEARNER_LAG_MAX, TRANSFERS_PER_SECOND};
use raft::{NodeId, PeerState};

use crate::cluster::node_health::Motive;
use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::sickness::Sickness;
use crate::cluster::tag;
use crate::cluster::transferee::{Candidate, LeaderView, TransferReason, choose_transferee};
use crate::shard::groups::group::Group;
use crate::shard::groups::moves::MoveReason;
use crate::shard::{GroupSlot, Shard};

/// The most that a slow network or transferee adds to the timeout of a transfer.
const TRANSFER_DELAY_MAX: Duration = Duration::from_secs(2);

impl Shard {
    /// Takes new targets from operators. Groups move, and leaderships are transferred, from the
    /// next tick on.
    pub(crate) fn intent(&mut self, targets: OperatorTargets) {
        assert!(targets.preferred.is_sorted_by_key(|(group, _)| *group), "found by its number");
        assert!(!targets.write.is_empty(), "some node holds data");
        let (placement, own) = (self.options.placement, self.options.cluster.own);
        self.grow(targets.doublings.ordered.min(placement.doublings_max()));
        // A node that starts, or is new, is not ready before it has all its groups.
        let was_running = self.targets.complete && self.targets.number != 0;
        // Most targets only drain a node, and the placement takes a hash for each group and node.
        let moves = targets.write != self.targets.write
            || targets.doublings.complete != self.targets.doublings.complete;
        self.targets = targets;
        for slot in self.groups.slots() {
            if moves {
                self.groups[slot].wanted = self.wanted(self.groups[slot].id);
            }
            let group = &mut self.groups[slot];
            let is_expected = self.targets.doublings.complete < placement.made_by(group.id)
                || (was_running && group.is_expected && group.lacks_vote(own));
            if std::mem::replace(&mut group.is_expected, is_expected) != is_expected || moves {
                self.note_activity(slot);
            }
        }
        self.neighbours.full.retry_at_once();
        self.neighbours.order_soon();
    }

    /// The nodes that should hold a group. A new group stays on the nodes of its parent until all
    /// groups have split.
    pub(crate) fn wanted(&self, group: GroupId) -> Vec<NameTag> {
        let placed_as = self.options.placement.ancestor(group, self.targets.doublings.complete);
        replicas(placed_as, &self.targets.write, self.options.cluster.factor)
    }

    /// Whether this node transfers its leaderships away.
    pub(crate) fn is_draining(&self) -> bool {
        self.reason_to_drain().is_some()
    }

    /// It must resign, keeps crashing, or its CPU, network, disk or archive is worse than those of
    /// other nodes.
    fn reason_to_drain(&self) -> Option<MoveReason> {
        let sickness = self.health.sickness.map(|sickness| match sickness {
            Sickness::SlowNetwork { .. } => MoveReason::SlowNetwork,
            Sickness::SlowDisk { .. } | Sickness::StalledDisk => MoveReason::SlowDisk,
            Sickness::FailingArchive => MoveReason::FailingArchive,
        });
        self.reason_to_resign()
            .or(self.health.resigns_for_crashes.then_some(MoveReason::Crashes))
            .or(sickness)
            .or_else(|| self.is_slow().then_some(MoveReason::ShortOfCpu))
    }

    /// Whether this node gives up even the groups that operators want it to lead.
    fn must_resign(&self) -> bool {
        self.reason_to_resign().is_some()
    }

    fn reason_to_resign(&self) -> Option<MoveReason> {
        let is_drained = self.targets.drains(tag(self.options.cluster.own));
        let are_all_damaged = self.files.damage.lacks_keys || self.machine.lacks_pinned();
        self.reason_not_to_serve()
            .or(is_drained.then_some(MoveReason::Drained))
            .or(are_all_damaged.then_some(MoveReason::Damage))
    }

    /// Why the groups that this node leads take no writes.
    fn reason_not_to_serve(&self) -> Option<MoveReason> {
        let wrong_clock = self.clock_error_seconds().map(|_| MoveReason::WrongClock);
        wrong_clock.or(self.log_writes.lacks_room.then_some(MoveReason::NoRoom))
    }

    /// A group with damaged records here, of which no live voter is known to have all records. The
    /// leader also knows who is behind its log: such a voter needs a snapshot itself.
    pub fn unhealable_group(&self) -> Option<GroupId> {
        self.files.damage.groups.iter().copied().find(|group| {
            let slot = self.slot_of(*group);
            let node = &self.groups[slot].node;
            let (voters, first) = (&node.membership().voters, node.status().first);
            let is_behind = |id| node.progress().any(|it| it.id == id && it.matched.next() < first);
            let can_heal = |id: &NodeId| self.can_send_snapshot(*id, slot) && !is_behind(*id);
            1 < voters.len() && !voters.iter().any(can_heal)
        })
    }

    fn can_send_snapshot(&self, node: NodeId, slot: GroupSlot) -> bool {
        self.is_alive(node, slot) && !self.exports.is_requested_by(slot, node)
    }

    /// Whether this node leads a group, and can give it away. A new leader first applies its log,
    /// unless a damaged table keeps it from that for good.
    fn may_transfer(&self, group: &Group) -> bool {
        group.is_serving() || (self.has_table_damage() && group.node.status().role.leads())
    }

    /// Notes that a group's leader is transferring its leadership away.
    pub(crate) fn note_transfer(&mut self, slot: GroupSlot, transferee: NodeId, now: Now) {
        let group = &self.groups[slot];
        let Some(leader) = group.node.status().leader else { return };
        self.health.record(leader).forget_offer(slot);

        let preferred = self.targets.preferred(group.id);
        if preferred == Some(tag(leader)) {
            self.neighbours.note_resignation(leader, self.targets.seq);
        }

        let is_unwilling = if transferee == self.options.cluster.own {
            self.is_draining()
        } else {
            !self.neighbours.can_lead(transferee, group.id)
        };
        if is_unwilling
            && leader != transferee
            && preferred != Some(tag(transferee))
            && !self.can_lead(leader, group.id)
            && self.can_keep(leader, slot)
        {
            self.health.record(leader).note_resignation(now.monotonic);
        }
    }

    /// Whether another node could take over a group that this one leads.
    pub(crate) fn could_be_given(&self, group: &Group) -> bool {
        let slot = self.slot_of(group.id);
        let could = |id: &NodeId| {
            self.can_lead(*id, group.id) || (self.must_resign() && self.can_keep(*id, slot))
        };
        let voters = &group.node.membership().voters;
        voters.iter().filter(|id| **id != self.options.cluster.own).any(could)
    }

    /// Whether a node would take a group's writes as its leader. Its pulse does not say why it
    /// accepts no leaderships. But a full node is not ready, and a wrong clock shows.
    fn can_serve(&self, node: NodeId, slot: GroupSlot) -> bool {
        self.can_send_snapshot(node, slot)
            && self.neighbours.is_ready(node)
            && !self.health.has_doubtful_clock(node)
    }

    /// Whether a node is at worst slow, and would not give a group back. A drain is known to all
    /// nodes, and any other grave reason shows in the node's own transfers.
    fn can_keep(&self, node: NodeId, slot: GroupSlot) -> bool {
        self.can_serve(node, slot)
            && !self.targets.drains(tag(node))
            && !self.health.has_resigned(node)
    }

    /// Whether a node is alive, accepts leaderships and has the group's state.
    pub(crate) fn can_lead(&self, node: NodeId, group: GroupId) -> bool {
        self.neighbours.can_lead(node, group)
            && !self.targets.drains(tag(node))
            && !self.exports.is_requested_by(self.slot_of(group), node)
    }

    /// Transfers leaderships to the nodes that should have them, a few each second. A node that is
    /// being drained may be about to stop, so it transfers a quarter of them at once. A node behind
    /// a slow network transfers all, because each one delays the lists of all nodes. So does a node
    /// with a wrong clock, whose groups take no commands.
    pub(crate) fn spread_leaders(&mut self, now: Now) {
        let led = self.involved().filter(|group| self.may_transfer(group)).count();
        let is_urgent = self.is_draining() || !self.files.damage.groups.is_empty();
        let share = if is_urgent { led.div_ceil(4) } else { 0 };
        let gives_all = self.has_slow_network() || self.clock_error_seconds().is_some();
        let mut left = if gives_all { led } else { share.max(TRANSFERS_PER_SECOND) };
        let mut slots = self.active_groups.involved.to_vec();
        // An operator's transfer does not queue behind the balancing. A node's trial uses another
        // group after a failure, in case that group was the cause.
        slots.sort_by_key(|slot| {
            let is_ordered = self.targets.preferred(self.groups[*slot].id).is_some();
            (!is_ordered, Some(*slot) <= self.health.failed_slot)
        });
        for slot in slots {
            if left == 0 {
                return;
            }
            let Some((transferee, reason)) = self.transferee(slot, now) else { continue };
            left -= usize::from(self.transfer(slot, transferee, reason, now));
        }
    }

    /// Transfers each leadership for which another voter hears more nodes. All go at once, because
    /// the nodes behind the broken link cannot serve these groups until then.
    pub(crate) fn avoid_broken_links(&mut self, now: Now) {
        for slot in self.active_groups.involved.to_vec() {
            if let Some(transferee) = self.better_connected(&self.groups[slot], now) {
                self.transfer(slot, transferee, MoveReason::BrokenLink, now);
            }
        }
    }

    fn has_slow_network(&self) -> bool {
        matches!(self.health.sickness, Some(Sickness::SlowNetwork { .. }))
    }

    /// Returns whether the transfer has begun.
    fn transfer(
        &mut self,
        slot: GroupSlot,
        transferee: NodeId,
        reason: MoveReason,
        now: Now,
    ) -> bool {
        assert!(transferee != self.options.cluster.own, "a node does not hand over to itself");
        let timing = self.options.cluster.timing;
        let mut round_trip = self.health.round_trip;
        if !self.can_lead(transferee, self.groups[slot].id) {
            round_trip = round_trip.max(self.response_time(transferee));
        }
        // The last entries take one round trip, and the transferee's campaign takes another.
        let delay = round_trip.saturating_mul(2).min(TRANSFER_DELAY_MAX);
        let delay_ticks = u32::try_from(delay / timing.tick).expect("the delay is bounded");
        let ticks = timing.election_ticks + delay_ticks;
        let has_begun = self.groups[slot].node.transfer_within(transferee, ticks).is_ok();
        if has_begun {
            self.health.record(transferee).note_offer(slot, now.monotonic);
            self.facts.leaderships_given += 1;
            self.health.moves.record(reason, Some(transferee));
            self.wake(slot);
        }
        has_begun
    }

    /// The voter that misses the fewest nodes, if it misses fewer than this leader.
    fn better_connected(&self, group: &Group, now: Now) -> Option<NodeId> {
        if !group.is_serving() {
            return None;
        }
        let members = member_names(group);
        let rank = |id: &NodeId| {
            let missed = self.neighbours.partitions.connectivity.missed_if_better(*id, &members)?;
            let is_fit = self.can_lead(*id, group.id)
                && is_caught_up(&group.node, *id)
                && self.health.accepts(*id, self.slot_of(group.id), Motive::Urgent, now);
            let place = group.wanted.iter().position(|name| *name == tag(*id));
            is_fit.then_some((missed, place.unwrap_or(usize::MAX), *id))
        };
        group.node.membership().voters.iter().filter_map(rank).min().map(|(.., id)| id)
    }

    /// Whether a voter misses more nodes than this leader, or a member misses that voter. A node
    /// that has just returned from a stall misses all others, which says nothing about its links.
    fn is_worse_connected(&self, node: NodeId, group: &Group, now: Now) -> bool {
        let (connectivity, members) =
            (&self.neighbours.partitions.connectivity, member_names(group));
        let own = tag(self.options.cluster.own);
        self.neighbours.is_settled(node, now.monotonic)
            && (connectivity.is_worse(node, &members)
                || connectivity.is_missed(tag(node), own, &members))
    }

    /// The node that should lead a group in place of this one, and why.
    fn transferee(&self, slot: GroupSlot, now: Now) -> Option<(NodeId, MoveReason)> {
        let group = &self.groups[slot];
        if !self.may_transfer(group) {
            return None;
        }

        let own = self.options.cluster.own;
        let leader = LeaderView {
            name: tag(own),
            preferred: self.targets.preferred(group.id),
            wanted: &group.wanted,
            is_draining: self.is_draining(),
            must_resign: self.must_resign(),
            cannot_serve: self.reason_not_to_serve().is_some(),
            is_damaged: self.files.damage.groups.contains(&group.id),
            is_busy: self.stalls.is_slow(),
            has_slow_network: self.has_slow_network(),
        };
        let others = group.node.membership().voters.iter().filter(|id| **id != own);
        let voters = others.map(|&id| Candidate {
            id,
            is_intact: self.can_send_snapshot(id, slot),
            can_lead: self.can_lead(id, group.id),
            can_lead_on_order: !self.targets.drains(tag(id))
                && (self.can_lead(id, group.id) || self.can_serve(id, slot))
                && self.neighbours.can_lead_on_order(id, group.id, self.targets.seq),
            can_serve: self.can_serve(id, slot),
            can_keep: self.can_keep(id, slot),
            is_settled: self.neighbours.is_settled(id, now.monotonic),
            is_worse_connected: self.is_worse_connected(id, group, now),
            lag: lag(&group.node, id),
            accepts_transfer: self.health.accepts(id, slot, leader.motive(id), now),
            is_failing: self.health.is_failing(id, now),
            response_time: self.response_time(id),
        });
        let (transferee, choice) = choose_transferee(&leader, voters).ok()?;
        let reason = if choice == TransferReason::Preferred {
            MoveReason::Preferred
        } else if leader.is_damaged {
            MoveReason::Damage
        } else {
            self.reason_to_drain().unwrap_or(MoveReason::Balance)
        };
        Some((transferee, reason))
    }
}

fn member_names(group: &Group) -> Vec<NameTag> {
    group.node.membership().members().map(tag).collect()
}

/// Whether a follower answers and has nearly all entries of its leader. A transfer waits for the
/// rest.
pub(crate) fn is_caught_up(node: &raft::Node, peer: NodeId) -> bool {
    lag(node, peer).is_some_and(|entries| entries <= LEARNER_LAG_MAX)
}

/// The entries that a follower lacks; `None` unless it responds and replicates.
fn lag(node: &raft::Node, peer: NodeId) -> Option<u64> {
    let progress = node.progress().find(|progress| progress.id == peer)?;
    let replicates = progress.active && progress.state == PeerState::Replicate;
    replicates.then(|| node.status().last.0.saturating_sub(progress.matched.0))
}
