//! Drops the sessions of groups that have moved to other nodes. They would take memory and disk for
//! ever, and this node would not learn of their deletion.
//!
//! The group's Raft node keeps its term, its vote and the position of its log: it must go on
//! refusing candidates that lack the entry which removed it. But that position no longer stands for
//! a state. So if the group comes back, the node takes no entries, and asks the leader for a
//! snapshot.

use std::collections::BTreeMap;

use model::api::TailEnd;
use model::command::{ArchivedCommand, Decoded, Decoder};
use model::ids::{Now, SessionId};
use model::limits::CLEANUP_SECONDS;
use raft::{Content, Entry, Index, Life, Restored, Snapshot, Term};

use super::{Job, Notice};
use crate::cluster::tag;
use crate::files::file_set::locks::{Lock, Token};
use crate::shard::Shard;
use crate::shard::groups::group::{Group, open_node};
use crate::state::divisions::Lineage;
use crate::state::residency::holds::Hold;

const SESSIONS_PER_TURN: usize = 256;

/// Groups are named by their slots.
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    /// Groups that had left at the last check, with their last applied entries.
    left: BTreeMap<usize, Index>,
    check_at: u64,
    /// Groups whose sessions are being dropped.
    dropping: Vec<usize>,
    lock: Option<Token>,
    /// A group whose records are in memory for that, or are being loaded.
    held: Option<(usize, Index, Hold)>,
}

impl Job for Cleanup {
    /// Drops some sessions.
    fn poll(&mut self, shard: &mut Shard, _: Now) {
        if let Some((.., hold)) = &mut self.held {
            shard.turn.more_work |= shard.machine.load_held(&mut shard.pages, hold);
        }
        let Some(slot) = self.dropping.last() else { return };
        let sessions = &shard.machine.sessions;
        let slots = shard.machine.by_group.newest_first(shard.groups[*slot].id);
        let present = slots.filter(|slot| !sessions.is_gone(*slot)).take(SESSIONS_PER_TURN);
        let ids: Vec<SessionId> = present.map(|slot| sessions.id(slot).clone()).collect();
        if ids.len() < SESSIONS_PER_TURN {
            self.dropping.pop();
        }
        for id in ids {
            let place = shard.machine.remove(id.as_str());
            shard.tails.close_session(place, TailEnd::Lost, &mut shard.machine);
        }
        if self.dropping.is_empty() {
            shard.files.locks.set(&mut self.lock, Lock::Dropping, false);
            self.held.take().into_iter().for_each(|(.., hold)| shard.machine.release(hold));
        }
        shard.turn.more_work = true;
    }

    /// Begins to drop the groups that had left at the last check too. One that comes back sooner
    /// needs no snapshot.
    fn tick(&mut self, shard: &mut Shard, now: Now) {
        let (locks, machine) = (&shard.files.locks, &shard.machine);
        // That pass waits for parked entries, which may wait for the drop of their parent.
        let erases_leftovers = machine.residency.holds.erased.is_some()
            && machine.leftovers.are_in_pass()
            && !shard.dividing.has_parked();
        let is_locked = !locks.is_available(Lock::Dropping) || erases_leftovers;
        if now.monotonic < self.check_at || is_locked {
            return;
        }
        let pause = shard.options.erase_pause_micros.min(CLEANUP_SECONDS * 1_000_000);
        self.check_at = now.monotonic + pause;
        let former = shard.active_groups.former.to_vec().into_iter();
        let left = former.filter(|slot| has_left(shard, *slot));
        let left = left.map(|slot| (slot, shard.groups[slot].applied().1)).collect();
        let mut due = std::mem::replace(&mut self.left, left);
        due.retain(|slot, applied| self.left.get(slot) == Some(applied));
        let stale = self.held.take_if(|(slot, applied, _)| due.get(slot) != Some(applied));
        stale.into_iter().for_each(|(.., hold)| shard.machine.release(hold));
        for (slot, applied) in due {
            if self.prepare_drop(shard, slot, applied) {
                self.left.remove(&slot);
                self.begin_drop(shard, slot, now);
            } else {
                self.check_at = now.monotonic;
            }
        }
    }
}

impl Cleanup {
    /// Loads the records of one group at a time. Returns whether memory answers for all of them.
    fn prepare_drop(&mut self, shard: &mut Shard, slot: usize, applied: Index) -> bool {
        if shard.machine.residency.tables.files.is_empty() {
            return true;
        }
        let range = shard.machine.divisions.range(shard.groups[slot].id);
        let new = || (slot, applied, shard.machine.hold(range));
        let (held, _, hold) = self.held.get_or_insert_with(new);
        if *held != slot || !hold.is_loaded() {
            return false;
        }
        let supersedes = hold.has_losses() && shard.files.locks.try_supersede();
        if supersedes {
            shard.machine.supersede(range);
        }
        // A group that only waits for a read must not skip a division.
        supersedes || !(hold.has_losses() || shard.groups[slot].is_loading())
    }

    fn begin_drop(&mut self, shard: &mut Shard, slot: usize, now: Now) {
        shard.drop_exports(slot, now);
        let lineage = committed_lineage(shard, slot);
        let group = &mut shard.groups[slot];
        let last = last_committed(group);
        let snapshot = Snapshot { last, membership: group.node.membership_at(last.1) };
        if group.applied() != last {
            group.skip_committed(last.1);
            group.note_installed(&snapshot);
            shard.machine.merges.remove(&group.id);
        }
        // Entries behind the removal hold events too. No quorum has counted this node for them.
        let restored = Restored {
            hard_state: group.node.hard_state(),
            snapshot,
            entries: Vec::new(),
            tail_uncertain: group.node.is_rejoining().then_some(Life(shard.options.life)),
        };
        group.node = open_node(&shard.options, group.id, restored);
        group.note_dropped();
        shard.machine.leftovers.add(shard.machine.divisions.range(group.id));
        shard.machine.forget_deletions(group.id);
        shard.machine.recent.forget(group.id);
        shard.turn.notices.push_back(Notice::GroupChanged(group.id));
        shard.take_lineage(slot, lineage, true, now);
        self.dropping.push(slot);
        shard.files.locks.set(&mut self.lock, Lock::Dropping, true);
        shard.facts.groups_dropped += 1;
        shard.turn.more_work = true;
        shard.wake(slot);
    }
}

/// The last entry that a group has applied, or waits to apply. A damaged record stalls a group that
/// has left for good, since it follows no leader that could heal it.
fn last_committed(group: &Group) -> (Term, Index) {
    group.committed().last().map_or(group.applied(), Entry::position)
}

/// A group's lineage, with the divisions that it waits to apply.
fn committed_lineage(shard: &Shard, slot: usize) -> Lineage {
    let (group, mut decoder) = (&shard.groups[slot], Decoder::default());
    let mut lineage = shard.machine.divisions.lineage(group.id).to_vec();
    for entry in group.committed() {
        if let Content::Command(payload) = &entry.content
            && let Ok(Decoded::Other(ArchivedCommand::Divide(divide))) = decoder.decode(payload)
            && usize::from(divide.doubling) == lineage.len() + 1
        {
            lineage.push(entry.position());
        }
    }
    lineage
}

/// Whether this node has state of a group, knows that its removal is committed, and has nothing
/// more to do in it.
fn has_left(shard: &Shard, slot: usize) -> bool {
    let (group, own) = (&shard.groups[slot], shard.options.cluster.own);
    let (applied, status) = (group.applied().1, group.node.status());
    let has_state = || {
        applied < status.last
            || 0 < shard.machine.by_group.len(group.id)
            || shard.machine.deletions.has_group(group.id)
            || (shard.machine.residency.is_converted
                && !group.replica.is_dropped()
                && Index(0) < applied)
    };
    let is_idle = || {
        !(group.awake || group.has_waiting() || group.has_reads())
            && (applied == status.committed || group.is_loading())
            && last_committed(group).1 == status.committed
            && shard.log_writes.waiting.iter().all(|write| write.slot != slot)
    };
    !group.wanted.contains(&tag(own))
        && shard.targets.complete
        && group.node.is_outside()
        && has_state()
        && is_idle()
        && !group.is_member_since(own, status.committed)
}
