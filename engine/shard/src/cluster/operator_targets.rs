//! Operators' targets for the cluster: which nodes hold data, which are drained, and which lead
//! which groups. `leadership` transfers leaderships accordingly, and `members` changes the members
//! of groups.

use model::cluster::{DataNode, NameTag, ZoneTag};
use model::doubling::Doublings;
use model::ids::GroupId;

use raft::NodeId;

use crate::cluster::{Cluster, tag};

/// The operators' targets, as far as this node knows them.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OperatorTargets {
    /// Counts the targets that this node's shards were given. A shard's gauges show which of them
    /// it has.
    pub number: u64,
    /// The version of the operators' commands that the targets follow from.
    pub seq: u64,
    /// Whether the targets were ever known to be complete. Until then no group changes its members:
    /// that could undo the latest command of an operator.
    pub complete: bool,
    /// The nodes that should hold data.
    pub write: Vec<DataNode>,
    /// The nodes that are being drained: they give up all work that another node can do.
    pub draining: Vec<NameTag>,
    /// The groups that operators want a certain node to lead, ascending.
    pub preferred: Vec<(GroupId, NameTag)>,
    pub doublings: Doublings,
}

impl OperatorTargets {
    /// The targets of a cluster without commands from operators.
    pub fn of(cluster: &Cluster) -> OperatorTargets {
        OperatorTargets {
            complete: true,
            write: cluster.write.clone(),
            ..OperatorTargets::default()
        }
    }

    /// The node that operators want to lead a group.
    pub fn preferred(&self, group: GroupId) -> Option<NameTag> {
        let place = self.preferred.binary_search_by_key(&group, |(group, _)| *group).ok()?;
        Some(self.preferred[place].1)
    }

    /// Where a member stands. Nodes that should hold no data have no zone.
    pub(crate) fn zone(&self, member: NodeId) -> Option<ZoneTag> {
        self.write.iter().find(|node| node.name == tag(member))?.zone
    }

    /// Whether these voters have no majority without the members in one of their zones.
    pub(crate) fn needs_one_zone(&self, voters: &[NodeId]) -> bool {
        let zones = || voters.iter().filter_map(|voter| self.zone(*voter));
        zones().any(|zone| voters.len() <= 2 * zones().filter(|other| *other == zone).count())
    }

    pub fn drains(&self, node: NameTag) -> bool {
        self.draining.contains(&node)
    }
}
