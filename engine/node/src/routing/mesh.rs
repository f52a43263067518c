//! Messages between cores. Each ordered pair of cores has one channel. A core queues its mail
//! locally, and one task for each pair sends what a turn has queued as one batch.
//!
//! Why it cannot deadlock: the receiving task waits for nothing but the channel. It delivers each
//! message at once, to a bounded inbox (which may refuse it), to a pending reply, or to a tail. So
//! every channel drains, whatever happens in the other direction.
//!
//! Why the queues are bounded:
//!
//! * requests are refused beyond [`MESH_SLOTS`], and beyond the bytes that one shard would accept;
//! * other nodes' messages are dropped beyond the same kind of limits;
//! * replies are at most as many as admitted requests;
//! * messages of tails are at most what their windows hold;
//! * credits and closes are at most as many as messages and tails;
//! * connections are at most as many as a core may have.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use model::cluster::MemberId;
use model::ids::ShardId;
use model::limits::{
    MESH_SLOTS, PEER_BYTES_PER_SHARD, PEER_MESSAGES_PER_SHARD, QUEUE_SLOTS_KEPT,
    REQUEST_BYTES_PER_SHARD,
};
use runtime::channel::{self, Receiver, Sender};
use runtime::rt;
use shard::effect::{FromShard, ToShard};
use shard::peer::PeerMessage;

use crate::inbox::Rejected;
use crate::routing::moves::MovedConnection;

/// Messages in one batch. A batch of sixteen costs as much as a single message.
const MAIL_BATCH_MAX: usize = 64;
/// Batches in flight between two cores.
const MAIL_BATCHES: usize = MESH_SLOTS / MAIL_BATCH_MAX;

/// One message to another core.
#[derive(Debug)]
pub(crate) enum Mail {
    /// From a connection here to a shard there.
    ToShard {
        shard: ShardId,
        /// Its ticket or tail id names the core that gets the answers.
        asked: ToShard,
    },
    /// From a shard here to a connection there.
    FromShard(FromShard),
    /// From another node to a shard there.
    Peer {
        shard: ShardId,
        /// The node that sent it.
        from: MemberId,
        message: PeerMessage,
    },
    /// From a shard of another node to a connection there.
    FromNode(FromShard),
    /// A client's connection that the other core serves from now on.
    Connection(MovedConnection),
    /// To all connections there: requests to a node, or answers from it, may be lost.
    Lost {
        /// The node whose connection was lost.
        member: MemberId,
    },
    /// To all shards there: a node has connected or disconnected.
    Link {
        /// The node whose connections changed.
        member: MemberId,
    },
}

type MailBatch = Vec<Mail>;

/// The channel ends of one core, before its executor runs.
#[derive(Debug, Default)]
pub(crate) struct Ends {
    /// To each other core, with its index.
    outgoing: Vec<(usize, Sender<MailBatch>)>,
    incoming: Vec<Receiver<MailBatch>>,
}

/// Connects all cores with each other, and returns the channel ends of each.
pub(crate) fn connect_cores(cores: usize) -> Vec<Ends> {
    let mut ends: Vec<Ends> = (0..cores).map(|_| Ends::default()).collect();
    for from in 0..cores {
        for to in (0..cores).filter(|to| *to != from) {
            let (sender, receiver) = channel::bounded(MAIL_BATCHES);
            ends[from].outgoing.push((to, sender));
            ends[to].incoming.push(receiver);
        }
    }
    ends
}

/// The queue to one other core.
#[derive(Debug, Default)]
pub(crate) struct Outbox {
    queue: RefCell<VecDeque<Mail>>,
    carrier: RefCell<Option<Waker>>,
    /// Requests and tail openings in `queue`.
    asks: Cell<usize>,
    /// Bytes of those requests. Tail openings are small, and bounded by their number.
    request_bytes: Cell<usize>,
    /// Other nodes' messages in `queue`.
    peers: Cell<usize>,
    /// Bytes of those messages.
    peer_bytes: Cell<usize>,
    /// Whether the other core is gone.
    closed: Cell<bool>,
}

impl Outbox {
    /// Queues a request or a new tail, or returns the answer that refuses it: the queue is full, or
    /// the other core is gone.
    pub(crate) fn ask(&self, shard: ShardId, asked: ToShard) -> Result<(), FromShard> {
        assert!(asked.is_refusable(), "what belongs to a tail is never refused");
        let bytes = self.request_bytes.get() + asked.bytes();
        let rejected = if self.closed.get() {
            Rejected::Ended
        } else if MESH_SLOTS <= self.asks.get() || REQUEST_BYTES_PER_SHARD < bytes {
            Rejected::Busy
        } else {
            self.asks.set(self.asks.get() + 1);
            self.request_bytes.set(bytes);
            self.push(Mail::ToShard { shard, asked });
            return Ok(());
        };
        Err(rejected.answer(&asked))
    }

    /// Queues another node's message. Returns `false` if there is no room; the message is then
    /// dropped.
    pub(crate) fn forward(&self, shard: ShardId, from: MemberId, message: PeerMessage) -> bool {
        let bytes = self.peer_bytes.get() + message.bytes();
        if self.closed.get()
            || PEER_MESSAGES_PER_SHARD <= self.peers.get()
            || PEER_BYTES_PER_SHARD < bytes
        {
            return false;
        }
        self.peers.set(self.peers.get() + 1);
        self.peer_bytes.set(bytes);
        self.push(Mail::Peer { shard, from, message });
        true
    }

    /// Queues a message that belongs to admitted work, and so is never refused.
    pub(crate) fn post(&self, mail: Mail) {
        let asks = matches!(&mail, Mail::ToShard { asked, .. } if asked.is_refusable());
        assert!(!asks, "what asks for work can be refused");
        self.push(mail);
    }

    fn push(&self, mail: Mail) {
        if self.closed.get() {
            return;
        }
        self.queue.borrow_mut().push_back(mail);
        if let Some(carrier) = self.carrier.borrow_mut().take() {
            carrier.wake();
        }
    }

    /// Waits for messages and returns the next batch.
    pub(crate) async fn next_batch(&self) -> MailBatch {
        poll_fn(|cx| {
            if self.queue.borrow().is_empty() {
                *self.carrier.borrow_mut() = Some(cx.waker().clone());
                return Poll::Pending;
            }
            Poll::Ready(())
        })
        .await;
        let mut queue = self.queue.borrow_mut();
        let count = queue.len().min(MAIL_BATCH_MAX);
        let batch: MailBatch = queue.drain(..count).collect();
        if queue.is_empty() {
            queue.shrink_to(QUEUE_SLOTS_KEPT);
        }
        for mail in &batch {
            match mail {
                Mail::ToShard { asked, .. } => {
                    self.asks.set(self.asks.get() - usize::from(asked.is_refusable()));
                    self.request_bytes.set(self.request_bytes.get() - asked.bytes());
                }
                Mail::Peer { message, .. } => {
                    self.peers.set(self.peers.get() - 1);
                    self.peer_bytes.set(self.peer_bytes.get() - message.bytes());
                }
                _ => {}
            }
        }
        batch
    }
}

/// Starts the tasks that carry messages from and to one core. `outboxes` is indexed by core.
/// `deliver` handles each message that arrives, without waiting.
pub(crate) fn start(ends: Ends, outboxes: &[Rc<Outbox>], deliver: Rc<dyn Fn(Mail)>) {
    for (core, sender) in ends.outgoing {
        rt::spawn_local(carry(sender, Rc::clone(&outboxes[core])));
    }
    for receiver in ends.incoming {
        let deliver = Rc::clone(&deliver);
        rt::spawn_local(async move {
            while let Some(batch) = receiver.receive().await {
                batch.into_iter().for_each(|mail| deliver(mail));
            }
        });
    }
}

/// Sends batches to one core until that core is gone.
async fn carry(sender: Sender<MailBatch>, outbox: Rc<Outbox>) {
    loop {
        let batch = outbox.next_batch().await;
        // The other core has ended, which it does only when nothing is in flight.
        if sender.send(batch).await.is_err() {
            outbox.closed.set(true);
            outbox.queue.borrow_mut().clear();
            return;
        }
    }
}
