//! Keeps lists from slowing down writes. While a core has writes in progress, lists run one after
//! the other, with a pause after each; otherwise a list starts at once.

use std::cell::Cell;
use std::future::Future;
use std::time::{Duration, Instant};

use runtime::rt;

/// The pause after a list is this many times as long as the list took.
const PAUSE_FACTOR: u32 = 3;
/// No list counts as longer than this: one that waits for other nodes uses little of this core.
const LIST_MAX: Duration = Duration::from_millis(5);
/// No list waits longer than this for its turn.
const WAIT_MAX: Duration = Duration::from_millis(500);

/// Schedules the lists of a core.
#[derive(Debug)]
pub struct ListTurns {
    writes: Cell<usize>,
    /// When the next list may begin while there are writes.
    next: Cell<Instant>,
    /// How long the last list took.
    took: Cell<Duration>,
}

/// A write in progress; it ends when this is dropped.
#[derive(Debug)]
pub struct Write<'a>(&'a ListTurns);

impl Drop for Write<'_> {
    fn drop(&mut self) {
        self.0.writes.set(self.0.writes.get() - 1);
    }
}

impl ListTurns {
    pub fn new(now: Instant) -> ListTurns {
        let (writes, next, took) = (Cell::new(0), Cell::new(now), Cell::new(Duration::ZERO));
        ListTurns { writes, next, took }
    }

    pub fn write(&self) -> Write<'_> {
        self.writes.set(self.writes.get() + 1);
        Write(self)
    }

    /// Runs a list when its turn comes.
    pub async fn take<T>(&self, list: impl Future<Output = T>) -> T {
        let now = Instant::now();
        let wait = self.wait(now);
        if !wait.is_zero() {
            rt::sleep(wait).await;
        }
        let began = Instant::now();
        let outcome = list.await;
        self.ended(began.elapsed());
        outcome
    }

    /// How long a list that arrives now waits. Reserves the turn: the next list comes after it.
    pub fn wait(&self, now: Instant) -> Duration {
        let is_alone = self.writes.get() == 0;
        let begin = if is_alone { now } else { self.next.get().clamp(now, now + WAIT_MAX) };
        self.next.set(begin + self.took.get() * (1 + PAUSE_FACTOR));
        begin - now
    }

    /// Records how long a list took.
    pub(crate) fn ended(&self, took: Duration) {
        self.took.set(took.min(LIST_MAX));
    }
}
