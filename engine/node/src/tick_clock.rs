//! Decides when a shard ticks, and how long its core's heartbeat sleeps.
//!
//! A lightly loaded core wakes only for ticks that are due. Otherwise a request would cost more on
//! a node with more cores, since fewer requests would share each wake-up.

use std::cell::Cell;
use std::time::{Duration, Instant};

/// Tick interval of a shard that has timers running.
pub(crate) const TICK_BUSY: Duration = Duration::from_millis(10);
/// Tick interval of a shard without running timers, on a single node.
pub(crate) const TICK_IDLE: Duration = Duration::from_millis(100);
/// Tick interval of a shard without running timers, in a cluster, where other nodes wait for
/// pulses. It is one tick of a group's Raft node.
pub(crate) const TICK_CLUSTER: Duration = Duration::from_millis(25);
/// Heartbeat interval of a core with timers running or many turns.
pub(crate) const BEAT_ACTIVE: Duration = Duration::from_millis(5);
/// The longest heartbeat interval. A shard that starts a timer waits this long for a tick at most.
pub(crate) const BEAT_IDLE: Duration = Duration::from_millis(50);
/// Turns between two heartbeats that make a core active.
pub(crate) const ACTIVE_TURNS: u32 = 8;

/// State that the heartbeat and a driver share.
#[derive(Debug)]
pub(crate) struct TickClock {
    due: Cell<bool>,
    last: Cell<Instant>,
    /// Whether the shard has timers running.
    busy: Cell<bool>,
    /// When the log needs a tick for its mark, in microseconds after `start`.
    mark_due_at: Cell<Option<u64>>,
    start: Instant,
    /// Turns since the last heartbeat.
    turns: Cell<u32>,
    /// Whether the driver has returned.
    ended: Cell<bool>,
    /// Tick interval while the shard has no timers running.
    idle: Duration,
}

impl TickClock {
    /// The shard's monotonic clock shows zero at `start`. The first tick is due at once.
    pub(crate) fn new(idle: Duration, start: Instant) -> TickClock {
        TickClock {
            due: Cell::new(true),
            last: Cell::new(start),
            busy: Cell::new(true),
            mark_due_at: Cell::new(None),
            start,
            turns: Cell::new(0),
            ended: Cell::new(false),
            idle,
        }
    }

    /// Marks a tick as due when its time has come, or at once if the shard is to stop. Returns how
    /// long the heartbeat may sleep.
    pub(crate) fn beat(&self, now: Instant, stopping: bool) -> Duration {
        let last = self.last.get();
        let regular = if self.busy.get() { last + TICK_BUSY } else { self.idle_tick_after(last) };
        let mark = self.mark_due_at.get().map(|at| self.start + Duration::from_micros(at));
        let mut next = mark.map_or(regular, |it| it.min(regular));
        if stopping || next <= now {
            self.due.set(true);
            next = self.idle_tick_after(now);
        }

        let is_active = ACTIVE_TURNS <= self.turns.take() || self.busy.get() || stopping;
        if is_active { BEAT_ACTIVE } else { BEAT_IDLE.min(next - now) }
    }

    /// Idle ticks fall on multiples of their interval, so the shards of a core share one wake-up.
    fn idle_tick_after(&self, at: Instant) -> Instant {
        let past = at.saturating_duration_since(self.start).as_nanos() % self.idle.as_nanos();
        at + self.idle - Duration::from_nanos_u128(past)
    }

    /// Whether a tick is due that the driver has not run yet.
    pub(crate) fn due(&self) -> bool {
        self.due.get()
    }

    /// Whether a turn includes a tick. A busy shard does not wait for the heartbeat.
    #[inline]
    pub(crate) fn take_tick(&self, at: Instant) -> bool {
        let ticks = self.due.take()
            || (self.busy.get() && TICK_BUSY <= at.saturating_duration_since(self.last.get()));
        if ticks {
            self.last.set(at);
        }
        ticks
    }

    #[inline]
    pub(crate) fn note_turn(&self, is_busy: bool, mark_due_at: Option<u64>) {
        self.busy.set(is_busy);
        self.mark_due_at.set(mark_due_at);
        self.turns.set(self.turns.get().saturating_add(1));
    }

    pub(crate) fn end(&self) {
        self.ended.set(true);
    }

    pub(crate) fn ended(&self) -> bool {
        self.ended.get()
    }
}
