//! Builds the index for lists after a start, once the entries in the log are applied.

use model::ids::Now;
use model::limits::{INDEXED_PER_TURN, LIST_PARTS_BESIDE_WRITES};

use super::Job;
use crate::shard::Shard;

/// Monotonic microseconds for which the index waits for groups that have no leader or are behind.
/// Their entries may create many sessions, which are faster to add to the index together.
const INDEX_WAIT_MICROS_MAX: u64 = 10_000_000;

#[derive(Debug, Default)]
pub(crate) struct Indexing {
    /// Since when the index waits only for groups that are not ready.
    waits_since: Option<u64>,
}

impl Job for Indexing {
    /// Adds some sessions to the index, fewer while writes are in flight.
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        if shard.machine.sessions.are_indexed()
            || (0 < shard.log_reads.unapplied && !shard.active_groups.behind.is_empty())
        {
            return;
        }
        let since = *self.waits_since.get_or_insert(now.monotonic);
        if !shard.is_ready() && now.monotonic.saturating_sub(since) < INDEX_WAIT_MICROS_MAX {
            return;
        }
        let parts = if shard.proposals.is_empty() { 1 } else { LIST_PARTS_BESIDE_WRITES };
        shard.machine.sessions.index_some(INDEXED_PER_TURN / parts);
        shard.turn.more_work |= !shard.machine.sessions.are_indexed();
    }
}
