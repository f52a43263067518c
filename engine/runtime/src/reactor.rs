//! Wakes the tasks of a core whose sockets are ready, and lets the core sleep until then. A core
//! sleeps in its `socket_ring` if it has one, and otherwise in `epoll`.
//!
//! A task first tries its operation, and waits only after "would block" or a short read. epoll
//! watches each socket from the start, edge-triggered. The ring gets an operation when a task
//! begins to wait.
//!
//! Beside a ring, epoll keeps two rare waits, and the ring polls the epoll instance:
//! - *Listeners.* An operation keeps its socket open, and the kernel ends the ring of a killed
//!   process only later. The port would accept connections meanwhile.
//! - *Room to write.* A poll of io_uring always reports a half-closed connection. A writer whose
//!   peer has closed its half and does not read would never sleep.

mod buffers;
mod epoll;
pub(crate) mod socket_ring;
pub(crate) mod source;

use std::cell::{Cell, RefCell};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::rc::Rc;
use std::task::{Context, Poll};
use std::time::Duration;
use std::{fmt, io};

use model::error::Fatal;

use crate::fatal::fatal;
use crate::reactor::epoll::{Epoll, Interest};
use crate::reactor::socket_ring::SocketRing;
use crate::reactor::source::{Operation, Source, Sources};

thread_local! {
    static HERE: RefCell<Option<Rc<Reactor>>> = const { RefCell::new(None) };
}

/// Wakes the tasks of this core whose sockets have become ready. For tasks that keep the core from
/// its sleep for a while.
pub fn look() {
    HERE.with_borrow(|here| {
        let Some(reactor) = here else { return };
        // Only the first look after a sleep is spared: the log's ring advances in system calls.
        let is_current = reactor.has_slept.take()
            && reactor.ring.as_ref().is_some_and(|ring| !ring.borrow_mut().has_work());
        if !is_current {
            reactor.wait(Some(Duration::ZERO));
        }
    });
}

/// Whether the core knows, without a system call, that [`look`] would find something.
pub fn has_input() -> bool {
    HERE.with_borrow(|here| {
        let ring = here.as_ref().and_then(|reactor| reactor.ring.as_ref());
        ring.is_some_and(|ring| ring.borrow_mut().has_input())
    })
}

/// The sockets of one core.
pub(crate) struct Reactor {
    ring: Option<RefCell<SocketRing>>,
    epoll: Epoll,
    sources: Sources,
    /// Whether the last wait could sleep, and no task has looked since.
    has_slept: Cell<bool>,
}

impl fmt::Debug for Reactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reactor").field("has_ring", &self.has_ring()).finish_non_exhaustive()
    }
}

impl Reactor {
    /// `bell` is an eventfd with which other threads end a wait. It must stay open during waits.
    ///
    /// # Errors
    /// If the kernel refuses an epoll instance.
    pub(crate) fn new(bell: &OwnedFd, mut ring: Option<SocketRing>) -> io::Result<Reactor> {
        let epoll = Epoll::new()?;
        match &mut ring {
            Some(ring) => {
                ring.watch_bell(bell.as_raw_fd());
                ring.watch_epoll(epoll.as_raw_fd());
            }
            // No source has this key.
            None => epoll.add(bell, u32::MAX, Interest::Read)?,
        }
        let (sources, has_slept) = Default::default();
        Ok(Reactor { ring: ring.map(RefCell::new), epoll, sources, has_slept })
    }

    pub(crate) fn set_here(reactor: Option<Rc<Reactor>>) {
        HERE.set(reactor);
    }

    /// The reactor of this core.
    ///
    /// # Panics
    /// On a thread that is not a core's.
    pub(crate) fn here() -> Rc<Reactor> {
        HERE.with_borrow(Option::clone).expect("sockets are watched by tasks of a core")
    }

    pub(crate) fn has_ring(&self) -> bool {
        self.ring.is_some()
    }

    /// Registers a socket. It counts as ready until an operation would block.
    ///
    /// # Errors
    /// Those of `epoll_ctl`.
    pub(crate) fn watch(self: Rc<Reactor>, socket: impl AsFd) -> io::Result<Registration> {
        let in_epoll = self.ring.is_none().then_some(Interest::Both);
        self.register(socket, in_epoll)
    }

    /// Does the same for a listening socket.
    pub(crate) fn watch_listener(self: Rc<Reactor>, socket: impl AsFd) -> io::Result<Registration> {
        self.register(socket, Some(Interest::Read))
    }

    fn register(
        self: Rc<Reactor>,
        socket: impl AsFd,
        in_epoll: Option<Interest>,
    ) -> io::Result<Registration> {
        let source = self.sources.add(socket.as_fd().as_raw_fd());
        let registration = Registration { reactor: self, source, in_epoll: Cell::new(None) };
        in_epoll.map_or(Ok(()), |interest| registration.add_to_epoll(socket, interest))?;
        Ok(registration)
    }

    /// Waits for a ready socket, the bell, a signal or the timeout, and wakes the tasks whose
    /// sockets have become ready. Ends the process if the kernel refuses to wait.
    pub(crate) fn wait(&self, timeout: Option<Duration>) {
        self.has_slept.set(timeout != Some(Duration::ZERO));
        let Some(ring) = &self.ring else { return self.wait_in_epoll(timeout) };
        let mut ring = ring.borrow_mut();
        ring.wait(timeout, &self.sources);
        if ring.is_epoll_ready() {
            self.wait_in_epoll(Some(Duration::ZERO));
            ring.watch_epoll(self.epoll.as_raw_fd());
        }
    }

    fn wait_in_epoll(&self, timeout: Option<Duration>) {
        if let Err(error) = self.epoll.wait(timeout, &self.sources) {
            fatal(Fatal::Machine, &format!("a core cannot wait in epoll: {error}"));
        }
    }

    /// Sends to many sockets without waiting. Returns how many bytes each has taken: none if it is
    /// full, if it has failed, or if the core has no ring.
    pub(crate) fn send(&self, sends: &[(impl AsFd, &[u8])]) -> Vec<usize> {
        let mut taken = vec![0; sends.len()];
        if let Some(ring) = &self.ring {
            ring.borrow_mut().send(sends, &mut taken, &self.sources);
        }
        taken
    }
}

/// The registration of a socket with its reactor. It must be dropped before the socket is closed:
/// a queued operation names the socket by a number that the next socket may get.
#[derive(Debug)]
pub(crate) struct Registration {
    reactor: Rc<Reactor>,
    source: Rc<Source>,
    in_epoll: Cell<Option<Interest>>,
}

impl Registration {
    pub(crate) fn source(&self) -> &Source {
        &self.source
    }

    /// Tries an operation that needs a readable socket, until it succeeds, fails, or would block.
    pub(crate) fn poll_read<T>(
        &self,
        cx: &Context<'_>,
        attempt: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        let outcome = self.source.read.poll(cx, attempt);
        if outcome.is_pending()
            && self.in_epoll.get() != Some(Interest::Read)
            && let Some(ring) = &self.reactor.ring
        {
            ring.borrow_mut().arm(&self.source, Operation::Poll);
        }
        outcome
    }

    /// Reads the next bytes of a connection: those that the ring has received, or else those that
    /// `receive` finds. If there are none, the ring waits with `operation`.
    #[inline]
    pub(crate) fn poll_receive(
        &self,
        cx: &Context<'_>,
        into: &mut [u8],
        receive: impl Fn(&mut [u8]) -> io::Result<usize>,
        operation: impl FnOnce() -> Operation,
    ) -> Poll<io::Result<usize>> {
        let (source, ring) = (&*self.source, self.reactor.ring.as_ref());
        if let Some(outcome) = ring.and_then(|ring| ring.borrow_mut().take(source, into)) {
            return Poll::Ready(outcome);
        }
        // A call of our own would overtake the bytes that an operation receives.
        let outcome = if source.operation.get().is_some() {
            source.read.wait(cx)
        } else {
            source.read.poll(cx, || receive(into))
        };
        match (&outcome, ring) {
            (Poll::Ready(Ok(bytes @ 1..)), _) => {
                source.burst_bytes.set(source.burst_bytes.get().saturating_add(*bytes));
                if *bytes < into.len() {
                    source.read.exhausted();
                }
            }
            (Poll::Pending, Some(ring)) => ring.borrow_mut().arm(source, operation()),
            (Poll::Ready(_) | Poll::Pending, _) => {}
        }
        outcome
    }

    /// Tries an operation that needs a writable socket, until it succeeds, fails, or would block.
    #[inline]
    pub(crate) fn poll_write<T>(
        &self,
        cx: &Context<'_>,
        socket: impl AsFd,
        attempt: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        let outcome = self.source.write.poll(cx, attempt);
        if outcome.is_pending() && self.in_epoll.get().is_none() {
            self.add_to_epoll(socket, Interest::Write)?;
        }
        outcome
    }

    fn add_to_epoll(&self, socket: impl AsFd, interest: Interest) -> io::Result<()> {
        self.reactor.epoll.add(socket, self.source.key, interest)?;
        self.in_epoll.set(Some(interest));
        Ok(())
    }

    /// Unregisters the socket, which stays open.
    ///
    /// # Errors
    /// Those of `epoll_ctl`.
    pub(crate) fn end(self, socket: impl AsFd) -> io::Result<()> {
        self.in_epoll.get().map_or(Ok(()), |_| self.reactor.epoll.delete(socket))
    }
}

impl Drop for Registration {
    /// epoll forgets a closed socket by itself. An event that is still under way causes a spurious
    /// wake-up at worst.
    fn drop(&mut self) {
        if let Some(ring) = &self.reactor.ring {
            ring.borrow_mut().close(&self.source);
        }
        // Otherwise the last completion of the operation frees the key.
        if self.source.operation.get().is_none() {
            self.reactor.sources.remove(self.source.key);
        }
    }
}
