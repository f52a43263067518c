//! Drops the sessions of groups that have moved to other nodes. They would take memory and disk for
//! ever, and this node would not learn of their deletion.
//!
//! The group's Raft node keeps its term, its vote and the position of its log: it must go on
//! refusing candidates that lack the entry which removed it. But that position no longer stands for
//! a state. So if the group comes back, the node takes no entries, and asks the leader for a
//! snapshot.

use std::collections::{BTreeMap, VecDeque};

use model::api::TailEnd;
use model::command::{ArchivedCommand, Decoded, Decoder};
use model::ids::{Instant, Now, SessionId};
use model::limits::CLEANUP_INTERVAL;
use raft::{Content, Entry, EntryId, Index, Life, Restored, Snapshot};

use super::{Next, Notice};
use crate::base::slot_set::SlotSet;
use crate::cluster::tag;
use crate::files::file_set::locks::{Lock, Locks, Token};
use crate::readers::tails::Tails;
use crate::shard::disk::log_writes::LogWrites;
use crate::shard::groups::group::{Group, Groups, open_node};
use crate::shard::{GroupSlot, Options};
use crate::state::machine::Machine;
use crate::state::residency::holds::{Hold, HoldReason};
use crate::state::splits::Lineage;
use crate::tables::cache::PageCache;

const SESSIONS_PER_TURN: usize = 256;

/// Groups are named by their slots.
#[derive(Debug, Default)]
pub(crate) struct Cleanup {
    /// Groups that had left at the last check, with their last applied entries.
    left: BTreeMap<GroupSlot, Index>,
    check_at: Instant,
    /// Groups whose sessions are being dropped.
    dropping: Vec<GroupSlot>,
    lock: Option<Token>,
    /// A group whose records are in memory for that, or are being loaded.
    held: Option<(GroupSlot, Index, Hold)>,
}

pub(crate) struct Parts<'a> {
    pub(crate) options: &'a Options,
    pub(crate) groups: &'a mut Groups,
    pub(crate) former: &'a SlotSet<GroupSlot>,
    pub(crate) log_writes: &'a LogWrites,
    pub(crate) machine: &'a mut Machine,
    pub(crate) pages: &'a mut PageCache,
    pub(crate) tails: &'a mut Tails,
    pub(crate) locks: &'a mut Locks,
    pub(crate) notices: &'a mut VecDeque<Notice>,
    pub(crate) has_parked_entries: bool,
    pub(crate) are_targets_complete: bool,
}

impl Cleanup {
    /// Drops some sessions.
    pub(crate) fn poll(&mut self, parts: &mut Parts, _: Now) -> Next {
        let load = |(.., hold): &mut (_, _, Hold)| parts.machine.load_held(parts.pages, hold);
        let next = self.held.as_mut().map(load).map_or(Next::ASLEEP, Next::again_if);
        let Some(slot) = self.dropping.last() else { return next };
        assert!(parts.groups[*slot].replica.is_dropped(), "no entry will need the sessions");
        let sessions = &parts.machine.sessions;
        let slots = parts.machine.by_group.newest_first(parts.groups[*slot].id);
        let present = slots.filter(|slot| !sessions.is_gone(*slot)).take(SESSIONS_PER_TURN);
        let ids: Vec<SessionId> = present.map(|slot| sessions.id(slot).clone()).collect();
        if ids.len() < SESSIONS_PER_TURN {
            self.dropping.pop();
        }
        for id in ids {
            let place = parts.machine.remove(id.as_str());
            parts.tails.close_session(place, TailEnd::Lost, parts.machine);
        }
        if self.dropping.is_empty() {
            parts.locks.set(&mut self.lock, Lock::Dropping, false);
            self.held.take().into_iter().for_each(|(.., hold)| parts.machine.release(hold));
        }
        Next::Again
    }

    /// Returns the groups to [drop](Self::begin_drop) now. They had left at the last check too,
    /// since one that comes back sooner needs no snapshot.
    pub(crate) fn tick(&mut self, parts: &mut Parts, now: Now) -> Vec<GroupSlot> {
        // That pass waits for parked entries, which may wait for the drop of their parent.
        let erases_leftovers = parts.machine.residency.holds.get(HoldReason::Erasure).is_some()
            && parts.machine.leftovers.are_in_pass()
            && !parts.has_parked_entries;
        let is_locked = !parts.locks.is_available(Lock::Dropping) || erases_leftovers;
        if now.monotonic < self.check_at || is_locked {
            return Vec::new();
        }
        let pause = parts.options.erase_pause.min(CLEANUP_INTERVAL);
        self.check_at = now.monotonic + pause;
        let former = parts.former.to_vec().into_iter();
        let left = former.filter(|slot| has_left(parts, *slot));
        let left = left.map(|slot| (slot, parts.groups[slot].applied().index)).collect();
        let mut due = std::mem::replace(&mut self.left, left);
        due.retain(|slot, applied| self.left.get(slot) == Some(applied));
        let stale = self.held.take_if(|(slot, applied, _)| due.get(slot) != Some(applied));
        stale.into_iter().for_each(|(.., hold)| parts.machine.release(hold));
        let count = due.len();
        due.retain(|slot, applied| self.prepare_drop(parts, *slot, *applied));
        if due.len() < count {
            self.check_at = now.monotonic;
        }
        due.into_keys().collect()
    }

    /// Loads the records of one group at a time. Returns whether memory answers for all of them.
    fn prepare_drop(&mut self, parts: &mut Parts, slot: GroupSlot, applied: Index) -> bool {
        if parts.machine.residency.tables.files.is_empty() {
            return true;
        }
        let range = parts.machine.splits.range(parts.groups[slot].id);
        let new = || (slot, applied, parts.machine.hold(range));
        let (held, _, hold) = self.held.get_or_insert_with(new);
        if *held != slot || !hold.is_loaded() {
            return false;
        }
        let supersedes = hold.has_losses() && parts.locks.try_supersede();
        if supersedes {
            parts.machine.supersede(range);
        }
        // A group that only waits for a read must not skip a split.
        supersedes || !(hold.has_losses() || parts.groups[slot].is_loading())
    }

    /// Drops the entries of a group that sends no snapshot. Returns the lineage that it must take.
    pub(crate) fn begin_drop(&mut self, parts: &mut Parts, slot: GroupSlot) -> Lineage {
        parts.locks.set(&mut self.lock, Lock::Dropping, true);
        let lineage = committed_lineage(parts, slot);
        let group = &mut parts.groups[slot];
        let last = last_committed(group);
        let is_member = group.is_member_since(parts.options.cluster.own, last.index);
        assert!(!is_member, "only a node whose removal is committed drops a group");
        let snapshot = Snapshot { last, membership: group.node.membership_at(last.index) };
        if group.applied() != last {
            group.skip_committed(last.index);
            group.note_installed(&snapshot);
            parts.machine.merges.remove(&group.id);
        }
        // Entries behind the removal hold events too. No quorum has counted this node for them.
        let restored = Restored {
            hard_state: group.node.hard_state(),
            snapshot,
            entries: Vec::new(),
            tail_uncertain: group.node.is_rejoining().then_some(Life(parts.options.life)),
        };
        group.node = open_node(parts.options, group.id, restored);
        group.note_dropped();
        parts.machine.leftovers.add(parts.machine.splits.range(group.id));
        parts.machine.forget_deletions(group.id);
        parts.machine.recent.forget(group.id);
        parts.notices.push_back(Notice::GroupChanged(group.id));
        self.left.remove(&slot);
        self.dropping.push(slot);
        lineage
    }
}

/// The last entry that a group has applied, or waits to apply. A damaged record stalls a group that
/// has left for good, since it follows no leader that could heal it.
fn last_committed(group: &Group) -> EntryId {
    group.committed().last().map_or(group.applied(), Entry::id)
}

/// A group's lineage, with the splits that it waits to apply.
fn committed_lineage(parts: &Parts, slot: GroupSlot) -> Lineage {
    let (group, mut decoder) = (&parts.groups[slot], Decoder::default());
    let mut lineage = parts.machine.splits.lineage(group.id).to_vec();
    for entry in group.committed() {
        if let Content::Command(payload) = &entry.content
            && let Ok(Decoded::Other(ArchivedCommand::Split(split))) = decoder.decode(payload)
            && usize::from(split.doubling) == lineage.len() + 1
        {
            lineage.push(entry.id());
        }
    }
    lineage
}

/// Whether this node has state of a group, knows that its removal is committed, and has nothing
/// more to do in it.
fn has_left(parts: &Parts, slot: GroupSlot) -> bool {
    let (group, own) = (&parts.groups[slot], parts.options.cluster.own);
    let (applied, status) = (group.applied().index, group.node.status());
    let has_state = || {
        applied < status.last
            || 0 < parts.machine.by_group.len(group.id)
            || parts.machine.deletions.has_group(group.id)
            || (!group.replica.is_dropped() && Index(0) < applied)
    };
    let is_idle = || {
        !(group.awake || group.has_waiting() || group.has_reads())
            && (applied == status.committed || group.is_loading())
            && last_committed(group).index == status.committed
            && parts.log_writes.waiting.iter().all(|write| write.slot != slot)
    };
    !group.wanted.contains(&tag(own))
        && parts.are_targets_complete
        && group.node.is_outside()
        && has_state()
        && is_idle()
        && !group.is_member_since(own, status.committed)
}
