//! Moves clients' connections between cores. An append is quickest on the core of its session:
//! otherwise two cores have to wake each other. So a connection whose first request is an append or
//! a tail moves to that core, unless that core already has too many.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::net;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Poll, Waker};

use model::ids::SessionId;
use runtime::rt::TcpStream;

use crate::routing::gateway::Gateway;
use crate::routing::mesh::Mail;

/// How much a core raises its estimate at once.
const ESTIMATE_STEP: usize = 32;

/// How many clients each core serves.
///
/// Each HTTP/2 request counts as a client, so all cores would contend for an exact total. Instead,
/// each core publishes an upper estimate that rarely changes. Cores add up the exact counts only
/// while the estimates reach the node's limit.
#[derive(Debug, Clone)]
pub(crate) struct ClientCounts {
    cores: Arc<[CoreCount]>,
    /// The sum of the cores' estimates.
    estimate: Arc<AtomicUsize>,
}

/// Only its own core writes it. The alignment keeps other cores off its cache lines.
#[derive(Debug, Default)]
#[repr(align(128))]
struct CoreCount {
    clients: AtomicUsize,
    estimate: AtomicUsize,
}

impl ClientCounts {
    pub(crate) fn new(cores: usize) -> ClientCounts {
        let cores = (0..cores).map(|_| CoreCount::default()).collect();
        ClientCounts { cores, estimate: Arc::default() }
    }

    pub(crate) fn enter(&self, core: usize) {
        let CoreCount { clients, estimate } = &self.cores[core];
        if clients.fetch_add(1, Ordering::Relaxed) == estimate.load(Ordering::Relaxed) {
            estimate.fetch_add(ESTIMATE_STEP, Ordering::Relaxed);
            self.estimate.fetch_add(ESTIMATE_STEP, Ordering::Relaxed);
        }
    }

    pub(crate) fn leave(&self, core: usize) {
        self.cores[core].clients.fetch_sub(1, Ordering::Relaxed);
    }

    /// Lowers a core's estimate to one step above its count.
    pub(crate) fn trim(&self, core: usize) {
        let CoreCount { clients, estimate } = &self.cores[core];
        let needed = clients.load(Ordering::Relaxed) + ESTIMATE_STEP;
        let excess = estimate.load(Ordering::Relaxed).saturating_sub(needed);
        if 0 < excess {
            estimate.fetch_sub(excess, Ordering::Relaxed);
            self.estimate.fetch_sub(excess, Ordering::Relaxed);
        }
    }

    pub(crate) fn estimate(&self) -> usize {
        self.estimate.load(Ordering::Relaxed)
    }

    /// The clients of all cores, if there are more than `level`.
    pub(crate) fn above(&self, level: u64) -> Option<u64> {
        if self.estimate() as u64 <= level {
            return None;
        }
        let total = self.total() as u64;
        (level < total).then_some(total)
    }

    /// Whether a core accepts another core's connection. It may have its equal share plus an eighth
    /// and two. Otherwise all clients of one busy session would leave the other cores idle.
    pub(crate) fn has_room(&self, core: usize) -> bool {
        let share = self.total() / self.cores.len();
        self.cores[core].clients.load(Ordering::Relaxed) < share + share / 8 + 2
    }

    fn total(&self) -> usize {
        self.cores.iter().map(|core| core.clients.load(Ordering::Relaxed)).sum()
    }
}

/// Connections that came from other cores and are not served yet.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    queue: RefCell<VecDeque<net::TcpStream>>,
    waiter: RefCell<Option<Waker>>,
}

impl Arrivals {
    pub(crate) fn push(&self, stream: net::TcpStream) {
        self.queue.borrow_mut().push_back(stream);
        if let Some(waiter) = self.waiter.take() {
            waiter.wake();
        }
    }

    async fn next(&self) -> net::TcpStream {
        poll_fn(|cx| match self.queue.borrow_mut().pop_front() {
            Some(stream) => Poll::Ready(stream),
            None => {
                *self.waiter.borrow_mut() = Some(cx.waker().clone());
                Poll::Pending
            }
        })
        .await
    }
}

impl Gateway {
    /// Counts a client that this core serves from now on.
    pub fn client_came(&self) {
        self.hub().client_counts.enter(self.core());
    }

    pub fn client_left(&self) {
        self.hub().client_counts.leave(self.core());
    }

    /// The clients of the whole node, if there are more than `level`.
    pub fn clients_above(&self, level: u64) -> Option<u64> {
        self.hub().client_counts.above(level)
    }

    /// Makes [`Gateway::clients_above`] cheap again after a peak. Each core calls it periodically.
    pub fn trim_client_estimate(&self) {
        self.hub().client_counts.trim(self.core());
    }

    /// Moves a client's connection to the core that hosts a session. The connection is returned if
    /// it stays here: this is that core, the other core has too many connections, or the server is
    /// stopping.
    pub fn move_to(&self, session: &SessionId, stream: TcpStream) -> Option<TcpStream> {
        let hub = self.hub();
        let home = hub.core_of(session);
        if home == self.core() || self.stopping() || !hub.client_counts.has_room(home) {
            return Some(stream);
        }
        match stream.release() {
            Ok(stream) => hub.outboxes()[home].post(Mail::Connection { stream }),
            Err(error) => tracing::debug!(%error, "a connection broke as it changed cores"),
        }
        None
    }

    /// Waits for the next connection that another core has moved here.
    pub async fn moved_here(&self) -> TcpStream {
        loop {
            match TcpStream::new(self.hub().arrivals.next().await) {
                Ok(stream) => return stream,
                Err(error) => tracing::debug!(%error, "a connection broke as it changed cores"),
            }
        }
    }
}
