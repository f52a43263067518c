//! What a node's own crashes mean. Each new leader restarts the timers of its runs, so a node that
//! regains its groups after every start keeps dead runs active.

use model::ids::Duration;
use model::limits::{SLOW_PAUSE_MAX, SLOW_PAUSE_MIN};

/// Crashes in a row after which a node must prove itself.
const LOOP_MIN: u32 = 3;
/// A node may crash only once it leads, so it must run this long after its probation.
const PROOF_TIME: Duration = Duration::from_secs(120);

/// How many processes of a node have ended in a row without a stop.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Crashes(pub u32);

impl Crashes {
    /// How long the process that follows them leaves leading to other nodes.
    pub fn probation(self) -> Duration {
        if self.0 < LOOP_MIN {
            return Duration::ZERO;
        }
        SLOW_PAUSE_MIN.saturating_mul(2u64.saturating_pow(self.0 - 1)).min(SLOW_PAUSE_MAX)
    }

    /// How long that process must serve before its own crash counts as a first one.
    pub fn forgotten_after(self) -> Duration {
        self.probation() + PROOF_TIME
    }

    /// The count if that process crashes after it has served for this long.
    #[must_use]
    pub fn after_crash(self, uptime: Duration) -> Crashes {
        let earlier = if uptime < self.forgotten_after() { self.0 } else { 0 };
        Crashes(earlier.saturating_add(1))
    }
}
