//! Sends the events of a connection's tails together. Tails have a low priority, so the
//! connection's task would run after each of them, with a TLS record and a write for one event.
//!
//! A tail therefore queues its frame without waking that task. The first tail of a batch runs once
//! more, after the other runnable tails, and wakes the task then. Requests and other responses
//! still wake it at once.

use std::cell::Cell;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Wake, Waker};

use runtime::rt;

/// What the responses of one connection share.
pub(super) struct Batch {
    waker: Arc<QuietWaker>,
    tails: Cell<u32>,
    /// Whether a tail has promised to wake the connection's task.
    is_open: Cell<bool>,
    /// Bytes that tails have queued since the last frame of anything else.
    tail_bytes: Cell<usize>,
}

/// Only the core's own thread wakes it, so it loses no other wake-up while it is muted.
struct QuietWaker {
    task: Waker,
    is_muted: AtomicBool,
}

/// A tail's part in the batches of its connection.
pub(super) struct Member {
    batch: Rc<Batch>,
    has_opened: bool,
}

impl Batch {
    /// Also returns the waker with which the connection's task must poll `h2`.
    pub(super) fn new(task: Waker) -> (Rc<Batch>, Waker) {
        let waker = Arc::new(QuietWaker { task, is_muted: AtomicBool::new(false) });
        let batch = Batch {
            waker: Arc::clone(&waker),
            tails: 0.into(),
            is_open: false.into(),
            tail_bytes: 0.into(),
        };
        (Rc::new(batch), waker.into())
    }

    /// Has a frame sent that is not a tail's.
    pub(super) fn send_response(&self) {
        self.tail_bytes.set(0);
        self.send();
    }

    /// Whether so many of the connection's last bytes all belong to tails.
    pub(super) fn ends_with_tails(&self, bytes: usize) -> bool {
        bytes <= self.tail_bytes.get()
    }

    /// Has the queued frames sent. `h2` itself wakes the task only for the first of them.
    fn send(&self) {
        self.waker.task.wake_by_ref();
    }

    pub(super) fn join(self: &Rc<Batch>) -> Member {
        self.tails.set(self.tails.get() + 1);
        Member { batch: Rc::clone(self), has_opened: false }
    }
}

impl Member {
    /// Adds the frame that `queue` queues to the batch.
    pub(super) fn add<T>(
        &mut self,
        cx: &Context<'_>,
        bytes: usize,
        queue: impl FnOnce() -> T,
    ) -> T {
        let Batch { waker, tails, is_open, tail_bytes } = &*self.batch;
        tail_bytes.set(tail_bytes.get() + bytes);
        if !is_open.get() && 1 < tails.get() && 0 < rt::runnable() {
            is_open.set(true);
            self.has_opened = true;
            cx.waker().wake_by_ref();
        }
        waker.is_muted.store(is_open.get(), Ordering::Relaxed);
        let outcome = queue();
        waker.is_muted.store(false, Ordering::Relaxed);
        outcome
    }

    /// Sends the batch that this tail has opened, if any. Each poll of the tail begins with this.
    pub(super) fn close(&mut self) {
        if std::mem::take(&mut self.has_opened) {
            self.batch.is_open.set(false);
            self.batch.send();
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.close();
        self.batch.tails.set(self.batch.tails.get() - 1);
    }
}

impl Wake for QuietWaker {
    fn wake(self: Arc<QuietWaker>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<QuietWaker>) {
        if !self.is_muted.load(Ordering::Relaxed) {
            self.task.wake_by_ref();
        }
    }
}
