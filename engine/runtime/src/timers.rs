//! The timers of one core: tasks that wait for a time, in its order.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Instant;

/// When a task is to be woken. The number distinguishes tasks with the same time.
type WakeTime = (Instant, u64);

/// Tasks by the time they wait for.
#[derive(Debug, Default)]
pub(crate) struct Timers {
    waiting: RefCell<BTreeMap<WakeTime, Waker>>,
    numbers: Cell<u64>,
    /// The time up to which timers have fired. A poll compares with it instead of the clock.
    fired: Cell<Option<Instant>>,
}

impl Timers {
    /// The earliest time that a task waits for.
    pub(crate) fn next(&self) -> Option<Instant> {
        self.waiting.borrow().first_key_value().map(|((due, _), _)| *due)
    }

    /// Wakes the tasks whose time has come.
    pub(crate) fn fire(&self, now: Instant) {
        self.fired.set(Some(now));
        while let Some(waker) = self.take_due(now) {
            waker.wake();
        }
    }

    fn take_due(&self, now: Instant) -> Option<Waker> {
        let mut waiting = self.waiting.borrow_mut();
        let first = waiting.first_entry()?;
        (first.key().0 <= now).then(|| first.remove())
    }

    /// Sleeps until a point in time.
    pub(crate) fn until(self: &Rc<Timers>, due: Instant) -> Sleep {
        let number = self.numbers.get();
        self.numbers.set(number + 1);
        Sleep { timers: Rc::clone(self), place: (due, number), waker: None }
    }
}

/// A future that waits for a point in time. Dropping it cancels the wake-up.
#[derive(Debug)]
pub(crate) struct Sleep {
    timers: Rc<Timers>,
    place: WakeTime,
    /// A copy of the registered waker, which spares later polls the look-up.
    waker: Option<Waker>,
}

impl Future for Sleep {
    type Output = ();

    fn poll(mut self: Pin<&mut Sleep>, cx: &mut Context<'_>) -> Poll<()> {
        if Some(self.place.0) <= self.timers.fired.get() {
            return Poll::Ready(());
        }
        if !self.waker.as_ref().is_some_and(|waker| waker.will_wake(cx.waker())) {
            self.timers.waiting.borrow_mut().insert(self.place, cx.waker().clone());
            self.waker = Some(cx.waker().clone());
        }
        Poll::Pending
    }
}

impl Drop for Sleep {
    fn drop(&mut self) {
        self.timers.waiting.borrow_mut().remove(&self.place);
    }
}
