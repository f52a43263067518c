//! Runs the background jobs. After the clients' work, each gets one slice of a turn.
//!
//! A turn's writes and replies leave only at its end, so a slice delays them. Running jobs
//! therefore skip the turns that write a request and reply to it. If further ones follow at once,
//! the slices grow instead, so that the jobs keep up with a busy core.
//!
//! Only the scheduler knows both the shard and the jobs. Its submodules have one method for each
//! job, which lends the job its parts and then performs the job's actions.

mod chunks;
mod erasing;
mod tables;

use std::ops::ControlFlow;

use model::ids::{Instant, Now};
use model::limits::{CHECKPOINT_BYTES_PER_TURN, SLICE_BYTES_MIN};

use crate::shard::jobs::{self, Next, Offered, RECORD_COST_BYTES};
use crate::shard::{Options, Shard};

/// Turns with output in a row that have no slice.
const SKIPPED_TURNS: usize = 2;

#[derive(Debug, Default)]
pub(crate) struct Jobs {
    snapshot_install: Scheduled<jobs::snapshot_install::SnapshotInstall>,
    indexing: Scheduled<jobs::indexing::Indexing>,
    repairs: Scheduled<jobs::repairs::Repairs>,
    scrub: Scheduled<jobs::scrub::Scrub>,
    compaction: Scheduled<jobs::compaction::Compaction>,
    keeper_copies: Scheduled<jobs::keeper_copies::KeeperCopies>,
    cleanup: Scheduled<jobs::cleanup::Cleanup>,
    early_changes: Scheduled<jobs::early_changes::EarlyChanges>,
    erasure: Scheduled<jobs::erasure::Erasure>,
    receipts: Scheduled<jobs::receipts::Receipts>,
    healing: Scheduled<jobs::healing::Healing>,
    table_merges: Scheduled<jobs::table_merges::TableMerges>,
    flushing: Scheduled<jobs::flushing::Flushing>,
    unloading: Scheduled<jobs::unloading::Unloading>,
}

#[derive(Debug, Default)]
struct Scheduled<J> {
    job: J,
    /// The time before which the job is not polled.
    due_at: Instant,
}

impl Jobs {
    pub(crate) fn new(options: &Options) -> Jobs {
        let interval = options.scrub_interval;
        let job = jobs::scrub::Scrub::new(interval, options.placement, options.life);
        Jobs { scrub: Scheduled { job, due_at: Instant::ZERO }, ..Jobs::default() }
    }
}

/// Gives a job a slice, if it is due.
macro_rules! poll {
    ($shard:ident, $job:ident, $now:ident) => {
        if $shard.jobs.$job.due_at <= $now.monotonic {
            match $shard.$job($now, |job, parts| job.poll(parts, $now)) {
                Next::Again => $shard.turn.next = Next::Again,
                Next::Idle => {}
                Next::At(at) => $shard.jobs.$job.due_at = at,
            }
        }
    };
}

/// Has a job check its deadlines, and makes it due.
macro_rules! tick {
    ($shard:ident, $job:ident, $now:ident) => {
        $shard.jobs.$job.due_at = Instant::ZERO;
        let next = $shard.$job($now, |job, parts| job.tick(parts, $now));
        $shard.turn.next |= next;
    };
}

/// Offers a notice to a job, and makes the job due.
macro_rules! offer {
    ($shard:ident, $job:ident, $notice:ident, $now:ident) => {{
        $shard.jobs.$job.due_at = Instant::ZERO;
        $shard.$job($now, |job, parts| job.receive(parts, $notice, $now))
    }};
}

impl Shard {
    /// Sets the size of this turn's slice. Returns whether there is one.
    #[inline]
    pub(crate) fn plan_slice(&mut self) -> bool {
        let has_output =
            self.wal.pending() || !self.turn.replies.is_empty() || !self.turn.sends.is_empty();
        let in_a_row = if has_output { self.turn.outputs_in_a_row + 1 } else { 0 };
        self.turn.outputs_in_a_row = in_a_row.min(CHECKPOINT_BYTES_PER_TURN / SLICE_BYTES_MIN);
        let is_running = self.turn.next == Next::Again || self.queries.have_work();
        if is_running && self.are_jobs_urgent() {
            self.files.slice_bytes = CHECKPOINT_BYTES_PER_TURN;
            return true;
        }
        let busy_turns = self.turn.outputs_in_a_row.saturating_sub(SKIPPED_TURNS);
        self.files.slice_bytes = SLICE_BYTES_MIN * busy_turns.max(1);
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

    /// Polls the jobs that run before the log is written. A lock that one releases is free for
    /// the later ones in the same turn, and for the earlier ones before it can take it again.
    pub(crate) fn poll_jobs(&mut self, now: Now) {
        poll!(self, snapshot_install, now);
        poll!(self, indexing, now);
        poll!(self, repairs, now);
        poll!(self, scrub, now);
        if self.jobs.compaction.job.has_work(&self.files, now) {
            poll!(self, compaction, now);
        }
        if self.jobs.keeper_copies.job.has_work(&self.machine) {
            poll!(self, keeper_copies, now);
        }
        poll!(self, cleanup, now);
        poll!(self, early_changes, now);
        self.free_deleted();
        if self.jobs.erasure.job.has_work(&self.machine, &self.files, now) {
            poll!(self, erasure, now);
        }
        if self.jobs.receipts.job.has_work(&self.machine) {
            poll!(self, receipts, now);
        }
        if self.jobs.healing.job.has_work(&self.machine, &self.files, &self.pages) {
            poll!(self, healing, now);
        }
        if self.jobs.table_merges.job.has_work(&self.files, &self.facts) {
            poll!(self, table_merges, now);
        }
        self.check_new_segment(now);
        if self.jobs.flushing.job.has_work(&self.options, &self.machine, &self.files, now)
            || self.log_wants_checkpoint()
        {
            poll!(self, flushing, now);
        }
        self.deliver_notices(now);
    }

    /// The last work of a turn: all that needs a session in memory is known by then.
    pub(crate) fn poll_unloading(&mut self, now: Now) {
        poll!(self, unloading, now);
    }

    pub(crate) fn tick_jobs(&mut self, now: Now) {
        tick!(self, snapshot_install, now);
        tick!(self, repairs, now);
        tick!(self, scrub, now);
        tick!(self, compaction, now);
        self.tick_cleanup(now);
        tick!(self, early_changes, now);
        tick!(self, erasure, now);
        tick!(self, receipts, now);
        tick!(self, healing, now);
    }

    #[inline]
    pub(crate) fn deliver_notices(&mut self, now: Now) {
        while !self.turn.notices.is_empty() {
            if let ControlFlow::Break(next) = self.deliver_notice(now) {
                self.turn.next |= next;
            }
        }
    }

    /// A notice that no job takes is a response to work that has ended.
    #[inline(never)]
    fn deliver_notice(&mut self, now: Now) -> Offered {
        let notice = self.turn.notices.pop_front().expect("a notice waits");
        let notice = offer!(self, snapshot_install, notice, now)?;
        // A lost block must wake the scrub, which checks the ends of its chunk.
        let notice = offer!(self, scrub, notice, now)?;
        let notice = offer!(self, repairs, notice, now)?;
        let notice = offer!(self, compaction, notice, now)?;
        let notice = self.jobs.keeper_copies.job.receive(notice)?;
        let notice = offer!(self, early_changes, notice, now)?;
        let notice = offer!(self, erasure, notice, now)?;
        let notice = offer!(self, receipts, notice, now)?;
        offer!(self, table_merges, notice, now)
    }
}
