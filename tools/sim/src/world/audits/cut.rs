//! Checks a cut that lasts. Within ten seconds, each tail delivers or has ended, each node serves
//! or is not ready, and a voter that all members reach leads.
//!
//! Elections also happen without a fault, so a finding counts only if every sample has it.

use histories::verdict::Kind;
use model::ids::GroupId;
use raft::{NodeId, Status};
use shard::cluster::lost_groups::LostGroups;
use shard::cluster::tag;

use crate::base::count::Reached;
use crate::base::queue::{MILLI, SECOND};
use crate::world::World;
use crate::world::event::Event;

/// Microseconds from a cut to the last sample.
const DEADLINE: u64 = 10 * SECOND;
const SAMPLES: u64 = 20;
const SAMPLE_GAP: u64 = 100 * MILLI;

impl World {
    /// Plans the samples of the cut that begins now, if it lasts long enough.
    pub(crate) fn plan_cut_audit(&mut self, lasts: u64) {
        for left in (0..SAMPLES).filter(|_| DEADLINE < lasts) {
            let at = self.now() + (DEADLINE - left * SAMPLE_GAP);
            self.queue.plan(at, Event::CutAudit { left });
        }
    }

    /// Takes a sample, after which `left` more follow.
    pub(crate) fn audit_cut(&mut self, left: u64) {
        let groups: Vec<GroupId> = self.groups().map(GroupId).collect();
        let found: Vec<_> = groups.iter().flat_map(|group| self.cut_findings(*group)).collect();
        if left + 1 == SAMPLES {
            self.cut_findings = found;
        } else {
            self.cut_findings.retain(|finding| found.contains(finding));
        }
        if 0 < left {
            return;
        }
        for (kind, group, text) in std::mem::take(&mut self.cut_findings) {
            let text = format!("group {}: {text}{}", group.0, self.describe_group(group.0));
            self.findings.add(kind, text);
        }
        let shards = (0..self.nodes.len()).flat_map(|node| self.shards_of(node));
        let cut_off = shards.filter(|shard| shard.unreachable_group().is_some()).count();
        let shards = (0..self.nodes.len()).flat_map(|node| self.shards_of(node));
        let lost: u32 = shards.map(|shard| shard.lost_groups().lost).sum();
        self.counters.reach_times(Reached::GroupUnreachable, cut_off as u64);
        self.counters.reach_times(Reached::QuorumLost, lost.into());
    }

    fn cut_findings(&self, group: GroupId) -> Vec<(Kind, GroupId, String)> {
        let members = self.checker.members(group.0);
        let leader = self.leader_with_quorum(group);
        let mut found = Vec::new();
        for (node, this) in self.nodes.iter().enumerate() {
            let is_member = members.is_member(this.id());
            let serves = leader.is_some_and(|leader| {
                let known = self.raft_status(node, group).and_then(|status| status.leader);
                self.reaches(node, self.nodes[leader].id())
                    && (!is_member || known == Some(self.nodes[leader].id()))
            });
            if serves {
                continue;
            }
            if self.is_ready(node) {
                found.push((Kind::ReadyInVain, group, format!("node {node}")));
            }
            for (tail, (caller, _)) in this.process.iter().flat_map(|process| &process.tails) {
                let session = self.clients.get(caller.client).map(|client| client.session);
                if session.is_some_and(|it| self.group_of(self.ground.names[it].as_str()) == group)
                {
                    found.push((Kind::TailSilent, group, format!("{tail:?} at node {node}")));
                }
            }
        }
        let reaches_all = |node: usize| members.members().all(|id| self.reaches(node, id));
        let is_fit = |node: usize| members.is_voter(self.nodes[node].id()) && reaches_all(node);
        if (0..self.nodes.len()).any(is_fit) && !leader.is_some_and(reaches_all) {
            found.push((Kind::LeaderOutOfReach, group, format!("node {leader:?} leads")));
        }
        found
    }

    /// The leader of the newest term, among those that a majority of the voters reaches.
    pub(in crate::world) fn leader_with_quorum(&self, group: GroupId) -> Option<usize> {
        let voters = &self.checker.members(group.0).voters;
        let term = |node: usize| {
            let status = self.raft_status(node, group)?;
            let reached = voters.iter().filter(|voter| self.reaches(node, **voter)).count();
            (status.role.leads() && voters.len() < 2 * reached).then_some((status.term, node))
        };
        (0..self.nodes.len()).filter_map(term).max().map(|(_, node)| node)
    }

    pub(in crate::world) fn raft_status(&self, node: usize, group: GroupId) -> Option<Status> {
        let mut statuses = self.shard_of(node, group)?.statuses();
        statuses.find(|(id, _)| *id == group).map(|(_, status)| status)
    }

    /// Whether messages pass in both directions.
    pub(in crate::world) fn reaches(&self, node: usize, other: NodeId) -> bool {
        self.place_of(tag(other)).is_some_and(|other| {
            !self.network.is_cut(node, other) && !self.network.is_cut(other, node)
        })
    }

    /// Whether a server with these shards would report that it is ready.
    fn is_ready(&self, node: usize) -> bool {
        let Some(first) = self.shards_of(node).next() else { return false };
        let holds_data = |id| self.place_of(tag(id)).is_some_and(|it| self.write.contains(&it));
        let has_replicas = if self.write.contains(&node) {
            self.shards_of(node).all(|shard| shard.is_ready())
        } else {
            first.neighbours().iter().any(|it| it.alive && it.ready && holds_data(it.node))
        };
        has_replicas
            && LostGroups::excess(self.shards_of(node).map(|shard| shard.lost_groups())).is_none()
            && self.shards_of(node).all(|shard| shard.unreachable_group().is_none())
    }
}
