//! Splits groups when operators double them. [`crate::state::splits`] has what that does to the
//! sessions.
//!
//! 1. The leader of a group proposes a split. From then on it
//!    [holds](crate::shard::clients::held) commands for the sessions that move.
//! 2. Each member applies the entry. The child's log begins after it, with the parent's members.
//!    Nothing is written for that: the entry is in the log before all records of the child, and
//!    makes the child again after a crash.
//! 3. The parent's leader campaigns in the child at once, and carries out what it has held when it
//!    leads.
//!
//! A member that gets the parent's snapshot in place of the entry loses the child's sessions, and
//! needs the child's snapshot too. It votes in the child meanwhile. No member whose log has the
//! entry takes that way, so the quorum that committed the entry keeps all events.
//!
//! The exception is a member whose parent is stalled by a damaged record. If its log has entries of
//! the child too, the child is *detached*: it keeps them, and casts no vote until it has installed
//! a snapshot that covers them.

use std::collections::{BTreeMap, BTreeSet};

use model::command::Command;
use model::doubling::{HashRange, Split};
use model::ids::{GroupId, Instant, Now};
use model::limits::{EARLY_MESSAGES_PER_GROUP, SPLITS_PER_SHARD};
use raft::{Body, Entry, EntryId, Index, Life, Message, NodeId, Restored, Role, Snapshot};

use crate::files::file_set::Barrier;
use crate::shard::groups::group::{Group, open_node};
use crate::shard::jobs::{Next, Notice};
use crate::shard::{GroupSlot, Shard};
use crate::state::splits::Lineage;

/// Splits that are under way. Groups are named by their slots.
#[derive(Debug, Default)]
pub(crate) struct Splitting {
    /// Groups whose split this node has proposed and not applied yet, with the entry.
    proposed: BTreeMap<GroupSlot, Index>,
    /// New groups in which this node campaigns as the leader of their parents, and until when it
    /// expects to win.
    campaigns: BTreeMap<GroupSlot, Instant>,
    /// Messages for groups whose parents are about to split here, the newest of each sender.
    early: BTreeMap<GroupSlot, BTreeMap<NodeId, Message>>,
    /// Entries that the log held at the start for groups that their parents have yet to make again.
    parked: BTreeMap<GroupSlot, ParkedLog>,
    /// Groups that do not exist here, and whose members this process has asked what it may have
    /// lost.
    asked: BTreeSet<GroupSlot>,
    /// When a group last began here by an entry.
    pub(crate) last_begun: Barrier,
}

#[derive(Debug)]
pub(crate) struct ParkedLog {
    pub(crate) entries: Vec<Entry>,
    /// The last of them that the log records as committed.
    pub(crate) commit: Option<EntryId>,
}

impl Splitting {
    /// Keeps entries of a group until it exists again.
    pub(crate) fn park(&mut self, slot: GroupSlot, log: ParkedLog) {
        self.parked.insert(slot, log);
    }

    pub(crate) fn is_parked(&self, slot: GroupSlot) -> bool {
        self.parked.contains_key(&slot)
    }

    pub(crate) fn has_parked(&self) -> bool {
        !self.parked.is_empty()
    }

    pub(crate) fn is_proposed(&self, slot: GroupSlot) -> bool {
        self.proposed.contains_key(&slot)
    }

    /// Whether this node led the group's sessions a moment ago, and is about to lead them again.
    pub(crate) fn campaigns_in(&self, slot: GroupSlot) -> bool {
        self.campaigns.contains_key(&slot)
    }

    /// The slots of all such groups.
    pub(crate) fn campaigns(&self) -> impl Iterator<Item = GroupSlot> {
        self.campaigns.keys().copied()
    }

    fn running(&self) -> usize {
        self.proposed.len() + self.campaigns.len()
    }
}

impl Shard {
    /// Adds the groups that some doublings bring.
    pub(crate) fn grow(&mut self, doublings: u8) {
        let last = self.groups.iter().next_back().expect("every shard has a group").id;
        if doublings <= self.options.placement.made_by(last) {
            return;
        }
        for id in self.options.groups_after(doublings).skip(self.groups.len()) {
            let mut group = Group::empty(&self.options, id);
            (group.wanted, group.is_expected) = (self.wanted(id), true);
            group.awake = false;
            let slot = self.groups.push(group);
            self.note_activity(slot);
        }
    }

    /// The slot of a group that another node names; `None` if it is none of this shard. That node
    /// may have learnt of a doubling first.
    pub(crate) fn slot_of_named(&mut self, group: GroupId) -> Option<GroupSlot> {
        self.options.has(group).then(|| {
            self.grow(self.options.placement.made_by(group));
            self.slot_of(group)
        })
    }

    /// Proposes the splits that are due in groups that this node leads, a few at a time. A
    /// doubling is ordered only once all nodes can read that command, so a member may be away.
    pub(crate) fn order_splits(&mut self, now: Now) {
        let doublings = self.targets.doublings;
        if !doublings.is_running() {
            return;
        }
        for slot in self.active_groups.involved.to_vec() {
            if SPLITS_PER_SHARD <= self.splitting.running() {
                return;
            }
            let group = &self.groups[slot];
            if !group.is_serving() {
                continue;
            }
            let is_due = self.machine.splits.range(group.id).doublings + 1 == doublings.ordered
                && !self.splitting.is_proposed(slot)
                && !group.node.membership().is_joint();
            if is_due {
                let index = group.node.status().last.next();
                let split = Split { doubling: doublings.ordered };
                self.propose_own(slot, Command::Split(Box::new(split)), now);
                if self.groups[slot].node.status().last == index {
                    self.splitting.proposed.insert(slot, index);
                    self.turn.next = Next::Again;
                }
            }
        }
    }

    /// Ends the splits that are complete or have failed, and carries out what has waited for
    /// them.
    pub(crate) fn end_splits(&mut self, now: Now) {
        let (groups, own) = (&self.groups, self.options.cluster.own);
        let before = self.splitting.running();
        self.splitting.proposed.retain(|slot, index| {
            groups[*slot].is_serving() && groups[*slot].applied().index < *index
        });
        self.splitting.campaigns.retain(|slot, until| {
            let group = &groups[*slot];
            let may_win = match group.node.status().leader {
                Some(leader) if leader != own => false,
                // Without rivals only the disk decides how long it takes.
                _ => now.monotonic < *until || group.node.membership().voters == [own],
            };
            may_win && !group.is_serving()
        });
        let has_ended = self.splitting.running() < before;
        self.release_held(has_ended, now);
        if has_ended {
            self.order_splits(now);
        }
    }

    /// Begins the group that its parent's entry has just made. `was_serving` is set if this node
    /// proposed the entry.
    pub(crate) fn begin_child(
        &mut self,
        parent: GroupSlot,
        child: GroupId,
        was_serving: bool,
        now: Now,
    ) {
        let placement = self.options.placement;
        let doublings = placement.made_by(child);
        self.grow(doublings);
        let (slot, of_parent) = (self.slot_of(child), &self.groups[parent]);
        // The parent's node has not been told yet that the entries of this turn are applied.
        let last = of_parent.applied();
        let start = Snapshot { last, membership: of_parent.node.membership_at(last.index) };
        // Otherwise an earlier process may have begun the child, and what it acknowledged there may
        // be lost.
        let is_first_time = of_parent.rejoined_at.is_some_and(|index| index < last.index);
        let (leads, parent) = (of_parent.node.status().role == Role::Leader, of_parent.id);
        if let Some(log) = self.splitting.parked.remove(&slot) {
            self.unpark(slot, &start, log);
        } else {
            self.groups[slot].node.inherit(&start);
            if !is_first_time {
                self.ask_members_once(slot, None);
            }
        }
        self.splitting.asked.remove(&slot);
        self.splitting.last_begun = self.files.barrier();
        let group = &mut self.groups[slot];
        group.note_begun();
        group.note_installed(&start);
        if is_first_time && !group.node.is_rejoining() {
            group.rejoined_at = Some(last.index);
        }
        if leads {
            group.node.campaign();
        }
        if was_serving || group.node.membership().voters == [self.options.cluster.own] {
            let until = now.monotonic + self.options.cluster.timing.election_timeout();
            self.splitting.campaigns.insert(slot, until);
        }
        self.tails.split_watches(parent, HashRange { group: child, doublings });
        self.queries.lists.split(parent, child);
        self.turn.notices.push_back(Notice::GroupChanged(parent));
        for message in self.splitting.early.remove(&slot).unwrap_or_default().into_values() {
            self.raft_message(slot, message);
        }
        self.wake(slot);
    }

    /// Gives a group the entries that it had before the start.
    fn unpark(&mut self, slot: GroupSlot, start: &Snapshot, log: ParkedLog) {
        let ParkedLog { entries, commit } = log;
        self.log_reads.entries += entries.len() as u64;
        self.log_reads.unapplied += entries.len() as u64;
        let group = &mut self.groups[slot];
        let restored = Restored {
            hard_state: group.node.hard_state(),
            snapshot: start.clone(),
            entries,
            tail_uncertain: Some(Life(self.options.life)),
        };
        group.node = open_node(&self.options, group.id, restored);
        if let Some(entry) = commit {
            group.commit_known(entry);
        }
        self.log_reads.add(slot, group);
        let (placement, id) = (self.options.placement, group.id);
        for doubling in placement.made_by(id) + 1..=placement.doublings_max() {
            self.resume_split(self.slot_of(placement.child(id, doubling)));
        }
    }

    /// Commits the entries that made the groups whose entries are parked. A group's records prove
    /// that its parent's entry was committed, so no leader is needed for that.
    pub(crate) fn resume_splits(&mut self) {
        let parked: Vec<GroupSlot> = self.splitting.parked.keys().copied().collect();
        parked.into_iter().for_each(|slot| self.resume_split(slot));
    }

    fn resume_split(&mut self, child: GroupSlot) {
        let Some(first) = self.splitting.parked.get(&child).and_then(|it| it.entries.first())
        else {
            return;
        };
        let Some(parent) = self.options.placement.parent(self.groups[child].id) else { return };
        let (index, slot) = (Index(first.index.0 - 1), self.slot_of(parent));
        let group = &mut self.groups[slot];
        if let Some(term) = group.node.term_at(index) {
            group.commit_known(EntryId { term, index });
            self.wake(slot);
        }
    }

    /// Whether a group's entries are parked, and its ancestor here has skipped the split.
    fn is_detached(&self, slot: GroupSlot) -> bool {
        let (splits, group) = (&self.machine.splits, self.groups[slot].id);
        self.splitting.is_parked(slot) && splits.home_of_slot(group.0) != splits.nearest(group.0)
    }

    /// Whether a group may take a snapshot that ends at this entry or later.
    pub(crate) fn accepts_snapshot(&self, slot: GroupSlot, last: EntryId) -> bool {
        let parked = self.splitting.parked.get(&slot).and_then(|log| log.entries.last());
        parked.is_none_or(|entry| self.is_detached(slot) && entry.id() <= last)
    }

    /// Has the leaders of detached children contact this node, even if they are quiet or have
    /// removed it. The entries of such a child keep the log from being recycled.
    pub(crate) fn ask_for_detached(&mut self) {
        let parked = self.splitting.parked.keys().copied();
        for slot in parked.filter(|slot| self.is_detached(*slot)).collect::<Vec<_>>() {
            let linked: Vec<NodeId> = self.neighbours.linked().collect();
            self.groups[slot].node.ask_others_whether_member(&linked);
            self.wake(slot);
        }
    }

    /// Commits the split that a descendant's snapshot has proved. A leader with a gap sends no
    /// snapshot, so it could wait for ever for a quorum that needs one.
    pub(crate) fn close_gap(&mut self, slot: GroupSlot) {
        let group = &mut self.groups[slot];
        if let Some(entry) = self.machine.splits.next_split(group.id)
            && group.replica.is_running()
            && group.commit_known(entry)
        {
            self.wake(slot);
        }
    }

    /// Has a group that did not exist at the start ask its members what this node may have lost,
    /// before it votes.
    fn ask_members_once(&mut self, slot: GroupSlot, contact: Option<NodeId>) {
        if self.splitting.asked.insert(slot) {
            let node = &mut self.groups[slot].node;
            node.begin_rejoin(Life(self.options.life), contact);
            if self.options.cluster.is_copy {
                node.await_all_answers();
            }
        }
    }

    /// Handles a message for a group that does not exist on this node.
    pub(crate) fn message_before_split(&mut self, slot: GroupSlot, message: Message) {
        let group = self.groups[slot].id;
        let is_question = matches!(message.body, Body::Rejoin { .. } | Body::RejoinReply { .. });
        if self.splitting.is_parked(slot) {
            // The empty node knows nothing of the entries that this one has acknowledged.
            if self.is_detached(slot)
                && matches!(message.body, Body::Append { .. } | Body::Quiesce { .. })
            {
                self.request_snapshot(slot, message.from);
            }
        } else if is_question {
            self.raft_message(slot, message);
        } else if self.is_about_to_split(group) {
            // An answer now would make a leader send a snapshot, or delay an election.
            let early = self.splitting.early.entry(slot).or_default();
            if early.len() < EARLY_MESSAGES_PER_GROUP && message.bytes() <= SMALL_MESSAGE_BYTES {
                early.insert(message.from, message);
            }
        } else {
            if matches!(
                message.body,
                Body::PreVoteRequest { .. }
                    | Body::VoteRequest { .. }
                    | Body::Append { .. }
                    | Body::Quiesce { .. }
            ) {
                self.ask_members_once(slot, Some(message.from));
            }
            self.raft_message(slot, message);
        }
    }

    /// Whether the ancestor that has a group's sessions here follows a leader, and so will come to
    /// the split.
    fn is_about_to_split(&self, group: GroupId) -> bool {
        let splits = &self.machine.splits;
        let nearest = splits.nearest(group.0);
        let ancestor = &self.groups[self.slot_of(nearest)];
        splits.home_of_slot(group.0) == nearest
            && ancestor.is_hosted(self.options.cluster.own)
            && ancestor.node.status().leader.is_some()
    }

    /// Gives a group the lineage of a snapshot, or of entries that it skips. If the group begins by
    /// that, the ancestor that had its sessions is left with a gap: its snapshots and watches would
    /// be incomplete.
    pub(crate) fn take_lineage(
        &mut self,
        slot: GroupSlot,
        lineage: Lineage,
        skips_entries: bool,
        now: Now,
    ) {
        let (group, splits) = (self.groups[slot].id, &self.machine.splits);
        if !splits.exists(group) {
            let ancestor = splits.nearest(group.0);
            self.drop_exports(self.slot_of(ancestor), now);
            self.tails.end_watches(ancestor);
            self.turn.notices.push_back(Notice::GroupChanged(ancestor));
            self.groups[slot].note_begun();
            self.ask_members_once(slot, None);
            self.splitting.asked.remove(&slot);
            self.splitting.early.remove(&slot);
            self.splitting.parked.remove(&slot);
        }
        self.machine.take_range(group, lineage, skips_entries);
        self.grow(self.machine.splits.most());
    }
}

/// Bytes of a message that is kept until a split is applied. Votes and a new leader's first
/// append fit.
const SMALL_MESSAGE_BYTES: usize = 4096;
