//! Decides whether this node's wall clock is wrong. It is if most data nodes agree with each other,
//! and all of those differ from it. So a wrong majority wins, and of two clocks neither is wrong.

use model::ids::{Duration, Instant, Micros, Now};
use model::limits::CLOCK_ERROR_MAX;

/// The time between two messages with a node's clock.
pub(crate) const CLOCK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a sample counts. Several messages may be late or lost.
const SAMPLE_TTL: Duration = Duration::from_secs(12);
/// The time in which a node reads the samples that have waited while its process was paused.
const BACKLOG_TIME: Duration = Duration::from_millis(500);

const ERROR_MAX: i64 = CLOCK_ERROR_MAX.as_micros().cast_signed();

/// The wall clock of another node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClockSample {
    pub(crate) wall: Micros,
    pub(crate) received_at: Instant,
}

impl ClockSample {
    pub(crate) fn time_at(self, now: Instant) -> Micros {
        self.wall.saturating_add(now.since(self.received_at))
    }

    pub(crate) fn is_fresh(self, now: Instant) -> bool {
        now < self.received_at + SAMPLE_TTL
    }

    pub(crate) fn differs_from(self, now: Now) -> bool {
        ERROR_MAX.unsigned_abs() < self.distance(now)
    }

    fn distance(self, now: Now) -> u64 {
        self.offset().abs_diff(offset(now))
    }

    fn offset(self) -> i64 {
        offset(Now { monotonic: self.received_at, wall: self.wall })
    }
}

/// The wall clocks that are not wrong, as offsets from this node's monotonic clock. A step of this
/// node's wall clock leaves the range at once, without a new sample.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockRange {
    lowest: i64,
    highest: i64,
}

impl Default for ClockRange {
    fn default() -> ClockRange {
        ClockRange { lowest: i64::MIN, highest: i64::MAX }
    }
}

impl ClockRange {
    /// `samples` are those of other data nodes. `data_nodes` includes this one if it holds data.
    fn of(samples: impl Iterator<Item = ClockSample>, data_nodes: usize) -> ClockRange {
        let mut offsets: Vec<i64> = samples.map(ClockSample::offset).collect();
        offsets.sort_unstable();
        let mut range = ClockRange::default();
        for majority in offsets.windows(data_nodes / 2 + 1) {
            let (first, last) = (majority[0], majority[majority.len() - 1]);
            if last <= first.saturating_add(ERROR_MAX) {
                range.lowest = range.lowest.max(first.saturating_sub(ERROR_MAX));
                range.highest = range.highest.min(last.saturating_add(ERROR_MAX));
            }
        }
        range
    }

    #[inline]
    pub fn contains(self, now: Now) -> bool {
        (self.lowest..=self.highest).contains(&offset(now))
    }

    /// By how many seconds a clock is ahead of the majority, or behind it if negative.
    pub(crate) fn error_seconds(self, now: Now) -> i64 {
        let error = offset(now).saturating_sub(self.lowest.midpoint(self.highest));
        error / Duration::from_secs(1).as_micros().cast_signed()
    }
}

#[derive(Debug, Default)]
pub(crate) struct ClockCheck {
    pub(crate) range: ClockRange,
    doubted_since: Option<Instant>,
    /// The clock's error in seconds, once samples that followed the doubt have confirmed it. After
    /// a step or a pause of all nodes, the earlier samples accuse each node.
    pub(crate) error_seconds: Option<i64>,
    /// This clock's offset when a majority last agreed with it. It holds until the clock is set.
    confirmed_offset: Option<i64>,
    /// That of the other clock that is furthest ahead.
    latest_offset: Option<i64>,
}

impl ClockCheck {
    /// Whether another clock is far ahead of this one, and either of the two may be right.
    #[inline]
    pub(crate) fn may_be_slow(&self, now: Now) -> bool {
        let is_ahead = |latest: i64| latest > offset(now).saturating_add(ERROR_MAX);
        let is_same = |confirmed: i64| confirmed.abs_diff(offset(now)) <= ERROR_MAX.unsigned_abs();
        self.latest_offset.is_some_and(is_ahead) && !self.confirmed_offset.is_some_and(is_same)
    }

    pub(crate) fn observe(&mut self, samples: &[ClockSample], data_nodes: usize, now: Now) {
        let fresh = || samples.iter().copied().filter(|it| it.is_fresh(now.monotonic));
        self.latest_offset = fresh().map(ClockSample::offset).max();
        if 2 * (1 + fresh().filter(|it| !it.differs_from(now)).count()) > data_nodes {
            self.confirmed_offset = Some(offset(now));
        }

        // Once the clock is wrong, only agreement ends that. The restart of another node must not,
        // and a clock near the limit must not move its groups with each sample.
        let is_close = |it: ClockSample| it.distance(now) <= ERROR_MAX.unsigned_abs() / 2;
        let range = ClockRange::of(fresh(), data_nodes);
        let is_contradicted = fresh().next().is_some() && !fresh().any(is_close);
        if self.error_seconds.is_some() && range.contains(now) && is_contradicted {
            return;
        }

        self.range = range;
        let since = self.doubted_since.unwrap_or(now.monotonic);
        self.doubted_since = (!self.range.contains(now)).then_some(since);

        let later = fresh().filter(|it| since + BACKLOG_TIME <= it.received_at);
        let is_confirmed =
            self.error_seconds.is_some() || !ClockRange::of(later, data_nodes).contains(now);
        let is_wrong = self.doubted_since.is_some() && is_confirmed;
        self.error_seconds = is_wrong.then(|| self.range.error_seconds(now));
    }
}

#[inline]
fn offset(now: Now) -> i64 {
    now.wall.0.wrapping_sub(now.monotonic.as_micros()).cast_signed()
}
