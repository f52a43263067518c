//! Moves clients' connections between cores. An append is quickest on the core of its session:
//! otherwise two cores have to wake each other. So a connection whose first request is an append or
//! a tail moves to that core, unless that core already has too many.

use std::any::Any;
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

/// What moves together with a socket, such as its TLS session. Only the listeners know the type.
pub type ConnectionState = Box<dyn Any + Send>;

/// A client's connection on its way between two cores.
#[derive(Debug)]
pub(crate) struct MovedConnection {
    /// The socket, which no reactor watches.
    stream: net::TcpStream,
    state: Option<ConnectionState>,
}

/// Connections that came from other cores and are not served yet.
#[derive(Debug, Default)]
pub(crate) struct Arrivals {
    queue: RefCell<VecDeque<MovedConnection>>,
    waiter: RefCell<Option<Waker>>,
}

impl Arrivals {
    pub(crate) fn push(&self, connection: MovedConnection) {
        self.queue.borrow_mut().push_back(connection);
        if let Some(waiter) = self.waiter.take() {
            waiter.wake();
        }
    }

    async fn next(&self) -> MovedConnection {
        poll_fn(|cx| match self.queue.borrow_mut().pop_front() {
            Some(connection) => Poll::Ready(connection),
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

    /// The core to which a connection for a session should move. `None` if it stays here: this core
    /// hosts the session, the other core has too many connections, or the server is stopping.
    pub fn destination(&self, session: &SessionId) -> Option<usize> {
        let hub = self.hub();
        let home = hub.core_of(session);
        let may_move = home != self.core() && !self.stopping() && hub.client_counts.has_room(home);
        may_move.then_some(home)
    }

    /// Moves a client's connection to its [destination](Gateway::destination).
    pub fn move_to(&self, core: usize, stream: TcpStream, state: Option<ConnectionState>) {
        assert_ne!(core, self.core(), "a core has no channel to itself");
        match stream.release() {
            Ok(stream) => {
                let connection = MovedConnection { stream, state };
                self.hub().outboxes()[core].post(Mail::Connection(connection));
            }
            Err(error) => tracing::debug!(%error, "a connection broke as it changed cores"),
        }
    }

    /// Waits for the next connection that another core has moved here.
    pub async fn moved_here(&self) -> (TcpStream, Option<ConnectionState>) {
        loop {
            let MovedConnection { stream, state } = self.hub().arrivals.next().await;
            match TcpStream::new(stream) {
                Ok(stream) => return (stream, state),
                Err(error) => tracing::debug!(%error, "a connection broke as it changed cores"),
            }
        }
    }
}
