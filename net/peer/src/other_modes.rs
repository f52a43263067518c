//! Records the nodes that authenticate clients in another way than this one. If one node takes
//! tokens and the other does not, neither accepts client requests from the other.

use std::collections::BTreeSet;
use std::sync::{Mutex, MutexGuard, PoisonError};

use model::cluster::NodeName;

/// The names of those nodes.
#[derive(Debug, Default)]
pub(crate) struct OtherModes(Mutex<BTreeSet<NodeName>>);

impl OtherModes {
    /// Records whether a node is one of them.
    pub(crate) fn note(&self, node: &NodeName, is_other: bool) {
        let mut nodes = self.nodes();
        if !is_other {
            nodes.remove(node);
        } else if !nodes.contains(node) {
            nodes.insert(node.clone());
        }
    }

    pub(crate) fn all(&self) -> Vec<NodeName> {
        self.nodes().iter().cloned().collect()
    }

    fn nodes(&self) -> MutexGuard<'_, BTreeSet<NodeName>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
