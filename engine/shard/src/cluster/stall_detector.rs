//! Detects a shard that stalls again and again, since its core gets too little CPU. Such a shard
//! answers late for all groups that it leads, yet sends enough heartbeats that no other node takes
//! over.
//!
//! A leader that is only slightly short of CPU keeps its groups. One that is short of CPU transfers
//! them and later regains them, even if the other nodes are almost as loaded.

use model::ids::{Duration, Instant};
use model::limits::{STALL_GAP_MIN, STALL_WINDOW};

use crate::cluster::quarantine::Quarantine;

/// Consecutive windows with stalls before a shard counts as starved. If the load is the same on all
/// nodes, the others stall by then too, and have reported it.
const STARVED_WINDOWS: u32 = 3;

/// Measures the gaps between a shard's ticks.
#[derive(Debug, Default)]
pub(crate) struct StallDetector {
    last: Instant,
    /// When the window began, how long the shard has stalled in it, and how often.
    began: Instant,
    still: Duration,
    times: u32,
    /// Consecutive windows with stalls, up to the last one.
    stumbled: u32,
    /// Whether there were [`STARVED_WINDOWS`] of them since it became slow.
    starved: bool,
    quarantine: Quarantine,
}

impl StallDetector {
    /// Records a tick. Returns whether the shard becomes starved with it.
    pub(crate) fn tick(&mut self, now: Instant) -> bool {
        let gap = now.since(std::mem::replace(&mut self.last, now));
        if STALL_GAP_MIN <= gap {
            self.still = self.still + gap;
            self.times += 1;
        }
        if self.quarantine.end_if_due(now) {
            self.starved = false;
        }
        let lasts = now.since(self.began);
        if lasts < STALL_WINDOW {
            return false;
        }
        // A single stall does not count.
        let stumbles = lasts / 2 <= self.still && 1 < self.times;
        (self.began, self.still, self.times) = (now, Duration::ZERO, 0);
        if !stumbles {
            self.stumbled = 0;
            return false;
        }
        self.stumbled = self.stumbled.saturating_add(1);
        self.quarantine.extend(now);
        let was_starved = self.starved;
        self.starved |= STARVED_WINDOWS <= self.stumbled;
        self.starved && !was_starved
    }

    /// Whether it recently stalled for half of a window.
    pub(crate) fn is_slow(&self) -> bool {
        self.quarantine.is_active()
    }

    /// Whether it has done so in several consecutive windows since it became slow.
    pub(crate) fn is_starved(&self) -> bool {
        self.starved
    }
}
