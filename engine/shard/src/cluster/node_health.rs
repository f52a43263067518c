//! How another node has coped with the leaderships that it was offered. A group takes no commands
//! during a transfer, so one failure holds back the transfers of all groups to that node. A
//! transfer can fail and still depose the leader, so every voter keeps this record.

use std::collections::BTreeMap;

use model::ids::{Duration, Instant};
use model::limits::{DECLINED_WAIT, PEER_SILENCE_MS};

use crate::base::slot_set::GroupSlot;

/// The wait after a first failure, which each further one doubles.
const WAIT_MIN: Duration = Duration::from_secs(2);
const WAIT_DOUBLINGS_MAX: u32 = 5;
/// The wait of an urgent transfer, for which clients may be waiting.
const URGENT_WAIT: Duration = Duration::from_millis(1_500);
/// A node that falls silent so soon after it took over a group has failed too.
const RELAPSE_WINDOW: Duration = Duration::from_secs(5);
/// How long after the end of the wait a failure counts as the first one again.
const FORGET_AFTER: Duration = Duration::from_secs(15);
/// The same for a connection that times out, which load alone does not cause.
const FORGET_TIMEOUT_AFTER: Duration = Duration::from_secs(120);
/// A connection that closes after this much silence has timed out at one of its ends.
const TIMEOUT_MIN: Duration = Duration::from_millis(PEER_SILENCE_MS / 2);
/// How long a node that has had to give up a group is not taken for merely slow.
const RESIGNATION_TTL: Duration = Duration::from_secs(30);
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

#[derive(Debug, Default)]
pub(crate) struct NodeHealth {
    /// When each undecided transfer began.
    offers: BTreeMap<GroupSlot, Instant>,
    /// Whether the node must take over one group before it gets more.
    is_on_trial: bool,
    /// Whether its last round trip was too slow. The node takes a second longer to say so itself.
    pub(crate) has_slow_link: bool,
    /// Whether its clock may be why it accepts no leaderships. It would then serve no group.
    pub(crate) has_doubtful_clock: bool,
    /// Whether its log writes are much slower than this node's.
    pub(crate) has_slow_disk: bool,
    failures: u32,
    failed_at: Option<Instant>,
    succeeded_at: Option<Instant>,
    /// When it last gave a group to a node that accepts no leaderships. A slow node never does.
    resigned_at: Option<Instant>,
}

impl NodeHealth {
    pub(crate) fn accepts(&self, slot: GroupSlot, motive: Motive, now: Instant) -> bool {
        let wait = match motive {
            Motive::Balance if self.is_on_trial && !self.offers.is_empty() => return false,
            Motive::Balance if self.has_slow_link => return false,
            Motive::Balance => self.wait(),
            Motive::Order => DECLINED_WAIT,
            Motive::Urgent => URGENT_WAIT,
        };
        !self.offers.contains_key(&slot) && !self.has_failed_within(wait, now)
    }

    /// Whether the node has failed recently, and has taken over no group since.
    pub(crate) fn is_failing(&self, now: Instant) -> bool {
        self.is_on_trial && self.has_failed_within(self.wait() + FORGET_AFTER, now)
    }

    pub(crate) fn keeps_failing(&self, now: Instant) -> bool {
        REPORTED_FAILURES_MIN <= self.failures && self.is_failing(now)
    }

    /// Whether this node can see why that one would accept no leaderships.
    pub(crate) fn has_symptom(&self) -> bool {
        self.has_slow_link || self.has_slow_disk || self.has_doubtful_clock
    }

    pub(crate) fn has_resigned(&self, now: Instant) -> bool {
        self.resigned_at.is_some_and(|at| now < at + RESIGNATION_TTL)
    }

    pub(crate) fn note_resignation(&mut self, now: Instant) {
        self.resigned_at = Some(now);
    }

    pub(crate) fn offers(&self) -> Vec<(GroupSlot, Instant)> {
        self.offers.iter().map(|(slot, at)| (*slot, *at)).collect()
    }

    pub(crate) fn note_offer(&mut self, slot: GroupSlot, now: Instant) {
        self.offers.insert(slot, now);
    }

    /// Forgets a transfer whose outcome this node will not see.
    pub(crate) fn forget_offer(&mut self, slot: GroupSlot) {
        self.offers.remove(&slot);
    }

    pub(crate) fn note_success(&mut self, slot: GroupSlot, now: Instant) {
        let offered_at = self.offers.remove(&slot);
        self.is_on_trial &= offered_at <= self.failed_at;
        self.succeeded_at = Some(now);
    }

    pub(crate) fn note_failure(&mut self, slot: GroupSlot, at: Instant) {
        self.offers.remove(&slot);
        self.fail(at, FORGET_AFTER);
    }

    /// The node's pulses have stopped, although it is connected.
    pub(crate) fn note_silence(&mut self, now: Instant) {
        if self.succeeded_at.take().is_some_and(|at| now < at + RELAPSE_WINDOW) {
            self.fail(now, FORGET_AFTER);
        }
        self.require_trial();
    }

    /// The node's last connection has closed, `silence` after its last pulse. A process that ends
    /// sends pulses until then, and an operator who restarts it need not wait for old failures.
    pub(crate) fn note_disconnect(&mut self, was_alive: bool, silence: Duration, now: Instant) {
        self.offers.clear();
        if TIMEOUT_MIN <= silence {
            // The beginning of this silence may have counted already.
            if !self.has_failed_within(silence, now) {
                self.fail(now, FORGET_TIMEOUT_AFTER);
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

    fn fail(&mut self, at: Instant, forget_after: Duration) {
        if !self.has_failed_within(self.wait() + forget_after, at) {
            self.failures = 0;
        }
        // Transfers that fail together count once.
        if !self.has_failed_within(self.wait(), at) {
            self.failures = self.failures.saturating_add(1);
        }
        self.failed_at = self.failed_at.max(Some(at));
        self.require_trial();
    }

    fn has_failed_within(&self, window: Duration, now: Instant) -> bool {
        self.failed_at.is_some_and(|at| now < at + window)
    }

    fn wait(&self) -> Duration {
        WAIT_MIN * (1 << self.failures.saturating_sub(1).min(WAIT_DOUBLINGS_MAX))
    }
}
