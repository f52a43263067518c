//! Advances the receipts of deletions and redactions. A member reports to each leader what it has
//! erased. A leader empties the archives, and records that nothing is left.

mod deletions;
mod redactions;

use std::collections::BTreeSet;

use model::ids::{GroupId, Now};

use self::deletions::DeletionSteps;
use self::redactions::RedactionSteps;
use super::{Job, Notice};
use crate::cluster::peer::PeerMessage;
use crate::shard::Shard;
use crate::shard::jobs::SOON_MICROS;
use crate::state::ending::deletions::Key;

/// Monotonic microseconds between checks of what receipts wait for.
const CHECK_MICROS: u64 = 1_000_000;
/// Groups that a check visits in one turn. Each may propose to complete some deletions.
const GROUPS_PER_TURN: usize = 2;
/// Receipts of one group that a check visits, and old ones that it forgets.
const VISITED_PER_CHECK: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct Receipts {
    deletions: DeletionSteps,
    redactions: RedactionSteps,
    check_at: u64,
    /// The groups that the present check has yet to visit.
    unchecked: BTreeSet<GroupId>,
    /// The last deletion that was checked for its age.
    checked: Option<Key>,
}

impl Job for Receipts {
    fn poll(&mut self, shard: &mut Shard, now: Now) {
        self.deletions.request_removals(shard, now);
        for _ in 0..GROUPS_PER_TURN {
            let Some(group) = self.unchecked.pop_first() else { return };
            self.check_group(shard, group, now);
            shard.turn.more_work = true;
        }
    }

    /// Begins a check, if one is due.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        if now.monotonic < self.check_at || !self.unchecked.is_empty() {
            return;
        }
        self.check_at = now.monotonic + CHECK_MICROS;
        self.deletions.mark_leaving(shard);
        self.checked = shard.machine.forget_old(self.checked.as_ref(), now.wall, VISITED_PER_CHECK);
        self.unchecked = shard.machine.erasing_groups();
        shard.turn.more_work |= !self.unchecked.is_empty();
    }

    fn receive(&mut self, shard: &mut Shard, notice: Notice, now: Now) -> Option<Notice> {
        match notice {
            Notice::ArchiveForgot { number, is_done } => {
                self.deletions.take_response(shard, number, is_done, now);
                self.redactions.take_response(shard, number, is_done, now);
            }
            Notice::GroupChanged(group) => self.deletions.forget_requests(group),
            Notice::ReceiptsDue(at) => self.check_at = self.check_at.min(at),
            _ => return Some(notice),
        }
        None
    }

    fn obstacle(&self, shard: &Shard) -> Option<String> {
        let absent = self.deletions.absent_archive(shard);
        let archive = absent.or_else(|| self.redactions.absent_archive(shard))?;
        Some(format!("archive {archive} has events of them and is not configured"))
    }
}

impl Receipts {
    fn check_group(&mut self, shard: &mut Shard, group: GroupId, now: Now) {
        let slot = shard.slot_of(group);
        if shard.groups[slot].is_serving() {
            self.deletions.complete_deletions(shard, slot, now);
            self.redactions.complete_redactions(shard, slot, now);
        } else if let Some(leader) = shard.groups[slot].node.status().leader
            && let Some(index) = shard.machine.unerased.erased_up_to(group)
            && leader != shard.options.cluster.own
        {
            shard.turn.sends.push((leader, PeerMessage::Erased { group, index }));
        }
    }
}
