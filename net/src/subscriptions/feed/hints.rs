//! The sessions that a feed must look at. Hints live in the driver's memory. When some are lost or
//! find no room, a comparison of all sessions with their positions finds them again.

use std::collections::{BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use model::limits::FEED_HINT_BYTES_MAX;

/// Bytes of memory for a hint, besides the id.
const HINT_BYTES: usize = 64;
/// The pause before another look at a session that was postponed.
const POSTPONEMENT: Duration = Duration::from_secs(2);
/// A deposed leader may answer a list with old rows until it notices, which takes up to two
/// election timeouts. A comparison therefore restarts once, well after the watches have opened.
const LISTS_CURRENT_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Hints {
    /// The oldest first, each once.
    queue: VecDeque<Rc<str>>,
    queued: BTreeSet<Rc<str>>,
    postponed: BTreeSet<Rc<str>>,
    postponed_until: Option<Instant>,
    /// Lives that were created and may have no position yet.
    created: Vec<(Box<str>, u64)>,
    bytes: usize,
    comparison: Option<Comparison>,
    /// Counts the starts of comparisons, so that a page in flight cannot advance a later one.
    comparisons: u64,
    restart_at: Option<Instant>,
    /// Whether a hint was dropped, so that another comparison must follow.
    has_dropped: bool,
    /// Hints to take before the comparison continues. News thus wait behind one page at most.
    ahead: usize,
}

/// How far a comparison has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Comparison {
    number: u64,
    /// The last id that was compared.
    pub(super) cursor: Option<Box<str>>,
}

impl Hints {
    /// Notes that a session may have changed.
    pub(super) fn add(&mut self, session: &str) {
        if !self.queued.contains(session) && self.reserve(session) {
            self.push(session.into());
        }
    }

    fn push(&mut self, session: Rc<str>) {
        self.queued.insert(Rc::clone(&session));
        self.queue.push_back(session);
    }

    /// Adds a hint beyond the bound, for callers that have a bound of their own.
    pub(super) fn insist(&mut self, session: &str) {
        if !self.queued.contains(session) {
            self.bytes += bytes(session);
            self.push(session.into());
        }
    }

    /// Like `insist`, but ahead of all other hints.
    pub(super) fn put_first(&mut self, session: &str) {
        self.insist(session);
        let place = self.queue.iter().rposition(|queued| **queued == *session);
        let hint = place.and_then(|place| self.queue.remove(place)).expect("it was just added");
        self.queue.push_front(hint);
    }

    pub(super) fn add_created(&mut self, session: &str, created_at: u64) {
        if self.reserve(session) {
            self.created.push((session.into(), created_at));
        }
    }

    pub(super) fn postpone(&mut self, session: &str, now: Instant) {
        if !self.postponed.contains(session) && self.reserve(session) {
            self.postponed.insert(session.into());
            self.postponed_until.get_or_insert(now + POSTPONEMENT);
        }
    }

    fn reserve(&mut self, session: &str) -> bool {
        let has_room = self.bytes + bytes(session) <= FEED_HINT_BYTES_MAX;
        if has_room {
            self.bytes += bytes(session);
        } else {
            self.has_dropped = true;
        }
        has_room
    }

    /// Takes the oldest hints: at most `count`, and no more once their ids have `bytes_max`.
    pub(super) fn take(&mut self, count: usize, bytes_max: usize) -> Vec<Box<str>> {
        let (mut taken, mut taken_bytes) = (Vec::new(), 0);
        while taken.len() < count
            && taken_bytes < bytes_max
            && let Some(session) = self.queue.pop_front()
        {
            self.queued.remove(&session);
            self.bytes -= bytes(&session);
            self.ahead = self.ahead.saturating_sub(1);
            taken_bytes += session.len();
            taken.push(Box::from(&*session));
        }
        taken
    }

    pub(super) fn take_created(&mut self) -> Vec<(Box<str>, u64)> {
        self.bytes -= self.created.iter().map(|(session, _)| bytes(session)).sum::<usize>();
        std::mem::take(&mut self.created)
    }

    /// Notes that changes up to now may have been missed.
    pub(super) fn compare_all(&mut self, now: Instant) {
        self.start_comparison();
        self.restart_at = Some(now + LISTS_CURRENT_AFTER);
    }

    fn start_comparison(&mut self) {
        self.comparisons += 1;
        self.comparison = Some(Comparison { number: self.comparisons, cursor: None });
        self.has_dropped = false;
    }

    /// Starts what has waited for this time.
    pub(super) fn tick(&mut self, now: Instant) {
        if self.postponed_until.take_if(|until| *until <= now).is_some() {
            for session in std::mem::take(&mut self.postponed) {
                self.bytes -= bytes(&session);
                self.insist(&session);
            }
        }
        let restarts = self.restart_at.take_if(|at| *at <= now).is_some();
        if restarts || (self.has_dropped && self.comparison.is_none()) {
            self.start_comparison();
        }
    }

    /// The comparison, if it is time for its next page.
    pub(super) fn comparison(&self) -> Option<Comparison> {
        self.comparison.clone().filter(|_| self.ahead == 0 && self.bytes <= FEED_HINT_BYTES_MAX)
    }

    /// Takes the result of a page. `reached` is `None` after the last page.
    pub(super) fn compared(
        &mut self,
        page: &Comparison,
        differing: &[Box<str>],
        reached: Option<Box<str>>,
    ) {
        differing.iter().for_each(|session| self.insist(session));
        if !differing.is_empty() {
            self.ahead = self.queue.len();
        }
        if page.number == self.comparisons {
            self.comparison =
                reached.map(|id| Comparison { number: page.number, cursor: Some(id) });
        }
    }

    /// Whether a comparison runs, or is still to come.
    pub(super) fn is_comparing(&self) -> bool {
        self.comparison.is_some() || self.restart_at.is_some() || self.has_dropped
    }

    /// How long there is nothing to do; `None` until the next hint.
    pub(super) fn rest(&self, now: Instant) -> Option<Duration> {
        if !self.queue.is_empty() || self.comparison.is_some() || self.has_dropped {
            return Some(Duration::ZERO);
        }
        let next = self.postponed_until.into_iter().chain(self.restart_at).min();
        next.map(|at| at.saturating_duration_since(now))
    }
}

fn bytes(session: &str) -> usize {
    session.len() + HINT_BYTES
}
