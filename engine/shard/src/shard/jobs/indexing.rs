//! Builds the index for lists after a start, once the entries in the log are applied.

use model::ids::{Duration, Instant, Now};
use model::limits::{INDEXED_PER_TURN, LIST_PARTS_BESIDE_WRITES};

use super::Next;
use crate::state::sessions::Sessions;

/// How long the index waits for groups that have no leader or are behind. Their entries may create
/// many sessions, which are faster to add to the index together.
const INDEX_WAIT_MAX: Duration = Duration::from_secs(10);

pub(crate) struct Parts<'a> {
    pub(crate) sessions: &'a mut Sessions,
    /// Whether groups are applying the entries that the start has found.
    pub(crate) is_replaying: bool,
    pub(crate) is_ready: bool,
    pub(crate) has_writes: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Indexing {
    /// Since when the index waits only for groups that are not ready.
    waits_since: Option<Instant>,
}

impl Indexing {
    /// Adds some sessions to the index, fewer while writes are in flight.
    pub(crate) fn poll(&mut self, parts: &mut Parts, now: Now) -> Next {
        if parts.sessions.are_indexed() {
            return Next::ASLEEP;
        }
        if parts.is_replaying {
            return Next::Idle;
        }
        let since = *self.waits_since.get_or_insert(now.monotonic);
        if !parts.is_ready && now.monotonic.since(since) < INDEX_WAIT_MAX {
            return Next::Idle;
        }
        let divisor = if parts.has_writes { LIST_PARTS_BESIDE_WRITES } else { 1 };
        parts.sessions.index_some(INDEXED_PER_TURN / divisor);
        Next::again_if(!parts.sessions.are_indexed())
    }
}
