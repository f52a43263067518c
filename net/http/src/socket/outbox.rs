//! Sends the responses of a busy core together, once all of them are rendered. Sending is the
//! largest part of an append's cost. This way the shard begins its next write of the log first, and
//! the disk works during the sends.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::future::poll_fn;
use std::task::{Context, Poll, Waker};

use runtime::rt::{self, Priority};

use crate::socket::Socket;

/// Runnable tasks from which on responses go through the outbox. With 16 clients it made the
/// slowest appends slower.
const TASKS_MIN: usize = 20;
/// Sends between two looks at the core's other tasks.
const SENDS_PER_TURN: usize = 64;

#[derive(Debug, Default)]
pub struct Outbox {
    /// That of the sockets' own tasks. With it, the outbox runs after those that are runnable.
    priority: Priority,
    /// Sockets with buffered bytes, each at most once, and the wakers of their connections.
    sockets: RefCell<VecDeque<(Socket, Waker)>>,
    sender: RefCell<Option<Waker>>,
}

impl Outbox {
    pub(crate) fn for_tails() -> Outbox {
        Outbox { priority: Priority::Low, ..Outbox::default() }
    }

    /// Takes over the flush of a socket, if other tasks wait. The connection is woken if it must go
    /// on with the flush.
    pub fn takes(&self, socket: &Socket, waker: &Waker) -> bool {
        let mut sockets = self.sockets.borrow_mut();
        // The tails that one sync wakes share a system call, however few they are.
        let tasks_min = if self.priority == Priority::Low { 1 } else { TASKS_MIN };
        if !socket.may_postpone_flush() || (sockets.is_empty() && rt::runnable() < tasks_min) {
            return false;
        }
        socket.postpone_flush();
        sockets.push_back((socket.clone(), waker.clone()));
        // Thousands of tails may be runnable, and the outbox's own turn would come after them.
        if self.priority == Priority::Low && SENDS_PER_TURN <= sockets.len() {
            send_some(&mut sockets);
        } else if let Some(sender) = self.sender.take() {
            sender.wake();
        }
        true
    }

    /// Flushes the sockets, forever.
    pub async fn run(&self) {
        poll_fn(|cx| {
            rt::set_priority(self.priority);
            let mut sockets = self.sockets.borrow_mut();
            send_some(&mut sockets);
            if sockets.is_empty() {
                self.sender.replace(Some(cx.waker().clone()));
            } else {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await
    }
}

fn send_some(sockets: &mut VecDeque<(Socket, Waker)>) {
    let count = sockets.len().min(SENDS_PER_TURN);
    if rt::sends_in_batches() {
        Socket::send_together(sockets.range(..count).map(|(socket, _)| socket));
    }
    for (socket, waker) in sockets.drain(..count) {
        if !socket.flush_postponed(&mut Context::from_waker(&waker)) {
            waker.wake();
        }
    }
}
