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
//! - `looks`: timers and sockets are checked after each [`SLICE`], plus one poll of one task. In a
//!   long queue of quick tasks, [`UNTIMED_POLLS`] more may pass.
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
use std::io;
use std::os::fd::OwnedFd;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::{Duration, Instant};

use rustix::event::{EventfdFlags, eventfd};

use crate::reactor::Reactor;
use crate::reactor::socket_ring::SocketRing;
use crate::stalls::{STALL, StallLog, TaskName};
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
/// Polls that follow a reading of the clock without one of their own, if more than [`LONG_QUEUE`]
/// tasks are runnable and the reading before is at most [`QUICK`] ago.
const UNTIMED_POLLS: usize = 3;
const LONG_QUEUE: usize = 8;
const QUICK: Duration = Duration::from_micros(50);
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
    with(|here| here.add(std::any::type_name_of_val(&future), Box::pin(future)));
}

/// Says what the calling task works on from now on.
pub(crate) fn name_work(work: &'static str) {
    with(|here| here.tasks.borrow_mut().slots[here.running.get()].name.work = work);
}

/// Sleeps until a point in time.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn sleep_until(due: Instant) -> Sleep {
    with(|here| here.timers.until(due))
}

/// Number of other tasks that can run now, without those that other threads have just woken.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn runnable() -> usize {
    with(|here| here.tasks.borrow().runnable())
}

/// When the core last read the clock between two polls.
///
/// # Panics
/// Outside of [`run`].
pub(crate) fn poll_began() -> Instant {
    with(|here| here.now.get())
}

/// Lets the present poll begin now.
pub(crate) fn restart_poll_clock() {
    with(|here| here.now.set(Instant::now()));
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
    with(|here| here.priority.set(priority));
}

/// Whether the calling task has set the priority [`Priority::Intake`].
pub(crate) fn is_intake() -> bool {
    HERE.with_borrow(|here| here.as_ref().is_some_and(|it| it.priority.get() == Priority::Intake))
}

/// Whether the calling task has been woken during its present poll. If it has, it is not queued for
/// that wake-up: the caller must poll its futures again.
pub(crate) fn take_own_wake() -> bool {
    HERE.with_borrow(|here| here.as_ref().is_some_and(|here| here.has_own_wake.take()))
}

#[inline]
fn with<T>(call: impl FnOnce(&RunQueue) -> T) -> T {
    HERE.with_borrow(|here| call(here.as_ref().expect("it is called by a task of a core")))
}

/// Runs the future that `main` returns, and the tasks that it spawns. When the future is done, the
/// other tasks are dropped.
///
/// # Errors
/// If the kernel refuses an epoll instance or an eventfd.
pub(crate) fn run<G, F, T>(ring: Option<SocketRing>, main: G) -> io::Result<T>
where
    G: FnOnce() -> F,
    F: Future<Output = T> + 'static,
    T: 'static,
{
    let bell = eventfd(0, EventfdFlags::NONBLOCK | EventfdFlags::CLOEXEC)?;
    let reactor = Rc::new(Reactor::new(&bell, ring)?);
    Reactor::set_here(Some(Rc::clone(&reactor)));
    let (woken, has_woken, is_asleep) = Default::default();
    let queue = Rc::new(RunQueue {
        home: Arc::new(Home { woken, has_woken, is_asleep, bell }),
        tasks: RefCell::default(),
        priority: Cell::default(),
        has_own_wake: Cell::new(false),
        now: Cell::new(Instant::now()),
        running: Cell::new(0),
        stalls: StallLog::default(),
        timers: Rc::default(),
        reactor,
    });
    HERE.set(Some(Rc::clone(&queue)));
    let outcome = Rc::new(RefCell::new(None));
    let (main, finished) = (main(), Rc::clone(&outcome));
    let task = async move {
        let done = main.await;
        finished.replace(Some(done));
    };
    queue.add(std::any::type_name::<F>(), Box::pin(task));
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
    Ok(outcome)
}

const UNPOISONED: &str = "a panic would have ended the process";

struct RunQueue {
    home: Arc<Home>,
    tasks: RefCell<Tasks>,
    /// The priority that the running task has set.
    priority: Cell<Priority>,
    /// Whether the running task has been woken. It is queued after its poll.
    has_own_wake: Cell<bool>,
    /// The last reading of the clock.
    now: Cell<Instant>,
    /// The place of the task that is polled, or was polled last.
    running: Cell<usize>,
    stalls: StallLog,
    timers: Rc<Timers>,
    reactor: Rc<Reactor>,
}

#[derive(Default)]
struct Tasks {
    slots: Vec<Slot>,
    free: Vec<usize>,
    /// The places of the woken tasks of each priority.
    queues: [VecDeque<usize>; 3],
    /// When the waiting intake tasks are admitted at the latest.
    admit_by: Option<Instant>,
    polls: u32,
}

#[derive(Default)]
struct Slot {
    /// `None` while the task is polled, and in a free slot.
    task: Option<Task>,
    /// The address of the task's ticket. It tells the task from earlier ones in this place.
    ticket: usize,
    /// The priority that the task set when it was last polled.
    priority: Priority,
    is_queued: bool,
    name: TaskName,
}

struct Task {
    future: Pin<Box<dyn Future<Output = ()>>>,
    waker: Waker,
}

impl Tasks {
    fn runnable(&self) -> usize {
        self.queues.iter().map(VecDeque::len).sum()
    }

    #[inline]
    fn push(&mut self, place: usize) {
        let slot = &mut self.slots[place];
        if !std::mem::replace(&mut slot.is_queued, true) {
            self.queues[slot.priority as usize].push_back(place);
        }
    }

    /// Takes the next task out of its place.
    fn pop(&mut self, now: Instant) -> Option<(usize, Task)> {
        let [ready, low, intake] = &mut self.queues;
        if !intake.is_empty()
            && (ready.len() + low.len() <= LONG_TASKS
                || *self.admit_by.get_or_insert_with(|| now + INTAKE_WITHIN) <= now)
        {
            self.admit_by = None;
            let count = intake.len().min(INTAKE_TASKS);
            ready.extend(intake.drain(..count));
        }
        self.polls = self.polls.wrapping_add(1);
        let place = if self.polls.is_multiple_of(LOW_PRIORITY_SHARE) {
            low.pop_front().or_else(|| ready.pop_front())
        } else {
            ready.pop_front().or_else(|| low.pop_front())
        }?;
        let slot = &mut self.slots[place];
        slot.is_queued = false;
        Some((place, slot.task.take().expect("a queued task is in its place")))
    }
}

impl RunQueue {
    fn add(&self, name: &'static str, future: Pin<Box<dyn Future<Output = ()>>>) {
        let mut tasks = self.tasks.borrow_mut();
        let place = tasks.free.pop().unwrap_or_else(|| {
            tasks.slots.push(Slot::default());
            tasks.slots.len() - 1
        });
        let home = Arc::clone(&self.home);
        let ticket = Arc::new(Ticket { place, is_sent: AtomicBool::new(false), home });
        tasks.slots[place] = Slot {
            ticket: Arc::as_ptr(&ticket).addr(),
            task: Some(Task { future, waker: ticket.into() }),
            name: TaskName { future: name, work: "" },
            ..Slot::default()
        };
        tasks.push(place);
    }

    /// Queues a task of this core, unless it has finished.
    #[inline]
    fn wake(&self, ticket: &Arc<Ticket>) {
        let mut tasks = self.tasks.borrow_mut();
        match tasks.slots.get(ticket.place).filter(|it| it.ticket == Arc::as_ptr(ticket).addr()) {
            Some(Slot { task: Some(_), .. }) => tasks.push(ticket.place),
            Some(Slot { task: None, .. }) => self.has_own_wake.set(true),
            None => {}
        }
    }

    /// Runs tasks until none is left or the slice is over. The clock is read after the last one.
    fn turn(&self) {
        let (end, low_priority_end) = (self.now.get() + SLICE, self.now.get() + LOW_PRIORITY_SLICE);
        let (mut polled, mut count, mut untimed) = ([0; UNTIMED_POLLS + 1], 0, 0);
        while self.poll_next() {
            polled[count] = self.running.get();
            count += 1;
            if count <= untimed {
                continue;
            }
            let (now, tasks) = (Instant::now(), self.tasks.borrow());
            let (before, runnable) = (self.now.replace(now), tasks.runnable());
            let is_busy = tasks.queues[Priority::Low as usize].len() < runnable;
            if (if is_busy { end } else { low_priority_end }) <= now {
                if before + STALL < now {
                    let names = polled.map(|place| tasks.slots[place].name);
                    drop(tasks);
                    self.stalls.note(&names[..count], now - before, now);
                }
                return;
            }
            let is_quick = LONG_QUEUE < runnable && now <= before + QUICK;
            (count, untimed) = (0, if is_quick { UNTIMED_POLLS } else { 0 });
        }
    }

    /// Polls the next task. Returns whether there was one.
    fn poll_next(&self) -> bool {
        let next = self.tasks.borrow_mut().pop(self.now.get());
        let Some((place, mut task)) = next else { return false };
        self.running.set(place);
        let outcome = task.future.as_mut().poll(&mut Context::from_waker(&task.waker));
        let (priority, is_woken) = (self.priority.take(), self.has_own_wake.take());
        let mut tasks = self.tasks.borrow_mut();
        let slot = &mut tasks.slots[place];
        if outcome.is_pending() {
            (slot.task, slot.priority) = (Some(task), priority);
            if is_woken {
                tasks.push(place);
            }
        } else {
            slot.ticket = NOWHERE;
            tasks.free.push(place);
            // A task may wake or spawn others while it is dropped.
            drop(tasks);
            drop(task);
        }
        true
    }

    /// Checks timers, sockets and other threads. If no task can run, sleeps until one of them wakes
    /// the core.
    fn rest(&self) {
        let now = self.now.get();
        let is_idle = || self.tasks.borrow().runnable() == 0;
        self.timers.fire(now);
        if is_idle() {
            self.home.is_asleep.store(true, Ordering::SeqCst);
        }
        self.take_woken();
        let until = if is_idle() { self.timers.next() } else { Some(now) };
        self.reactor.wait(until.map(|until| until.saturating_duration_since(now)));
        self.home.is_asleep.store(false, Ordering::Release);
        self.now.set(Instant::now());
        self.timers.fire(self.now.get());
        self.take_woken();
    }

    /// Queues the tasks that other threads have woken.
    fn take_woken(&self) {
        if !self.home.has_woken.load(Ordering::SeqCst) {
            return;
        }
        self.home.has_woken.store(false, Ordering::SeqCst);
        for ticket in self.home.woken.lock().expect(UNPOISONED).drain(..) {
            // A swap, so that the task sees the writes of threads that found the ticket sent.
            ticket.is_sent.swap(false, Ordering::AcqRel);
            self.wake(&ticket);
        }
    }

    /// Drops all tasks, and those that they spawn while they are dropped.
    fn clear(&self) {
        while !self.tasks.take().slots.is_empty() {}
    }
}

/// The part of a core that other threads use to wake its tasks.
#[derive(Debug)]
struct Home {
    woken: Mutex<Vec<Arc<Ticket>>>,
    /// Set after each addition to `woken`. It spares the core the lock.
    has_woken: AtomicBool,
    /// Whether the core sleeps, or may be about to.
    is_asleep: AtomicBool,
    bell: OwnedFd,
}

/// The waker of a task.
#[derive(Debug)]
struct Ticket {
    place: usize,
    /// Whether it is on its way from another thread.
    is_sent: AtomicBool,
    home: Arc<Home>,
}

impl Wake for Ticket {
    fn wake(self: Arc<Ticket>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Ticket>) {
        // A thread that is about to end has no queue any more.
        let is_woken = HERE.try_with(|here| {
            let here = here.borrow();
            let home = here.as_ref().filter(|here| Arc::ptr_eq(&here.home, &self.home));
            home.inspect(|home| home.wake(self)).is_some()
        });
        if is_woken != Ok(true) {
            self.wake_from_afar();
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
    #[inline(never)]
    fn wake_from_afar(self: &Arc<Ticket>) {
        if self.is_sent.swap(true, Ordering::AcqRel) {
            return;
        }
        self.home.woken.lock().expect(UNPOISONED).push(Arc::clone(self));
        self.home.has_woken.store(true, Ordering::SeqCst);
        if self.home.is_asleep.swap(false, Ordering::SeqCst) {
            self.home.strike();
        }
    }
}
