//! Decides whether a node's cluster has a majority of the nodes that should hold data. Nodes that
//! were first started alone, and later configured as one cluster, each have a cluster of their own.
//! Without this check, all of them would accept writes to the same sessions, each with a single
//! copy.

use std::collections::BTreeMap;
use std::time::Duration;

use model::cluster::{DataNode, NameTag};

/// How long a starting node waits to learn to which clusters the others belong, if it does not know
/// that its own cluster has a majority.
pub(crate) const HEARING: Duration = Duration::from_secs(3);

/// The cluster that a node belongs to, by its own account.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Affiliation {
    /// This node's cluster.
    Here,
    /// Another cluster.
    Elsewhere,
    /// None yet.
    Nowhere,
}

/// The known affiliations of all nodes.
#[derive(Debug, Clone, Default)]
pub(crate) struct Affiliations(BTreeMap<NameTag, Affiliation>);

/// Whether the cluster has a majority.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Majority {
    /// It has a majority of the nodes that should hold data, or none of them belongs to another
    /// cluster.
    Ours,
    /// The affiliations of most of them are not known yet.
    Unknown,
    /// It has no majority, and some of them belong to another cluster.
    Missing,
}

impl Affiliations {
    /// The affiliations that a node knows before it has heard from others: the founders of its
    /// cluster and itself.
    pub(crate) fn new(members: impl Iterator<Item = NameTag>) -> Affiliations {
        Affiliations(members.map(|name| (name, Affiliation::Here)).collect())
    }

    /// Notes a node's affiliation. Returns whether it has changed.
    pub(crate) fn note(&mut self, name: NameTag, affiliation: Affiliation) -> bool {
        self.0.insert(name, affiliation) != Some(affiliation)
    }

    /// Nodes that belong to another cluster.
    pub(crate) fn elsewhere(&self) -> impl Iterator<Item = NameTag> {
        self.0
            .iter()
            .filter(|(_, affiliation)| **affiliation == Affiliation::Elsewhere)
            .map(|(name, _)| *name)
    }

    /// The result if the nodes in `write` are to hold data.
    pub(crate) fn majority(&self, write: &[DataNode]) -> Majority {
        let count = |affiliation: Option<Affiliation>| {
            write.iter().filter(|node| self.0.get(&node.name).copied() == affiliation).count()
        };
        match () {
            () if write.len() < 2 * count(Some(Affiliation::Here)) => Majority::Ours,
            () if 0 < count(Some(Affiliation::Elsewhere)) => Majority::Missing,
            () if 0 < count(None) => Majority::Unknown,
            () => Majority::Ours,
        }
    }
}
