//! Visits all sessions of a shard, some each turn, whether they are in memory or on disk.

use crate::shard::Shard;
use crate::state::residency::walk::Walk;
use crate::state::sessions::Slot;

impl Shard {
    /// The next sessions. They stay in memory until the turn ends. There are none while pages are
    /// read, or cannot be.
    pub(super) fn visit_some(&mut self, visit: &mut Walk) -> Vec<Slot> {
        let Ok(slots) = self.machine.walk(&mut self.pages, visit) else { return Vec::new() };
        self.turn.more_work |= !visit.is_over();
        slots
    }

    /// Monotonic microseconds between two visits that may find nothing to do. A visit reads all
    /// records, so it takes about a hundredth of that time.
    pub(super) fn visit_pause(&self) -> u64 {
        self.machine.residency.unloaded * 1_000
    }
}
