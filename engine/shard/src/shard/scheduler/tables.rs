//! Lends their parts to the jobs that move sessions between memory and tables.

use model::ids::Now;

use crate::shard::Shard;
use crate::shard::jobs::flushing::{self, Flushing};
use crate::shard::jobs::indexing::{self, Indexing};
use crate::shard::jobs::table_merges::{self, TableMerges};
use crate::shard::jobs::unloading::{self, Unloading};
use crate::tables::dead_keys::TablePair;

impl Shard {
    pub(crate) fn note_dead_keys(&mut self, pairs: &[TablePair]) {
        self.jobs.table_merges.job.note_dead_keys(pairs);
    }

    pub(super) fn indexing<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Indexing, &mut indexing::Parts) -> T,
    ) -> T {
        let mut parts = indexing::Parts {
            is_replaying: 0 < self.log_reads.unapplied && !self.active_groups.behind.is_empty(),
            is_ready: self.is_ready(),
            has_writes: !self.proposals.is_empty(),
            sessions: &mut self.machine.sessions,
        };
        call(&mut self.jobs.indexing.job, &mut parts)
    }

    pub(super) fn table_merges<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut TableMerges, &mut table_merges::Parts) -> T,
    ) -> T {
        let Shard { options, wal, machine, files, pages, facts, .. } = self;
        let ops = &mut self.turn.ops;
        let held_bytes = machine.budgeted_bytes();
        let residency = &mut machine.residency;
        let mut parts =
            table_merges::Parts { options, wal, residency, held_bytes, files, pages, ops, facts };
        call(&mut self.jobs.table_merges.job, &mut parts)
    }

    pub(super) fn flushing<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Flushing, &mut flushing::Parts) -> T,
    ) -> T {
        let Shard { options, groups, machine, files, pages, wal, recycling, facts, .. } = self;
        let ops = &mut self.turn.ops;
        let mut parts =
            flushing::Parts { options, groups, machine, files, pages, wal, recycling, ops, facts };
        call(&mut self.jobs.flushing.job, &mut parts)
    }

    pub(super) fn unloading<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Unloading, &mut unloading::Parts) -> T,
    ) -> T {
        let Shard { options, reads, machine, files, pages, tails, .. } = self;
        let page_readers = &self.queries.pages;
        let mut parts =
            unloading::Parts { options, reads, page_readers, machine, files, pages, tails };
        call(&mut self.jobs.unloading.job, &mut parts)
    }
}
