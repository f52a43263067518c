//! Operators' commands: changing which nodes hold groups, and draining nodes.

use std::collections::BTreeSet;

use histories::verdict::Kind;
use model::cluster::{DataNode, NameTag, ZoneTag, replicas};
use model::ids::GroupId;
use raft::NodeId;
use shard::effect::Input;
use shard::operator_targets::OperatorTargets;

use crate::base::count::Fault;
use crate::base::queue::MILLI;
use crate::machines::disk::End;
use crate::world::World;
use crate::world::event::{Event, FaultEnd};

/// Microseconds that a node is down when it restarts with another configuration.
const RESTART: u64 = 50 * MILLI;

impl World {
    /// The nodes that should hold groups now.
    pub(crate) fn data_nodes(&self) -> Vec<DataNode> {
        let zone = |node: usize| {
            let number = node.checked_rem(self.options.zones)?;
            Some(ZoneTag(u32::try_from(number).expect("few zones")))
        };
        let node = |node: &usize| DataNode { name: self.nodes[*node].tag, zone: zone(*node) };
        self.write.iter().map(node).collect()
    }

    /// The names of the nodes that should hold a group now.
    pub(crate) fn wanted(&self, group: GroupId) -> Vec<NameTag> {
        let placed_as = self.group_placement().ancestor(group, self.doubler.doublings.complete);
        replicas(placed_as, &self.data_nodes(), self.options.factor)
    }

    /// Changes which nodes should hold groups. Every node learns of it soon, and at its restart.
    pub(crate) fn configure(&mut self, write: u64, gap: u64) {
        let write: BTreeSet<usize> =
            (0..self.nodes.len()).filter(|node| write >> node & 1 == 1).collect();
        let before = std::mem::replace(&mut self.write, write);
        let same = before == self.write;
        if same || !self.damage.allows_absence(self.nodes.len()) || !self.may_be_left() {
            self.write = before;
            return;
        }
        self.counters.count(Fault::MembershipChange);
        self.config += 1;
        self.spread_intent();
        for node in 0..self.nodes.len() {
            let at = self.now() + 1 + gap * node as u64;
            self.queue.plan(at, Event::FaultEnd(FaultEnd::Configure { node }));
        }
    }

    /// A founder that runs alone refuses operators' orders. It needs a new configuration.
    pub(crate) fn restart_into_cluster(&mut self) {
        self.end(0, End::Kill, Some(RESTART));
    }

    /// Whether no group would be left to nodes half of which have lost data.
    fn may_be_left(&self) -> bool {
        let damaged: Vec<NameTag> =
            self.damage.damaged().map(|node| self.nodes[node].tag).collect();
        self.groups().all(|group| {
            let wanted = self.wanted(GroupId(group));
            let lost = wanted.iter().filter(|tag| damaged.contains(tag)).count();
            2 * lost < wanted.len()
        })
    }

    /// Restarts a node with the newest configuration, as soon as it is allowed to be down.
    pub(crate) fn restart_for_config(&mut self, node: usize) {
        let this = &self.nodes[node];
        if this.config == self.config || !this.is_up() || self.healed {
            return;
        }
        if self.damage.allows_absence(node) {
            self.end(node, End::Kill, Some(RESTART));
        } else {
            let at = self.now() + 300 * MILLI;
            self.queue.plan(at, Event::FaultEnd(FaultEnd::Configure { node }));
        }
    }

    /// Drains a node: it should hand over all groups that it leads.
    pub(crate) fn drain(&mut self, node: usize, fault: Fault, lasts: u64, looked_at: bool) {
        if !self.draining.insert(node) {
            return;
        }
        self.counters.count(fault);
        self.spread_intent();
        let end = FaultEnd::Drain { node, looked_at };
        self.queue.plan(self.now() + lasts, Event::FaultEnd(end));
    }

    pub(crate) fn end_drain(&mut self, node: usize, looked_at: bool) {
        if looked_at && self.leads_something(node) {
            self.findings.add(Kind::NotDrained, format!("node {node} still leads"));
        }
        if self.draining.remove(&node) {
            self.spread_intent();
        }
    }

    fn leads_something(&self, node: usize) -> bool {
        let process = self.nodes[node].process.iter();
        let shards = process.flat_map(|process| &process.shards);
        let mut statuses = shards.flat_map(|running| running.shard.statuses());
        statuses.any(|(_, status)| status.role.leads())
    }

    /// Withdraws all operators' commands.
    pub(crate) fn end_orders(&mut self) {
        self.triggered_faults.clear();
        if !self.draining.is_empty() {
            self.draining.clear();
            self.spread_intent();
        }
    }

    pub(crate) fn spread_intent(&mut self) {
        self.intent += 1;
        for node in 0..self.nodes.len() {
            let at = self.now() + 1 + self.turns.below(50 * MILLI);
            self.queue.plan(at, Event::Intent { node });
        }
    }

    pub(crate) fn is_switch_due(&self) -> bool {
        self.options.switch_micros() <= self.now().0
    }

    /// Sends the operators' current targets to a node.
    pub(crate) fn tell_intent(&mut self, node: usize) {
        let targets = OperatorTargets {
            number: self.intent,
            seq: self.intent,
            complete: true,
            write: self.data_nodes(),
            draining: self.draining.iter().map(|node| self.nodes[*node].tag).collect(),
            preferred: Vec::new(),
            doublings: self.doubler.doublings,
        };
        let process = self.nodes[node].process.as_ref().filter(|_| self.is_switch_due());
        if let Some(archiver) = process.and_then(|process| process.archiver.as_ref()) {
            archiver.allow_switch();
        }
        for shard in 0..self.nodes[node].shards {
            self.input(node, shard, Input::Targets(targets.clone()));
        }
    }

    /// Groups whose members differ from the configured ones.
    pub(crate) fn unsettled(&self) -> Vec<u32> {
        let settled = |group: &u32| {
            let members = self.checker.members(*group);
            let mut wanted: Vec<NodeId> = Vec::new();
            for tag in self.wanted(GroupId(*group)) {
                wanted.push(self.nodes[self.place_of(tag).expect("a node of the cluster")].id());
            }
            wanted.sort_unstable();
            members.voters == wanted && !members.is_joint() && members.learners.is_empty()
        };
        self.groups().filter(|group| !settled(group)).collect()
    }

    /// Whether each group survives the loss of a node's disk: in every set of voters that may be in
    /// effect, at most a minority would have lost data.
    pub(crate) fn bears_loss_of(&self, node: usize) -> bool {
        let lost = |id: &NodeId| self.has_lost(*id) || *id == self.nodes[node].id();
        let loses = |place: usize| place == node || self.damage.is_damaged(place);
        self.groups().all(|group| {
            let voted = self.checker.electorates(group).all(|voters| {
                let count = voters.iter().filter(|id| lost(id)).count();
                2 * count < voters.len()
            });
            // Its leader may be about to propose the configured members.
            let wanted = self.wanted(GroupId(group));
            let places = (0..self.nodes.len()).filter(|place| loses(*place));
            let count = places.filter(|place| wanted.contains(&self.nodes[*place].tag)).count();
            voted && 2 * count < wanted.len()
        })
    }

    /// Whether a node's disk may lose data without the node noticing: all other nodes that may have
    /// to tell it are up.
    pub(crate) fn may_forget(&self, node: usize) -> bool {
        let (own, tag) = (self.nodes[node].id(), self.nodes[node].tag);
        let all_up = self.nodes.iter().all(|node| node.is_up()) && !self.network.has_cuts();
        let reminded = self.groups().all(|group| {
            // Its leader may be about to propose the configured members.
            let wanted = self.wanted(GroupId(group));
            let enough = 3 <= wanted.len() || !wanted.contains(&tag);
            enough
                && self.checker.electorates(group).all(|voters| {
                    let others = voters.iter().filter(|id| **id != own);
                    let lost = others.filter(|id| self.has_lost(**id)).count();
                    lost == 0 && (!voters.contains(&own) || 3 <= voters.len())
                })
        });
        self.damage.allows_unknown(node) && all_up && reminded
    }

    fn has_lost(&self, id: NodeId) -> bool {
        let place = self.nodes.iter().position(|node| node.id() == id);
        place.is_none_or(|place| self.damage.damaged().any(|damaged| damaged == place))
    }
}
