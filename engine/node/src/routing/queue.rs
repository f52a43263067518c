//! A queue of messages for one connection with another node, bounded in messages and in bytes. Both
//! ends are on one core.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::fmt;
use std::future::poll_fn;
use std::rc::Rc;
use std::task::{Poll, Waker};

use model::limits::QUEUE_SLOTS_KEPT;

/// A message between nodes.
pub trait Message {
    /// The maximum number of messages that wait for one connection.
    const MESSAGES_MAX: usize;
    /// The maximum number of bytes that wait for one connection; a single message may exceed it.
    const BYTES_MAX: usize;

    /// Approximate memory use.
    fn bytes(&self) -> usize;

    /// Whether the message is accepted even if the queue is full.
    fn is_always_taken(&self) -> bool {
        false
    }
}

#[derive(Debug)]
pub(crate) struct Queue<M> {
    messages: RefCell<VecDeque<M>>,
    bytes: Cell<usize>,
    /// Wakes the connection.
    receiver: RefCell<Option<Waker>>,
    /// Wake the tasks that wait for room.
    senders: RefCell<Vec<Waker>>,
    is_closed: Cell<bool>,
}

impl<M> Default for Queue<M> {
    fn default() -> Queue<M> {
        Queue {
            messages: RefCell::default(),
            bytes: Cell::default(),
            receiver: RefCell::default(),
            senders: RefCell::default(),
            is_closed: Cell::default(),
        }
    }
}

impl<M: Message> Queue<M> {
    /// Adds a message, or returns it if there is no room or no connection.
    pub(crate) fn push(&self, message: M) -> Result<(), M> {
        let mut messages = self.messages.borrow_mut();
        let bytes = self.bytes.get() + message.bytes();
        let is_full = M::MESSAGES_MAX <= messages.len() || M::BYTES_MAX < bytes;
        let is_refused = is_full && !message.is_always_taken() && !messages.is_empty();
        if self.is_closed.get() || is_refused {
            return Err(message);
        }
        self.bytes.set(bytes);
        messages.push_back(message);
        if let Some(waker) = self.receiver.take() {
            waker.wake();
        }
        Ok(())
    }

    /// Adds a message once there is room. Returns `false` if the connection is gone.
    pub(crate) async fn push_when_free(&self, message: M) -> bool {
        let mut message = Some(message);
        poll_fn(|cx| {
            if self.is_closed.get() {
                return Poll::Ready(false);
            }
            let Some(given) = message.take() else { return Poll::Ready(true) };
            match self.push(given) {
                Ok(()) => Poll::Ready(true),
                Err(back) => {
                    message = Some(back);
                    self.senders.borrow_mut().push(cx.waker().clone());
                    Poll::Pending
                }
            }
        })
        .await
    }
}

impl<M> Queue<M> {
    /// Closes the queue, and wakes the tasks that wait for room.
    pub(crate) fn end(&self) {
        self.is_closed.set(true);
        self.wake_senders();
    }

    fn wake_senders(&self) {
        for waker in self.senders.take() {
            waker.wake();
        }
    }
}

/// The connection's end of a queue. Dropping it closes the queue; the messages in it are lost.
pub struct Receiver<M> {
    queue: Rc<Queue<M>>,
    /// Called once, on drop.
    closed: Option<Box<dyn FnOnce()>>,
}

impl<M> fmt::Debug for Receiver<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Receiver").field("bytes", &self.queue.bytes).finish_non_exhaustive()
    }
}

impl<M: Message> Receiver<M> {
    /// `closed` is called when the receiver is dropped.
    pub(crate) fn new(queue: Rc<Queue<M>>, closed: impl FnOnce() + 'static) -> Receiver<M> {
        Receiver { queue, closed: Some(Box::new(closed)) }
    }

    /// Resolves when a message waits.
    pub async fn waiting(&self) {
        poll_fn(|cx| {
            if !self.queue.messages.borrow().is_empty() {
                return Poll::Ready(());
            }
            *self.queue.receiver.borrow_mut() = Some(cx.waker().clone());
            Poll::Pending
        })
        .await;
    }

    /// Moves waiting messages to `batch`, in order, up to `bytes_max` bytes but at least one
    /// message.
    pub fn take(&self, bytes_max: usize, batch: &mut Vec<M>) {
        let mut messages = self.queue.messages.borrow_mut();
        let mut taken = 0;
        if self.queue.bytes.get() <= bytes_max {
            taken = self.queue.bytes.get();
            batch.extend(messages.drain(..));
        }
        while let Some(message) = messages.front()
            && (batch.is_empty() || taken + message.bytes() <= bytes_max)
        {
            taken += message.bytes();
            batch.extend(messages.pop_front());
        }
        if messages.is_empty() {
            messages.shrink_to(QUEUE_SLOTS_KEPT);
        }
        drop(messages);
        self.queue.bytes.set(self.queue.bytes.get() - taken);
        self.queue.wake_senders();
    }
}

impl<M> Drop for Receiver<M> {
    fn drop(&mut self) {
        self.queue.end();
        if let Some(closed) = self.closed.take() {
            closed();
        }
    }
}
