//! How another node has coped with the leaderships that it was offered. A group takes no commands
//! during a transfer, so one failure holds back the transfers of all groups to that node. A
//! transfer can fail and still depose the leader, so every voter keeps this record.

use std::collections::BTreeMap;

use model::limits::{DECLINED_MS, PEER_SILENCE_MS};

/// The wait after a first failure, which each further one doubles.
const WAIT_MICROS_MIN: u64 = 2_000_000;
const WAIT_DOUBLINGS_MAX: u32 = 5;
/// The wait of an urgent transfer, for which clients may be waiting.
const URGENT_WAIT_MICROS: u64 = 1_500_000;
/// A node that falls silent so soon after it took over a group has failed too.
const RELAPSE_MICROS: u64 = 5_000_000;
/// How long after the end of the wait a failure counts as the first one again.
const FORGET_MICROS: u64 = 15_000_000;
/// The same for a connection that times out, which load alone does not cause.
const FORGET_TIMEOUT_MICROS: u64 = 120_000_000;
/// A connection that closes after this much silence has timed out at one of its ends.
const TIMEOUT_MICROS_MIN: u64 = PEER_SILENCE_MS * 1_000 / 2;
/// How long a node that has had to give up a group is not taken for merely slow.
const RESIGNATION_MICROS: u64 = 30_000_000;
/// Failures in a row that an operator is told of.
const REPORTED_FAILURES_MIN: u32 = 3;

/// Why a leadership is transferred.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Motive {
    Balance,
    /// An operator prefers the node.
    Order,
    /// The leader must give up the group.
    Urgent,
}

/// Times are monotonic microseconds.
#[derive(Debug, Default)]
pub(crate) struct NodeHealth {
    /// When each undecided transfer began, by the slot of its group.
    offers: BTreeMap<usize, u64>,
    /// Whether the node must take over one group before it gets more.
    is_on_trial: bool,
    /// Whether its last round trip was too slow. The node takes a second longer to say so itself.
    pub(crate) has_slow_link: bool,
    failures: u32,
    failed_at: Option<u64>,
    succeeded_at: Option<u64>,
    /// When it last gave a group to a node that accepts no leaderships. A slow node never does.
    resigned_at: Option<u64>,
}

impl NodeHealth {
    pub(crate) fn accepts(&self, slot: usize, motive: Motive, now: u64) -> bool {
        let wait = match motive {
            Motive::Balance if self.is_on_trial && !self.offers.is_empty() => return false,
            Motive::Balance if self.has_slow_link => return false,
            Motive::Balance => self.wait(),
            Motive::Order => DECLINED_MS * 1_000,
            Motive::Urgent => URGENT_WAIT_MICROS,
        };
        !self.offers.contains_key(&slot) && !self.has_failed_within(wait, now)
    }

    /// Whether the node has failed recently, and has taken over no group since.
    pub(crate) fn is_failing(&self, now: u64) -> bool {
        self.is_on_trial && self.has_failed_within(self.wait() + FORGET_MICROS, now)
    }

    pub(crate) fn keeps_failing(&self, now: u64) -> bool {
        REPORTED_FAILURES_MIN <= self.failures && self.is_failing(now)
    }

    pub(crate) fn has_resigned(&self, now: u64) -> bool {
        self.resigned_at.is_some_and(|at| now < at + RESIGNATION_MICROS)
    }

    pub(crate) fn note_resignation(&mut self, now: u64) {
        self.resigned_at = Some(now);
    }

    pub(crate) fn offers(&self) -> Vec<(usize, u64)> {
        self.offers.iter().map(|(slot, at)| (*slot, *at)).collect()
    }

    pub(crate) fn note_offer(&mut self, slot: usize, now: u64) {
        self.offers.insert(slot, now);
    }

    /// Forgets a transfer whose outcome this node will not see.
    pub(crate) fn forget_offer(&mut self, slot: usize) {
        self.offers.remove(&slot);
    }

    pub(crate) fn note_success(&mut self, slot: usize, now: u64) {
        let offered_at = self.offers.remove(&slot);
        self.is_on_trial &= offered_at <= self.failed_at;
        self.succeeded_at = Some(now);
    }

    pub(crate) fn note_failure(&mut self, slot: usize, at: u64) {
        self.offers.remove(&slot);
        self.fail(at, FORGET_MICROS);
    }

    /// The node's pulses have stopped, although it is connected.
    pub(crate) fn note_silence(&mut self, now: u64) {
        if self.succeeded_at.take().is_some_and(|at| now < at + RELAPSE_MICROS) {
            self.fail(now, FORGET_MICROS);
        }
        self.require_trial();
    }

    /// The node's last connection has closed, `silence` after its last pulse. A process that ends
    /// sends pulses until then, and an operator who restarts it need not wait for old failures.
    pub(crate) fn note_disconnect(&mut self, was_alive: bool, silence: u64, now: u64) {
        self.offers.clear();
        if TIMEOUT_MICROS_MIN <= silence {
            // The beginning of this silence may have counted already.
            if !self.has_failed_within(silence, now) {
                self.fail(now, FORGET_TIMEOUT_MICROS);
            }
            self.failed_at = Some(now);
        } else if was_alive {
            *self = NodeHealth::default();
        }
        self.require_trial();
    }

    pub(crate) fn require_trial(&mut self) {
        self.is_on_trial = true;
    }

    fn fail(&mut self, at: u64, forget_micros: u64) {
        if !self.has_failed_within(self.wait() + forget_micros, at) {
            self.failures = 0;
        }
        // Transfers that fail together count once.
        if !self.has_failed_within(self.wait(), at) {
            self.failures = self.failures.saturating_add(1);
        }
        self.failed_at = self.failed_at.max(Some(at));
        self.require_trial();
    }

    fn has_failed_within(&self, micros: u64, now: u64) -> bool {
        self.failed_at.is_some_and(|at| now < at + micros)
    }

    fn wait(&self) -> u64 {
        WAIT_MICROS_MIN << self.failures.saturating_sub(1).min(WAIT_DOUBLINGS_MAX)
    }
}
