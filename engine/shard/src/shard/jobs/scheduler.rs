//! Runs the background jobs. After the clients' work, each gets one slice of a turn.
//!
//! A turn's writes and replies leave only at its end, so a slice delays them. Running jobs
//! therefore skip the turns that write a request and reply to it. If further ones follow at once,
//! the slices grow instead, so that the jobs keep up with a busy core.

use model::ids::Now;
use model::limits::{CHECKPOINT_BYTES_PER_TURN, SLICE_BYTES_MIN};

use super::Job;
use super::cleanup::Cleanup;
use super::compaction::Compaction;
use super::early_changes::EarlyChanges;
use super::erasure::Erasure;
use super::flushing::Flushing;
use super::healing::Healing;
use super::imports::Imports;
use super::indexing::Indexing;
use super::keeper_copies::KeeperCopies;
use super::receipts::Receipts;
use super::repairs::Repairs;
use super::scrub::Scrub;
use super::table_merges::TableMerges;
use super::unloading::Unloading;
use crate::shard::{Options, Shard};

/// Turns with output in a row that have no slice.
const SKIPPED_TURNS: usize = 2;
/// Bytes that each record counts towards a slice.
pub(super) const RECORD_COST_BYTES: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Jobs {
    imports: Imports,
    indexing: Indexing,
    repairs: Repairs,
    scrub: Scrub,
    compaction: Compaction,
    keeper_copies: KeeperCopies,
    cleanup: Cleanup,
    early_changes: EarlyChanges,
    erasure: Erasure,
    receipts: Receipts,
    healing: Healing,
    table_merges: TableMerges,
    flushing: Flushing,
    unloading: Unloading,
}

impl Jobs {
    pub(crate) fn new(options: &Options) -> Jobs {
        let scrub = Scrub::new(options.scrub_interval_micros, options.placement, options.life);
        Jobs { scrub, ..Jobs::default() }
    }

    /// Visits the jobs that run before the log is written. A lock that one releases is free for
    /// the later ones in the same turn, and for the earlier ones before it can take it again.
    #[inline(always)]
    fn each(&mut self, mut visit: impl FnMut(&mut dyn Job)) {
        visit(&mut self.imports);
        visit(&mut self.indexing);
        visit(&mut self.repairs);
        visit(&mut self.scrub);
        visit(&mut self.compaction);
        visit(&mut self.keeper_copies);
        visit(&mut self.cleanup);
        visit(&mut self.early_changes);
        visit(&mut self.erasure);
        visit(&mut self.receipts);
        visit(&mut self.healing);
        visit(&mut self.table_merges);
        visit(&mut self.flushing);
    }
}

impl Shard {
    /// A job gets the shard without the jobs.
    #[inline(always)]
    fn with_jobs(&mut self, work: impl FnOnce(&mut Jobs, &mut Shard)) {
        let mut jobs = self.jobs.take().expect("no job runs another");
        work(&mut jobs, self);
        self.jobs = Some(jobs);
    }

    /// Sets the size of this turn's slice. Returns whether there is one.
    #[inline]
    pub(crate) fn plan_slice(&mut self) -> bool {
        let has_output =
            self.wal.pending() || !self.turn.replies.is_empty() || !self.turn.sends.is_empty();
        let in_a_row = if has_output { self.turn.outputs_in_a_row + 1 } else { 0 };
        self.turn.outputs_in_a_row = in_a_row.min(CHECKPOINT_BYTES_PER_TURN / SLICE_BYTES_MIN);
        let is_running = self.turn.more_work || self.queries.have_work();
        if is_running && self.are_jobs_urgent() {
            self.files.slice_bytes = CHECKPOINT_BYTES_PER_TURN;
            return true;
        }
        self.files.slice_bytes = SLICE_BYTES_MIN * self.turn.outputs_in_a_row.max(1);
        !(is_running && (1..=SKIPPED_TURNS).contains(&in_a_row))
    }

    /// Whether clients may soon have to wait for the room that the jobs make.
    pub(crate) fn are_jobs_urgent(&self) -> bool {
        self.is_room_short() || self.options.is_crowded(&self.machine)
    }

    /// The records that a job may visit in this turn.
    pub(crate) fn slice_records(&self) -> usize {
        let bytes =
            if self.are_jobs_urgent() { CHECKPOINT_BYTES_PER_TURN } else { self.files.slice_bytes };
        bytes / RECORD_COST_BYTES
    }

    pub(crate) fn poll_jobs(&mut self, now: Now) {
        self.with_jobs(|jobs, shard| jobs.each(|job| job.poll(shard, now)));
        self.deliver_notices(now);
    }

    /// The last work of a turn: all that needs a session in memory is known by then.
    pub(crate) fn poll_unloading(&mut self, now: Now) {
        self.with_jobs(|jobs, shard| jobs.unloading.poll(shard, now));
    }

    pub(crate) fn tick_jobs(&mut self, now: Now) {
        self.with_jobs(|jobs, shard| jobs.each(|job| job.tick(shard, now)));
    }

    #[inline]
    pub(crate) fn deliver_notices(&mut self, now: Now) {
        while !self.turn.notices.is_empty() {
            self.deliver_notice(now);
        }
    }

    /// A notice that no job takes is a response to work that has ended.
    #[inline(never)]
    fn deliver_notice(&mut self, now: Now) {
        let mut notice = self.turn.notices.pop_front();
        self.with_jobs(|jobs, shard| {
            jobs.each(|job| notice = notice.take().and_then(|it| job.receive(shard, it, now)));
        });
    }

    /// What keeps this shard from completing deletions until an operator acts.
    pub fn erasure_obstacle(&self) -> Option<String> {
        let Jobs { erasure, receipts, keeper_copies, .. } = self.jobs.as_deref()?;
        [erasure as &dyn Job, receipts, keeper_copies].iter().find_map(|job| job.obstacle(self))
    }
}
