//! The leaders that this node's replicas follow. With them, any core forwards a command without
//! first asking the local shard, which may run on another core.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use model::cluster::NameTag;
use model::ids::{GroupId, Placement};

/// No name has this tag.
const NONE: u32 = 0;

/// The leader's name by group, shared by all cores. A shard writes only when a leader changes, so
/// the cache lines stay shared.
#[derive(Debug, Clone)]
pub(crate) struct FollowedLeaders(Arc<[AtomicU32]>);

impl FollowedLeaders {
    pub(crate) fn new(placement: Placement) -> FollowedLeaders {
        let groups = 0..placement.groups_after(placement.doublings_max());
        FollowedLeaders(groups.map(|_| AtomicU32::new(NONE)).collect())
    }

    /// `None` if this node leads the group, hears no leader, or has no replica.
    pub(crate) fn of(&self, group: GroupId) -> Option<NameTag> {
        let name = self.0.get(group.0 as usize)?.load(Ordering::Relaxed);
        (name != NONE).then_some(NameTag(name))
    }

    pub(crate) fn set(&self, group: GroupId, leader: Option<NameTag>) {
        self.0[group.0 as usize].store(leader.map_or(NONE, |name| name.0), Ordering::Relaxed);
    }
}
