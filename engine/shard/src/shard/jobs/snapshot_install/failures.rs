//! Counts the failed snapshots of each group, so that an operator learns of one that keeps failing.

use std::collections::BTreeMap;

use model::ids::{Duration, GroupId, Instant, Now};
use raft::Index;

use crate::shard::GroupSlot;
use crate::shard::groups::group::Groups;

/// Fewer failures in a row are routine: a change of leader or a restart ends a snapshot too.
pub(super) const REPORTED_ATTEMPTS_MIN: u32 = 3;
/// The time without an offer after which a group must have moved.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Failures {
    by_slot: BTreeMap<GroupSlot, Series>,
}

#[derive(Debug)]
struct Series {
    failure: Failure,
    /// When the group last had an offer or a running installation.
    offered_at: Instant,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Failure {
    pub(super) group: GroupId,
    /// The last entry that the newest attempt was offered with.
    pub(super) offered: Index,
    pub(super) attempts: u32,
    pub(super) cause: &'static str,
}

impl Failures {
    /// Adds to the earlier attempts of the group.
    pub(super) fn add(&mut self, slot: GroupSlot, failure: Failure, now: Now) {
        let earlier = self.by_slot.get(&slot).map_or(0, |it| it.failure.attempts);
        let attempts = earlier.saturating_add(failure.attempts);
        let failure = Failure { attempts, ..failure };
        self.by_slot.insert(slot, Series { failure, offered_at: now.monotonic });
    }

    pub(super) fn remove(&mut self, slot: GroupSlot) {
        self.by_slot.remove(&slot);
    }

    /// Removes the groups that no longer need a snapshot.
    pub(super) fn tick(
        &mut self,
        groups: &Groups,
        is_offered: impl Fn(GroupSlot) -> bool,
        now: Now,
    ) {
        self.by_slot.retain(|slot, series| {
            if is_offered(*slot) {
                series.offered_at = now.monotonic;
            }

            let group = &groups[*slot];
            let is_behind = group.needs_healing || group.applied().index < series.failure.offered;
            is_behind && now.monotonic < series.offered_at + IDLE_TIMEOUT
        });
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = Failure> {
        self.by_slot.values().map(|series| series.failure)
    }
}
