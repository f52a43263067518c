//! How often a batch was delivered, and since when its changes wait.

use model::limits::FEED_STUCK_DELIVERIES;
use serde::{Deserialize, Serialize};

/// Earlier deliveries whose workers can still report their progress.
const WAKES_MAX: usize = 16;

/// Feeds of 0.3.0 lack all of this, so no guarantee may depend on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::subscriptions) struct Deliveries {
    pub(in crate::subscriptions) count: u32,
    /// The time of the batch's oldest change, in microseconds since 1970.
    pub(in crate::subscriptions) since: Option<u64>,
    /// `count` when a worker last acknowledged a further change.
    count_at_progress: u32,
    /// Ids instead of generations, which a feed with the same name would use again.
    wakes: Vec<Box<str>>,
}

impl Deliveries {
    pub(in crate::subscriptions) fn add(&mut self, wake: &str) {
        self.count = self.count.saturating_add(1);
        if !self.includes(wake) {
            if self.wakes.len() == WAKES_MAX {
                self.wakes.remove(0);
            }
            self.wakes.push(wake.into());
        }
    }

    pub(in crate::subscriptions) fn includes(&self, wake: &str) -> bool {
        self.wakes.iter().any(|known| **known == *wake)
    }

    pub(super) fn note_progress(&mut self) {
        self.count_at_progress = self.count;
    }

    pub(in crate::subscriptions) fn is_stuck(&self) -> bool {
        FEED_STUCK_DELIVERIES <= self.count.saturating_sub(self.count_at_progress)
    }

    pub(in crate::subscriptions) fn lag_seconds(&self, now: u64) -> u64 {
        self.since.map_or(0, |since| now.saturating_sub(since) / 1_000_000)
    }
}
