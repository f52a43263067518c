//! Runs the tasks of one core: the run queue, the timers and the core's sleep. glommio sees all of
//! them as one task that never ends.
//!
//! glommio's own queue sleeps in three io_urings, which takes a dozen system calls for each
//! wake-up. It can also sleep beside runnable tasks: if its timer fires before the first of them
//! runs, it takes "interrupted" for "nothing to do". So a core sleeps here instead, in one call,
//! and only if no task can run:
//!
//! ```text
//!   turn: run tasks, for a SLICE at most --> rest: fire timers
//!     ^                                        |-- tasks are left --> look at sockets
//!     |                                        `-- none is left ----> sleep until a socket, the log, another
//!     `----------------------------------------------------------------- thread or a timer wakes the core
//! ```
//!
//! # Invariants
//! - `looks`: timers and sockets are checked after each [`SLICE`], plus at most one poll of one
//!   task.
//! - `no-sleep-beside-work`: a core sleeps only with an empty queue, and not past its next timer.
//! - `heard`: a wake-up from another thread is never lost. Either the core is awake and takes the
//!   woken task before it sleeps, or the wake-up ends its sleep.
//! - `once`: a task is in the queue at most once, however often it is woken.
//! - `low-priority`: a task of low priority runs when no other can. In addition, one of
//!   [`LOW_PRIORITY_SHARE`] polls goes to such tasks in any case. So thousands of tails of one
//!   session do not delay appends to other sessions.
//! - `intake`: tasks that only bring new work wait until the core has finished the work that it has
//!   begun, and are then admitted in their order, [`INTAKE_TASKS`] at a time. That happens at least
//!   every [`INTAKE_WITHIN`]. On a full core their input piles up in the kernel meanwhile, so each
//!   brings more at once, and then passes the later stages without another long wait.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, AtomicU8, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};
use std::{fmt, io};

use rustix::event::{EventfdFlags, eventfd};

use crate::reactor::{self, Reactor};
use crate::timers::{Sleep, Timers};

/// How long tasks run before timers and sockets are checked.
const SLICE: Duration = Duration::from_micros(500);
/// The same while only low-priority tasks run, since others may have become runnable.
const LOW_PRIORITY_SLICE: Duration = Duration::from_micros(100);
/// One of this many polls goes to such tasks.
const LOW_PRIORITY_SHARE: u32 = 3;
/// Intake tasks that are admitted together. They share a turn of the shard and a write of the log.
const INTAKE_TASKS: usize = 64;
/// The longest time between two admissions, while other tasks keep the core busy. It must be well
/// above the time that the admitted tasks cause, about 2 ms, or the queues grow.
const INTAKE_WITHIN: Duration = Duration::from_millis(8);
/// Runnable tasks that do not hold intake back. A flush or a replay stays runnable for seconds.
const LONG_TASKS: usize = 3;
/// The address of no ticket.
const NOWHERE: usize = 0;

thread_local! {
    static HERE: RefCell<Option<Rc<RunQueue>>> = const { RefCell::new(None) };
}

/// Spawns a task on this core, which runs to its end.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn spawn(future: impl Future<Output = ()> + 'static) {
    here().add(Box::pin(future));
}

/// Sleeps until a point in time.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn sleep_until(due: Instant) -> Sleep {
    here().timers.until(due)
}

/// Number of other tasks that can run now, without those that other threads have just woken.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn runnable() -> usize {
    let here = here();
    here.queues.iter().map(|queue| queue.borrow().len()).sum()
}

/// When the present poll of the calling task began.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn poll_began() -> Instant {
    here().poll_began.get()
}

/// When a task runs, in relation to others.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Priority {
    #[default]
    Normal,
    /// It runs when no other task can, and in a share of the polls.
    Low,
    /// It brings new work, and runs when the core has finished its present work.
    Intake,
}

/// Sets the caller's priority for its next poll only.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn set_priority(priority: Priority) {
    here().priority.set(priority);
}

/// Whether the calling task has set the priority [`Priority::Intake`].
pub(crate) fn is_intake() -> bool {
    HERE.with_borrow(|here| here.as_ref().is_some_and(|it| it.priority.get() == Priority::Intake))
}

/// Whether the calling task has been woken during its present poll. If it has, it is not queued for
/// that wake-up: the caller must poll its futures again.
pub(crate) fn take_own_wake() -> bool {
    let woken = HERE.with_borrow(|here| here.as_ref().and_then(|here| here.own_wake.take()));
    woken.is_some_and(|ticket| ticket.queued.swap(false, Ordering::AcqRel))
}

fn here() -> Rc<RunQueue> {
    HERE.with_borrow(Option::clone).expect("it is called by a task of a core")
}

/// The resources of a core that the system may refuse.
#[derive(Debug)]
pub(crate) struct Parts {
    home: Arc<Home>,
    epoll: OwnedFd,
}

impl Parts {
    /// # Errors
    /// If the kernel refuses an epoll instance or an event counter.
    pub(crate) fn new() -> io::Result<Parts> {
        let bell = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
        let epoll = reactor::open(&bell)?;
        let home = Home { woken: Mutex::default(), is_asleep: AtomicBool::new(false), bell };
        Ok(Parts { home: Arc::new(home), epoll })
    }
}

/// Runs the future that `main` returns, and the tasks that it spawns. When the future is done, the
/// other tasks are dropped.
pub(crate) fn run<G, F, T>(parts: Parts, main: G) -> T
where
    G: FnOnce() -> F,
    F: Future<Output = T> + 'static,
    T: 'static,
{
    let reactor = Rc::new(Reactor::new(parts.epoll));
    Reactor::set_here(Some(Rc::clone(&reactor)));
    let queue = Rc::new(RunQueue {
        home: parts.home,
        queues: Default::default(),
        admitted_at: Cell::new(Instant::now()),
        polls: Cell::new(0),
        running: Cell::new(NOWHERE),
        priority: Cell::default(),
        own_wake: Cell::new(None),
        poll_began: Cell::new(Instant::now()),
        tasks: RefCell::default(),
        free: RefCell::default(),
        timers: Rc::default(),
        reactor,
    });
    HERE.set(Some(Rc::clone(&queue)));
    let outcome = Rc::new(RefCell::new(None));
    let (main, finished) = (main(), Rc::clone(&outcome));
    spawn(async move {
        let done = main.await;
        finished.replace(Some(done));
    });
    let outcome = loop {
        queue.turn();
        if let Some(outcome) = outcome.take() {
            break outcome;
        }
        queue.rest();
    };
    queue.clear();
    HERE.set(None);
    Reactor::set_here(None);
    outcome
}

const UNPOISONED: &str = "a panic would have ended the process";

struct Task {
    future: Pin<Box<dyn Future<Output = ()>>>,
    ticket: Arc<Ticket>,
    waker: Waker,
}

struct RunQueue {
    home: Arc<Home>,
    /// The woken tasks of each priority.
    queues: [RefCell<VecDeque<Arc<Ticket>>>; 3],
    admitted_at: Cell<Instant>,
    polls: Cell<u32>,
    /// The address of the ticket of the task that is polled.
    running: Cell<usize>,
    /// The priority that this task has set.
    priority: Cell<Priority>,
    /// That task, if it has woken itself. It is queued after its poll.
    own_wake: Cell<Option<Arc<Ticket>>>,
    poll_began: Cell<Instant>,
    /// By place; `None` while a task is polled, and for free places.
    tasks: RefCell<Vec<Option<Task>>>,
    /// Free places.
    free: RefCell<Vec<usize>>,
    timers: Rc<Timers>,
    reactor: Rc<Reactor>,
}

impl fmt::Debug for RunQueue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("RunQueue")
            .field("woken", &self.queues.each_ref().map(|queue| queue.borrow().len()))
            .finish_non_exhaustive()
    }
}

impl RunQueue {
    fn add(&self, future: Pin<Box<dyn Future<Output = ()>>>) {
        let mut tasks = self.tasks.borrow_mut();
        let place = self.free.borrow_mut().pop().unwrap_or_else(|| {
            tasks.push(None);
            tasks.len() - 1
        });
        let home = Arc::clone(&self.home);
        let ticket = Arc::new(Ticket {
            place,
            queued: AtomicBool::new(true),
            priority: AtomicU8::new(Priority::Normal as u8),
            home,
        });
        let waker = Arc::clone(&ticket).into();
        tasks[place] = Some(Task { future, ticket: Arc::clone(&ticket), waker });
        drop(tasks);
        self.push(ticket);
    }

    fn push(&self, ticket: Arc<Ticket>) {
        if self.running.get() == Arc::as_ptr(&ticket).addr() {
            return self.own_wake.set(Some(ticket));
        }
        let priority = usize::from(ticket.priority.load(Ordering::Relaxed));
        self.queues[priority].borrow_mut().push_back(ticket);
    }

    /// Takes the next task.
    fn pop(&self) -> Option<Arc<Ticket>> {
        let [mut ready, mut low, mut intake] = self.queues.each_ref().map(RefCell::borrow_mut);
        let now = self.poll_began.get();
        if intake.is_empty() {
            self.admitted_at.set(now);
        } else if ready.len() + low.len() <= LONG_TASKS
            || self.admitted_at.get() + INTAKE_WITHIN <= now
        {
            self.admitted_at.set(now);
            let count = intake.len().min(INTAKE_TASKS);
            ready.extend(intake.drain(..count));
        }
        let polls = self.polls.get().wrapping_add(1);
        self.polls.set(polls);
        if polls.is_multiple_of(LOW_PRIORITY_SHARE) {
            low.pop_front().or_else(|| ready.pop_front())
        } else {
            ready.pop_front().or_else(|| low.pop_front())
        }
    }

    fn has_woken(&self, priority: Priority) -> bool {
        !self.queues[priority as usize].borrow().is_empty()
    }

    /// Runs tasks until none is left or the slice is over.
    fn turn(&self) {
        let began = Instant::now();
        self.poll_began.set(began);
        while let Some(ticket) = self.pop() {
            self.running.set(Arc::as_ptr(&ticket).addr());
            self.poll(&ticket);
            self.running.set(NOWHERE);
            ticket.priority.store(self.priority.take() as u8, Ordering::Relaxed);
            self.own_wake.take().into_iter().for_each(|ticket| self.push(ticket));
            let is_busy = self.has_woken(Priority::Normal) || self.has_woken(Priority::Intake);
            let slice = if is_busy { SLICE } else { LOW_PRIORITY_SLICE };
            self.poll_began.set(Instant::now());
            if began + slice <= self.poll_began.get() {
                return;
            }
        }
    }

    fn poll(&self, ticket: &Arc<Ticket>) {
        // Cleared before the poll: a wake-up from now on needs another poll.
        ticket.queued.store(false, Ordering::Release);
        // The task may have finished after it was woken, and another one may have its place.
        let woken =
            self.tasks.borrow_mut()[ticket.place].take_if(|task| Arc::ptr_eq(&task.ticket, ticket));
        let Some(mut task) = woken else { return };
        if task.future.as_mut().poll(&mut Context::from_waker(&task.waker)).is_pending() {
            self.tasks.borrow_mut()[ticket.place] = Some(task);
        } else {
            drop(task);
            self.free.borrow_mut().push(ticket.place);
        }
    }

    /// Checks timers, sockets and other threads. If no task can run, sleeps until one of them wakes
    /// the core.
    fn rest(&self) {
        let now = Instant::now();
        self.timers.fire(now);
        self.home.is_asleep.store(true, Ordering::SeqCst);
        self.take_woken();
        let is_empty = self.queues.iter().all(|queue| queue.borrow().is_empty());
        let until = if is_empty { self.timers.next() } else { Some(now) };
        self.reactor.wait(until.map(|until| until.saturating_duration_since(now)));
        self.home.is_asleep.store(false, Ordering::SeqCst);
        if until.is_some_and(|until| now < until) {
            self.timers.fire(Instant::now());
        }
        self.take_woken();
    }

    /// Queues the tasks that other threads have woken.
    fn take_woken(&self) {
        let woken = std::mem::take(&mut *self.home.woken.lock().expect(UNPOISONED));
        woken.into_iter().for_each(|ticket| self.push(ticket));
    }

    /// Drops all tasks, and those that they spawn while they are dropped.
    fn clear(&self) {
        loop {
            self.free.borrow_mut().clear();
            let tasks = std::mem::take(&mut *self.tasks.borrow_mut());
            if tasks.is_empty() {
                return;
            }
        }
    }
}

/// The part of a core that other threads use to wake its tasks.
#[derive(Debug)]
struct Home {
    woken: Mutex<Vec<Arc<Ticket>>>,
    /// Whether the core sleeps, or may be about to.
    is_asleep: AtomicBool,
    bell: OwnedFd,
}

/// The waker of a task.
#[derive(Debug)]
struct Ticket {
    place: usize,
    /// Whether it is in the queue, or on its way there.
    queued: AtomicBool,
    /// The [`Priority`] that it set when it was last polled.
    priority: AtomicU8,
    home: Arc<Home>,
}

impl Wake for Ticket {
    fn wake(self: Arc<Ticket>) {
        if self.queued.swap(true, Ordering::AcqRel) {
            return;
        }
        // A thread that is about to end has no queue any more.
        let here = HERE.try_with(|here| here.borrow().clone()).ok().flatten();
        match here {
            Some(here) if Arc::ptr_eq(&here.home, &self.home) => here.push(self),
            _ => self.wake_from_afar(),
        }
    }

    fn wake_by_ref(self: &Arc<Ticket>) {
        if !self.queued.load(Ordering::Acquire) {
            Arc::clone(self).wake();
        }
    }
}

impl Home {
    /// Ends the core's sleep.
    #[expect(clippy::host_endian_bytes, reason = "the kernel counts in the machine's order")]
    fn strike(&self) {
        // The write fails only if the eventfd was signalled 2^64 times.
        let _ = rustix::io::write(&self.bell, &1_u64.to_ne_bytes());
    }
}

impl Ticket {
    fn wake_from_afar(self: Arc<Ticket>) {
        let home = Arc::clone(&self.home);
        home.woken.lock().expect(UNPOISONED).push(self);
        if home.is_asleep.swap(false, Ordering::SeqCst) {
            home.strike();
        }
    }
}
