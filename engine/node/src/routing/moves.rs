//! Moves clients' connections between cores. An append is quickest on the core of its session:
//! otherwise two cores have to wake each other. So a connection whose first request is an append
//! moves to that core, unless that core already has too many.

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

/// How many clients each core serves.
#[derive(Debug, Clone)]
pub(crate) struct ClientCounts(Arc<[AtomicUsize]>);

impl ClientCounts {
    pub(crate) fn new(cores: usize) -> ClientCounts {
        ClientCounts((0..cores).map(|_| AtomicUsize::new(0)).collect())
    }

    pub(crate) fn enter(&self, core: usize) {
        self.0[core].fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn leave(&self, core: usize) {
        self.0[core].fetch_sub(1, Ordering::Relaxed);
    }

    /// Whether a core accepts another connection. It may have `most` at most, and no more than its
    /// equal share plus an eighth and two. Otherwise all clients of one busy session would leave
    /// the other cores idle.
    pub(crate) fn has_room(&self, core: usize, most: usize) -> bool {
        let all: usize = self.0.iter().map(|clients| clients.load(Ordering::Relaxed)).sum();
        let share = all / self.0.len();
        self.0[core].load(Ordering::Relaxed) < most.min(share + share / 8 + 2)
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

    /// Moves a client's connection to the core that hosts a session. The connection is returned if
    /// it stays here: this is that core, the other core has too many connections (`most` at most),
    /// or the server is stopping.
    pub fn move_to(
        &self,
        session: &SessionId,
        stream: TcpStream,
        most: usize,
    ) -> Option<TcpStream> {
        let hub = self.hub();
        let home = hub.core_of(session);
        if home == self.core() || self.stopping() || !hub.client_counts.has_room(home, most) {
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
