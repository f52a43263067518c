//! Decides which applied entries stay in memory. A member that lacks an entry which its leader has
//! dropped needs a snapshot, with all records of the group.
//!
//! Each group keeps an equal share of the shard's budget. A leader keeps more while a member lacks
//! those entries. If the shard then exceeds its budget, it drops in this order:
//!
//! 1. Entries that no member is known to lack, down to a part of each group's share.
//! 2. The entries of the largest groups, down to their shares. One snapshot then saves many others.
//!
//! A group whose snapshot is being sent has [another budget](Shard::room_to_keep).

use std::cmp::Reverse;

use model::limits::{LOG_KEPT_CHECKS, LOG_KEPT_SHARE_PARTS};
use raft::Index;

use crate::shard::{GroupSlot, Shard};

impl Shard {
    /// Drops old entries of a group that has applied new ones.
    pub(super) fn keep_some(&mut self, slot: GroupSlot) {
        let is_alone = self.groups[slot].node.membership().members().nth(1).is_none();
        let limit = if is_alone { 0 } else { self.kept_share() };
        if limit < self.groups[slot].kept_bytes {
            match self.exports.passed(slot) {
                Some(passed) => self.keep_after_snapshot(slot, limit, passed),
                None => self.drop_unneeded(slot, limit),
            }
        }
        if !is_alone && self.options.log_kept_bytes / LOG_KEPT_CHECKS < self.unchecked_kept_bytes {
            self.enforce_kept_budget();
        }
    }

    /// In a large cluster a node holds few of the groups, and only those get a share.
    pub(crate) fn kept_share(&self) -> usize {
        self.options.log_kept_bytes / self.active_groups.involved.len().max(1)
    }

    /// Drops entries beyond `limit` bytes, up to the first that a member lacks.
    #[inline]
    fn drop_unneeded(&mut self, slot: GroupSlot, limit: usize) {
        let group = &mut self.groups[slot];
        let matched = group.followers_within_log().map(|peer| peer.matched);
        let passed = matched.fold(Index(u64::MAX), Index::min);
        group.drop_kept(|index, kept_bytes| limit < kept_bytes && index <= passed);
    }

    /// Keeps the entries after a snapshot until it is installed, while the shard has room for them.
    #[cold]
    fn keep_after_snapshot(&mut self, slot: GroupSlot, limit: usize, passed: Index) {
        // Without room, a group that waits for a learner takes no new commands. Only entries that
        // were in flight come on top.
        let has_room = self.exports.holds(slot) || 0 < self.room_to_keep();
        self.groups[slot]
            .drop_kept(|index, kept_bytes| limit < kept_bytes && (!has_room || index <= passed));
    }

    #[cold]
    fn enforce_kept_budget(&mut self) {
        self.unchecked_kept_bytes = 0;
        let involved = &self.active_groups.involved;
        let former = self.active_groups.former.iter().filter(|slot| !involved.contains(*slot));
        let mut slots: Vec<GroupSlot> = involved.iter().chain(former).collect();
        slots.retain(|slot| self.exports.passed(*slot).is_none());
        let total: usize = slots.iter().map(|slot| self.groups[*slot].kept_bytes).sum();
        let mut excess = total.saturating_sub(self.options.log_kept_bytes);
        if excess == 0 {
            return;
        }

        let share = self.kept_share();
        slots.sort_by_key(|slot| Reverse(self.groups[*slot].kept_bytes));
        for &slot in &slots {
            let before = self.groups[slot].kept_bytes;
            let limit = before.saturating_sub(excess).max(share / LOG_KEPT_SHARE_PARTS);
            self.drop_unneeded(slot, limit);
            excess = excess.saturating_sub(before - self.groups[slot].kept_bytes);
        }

        slots.sort_by_key(|slot| Reverse(self.groups[*slot].kept_bytes));
        for slot in slots {
            if excess == 0 {
                return;
            }
            // Its member now needs a snapshot, so the rest is useless too.
            let group = &mut self.groups[slot];
            let before = group.kept_bytes;
            group.drop_kept(|_, kept_bytes| share < kept_bytes);
            excess = excess.saturating_sub(before - group.kept_bytes);
        }
    }
}
