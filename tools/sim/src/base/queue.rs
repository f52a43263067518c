//! The planned events, in order of time. Events at the same time happen in the order in which they
//! were planned, so that the order of a run is deterministic.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

pub(crate) use histories::time::{MILLI, SECOND, Time};

/// Planned events, earliest first.
#[derive(Debug)]
pub(crate) struct Queue<E> {
    heap: BinaryHeap<Reverse<Planned>>,
    /// Events are large, so they stay here while the heap sorts their places.
    events: Vec<Option<E>>,
    free: Vec<usize>,
    planned: u64,
    now: Time,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Planned {
    at: Time,
    number: u64,
    place: usize,
}

impl<E> Queue<E> {
    pub(crate) fn new() -> Queue<E> {
        let (events, free) = (Vec::new(), Vec::new());
        Queue { heap: BinaryHeap::new(), events, free, planned: 0, now: Time(0) }
    }

    /// The time of the last event.
    pub(crate) fn now(&self) -> Time {
        self.now
    }

    /// Plans an event, now or later.
    pub(crate) fn plan(&mut self, at: Time, event: E) {
        assert!(self.now <= at, "nothing is planned for the past");
        self.planned += 1;
        let place = self.free.pop().unwrap_or_else(|| {
            self.events.push(None);
            self.events.len() - 1
        });
        self.events[place] = Some(event);
        self.heap.push(Reverse(Planned { at, number: self.planned, place }));
    }

    /// Removes the next event if it is due by `until`. Otherwise the time advances to `until`.
    pub(crate) fn next(&mut self, until: Time) -> Option<E> {
        let due = self.heap.peek().is_some_and(|Reverse(planned)| planned.at <= until);
        if !due {
            self.now = self.now.max(until);
            return None;
        }
        let Reverse(planned) = self.heap.pop()?;
        assert!(self.now <= planned.at, "time runs forward");
        self.now = planned.at;
        self.free.push(planned.place);
        self.events[planned.place].take()
    }

    /// Number of planned events.
    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.heap.len()
    }
}
