//! Reports which sockets of a core are ready. Each core has one epoll instance, and also sleeps in
//! it. The io_uring of a log is registered like a socket: it is readable when it has completions.
//!
//! Why not glommio's own sockets: with its io_urings the kernel interrupts a thread for every
//! socket that becomes readable, wherever the thread runs. On a virtual machine such an interrupt
//! from another CPU takes tens of microseconds; they were a sixth of a saturated core's time. An
//! epoll instance is updated without an interrupt.
//!
//! Sockets are registered once, edge-triggered. A task waits only after "would block" or a short
//! read, so whatever arrives later is a new edge. A short read can hide one thing only: the end of
//! the stream, if its event came earlier. That is remembered.
//!
//! If several sockets that tasks wait for become readable together, the reactor receives from all
//! of them with one call (`socket_batch`). The tasks then find their bytes in memory.

use std::cell::{Cell, LazyCell, RefCell};
use std::os::fd::{AsFd, OwnedFd, RawFd};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use std::{fmt, io};

use rustix::buffer::spare_capacity;
use rustix::event::{Timespec, epoll};

use crate::io_path::{self, IoPath};
use crate::socket_batch::{RECEIVE_BYTES, SOCKETS_MAX, SocketBatch};

/// Events taken by one call.
const EVENTS: usize = 256;
/// The key of the eventfd that ends a core's sleep.
const BELL: u64 = u64::MAX;
/// Fewer sockets are served by a call each.
const BATCH_MIN: usize = 3;

thread_local! {
    static HERE: RefCell<Option<Rc<Reactor>>> = const { RefCell::new(None) };
}

/// Wakes the tasks of this core whose sockets have become ready. For tasks that keep the core from
/// its sleep for a while. Makes one system call.
pub fn look() {
    let here = HERE.with_borrow(Option::clone);
    if let Some(reactor) = here {
        reactor.wait(Some(Duration::ZERO));
    }
}

/// Opens an epoll instance. `bell` is an eventfd with which other threads end its waits.
///
/// # Errors
/// If the kernel refuses it.
pub(crate) fn open(bell: impl AsFd) -> io::Result<OwnedFd> {
    let epoll = epoll::create(epoll::CreateFlags::CLOEXEC)?;
    let flags = epoll::EventFlags::IN | epoll::EventFlags::ET;
    epoll::add(&epoll, bell, epoll::EventData::new_u64(BELL), flags)?;
    Ok(epoll)
}

/// The sockets of one core.
pub(crate) struct Reactor {
    epoll: OwnedFd,
    sources: RefCell<Sources>,
    events: RefCell<Vec<epoll::Event>>,
    /// The sockets that have become readable in one wait, and may be read ahead. Kept for its
    /// memory.
    readable: RefCell<Vec<(RawFd, Rc<Source>)>>,
    /// Made when it is first needed; `None` without io_uring.
    batch: LazyCell<Option<RefCell<SocketBatch>>>,
}

/// By key; free places are reused.
#[derive(Default)]
struct Sources {
    places: Vec<Option<Rc<Source>>>,
    free: Vec<usize>,
}

impl fmt::Debug for Reactor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reactor").field("epoll", &self.epoll).finish_non_exhaustive()
    }
}

impl Reactor {
    pub(crate) fn new(epoll: OwnedFd) -> Reactor {
        let events = RefCell::new(Vec::with_capacity(EVENTS));
        let batch = || {
            if *io_path::current() != IoPath::Uring {
                return None;
            }
            let refused =
                |error: &io::Error| tracing::debug!(%error, "sockets are served one by one");
            SocketBatch::new().inspect_err(refused).ok().map(RefCell::new)
        };
        let (sources, readable) = Default::default();
        Reactor { epoll, sources, events, readable, batch: LazyCell::new(batch) }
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

    /// Registers a socket. It counts as ready until an operation would block.
    ///
    /// # Errors
    /// Those of `epoll_ctl`.
    pub(crate) fn watch(self: &Rc<Reactor>, socket: impl AsFd) -> io::Result<Registration> {
        let source = Rc::new(Source::default());
        let mut sources = self.sources.borrow_mut();
        let key = sources.free.pop().unwrap_or(sources.places.len());
        if key == sources.places.len() {
            sources.places.push(None);
        }
        sources.places[key] = Some(Rc::clone(&source));
        drop(sources);
        let registration = Registration { reactor: Rc::clone(self), key, source };
        let flags = epoll::EventFlags::IN
            | epoll::EventFlags::OUT
            | epoll::EventFlags::RDHUP
            | epoll::EventFlags::ET;
        epoll::add(&self.epoll, socket, epoll::EventData::new_u64(key as u64), flags)?;
        Ok(registration)
    }

    /// Waits for a ready socket, the eventfd, a signal or the timeout, and wakes the tasks whose
    /// sockets have become ready.
    pub(crate) fn wait(&self, timeout: Option<Duration>) {
        let mut events = self.events.take();
        events.clear();
        events.reserve(EVENTS);
        // A timeout that the kernel cannot represent means no timeout.
        let timeout = timeout.and_then(|time| Timespec::try_from(time).ok());
        // After an interruption or a timeout there are no events; the core checks its queue again.
        if epoll::wait(&self.epoll, spare_capacity(&mut events), timeout.as_ref()).is_ok() {
            for event in &events {
                let key = event.data.u64();
                let source = usize::try_from(key)
                    .ok()
                    .and_then(|key| self.sources.borrow().places.get(key).and_then(Option::clone));
                let Some(source) = source else { continue };
                source.notify(event.flags);
                if source.read.ready.get()
                    && let Some(socket) = source.awaited.take()
                {
                    self.readable.borrow_mut().push((socket, source));
                }
            }
            self.read_ahead();
        }
        self.events.replace(events);
    }

    /// Receives from the sockets that have just become readable, if they are many.
    fn read_ahead(&self) {
        let mut readable = self.readable.borrow_mut();
        for some in readable.chunks(SOCKETS_MAX).filter(|some| BATCH_MIN <= some.len()) {
            let Some(batch) = &*self.batch else { break };
            let mut batch = batch.borrow_mut();
            let results = batch.receive(some.iter().map(|(socket, _)| *socket));
            some.iter().zip(results).for_each(|((_, source), result)| source.keep(result));
        }
        readable.clear();
    }

    /// Sends to many sockets without waiting. Returns how many bytes each has taken: none if it is
    /// full, if it has failed, or if a call of its own is quicker.
    pub(crate) fn send(&self, sends: &[(RawFd, &[u8])]) -> Vec<usize> {
        let mut taken = Vec::with_capacity(sends.len());
        for some in sends.chunks(SOCKETS_MAX).filter(|some| BATCH_MIN <= some.len()) {
            let Some(batch) = &*self.batch else { break };
            let mut batch = batch.borrow_mut();
            taken.extend(batch.send(some.iter().copied()).map(|bytes| bytes.unwrap_or(0)));
        }
        taken.resize(sends.len(), 0);
        taken
    }
}

/// The registration of a socket with its reactor.
#[derive(Debug)]
pub(crate) struct Registration {
    reactor: Rc<Reactor>,
    key: usize,
    source: Rc<Source>,
}

impl Registration {
    pub(crate) fn source(&self) -> &Source {
        &self.source
    }

    /// Unregisters the socket, which stays open.
    ///
    /// # Errors
    /// Those of `epoll_ctl`.
    pub(crate) fn end(&self, socket: impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.reactor.epoll, socket)?)
    }
}

impl Drop for Registration {
    /// Frees the place for another socket. The kernel unregisters a closed socket by itself. An
    /// event that is still under way causes a spurious wake-up at worst.
    fn drop(&mut self) {
        let mut sources = self.reactor.sources.borrow_mut();
        sources.places[self.key] = None;
        sources.free.push(self.key);
    }
}

/// The state of one socket.
pub(crate) struct Source {
    pub(crate) read: Way,
    pub(crate) write: Way,
    /// The socket, while a task waits to read from it and allows the reactor to do that.
    /// Invariant: only while nothing is in `ahead`.
    pub(crate) awaited: Cell<Option<RawFd>>,
    /// What the reactor has received and no task has taken yet.
    ahead: Cell<Option<io::Result<Vec<u8>>>>,
}

impl fmt::Debug for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Source { read, write, .. } = self;
        f.debug_struct("Source").field("read", read).field("write", write).finish_non_exhaustive()
    }
}

impl Default for Source {
    fn default() -> Source {
        let (awaited, ahead) = Default::default();
        Source { read: Way::new(), write: Way::new(), awaited, ahead }
    }
}

impl Source {
    /// Keeps the result of a receive for the socket's task.
    fn keep(&self, received: io::Result<&[u8]>) {
        match received {
            // The task's own call finds the same.
            Ok([]) => {}
            Err(error)
                if matches!(
                    error.kind(),
                    io::ErrorKind::WouldBlock | io::ErrorKind::Interrupted
                ) => {}
            Ok(bytes) if bytes.len() < RECEIVE_BYTES => {
                self.read.exhausted();
                self.ahead.set(Some(Ok(bytes.to_vec())));
            }
            received => self.ahead.set(Some(received.map(<[u8]>::to_vec))),
        }
    }

    /// Takes what the reactor has received, if there is something.
    pub(crate) fn take_ahead(&self, into: &mut [u8]) -> Option<io::Result<usize>> {
        Some(self.ahead.take()?.map(|mut bytes| {
            let taken = bytes.len().min(into.len());
            into[..taken].copy_from_slice(&bytes[..taken]);
            if taken < bytes.len() {
                bytes.drain(..taken);
                self.ahead.set(Some(Ok(bytes)));
            }
            taken
        }))
    }

    fn notify(&self, flags: epoll::EventFlags) {
        use epoll::EventFlags as F;
        let broken = flags.intersects(F::ERR | F::HUP);
        let ended = broken || flags.contains(F::RDHUP);
        if ended {
            self.read.ended.set(true);
        }
        if ended || flags.contains(F::IN) {
            self.read.wake();
        }
        if broken || flags.contains(F::OUT) {
            self.write.wake();
        }
    }
}

/// The state of one direction of a socket: reading or writing.
#[derive(Debug)]
pub(crate) struct Way {
    /// Whether an operation may succeed without waiting.
    ready: Cell<bool>,
    /// Whether the end of the stream is known to follow the data that can be read.
    ended: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Way {
    fn new() -> Way {
        Way { ready: Cell::new(true), ended: Cell::new(false), waker: RefCell::default() }
    }

    /// Marks the direction as ready and wakes the task that waits.
    pub(crate) fn wake(&self) {
        self.ready.set(true);
        let waker = self.waker.take();
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Notes a short read or write: the next one would block until a new event comes. Only the end
    /// of the stream may have been reported before.
    pub(crate) fn exhausted(&self) {
        self.ready.set(self.ended.get());
    }

    /// Tries an operation until it succeeds, fails, or would block.
    pub(crate) fn poll<T>(
        &self,
        cx: &Context<'_>,
        mut attempt: impl FnMut() -> io::Result<T>,
    ) -> Poll<io::Result<T>> {
        while self.ready.get() {
            match attempt() {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => self.ready.set(false),
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                outcome => return Poll::Ready(outcome),
            }
        }
        let mut waker = self.waker.borrow_mut();
        if !waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            *waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }
}
