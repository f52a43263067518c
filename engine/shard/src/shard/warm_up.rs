//! The work of a shard after its files are read, before it runs at full speed: it applies the
//! entries in its log, in bounded turns like all others, and then builds the index for lists.

use model::ids::Now;
use model::limits::{INDEXED_PER_TURN, LIST_PARTS_BESIDE_WRITES};

use crate::shard::Shard;
use crate::shard::groups::group::Group;

/// Monotonic microseconds for which the index waits for groups that have no leader or are behind.
/// Their entries may create many sessions, which are faster to add to the index together.
const INDEX_WAIT_MICROS_MAX: u64 = 10_000_000;

/// The progress of that work.
#[derive(Debug)]
pub(crate) struct WarmUp {
    /// Entries that the log held when the shard was opened.
    pub(crate) entries: u64,
    /// Of those, entries that are not applied yet.
    pub(crate) left: u64,
    /// Since when the index waits only for groups that are not ready.
    waits_since: Option<u64>,
}

impl WarmUp {
    /// The start of a shard with these groups.
    pub(crate) fn of(groups: &[Group]) -> WarmUp {
        let entries = groups.iter().map(|group| {
            let status = group.node.status();
            status.last.0 - status.applied.0
        });
        let entries = entries.sum();
        WarmUp { entries, left: entries, waits_since: None }
    }
}

impl Shard {
    /// Adds some sessions to the index for lists, fewer while writes are in flight.
    pub(crate) fn work_on_index(&mut self, now: Now) {
        let applies_log = 0 < self.warm_up.left && !self.active_groups.behind.is_empty();
        if applies_log || self.machine.sessions.are_indexed() {
            return;
        }
        let since = *self.warm_up.waits_since.get_or_insert(now.monotonic);
        if !self.is_ready() && now.monotonic.saturating_sub(since) < INDEX_WAIT_MICROS_MAX {
            return;
        }
        let parts = if self.proposals.is_empty() { 1 } else { LIST_PARTS_BESIDE_WRITES };
        self.machine.sessions.index_some(INDEXED_PER_TURN / parts);
        self.turn.more_work |= !self.machine.sessions.are_indexed();
    }
}
