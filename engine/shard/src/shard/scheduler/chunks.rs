//! Lends their parts to the jobs that install, compact, check and repair files.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::compaction::{self, Compaction};
use crate::shard::jobs::healing::{self, Healing};
use crate::shard::jobs::repairs::{self, Repairs};
use crate::shard::jobs::scrub::{self, Scrub};
use crate::shard::jobs::snapshot_install::{self, Restarted, SnapshotInstall};

impl Shard {
    /// A group whose snapshots keep failing on this node, with the cause.
    pub fn snapshot_failure(&self) -> Option<String> {
        self.jobs.snapshot_install.job.repeated_failure()
    }

    pub(super) fn snapshot_install<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut SnapshotInstall, &mut snapshot_install::Parts) -> T,
    ) -> T {
        let mut parts = snapshot_install::Parts {
            has_table_damage: self.has_table_damage(),
            room_to_apply: self.room_to_apply(),
            restarted: None,
            options: &self.options,
            neighbours: &self.neighbours,
            splitting: &self.splitting,
            groups: &mut self.groups,
            active_groups: &mut self.active_groups,
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            reads: &mut self.reads,
            tails: &mut self.tails,
            facts: &mut self.facts,
            sends: &mut self.turn.sends,
        };
        let result = call(&mut self.jobs.snapshot_install.job, &mut parts);
        if let Some(Restarted { slot, lineage, skips_entries }) = parts.restarted {
            self.drop_exports(slot, now);
            self.tails.end_watches(self.groups[slot].id);
            self.give_up_waiting(slot, true);
            self.take_lineage(slot, lineage, skips_entries, now);
            self.wake(slot);
            self.jobs
                .snapshot_install
                .job
                .begin_replacement(&mut self.machine, &mut self.files.locks);
        }
        result
    }

    pub(super) fn repairs<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Repairs, &mut repairs::Parts) -> T,
    ) -> T {
        let mut parts = repairs::Parts {
            fetched: Vec::new(),
            options: &self.options,
            groups: &self.groups,
            neighbours: &self.neighbours,
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            reads: &mut self.reads,
            facts: &mut self.facts,
            sends: &mut self.turn.sends,
        };
        let result = call(&mut self.jobs.repairs.job, &mut parts);
        for (purpose, events) in parts.fetched {
            self.fetched(purpose, events);
        }
        result
    }

    pub(super) fn scrub<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Scrub, &mut scrub::Parts) -> T,
    ) -> T {
        let mut parts = scrub::Parts {
            durable_batch: self.wal.durable_batch(),
            is_ready: self.is_ready() && self.log_reads.is_over(),
            is_damaged: self.is_damaged(),
            slice_records: self.slice_records(),
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            reads: &mut self.reads,
        };
        call(&mut self.jobs.scrub.job, &mut parts)
    }

    pub(super) fn compaction<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Compaction, &mut compaction::Parts) -> T,
    ) -> T {
        let mut parts = compaction::Parts {
            is_log_read: self.log_reads.is_over(),
            slice_records: self.slice_records(),
            options: &self.options,
            groups: &self.groups,
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            reads: &mut self.reads,
            wal: &mut self.wal,
            facts: &mut self.facts,
            ops: &mut self.turn.ops,
        };
        call(&mut self.jobs.compaction.job, &mut parts)
    }

    pub(super) fn healing<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Healing, &mut healing::Parts) -> T,
    ) -> T {
        let mut parts = healing::Parts {
            options: &self.options,
            groups: &mut self.groups,
            machine: &mut self.machine,
            files: &mut self.files,
            pages: &mut self.pages,
            sends: &mut self.turn.sends,
        };
        call(&mut self.jobs.healing.job, &mut parts)
    }
}
