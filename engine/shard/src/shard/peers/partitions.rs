//! Partial partitions: some nodes cannot reach each other, while others reach both. The shard
//! exchanges [link reports](crate::cluster::connectivity), and finds the groups that this node
//! cannot serve any more. `leadership` moves leaders away from broken links.
//!
//! If the only voter that all members reach is drained, an idle group elects again every few
//! seconds while the link is broken. Requests behind that link wait meanwhile.

use std::collections::BTreeSet;

use model::cluster::NameTag;
use model::ids::{GroupId, Instant, Now, ShardId};
use raft::NodeId;

use crate::cluster::connectivity::{Connectivity, REPORT_TTL};
use crate::cluster::lost_groups::LostGroups;
use crate::cluster::peer::PeerMessage;
use crate::cluster::route::TIMEOUT_WITHOUT_QUORUM;
use crate::cluster::tag;
use crate::shard::groups::group::Group;
use crate::shard::{GroupSlot, Shard};

/// Looks between two queries for a newer term. With `STALE_TAIL_TIMEOUT`, they bound how long a
/// tail stays silent.
const TERM_QUERY_LOOKS: u64 = 2;

#[derive(Debug, Default)]
pub(crate) struct Partitions {
    pub(crate) connectivity: Connectivity,
    /// A group whose leader is silent here, as a member has named it: the group, the leader, and
    /// until when that counts.
    silent_leader: Option<(GroupId, NameTag, Instant)>,
    /// Since when some group without a replica here is out of reach.
    unreachable_since: Option<Instant>,
    /// Such a group, once that has lasted longer than an election or a transfer.
    unreachable: Option<GroupId>,
    /// Since when groups without a replica here have no quorum within reach.
    lost_since: Option<Instant>,
    /// One of them and their number, once that has lasted longer than an election.
    lost: Option<(GroupId, usize)>,
}

impl Shard {
    /// The data nodes that this node does not hear although another node does.
    pub fn broken_links(&self) -> Vec<NameTag> {
        self.neighbours.partitions.connectivity.broken_links()
    }

    /// A group without a replica here, whose requests this node cannot forward to the leader.
    pub fn unreachable_group(&self) -> Option<GroupId> {
        self.neighbours.partitions.unreachable
    }

    /// The groups without a replica here that have no quorum within this node's reach.
    pub fn lost_groups(&self) -> LostGroups {
        let count = |groups: usize| u32::try_from(groups).expect("groups have 32 bits");
        let lost = self.neighbours.partitions.lost;
        LostGroups {
            first: lost.map(|(group, _)| group),
            lost: lost.map_or(0, |(_, groups)| count(groups)),
            all: count(self.groups.len()),
        }
    }

    /// Called with each round of pulses.
    pub(crate) fn check_links(&mut self, now: Now) {
        let (own, timing) = (tag(self.options.cluster.own), self.options.cluster.timing);
        let others = self.targets.write.iter().map(|node| node.name).filter(|name| *name != own);
        let nodes: Vec<_> = others.map(|name| (name, self.neighbours.hears(name))).collect();
        let rounds = self.neighbours.slow_rounds(timing.spare_pulses).saturating_sub(1);
        let pulse_lag = timing.election_timeout() * u64::from(rounds);
        self.neighbours.partitions.connectivity.observe(&nodes, pulse_lag, now.monotonic);
        self.send_link_reports(now);
        let broken = self.broken_links();
        if !broken.is_empty() {
            self.avoid_broken_links(now);
        }
        let found = self.group_of_silent_leader(now).or_else(|| self.group_cut_off(&broken));
        let lost = self.find_lost_groups();
        let partitions = &mut self.neighbours.partitions;
        partitions.unreachable = if_lasting(found, &mut partitions.unreachable_since, now);
        partitions.lost = if_lasting(lost, &mut partitions.lost_since, now);
    }

    /// Finds the groups of which no replica is ready, or could lead for this node. A ready replica
    /// proves a leader even while the members differ from the wanted ones.
    fn find_lost_groups(&self) -> Option<(GroupId, usize)> {
        let connectivity = &self.neighbours.partitions.connectivity;
        if !connectivity.has_silences() {
            return None;
        }
        let own = self.options.cluster.own;
        let statuses = self.neighbours.statuses().into_iter();
        let ready = statuses.filter(|it| it.alive && it.ready).map(|it| tag(it.node));
        let ready: BTreeSet<NameTag> = ready.chain([tag(own)]).collect();
        let is_lost = |group: &&Group| {
            !group.wanted.iter().any(|name| ready.contains(name))
                && !group.is_hosted(own)
                && !group.wanted.iter().any(|name| connectivity.could_lead(*name, &group.wanted))
        };
        let nodes = self.targets.write.iter();
        let replicas = self.groups[GroupSlot(0)].wanted.len();
        if nodes.filter(|node| !ready.contains(&node.name)).count() < replicas {
            return None;
        }
        let mut lost = self.groups.iter().filter(is_lost);
        lost.next().map(|first| (first.id, 1 + lost.count()))
    }

    /// All shards of a node hear the same nodes, so the first one reports for the node.
    fn send_link_reports(&mut self, now: Now) {
        if self.options.shard != ShardId(0) {
            return;
        }
        let linked: Vec<NodeId> = self.neighbours.linked().collect();
        let reports = self.neighbours.partitions.connectivity.take_reports(&linked, now.monotonic);
        let message = |(node, unheard)| (node, PeerMessage::LinkReport { unheard });
        self.turn.sends.extend(reports.into_iter().map(message));
    }

    /// Keeps another node's report. That node does not know the leaders of the groups that it is no
    /// member of, so it is told if it misses one.
    pub(crate) fn link_report(&mut self, from: NodeId, unheard: Vec<NameTag>, now: Now) {
        let missed_leader = |group: &Group| {
            let leader = tag(group.node.status().leader?);
            // A node whose first shard stalls is in all reports, but its other shards still lead.
            let is_missed = unheard.contains(&leader) && self.neighbours.hears(leader);
            (is_missed && !group.node.membership().is_member(from))
                .then_some(PeerMessage::Leader { group: group.id, leader })
        };
        let answer =
            (!unheard.is_empty()).then(|| self.involved().find_map(missed_leader)).flatten();
        self.turn.sends.extend(answer.map(|message| (from, message)));
        self.neighbours.partitions.connectivity.receive(from, unheard, now.monotonic);
    }

    /// Handles a member's answer to a report of this node.
    pub(crate) fn note_leader(&mut self, group: GroupId, leader: NameTag, now: Now) {
        let partitions = &mut self.neighbours.partitions;
        if self.options.has(group) && partitions.connectivity.is_silent(leader) {
            partitions.silent_leader = Some((group, leader, now.monotonic + REPORT_TTL));
        }
    }

    fn group_of_silent_leader(&self, now: Now) -> Option<GroupId> {
        let partitions = &self.neighbours.partitions;
        let (group, leader, until) = partitions.silent_leader?;
        (now.monotonic < until && partitions.connectivity.is_silent(leader)).then_some(group)
    }

    /// A group of other nodes whose majority is silent here but may be running. It can have a
    /// leader of which no member tells this node. A majority that seems dead counts only among the
    /// [`LostGroups`].
    fn group_cut_off(&self, broken: &[NameTag]) -> Option<GroupId> {
        let (own, write) = (self.options.cluster.own, &self.targets.write);
        let is_heard = |name: NameTag| !self.neighbours.partitions.connectivity.is_silent(name);
        // A minority cannot tell whether the other nodes are dead.
        let is_minority = 2 * write.iter().filter(|node| is_heard(node.name)).count() < write.len();
        if broken.is_empty() && !is_minority {
            return None;
        }
        let may_run = |name: NameTag| is_minority || is_heard(name) || broken.contains(&name);
        let is_cut_off = |group: &&Group| {
            let is_most = |count: usize| group.wanted.len() < 2 * count;
            !group.is_hosted(own)
                && !group.wanted.contains(&tag(own))
                && !is_most(group.wanted.iter().filter(|name| is_heard(**name)).count())
                && is_most(group.wanted.iter().filter(|name| may_run(**name)).count())
        };
        self.groups.iter().find(is_cut_off).map(|group| group.id)
    }

    /// Has quiet groups with a silent member ask for a newer term. That member may lead by now, and
    /// nothing else would tell this node. Called once a second with the number of the call.
    pub(crate) fn ask_for_newer_terms(&mut self, looks: u64) {
        let own = self.options.cluster.own;
        for slot in self.active_groups.involved.to_vec() {
            let node = &self.groups[slot].node;
            let is_due = slot.0 as u64 % TERM_QUERY_LOOKS == looks % TERM_QUERY_LOOKS;
            let is_silent = |member: NodeId| member != own && !self.is_alive(member, slot);
            if is_due && node.is_quiet() && node.membership().members().any(is_silent) {
                self.groups[slot].node.ask_for_newer_term();
                self.wake(slot);
            }
        }
    }
}

/// A finding, once there has been one for longer than an election or a transfer takes.
fn if_lasting<T>(found: Option<T>, since: &mut Option<Instant>, now: Now) -> Option<T> {
    let began = since.unwrap_or(now.monotonic);
    *since = found.is_some().then_some(began);
    found.filter(|_| began + TIMEOUT_WITHOUT_QUORUM <= now.monotonic)
}
