//! What a shard knows of the cluster from its configuration: this node, the nodes that held each
//! group when the cluster was founded, and the nodes that should hold it now.

pub(crate) mod admission;
pub mod clocks;
pub(crate) mod connectivity;
pub mod crashes;
pub mod lost_groups;
pub mod membership;
pub(crate) mod node_health;
pub mod operator_targets;
pub mod peer;
pub(crate) mod pulse_pace;
pub(crate) mod quarantine;
pub mod replacement;
pub mod route;
pub mod sickness;
pub(crate) mod stall_detector;
pub mod timing;
pub(crate) mod transferee;
pub mod vitals;

use std::sync::Arc;

use model::cluster::{DataNode, MemberId, NameTag, replicas};
use model::ids::GroupId;
use raft::{Membership, NodeId};

use crate::cluster::timing::Timing;

/// This node's place in its cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cluster {
    /// This node's member id. It changes when the node gets a new data directory.
    pub own: NodeId,
    /// The nodes that founded the cluster, with their member ids of that time.
    pub founders: Vec<NodeId>,
    /// The replication factor when the cluster was founded.
    pub founding_factor: u32,
    /// The nodes that should hold groups now.
    pub write: Vec<DataNode>,
    /// The replication factor that groups should have now.
    pub factor: u32,
    /// Pulse and election times.
    pub timing: Timing,
    /// Whether this node's files may be restored from an older copy.
    pub is_copy: bool,
}

impl Cluster {
    /// A cluster of one node.
    pub fn alone(own: NodeId) -> Cluster {
        Cluster {
            own,
            founders: vec![own],
            founding_factor: 1,
            write: vec![tag(own).into()],
            factor: 1,
            timing: Timing::default(),
            is_copy: false,
        }
    }

    /// Whether no other node is known.
    pub fn is_alone(&self) -> bool {
        self.founders == [self.own] && self.write.iter().all(|node| node.name == tag(self.own))
    }

    /// The first members of a group. They are the same on every node, whatever its configuration
    /// says now.
    pub fn first_members(&self, group: GroupId) -> Arc<Membership> {
        let tags: Vec<NameTag> = self.founders.iter().map(|id| tag(*id)).collect();
        let chosen = replicas(group, &tags, self.founding_factor);
        let member =
            |tag_of: &NameTag| self.founders.iter().copied().find(|id| tag(*id) == *tag_of);
        Arc::new(Membership::new(chosen.iter().filter_map(member).collect(), Vec::new()))
    }

    /// The names of the nodes that should hold a group, the preferred leader first.
    pub fn wanted(&self, group: GroupId) -> Vec<NameTag> {
        replicas(group, &self.write, self.factor)
    }
}

/// The name tag in a member id.
pub fn tag(id: NodeId) -> NameTag {
    MemberId(id.0).tag()
}
