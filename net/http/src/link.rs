//! The deadlines of one connection. Nothing here arms a timer: a connection records what it is
//! waiting for; twice a second one sweep of its core checks all connections and wakes those whose
//! deadline has passed. So a request costs no timer, an idle connection no task of its own, and a
//! timeout fires late by at most two sweeps.

mod memory;
mod owner;
mod stalls;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::{Future, poll_fn};
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::{Rc, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use model::limits::{HEAD_SECONDS, TAIL_WRITE_SECONDS, WRITE_BYTES_PER_SECOND, WRITE_SECONDS};
use runtime::rt::{self, Priority};

use self::memory::Budget;
use self::owner::{Dismissal, TOKEN_WAIT};
use self::stalls::Standstill;

pub use memory::{Hold, Purpose};
pub use owner::{Denial, Owner};
pub(crate) use stalls::SendBuffer;

/// A longer time between two sweeps means that the core stood still. The client libraries leave a
/// node after two seconds.
const PAUSE: Duration = Duration::from_millis(1500);
/// How long a core may need to read the requests that arrived during a pause.
const BACKLOG_TIME: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// The first byte of a request, since this time.
    Idle(Instant),
    /// The rest of a request's head, since this time.
    Head(Instant),
    /// Its own handler, which wants to be woken at this time, if at all.
    Handler(Option<Instant>),
}

/// A socket whose send buffer is full: since when, and how many bytes it has taken since.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Blocked {
    since: Instant,
    bytes: u64,
}

/// Which deadline of a connection has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Overdue {
    /// The client sent no request.
    Idle,
    /// The head of a request, or the TLS handshake, is incomplete.
    Head,
    /// The client reads too slowly.
    Write,
    /// The handler asked to be woken, and checks its own deadlines.
    Handler,
}

/// The time that the connections of a core share.
#[derive(Debug)]
struct Clock {
    /// The time of the last sweep.
    now: Cell<Instant>,
    /// Until this time, requests may date from the core's last pause.
    backlog_until: Cell<Option<Instant>>,
    /// Idle timeout of connections.
    idle: Duration,
}

/// The deadlines of one connection, shared by its task, its socket and the sweep.
#[derive(Debug)]
pub struct Link {
    clock: Rc<Clock>,
    phase: Cell<Phase>,
    blocked: Cell<Option<Blocked>>,
    /// Set while others wait for this blocked connection.
    standstill: Cell<Option<Standstill>>,
    send_buffer: RefCell<Option<Weak<dyn SendBuffer>>>,
    budget: Rc<Budget>,
    /// The bytes of all its [`Hold`]s.
    held_bytes: Cell<u64>,
    purpose: Cell<Purpose>,
    write_seconds: Cell<u64>,
    is_used: Cell<bool>,
    /// Whether the response is a tail.
    is_tail: Cell<bool>,
    /// Whether the handler waits, and must know if the client leaves.
    is_long_poll: Cell<bool>,
    /// Whether the handler takes its request's body as it arrives.
    is_upload: Cell<bool>,
    /// Whether the client has closed its sending half.
    has_finished: Cell<bool>,
    is_abandoned: Cell<bool>,
    client: Cell<Option<IpAddr>>,
    owner: RefCell<Option<Rc<dyn Owner>>>,
    /// When a client connected that has not sent a valid token yet.
    anonymous_since: Cell<Option<Instant>>,
    dismissal: Cell<Option<Dismissal>>,
    /// Whether a part of some long work was done in this turn of the connection's task.
    has_worked: Cell<bool>,
    poked: Cell<bool>,
    waker: RefCell<Option<Waker>>,
}

impl Link {
    /// The current time, late by at most one sweep.
    pub fn now(&self) -> Instant {
        self.clock.now.get()
    }

    /// Whether a request that begins now may have waited while the core stood still.
    #[inline]
    pub(crate) fn follows_pause(&self, now: Instant) -> bool {
        self.now() + PAUSE < now || Some(now) < self.clock.backlog_until.get()
    }

    pub(crate) fn abandon(&self) {
        self.is_abandoned.set(true);
    }

    /// Whether the client sent a change and left while the core stood still. It may have repeated
    /// the change at another node, so this copy could undo its later requests.
    #[inline]
    pub fn is_abandoned(&self) -> bool {
        self.is_abandoned.get()
    }

    /// Whether the client has no request in progress and nothing waits to be written to it.
    pub(crate) fn is_idle(&self) -> bool {
        matches!(self.phase.get(), Phase::Idle(_)) && self.blocked.get().is_none()
    }

    /// Whether the next bytes of the client may belong to a head.
    pub(crate) fn awaits_head(&self) -> bool {
        !matches!(self.phase.get(), Phase::Handler(_))
    }

    /// Since when the connection waits for a request, unless it is closing or still sends.
    pub(crate) fn displaceable_since(&self) -> Option<Instant> {
        let (Phase::Idle(since) | Phase::Head(since)) = self.phase.get() else { return None };
        (!self.is_dismissed() && !self.waits_for_room()).then_some(since)
    }

    /// Closes a connection that waits for a request.
    pub(crate) fn displace(&self) {
        self.dismissal.set(Some(Dismissal::Displaced));
        self.poke();
    }

    /// Whether the client has sent a request.
    pub(crate) fn is_used(&self) -> bool {
        self.is_used.get()
    }

    /// Whether a tail is being sent as the response to a request.
    pub(crate) fn is_tail(&self) -> bool {
        self.is_tail.get()
    }

    /// Records that the client has closed its sending half. It may still read.
    pub(crate) fn client_finished(&self) {
        self.has_finished.set(true);
    }

    /// Whether the client has closed its sending half.
    pub fn has_finished(&self) -> bool {
        self.has_finished.get()
    }

    /// The client's address, if it is known.
    pub fn client(&self) -> Option<IpAddr> {
        self.client.get()
    }

    pub(crate) fn set_client(&self, client: Option<IpAddr>) {
        self.client.set(client);
    }

    /// Keeps the waker of the connection's task. Called on every turn of the task.
    #[inline]
    pub fn watch(&self, waker: &Waker) {
        self.has_worked.set(false);
        if self.is_upload.get() {
            rt::set_priority(Priority::Intake);
        }
        let mut kept = self.waker.borrow_mut();
        if !kept.as_ref().is_some_and(|kept| kept.will_wake(waker)) {
            *kept = Some(waker.clone());
        }
    }

    /// Whether a part of some long work may be done now. One may in each turn of the connection's
    /// task: hyper asks for more of a body several times within one.
    pub(crate) fn may_work(&self) -> bool {
        !self.has_worked.replace(true)
    }

    /// Waits for a turn in which the task may work, and lets the core's other tasks go first.
    pub fn poll_work(&self, cx: &Context<'_>) -> Poll<()> {
        if self.may_work() {
            return Poll::Ready(());
        }
        rt::give_way();
        cx.waker().wake_by_ref();
        Poll::Pending
    }

    /// Wakes the connection's task, so that it checks its state.
    pub(crate) fn poke(&self) {
        self.poked.set(true);
        if let Some(waker) = &*self.waker.borrow() {
            waker.wake_by_ref();
        }
    }

    /// Whether the task was woken by [`Link::poke`] since the last call.
    pub(crate) fn take_poke(&self) -> bool {
        self.poked.take()
    }

    /// The deadline that has passed, if any.
    #[inline]
    pub(crate) fn overdue(&self) -> Option<Overdue> {
        let now = self.now();
        if let Some(Blocked { since, bytes }) = self.blocked.get() {
            let seconds = self.write_seconds.get() + bytes / WRITE_BYTES_PER_SECOND;
            if since + Duration::from_secs(seconds) <= now || self.has_stalled() {
                return Some(Overdue::Write);
            }
        }
        let (due, what) = match self.phase.get() {
            // While a response is being sent, the write deadline applies instead.
            Phase::Idle(_) if self.blocked.get().is_some() => return None,
            Phase::Idle(since) | Phase::Head(since) if self.lacks_token() => {
                (since + TOKEN_WAIT, Overdue::Idle)
            }
            Phase::Idle(_) | Phase::Head(_)
                if self.dismissal.get() == Some(Dismissal::Displaced) =>
            {
                (now, Overdue::Idle)
            }
            Phase::Idle(since) => (since + self.clock.idle, Overdue::Idle),
            Phase::Head(since) => (since + Duration::from_secs(HEAD_SECONDS), Overdue::Head),
            Phase::Handler(due) => (due?, Overdue::Handler),
        };
        (due <= now).then_some(what)
    }

    /// Bytes were read from the socket.
    pub(crate) fn has_read(&self) {
        if let Phase::Idle(_) = self.phase.get() {
            self.head_begins();
        }
    }

    /// The connection waits for the rest of a head from now on.
    pub(crate) fn head_begins(&self) {
        self.phase.set(Phase::Head(self.now()));
    }

    /// The socket accepted bytes.
    pub(crate) fn has_written(&self, bytes: u64) {
        if let Some(blocked) = self.blocked.get() {
            self.blocked.set(Some(Blocked { bytes: blocked.bytes + bytes, ..blocked }));
        }
    }

    /// The socket's send buffer is full.
    pub(crate) fn is_blocked(&self) {
        if self.blocked.get().is_none() {
            self.blocked.set(Some(Blocked { since: self.now(), bytes: 0 }));
        }
    }

    /// The socket has accepted everything written so far.
    pub(crate) fn is_flushed(&self) {
        self.blocked.set(None);
    }

    /// The head of a request is complete; its handler runs.
    pub fn request_begins(&self) {
        self.is_used.set(true);
        self.purpose.set(Purpose::Append);
        self.phase.set(Phase::Handler(None));
    }

    /// The handler takes the request's body as it arrives. Until its response, the connection's
    /// task has the priority of intake.
    pub fn upload_begins(&self) {
        self.is_upload.set(true);
    }

    pub(crate) fn is_upload(&self) -> bool {
        self.is_upload.get()
    }

    /// The handler has read its request and waits. Until its response, [`Link::has_finished`] is
    /// kept up to date.
    pub fn long_poll_begins(&self) {
        self.is_long_poll.set(true);
    }

    pub(crate) fn is_long_poll(&self) -> bool {
        self.is_long_poll.get()
    }

    /// Whether the socket has refused bytes that still wait for it.
    pub(crate) fn waits_for_room(&self) -> bool {
        self.blocked.get().is_some()
    }

    /// The handler has its response ready.
    pub fn request_ends(&self) {
        self.is_tail.set(false);
        self.is_long_poll.set(false);
        if self.is_upload.take() {
            rt::set_priority(Priority::Normal);
        }
        self.phase.set(Phase::Idle(self.now()));
    }

    /// The TLS handshake is done: a request may follow.
    pub(crate) fn has_agreed(&self) {
        self.phase.set(Phase::Idle(self.now()));
    }

    /// The connection carries streams of HTTP/2, each with a link of its own. One that stalls ends
    /// before the connection does.
    pub(crate) fn carries_streams(&self) {
        self.write_seconds.set(TAIL_WRITE_SECONDS);
    }

    /// The connection has carried no stream since a time.
    pub(crate) fn is_idle_since(&self, since: Instant) {
        self.phase.set(Phase::Idle(since));
    }

    /// A tail begins: from now on its own task says when it wants to be woken.
    pub(crate) fn tail_begins(&self, write_seconds: u64) {
        self.is_tail.set(true);
        self.phase.set(Phase::Handler(None));
        self.write_seconds.set(write_seconds);
    }

    /// Sets when the handler wants to be woken next.
    pub fn look_at(&self, due: Option<Instant>) {
        self.phase.set(Phase::Handler(due));
    }

    /// Runs a future until a deadline; `None` if it is not done by then. Works only within the
    /// connection's own task, since that is what a poke wakes. The future is borrowed: passed by
    /// value, it would take its memory twice in every future around this one.
    pub async fn until<T>(
        &self,
        deadline: Instant,
        mut future: Pin<&mut impl Future<Output = T>>,
    ) -> Option<T> {
        self.look_at(Some(deadline));
        poll_fn(|cx| self.poll_until(cx, deadline, future.as_mut())).await
    }

    /// One poll of [`Link::until`], after [`Link::look_at`] with the same deadline.
    #[inline(always)]
    pub fn poll_until<T>(
        &self,
        cx: &mut Context<'_>,
        deadline: Instant,
        future: Pin<&mut impl Future<Output = T>>,
    ) -> Poll<Option<T>> {
        let outcome = match future.poll(cx) {
            Poll::Ready(outcome) => Some(outcome),
            Poll::Pending if deadline <= self.now() => None,
            Poll::Pending => return Poll::Pending,
        };
        self.look_at(None);
        Poll::Ready(outcome)
    }
}

/// All connections of one core.
#[derive(Debug)]
pub struct Links {
    clock: Rc<Clock>,
    budget: Rc<Budget>,
    open: RefCell<BTreeMap<u64, Rc<Link>>>,
    next: Cell<u64>,
}

impl Links {
    /// `idle` is the idle timeout of connections.
    pub fn new(now: Instant, idle: Duration) -> Links {
        Links {
            clock: Rc::new(Clock { now: Cell::new(now), backlog_until: Cell::new(None), idle }),
            budget: Rc::default(),
            open: RefCell::default(),
            next: Cell::new(0),
        }
    }

    pub fn count(&self) -> usize {
        self.open.borrow().len()
    }

    /// A connection that is not counted.
    pub(crate) fn loose(&self) -> Rc<Link> {
        Rc::new(Link {
            clock: Rc::clone(&self.clock),
            phase: Cell::new(Phase::Idle(self.clock.now.get())),
            blocked: Cell::new(None),
            standstill: Cell::new(None),
            send_buffer: RefCell::default(),
            budget: Rc::clone(&self.budget),
            held_bytes: Cell::new(0),
            purpose: Cell::new(Purpose::Append),
            write_seconds: Cell::new(WRITE_SECONDS),
            is_used: Cell::new(false),
            is_tail: Cell::new(false),
            is_long_poll: Cell::new(false),
            is_upload: Cell::new(false),
            has_finished: Cell::new(false),
            is_abandoned: Cell::new(false),
            client: Cell::new(None),
            owner: RefCell::default(),
            anonymous_since: Cell::new(None),
            dismissal: Cell::new(None),
            has_worked: Cell::new(false),
            poked: Cell::new(false),
            waker: RefCell::default(),
        })
    }

    /// Adds a connection. [`Links::close`] removes it.
    pub fn open(&self) -> (u64, Rc<Link>) {
        let link = self.loose();
        let number = self.next.get();
        self.next.set(number + 1);
        self.open.borrow_mut().insert(number, Rc::clone(&link));
        (number, link)
    }

    pub fn close(&self, number: u64) {
        let known = self.open.borrow_mut().remove(&number);
        known.expect("a connection closes once").set_owner(None);
    }

    /// Sets the time and wakes the connections whose deadline has passed.
    pub(crate) fn sweep(&self, now: Instant) {
        if self.clock.now.replace(now) + PAUSE < now {
            self.clock.backlog_until.set(Some(now + BACKLOG_TIME));
        }
        for link in self.open.borrow().values().filter(|link| link.overdue().is_some()) {
            link.poke();
        }
    }

    /// Wakes the task of every connection.
    pub(crate) fn poke_all(&self) {
        self.open.borrow().values().for_each(|link| link.poke());
    }
}
