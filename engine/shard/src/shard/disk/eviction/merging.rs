//! Decides when small chunks are merged into one.
//!
//! Every flush with events writes a chunk, and on a quiet node most flushes serve an erasure. Such
//! a node would collect thousands of small files, with a block in each for a session in use.

use model::ids::Now;
use model::limits::{EVICTION_BYTES_MAX, MERGED_CHUNKS_MIN, SMALL_CHUNK_BYTES};

use super::Stage;
use super::survey::Survey;
use crate::shard::Shard;

#[derive(Debug, Default)]
pub(super) struct Merging {
    /// When the next survey may begin. The first one waits for a pause too.
    survey_at: Option<u64>,
    /// The next file number at the last survey that found too few small chunks. A survey visits all
    /// sessions, and would find the same until a file is written.
    settled_at: Option<u64>,
}

impl Shard {
    /// Whether the shard may soon rewrite chunks or tables, and must know the free space for that.
    pub fn needs_free_space(&self) -> bool {
        self.has_plain_chunks()
            || self.machine.residency.is_converted
            || !self.writes_old_files()
            || MERGED_CHUNKS_MIN <= self.flush.chunks().len()
    }

    /// Begins a survey for small chunks, if one is due.
    pub(super) fn begin_merge(&mut self, now: Now) -> Stage {
        let Some(pause) = self.options.merge_pause_micros else { return Stage::Idle };
        let pause = pause.max(self.visit_pause());
        let merging = &mut self.eviction.merging;
        if now.monotonic < *merging.survey_at.get_or_insert(now.monotonic + pause) {
            return Stage::Idle;
        }
        merging.survey_at = Some(now.monotonic + pause);
        // Each snapshot adds a chunk, so a node that joins would survey again and again.
        if self.imports.running.is_some()
            || merging.settled_at == Some(self.flush.next_number())
            || self.flush.chunks().len() < MERGED_CHUNKS_MIN
            || !self.may_rewrite_chunks(now)
        {
            return Stage::Idle;
        }
        let is_readable = |chunk: &u64| !self.eviction.unreadable.contains(chunk);
        let chunks = self.flush.chunks().filter(is_readable).collect();
        self.turn.more_work = true;
        Stage::Survey(Survey { merges: true, ..Survey::new(None, chunks) })
    }

    /// Begins to merge the oldest small chunks of a complete survey, if there are enough.
    pub(super) fn merge(&mut self, mut survey: Survey) -> Stage {
        survey.shares.retain(|_, share| share.all < SMALL_CHUNK_BYTES);
        if survey.shares.len() < MERGED_CHUNKS_MIN {
            self.eviction.merging.settled_at = Some(self.flush.next_number());
            return Stage::Idle;
        }
        let choice = survey.choose(&self.eviction.unreadable, EVICTION_BYTES_MAX, u64::MAX);
        let mut sweep = self.new_sweep(None, choice.chunks);
        sweep.merges = true;
        Stage::Sweep(sweep)
    }
}
