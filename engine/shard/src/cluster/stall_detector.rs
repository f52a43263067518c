//! Detects a shard that stalls again and again, since its core gets too little CPU. Such a shard
//! answers late for all groups that it leads, yet sends enough heartbeats that no other node takes
//! over.

use model::limits::{PACE_WINDOW_MS, SLOW_PAUSE_MS_MAX, SLOW_PAUSE_MS_MIN, STILL_MS};

/// Consecutive windows with stalls before a shard counts as starved. If the load is the same on all
/// nodes, the others stall by then too, and have reported it.
const STARVED_WINDOWS: u32 = 3;

/// Measures the gaps between a shard's ticks. Times are monotonic microseconds.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    last: u64,
    /// When the window began, how long the shard has stalled in it, and how often.
    began: u64,
    still: u64,
    times: u32,
    /// Consecutive windows with stalls, up to the last one.
    stumbled: u32,
    /// Whether there were [`STARVED_WINDOWS`] of them since it became slow.
    starved: bool,
    /// When it stops being slow, if it does not stall again.
    until: Option<u64>,
    /// How long it must run without stalls before it stops being slow, and when that last happened.
    rest: u64,
    ended: u64,
}

impl StallDetector {
    /// Records a tick. Returns whether the shard becomes starved with it.
    pub(crate) fn tick(&mut self, now: u64) -> bool {
        let gap = now.saturating_sub(std::mem::replace(&mut self.last, now));
        if STILL_MS * 1_000 <= gap {
            self.still += gap;
            self.times += 1;
        }
        if self.until.is_some_and(|until| until <= now) {
            (self.until, self.ended, self.starved) = (None, now, false);
        }
        let lasts = now.saturating_sub(self.began);
        if lasts < PACE_WINDOW_MS * 1_000 {
            return false;
        }
        // A single stall does not count.
        let stumbles = lasts / 2 <= self.still && 1 < self.times;
        (self.began, self.still, self.times) = (now, 0, 0);
        if !stumbles {
            self.stumbled = 0;
            return false;
        }
        self.stumbled = self.stumbled.saturating_add(1);
        if !self.is_slow() {
            let again = now < self.ended.saturating_add(self.rest);
            let rest = if again { 2 * self.rest } else { SLOW_PAUSE_MS_MIN * 1_000 };
            self.rest = rest.min(SLOW_PAUSE_MS_MAX * 1_000);
        }
        self.until = Some(now + self.rest);
        let was_starved = self.starved;
        self.starved |= STARVED_WINDOWS <= self.stumbled;
        self.starved && !was_starved
    }

    /// Whether it recently stalled for half of a window.
    pub(crate) fn is_slow(&self) -> bool {
        self.until.is_some()
    }

    /// Whether it has done so in several consecutive windows since it became slow.
    pub(crate) fn is_starved(&self) -> bool {
        self.starved
    }
}
