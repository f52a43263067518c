//! The leaders that this node's replicas know. With them, any core forwards a command without
//! first asking the local shard, which may run on another core.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use model::cluster::NameTag;
use model::ids::{GroupId, Placement};
use model::request::LeaderTerm;

/// No name has this tag.
const NONE: u32 = 0;

/// The leaders by group, shared by all cores. A shard writes when a leader changes and once a tick,
/// so the cache lines mostly stay shared.
#[derive(Debug, Clone)]
pub(crate) struct FollowedLeaders(Arc<[Leader]>);

/// A reader may see the fields of two updates. That is safe, since a leader checks each attempt.
#[derive(Debug, Default)]
struct Leader {
    name: AtomicU32,
    term: AtomicU64,
    committed: AtomicU64,
}

impl FollowedLeaders {
    pub(crate) fn new(placement: Placement) -> FollowedLeaders {
        let groups = 0..placement.groups_after(placement.doublings_max());
        FollowedLeaders(groups.map(|_| Leader::default()).collect())
    }

    /// `None` if this node hears no leader, or has no replica.
    pub(crate) fn of(&self, group: GroupId) -> Option<NameTag> {
        let name = self.0.get(group.0 as usize)?.name.load(Ordering::Acquire);
        (name != NONE).then_some(NameTag(name))
    }

    /// The term in which a node leads a group, if it does.
    pub(crate) fn term_of(&self, group: GroupId, node: NameTag) -> Option<LeaderTerm> {
        let leader = self.0.get(group.0 as usize)?;
        let committed = leader.committed.load(Ordering::Acquire);
        let term = leader.term.load(Ordering::Acquire);
        (self.of(group) == Some(node)).then_some(LeaderTerm { group, term, committed })
    }

    /// Writes in the opposite order of the reads, so that no former leader gets a later term.
    pub(crate) fn set(&self, name: Option<NameTag>, term: LeaderTerm) {
        let leader = &self.0[term.group.0 as usize];
        leader.name.store(name.map_or(NONE, |name| name.0), Ordering::Release);
        leader.term.store(term.term, Ordering::Release);
        leader.committed.store(term.committed, Ordering::Release);
    }
}
