//! Detects another node that keeps exiting soon after its start. Each new leader restarts the
//! timers of its runs, so a node that regains its groups after every start keeps dead runs active.

use model::ids::{Duration, Instant};

/// A life that ends sooner than this after the node could lead again is short.
const SHORT_LIFE: Duration = Duration::from_secs(120);
/// Short lives in a row after which the node must prove itself.
const SHORT_LIVES_MIN: u32 = 3;
const PROBATION_MAX: Duration = Duration::from_secs(600);

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Restarts {
    started_at: Instant,
    short_lives: u32,
    /// How long the node must run before it gets leaderships for balance.
    probation: Duration,
}

impl Restarts {
    pub(crate) fn note_start(&mut self, now: Instant) {
        self.started_at = now;
    }

    /// A node that has given up its groups before its exit was stopped by an operator, or was slow.
    /// Such an exit is no crash, and does not show that the crashes have ended either.
    pub(crate) fn note_exit(&mut self, was_draining: bool, now: Instant) {
        let life = now.since(self.started_at);
        let is_short = life < self.probation + SHORT_LIFE;
        self.short_lives =
            if is_short { self.short_lives.saturating_add((!was_draining).into()) } else { 0 };
        let is_looping = !was_draining && SHORT_LIVES_MIN <= self.short_lives;
        // The probation grows for a node that exits only once it leads.
        self.probation = if is_looping { (life * 2).min(PROBATION_MAX) } else { Duration::ZERO };
    }

    pub(crate) fn is_on_probation(&self, now: Instant) -> bool {
        now < self.started_at + self.probation
    }
}
