//! The current connections from other nodes, over all cores. A newer connection from the same core
//! on the same lane replaces the older one, which is a leftover. A later life of a node, with a new
//! process or data directory, replaces the earlier one, which is gone or must be ignored.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use model::cluster::{MemberId, NodeName};

use super::frame::Lane;
use super::handshake::{Identity, Refusal, RemoteNode};

#[derive(Debug, Default)]
pub(crate) struct Connections(Mutex<BTreeMap<NodeName, Life>>);

/// The connections of one life of a node.
#[derive(Debug)]
struct Life {
    identity: Identity,
    /// Keyed by core of the node and lane; the flag tells a connection that it was replaced.
    open: BTreeMap<(u32, Lane), Arc<AtomicBool>>,
}

#[derive(Debug)]
pub(crate) struct OpenConnection {
    name: NodeName,
    key: (u32, Lane),
    over: Arc<AtomicBool>,
}

impl OpenConnection {
    /// Whether another connection has replaced it.
    pub(crate) fn is_over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }
}

/// A change of a member's state: whether it is connected now.
pub(crate) type News = (MemberId, bool);

impl Connections {
    /// The life of a node that is connected.
    pub(crate) fn life(&self, name: &NodeName) -> Option<Identity> {
        self.lives().get(name).map(|life| life.identity.clone())
    }

    /// Adds a connection. `report` is called with what has changed while the lock is held.
    ///
    /// # Errors
    /// If a later life of the node is connected.
    pub(crate) fn enter(
        &self,
        remote: &RemoteNode,
        lane: Lane,
        mut report: impl FnMut(News),
    ) -> Result<OpenConnection, Refusal> {
        let mut lives = self.lives();
        let (identity, key) = (&remote.identity, (remote.core, lane));
        if lives.get(&identity.name).is_some_and(|life| life.identity.is_after(identity)) {
            return Err(Refusal::Older);
        }
        if lives.get(&identity.name).is_some_and(|life| life.identity != *identity) {
            let earlier = lives.remove(&identity.name).expect("it was there");
            earlier.open.values().for_each(|over| over.store(true, Ordering::Release));
            report((earlier.identity.member, false));
        }
        let life = lives.entry(identity.name.clone()).or_insert_with(|| {
            report((identity.member, true));
            Life { identity: identity.clone(), open: BTreeMap::new() }
        });
        let over = Arc::new(AtomicBool::new(false));
        if let Some(before) = life.open.insert(key, Arc::clone(&over)) {
            before.store(true, Ordering::Release);
        }
        Ok(OpenConnection { name: identity.name.clone(), key, over })
    }

    pub(crate) fn leave(&self, place: &OpenConnection, mut report: impl FnMut(News)) {
        let mut lives = self.lives();
        let Some(life) = lives.get_mut(&place.name) else { return };
        if life.open.get(&place.key).is_some_and(|over| Arc::ptr_eq(over, &place.over)) {
            life.open.remove(&place.key);
            if life.open.is_empty() {
                report((life.identity.member, false));
                lives.remove(&place.name);
            }
        }
    }

    fn lives(&self) -> MutexGuard<'_, BTreeMap<NodeName, Life>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
