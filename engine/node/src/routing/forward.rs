//! Forwards requests and tails to other nodes, and their answers back. When a connection is lost,
//! everything that waits for an answer from it is informed, so that silence is never taken for an
//! answer.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};
use std::time::Duration;

use model::api::Reply;
use model::cluster::{MemberId, NameTag};
use model::limits::{ANSWER_SECONDS, CLIENT_QUEUE_BYTES, CLIENT_QUEUE_MESSAGES};
use runtime::rt;
use shard::effect::{FromShard, ToShard};

use crate::routing::pending::Waiters;
use crate::routing::queue::{Message, Queue, Receiver};

/// A message between two nodes about a client of one of them. Tickets and tail ids are those of the
/// client's node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientMessage {
    /// From a client of the sending node: a request, a new tail, or a report of written bytes.
    ToShard(ToShard),
    /// An answer for a client of the receiving node.
    FromShard(FromShard),
}

impl Message for ClientMessage {
    const MESSAGES_MAX: usize = CLIENT_QUEUE_MESSAGES;
    const BYTES_MAX: usize = CLIENT_QUEUE_BYTES;

    fn bytes(&self) -> usize {
        const FIXED: usize = 64;
        FIXED
            + match self {
                ClientMessage::ToShard(asked) => asked.bytes(),
                ClientMessage::FromShard(answer) => answer.bytes(),
            }
    }

    /// There are at most as many closes as tails, and a lost one would leave its tail open.
    fn is_always_taken(&self) -> bool {
        matches!(self, ClientMessage::ToShard(ToShard::Close { .. }))
    }
}

/// The connection's end of a queue to another node.
pub type ClientQueue = Receiver<ClientMessage>;

/// One core's queues to other nodes, and the calls that wait for answers from them. Cheap to clone;
/// never leaves its core.
#[derive(Debug, Clone)]
pub struct ClientQueues(Rc<Queues>);

#[derive(Debug, Default)]
struct Queues {
    open: RefCell<BTreeMap<MemberId, Rc<Queue<ClientMessage>>>>,
    connections_opened: Cell<u64>,
    connection_waiters: Waiters,
    calls: RefCell<BTreeMap<u64, Waiting>>,
    next_call: Cell<u64>,
    /// Called when a connection is lost, after its calls have ended.
    on_loss: RefCell<Option<OnLoss>>,
}

/// The callback for lost connections.
struct OnLoss(Box<dyn Fn(MemberId)>);

impl fmt::Debug for OnLoss {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OnLoss")
    }
}

/// A call another node was asked to answer.
#[derive(Debug)]
struct Waiting {
    to: MemberId,
    state: CallState,
}

impl Waiting {
    /// `None` means that there will be no answer.
    fn resolve(&mut self, reply: Option<Box<Reply>>) {
        if let CallState::Pending(waker) = &self.state {
            waker.wake_by_ref();
            self.state = CallState::Done(reply);
        }
    }
}

#[derive(Debug)]
enum CallState {
    Pending(Waker),
    Done(Option<Box<Reply>>),
}

impl ClientQueues {
    /// Starts without connections. `first_call` is the number of the first call.
    pub(crate) fn new(first_call: u64) -> ClientQueues {
        let queues = Queues { next_call: Cell::new(first_call), ..Queues::default() };
        ClientQueues(Rc::new(queues))
    }

    /// Sets the callback for lost connections.
    pub(crate) fn on_loss(&self, then: impl Fn(MemberId) + 'static) {
        *self.0.on_loss.borrow_mut() = Some(OnLoss(Box::new(then)));
    }

    /// Opens the queue of a new connection to a node. An earlier connection gets no more messages,
    /// and those that it has may be lost.
    pub fn open(&self, member: MemberId) -> ClientQueue {
        let queue = Rc::new(Queue::default());
        let before = self.0.open.borrow_mut().remove(&member);
        if let Some(before) = before {
            before.end();
            self.report_loss(member);
        }
        self.0.open.borrow_mut().insert(member, Rc::clone(&queue));
        self.0.connections_opened.update(|count| count + 1);
        self.0.connection_waiters.wake_all();
        let queues = self.clone();
        Receiver::new(Rc::clone(&queue), move || queues.closed(member, &queue))
    }

    /// Closes the queue of a connection that is gone.
    fn closed(&self, member: MemberId, queue: &Rc<Queue<ClientMessage>>) {
        let mut open = self.0.open.borrow_mut();
        if open.get(&member).is_some_and(|known| Rc::ptr_eq(known, queue)) {
            open.remove(&member);
            drop(open);
            self.report_loss(member);
        }
    }

    /// The current member id of a node, if there is a connection to it.
    pub(crate) fn member(&self, name: NameTag) -> Option<MemberId> {
        self.0.open.borrow().keys().copied().find(|member| member.tag() == name)
    }

    /// While this count stays the same, all messages to a node reach the same process.
    pub(crate) fn connections_opened(&self) -> u64 {
        self.0.connections_opened.get()
    }

    /// The nodes with a connection.
    pub(crate) fn members(&self) -> Vec<MemberId> {
        self.0.open.borrow().keys().copied().collect()
    }

    /// Queues a message. Returns `false` if there is no connection or no room; the message is then
    /// not sent.
    pub(crate) fn push(&self, to: MemberId, message: ClientMessage) -> bool {
        let queue = self.0.open.borrow().get(&to).map(Rc::clone);
        queue.is_some_and(|queue| queue.push(message).is_ok())
    }

    /// Queues a message once there is room. Returns `false` if there is no connection.
    pub(crate) async fn send(&self, to: MemberId, message: ClientMessage) -> bool {
        let queue = self.0.open.borrow().get(&to).map(Rc::clone);
        match queue {
            Some(queue) => queue.push_when_free(message).await,
            None => false,
        }
    }

    pub(crate) fn is_open(&self, to: MemberId) -> bool {
        self.0.open.borrow().contains_key(&to)
    }

    /// The number of tasks in [`ClientQueues::await_connection`].
    pub(crate) fn awaiting_connections(&self) -> usize {
        self.0.connection_waiters.len()
    }

    /// Waits for a connection to a node, at most as long as that node waits for a response. Each
    /// direction has its own connection, so a request can arrive before the way back is open.
    pub(crate) async fn await_connection(&self, to: MemberId) {
        let (waiters, mut place) = (&self.0.connection_waiters, None);
        let connected = poll_fn(|cx| {
            if self.is_open(to) {
                return Poll::Ready(());
            }
            place = Some(waiters.keep(place, cx.waker()));
            Poll::Pending
        });
        rt::timeout(Duration::from_secs(ANSWER_SECONDS), connected).await;
        if let Some(place) = place {
            waiters.forget(place);
        }
    }

    /// Registers a call to a node. The number identifies the call until it ends.
    pub(crate) fn begin_call(&self, to: MemberId) -> u64 {
        let number = self.0.next_call.get();
        self.0.next_call.set(number + 1);
        let waiting = Waiting { to, state: CallState::Pending(Waker::noop().clone()) };
        self.0.calls.borrow_mut().insert(number, waiting);
        number
    }

    /// The answer to a call; `None` if the connection was lost.
    pub(crate) async fn answer(&self, number: u64) -> Option<Reply> {
        poll_fn(|cx| {
            let mut calls = self.0.calls.borrow_mut();
            let Some(waiting) = calls.get_mut(&number) else { return Poll::Ready(None) };
            match &mut waiting.state {
                CallState::Pending(waker) => {
                    waker.clone_from(cx.waker());
                    Poll::Pending
                }
                CallState::Done(reply) => Poll::Ready(reply.take().map(|reply| *reply)),
            }
        })
        .await
    }

    /// Ends a call. An answer that still arrives is dropped.
    pub(crate) fn end_call(&self, number: u64) {
        self.0.calls.borrow_mut().remove(&number);
    }

    /// Completes a call. If the call has ended, the answer is dropped.
    pub(crate) fn answered(&self, number: u64, reply: Reply) {
        if let Some(waiting) = self.0.calls.borrow_mut().get_mut(&number) {
            waiting.resolve(Some(Box::new(reply)));
        }
    }

    fn report_loss(&self, member: MemberId) {
        if let Some(OnLoss(then)) = &*self.0.on_loss.borrow() {
            then(member);
        }
    }

    /// Ends all calls to a node whose answers may be lost.
    pub(crate) fn lost(&self, member: MemberId) {
        let mut calls = self.0.calls.borrow_mut();
        calls.values_mut().filter(|call| call.to == member).for_each(|call| call.resolve(None));
    }
}
