//! Tells an erasure which chunks cannot have blocks of a session. It exists only in memory.
//!
//! It follows from the chunk's own directory. A session's extents would miss the blocks of a
//! running flush, and those that a repair or a compaction has replaced.

use super::Entry;
use crate::base::filter::Filter;
use crate::effect::SessionFilter;
use crate::tables::keys::hash_of;

impl SessionFilter {
    pub(crate) fn with_capacity(sessions: u64) -> SessionFilter {
        SessionFilter(Filter::for_keys(sessions))
    }

    /// The filter of a whole directory.
    pub(crate) fn of(directory: &[Entry]) -> SessionFilter {
        let sessions = directory.chunk_by(|one, next| one.session == next.session).count();
        let mut filter = SessionFilter::with_capacity(sessions as u64);
        filter.add(directory);
        filter
    }

    pub(crate) fn add(&mut self, entries: &[Entry]) {
        for entry in entries {
            self.0.insert(hash_of(entry.session.as_bytes()));
        }
    }

    pub(crate) fn may_have(&self, session: &str) -> bool {
        self.0.may_have(hash_of(session.as_bytes()))
    }
}
