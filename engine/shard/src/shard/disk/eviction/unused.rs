//! Decides when to search for chunks that only deleted sessions have used.
//!
//! Such chunks are already erased, so the search only frees space. It reads all records, and
//! therefore waits for a pause after the erasure. One search serves all erasures of that pause.

use std::collections::BTreeSet;

use model::ids::Now;

use super::{Check, Stage};
use crate::shard::Shard;
use crate::state::residency::walk::Walk;

/// A search that has yet to begin.
#[derive(Debug)]
pub(super) struct Search {
    at: u64,
    chunks: BTreeSet<u64>,
}

impl Shard {
    /// Requests a search among some chunks. Their blocks must be in the extents of their sessions.
    pub(crate) fn look_for_unused(&mut self, chunks: BTreeSet<u64>, now: Now) {
        let requested = self.eviction.search.as_ref().map(|search| search.at);
        let at = requested.unwrap_or(now.monotonic + self.visit_pause());
        self.eviction.search = Some(Search { at, chunks });
        if self.eviction.is_idle() && !self.eviction.has_emptied_chunks() {
            self.eviction.stage = self.begin_search(now).unwrap_or_default();
        }
    }

    /// Begins the requested search, if it is due.
    pub(super) fn begin_search(&mut self, now: Now) -> Option<Stage> {
        let search = self.eviction.search.take_if(|search| search.at <= now.monotonic)?;
        // An eviction or a merge may have removed some meanwhile.
        let chunks = self.flush.chunks().filter(|chunk| search.chunks.contains(chunk)).collect();
        self.turn.more_work = true;
        Some(Stage::Check(Check { visit: Walk::all(), chunks, are_merged: false }))
    }
}
