//! What the groups' rows and the nodes' reports show together.

use std::collections::BTreeMap;

use model::api::GroupRow;
use model::cluster::{MemberId, NameTag};

use super::response::NodeRow;

/// The nodes of an overview, by the tags of their names.
pub(crate) type NodesByTag<'a> = BTreeMap<NameTag, &'a NodeRow>;

/// How many groups there are, and how many of them take no appends.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct GroupCounts {
    pub(crate) all: usize,
    pub(crate) leaderless: usize,
    /// Groups with a leader, whose majority would need a full node.
    pub(crate) full: usize,
    /// Groups whose leader has a wrong clock.
    pub(crate) undated: usize,
}

impl GroupCounts {
    pub(crate) fn of(rows: &[Option<GroupRow>], nodes: &NodesByTag<'_>) -> GroupCounts {
        let lacks_room = |voters: &[MemberId]| {
            let voter_rows = voters.iter().filter_map(|voter| nodes.get(&voter.tag()));
            let (full, others): (Vec<&NodeRow>, Vec<&NodeRow>) =
                voter_rows.partition(|node| node.report().disk_is_full);
            let writers = others.iter().filter(|node| node.is_reachable()).count();
            !full.is_empty() && 2 * writers <= voters.len()
        };
        // During a change of members, an entry needs a majority of the old voters too.
        let is_full = |row: &&GroupRow| lacks_room(&row.voters) || lacks_room(&row.outgoing);
        let leaders = rows.iter().flatten().filter_map(|row| nodes.get(&row.leader.tag()));

        GroupCounts {
            all: rows.len(),
            leaderless: rows.iter().filter(|row| row.is_none()).count(),
            full: rows.iter().flatten().filter(is_full).count(),
            undated: leaders.filter(|node| node.report().clock_error_seconds.is_some()).count(),
        }
    }
}

/// How many deleted sessions some node or archive may still have something of.
pub(crate) fn deletions_pending(rows: &[Option<GroupRow>], nodes: &NodesByTag<'_>) -> u64 {
    let has_report = |tag: &NameTag| nodes.get(tag).is_some_and(|node| node.report.is_some());
    let mut counts: BTreeMap<u32, usize> = BTreeMap::new();
    for (tag, node) in nodes.iter().filter(|(tag, _)| has_report(tag)) {
        for &(group, count) in &node.report().deletions_by_group {
            // A follower may be behind, so its count only stands in for a silent leader's.
            let leader = rows.get(group as usize).and_then(|row| Some(row.as_ref()?.leader.tag()));
            let leader = leader.filter(has_report);
            if leader.is_none_or(|leader| leader == *tag) {
                let highest = counts.entry(group).or_default();
                *highest = count.max(*highest);
            }
        }
    }
    counts.values().sum::<usize>() as u64
}
