//! What a reactor knows of each socket.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::io;
use std::os::fd::RawFd;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// The state of one socket. Only a ring uses the fields after `write`.
#[derive(Debug, Default)]
pub(crate) struct Source {
    /// Names the socket in events and completions.
    pub(super) key: u32,
    pub(crate) read: Way,
    pub(super) write: Way,
    pub(super) socket: RawFd,
    /// The operation whose last completion has not been taken.
    pub(super) operation: Cell<Option<Operation>>,
    /// The bytes that the ring has received and the task has not read.
    pub(super) received: RefCell<VecDeque<u8>>,
    /// The error number that follows those bytes. The kernel reports it only once.
    pub(super) error: Cell<Option<i32>>,
    /// The ring's count of waits when the last operation ended.
    pub(super) ended_at: Cell<u64>,
    /// The bytes that were read without the ring since the last operation began.
    pub(super) burst_bytes: Cell<usize>,
    pub(super) is_closed: Cell<bool>,
}

/// How a ring waits for the bytes of a socket.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Operation {
    /// It reports that the socket is readable, and leaves the bytes in the kernel.
    Poll,
    /// It receives once. Later bytes stay in the kernel, whose window then slows the sender.
    Receive,
    /// It receives until it is cancelled.
    Multishot,
}

/// The sources of a core by key. Free keys are reused.
#[derive(Debug, Default)]
pub(super) struct Sources {
    places: RefCell<Vec<Option<Rc<Source>>>>,
    free: RefCell<Vec<u32>>,
}

impl Sources {
    pub(super) fn add(&self, socket: RawFd) -> Rc<Source> {
        let mut places = self.places.borrow_mut();
        let key = self.free.borrow_mut().pop().unwrap_or_else(|| {
            places.push(None);
            u32::try_from(places.len() - 1).expect("no process has that many sockets")
        });
        let source = Rc::new(Source { key, socket, ..Source::default() });
        places[key as usize] = Some(Rc::clone(&source));
        source
    }

    #[inline]
    pub(super) fn get(&self, key: u64) -> Option<Rc<Source>> {
        self.places.borrow().get(usize::try_from(key).ok()?)?.clone()
    }

    pub(super) fn remove(&self, key: u32) {
        let removed = self.places.borrow_mut()[key as usize].take();
        assert!(removed.is_some(), "a key is freed once");
        self.free.borrow_mut().push(key);
    }
}

/// The state of one direction of a socket: reading or writing.
#[derive(Debug, Default)]
pub(crate) struct Way {
    /// Whether an operation is known to block.
    pub(super) is_blocked: Cell<bool>,
    /// Whether the end of the stream is known to follow the data that can be read.
    pub(super) has_ended: Cell<bool>,
    is_awaited: Cell<bool>,
    /// Kept after a wake-up, since the same task usually waits again.
    waker: RefCell<Option<Waker>>,
}

impl Way {
    /// Marks the direction as ready and wakes the task that waits.
    #[inline]
    pub(crate) fn wake(&self) {
        self.is_blocked.set(false);
        self.wake_task();
    }

    #[inline]
    pub(super) fn wake_task(&self) {
        if self.is_awaited.take()
            && let Some(waker) = &*self.waker.borrow()
        {
            waker.wake_by_ref();
        }
    }

    /// Notes a short read: the next one would block until a new event comes. Only the end of the
    /// stream may have been reported before.
    #[inline]
    pub(crate) fn exhausted(&self) {
        self.is_blocked.set(!self.has_ended.get());
    }

    /// Tries an operation until it succeeds, fails, or would block.
    #[inline]
    pub(super) fn poll<T>(
        &self,
        cx: &Context<'_>,
        mut attempt: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        while !self.is_blocked.get() {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    self.is_blocked.set(true);
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => return Poll::Ready(outcome),
            }
        }
        self.wait(cx)
    }

    #[inline]
    pub(super) fn wait<T>(&self, cx: &Context<'_>) -> Poll<T> {
        self.is_awaited.set(true);
        let mut waker = self.waker.borrow_mut();
        if !waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }
}
