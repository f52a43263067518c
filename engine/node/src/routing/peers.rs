//! The queues from shards to other nodes, one bounded queue for each open connection, and the list
//! of connected nodes. The connections themselves belong to the listeners.
//!
//! Nothing here waits for another node. Without a connection, or with a full queue, a message is
//! dropped, and its sender retries.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use metrics::{Counter, counter};
use model::cluster::MemberId;
use model::limits::{PEER_QUEUE_BYTES, PEER_QUEUE_MESSAGES};
use model::metric::Metric;
use shard::NodeId;
use shard::effect::Peers;
use shard::peer::PeerMessage;

use crate::routing::queue::{Message, Queue, Receiver};

/// The connection that a message uses, so that bulk data does not delay heartbeats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PeerLane {
    /// Raft's messages and pulses.
    Log,
    /// Parts of snapshots.
    Bulk,
}

impl PeerLane {
    pub const ALL: [PeerLane; 2] = [PeerLane::Log, PeerLane::Bulk];

    pub fn of(message: &PeerMessage) -> PeerLane {
        match message {
            PeerMessage::Raft { .. }
            | PeerMessage::Pulse(_)
            | PeerMessage::Clock(_)
            | PeerMessage::LinkReport { .. }
            | PeerMessage::NoRoom { .. }
            | PeerMessage::Leader { .. }
            | PeerMessage::Erased { .. } => PeerLane::Log,
            PeerMessage::Snapshot { .. } => PeerLane::Bulk,
        }
    }
}

impl Message for PeerMessage {
    const MESSAGES_MAX: usize = PEER_QUEUE_MESSAGES;
    const BYTES_MAX: usize = PEER_QUEUE_BYTES;

    fn bytes(&self) -> usize {
        PeerMessage::bytes(self)
    }
}

/// The connection's end of a queue to another node.
pub type PeerQueue = Receiver<PeerMessage>;

/// One core's queues to other nodes. Cheap to clone; never leaves its core.
#[derive(Debug, Clone)]
pub struct PeerQueues(Rc<Queues>);

type OpenQueues = BTreeMap<(MemberId, PeerLane), Rc<Queue<PeerMessage>>>;

#[derive(Debug)]
struct Queues {
    open: RefCell<OpenQueues>,
    /// Counts messages dropped without a connection.
    unconnected: Counter,
    /// Counts messages dropped because of a full queue.
    full: Counter,
}

impl PeerQueues {
    pub(crate) fn new(core: usize) -> PeerQueues {
        let dropped = |reason: &'static str| {
            let core = core.to_string();
            counter!(Metric::PeerMessagesDropped.name(), "core" => core, "reason" => reason)
        };
        let (unconnected, full) = (dropped("unconnected"), dropped("full"));
        PeerQueues(Rc::new(Queues { open: RefCell::default(), unconnected, full }))
    }

    /// Opens the queue of a new connection to a node. An earlier connection gets no more messages.
    pub fn open(&self, member: MemberId, lane: PeerLane) -> PeerQueue {
        let queue = Rc::new(Queue::default());
        self.0.open.borrow_mut().insert((member, lane), Rc::clone(&queue));
        let queues = self.clone();
        Receiver::new(Rc::clone(&queue), move || queues.closed((member, lane), &queue))
    }

    /// Closes the queue of a connection that is gone.
    fn closed(&self, key: (MemberId, PeerLane), queue: &Rc<Queue<PeerMessage>>) {
        let mut open = self.0.open.borrow_mut();
        if open.get(&key).is_some_and(|known| Rc::ptr_eq(known, queue)) {
            open.remove(&key);
        }
    }

    fn push(&self, to: MemberId, message: PeerMessage) {
        let open = self.0.open.borrow();
        let Some(queue) = open.get(&(to, PeerLane::of(&message))) else {
            self.0.unconnected.increment(1);
            return;
        };
        if queue.push(message).is_err() {
            self.0.full.increment(1);
        }
    }
}

impl Peers for PeerQueues {
    fn send(&mut self, to: NodeId, message: PeerMessage) {
        self.push(MemberId(to.0), message);
    }
}

/// The nodes from which a connection is open, on any core.
#[derive(Debug, Clone, Default)]
pub(crate) struct Heard(Arc<Mutex<BTreeMap<MemberId, HeardNode>>>);

#[derive(Debug)]
struct HeardNode {
    /// When its time was last passed to the shards.
    clock_at: Option<Instant>,
}

/// Each shard of a node may send that node's time. Passing all of these messages to all shards here
/// would be quadratic work.
const CLOCK_GAP: Duration = Duration::from_millis(100);

impl Heard {
    /// Notes whether a connection from a node is open.
    pub(crate) fn set(&self, member: MemberId, is_connected: bool) {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if is_connected {
            heard.insert(member, HeardNode { clock_at: None });
        } else {
            heard.remove(&member);
        }
    }

    pub(crate) fn contains(&self, member: MemberId) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).contains_key(&member)
    }

    /// Whether a node's time is passed to the shards now.
    pub(crate) fn takes_clock(&self, member: MemberId, now: Instant) -> bool {
        let mut heard = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(node) = heard.get_mut(&member) else { return true };
        let is_due = node.clock_at.is_none_or(|at| at + CLOCK_GAP <= now);
        if is_due {
            node.clock_at = Some(now);
        }
        is_due
    }
}
