//! Lends their parts to the jobs that complete deletions and redactions.

use model::command::Command;
use model::fork::KeepShared;
use model::ids::{GroupId, Instant, Now};
use model::limits::RECORD_BYTES_MAX;
use raft::Index;

use crate::effect::{ErasureStage, OverdueErasure};
use crate::files::file_set::locks::Lock;
use crate::shard::Shard;
use crate::shard::jobs::Next;
use crate::shard::jobs::cleanup::{self, Cleanup};
use crate::shard::jobs::early_changes::{self, EarlyChanges};
use crate::shard::jobs::erasure::{self, Erasure};
use crate::shard::jobs::keeper_copies::{self, KeeperCopies};
use crate::shard::jobs::receipts::overdue::{OverdueWork, Stage};
use crate::shard::jobs::receipts::{self, Receipts};
use crate::shard::turn::Turn;
use crate::state::sessions::Slot;

impl Shard {
    pub(super) fn keeper_copies<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut KeeperCopies, &mut keeper_copies::Parts) -> T,
    ) -> T {
        let Shard { options, groups, machine, reads, facts, .. } = self;
        let steps = Vec::new();
        let mut parts = keeper_copies::Parts { options, groups, machine, reads, facts, steps };
        let result = call(&mut self.jobs.keeper_copies.job, &mut parts);
        for (slot, step) in parts.steps {
            self.propose_keeper_step(slot, step, now);
        }
        result
    }

    /// Proposes a step if there is room. A new keeper is named after the step's entry.
    fn propose_keeper_step(&mut self, slot: Slot, mut step: KeepShared, now: Now) {
        let group = self.options.home(&self.machine, step.session.as_str());
        let index = self.groups[group].node.status().last.next();
        let copies = !step.events.is_empty();
        if copies && self.machine.keeper_of(slot).is_none() {
            let prefix = format!("{}{}-{}-", self.machine.keeper_mark(slot), now.wall.0, index.0);
            step.keeper = Some(self.options.placement.id_beside(step.session.as_str(), &prefix));
        }
        let command = Command::KeepShared(Box::new(step));
        let bytes = command.bytes();
        let has_room = bytes <= RECORD_BYTES_MAX
            && self.has_room_to_keep(bytes)
            && !self.waits_for_learner(group);
        if has_room || !copies {
            self.propose_own(group, command, now);
        }
        if index <= self.groups[group].node.status().last {
            let born = self.machine.sessions.get(slot).born;
            self.jobs.keeper_copies.job.proposed(born, group, index);
            self.turn.next = Next::Again;
        }
    }

    pub(super) fn cleanup<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut Cleanup, &mut cleanup::Parts) -> T,
    ) -> T {
        let mut parts = cleanup::Parts {
            options: &self.options,
            groups: &mut self.groups,
            former: &self.active_groups.former,
            log_writes: &self.log_writes,
            machine: &mut self.machine,
            pages: &mut self.pages,
            tails: &mut self.tails,
            locks: &mut self.files.locks,
            notices: &mut self.turn.notices,
            has_parked_entries: self.splitting.has_parked(),
            are_targets_complete: self.targets.complete,
        };
        call(&mut self.jobs.cleanup.job, &mut parts)
    }

    pub(super) fn tick_cleanup(&mut self, now: Now) {
        self.jobs.cleanup.due_at = Instant::ZERO;
        for slot in self.cleanup(now, |job, parts| job.tick(parts, now)) {
            self.drop_exports(slot, now);
            let lineage = self.cleanup(now, |job, parts| job.begin_drop(parts, slot));
            self.take_lineage(slot, lineage, true, now);
            self.wake(slot);
            self.facts.groups_dropped += 1;
            self.turn.next = Next::Again;
        }
    }

    pub(super) fn early_changes<T>(
        &mut self,
        _: Now,
        call: impl FnOnce(&mut EarlyChanges, &mut early_changes::Parts) -> T,
    ) -> T {
        let Shard { options, groups, machine, pages, files, tails, neighbours, turn, .. } = self;
        let (ahead, sends) = (&mut neighbours.full.ahead, &mut turn.sends);
        let mut parts =
            early_changes::Parts { options, groups, machine, pages, files, tails, ahead, sends };
        call(&mut self.jobs.early_changes.job, &mut parts)
    }

    pub(super) fn erasure<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Erasure, &mut erasure::Parts) -> T,
    ) -> T {
        let mut parts = erasure::Parts {
            slice_records: self.slice_records(),
            has_awake_groups: !self.active_groups.awake.is_empty(),
            options: &self.options,
            groups: &mut self.groups,
            exports: &self.exports,
            neighbours: &self.neighbours,
            machine: &mut self.machine,
            wal: &mut self.wal,
            must_go: &mut self.recycling.must_go,
            files: &mut self.files,
            reads: &mut self.reads,
            tails: &mut self.tails,
            pages: &mut self.pages,
            facts: &mut self.facts,
            ops: &mut self.turn.ops,
            notices: &mut self.turn.notices,
            outdated_exports: Vec::new(),
        };
        let result = call(&mut self.jobs.erasure.job, &mut parts);
        for (slot, receiver) in parts.outdated_exports {
            self.drop_export(slot, receiver, now);
        }
        result
    }

    /// Frees the memory of deleted sessions, once no flush needs their former state.
    pub(super) fn free_deleted(&mut self) {
        if self.files.locks.is_held(Lock::Checkpoint) {
            return;
        }
        for (slot, born) in self.machine.free_deleted() {
            self.reads.kept.forget(born);
            self.tails.forget(slot);
            self.turn.next = Next::Again;
        }
    }

    pub(super) fn receipts<T>(
        &mut self,
        now: Now,
        call: impl FnOnce(&mut Receipts, &mut receipts::Parts) -> T,
    ) -> T {
        let trusts_clock = self.trusts_clock(now);
        let Shard { options, groups, machine, reads, turn, .. } = self;
        let Turn { ops, sends, notices, .. } = turn;
        let commands = Vec::new();
        let mut parts = receipts::Parts {
            options,
            groups,
            machine,
            reads,
            ops,
            sends,
            notices,
            trusts_clock,
            commands,
        };
        let result = call(&mut self.jobs.receipts.job, &mut parts);
        for (group, command) in parts.commands {
            self.propose_own(self.slot_of(group), command, now);
        }
        result
    }

    /// The entry up to which this node reports a group's deletions and redactions as erased.
    pub fn erased_up_to(&self, group: GroupId) -> Option<Index> {
        self.machine.unerased.erased_up_to(group)
    }

    /// The oldest erasure that has taken longer than promised, as of the last check.
    pub fn overdue_erasure(&self) -> Option<OverdueErasure> {
        let OverdueWork { group, age, stage } = self.jobs.receipts.job.overdue.found?;
        let slot = self.slot_of(group);
        let stage = match stage {
            Stage::Expired => ErasureStage::Expired,
            Stage::Copying => ErasureStage::Copying,
            Stage::Erasing(index) if self.groups[slot].is_serving() => {
                ErasureStage::Erasing(self.holders_of_entry(slot, index, &[], None))
            }
            Stage::Erasing(_) => ErasureStage::Erasing(Vec::new()),
        };
        Some(OverdueErasure { age, stage })
    }

    /// What keeps this shard from completing deletions until an operator acts.
    pub fn erasure_obstacle(&self) -> Option<String> {
        let Shard { jobs, options, groups, machine, .. } = self;
        let erasure = jobs.erasure.job.obstacle(machine, &self.pages);
        let receipts = || jobs.receipts.job.obstacle(options, groups, machine);
        erasure
            .or_else(receipts)
            .or_else(|| jobs.keeper_copies.job.obstacle(options, groups, machine))
    }
}
