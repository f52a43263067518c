//! Gives [lists](crate::readers::lists) their share of a turn, and the groups that they cover. The
//! shard visits its groups only after a change of leadership or a split.

use std::sync::Arc;

use model::doubling::RangeSet;
use model::ids::{GroupId, Micros, Now};
use model::reconcile::Hold;

use crate::files::file_set::locks::Lock;
use crate::readers::lists::waste::Remedies;
use crate::readers::lists::{ListTurn, ListedGroups, Writes};
use crate::shard::clients::deadlines::Clocks;
use crate::shard::{GroupSlot, Shard};

/// The listed groups, and the state in which they were found.
#[derive(Debug, Default)]
pub(super) struct Listing {
    groups: Arc<ListedGroups>,
    showing_changes: u64,
    split_changes: u64,
    campaigns: Vec<GroupSlot>,
}

impl Shard {
    /// Begins and continues lists. The groups have had their turn.
    #[inline]
    pub(crate) fn continue_lists(&mut self, now: Now) {
        if self.queries.lists.in_progress() == 0 {
            self.machine.residency.newly_indexed = None;
        } else {
            self.work_on_lists(now);
        }
    }

    fn work_on_lists(&mut self, now: Now) {
        self.update_listing();
        let writes = if !self.proposals.is_empty() {
            Writes::InFlight
        } else if self.log_writes.is_in_use(now) {
            Writes::Recent
        } else {
            Writes::None
        };
        let clocks = Clocks { own: self.options.cluster.own, neighbours: &self.neighbours, now };
        // A node that is behind its archive may not know the present expiries.
        let knows_expiries = self.queries.hold == Hold::NONE;
        let is_overdue = |group: GroupId, at: Micros| {
            knows_expiries && clocks.is_overdue(&self.groups[self.options.slot_of(group)], at)
        };
        let mut remedies = Remedies::default();
        let turn = ListTurn {
            machine: &mut self.machine,
            source: &mut self.pages,
            groups: &self.queries.listing.groups,
            is_overdue: &is_overdue,
            writes,
            replies: &mut self.turn.replies,
            remedies: &mut remedies,
        };
        self.queries.lists.work(turn);

        // A running flush may already be writing the tombstones.
        if remedies.wants_flush && !self.files.locks.is_held(Lock::Checkpoint) {
            self.files.request_checkpoint();
        }
        if !remedies.dead_keys.is_empty() {
            self.note_dead_keys(&remedies.dead_keys);
        }
    }

    fn update_listing(&mut self) {
        let known = &self.queries.listing;
        let showing_changes = self.active_groups.showing_changes;
        let split_changes = self.machine.splits.changes;
        if known.showing_changes == showing_changes
            && known.split_changes == split_changes
            && self.splitting.campaigns().eq(known.campaigns.iter().copied())
        {
            if cfg!(any(test, debug_assertions)) {
                assert_eq!(known.groups.ranges, self.listed_ranges(), "each change is counted");
            }
            return;
        }
        let groups = Arc::new(ListedGroups::new(self.listed_ranges()));
        let campaigns = self.splitting.campaigns().collect();
        self.queries.listing = Listing { groups, showing_changes, split_changes, campaigns };
    }

    fn listed_ranges(&self) -> RangeSet {
        let listed = self.involved().filter(|group| self.is_listed(group.id));
        listed.map(|group| self.machine.splits.range(group.id)).collect()
    }

    /// Whether lists take a group's sessions from this node.
    fn is_listed(&self, group: GroupId) -> bool {
        let slot = self.slot_of(group);
        (self.groups[slot].shows_all() || self.splitting.campaigns_in(slot))
            && self.machine.splits.is_whole(group)
    }
}
