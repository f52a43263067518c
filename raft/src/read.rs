//! Linearizable reads (thesis, 6.4). The leader notes its commit index and confirms its leadership
//! with a round of heartbeats. A follower asks its leader for that index. The state may be read
//! once the index is applied. A node that is the only voter answers even before it is the leader.
//!
//! A follower's request shows that it was in the leader's term after its read began. A response to
//! a heartbeat shows no more. So the leader needs no round if the two of them are a quorum.

use std::collections::VecDeque;

use crate::leader::{Leadership, continue_from};
use crate::limits::READS_MAX;
use crate::message::{Body, Index, NodeId};
use crate::node::{Node, RoleState};
use crate::quorum;
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;

/// A read that waits for the leader's answer.
#[derive(Debug)]
pub(crate) struct PendingRead {
    context: u64,
    ticks: u32,
}

/// Who sent a read: this node's driver, or another node.
#[derive(Debug, Clone, Copy)]
struct Requester {
    from: Option<NodeId>,
    context: u64,
}

/// A leader's pending reads, and the heartbeat rounds that confirm its leadership.
#[derive(Debug, Default)]
pub(crate) struct Rounds {
    /// The newest round; 0 if there was none.
    newest: u64,
    /// Reads for which no round has begun.
    fresh: Vec<Requester>,
    /// Reads that wait for a round, each with the commit index at its beginning, oldest first.
    waiting: VecDeque<(u64, Index, Vec<Requester>)>,
}

impl Rounds {
    pub(crate) fn current(&self) -> u64 {
        self.newest
    }

    /// Begins a round. A follower that answers it followed this leader after this moment.
    pub(crate) fn begin(&mut self) -> u64 {
        self.newest += 1;
        self.newest
    }

    pub(crate) fn has_fresh(&self) -> bool {
        !self.fresh.is_empty()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.fresh.is_empty() && self.waiting.is_empty()
    }

    pub(crate) fn release_memory(&mut self) {
        self.waiting.shrink_to_fit();
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.waiting.capacity() * size_of::<(u64, Index, Vec<Requester>)>()
    }

    fn count(&self) -> usize {
        self.fresh.len()
            + self.waiting.iter().map(|(_, _, requesters)| requesters.len()).sum::<usize>()
    }
}

impl Node {
    /// Asks up to which index the state machine must apply to show everything acknowledged so far.
    /// The answer is a [`Read`](crate::Read) with the same context in a later Ready: on a follower
    /// within an election timeout, on a leader when a quorum has answered or leadership is lost. A
    /// context must be unique for the node, also across restarts, since an answer may come late.
    pub fn read(&mut self, context: u64) {
        self.wake();
        if self.knows_all() {
            return self.complete_read(context, Some(self.log.committed()));
        }
        match &mut self.state {
            RoleState::Leader(leadership) if leadership.rounds.count() < READS_MAX => {
                leadership.rounds.fresh.push(Requester { from: None, context });
            }
            RoleState::Follower if self.pending_reads.len() < READS_MAX => match self.leader {
                Some(leader) => {
                    self.pending_reads.push(PendingRead { context, ticks: 0 });
                    // A rejoining node may have lost its vote for a later leader.
                    let confirms = self.rejoin.is_none();
                    self.send(leader, Body::ReadRequest { context, confirms });
                }
                None => self.complete_read(context, None),
            },
            _ => self.complete_read(context, None),
        }
        self.check();
    }

    pub(crate) fn on_read_request(&mut self, from: NodeId, context: u64, confirms: bool) {
        if let RoleState::Leader(leadership) = &self.state
            && confirms
            && self.may_read(leadership)
            && quorum::agrees(self.log.membership(), |voter| voter == self.id || voter == from)
            && let Some(peer) = leadership.peers.iter().find(|peer| peer.id == from)
        {
            // The follower must learn of the commit index before it can apply up to there.
            let previous = peer.matched.max(self.log.floor().index);
            let heartbeat = continue_from(&self.log, previous, leadership.rounds.current());
            self.send(from, heartbeat);
            return self.send(from, Body::ReadReply { context, index: Some(self.log.committed()) });
        }
        match &mut self.state {
            RoleState::Leader(leadership) if leadership.rounds.count() < READS_MAX => {
                leadership.rounds.fresh.push(Requester { from: Some(from), context });
            }
            _ => self.send(from, Body::ReadReply { context, index: None }),
        }
    }

    pub(crate) fn on_read_reply(&mut self, from: NodeId, context: u64, index: Option<Index>) {
        let known = self.pending_reads.iter().position(|read| read.context == context);
        if let Some(place) = known
            && (self.leader == Some(from) || index.is_none())
        {
            self.pending_reads.swap_remove(place);
            self.complete_read(context, index);
        }
    }

    /// Fails the reads that the leader has not answered in time.
    pub(crate) fn tick_pending_reads(&mut self) {
        let mut late = Vec::new();
        let timeout = self.election_ticks;
        self.pending_reads.retain_mut(|read| {
            read.ticks += 1;
            let keep = read.ticks < timeout;
            if !keep {
                late.push(read.context);
            }
            keep
        });
        for context in late {
            self.complete_read(context, None);
        }
    }

    /// The leader has changed or is unknown. Reads that were sent to it fail.
    pub(crate) fn fail_pending_reads(&mut self) {
        for read in std::mem::take(&mut self.pending_reads) {
            self.complete_read(read.context, None);
        }
    }

    /// Leadership is lost. Reads that waited for its confirmation fail.
    pub(crate) fn fail_leader_reads(&mut self) {
        let RoleState::Leader(leadership) = &mut self.state else { return };
        let fresh = std::mem::take(&mut leadership.rounds.fresh);
        let waiting = std::mem::take(&mut leadership.rounds.waiting);
        let requesters = fresh.into_iter().chain(waiting.into_iter().flat_map(|(_, _, a)| a));
        for requester in requesters.collect::<Vec<_>>() {
            self.answer(requester, None);
        }
    }

    /// A new leader does not know the commit index until it has committed an entry of its own term
    /// (thesis, 6.4, step 1).
    pub(crate) fn may_read(&self, leadership: &Leadership) -> bool {
        #[cfg(feature = "sabotage")]
        if self.breaks(Sabotage::ReadBeforeOwnCommit) {
            return true;
        }
        leadership.began <= self.log.committed()
    }

    /// Begins one round for all reads since the last Ready.
    pub(crate) fn begin_rounds(&mut self) {
        let committed = self.log.committed();
        let alone = self.log.membership().is_only_voter(self.id);
        let may_read = match &self.state {
            RoleState::Leader(leadership) => self.may_read(leadership),
            _ => return,
        };
        let RoleState::Leader(leadership) = &mut self.state else { return };
        let rounds = &mut leadership.rounds;
        if !rounds.has_fresh() || !may_read {
            return;
        }
        let requesters = std::mem::take(&mut rounds.fresh);
        #[cfg(feature = "sabotage")]
        let alone = alone || self.sabotage == Some(Sabotage::ReadWithoutRound);
        if alone {
            requesters.into_iter().for_each(|requester| self.answer(requester, Some(committed)));
            return;
        }
        let round = rounds.begin();
        rounds.waiting.push_back((round, committed, requesters));
        let membership = self.log.membership();
        let floor = self.log.floor().index;
        let electors = leadership.peers.iter().filter(|peer| membership.is_voter(peer.id));
        // Continues from what each follower surely has, so that it can answer without waiting for
        // its disk.
        let heartbeats: Vec<_> = electors
            .map(|peer| (peer.id, continue_from(&self.log, peer.matched.max(floor), round)))
            .collect();
        for (to, body) in heartbeats {
            self.send(to, body);
        }
    }

    /// Answers the reads whose round a quorum has answered.
    pub(crate) fn end_rounds(&mut self) {
        let id = self.id;
        let RoleState::Leader(leadership) = &mut self.state else { return };
        if leadership.rounds.waiting.is_empty() {
            return;
        }
        let peers = &leadership.peers;
        let newest = leadership.rounds.newest;
        let answered = |voter: NodeId| {
            if voter == id {
                return newest;
            }
            peers.iter().find(|peer| peer.id == voter).map_or(0, |peer| peer.round)
        };
        let proven = quorum::reached_by(self.log.membership(), answered);
        let rounds = &mut leadership.rounds;
        let mut ended = Vec::new();
        while let Some((_, index, requesters)) =
            rounds.waiting.pop_front_if(|(round, _, _)| *round <= proven)
        {
            ended.extend(requesters.into_iter().map(|requester| (requester, index)));
        }
        for (requester, index) in ended {
            self.answer(requester, Some(index));
        }
    }

    fn answer(&mut self, requester: Requester, index: Option<Index>) {
        match requester.from {
            None => self.complete_read(requester.context, index),
            Some(from) => self.send(from, Body::ReadReply { context: requester.context, index }),
        }
    }
}
