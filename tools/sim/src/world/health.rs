//! Checks that a shard stays within its limits, and that the groups of a cluster are healthy: each
//! has one leader, and all replicas have all committed entries.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use histories::verdict::Kind;
use model::ids::GroupId;
use model::limits::SEGMENTS_MAX;
use raft::{Index, Term};

use crate::base::count::Reached;
use crate::world::World;

impl World {
    /// Checks that no queue and no memory exceeds its limit.
    pub(crate) fn check_budget(&mut self, node: usize, shard: u32) {
        let hot_max = self.options.hot_bytes_max;
        let waiting = self.clients.len() as u64;
        let lives = u64::from(self.nodes[node].life);
        let Some(running) = self.nodes[node].running(shard) else { return };
        // The gauges look at every group of the node.
        if !running.turns.is_multiple_of(u64::from(self.options.groups / 4).max(16)) {
            return;
        }
        let gauges = running.shard.gauges();
        let (inbox, segments) = (running.inbox.len(), gauges.log_segments);
        let mut over = |what: &str, is: u64, bound: u64| {
            if bound < is {
                let text = format!("node {node}, shard {shard}: {what} {is}, bound {bound}");
                self.findings.add(Kind::BudgetExceeded, text);
            }
        };
        // A follower accepts committed entries, however much it holds already.
        over("hot bytes", gauges.hot_bytes, 8 * hot_max + 1024 * 1024);
        // Raft's own records are limited by the disk alone, since Raft could not continue without
        // them. Processes that run without a quorum leave some behind, which add up until there is
        // a quorum.
        over("log segments", segments, 8 * SEGMENTS_MAX as u64 + 2 * lives);
        over("tails", gauges.tails, 4 * waiting);
        over("inputs", inbox as u64, 1 << 20);
    }

    /// Counts what a shard has scrubbed, loaded, merged and waited for in its last turn.
    pub(crate) fn count_upkeep(&mut self, node: usize, shard: u32) {
        let running = self.nodes[node].running(shard).expect("it has just run");
        let facts = running.shard.facts();
        for (place, counted, count) in [
            (Reached::BlockScrubbed, &mut running.blocks_scrubbed, facts.blocks_scrubbed),
            (Reached::ChunkMerged, &mut running.chunks_merged, facts.chunks_merged),
            (Reached::TableRead, &mut running.table_reads, facts.table_reads),
            (Reached::TablesMerged, &mut running.table_merges, facts.table_merges),
        ] {
            self.counters.reach_times(place, count - std::mem::replace(counted, count));
        }

        let waits = facts.learner_waits
            - std::mem::replace(&mut running.learner_waits, facts.learner_waits);
        if waits > 0 && running.shard.memberships().all(|members| members.learners.is_empty()) {
            self.counters.reach_times(Reached::VoterAwaited, waits);
        }
    }

    /// Whether a node should host a session's group.
    pub(crate) fn hosts(&self, session: usize, node: usize) -> bool {
        let group = self.group_of(self.ground.names[session].as_str());
        self.wanted(group).contains(&self.nodes[node].tag)
    }

    /// Groups without a leader, or with several nodes that claim to lead the newest term.
    pub(crate) fn unled(&self) -> Vec<u32> {
        let mut leaders: BTreeMap<u32, (Term, u32)> = BTreeMap::new();
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let shards = processes.flat_map(|process| &process.shards);
        for (group, status) in shards.flat_map(|running| running.shard.statuses()) {
            let (term, count) = leaders.entry(group.0).or_insert((Term(0), 0));
            if *term < status.term {
                (*term, *count) = (status.term, 0);
            }
            *count += u32::from(status.role.leads() && status.term == *term);
        }
        let unled = leaders.into_iter().filter(|(_, (_, count))| *count != 1);
        unled.map(|(group, _)| group).collect()
    }

    /// Whether leaders have committed all their entries.
    pub(crate) fn all_is_committed(&self) -> bool {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        let shards = processes.flat_map(|process| &process.shards);
        let mut statuses = shards.flat_map(|running| running.shard.statuses());
        statuses.all(|(_, status)| !status.role.leads() || status.last == status.committed)
    }

    /// Resets the counters of the time that each log is written.
    pub(crate) fn begin_to_weigh_logs(&mut self) {
        let disks = self.nodes.iter_mut().flat_map(|node| &mut node.disks);
        disks.for_each(|disk| disk.log_micros = 0);
    }

    /// Whether each group with an unfinished membership change has a learner whose log was written
    /// for nearly all of the last `micros`. Such a learner is limited by its disk.
    pub(crate) fn learners_never_wait(&self, micros: u64) -> bool {
        self.unsettled().into_iter().all(|group| {
            let learners = &self.checker.members(group).learners;
            (0..self.nodes.len()).any(|node| {
                let shard = self.placement(node).shard(GroupId(group)).0 as usize;
                let this = &self.nodes[node];
                learners.contains(&this.id()) && 9 * micros <= 10 * this.disks[shard].log_micros
            })
        })
    }

    /// The commit index of each group; 0 for one that has yet to be made.
    pub(crate) fn marks(&self) -> Vec<Index> {
        (0..self.group_placement().groups_after(self.doubler.doublings.ordered))
            .map(|group| self.checker.committed(group))
            .collect()
    }

    /// Whether every replica holds the entries up to these indexes.
    pub(crate) fn groups_hold(&self, marks: &[Index]) -> bool {
        self.lagging(marks).next().is_none()
    }

    /// Reports the replicas that do not.
    pub(crate) fn blame_lagging(&mut self, marks: &[Index]) {
        let lagging: Vec<(u32, usize, Index)> = self.lagging(marks).collect();
        for (group, node, mark) in lagging {
            let text = format!("group {group}: node {node} lacks index {}", mark.0);
            self.findings.add(Kind::NotCaughtUp, format!("{text}{}", self.describe_group(group)));
        }
    }

    /// Describes a group on each node, for a report.
    pub(crate) fn describe_group(&self, group: u32) -> String {
        let mut text = String::new();
        for (node, this) in self.nodes.iter().enumerate() {
            let shard = self.placement(node).shard(GroupId(group)).0 as usize;
            let Some(process) = &this.process else {
                let _ = write!(text, "\n    node {node} is down: {:?}", this.broken);
                continue;
            };
            let shard = &process.shards[shard].shard;
            let status = shard.statuses().find(|(id, _)| id.0 == group).map(|(_, status)| status);
            // Most nodes of a scene have never heard of the group.
            if self.stage.is_some() && status.is_none_or(|status| status.term == Term(0)) {
                continue;
            }
            let gauges = shard.gauges();
            let (segments, full) = (gauges.log_segments, gauges.no_space);
            let id = this.id();
            let _ =
                write!(text, "\n    node {node} ({id}): {segments} segments, no space {full}, ");
            let _ = write!(text, "{status:?}");
        }
        text
    }

    fn lagging<'a>(&'a self, marks: &'a [Index]) -> impl Iterator<Item = (u32, usize, Index)> + 'a {
        (0..).zip(marks).flat_map(move |(group, mark)| {
            self.wanted(GroupId(group)).into_iter().filter_map(move |name| {
                let node = self.place_of(name).expect("a node of the cluster");
                let lacks = !self.checker.holds(group, self.nodes[node].id(), *mark);
                lacks.then_some((group, node, *mark))
            })
        })
    }
}
