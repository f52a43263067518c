//! The sessions that a feed must look at. Hints live in the driver's memory. When some are lost or
//! find no room, a comparison of all sessions with their positions finds them again.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use model::limits::FEED_HINT_BYTES_MAX;

use super::Bookmark;
use super::passes::{NextPage, Passes, Place};

/// Bytes of memory for a hint, besides the id.
const HINT_BYTES: usize = 64;
/// The pause before another look at a session that was postponed.
const POSTPONEMENT: Duration = Duration::from_secs(2);
/// A deposed leader may answer a list with old rows until it notices, which takes up to two
/// election timeouts. A second gap is therefore noted well after the watches have opened.
const LISTS_CURRENT_AFTER: Duration = Duration::from_secs(3);

#[derive(Debug, Default)]
pub(super) struct Hints {
    /// The oldest first, each once.
    queue: VecDeque<Rc<str>>,
    /// Each with a time before its oldest change; `u64::MAX` if that is unknown.
    queued: BTreeMap<Rc<str>, u64>,
    /// The times of the hints that were taken last, which may return.
    taken: BTreeMap<Rc<str>, u64>,
    /// The time of the driver's last step, which precedes all later news.
    stepped_at: u64,
    /// See [`Bookmark::complete_at`].
    complete_at: u64,
    /// When the feed was last seen without hints, while it heard of all changes.
    idle_at: Option<u64>,
    postponed: BTreeSet<Rc<str>>,
    postponed_until: Option<Instant>,
    /// Lives that were created and may have no position yet.
    created: Vec<(Box<str>, u64)>,
    bytes: usize,
    passes: Passes,
    restart_at: Option<Instant>,
    /// Whether a hint was dropped, so that another comparison must follow.
    has_dropped: bool,
    /// Hints to take before the comparison continues. News thus wait behind one page at most.
    ahead: usize,
}

impl Hints {
    /// Continues where an earlier driver has stopped.
    pub(super) fn resume(bookmark: Bookmark) -> Hints {
        Hints {
            stepped_at: bookmark.complete_at,
            complete_at: bookmark.complete_at,
            passes: Passes::at(bookmark.cursor),
            ..Hints::default()
        }
    }

    /// Notes that a session may have changed.
    pub(super) fn add(&mut self, session: &str) {
        if !self.queued.contains_key(session) && self.reserve(session) {
            self.push(session.into(), self.stepped_at);
        }
    }

    fn push(&mut self, session: Rc<str>, since: u64) {
        self.queued.insert(Rc::clone(&session), since);
        self.queue.push_back(session);
    }

    /// Adds a hint beyond the bound, for callers that have a bound of their own.
    pub(super) fn insist(&mut self, session: &str) {
        self.insist_since(session, self.taken.get(session).copied().unwrap_or(u64::MAX));
    }

    fn insist_since(&mut self, session: &str, since: u64) {
        if let Some(known) = self.queued.get_mut(session) {
            *known = since.min(*known);
        } else {
            self.bytes += bytes(session);
            self.push(session.into(), since);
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
        self.taken.clear();
        while taken.len() < count
            && taken_bytes < bytes_max
            && let Some(session) = self.queue.pop_front()
        {
            let since = self.queued.remove(&session).expect("each hint has a time");
            self.bytes -= bytes(&session);
            self.ahead = self.ahead.saturating_sub(1);
            taken_bytes += session.len();
            taken.push(Box::from(&*session));
            self.taken.insert(session, since);
        }
        taken
    }

    pub(super) fn take_created(&mut self) -> Vec<(Box<str>, u64)> {
        self.bytes -= self.created.iter().map(|(session, _)| bytes(session)).sum::<usize>();
        std::mem::take(&mut self.created)
    }

    /// Notes that changes up to now may have been missed.
    pub(super) fn compare_all(&mut self, now: Instant) {
        self.note_gap();
        self.restart_at = Some(now + LISTS_CURRENT_AFTER);
    }

    fn note_gap(&mut self) {
        self.passes.note_gap();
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
        if restarts || (self.has_dropped && !self.passes.has_recent_pass()) {
            self.note_gap();
        }
    }

    /// The next page of the comparison, if it is time for that.
    pub(super) fn next_page(&self) -> Option<NextPage> {
        self.passes.next_page().filter(|_| self.ahead == 0 && self.bytes <= FEED_HINT_BYTES_MAX)
    }

    /// Takes the result of a page.
    pub(super) fn compared(&mut self, page: &NextPage, differing: &[Box<str>], reached: Place) {
        // After another gap, only a recent pass that goes back as far would find them soon.
        let since = if matches!(reached, Place::Recent(_)) { self.complete_at } else { u64::MAX };
        for session in differing {
            self.insist_since(session, since);
        }
        if !differing.is_empty() {
            self.ahead = self.queue.len();
        }

        self.passes.advance(page, reached);
    }

    /// Ends a step of the driver. The changes of all taken hints are in a stored batch by now.
    pub(super) fn end_step(&mut self, now_micros: u64) {
        self.stepped_at = now_micros;
        if !self.passes.has_recent_pass() && self.restart_at.is_none() && !self.has_dropped {
            self.complete_at = self.queued.values().copied().fold(now_micros, u64::min);
        }
    }

    /// The age of the oldest change that no batch has yet. Without a watch, any change may wait
    /// unseen. The hints of a quiet feed have old times, so this must be called every second.
    pub(super) fn measure_wait_seconds(&mut self, is_watching: bool, now_micros: u64) -> u64 {
        if is_watching && self.queued.is_empty() {
            self.idle_at = Some(now_micros);
        }
        let idle_at = *self.idle_at.get_or_insert(now_micros);
        let oldest = self.queued.values().copied().fold(now_micros, u64::min);
        let since = if is_watching { oldest.max(idle_at) } else { idle_at };
        now_micros.saturating_sub(since) / 1_000_000
    }

    pub(super) fn bookmark(&self) -> Bookmark {
        Bookmark { complete_at: self.complete_at, cursor: self.passes.cursor().map(Box::from) }
    }

    /// Whether a comparison runs, or is still to come.
    pub(super) fn is_comparing(&self) -> bool {
        self.passes.are_running() || self.restart_at.is_some() || self.has_dropped
    }

    /// How long there is nothing to do; `None` until the next hint.
    pub(super) fn rest(&self, now: Instant) -> Option<Duration> {
        if !self.queue.is_empty() || self.passes.are_running() || self.has_dropped {
            return Some(Duration::ZERO);
        }
        let next = self.postponed_until.into_iter().chain(self.restart_at).min();
        next.map(|at| at.saturating_duration_since(now))
    }
}

fn bytes(session: &str) -> usize {
    session.len() + HINT_BYTES
}
