//! The summaries of this node's shards. With them, any core decides which shards a list must ask,
//! and for how many rows.

use std::sync::{Arc, RwLock};
use std::time::Instant;

use model::api::List;
use model::doubling::RangeSet;
use model::ids::{self, Placement, ShardId};
use shard::{ListProbe, ListSummary};

/// Shared by all cores. A shard writes once a tick, and when its groups change.
#[derive(Debug, Clone)]
pub(crate) struct ListSummaries {
    by_shard: Arc<[RwLock<Option<ListSummary>>]>,
    /// When the shards' monotonic clock showed zero.
    clock_start: Instant,
}

/// How a node makes its part of a list.
#[derive(Debug)]
pub(crate) struct ListPlan {
    pub(crate) shares: Vec<Share>,
    /// The groups of the other shards, which have no row for the list.
    pub(crate) skipped_groups: RangeSet,
}

/// The rows that a shard is asked for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Share {
    pub(crate) shard: ShardId,
    pub(crate) limit: u32,
}

impl ListSummaries {
    pub(crate) fn new(placement: Placement, clock_start: Instant) -> ListSummaries {
        let by_shard = (0..placement.shards()).map(|_| RwLock::default()).collect();
        ListSummaries { by_shard, clock_start }
    }

    pub(crate) fn publish(&self, shard: ShardId, summary: Option<ListSummary>) {
        let mut published = self.by_shard[shard.0 as usize].write().expect("no holder panics");
        let previous = std::mem::replace(&mut *published, summary);
        // Freeing the filters of replaced tables must not block the readers.
        drop(published);
        drop(previous);
    }

    pub(crate) fn plan(&self, list: &List, at: Instant) -> ListPlan {
        let probe = ListProbe::of(list);
        let elapsed = at.saturating_duration_since(self.clock_start);
        let now = ids::Instant::from_micros(u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX));

        let mut asked = Vec::new();
        let mut skipped = Vec::new();
        for (summary, shard) in self.by_shard.iter().zip((0..).map(ShardId)) {
            match &*summary.read().expect("no holder panics") {
                Some(summary) if summary.rules_out(&probe, now) => {
                    add_groups(&mut skipped, summary.groups());
                }
                summary => asked.push((shard, summary.as_ref().map(ListSummary::group_count))),
            }
        }

        let skipped_groups = RangeSet::from_bitmaps(skipped).expect("it is a union of sets");
        ListPlan { shares: shares_of(list.limit, &asked), skipped_groups }
    }
}

/// Divides a page among shards by the groups that they list, or evenly if a number is unknown.
fn shares_of(limit: u32, group_counts: &[(ShardId, Option<u32>)]) -> Vec<Share> {
    let are_known = group_counts.iter().all(|(_, groups)| groups.is_some());
    let weight = |groups: Option<u32>| groups.filter(|_| are_known).unwrap_or(1).max(1);
    let total = group_counts.iter().map(|(_, groups)| weight(*groups)).sum();

    let share = |(shard, groups): &(ShardId, Option<u32>)| Share {
        shard: *shard,
        limit: share_of(limit, weight(*groups), total),
    };
    group_counts.iter().map(share).collect()
}

/// The rows to request from a shard with a weight out of a total. Hashes spread the sessions, so a
/// margin of three standard deviations is nearly always enough.
pub(crate) fn share_of(limit: u32, weight: u32, total_weight: u32) -> u32 {
    let mean = limit.saturating_mul(weight).div_ceil(total_weight);
    limit.min(mean.saturating_add(3 * mean.isqrt() + 1))
}

/// Adds to the bitmaps of a set. [`RangeSet::union`] would allocate for each shard.
fn add_groups(bitmaps: &mut Vec<Vec<u64>>, groups: &RangeSet) {
    bitmaps.resize(bitmaps.len().max(groups.bitmaps().len()), Vec::new());
    for (words, added) in bitmaps.iter_mut().zip(groups.bitmaps()) {
        words.resize(words.len().max(added.len()), 0);
        words.iter_mut().zip(added).for_each(|(word, added)| *word |= added);
    }
}
