//! Which nodes' disks are damaged. No protocol survives the loss of every copy. So before the
//! nemesis damages a disk, it checks here that enough nodes keep an intact copy of each committed
//! entry.
//!
//! Two kinds of damage have different needs:
//!
//! - *Known.* The node notices the damage and does not start, or it returns as another member with
//!   an empty disk. That is as if it had died for good: a minority may be in this state.
//! - *Unknown.* The node may have lost the end of its log, and cannot tell from its own disk. It
//!   has to ask its peers. So during that time the peers that remember must be up, and no other
//!   node may be damaged.

use std::collections::BTreeSet;

#[derive(Debug, Clone)]
pub(crate) struct DiskDamage {
    /// The smallest number of replicas of any group.
    copies: usize,
    /// Nodes with known damage, or that are being replaced.
    known: BTreeSet<usize>,
    /// The node with unknown damage.
    unknown: Option<usize>,
}

impl DiskDamage {
    pub(crate) fn new(copies: usize) -> DiskDamage {
        DiskDamage { copies, known: BTreeSet::new(), unknown: None }
    }

    /// Whether a node's disk may get damage that the node notices.
    pub(crate) fn allows_known(&self, node: usize) -> bool {
        let others = self.known.iter().filter(|other| **other != node).count();
        self.unknown.is_none() && others < (self.copies - 1) / 2
    }

    /// Whether a node may lose the end of its log without noticing.
    pub(crate) fn allows_unknown(&self, node: usize) -> bool {
        let alone = self.unknown.is_none_or(|other| other == node);
        3 <= self.copies && self.known.is_empty() && alone
    }

    /// Whether a node may crash or be cut off now.
    pub(crate) fn allows_absence(&self, node: usize) -> bool {
        self.unknown.is_none_or(|hurt| hurt == node)
    }

    /// Notes known damage of a node, or that it gets another disk.
    pub(crate) fn hurt(&mut self, node: usize) {
        self.known.insert(node);
        if self.unknown == Some(node) {
            self.unknown = None;
        }
    }

    /// Notes damage that a node may not notice.
    pub(crate) fn hurt_unknown(&mut self, node: usize) {
        assert!(self.allows_unknown(node), "enough good copies remain");
        self.unknown = Some(node);
    }

    /// Notes that a node has noticed its damage.
    pub(crate) fn found_out(&mut self, node: usize) {
        if self.unknown == Some(node) {
            self.unknown = None;
            self.known.insert(node);
        }
    }

    /// Notes that a node holds all committed entries again.
    pub(crate) fn healed(&mut self, node: usize) {
        self.known.remove(&node);
        if self.unknown == Some(node) {
            self.unknown = None;
        }
    }

    pub(crate) fn damaged(&self) -> impl Iterator<Item = usize> + '_ {
        self.known.iter().copied().chain(self.unknown)
    }

    pub(crate) fn is_damaged(&self, node: usize) -> bool {
        self.known.contains(&node) || self.unknown == Some(node)
    }
}
