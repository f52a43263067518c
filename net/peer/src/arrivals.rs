//! Connections from other nodes on their way to another core. The kernel gives a connection to any
//! core. But a node's core sends the messages of its own shards, and where nodes have equal numbers
//! of shards and cores, the core of the same number hosts their groups here.

use std::collections::{BTreeMap, VecDeque};
use std::future::poll_fn;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

use model::limits::PEER_HANDSHAKES_MAX;

use super::frame::{Decoder, Lane};
use super::handshake::{PeerSession, RemoteNode};
use super::stream::Released;

/// What the handshake of a connection has established.
#[derive(Debug)]
pub(crate) struct Accepted {
    pub(crate) lane: Lane,
    pub(crate) remote: RemoteNode,
    pub(crate) session: PeerSession,
    /// The bytes that arrived behind the handshake.
    pub(crate) received: Decoder,
}

/// The connections that wait for each core.
#[derive(Debug, Default)]
pub(crate) struct Arrivals(Mutex<BTreeMap<usize, Waiting>>);

#[derive(Debug, Default)]
struct Waiting {
    connections: VecDeque<(Released, Accepted)>,
    task: Option<Waker>,
}

impl Arrivals {
    /// Passes a connection to a core. If that core stalls, the oldest connections close, and their
    /// nodes connect again.
    pub(crate) fn push(&self, core: usize, stream: Released, accepted: Accepted) {
        let mut cores = self.cores();
        let waiting = cores.entry(core).or_default();
        if PEER_HANDSHAKES_MAX <= waiting.connections.len() {
            waiting.connections.pop_front();
        }
        waiting.connections.push_back((stream, accepted));
        let task = waiting.task.take();
        drop(cores);
        task.into_iter().for_each(Waker::wake);
    }

    /// Waits for the next connection that was passed to a core.
    pub(crate) async fn next(&self, core: usize) -> (Released, Accepted) {
        poll_fn(|cx| {
            let mut cores = self.cores();
            let waiting = cores.entry(core).or_default();
            waiting.task = Some(cx.waker().clone());
            waiting.connections.pop_front().map_or(Poll::Pending, Poll::Ready)
        })
        .await
    }

    fn cores(&self) -> MutexGuard<'_, BTreeMap<usize, Waiting>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
