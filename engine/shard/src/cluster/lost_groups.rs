//! Groups of other nodes that have no quorum within this node's reach.
//!
//! A node cannot tell a quorum behind a partition from a dead one. Every node of a large cluster
//! misses the few groups of two dead nodes. If that made the nodes unready, a balancer would take
//! all other groups out of service too. So a node turns unready only for a considerable share.

use model::ids::GroupId;

/// A node is unready if it has lost one in so many groups.
const LOST_ONE_IN: u32 = 16;

/// One shard's lost groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LostGroups {
    pub first: Option<GroupId>,
    pub lost: u32,
    /// All groups of the shard, with those of other nodes.
    pub all: u32,
}

impl LostGroups {
    /// One of the lost groups, if the shards of a node have lost too many.
    pub fn excess(shards: impl Iterator<Item = LostGroups>) -> Option<GroupId> {
        let node = shards.fold(LostGroups::default(), |sum, shard| LostGroups {
            first: sum.first.or(shard.first),
            lost: sum.lost + shard.lost,
            all: sum.all + shard.all,
        });
        node.first.filter(|_| node.all <= LOST_ONE_IN * node.lost)
    }
}
