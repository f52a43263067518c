//! The stop signal and the state that all cores of a node share.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};

use crate::status::node_status::{NodeStatus, Readiness};

/// Stops all cores. Cheap to clone; usable from any thread, also from a signal handler.
#[derive(Debug, Clone)]
pub struct Stopper(Arc<Shared>);

/// The shared state behind [`Stopper`]. Cores check it on their heartbeat, so nothing here wakes a
/// task.
#[derive(Debug)]
struct Shared {
    stopping: AtomicBool,
    /// Number of cores that still accept new connections.
    accepting_listeners: AtomicUsize,
    /// Number of cores whose listeners may still bring requests.
    open_listeners: AtomicUsize,
    heartbeats: Box<[AtomicU64]>,
    status: NodeStatus,
}

impl Stopper {
    pub(crate) fn new(cores: usize, status: NodeStatus) -> Stopper {
        Stopper(Arc::new(Shared {
            stopping: AtomicBool::new(false),
            accepting_listeners: AtomicUsize::new(cores),
            open_listeners: AtomicUsize::new(cores),
            heartbeats: (0..cores).map(|_| AtomicU64::new(0)).collect(),
            status,
        }))
    }

    /// The state of this node, and of the others as this node sees them.
    pub fn status(&self) -> &NodeStatus {
        &self.0.status
    }

    /// Prepares a stop: leadership goes to other nodes, and the server counts as not ready. Returns
    /// whether there is another node. Takes effect within a heartbeat.
    pub fn leave(&self) -> bool {
        self.0.status.leave();
        !self.0.status.is_alone()
    }

    /// Stops all cores: listeners close, requests in flight are answered, then the cores end. Takes
    /// effect within a heartbeat; further calls change nothing.
    pub fn begin(&self) {
        self.0.stopping.store(true, Ordering::Release);
    }

    /// Whether a stop was requested.
    pub fn stopping(&self) -> bool {
        self.0.stopping.load(Ordering::Acquire)
    }

    /// Whether the server takes requests, and if not, why.
    pub fn readiness(&self) -> Readiness {
        if self.stopping() { Readiness::Draining } else { self.0.status.readiness() }
    }

    /// Number of heartbeats of each core. If a core's number does not grow, the core does not run
    /// its shards.
    pub fn heartbeats(&self) -> Vec<u64> {
        self.0.heartbeats.iter().map(|count| count.load(Ordering::Relaxed)).collect()
    }

    pub(crate) fn note_heartbeat(&self, core: usize) {
        self.0.heartbeats[core].fetch_add(1, Ordering::Relaxed);
    }

    /// Notes that a core accepts no new connections any more. To be called once for each core.
    pub fn listener_refuses(&self) {
        let before = self.0.accepting_listeners.fetch_sub(1, Ordering::AcqRel);
        assert!(0 < before, "a core refuses clients once");
    }

    /// Whether no core accepts new connections. Until then the kernel may give one to any core's
    /// listener.
    pub fn listeners_refuse(&self) -> bool {
        self.0.accepting_listeners.load(Ordering::Acquire) == 0
    }

    /// Notes that a core's listeners are closed for good. To be called once for each core.
    pub(crate) fn listener_closed(&self) {
        let before = self.0.open_listeners.fetch_sub(1, Ordering::AcqRel);
        assert!(0 < before, "a core closes its listeners once");
    }

    /// Whether no core can bring another request.
    pub(crate) fn listeners_closed(&self) -> bool {
        self.0.open_listeners.load(Ordering::Acquire) == 0
    }
}
