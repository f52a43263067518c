//! The state of a node, and the dispatch of its inputs.

use std::sync::Arc;

use crate::election::{Ballot, Jitter};
use crate::leader::Leadership;
use crate::limits::TERMS_AHEAD_MAX;
use crate::log::Log;
use crate::membership::Membership;
use crate::message::{
    Body, Entry, EntryId, HardState, Index, Life, Message, NodeId, Snapshot, Term,
};
use crate::progress::PeerStatus;
use crate::read::PendingRead;
use crate::ready::{DeferredMessage, HardMarks, Read, Restoring};
use crate::rejoin::Rejoin;
use crate::status::{NotLeader, Role, Status};

/// The configuration of a node. It does not change.
#[derive(Debug, Clone)]
pub struct Config {
    pub id: NodeId,
    /// The election timeout. A follower that hears no leader campaigns after a random number of
    /// ticks from this value up to twice this value, exclusive. After several failed elections the
    /// upper bound grows to nine times this value. A leader that hears no quorum for this long
    /// steps down; one that was elected after failed elections does so after up to eight times this
    /// value. More than `heartbeat_ticks`.
    pub election_ticks: u32,
    /// The interval of heartbeats. An answered append replaces the next one. At least 1.
    pub heartbeat_ticks: u32,
    /// A leader quiesces an idle group after this many ticks; 0 for never.
    pub quiet_ticks: u32,
    /// The seed of the randomized election timeouts. Nodes may share it: each mixes in its id.
    pub seed: u64,
    /// The most appends with entries in flight to one follower. At least 1.
    pub inflight_max: usize,
    /// The most bytes of entries in one append, unless a single one is longer.
    pub append_bytes_max: usize,
    /// The rule to break.
    #[cfg(feature = "sabotage")]
    pub sabotage: Option<crate::sabotage::Sabotage>,
}

/// The durable state of a node at its start.
#[derive(Debug, Clone)]
pub struct Restored {
    /// The last durable hard state.
    pub hard_state: HardState,
    /// What the state machine starts with. The log begins after it.
    pub snapshot: Snapshot,
    /// The log after the snapshot, without a gap.
    pub entries: Vec<Entry>,
    /// Set if the end of the log may be missing: a write was interrupted and cannot be read, or the
    /// node was rejoining when it stopped. The node then asks the others before it votes. The value
    /// identifies the life that begins, and is part of the requests and their answers. An answer to
    /// an earlier life may be outdated. A leader that received the request no longer counts what an
    /// earlier life acknowledged.
    pub tail_uncertain: Option<Life>,
}

impl Restored {
    /// The state of a new node in a group that begins with these members.
    pub fn fresh(membership: Arc<Membership>) -> Restored {
        Restored {
            hard_state: HardState::default(),
            snapshot: Snapshot { last: EntryId::default(), membership },
            entries: Vec::new(),
            tail_uncertain: None,
        }
    }
}

/// One member of a group. The crate's documentation describes how to drive it.
#[derive(Debug)]
pub struct Node {
    pub(crate) id: NodeId,
    pub(crate) election_ticks: u32,
    pub(crate) heartbeat_ticks: u32,
    pub(crate) quiet_ticks: u32,
    pub(crate) in_flight_max: usize,
    pub(crate) append_bytes_max: usize,
    #[cfg(feature = "sabotage")]
    pub(crate) sabotage: Option<crate::sabotage::Sabotage>,
    pub(crate) jitter: Jitter,
    pub(crate) hard: HardMarks,
    /// The leader of the current term. Invariant: this node exactly if `state` is `Leader`.
    pub(crate) leader: Option<NodeId>,
    pub(crate) state: RoleState,
    /// On a leader: ticks since the last heartbeat. Otherwise: ticks since the leader was last
    /// heard.
    pub(crate) elapsed: u32,
    /// The newest heartbeat round received from the leader of this term.
    pub(crate) heard_round: u64,
    /// The value of `elapsed` at which this node campaigns.
    pub(crate) timeout: u32,
    /// Elections this node began, and leaderships it lost, since a leader last committed an entry
    /// of its own term.
    pub(crate) failed_elections: u32,
    /// Whether the group is quiet: ticks have no effect.
    pub(crate) quiet: bool,
    pub(crate) log: Log,
    /// An installed snapshot that is on its way to disk.
    pub(crate) restoring: Option<Box<Restoring>>,
    /// Set while this node may lack entries that it acknowledged.
    pub(crate) rejoin: Option<Box<Rejoin>>,
    /// What other nodes acknowledged to this node when it last was the leader.
    pub(crate) remembered: Box<[(NodeId, Index)]>,
    /// Reads that wait for the leader's answer.
    pub(crate) pending_reads: Vec<PendingRead>,
    /// Completed reads.
    pub(crate) reads: Vec<Read>,
    /// Messages that may leave at once.
    pub(crate) messages: Vec<Message>,
    /// Messages that leave when the state they depend on is durable. Invariant: all of the current
    /// term.
    pub(crate) deferred: Vec<DeferredMessage>,
}

/// The role, with the state that belongs to it.
#[derive(Debug)]
pub(crate) enum RoleState {
    Follower,
    /// Asks whether it would be elected.
    PreCandidate(Ballot),
    Candidate(Ballot),
    Leader(Box<Leadership>),
}

impl Node {
    /// Creates a follower from durable state.
    ///
    /// # Panics
    /// If the configuration or the restored state breaks the rules documented on `Config` and
    /// `Restored`.
    pub fn new(config: Config, restored: Restored) -> Node {
        let Config { id, election_ticks, heartbeat_ticks, quiet_ticks, seed, .. } = config;
        assert!(1 <= heartbeat_ticks, "a leader sends heartbeats");
        assert!(heartbeat_ticks < election_ticks, "a heartbeat comes before the election timeout");
        assert!(1 <= config.inflight_max, "at least one append may be in flight");
        let log = Log::new(restored.snapshot, restored.entries);
        #[cfg(feature = "sabotage")]
        let log = log.broken_by(config.sabotage);
        assert!(log.last().term <= restored.hard_state.term, "no entry is newer than the term");
        let mut node = Node {
            id,
            election_ticks,
            heartbeat_ticks,
            quiet_ticks,
            in_flight_max: config.inflight_max,
            append_bytes_max: config.append_bytes_max,
            #[cfg(feature = "sabotage")]
            sabotage: config.sabotage,
            jitter: Jitter::new(seed, id),
            hard: HardMarks::new(restored.hard_state),
            leader: None,
            state: RoleState::Follower,
            elapsed: 0,
            heard_round: 0,
            timeout: 0,
            failed_elections: 0,
            quiet: false,
            log,
            restoring: None,
            rejoin: None,
            remembered: Box::default(),
            pending_reads: Vec::new(),
            reads: Vec::new(),
            messages: Vec::new(),
            deferred: Vec::new(),
        };
        node.restart_timer();
        let members = node.log.membership();
        if node.log.membership_since() == node.log.floor().index && members.is_only_voter(id) {
            // With one voter its own disk is the quorum.
            node.log.commit(node.log.last().index);
        }
        if let Some(life) = restored.tail_uncertain {
            node.begin_rejoin(life, None);
        }
        node.check();
        node
    }

    /// Whether this node is the only voter, is not the leader yet, and knows that its whole log is
    /// committed. Applied state may then be read, even while the disk has no space for the vote
    /// that would make it the leader.
    pub fn knows_all(&self) -> bool {
        self.log.membership().is_only_voter(self.id)
            && self.leader.is_none()
            && self.log.committed() == self.log.last().index
    }

    /// One unit of time has passed. Has no effect on a quiet node.
    pub fn tick(&mut self) {
        if self.quiet {
            return;
        }
        self.elapsed = self.elapsed.saturating_add(1);
        self.tick_pending_reads();
        self.tick_rejoin();
        match self.state {
            RoleState::Leader(_) => self.tick_leader(),
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate(_) => {
                if self.timeout <= self.elapsed {
                    self.start_pre_vote();
                }
            }
        }
        self.check();
    }

    /// Campaigns now instead of waiting for the election timeout. A group of one does so at start.
    /// Does nothing on a leader or on a node that has no vote.
    pub fn campaign(&mut self) {
        self.wake();
        if !matches!(self.state, RoleState::Leader(_)) {
            self.start_pre_vote();
        }
        self.check();
    }

    /// Appends a command to the group's log and returns its term and index. The command is
    /// committed if an entry with this term and index comes back in
    /// [`Ready::committed`](crate::Ready::committed). If that index comes back with a higher term,
    /// the command was replaced. Neither happens while the group has no leader.
    ///
    /// # Errors
    /// If this node is not the leader, or is transferring leadership. Then nothing was appended.
    pub fn propose(&mut self, payload: Arc<[u8]>) -> Result<EntryId, NotLeader> {
        let RoleState::Leader(leadership) = &self.state else {
            return Err(NotLeader { leader: self.leader });
        };
        if let Some(transferee) = leadership.transferee() {
            return Err(NotLeader { leader: Some(transferee) });
        }
        self.wake();
        let position = self.append_own(crate::message::Content::Command(payload));
        self.check_step();
        Ok(position)
    }

    /// Handles a message of a peer. Messages that no correct peer of this group would send are
    /// ignored.
    pub fn step(&mut self, message: Message) {
        if !self.is_credible(&message) {
            return;
        }
        if !self.stays_quiet_after(&message) {
            self.wake();
        }
        if let Body::Append { .. }
        | Body::Quiesce { .. }
        | Body::PreVoteRequest { .. }
        | Body::VoteRequest { .. } = message.body
        {
            self.note_needed();
        }
        match message.body {
            Body::PreVoteRequest { last } => {
                self.on_pre_vote_request(&message, last);
                self.answer_membership_query(message.from, message.from);
            }
            Body::PreVoteReply { granted: true } => self.on_pre_vote(&message),
            // These requests depose no leader, whatever their term.
            Body::Rejoin { life, .. } => self.on_rejoin(message.from, life),
            Body::MembershipQuery { node } => self.on_membership_query(&message, node),
            _ => self.step_in_term(message),
        }
        self.check_step();
    }

    /// The state machine has applied entries up to here.
    ///
    /// # Panics
    /// If [`Ready::committed`](crate::Ready::committed) did not return all of them, or `index` is
    /// below that of an earlier call.
    pub fn applied(&mut self, index: Index) {
        self.log.set_applied(index);
        self.check_step();
    }

    /// The next entries for [`Node::load`]: those whose commands are on disk only, up to the last
    /// committed one or in the whole log.
    pub fn stored(&self, committed_only: bool) -> impl Iterator<Item = &Entry> {
        let last = if committed_only { self.log.committed() } else { self.log.last().index };
        self.log.stored(last)
    }

    /// Loads the command of an entry that was restored as
    /// [`Content::Stored`](crate::Content::Stored). The entry is applied or sent only after that.
    /// Does nothing if the entry was replaced since.
    pub fn load(&mut self, place: EntryId, payload: Arc<[u8]>) {
        self.log.load(place, payload);
        self.check();
    }

    /// Releases the memory of entries up to here. Entries that are not durable yet stay until a
    /// later call.
    ///
    /// # Panics
    /// If they have not all been applied.
    pub fn compact(&mut self, index: Index) {
        self.log.compact(index);
        self.check_step();
    }

    /// Restarts the log after a snapshot of another node that the driver has made durable. Returns
    /// whether the driver must replace its state machine's state. Returns false if the commit index
    /// here has already reached the snapshot, or if the snapshot names no members: its sender then
    /// was no member itself.
    pub fn restore(&mut self, snapshot: Snapshot) -> bool {
        let members = &snapshot.membership;
        let is_whole = members.is_sound() && !members.voters.is_empty();
        if snapshot.last.index <= self.log.committed() || !is_whole {
            return false;
        }
        self.wake();
        if self.term() < snapshot.last.term {
            self.enter_term(snapshot.last.term);
        }
        match self.state {
            RoleState::Leader(_) => return false,
            // The log that the candidate campaigned with is about to be replaced.
            RoleState::PreCandidate(_) | RoleState::Candidate(_) => self.become_follower(),
            RoleState::Follower => {}
        }
        let continues = self.log.term_at(snapshot.last.index) == Some(snapshot.last.term);
        #[cfg(feature = "sabotage")]
        let continues = !self.breaks(crate::sabotage::Sabotage::CutBehindSnapshot)
            && (continues || self.breaks(crate::sabotage::Sabotage::KeepBehindSnapshot));
        self.log.restore(&snapshot, continues);
        let matched = snapshot.last.index;
        // Acknowledgements of the replaced log may name entries beyond the end of the new one.
        let last = self.log.last().index;
        self.deferred.retain(|deferred| deferred.needs <= last);
        self.restoring = Some(Box::new(Restoring { snapshot, submitted: false }));
        if let Some(leader) = self.leader {
            let round = self.heard_round;
            self.defer_until_log(leader, Body::AppendAccepted { matched, round }, matched);
        }
        self.check();
        true
    }

    /// A committed entry, if it is still kept.
    pub fn committed_entry(&self, index: Index) -> Option<&Entry> {
        self.log.get(index).filter(|_| index <= self.log.committed())
    }

    /// Entries that were submitted for writing and are not applied, in order: the disk must keep
    /// them. For drivers that write them again so that an old part of their log can be deleted.
    pub fn unapplied(&self) -> Vec<Entry> {
        self.log.unapplied()
    }

    /// Ends the quiet state: ticks count again.
    pub fn wake(&mut self) {
        if std::mem::replace(&mut self.quiet, false)
            && let RoleState::Leader(leadership) = &mut self.state
        {
            leadership.reset_silence();
        }
    }

    /// Enters the quiet state. Most groups are quiet most of the time, so they release memory.
    pub(crate) fn quiesce(&mut self) {
        self.quiet = true;
        self.log.release_memory();
        self.deferred.shrink_to_fit();
        self.pending_reads.shrink_to_fit();
        if let RoleState::Leader(leadership) = &mut self.state {
            leadership.rounds.release_memory();
            leadership.peers.shrink_to_fit();
            leadership.peers.iter_mut().for_each(crate::progress::Progress::release_memory);
        }
    }

    pub fn is_quiet(&self) -> bool {
        self.quiet
    }

    /// Whether this node may still lack entries that it acknowledged. If it stops now, it must
    /// restart with [`Restored::tail_uncertain`] set, whatever its log then contains.
    pub fn is_rejoining(&self) -> bool {
        self.rejoin.is_some()
    }

    /// The current term and vote, for a checkpoint.
    pub fn hard_state(&self) -> HardState {
        self.hard.accepted
    }

    /// The current members: the newest in the log, committed or not.
    pub fn membership(&self) -> &Arc<Membership> {
        self.log.membership()
    }

    /// The members as of the last applied entry, for a checkpoint or a snapshot.
    pub fn membership_applied(&self) -> Arc<Membership> {
        Arc::clone(self.log.membership_applied())
    }

    /// The followers as this node sees them; none if it is not the leader.
    pub fn progress(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        let peers = match &self.state {
            RoleState::Leader(leadership) => leadership.peers.as_slice(),
            _ => &[],
        };
        peers.iter().map(|peer| PeerStatus {
            id: peer.id,
            matched: peer.matched,
            state: peer.state,
            active: peer.is_active(self.election_ticks),
        })
    }

    /// The status of the node. Cheap to call.
    #[inline]
    pub fn status(&self) -> Status {
        Status {
            role: match self.state {
                RoleState::Follower => Role::Follower,
                RoleState::PreCandidate(_) | RoleState::Candidate(_) => Role::Candidate,
                RoleState::Leader(_) => Role::Leader,
            },
            term: self.term(),
            leader: self.leader,
            last: self.log.last().index,
            durable: self.log.durable(),
            committed: self.log.committed(),
            applied: self.log.applied(),
            first: self.log.floor().index.next(),
            quiet: self.quiet,
            transferring: match &self.state {
                RoleState::Leader(leadership) => leadership.transferee(),
                _ => None,
            },
        }
    }

    /// Whether a quiet node stays quiet when it receives this message: the order to quiesce, a late
    /// answer that a quiet leader already knows, and the requests of nodes that may have been
    /// removed.
    fn stays_quiet_after(&self, message: &Message) -> bool {
        match message.body {
            Body::Quiesce { .. } | Body::MembershipQuery { .. } => true,
            Body::AppendAccepted { matched, .. } => {
                let is_known = matched == self.log.last().index;
                message.term == self.term()
                    && (is_known || !self.log.membership().is_member(message.from))
            }
            Body::PreVoteRequest { .. } | Body::Rejoin { .. } => {
                !self.log.membership().is_member(message.from)
            }
            _ => false,
        }
    }

    /// Whether a correct peer could have sent this message to this node.
    fn is_credible(&self, message: &Message) -> bool {
        message.to == self.id
            && message.from != self.id
            && message.term.0.saturating_sub(self.term().0) <= TERMS_AHEAD_MAX
            && message.is_well_formed()
    }

    /// Handles a message that may carry a newer term.
    fn step_in_term(&mut self, message: Message) {
        if self.term() < message.term {
            // A node that hears a leader ignores requests for votes and their terms (thesis, 4.2.3
            // and 6.2).
            if let Body::VoteRequest { transferred: false, .. } = message.body
                && self.hears_leader()
            {
                return;
            }
            self.enter_term(message.term);
        }
        if message.term == self.term() {
            self.step_current(message.from, message.body);
        } else {
            self.answer_stale(message.from, message.body);
        }
    }

    /// Handles a message of the current term.
    fn step_current(&mut self, from: NodeId, body: Body) {
        self.note_contact(from);
        match body {
            Body::VoteRequest { last, .. } => self.on_vote_request(from, last),
            Body::VoteReply { granted } => self.on_vote_reply(from, granted),
            Body::Append { previous, entries, committed, round } => {
                if self.follow(from) {
                    self.on_append(previous, entries, committed, round);
                }
            }
            Body::AppendAccepted { matched, round } => self.on_accepted(from, matched, round),
            Body::AppendRejected { previous, hint, round } => {
                self.on_rejected(from, previous, hint, round);
            }
            Body::Quiesce { last } => {
                if self.follow(from) {
                    self.on_quiesce(last);
                }
            }
            Body::ReadRequest { context, confirms } => {
                self.on_read_request(from, context, confirms)
            }
            Body::ReadReply { context, index } => self.on_read_reply(from, context, index),
            Body::TimeoutNow => self.on_timeout_now(from),
            Body::RejoinReply { life, remembered, last, voters } => {
                self.on_rejoin_reply(from, life, remembered, last, &voters);
            }
            Body::PreVoteRequest { .. }
            | Body::PreVoteReply { .. }
            | Body::Rejoin { .. }
            | Body::MembershipQuery { .. } => {}
        }
    }

    /// Handles a message of an older term. The refusal of a request tells its sender the current
    /// term. Replies are dropped: this node no longer waits for them.
    fn answer_stale(&mut self, from: NodeId, body: Body) {
        match body {
            Body::VoteRequest { .. } => self.defer(from, Body::VoteReply { granted: false }),
            Body::Append { previous, round, .. } => self.reject(from, previous, round),
            Body::ReadRequest { context, .. } => {
                self.send(from, Body::ReadReply { context, index: None });
            }
            // This reply does not depend on a term, and a rejoining node with an older term needs
            // it.
            Body::RejoinReply { life, remembered, last, voters } => {
                self.on_rejoin_reply(from, life, remembered, last, &voters);
            }
            Body::Quiesce { last } => self.reject(from, last, 0),
            Body::PreVoteRequest { .. }
            | Body::PreVoteReply { .. }
            | Body::Rejoin { .. }
            | Body::MembershipQuery { .. }
            | Body::VoteReply { .. }
            | Body::AppendAccepted { .. }
            | Body::AppendRejected { .. }
            | Body::ReadReply { .. }
            | Body::TimeoutNow => {}
        }
    }

    pub(crate) fn term(&self) -> Term {
        self.hard.accepted.term
    }

    /// Sends a message at once.
    pub(crate) fn send(&mut self, to: NodeId, body: Body) {
        let message = self.address(to, body);
        self.messages.push(message);
    }

    /// Sends a message when the current term and vote are durable.
    pub(crate) fn defer(&mut self, to: NodeId, body: Body) {
        self.defer_until_log(to, body, self.log.floor().index);
    }

    pub(crate) fn address(&self, to: NodeId, body: Body) -> Message {
        assert!(to != self.id, "a node sends no message to itself");
        Message { from: self.id, to, term: self.term(), body }
    }

    pub(crate) fn complete_read(&mut self, context: u64, index: Option<Index>) {
        self.reads.push(Read { context, index });
    }
}
