//! Times of elections, heartbeats, pulses and quiet groups.
//!
//! Replacing a dead leader takes three round trips. If they exceed the election timeout, elections
//! fail until the backoff covers them. If one round trip takes several timeouts, a group may never
//! elect a leader.

use model::ids::Duration;

/// All nodes of a cluster should have the same times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Timing {
    /// One tick of a group's Raft node.
    pub tick: Duration,
    /// Ticks without a leader's message after which a follower stands for election. The actual
    /// timeout is random, up to twice as long.
    pub election_ticks: u32,
    /// Ticks between a leader's heartbeats.
    pub heartbeat_ticks: u32,
    /// Ticks without work after which a group goes quiet; 0 for never.
    pub quiet_ticks: u32,
    /// The time between a shard's pulses.
    pub pulse_interval: Duration,
    /// How many of the nodes that share no group with a shard get its pulse in one such round, on
    /// average. At least 1.
    pub spare_pulses: usize,
}

impl Default for Timing {
    fn default() -> Timing {
        Timing::DEFAULT
    }
}

impl Timing {
    /// An election timeout of 300 to 600 ms.
    pub const DEFAULT: Timing = Timing {
        tick: Duration::from_millis(25),
        election_ticks: 12,
        heartbeat_ticks: 2,
        quiet_ticks: 20,
        pulse_interval: Duration::from_millis(100),
        spare_pulses: 8,
    };

    /// The shortest election timeout.
    pub const fn election_timeout(&self) -> Duration {
        self.tick.saturating_mul(self.election_ticks as u64)
    }
}
