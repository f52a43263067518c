//! One Raft group: its node, the requests that wait for an entry to be committed, and the reads
//! that wait for a heartbeat round to prove that no newer write was acknowledged elsewhere (Raft's
//! ReadIndex).

use std::collections::VecDeque;
use std::sync::Arc;

use model::api::{TailOpen, Watch};
use model::cluster::{MemberId, NameTag};
use model::ids::{GroupId, Instant, Placement};
use model::limits::{APPEND_BYTES_MAX, APPENDS_IN_FLIGHT_MAX};
use model::request::{Request, RetrySafety};
use raft::{
    Body, Config, Entry, EntryId, HardState, Index, Node, NodeId, PeerState, PeerStatus, Restored,
    Role, Snapshot, Term,
};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::cluster::tag;
use crate::effect::{Lack, TailId, Ticket};
use crate::files::checkpoint::GroupMark;
use crate::shard::groups::replica::{Contents, Replica};
use crate::shard::{GroupSlot, Options};
use crate::state::splits::Lineage;

/// A shard's groups, in ascending order. With each doubling come groups that may not exist on this
/// node yet.
#[derive(Debug)]
pub(crate) struct Groups(Vec<Group>);

impl Groups {
    pub(crate) fn new(groups: Vec<Group>) -> Groups {
        Groups(groups)
    }

    pub(crate) fn push(&mut self, group: Group) -> GroupSlot {
        self.0.push(group);
        GroupSlot(self.0.len() - 1)
    }

    pub(crate) fn get(&self, slot: GroupSlot) -> Option<&Group> {
        self.0.get(slot.0)
    }

    pub(crate) fn slots(&self) -> impl Iterator<Item = GroupSlot> + use<> {
        (0..self.0.len()).map(GroupSlot)
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn iter(&self) -> std::slice::Iter<'_, Group> {
        self.0.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Group> {
        self.0.iter_mut()
    }
}

impl std::ops::Index<GroupSlot> for Groups {
    type Output = Group;

    #[inline]
    fn index(&self, slot: GroupSlot) -> &Group {
        &self.0[slot.0]
    }
}

impl std::ops::IndexMut<GroupSlot> for Groups {
    #[inline]
    fn index_mut(&mut self, slot: GroupSlot) -> &mut Group {
        &mut self.0[slot.0]
    }
}

#[derive(Debug)]
pub(crate) struct Group {
    pub(crate) id: GroupId,
    pub(crate) node: Node,
    /// The nodes that should hold the group, the preferred leader first.
    pub(crate) wanted: Vec<NameTag>,
    /// Requests whose entries are not applied yet.
    /// Invariant: their terms never fall, and within a term their indexes rise.
    waiting: VecDeque<Waiting>,
    /// Committed entries that are not applied yet.
    committed: VecDeque<Entry>,
    pub(crate) delay: Option<Delay>,
    pub(crate) replica: Replica,
    /// Whether a snapshot was requested for records that cannot be read, and is not installed yet.
    /// Damage can be found in any state of the replica.
    pub(crate) needs_healing: bool,
    /// Reads that came in this turn.
    gathering: Vec<Read>,
    /// Reads that wait for a heartbeat round, oldest first.
    rounds: VecDeque<Round>,
    applied: EntryId,
    /// The term in which this node leads and has applied an entry. From then on its state includes
    /// every write that was acknowledged before.
    serving: Option<Term>,
    /// Whether our log reaches the last commit index that the leader sent.
    pub(crate) caught_up: bool,
    /// The length of each applied entry that stays in memory for followers that are behind, and the
    /// sum.
    pub(crate) kept: VecDeque<u32>,
    pub(crate) kept_bytes: usize,
    /// Whether the shard processes the group before the turn ends.
    pub(crate) awake: bool,
    /// Whether this node served the group at its last update of the active groups, and has only
    /// proposed, written and applied appends since. Those change none of the sets but `waiting`.
    pub(crate) only_appends: bool,
    /// The last term in which this node led, once the metric has counted it.
    pub(crate) led: Option<Term>,
    /// When this node began to lead the group the last time.
    pub(crate) led_since: Instant,
    /// Since when requests wait for entries that this node can no longer commit itself: it lost the
    /// leadership of the term in which it proposed them.
    pub(crate) deposed_at: Option<Instant>,
    /// Whether the node was a member at the last check.
    pub(crate) was_hosted: bool,
    /// Whether the known leader's pulses are missing. Its appends may still arrive over a link that
    /// works in one direction only.
    pub(crate) is_leader_silent: bool,
    /// The other node that leads and is heard, as of the last update of the active groups.
    pub(crate) followed: Option<NodeId>,
    /// Since when no leader is heard.
    /// Invariant: `None` if one was heard at the last check of the hosting.
    pub(crate) leaderless_since: Option<Instant>,
    /// Since when no leader is known and no operator or placement assigns the group to this node.
    /// Invariant: set only with `leaderless_since`, and not earlier than it.
    pub(crate) leaderless_and_unwanted_since: Option<Instant>,
    /// Whether no leader has been heard for so long that the group's tails were closed.
    /// Invariant: only with `leaderless_since`.
    pub(crate) leaderless_too_long: bool,
    /// Since when the state here may be behind the leader's, or when that last ended the tails.
    pub(crate) lagging_since: Option<Instant>,
    /// Whether this node assumes that it was removed from the group. It may have been disconnected
    /// when that happened, so it cannot know. Invariant: only with `leaderless_and_unwanted_since`.
    pub(crate) presumed_removed: bool,
    /// Whether the group numbers the lives of ids: a command that ends sessions was applied.
    pub(crate) numbers_lives: bool,
    /// Where the log ended when this process had asked the other members what it may have lost. No
    /// earlier process of this node has applied an entry behind that.
    pub(crate) rejoined_at: Option<Index>,
    /// Whether the group comes to this node by a doubling. Its present members serve it meanwhile,
    /// so the node stays ready without a vote in it.
    pub(crate) is_expected: bool,
}

/// Why a group's committed entries are not applied at once.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Delay {
    /// The group waits for its turn.
    Behind,
    /// The next entry waits for sessions that are being read from the disk.
    Loading,
}

#[derive(Debug)]
struct Waiting {
    id: EntryId,
    ticket: Ticket,
    reserved: Reserved,
    safety: RetrySafety,
}

/// What a request reserves of the shard's bounds until its entry is applied or lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Reserved {
    pub(crate) bytes: usize,
    /// Bytes by which it may make sessions grow beside their events.
    pub(crate) growth: u64,
}

/// A request that is answered from the applied state, once that is known to be new enough.
#[derive(Debug)]
pub(crate) enum Read {
    /// A read, or a command for an unknown session: the session is looked up again.
    Request(Ticket, Box<Request>),
    Tail(TailId, TailOpen),
    Watch(TailId, Watch),
}

impl Read {
    /// A hash slot of the sessions that it concerns.
    pub(crate) fn hash_slot(&self, placement: Placement) -> u32 {
        match self {
            Read::Request(_, request) => {
                placement.hash_slot(request.session().expect("it went to one group").as_str())
            }
            Read::Tail(_, open) => placement.hash_slot(open.session.as_str()),
            Read::Watch(_, watch) => watch.hash_slot(placement),
        }
    }
}

#[derive(Debug)]
struct Round {
    context: u64,
    /// When the round was started.
    at: Instant,
    /// The index that must be applied first; `None` until the round ends.
    index: Option<Index>,
    reads: Vec<Read>,
}

/// A request whose entry is applied or lost, or that has stopped waiting.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Resolved {
    pub(crate) ticket: Ticket,
    pub(crate) reserved: Reserved,
    /// Whether its entry was applied. If not, the entry is lost: no log that has it can be elected.
    pub(crate) is_applied: bool,
}

impl Group {
    /// A group that does not exist on this node yet: it has no members and no state.
    pub(crate) fn empty(options: &Options, id: GroupId) -> Group {
        let snapshot = Snapshot { last: EntryId::default(), membership: Arc::default() };
        let (hard_state, entries) = (HardState::default(), Vec::new());
        Group::open(options, id, Restored { hard_state, snapshot, entries, tail_uncertain: None })
    }

    /// A group whose state machine has applied the entries up to the snapshot of `restored`.
    pub(crate) fn open(options: &Options, id: GroupId, restored: Restored) -> Group {
        let (applied, node) = (restored.snapshot.last, open_node(options, id, restored));
        let wanted = options.cluster.wanted(options.placement.ancestor(id, 0));
        Group {
            id,
            node,
            wanted,
            waiting: VecDeque::new(),
            committed: VecDeque::new(),
            delay: None,
            replica: Replica::Running(Contents::Applied),
            needs_healing: false,
            gathering: Vec::new(),
            rounds: VecDeque::new(),
            applied,
            serving: None,
            caught_up: false,
            kept: VecDeque::new(),
            kept_bytes: 0,
            awake: true,
            only_appends: false,
            led: None,
            led_since: Instant::ZERO,
            deposed_at: None,
            was_hosted: false,
            is_leader_silent: false,
            followed: None,
            leaderless_since: None,
            leaderless_and_unwanted_since: None,
            leaderless_too_long: false,
            lagging_since: None,
            presumed_removed: false,
            numbers_lives: false,
            rejoined_at: None,
            is_expected: false,
        }
    }

    /// Whether this node leads the group and has applied every write that was acknowledged before
    /// its term.
    pub(crate) fn is_serving(&self) -> bool {
        let status = self.node.status();
        status.role == Role::Leader && self.serving == Some(status.term)
    }

    /// Whether the applied state includes every acknowledged write.
    pub(crate) fn shows_all(&self) -> bool {
        self.is_serving()
            || (self.node.knows_all() && self.applied.index == self.node.status().committed)
    }

    /// Whether this node is a member, learners included, and is not presumed removed.
    pub(crate) fn is_hosted(&self, own: NodeId) -> bool {
        self.node.membership().is_member(own) && !self.presumed_removed
    }

    /// Whether this node is a member as of an entry, or of a later one.
    pub(crate) fn is_member_since(&self, own: NodeId, index: Index) -> bool {
        // While a snapshot replaces the sessions, the log already begins after it.
        let status = self.node.status();
        let mut indexes = index.0.max(status.first.0 - 1)..=status.last.0;
        indexes.any(|index| self.node.membership_at(Index(index)).is_member(own))
    }

    /// Whether a leader is known. A single node needs none.
    pub(crate) fn is_led(&self) -> bool {
        self.node.status().leader.is_some() || self.node.knows_all()
    }

    pub(crate) fn hears_leader(&self) -> bool {
        self.is_led() && !self.is_leader_silent
    }

    /// Whether a check of the hosting would have no effect, now or later, unless the group is woken
    /// before.
    pub(crate) fn is_steady(&self, own: NodeId) -> bool {
        let is_member = self.node.membership().is_member(own);
        let has_no_timer =
            if self.hears_leader() { self.leaderless_since.is_none() } else { !is_member };
        has_no_timer && self.was_hosted == is_member
    }

    /// Why this node cannot serve the group as it should. A node that should hold the group must
    /// vote in it. While members change, it must also be among the old voters as long as those
    /// count for the quorum. Until then the quorum consists of other nodes, and none of them can be
    /// stopped in exchange for this one.
    pub(crate) fn lack(&self, own: NodeId) -> Option<Lack> {
        if self.lacks_vote(own) {
            return (!self.is_expected).then_some(Lack::Membership);
        }
        if !self.is_hosted(own) || self.is_ready() {
            return None;
        }
        let is_led = self.node.status().leader.is_some() && !self.is_leader_silent;
        Some(if is_led { Lack::Progress } else { Lack::Leader })
    }

    /// Whether this node should hold the group, and does not count for its quorum.
    pub(crate) fn lacks_vote(&self, own: NodeId) -> bool {
        let members = self.node.membership();
        let counts = members.voters.contains(&own)
            && (!members.is_joint() || members.outgoing.contains(&own));
        self.wanted.contains(&tag(own)) && !(counts && self.is_hosted(own))
    }

    /// Whether the group can commit and what is applied here is not behind.
    pub(super) fn is_ready(&self) -> bool {
        let status = self.node.status();
        match status.role {
            Role::Leader => self.is_serving(),
            _ => {
                status.leader.is_some()
                    && !self.is_leader_silent
                    && self.caught_up
                    && !self.node.withholds_responses()
                    && self.replica.is_running()
                    && status.applied == status.committed
            }
        }
    }

    /// The leader, for requests that must go to it.
    pub(crate) fn leader(&self) -> Option<MemberId> {
        self.node.status().leader.map(|id| MemberId(id.0))
    }

    pub(crate) fn applied(&self) -> EntryId {
        self.applied
    }

    /// Proposes a command for a request.
    ///
    /// # Errors
    /// This node does not lead the group.
    pub(crate) fn propose(
        &mut self,
        payload: Arc<[u8]>,
        ticket: Ticket,
        reserved: Reserved,
        safety: RetrySafety,
    ) -> Result<(), raft::NotLeader> {
        let id = self.node.propose(payload)?;
        if let Some(last) = self.waiting.back() {
            assert!(last.id < id, "proposals take rising places");
        }
        self.waiting.push_back(Waiting { id, ticket, reserved, safety });
        Ok(())
    }

    /// Queues a read until the applied state is as new as any write acknowledged by now.
    pub(crate) fn read(&mut self, read: Read) {
        self.gathering.push(read);
    }

    /// Whether reads came in this turn.
    pub(crate) fn gathers(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Starts a heartbeat round for the reads of this turn.
    pub(crate) fn ask_round(&mut self, context: u64, now: Instant) {
        let reads = std::mem::take(&mut self.gathering);
        self.rounds.push_back(Round { context, at: now, index: None, reads });
        self.node.read(context);
    }

    /// Ends a round. Returns its reads if the round failed.
    pub(crate) fn round_ended(&mut self, context: u64, index: Option<Index>) -> Vec<Read> {
        let Some(place) = self.rounds.iter().position(|round| round.context == context) else {
            return Vec::new();
        };
        if index.is_none() {
            return self.rounds.remove(place).map_or_else(Vec::new, |round| round.reads);
        }
        self.rounds[place].index = index;
        Vec::new()
    }

    /// Reads that can be answered now.
    pub(crate) fn ready_reads(&mut self) -> Vec<Read> {
        let applied = self.applied.index;
        self.take_reads(|round| round.index.is_some_and(|index| index <= applied))
    }

    fn take_reads(&mut self, is_taken: impl Fn(&Round) -> bool) -> Vec<Read> {
        let mut reads = Vec::new();
        self.rounds.retain_mut(|round| {
            let is_taken = is_taken(round);
            if is_taken {
                reads.append(&mut round.reads);
            }
            !is_taken
        });
        reads
    }

    /// Removes reads whose rounds started before `at`: their leader is gone, or the entries that
    /// they wait for do not arrive.
    pub(crate) fn late_reads(&mut self, at: Instant) -> Vec<Read> {
        let late = self.rounds.iter().take_while(|round| round.at < at).count();
        self.rounds.drain(..late).flat_map(|round| round.reads).collect()
    }

    pub(crate) fn has_reads(&self) -> bool {
        !self.rounds.is_empty() || self.gathers()
    }

    /// Removes the reads whose rounds were asked for before `at` and have ended: they wait for
    /// entries that are yet to be applied here.
    pub(crate) fn reads_behind(&mut self, at: Instant) -> Vec<Read> {
        self.take_reads(|round| round.at < at && round.index.is_some())
    }

    /// Removes all reads whose rounds are in flight.
    pub(crate) fn give_up_reads(&mut self) -> Vec<Read> {
        self.rounds.drain(..).flat_map(|round| round.reads).collect()
    }

    /// Queues committed entries to be applied.
    pub(crate) fn take_committed(&mut self, entries: &mut Vec<Entry>) {
        if !entries.is_empty() {
            entries.drain(..).for_each(|entry| self.committed.push_back(entry));
        }
    }

    /// The next entry to apply, if its turn has come.
    pub(crate) fn next_committed(&mut self) -> Option<Entry> {
        /// More memory than for so many entries was needed by a start or a burst, and is freed.
        const CAPACITY_KEPT: usize = 16;
        let next = if self.has_committed() { self.committed.pop_front() } else { None };
        if self.committed.is_empty() && CAPACITY_KEPT < self.committed.capacity() {
            self.committed = VecDeque::new();
        }
        next
    }

    /// Whether committed entries can be applied.
    pub(crate) fn has_committed(&self) -> bool {
        !self.committed.is_empty() && self.replica.is_running() && !self.is_loading()
    }

    pub(crate) fn is_loading(&self) -> bool {
        self.delay == Some(Delay::Loading)
    }

    /// Takes the next entry back until a later turn.
    pub(crate) fn postpone(&mut self, entry: Entry) {
        self.committed.push_front(entry);
    }

    /// Takes the next entry back, since its sessions are not in memory yet.
    pub(crate) fn wait_for_load(&mut self, entry: Entry) {
        self.committed.push_front(entry);
        self.delay = Some(Delay::Loading);
    }

    /// The committed entries that are not applied yet.
    pub(crate) fn committed(&self) -> impl ExactSizeIterator<Item = &Entry> {
        self.committed.iter()
    }

    /// Discards those of them whose effect a snapshot has.
    pub(crate) fn skip_committed(&mut self, last: Index) {
        self.committed.retain(|entry| last < entry.index);
        self.delay.take_if(|delay| *delay == Delay::Loading);
    }

    pub(crate) fn note_applied(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.applied.index.next(), "entries are applied once, in order");
        self.applied = entry.id();
        if self.leads(entry.term) {
            self.serving = Some(entry.term);
        }
    }

    /// The followers of this leader that may be able to catch up without a snapshot.
    #[inline]
    pub(crate) fn followers_within_log(&self) -> impl Iterator<Item = PeerStatus> {
        self.node.progress().filter(|peer| {
            let dropped = self.applied.index.0 - self.kept.len() as u64;
            // After an election or the follower's restart, the end of its log is unknown.
            let is_unknown = peer.matched == Index(0);
            peer.state != PeerState::Snapshot && (dropped <= peer.matched.0 || is_unknown)
        })
    }

    /// Drops the oldest applied entries from memory. `may_drop` gets the index of each, and the
    /// bytes that are still kept.
    #[inline]
    pub(crate) fn drop_kept(&mut self, may_drop: impl Fn(Index, usize) -> bool) {
        let first = self.applied.index.0 + 1 - self.kept.len() as u64;
        let mut next = first;
        while may_drop(Index(next), self.kept_bytes)
            && let Some(bytes) = self.kept.pop_front()
        {
            self.kept_bytes -= bytes as usize;
            next += 1;
        }
        if first < next {
            assert!(next <= self.applied.index.0 + 1, "only applied entries are dropped");
            self.node.compact(Index(next - 1));
        }
    }

    /// Notes that the group begins on this node. What was seen of it before says nothing of its
    /// leader.
    pub(crate) fn note_begun(&mut self) {
        (self.leaderless_since, self.leaderless_and_unwanted_since) = (None, None);
        (self.leaderless_too_long, self.presumed_removed) = (false, false);
        self.lagging_since = None;
        // Its sessions bring their tails along, which must end if this node is no member.
        self.was_hosted = true;
        // The entry that made it is of the newest format.
        self.numbers_lives = true;
        self.rejoined_at = None;
    }

    /// Records that the group's state was replaced by that of a snapshot, or taken from its parent.
    pub(crate) fn note_installed(&mut self, head: &Snapshot) {
        assert!(self.applied.index < head.last.index, "a snapshot is ahead of what it replaces");
        self.applied = head.last;
        self.kept.clear();
        self.kept_bytes = 0;
    }

    /// Whether a leader's message must wait for a snapshot. After an early change, the group
    /// still takes entries from a leader that has no newer state to send: it may need this vote
    /// for a commit.
    pub(crate) fn needs_snapshot_for(&self, body: &Body) -> bool {
        match body {
            Body::Append { committed, .. } => {
                self.replica.is_dropped()
                    || (self.replica.has_early_changes() && self.applied.index < *committed)
            }
            Body::Quiesce { .. } => self.replica.contents() != Contents::Applied,
            _ => false,
        }
    }

    /// See [`Node::commit_known`]. No entry may be applied after an early change.
    pub(crate) fn commit_known(&mut self, entry: EntryId) -> bool {
        !self.replica.has_early_changes() && self.node.commit_known(entry)
    }

    /// Records that the group's state and entries were dropped.
    pub(crate) fn note_dropped(&mut self) {
        assert!(self.replica.is_running(), "no snapshot relies on dropped sessions");
        self.replica = Replica::running(true, self.replica.has_early_changes());
        self.caught_up = false;
        self.kept = VecDeque::new();
        self.kept_bytes = 0;
    }

    /// Takes the next waiting request whose outcome the applied entry decides, if there is one.
    ///
    /// Terms never fall within a log. So a log with an entry of an older term at this index or
    /// behind it does not have the applied entry. It lacks a committed entry, and its node is never
    /// elected.
    pub(crate) fn resolve(&mut self, entry: &Entry) -> Option<Resolved> {
        let applied = entry.id();
        let decided = |waiting: &mut Waiting| waiting.id <= applied;
        let Waiting { id, ticket, reserved, .. } = self.waiting.pop_front_if(decided)?;
        assert!(
            id.term < entry.term || id.index == entry.index,
            "what this node led is applied in order"
        );
        Some(Resolved { ticket, reserved, is_applied: id == applied })
    }

    /// Whether requests wait for entries that this node can no longer commit itself, since it lost
    /// the leadership of their term.
    pub(crate) fn was_deposed(&self) -> bool {
        self.waiting.front().is_some_and(|waiting| !self.leads(waiting.id.term))
    }

    fn leads(&self, term: Term) -> bool {
        let status = self.node.status();
        status.role == Role::Leader && status.term == term
    }

    pub(crate) fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Stops waiting for entries that this node cannot commit itself: the outcome of those requests
    /// is unknown. Takes `all` of them, or only those that a client may retry.
    pub(crate) fn give_up_waiting(&mut self, all: bool) -> Vec<Resolved> {
        let waiting = std::mem::take(&mut self.waiting);
        let (given_up, kept): (VecDeque<_>, _) = waiting.into_iter().partition(|waiting| {
            !self.leads(waiting.id.term) && (all || waiting.safety != RetrySafety::Unsafe)
        });
        self.waiting = kept;
        let unknown =
            |Waiting { ticket, reserved, .. }| Resolved { ticket, reserved, is_applied: false };
        given_up.into_iter().map(unknown).collect()
    }

    /// Frees the queues of a group that has gone quiet.
    pub(crate) fn release_memory(&mut self) {
        self.waiting.shrink_to_fit();
        self.committed.shrink_to_fit();
        self.rounds.shrink_to_fit();
    }

    /// The group's part of a checkpoint.
    pub(crate) fn mark(&self, lineage: Lineage) -> GroupMark {
        let hard_state = self.node.hard_state();
        GroupMark {
            group: self.id,
            last: self.applied,
            current_term: hard_state.term,
            vote: hard_state.vote,
            membership: self.node.membership_applied(),
            numbers_lives: self.numbers_lives,
            is_dropped: self.replica.is_dropped(),
            has_early_changes: self.replica.has_early_changes(),
            lineage,
        }
    }
}

/// The Raft node of a group. If this node is the only member, it becomes leader at once.
pub(crate) fn open_node(options: &Options, id: GroupId, restored: Restored) -> Node {
    let timing = options.cluster.timing;
    let config = Config {
        id: options.cluster.own,
        election_ticks: timing.election_ticks,
        heartbeat_ticks: timing.heartbeat_ticks,
        quiet_ticks: timing.quiet_ticks,
        seed: options.log_id ^ u64::from(id.0),
        inflight_max: APPENDS_IN_FLIGHT_MAX,
        append_bytes_max: APPEND_BYTES_MAX,
        #[cfg(feature = "sabotage")]
        sabotage: match options.sabotage {
            Some(Sabotage::Raft(rule)) => Some(rule),
            _ => None,
        },
    };
    let mut node = Node::new(config, restored);
    if options.cluster.is_copy {
        node.await_all_answers();
    }
    if node.membership().voters == [options.cluster.own] && !node.membership().is_joint() {
        node.campaign();
    }
    node
}
