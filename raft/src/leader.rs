//! The leader: appending, replicating, committing, transferring leadership, and quiescing.

use crate::log::Log;
use crate::message::{Body, Content, Entry, EntryId, Index, Life, NodeId};
use crate::node::{Node, RoleState};
use crate::progress::{PeerState, Progress};
use crate::quorum;
use crate::read::Rounds;
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;
use crate::status::{NotLeader, TransferRefused};

/// The state of a leader.
#[derive(Debug)]
pub(crate) struct Leadership {
    /// All other members, and removed nodes that do not know of their removal yet, ordered by id.
    pub(crate) peers: Vec<Progress>,
    /// The leader's first entry. Entries from there on are of its term.
    pub(crate) began: Index,
    /// Pending reads, and the heartbeat rounds that confirm leadership.
    pub(crate) rounds: Rounds,
    /// The transferee, and the ticks until the transfer is aborted.
    transfer: Option<(NodeId, u32)>,
    idle_ticks: u32,
    /// Ticks until the leader steps down without a quorum, while it has not committed an entry of
    /// its own term. Where elections take long, the first answer takes long too.
    grace: u32,
}

impl Leadership {
    pub(crate) fn transferee(&self) -> Option<NodeId> {
        self.transfer.map(|(transferee, _)| transferee)
    }

    /// What a follower has acknowledged and still counts towards a quorum.
    pub(crate) fn matched(&self, id: NodeId) -> Option<Index> {
        self.peers.iter().find(|peer| peer.id == id).map(|peer| peer.matched)
    }

    /// What a follower has ever acknowledged, in any of its lives.
    pub(crate) fn acknowledged(&self, id: NodeId) -> Option<Index> {
        self.peers.iter().find(|peer| peer.id == id).map(|peer| peer.acknowledged)
    }

    /// A follower restarted and may have lost what it acknowledged before. What an earlier life
    /// acknowledged counts only for rounds that had begun by then, since that life ended before
    /// this one sent its request.
    pub(crate) fn note_restart(&mut self, id: NodeId, life: Life) {
        let Some(peer) = self.peers.iter_mut().find(|peer| peer.id == id) else { return };
        if peer.life != Some(life) {
            peer.begin_life(life, self.rounds.begin());
        }
    }

    fn peer(&mut self, id: NodeId) -> Option<&mut Progress> {
        self.peers.iter_mut().find(|peer| peer.id == id)
    }

    /// Resumes ticks after the group was quiet. Followers were silent on purpose, so their silence
    /// does not count.
    pub(crate) fn reset_silence(&mut self) {
        self.idle_ticks = 0;
        for peer in &mut self.peers {
            peer.silent_ticks = 0;
        }
    }
}

impl Node {
    /// Becomes leader of the current term and appends an entry of its own. Entries of older terms
    /// are never committed by counting replicas, only together with a later entry of this term.
    pub(crate) fn lead(&mut self) {
        let began = self.log.last().index.next();
        let grace = match self.width() {
            1 => 0,
            width => width * self.election_ticks,
        };
        self.state = RoleState::Leader(Box::new(Leadership {
            peers: Vec::new(),
            began,
            rounds: Rounds::default(),
            transfer: None,
            idle_ticks: 0,
            grace,
        }));
        self.leader = Some(self.id);
        self.elapsed = 0;
        self.rejoin = None;
        self.follow_members(began);
        self.append_own(Content::NoOp);
    }

    /// Appends an entry of the current term.
    pub(crate) fn append_own(&mut self, content: Content) -> EntryId {
        assert!(matches!(self.state, RoleState::Leader(_)), "only a leader appends entries");
        let index = self.log.last().index.next();
        let changes = matches!(content, Content::Membership(_));
        let entry = Entry { term: self.term(), index, content };
        let position = entry.id();
        self.log.append(entry);
        if changes {
            self.follow_members(index);
        }
        if let RoleState::Leader(leadership) = &mut self.state {
            leadership.idle_ticks = 0;
        }
        position
    }

    /// Updates the list of followers to the current members. A new member's log is assumed complete
    /// before `next` until it answers. Removed nodes are still sent the log until they know of
    /// their removal or stop answering: otherwise such a node would wait for a leader forever.
    fn follow_members(&mut self, next: Index) {
        let RoleState::Leader(leadership) = &mut self.state else { return };
        let membership = self.log.membership();
        for id in membership.members().filter(|id| *id != self.id) {
            if leadership.peers.iter().all(|peer| peer.id != id) {
                // What it acknowledged while it was tracked before may be lost.
                let round = if next == leadership.began { 0 } else { leadership.rounds.begin() };
                leadership.peers.push(Progress::new(id, next, round));
            }
        }
        leadership.peers.sort_unstable_by_key(|peer| peer.id);
    }

    /// One tick of a leader: checks that a quorum answers, sends heartbeats, and quiesces an idle
    /// group.
    pub(crate) fn tick_leader(&mut self) {
        let (id, timeout) = (self.id, self.election_ticks);
        let RoleState::Leader(leadership) = &mut self.state else { return };
        for peer in &mut leadership.peers {
            peer.silent_ticks = peer.silent_ticks.saturating_add(1);
        }
        if let Some((_, ticks)) = &mut leadership.transfer {
            *ticks = ticks.saturating_sub(1);
            if *ticks == 0 {
                leadership.transfer = None;
            }
        }
        let (membership, since) = (self.log.membership(), self.log.membership_since());
        leadership.peers.retain(|peer| {
            let knows = since <= peer.matched && since <= peer.commit_sent;
            membership.is_member(peer.id) || (!knows && peer.is_active(timeout))
        });
        let peers = &leadership.peers;
        let heard = |voter: NodeId| {
            voter == id || peers.iter().any(|peer| peer.id == voter && peer.is_active(timeout))
        };
        let proven = leadership.began <= self.log.committed();
        leadership.grace = if proven { 0 } else { leadership.grace.saturating_sub(1) };
        if leadership.grace == 0 && !quorum::agrees(self.log.membership(), heard) {
            return self.become_follower();
        }
        leadership.idle_ticks = leadership.idle_ticks.saturating_add(1);
        self.quiesce_if_idle();
        if !self.quiet && self.heartbeat_ticks <= self.elapsed {
            self.send_periodic_heartbeats();
        }
    }

    /// An answered append replaces a heartbeat, unless reads wait for a round, or one missing
    /// heartbeat could cause an election.
    fn send_periodic_heartbeats(&mut self) {
        let RoleState::Leader(leadership) = &self.state else { return };
        let may_skip =
            leadership.rounds.is_empty() && 2 * self.heartbeat_ticks < self.election_ticks;
        self.send_heartbeats(|peer| !(peer.take_answered_appends() && may_skip));
    }

    /// A follower answered.
    pub(crate) fn note_contact(&mut self, from: NodeId) {
        if let RoleState::Leader(leadership) = &mut self.state
            && let Some(peer) = leadership.peer(from)
        {
            peer.silent_ticks = 0;
        }
    }

    /// Whether a follower needs a message now, or reads wait for a round.
    pub(crate) fn has_unsent(&self) -> bool {
        let RoleState::Leader(leadership) = &self.state else {
            return false;
        };
        let wants = |peer: &Progress| {
            peer.can_send_entries(&self.log, self.in_flight_max)
                || peer.needs_commit_index(&self.log)
                || peer.needs_snapshot(&self.log)
        };
        leadership.peers.iter().any(wants)
            || (leadership.rounds.has_fresh() && self.may_read(leadership))
    }

    /// Sends each follower the entries it lacks. Called once per Ready, so that all proposals since
    /// the last one share an append.
    pub(crate) fn send_appends(&mut self) {
        let RoleState::Leader(leadership) = &mut self.state else {
            return;
        };
        let round = leadership.rounds.current();
        let mut appends = Vec::new();
        for peer in &mut leadership.peers {
            let before = appends.len();
            while peer.can_send_entries(&self.log, self.in_flight_max) {
                let body = continue_with_entries(&self.log, peer, self.append_bytes_max, round);
                appends.push((peer.id, body));
            }
            // A follower commits only up to the end of an append, whatever index that names.
            if before < appends.len() {
                peer.commit_sent = self.log.committed().min(Index(peer.next.0 - 1));
            } else if peer.needs_commit_index(&self.log) {
                // Continues from what the follower surely has, so that it need not reject.
                appends.push((peer.id, continue_from(&self.log, peer.matched, round)));
                peer.commit_sent = self.log.committed().min(peer.matched);
            }
        }
        for (to, body) in appends {
            self.send(to, body);
        }
    }

    /// Returns the followers that need entries which have left memory.
    pub(crate) fn take_snapshot_requests(&mut self) -> Vec<NodeId> {
        let RoleState::Leader(leadership) = &mut self.state else {
            return Vec::new();
        };
        let mut wanted = Vec::new();
        for peer in leadership.peers.iter_mut().filter(|peer| peer.needs_snapshot(&self.log)) {
            peer.await_snapshot();
            wanted.push(peer.id);
        }
        wanted
    }

    /// The transfer of a snapshot to a follower has ended, successfully or not.
    pub fn snapshot_ended(&mut self, to: NodeId) {
        self.wake();
        if let RoleState::Leader(leadership) = &mut self.state
            && let Some(peer) = leadership.peer(to)
        {
            peer.snapshot_ended(&self.log);
            let previous = Index(peer.next.0 - 1).max(self.log.floor().index);
            let body = continue_from(&self.log, previous, leadership.rounds.current());
            self.send(to, body);
        }
        self.check();
    }

    /// Sends heartbeats to the followers that need one. Each names the last entry sent. A follower
    /// that has lost it rejects the heartbeat; one whose acknowledgement was lost repeats it.
    pub(crate) fn send_heartbeats(&mut self, needs_one: impl Fn(&mut Progress) -> bool) {
        self.elapsed = 0;
        let RoleState::Leader(leadership) = &mut self.state else {
            return;
        };
        let round = leadership.rounds.begin();
        let mut heartbeats = Vec::new();
        for peer in &mut leadership.peers {
            if !needs_one(peer) {
                continue;
            }
            let previous = Index(peer.next.0 - 1).max(self.log.floor().index);
            peer.commit_sent = self.log.committed().min(previous);
            heartbeats.push((peer.id, continue_from(&self.log, previous, round)));
        }
        for (to, body) in heartbeats {
            self.send(to, body);
        }
    }

    /// A follower's log matches up to `matched`.
    pub(crate) fn on_accepted(&mut self, from: NodeId, matched: Index, round: u64) {
        let last = self.log.last().index;
        let RoleState::Leader(leadership) = &mut self.state else {
            return;
        };
        let newest = leadership.rounds.current();
        let Some(peer) = leadership.peer(from) else {
            return;
        };
        if last < matched || newest < round {
            return;
        }
        peer.acknowledged = peer.acknowledged.max(matched);
        if round < peer.counts_from {
            return;
        }
        peer.round = peer.round.max(round);
        peer.agreed_round = peer.agreed_round.max(round);
        peer.accepted(matched, &self.log);
        self.end_rounds();
        self.advance_commit();
        self.hand_over_if_ready();
    }

    /// A follower rejected `previous`. Its log agrees with ours up to `hint` at most.
    pub(crate) fn on_rejected(&mut self, from: NodeId, previous: Index, hint: EntryId, round: u64) {
        let floor = self.log.floor();
        let agreed = match self.log.last_agreeable(hint).index.min(hint.index) {
            #[cfg(feature = "sabotage")]
            agreed if self.sabotage == Some(Sabotage::AgreeAtFloor) => agreed,
            // Its entry at our floor is of an older term, so it lacks entries that have left
            // memory.
            agreed if agreed == floor.index && hint.term < floor.term => {
                Index(agreed.0.saturating_sub(1))
            }
            agreed => agreed,
        };
        let RoleState::Leader(leadership) = &mut self.state else {
            return;
        };
        let newest = leadership.rounds.current();
        let Some(peer) = leadership.peer(from) else {
            return;
        };
        if newest < round {
            return;
        }
        peer.round = peer.round.max(round);
        peer.rejected(previous, round, agreed);
        self.end_rounds();
    }

    /// The leader's own disk has made progress. It counts as one replica like any other.
    pub(crate) fn count_own_entries(&mut self) {
        if matches!(self.state, RoleState::Leader(_)) {
            self.advance_commit();
        }
    }

    /// Commits what a quorum holds, if that ends in the current term (paper, 5.4.2).
    fn advance_commit(&mut self) {
        let RoleState::Leader(leadership) = &self.state else {
            return;
        };
        let matched = |id: NodeId| {
            #[cfg(feature = "sabotage")]
            if id == self.id && self.breaks(Sabotage::CountOwnBeforeDurable) {
                return self.log.last().index;
            }
            if id == self.id {
                return self.log.durable();
            }
            leadership.matched(id).unwrap_or_default()
        };
        let held = quorum::committed(self.log.membership(), matched);
        #[cfg(feature = "sabotage")]
        let held = match self.breaks(Sabotage::CountLearners) {
            true => held.max(quorum::committed(&self.log.membership().with_learners(), matched)),
            false => held,
        };
        let of_own_term = self.log.term_at(held) == Some(self.term());
        #[cfg(feature = "sabotage")]
        let of_own_term = of_own_term || self.breaks(Sabotage::CountOlderTerms);
        if self.log.committed() < held && of_own_term {
            self.log.commit(held);
            self.failed_elections = 0;
            self.finish_change();
        }
    }

    /// Transfers leadership to another voter as soon as its log is complete (thesis, 3.10). Until
    /// then proposals are refused. The transfer is aborted after an election timeout.
    ///
    /// # Errors
    /// Why the transfer was not started.
    pub fn transfer(&mut self, to: NodeId) -> Result<(), TransferRefused> {
        self.transfer_within(to, self.election_ticks)
    }

    /// The same with another timeout, for a leader whose round trips exceed an election timeout.
    ///
    /// # Errors
    /// Why the transfer was not started.
    pub fn transfer_within(&mut self, to: NodeId, ticks: u32) -> Result<(), TransferRefused> {
        let heir_votes = to != self.id && self.log.membership().is_voter(to);
        let RoleState::Leader(leadership) = &mut self.state else {
            return Err(TransferRefused::NotLeader(NotLeader { leader: self.leader }));
        };
        if leadership.transfer.is_some() {
            return Err(TransferRefused::Busy);
        }
        if !heir_votes {
            return Err(TransferRefused::InvalidTransferee);
        }
        leadership.transfer = Some((to, ticks));
        self.wake();
        self.hand_over_if_ready();
        self.check();
        Ok(())
    }

    /// Sends the transferee `TimeoutNow` if its log is complete.
    pub(crate) fn hand_over_if_ready(&mut self) {
        let RoleState::Leader(leadership) = &self.state else { return };
        let Some(transferee) = leadership.transferee() else { return };
        let has_all = leadership.matched(transferee) == Some(self.log.last().index);
        #[cfg(feature = "sabotage")]
        let has_all = has_all || self.breaks(Sabotage::HandOverToLagging);
        if has_all {
            self.send(transferee, Body::TimeoutNow);
        }
    }

    /// The best transferee: the voter with the longest log among those that answer and have all
    /// committed entries.
    pub(crate) fn best_transferee(&self) -> Option<NodeId> {
        let RoleState::Leader(leadership) = &self.state else { return None };
        let voters = &self.log.membership().voters;
        let fit = leadership
            .peers
            .iter()
            .filter(|peer| voters.contains(&peer.id) && peer.is_active(self.election_ticks))
            .filter(|peer| self.log.committed() <= peer.matched);
        fit.max_by_key(|peer| peer.matched).map(|peer| peer.id)
    }

    /// Quiesces the group if it has been idle for a while. Followers that do not answer do not keep
    /// the others awake: the driver wakes the group when such a node is back.
    fn quiesce_if_idle(&mut self) {
        let RoleState::Leader(leadership) = &self.state else { return };
        let last = self.log.last();
        let has_all = |peer: &Progress| {
            !peer.is_active(self.election_ticks)
                || (peer.state == PeerState::Replicate
                    && peer.matched == last.index
                    && peer.commit_sent == last.index)
        };
        let idle = 0 < self.quiet_ticks
            && self.quiet_ticks <= leadership.idle_ticks
            && leadership.transfer.is_none()
            && leadership.rounds.is_empty()
            && !self.log.membership().is_joint()
            && self.log.applied() == last.index
            && self.log.durable() == last.index
            && leadership.peers.iter().all(has_all);
        if !idle {
            return;
        }
        let resting: Vec<NodeId> = leadership
            .peers
            .iter()
            .filter(|peer| peer.is_active(self.election_ticks))
            .map(|peer| peer.id)
            .collect();
        for peer in resting {
            self.send(peer, Body::Quiesce { last });
        }
        self.quiesce();
    }
}

/// An append with the entries that a follower lacks.
fn continue_with_entries(log: &Log, peer: &mut Progress, bytes_max: usize, round: u64) -> Body {
    let entries = log.entries_from(peer.next, bytes_max);
    let (previous, committed) = (place(log, Index(peer.next.0 - 1)), log.committed());
    peer.sent(entries.last().expect("at least one entry is sent").index);
    Body::Append { previous, entries, committed, round }
}

/// An append without entries.
pub(crate) fn continue_from(log: &Log, previous: Index, round: u64) -> Body {
    let (previous, committed) = (place(log, previous), log.committed());
    Body::Append { previous, entries: Vec::new(), committed, round }
}

fn place(log: &Log, index: Index) -> EntryId {
    let term = log.term_at(index).expect("the previous entry's term is in memory");
    EntryId { term, index }
}
