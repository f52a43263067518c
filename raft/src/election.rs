//! Elections: terms, votes and timeouts.
//!
//! ```text
//!            timeout          pre-votes of a quorum   votes of a quorum
//!   Follower ------------> PreCandidate ---------> Candidate ---------> Leader
//!      ^  TimeoutNow from the leader -------------------^                 |
//!      +---- a newer term, a leader, or for a leader: no quorum answers --+
//! ```

use crate::limits::{ELECTION_TIMEOUTS_MAX, ELECTIONS_BEFORE_BACKOFF, WIDTH_MAX};
use crate::message::{Body, EntryId, HardState, Message, NodeId, Term};
use crate::node::{Node, RoleState};
use crate::quorum;
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;

/// The votes that a candidate received. Its own vote counts once it is durable, like any other. A
/// pre-vote changes no state and need not be durable.
#[derive(Debug, Default)]
pub(crate) struct Ballot {
    granted: Vec<NodeId>,
}

impl Ballot {
    fn count(&mut self, voter: NodeId) {
        if !self.granted.contains(&voter) {
            self.granted.push(voter);
        }
    }
}

/// The randomness of election timeouts: splitmix64.
#[derive(Debug)]
pub(crate) struct Jitter {
    state: u64,
}

impl Jitter {
    /// A separate stream for each node, even if all nodes have the same seed.
    pub(crate) fn new(seed: u64, id: NodeId) -> Jitter {
        let salt = Jitter { state: id.0 }.draw();
        Jitter { state: seed ^ salt }
    }

    /// A number in `[0, end)`.
    fn below(&mut self, end: u32) -> u32 {
        let drawn = self.draw() % u64::from(end);
        u32::try_from(drawn).expect("a remainder of a u32")
    }

    fn draw(&mut self) -> u64 {
        self.state = self.state.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.state;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }
}

impl Node {
    /// Reports that the leader's process is probably gone. This node then accepts votes for a new
    /// leader and campaigns within an election timeout. Does nothing on a leader or candidate.
    /// Repeated calls delay nothing.
    pub fn suspect_leader(&mut self) {
        self.wake();
        let left = self.timeout.saturating_sub(self.elapsed);
        let waits = self.leader.is_some() || self.election_ticks < left;
        if matches!(self.state, RoleState::Follower) && waits {
            self.leader = None;
            self.elapsed = 0;
            self.timeout = 1 + self.jitter.below(self.election_ticks);
            self.fail_pending_reads();
        }
        self.check();
    }

    /// Reports that another machine of the group answers again. A node without a leader that backed
    /// off after failed elections then campaigns within two election timeouts from now. The call
    /// never delays a campaign, nor moves it closer than one election timeout. Does nothing on a
    /// node that has a leader.
    pub fn peer_is_back(&mut self) {
        let before = self.timeout;
        self.shorten_backoff();
        assert!(self.timeout <= before, "a returning node never delays an election");
        self.check();
    }

    /// Stops leading at once and does not campaign for two election timeouts: for a leader whose
    /// disk is stuck. Does nothing on a node that is not the leader.
    pub fn step_down(&mut self) {
        self.wake();
        if matches!(self.state, RoleState::Leader(_)) {
            self.become_follower();
            // The backoff may already be longer; it is not extended for this.
            let latest = ELECTION_TIMEOUTS_MAX * self.election_ticks;
            self.timeout = (self.timeout + self.election_ticks).min(latest);
        }
        self.check();
    }

    /// Restarts the election timer with a newly drawn timeout.
    pub(crate) fn restart_timer(&mut self) {
        self.elapsed = 0;
        let width = self.election_ticks * self.width();
        self.timeout = self.election_ticks + self.jitter.below(width);
    }

    /// The width of the random part of the timeout, as a multiple of the usual one. If a round trip
    /// takes longer than a timeout, candidates interrupt each other's elections. The width grows
    /// until one candidate has enough time to win.
    pub(crate) fn width(&self) -> u32 {
        let doublings = self.failed_elections.saturating_sub(ELECTIONS_BEFORE_BACKOFF);
        2_u32.saturating_pow(doublings).min(WIDTH_MAX)
    }

    /// Shortens a long backoff when another node returns or cannot be elected, since this node may
    /// be the one that can win. The campaign then begins between one and two election timeouts from
    /// now. Repeated calls change nothing.
    pub(crate) fn shorten_backoff(&mut self) {
        let leads = matches!(self.state, RoleState::Leader(_));
        let latest = self.elapsed.saturating_add(2 * self.election_ticks);
        if !leads && self.leader.is_none() && latest < self.timeout && 1 < self.width() {
            let soon = self.elapsed + self.election_ticks;
            self.timeout = soon + 1 + self.jitter.below(self.election_ticks);
        }
    }

    /// Enters a newer term as a follower without a known leader.
    pub(crate) fn enter_term(&mut self, term: Term) {
        self.begin_term(HardState { term, vote: None });
        if !matches!(self.state, RoleState::Follower) {
            self.become_follower();
        }
    }

    /// Becomes a follower without a known leader, in the current term.
    pub(crate) fn become_follower(&mut self) {
        if let RoleState::Leader(leadership) = &mut self.state {
            let remembered = leadership.peers.iter().map(|peer| (peer.id, peer.acknowledged));
            self.remembered = remembered.collect();
        }
        self.fail_leader_reads();
        if let RoleState::Leader(leadership) = &self.state
            && self.log.committed() < leadership.began
        {
            self.failed_elections = self.failed_elections.saturating_add(1);
        }
        self.state = RoleState::Follower;
        self.leader = None;
        self.restart_timer();
    }

    /// Follows `leader` in the current term. Returns false if the term already has another leader.
    pub(crate) fn follow(&mut self, leader: NodeId) -> bool {
        if matches!(self.state, RoleState::Leader(_))
            || self.leader.is_some_and(|known| known != leader)
        {
            return false;
        }
        self.leader = Some(leader);
        self.state = RoleState::Follower;
        self.restart_timer();
        true
    }

    /// Whether this node is the leader, or has heard from its leader within an election timeout.
    pub(crate) fn hears_leader(&self) -> bool {
        match self.state {
            RoleState::Leader(_) => true,
            _ => self.leader.is_some() && self.elapsed < self.election_ticks,
        }
    }

    /// Whether this node may campaign. A node that a change removes may do so until it knows that
    /// the change is committed: it may be the only one whose log is up to date (thesis, 4.2.2).
    fn is_eligible(&self) -> bool {
        let elects = self.log.may_have_vote(self.id);
        #[cfg(feature = "sabotage")]
        let elects = elects
            && (self.log.membership().is_voter(self.id)
                || !self.breaks(Sabotage::RemovedNeverStands));
        elects && self.rejoin_permits_vote(self.log.last()) && self.restoring.is_none()
    }

    /// Starts a pre-vote: asks whether a quorum would vote for this node, without disturbing the
    /// current leader. The node forgets its leader, so that it grants the pre-votes of others.
    pub(crate) fn start_pre_vote(&mut self) {
        self.failed_elections = self.failed_elections.saturating_add(1);
        self.restart_timer();
        self.leader = None;
        self.fail_pending_reads();
        if !self.is_eligible() {
            self.state = RoleState::Follower;
            return self.ask_membership();
        }
        let membership = std::sync::Arc::clone(self.log.membership());
        if membership.is_only_voter(self.id) {
            // As a candidate its own vote is already on its way to disk, and no other one is
            // needed.
            if !matches!(self.state, RoleState::Candidate(_)) {
                self.start_election(false);
            }
            return;
        }
        let mut ballot = Ballot::default();
        ballot.count(self.id);
        self.state = RoleState::PreCandidate(ballot);
        let (term, last) = (self.term().next(), self.log.last());
        let own = self.id;
        for voter in membership.electors().filter(|id| *id != own) {
            let message = self.address(voter, Body::PreVoteRequest { last });
            self.messages.push(Message { term, ..message });
        }
    }

    /// Campaigns in a new term. The new term is written after all entries of the log, so when the
    /// term is durable, the entries are too. Requests for votes leave only when the node's own vote
    /// is durable. Otherwise, after a crash, the node could campaign in that term again with a
    /// shorter log, and win with votes that were given to the longer one.
    pub(crate) fn start_election(&mut self, transferred: bool) {
        self.begin_term(HardState { term: self.term().next(), vote: Some(self.id) });
        self.state = RoleState::Candidate(Ballot::default());
        self.restart_timer();
        let last = self.log.last();
        let membership = std::sync::Arc::clone(self.log.membership());
        let own = self.id;
        for voter in membership.electors().filter(|id| *id != own) {
            self.defer(voter, Body::VoteRequest { last, transferred });
        }
    }

    /// Answers a pre-vote request. Changes no durable state, whatever the answer.
    pub(crate) fn on_pre_vote_request(&mut self, message: &Message, last: EntryId) {
        // A node whose disk is stuck would never send the vote that it promises. A candidate with
        // a short log could then raise the term again and again, and keep the others from winning.
        // But a group that is split off campaigns while its members still write the inherited term.
        let granted = self.term() < message.term
            && (self.hard.is_durable() || self.hard.is_first_without_vote())
            && !self.hears_leader()
            && self.is_long_enough(last)
            && self.rejoin_permits_vote(last);
        if !self.is_long_enough(last) {
            self.shorten_backoff();
        }
        // If two requests cross, both nodes win their pre-votes, and then split the vote. So one
        // yields, but only in its first attempt, because its rival may be unable to win.
        if granted
            && matches!(self.state, RoleState::PreCandidate(_))
            && self.failed_elections == 1
            && (self.log.last(), self.id) < (last, message.from)
        {
            self.state = RoleState::Follower;
        }
        let term = if granted { message.term } else { self.term() };
        let reply = self.address(message.from, Body::PreVoteReply { granted });
        self.messages.push(Message { term, ..reply });
    }

    /// A peer would vote for this node in the next term.
    pub(crate) fn on_pre_vote(&mut self, message: &Message) {
        let asked = self.term().next();
        let RoleState::PreCandidate(ballot) = &mut self.state else { return };
        if message.term != asked {
            return;
        }
        ballot.count(message.from);
        let granted = &ballot.granted;
        let would_win = quorum::agrees(self.log.membership(), |id| granted.contains(&id));
        #[cfg(feature = "sabotage")]
        let would_win = would_win || self.sabotage == Some(Sabotage::ElectByIncoming);
        if would_win {
            self.start_election(false);
        }
    }

    /// The leader transfers leadership to this node.
    pub(crate) fn on_timeout_now(&mut self, from: NodeId) {
        if self.leader == Some(from) && self.is_eligible() {
            self.fail_pending_reads();
            self.leader = None;
            self.start_election(true);
        }
    }

    pub(crate) fn on_vote_request(&mut self, candidate: NodeId, last: EntryId) {
        let is_free = self.has_vote_for(candidate);
        let granted = is_free && self.is_long_enough(last) && self.rejoin_permits_vote(last);
        if granted {
            assert!(
                matches!(self.state, RoleState::Follower | RoleState::PreCandidate(_)),
                "others have voted for themselves"
            );
            self.hard.accepted.vote = Some(candidate);
            self.state = RoleState::Follower;
            self.restart_timer();
        }
        self.defer(candidate, Body::VoteReply { granted });
    }

    /// Whether a candidate's log that ends here is at least as up to date as ours (paper, 5.4.1).
    fn is_long_enough(&self, last: EntryId) -> bool {
        #[cfg(feature = "sabotage")]
        if self.breaks(Sabotage::VoteForShorterLog) {
            return true;
        }
        self.log.last() <= last
    }

    fn has_vote_for(&self, candidate: NodeId) -> bool {
        #[cfg(feature = "sabotage")]
        if self.breaks(Sabotage::VoteTwice) && matches!(self.state, RoleState::Follower) {
            return true;
        }
        self.hard.accepted.vote.is_none_or(|vote| vote == candidate)
    }

    pub(crate) fn on_vote_reply(&mut self, voter: NodeId, granted: bool) {
        if granted {
            self.count_vote(voter);
        }
    }

    /// Called when term and vote have become durable.
    pub(crate) fn count_own_vote(&mut self) {
        if self.hard.is_durable() {
            self.count_vote(self.id);
        }
    }

    /// Counts a vote if this node is a candidate, and becomes leader with a quorum.
    fn count_vote(&mut self, voter: NodeId) {
        let RoleState::Candidate(ballot) = &mut self.state else {
            return;
        };
        assert!(self.hard.accepted.vote == Some(self.id), "a candidate votes for itself");
        ballot.count(voter);
        // Requests for votes leave only when the own vote is durable, but a quorum could be reached
        // without it.
        let granted = &ballot.granted;
        let elected = quorum::agrees(self.log.membership(), |id| granted.contains(&id));
        #[cfg(feature = "sabotage")]
        let elected = elected
            || (self.sabotage == Some(Sabotage::ElectByIncoming)
                && quorum::agrees(&self.log.membership().incoming(), |id| granted.contains(&id)));
        if elected && self.hard.is_durable() {
            self.lead();
        }
    }

    /// Drops the deferred messages of the previous term, as the network could have done. Within one
    /// term an acknowledged entry is never replaced, so a deferred acknowledgement stays true until
    /// it is sent.
    fn begin_term(&mut self, hard_state: HardState) {
        assert!(self.term() < hard_state.term, "terms only grow");
        self.hard.accepted = hard_state;
        self.heard_round = 0;
        self.leader = None;
        self.deferred.clear();
        self.fail_pending_reads();
    }
}
