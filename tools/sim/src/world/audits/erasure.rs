//! The final check that nothing is left of deleted sessions and redacted events, on any disk or in
//! the archive.
//!
//! Every node is searched, also after damage and restores. The archive is exempt if it was
//! exchanged. So is a store without conditional writes, if a late write has replaced the id that a
//! deletion waits for.

use histories::verdict::Kind;
use shard::effect::FileName;
use shard::shard::Shard;

use crate::base::count::{Fault, Reached};
use crate::base::marks::MARK;
use crate::base::queue::{MILLI, SECOND};
use crate::world::World;

/// Microseconds within which deletions must complete once all faults have ended. Nodes that have
/// left a group get as long again.
const TIMEOUT: u64 = 60 * SECOND;

impl World {
    pub(crate) fn audit_erasure(&mut self) {
        if !self.options.deletes() {
            return;
        }
        let are_complete = self.complete_deletions();
        // No deletion waits for a node that its group has left. Such a node erases a little later.
        let bound = self.now() + TIMEOUT;
        for node in 0..self.nodes.len() {
            while !self.deleted_text(node).is_empty() && self.now() < bound {
                self.run_until(self.now() + SECOND);
            }
            self.audit_files(node);
        }
        if self.options.archive.is_none() {
            return;
        }
        // A deletion empties the archive that is in place at that time.
        if !are_complete || self.was_archive_exchanged() {
            return self.counters.reach(Reached::ArchiveErasureExempted);
        }
        self.counters.reach(Reached::ArchiveErasureAudited);
        let objects = self.archive_store.objects_with(MARK);
        if !objects.is_empty() {
            self.findings.add(Kind::NotErased, format!("the archive: {objects:?}"));
        }
    }

    /// Waits for all deletions. Returns false if some remain, which needs a reason that a shard
    /// reports and that a fault of this run explains.
    fn complete_deletions(&mut self) -> bool {
        let bound = self.now() + TIMEOUT;
        let pending = |world: &World| -> u64 {
            world.all_shards().map(|(_, shard)| shard.gauges().deletions_pending).sum()
        };
        while pending(self) != 0 && self.now() < bound {
            self.run_until(self.now() + 100 * MILLI);
        }
        if pending(self) == 0 {
            return true;
        }
        let obstacle = |(node, shard): (usize, &Shard)| Some((node, shard.erasure_obstacle()?));
        let obstacles: Vec<(usize, String)> = self.all_shards().filter_map(obstacle).collect();
        let may_have_two_ids = self.was_archive_exchanged()
            || self.options.archive.as_ref().is_some_and(|archive| !archive.keeps_conditions);
        if obstacles.is_empty() || !may_have_two_ids {
            let text = format!("{} deletions do not end: {obstacles:?}", pending(self));
            self.findings.add(Kind::NotErased, text);
        }
        false
    }

    fn audit_files(&mut self, node: usize) {
        let (this, files) = (&self.nodes[node], self.deleted_text(node));
        if !files.is_empty() {
            self.findings.add(Kind::NotErased, format!("node {node}: {files:?}"));
        }
        let reached = if this.scarred || this.was_restored {
            Reached::ErasureAuditedAfterDamage
        } else {
            Reached::ErasureAudited
        };
        self.counters.reach(reached);
    }

    /// The files of a node that hold text of a deleted session.
    fn deleted_text(&self, node: usize) -> Vec<(FileName, String)> {
        self.nodes[node].disks.iter().flat_map(|disk| disk.files_with(MARK)).collect()
    }

    fn was_archive_exchanged(&self) -> bool {
        self.counters.faults(Fault::ArchiveExchanged) != 0
    }

    fn all_shards(&self) -> impl Iterator<Item = (usize, &Shard)> {
        (0..self.nodes.len()).flat_map(|node| self.shards_of(node).map(move |shard| (node, shard)))
    }
}
