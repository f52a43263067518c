//! A node's clocks. The monotonic one runs a little fast or slow. The wall clock may also jump or
//! stop.

use model::ids::{Instant, Micros, Now};

use crate::base::queue::Time;

/// 2026-01-01T00:00:00Z.
const WALL_START: u64 = 1_767_225_600_000_000;
const MONOTONIC_START: u64 = 1_000_000;
const MILLION: i64 = 1_000_000;

#[derive(Debug, Clone)]
pub(crate) struct Clock {
    /// Microseconds gained per second.
    drift: i64,
    /// The monotonic time when the drift last changed, and the true time of that change.
    shown: u64,
    since: Time,
    /// Difference between the wall clock and the clock that it follows.
    wall: u64,
    /// The time that a stopped wall clock shows.
    frozen: Option<u64>,
    /// Whether the wall clock follows the true time instead of the monotonic clock.
    is_synchronized: bool,
}

/// What a correct wall clock shows.
pub(crate) fn true_wall(time: Time) -> Micros {
    Micros(WALL_START + MONOTONIC_START + time.0)
}

impl Clock {
    /// A clock that gains `drift` microseconds per second.
    ///
    /// # Panics
    /// If the clock would run backward or more than twice as fast.
    pub(crate) fn new(drift: i64) -> Clock {
        assert!(drift.abs() <= MILLION / 2, "a clock runs forward");
        let (shown, since) = (MONOTONIC_START, Time(0));
        Clock { drift, shown, since, wall: WALL_START, frozen: None, is_synchronized: false }
    }

    pub(crate) fn now(&self, time: Time) -> Now {
        let monotonic = self.shown + scale(time - self.since, MILLION + self.drift, MILLION);
        let followed = if self.is_synchronized { MONOTONIC_START + time.0 } else { monotonic };
        let wall = self.frozen.unwrap_or(self.wall + followed);
        Now { monotonic: Instant::from_micros(monotonic), wall: Micros(wall) }
    }

    /// The true time in which the node's clock advances by `micros`, rounded up.
    pub(crate) fn lasts(&self, micros: u64) -> u64 {
        scale(micros, MILLION, MILLION + self.drift) + 1
    }

    /// Moves the wall clock forward, or back if `micros` is negative.
    pub(crate) fn jump(&mut self, micros: i64) {
        self.frozen = None;
        self.wall = self.wall.saturating_add_signed(micros);
    }

    /// Sets the wall clock to the true time, and ends its drift.
    pub(crate) fn synchronize(&mut self) {
        (self.wall, self.frozen, self.is_synchronized) = (WALL_START, None, true);
    }

    /// Stops the wall clock until its next jump.
    pub(crate) fn freeze(&mut self, time: Time) {
        self.frozen = Some(self.now(time).wall.0);
    }

    /// Changes the drift to `drift` microseconds per second.
    pub(crate) fn set_drift(&mut self, time: Time, drift: i64) {
        assert!(drift.abs() <= MILLION / 2, "a clock runs forward");
        self.shown = self.now(time).monotonic.as_micros();
        self.since = time;
        self.drift = drift;
    }
}

fn scale(micros: u64, times: i64, over: i64) -> u64 {
    let scaled = i128::from(micros) * i128::from(times) / i128::from(over);
    u64::try_from(scaled).expect("clocks run forward, and not for ever")
}
