//! Which groups have something to do. Most groups are quiet most of the time, so no work at a tick
//! visits all of them. In a large cluster a node has no part in most groups, so work that is done
//! each second visits only the others. Whatever changes a group wakes it, and the sets here are
//! updated after each turn of a woken group.

use std::collections::{BTreeMap, VecDeque};

use model::cluster::NameTag;
use model::ids::{Duration, Instant, Now};
use model::limits::{DEPOSED_WAIT, FORWARD_SECONDS};
use model::request::LeaderTerm;
use raft::{Index, NodeId, Role};

use crate::base::slot_set::SlotSet;
use crate::cluster::route::TIMEOUT_WITHOUT_QUORUM;
use crate::cluster::tag;
use crate::effect::Lack;
use crate::shard::disk::log_writes::LogWrites;
use crate::shard::groups::group::{Group, Groups};
use crate::shard::{GroupSlot, Shard};

/// How long reads wait at a follower for entries that it has yet to apply; then the leader is
/// asked.
const BEHIND_TIMEOUT: Duration = Duration::from_millis(500);

/// Slots of groups that need work, some even when no input arrives for them.
#[derive(Debug, Default)]
pub(crate) struct ActiveGroups {
    /// Groups to process before the turn ends.
    pub(crate) awake: Vec<GroupSlot>,
    /// Groups that have more committed entries than a turn applies, in the order of their turns.
    pub(crate) behind: VecDeque<GroupSlot>,
    /// Groups whose next entry waits for pages of tables.
    pub(crate) loading: Vec<GroupSlot>,
    /// Groups in which this node has a part, or should have one.
    pub(crate) involved: SlotSet<GroupSlot>,
    /// Groups that this node has had entries of, and is no member of.
    pub(crate) former: SlotSet<GroupSlot>,
    /// Groups that count ticks.
    pub(crate) ticking: SlotSet<GroupSlot>,
    /// Groups without a leader, and those that have come to this node or left it since the last
    /// check of the hosting.
    pub(crate) unsteady: SlotSet<GroupSlot>,
    /// Groups whose leader, term or commit index may have changed since the driver last asked.
    leader_changes: SlotSet<GroupSlot>,
    /// Groups that [show every acknowledged write](Group::shows_all).
    showing_all: SlotSet<GroupSlot>,
    /// How often that set has changed.
    pub(crate) showing_changes: u64,
    /// Groups with waiting requests or reads.
    waiting: SlotSet<GroupSlot>,
    /// Groups that this node cannot serve as it should: it is not a full member, they cannot
    /// commit, or it is behind. The value is the time from which on the group counts as failing.
    failing: BTreeMap<GroupSlot, Instant>,
    /// The time of the last tick.
    now: Instant,
}

impl ActiveGroups {
    /// For groups whose state is not known yet.
    pub(crate) fn new(groups: &Groups, own: NodeId) -> ActiveGroups {
        let mut active_groups =
            ActiveGroups { awake: groups.slots().collect(), ..ActiveGroups::default() };
        for (slot, group) in groups.slots().zip(groups.iter()) {
            if is_involved(group, own) {
                active_groups.involved.put(slot, true);
                active_groups.unsteady.put(slot, true);
                active_groups.failing.insert(slot, Instant::ZERO);
            }
        }
        active_groups
    }

    /// Slots of groups that this node cannot serve as it should.
    pub(crate) fn failing(&self) -> impl Iterator<Item = GroupSlot> {
        self.failing.iter().filter(|(_, from)| **from <= self.now).map(|(slot, _)| *slot)
    }

    /// Slots of the groups that showed every acknowledged write after their last turns.
    pub(crate) fn showing_all(&self) -> impl Iterator<Item = GroupSlot> {
        self.showing_all.iter().filter(|slot| self.involved.contains(*slot))
    }

    #[inline]
    pub(crate) fn has_leader_changes(&self) -> bool {
        0 < self.leader_changes.len()
    }

    /// See [`Shard::is_ready`].
    pub(crate) fn is_ready(&self, log_writes: &LogWrites) -> bool {
        self.failing().next().is_none() && !log_writes.lacks_room
    }

    /// Has the group processed before the turn ends.
    pub(crate) fn wake(&mut self, groups: &mut Groups, slot: GroupSlot) {
        groups[slot].only_appends = false;
        self.wake_for_entries(groups, slot);
    }

    /// The same after a proposal or a write, which change only the group's log.
    pub(crate) fn wake_for_entries(&mut self, groups: &mut Groups, slot: GroupSlot) {
        if !std::mem::replace(&mut groups[slot].awake, true) {
            self.awake.push(slot);
        }
    }

    /// Which of the sets have a group.
    fn sets_of(&self, slot: GroupSlot) -> ([bool; 4], Option<Instant>) {
        let sets = [&self.involved, &self.former, &self.ticking, &self.unsteady];
        (sets.map(|set| set.contains(slot)), self.failing.get(&slot).copied())
    }

    /// Records why a group cannot be served. After a change of leader, or with a short lag, a group
    /// does not count as failing yet: requests wait that long for a leader.
    fn note_lack(&mut self, slot: GroupSlot, lack: Option<Lack>) {
        match lack {
            None => {
                self.failing.remove(&slot);
            }
            Some(Lack::Leader | Lack::Progress) => {
                self.failing.entry(slot).or_insert(self.now + TIMEOUT_WITHOUT_QUORUM);
            }
            Some(Lack::Membership | Lack::Room) => {
                self.failing.insert(slot, Instant::ZERO);
            }
        }
    }
}

impl Shard {
    /// Reports each group whose leader has changed since the last call. The leader is `None` if
    /// this node hears none. An active follower also reports its commit index at each tick.
    pub fn take_leader_changes(&mut self, mut report: impl FnMut(Option<NameTag>, LeaderTerm)) {
        for slot in std::mem::take(&mut self.active_groups.leader_changes).iter() {
            let group = &self.groups[slot];
            let own = group.shows_all().then_some(self.options.cluster.own);
            report(group.followed.or(own).map(tag), group.leader_term());
        }
    }

    pub(crate) fn wake(&mut self, slot: GroupSlot) {
        self.active_groups.wake(&mut self.groups, slot);
    }

    /// Updates the sets after a group's turn.
    pub(crate) fn note_activity(&mut self, slot: GroupSlot) {
        let (group, own) = (&mut self.groups[slot], self.options.cluster.own);
        if group.node.is_quiet() {
            group.release_memory();
        }
        let status = group.node.status();
        let is_silent = |leader| leader != own && !self.neighbours.is_alive(leader, group.id);
        group.is_leader_silent = status.leader.is_some_and(is_silent);
        let active_groups = &mut self.active_groups;
        let followed = status.leader.filter(|leader| *leader != own && !group.is_leader_silent);
        if std::mem::replace(&mut group.followed, followed) != followed {
            active_groups.leader_changes.put(slot, true);
        }
        if active_groups.showing_all.contains(slot) != group.shows_all() {
            active_groups.showing_all.put(slot, group.shows_all());
            active_groups.showing_changes += 1;
            active_groups.leader_changes.put(slot, true);
        }
        active_groups.involved.put(slot, is_involved(group, own));
        let is_former = status.last != Index(0) && group.node.is_outside();
        active_groups.former.put(slot, is_former);
        active_groups.ticking.put(slot, !is_quiet(group));
        active_groups.unsteady.put(slot, !group.is_steady(own));
        active_groups.waiting.put(slot, group.has_waiting() || group.has_reads());
        let lack = group.lack(own);
        let is_lagging = lack.is_some() && !group.is_ready() && !group.node.knows_all();
        group.lagging_since = is_lagging.then(|| group.lagging_since.unwrap_or(active_groups.now));
        active_groups.note_lack(slot, lack);
    }

    /// The same for a group that [only appends](Group::only_appends).
    pub(crate) fn note_waiting(&mut self, slot: GroupSlot) {
        let group = &self.groups[slot];
        self.active_groups.waiting.put(slot, group.has_waiting() || group.has_reads());
        if cfg!(any(test, debug_assertions)) {
            let before = self.active_groups.sets_of(slot);
            self.note_activity(slot);
            assert_eq!(before, self.active_groups.sets_of(slot), "appends change no other set");
        }
    }

    /// The groups in which this node has a part or should have one, as of the last turn.
    pub(crate) fn involved(&self) -> impl Iterator<Item = &Group> {
        self.active_groups.involved.iter().map(|slot| &self.groups[slot])
    }

    pub(crate) fn tick_groups(&mut self) {
        for slot in self.active_groups.ticking.to_vec() {
            let group = &mut self.groups[slot];
            // The loss of a link can overtake the leader's last messages, which end the suspicion.
            let is_unlinked = |leader| self.neighbours.linked().all(|node| node != leader);
            if group.is_leader_silent && group.node.status().leader.is_some_and(is_unlinked) {
                group.node.suspect_leader();
            }
            group.node.tick();
            if group.followed.is_some() {
                self.active_groups.leader_changes.put(slot, true);
            }
            self.wake(slot);
        }
    }

    /// Ends requests and reads that have waited too long. A request of a term that this node no
    /// longer leads ends when its client has stopped waiting, or as soon as the client can retry
    /// elsewhere. A read ends when there is no leader, or when the entries that it waits for do not
    /// arrive.
    pub(crate) fn look_at_waiting(&mut self, now: Now) {
        self.active_groups.now = now.monotonic;
        let timeout = DEPOSED_WAIT;
        for slot in self.active_groups.waiting.to_vec() {
            let group = &mut self.groups[slot];
            let status = group.node.status();
            let is_led = status.leader.is_some() && group.is_hosted(self.options.cluster.own);
            let deadline = Duration::from_secs(FORWARD_SECONDS);
            let since = if is_led { deadline } else { timeout };
            let mut late = group.late_reads(now.monotonic.saturating_sub(since));
            // A follower that is behind may stay so for long, while the leader can answer at once.
            if is_led && status.role != Role::Leader {
                late.extend(group.reads_behind(now.monotonic.saturating_sub(BEHIND_TIMEOUT)));
            }
            let deposed_at = group.deposed_at.unwrap_or(now.monotonic);
            group.deposed_at = group.was_deposed().then_some(deposed_at);
            let waited = now.monotonic.since(deposed_at);
            let leader = group.leader();
            late.into_iter().for_each(|read| self.redirect(read, leader));
            if since <= waited {
                self.give_up_waiting(slot, deadline <= waited);
            }
            self.note_activity(slot);
        }
    }
}

/// Whether a group needs no ticks: its node is quiet, or is no member and hears no leader.
fn is_quiet(group: &Group) -> bool {
    group.node.is_quiet() || (!group.node.asks_to_rejoin() && !group.has_reads() && is_gone(group))
}

fn is_involved(group: &Group, own: NodeId) -> bool {
    !is_gone(group) || group.wanted.contains(&tag(own))
}

/// Whether this node is no member of a group and hears no leader of it.
fn is_gone(group: &Group) -> bool {
    let status = group.node.status();
    status.leader.is_none() && status.role == Role::Follower && group.node.is_outside()
}
