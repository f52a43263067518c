//! The leader's record of one follower.
//!
//! ```text
//!            an append was accepted
//!   Probe ------------------------------> Replicate      several appends in flight
//!   one append in flight <--------------- |
//!    ^  |        rejected                 |
//!    |  +--- needs entries that have left memory ---> Snapshot    the driver sends the state
//!    +------------- the transfer has ended -----------+
//! ```

use std::collections::VecDeque;

use crate::log::Log;
use crate::message::{Index, Life, NodeId};

/// How a leader replicates to a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PeerState {
    /// Finds the last matching entry, one append at a time.
    Probe,
    /// Sends entries as they come, several appends ahead.
    Replicate,
    /// Waits until the transfer of a snapshot has ended.
    Snapshot,
}

/// The public status of a follower.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PeerStatus {
    /// The follower's id.
    pub id: NodeId,
    /// Its log matches the leader's up to here.
    pub matched: Index,
    /// How the leader replicates to it.
    pub state: PeerState,
    /// Whether it has answered within an election timeout.
    pub active: bool,
}

#[derive(Debug)]
pub(crate) struct Progress {
    pub(crate) id: NodeId,
    pub(crate) state: PeerState,
    /// Its log matches ours up to here, durably.
    pub(crate) matched: Index,
    /// The most it has ever acknowledged: more than `matched` if it may have lost entries since.
    pub(crate) acknowledged: Index,
    /// The life in which it last sent a `Rejoin`.
    pub(crate) life: Option<Life>,
    /// Its answers to earlier rounds may come from an earlier life and do not count.
    pub(crate) counts_from: u64,
    /// The next entry to send. Invariant: above `matched`, at most one more than our last entry.
    pub(crate) next: Index,
    /// The last index of each append with entries in flight, ascending.
    in_flight: VecDeque<Index>,
    /// The highest commit index sent to it.
    pub(crate) commit_sent: Index,
    /// The newest round it has answered.
    pub(crate) round: u64,
    /// The newest round in which it accepted an append.
    pub(crate) agreed_round: u64,
    /// Ticks since its last message.
    pub(crate) silent_ticks: u32,
    /// Whether it was sent entries since the last periodic heartbeat was due.
    has_new_appends: bool,
    /// Whether the driver was asked to send it a snapshot.
    pub(crate) snapshot_requested: bool,
}

impl Progress {
    /// A follower whose log is unknown: `next` is a guess. Its answers count from the round
    /// `counts_from` on.
    pub(crate) fn new(id: NodeId, next: Index, counts_from: u64) -> Progress {
        Progress {
            id,
            state: PeerState::Probe,
            matched: Index(0),
            acknowledged: Index(0),
            life: None,
            counts_from,
            next,
            in_flight: VecDeque::new(),
            commit_sent: Index(0),
            round: 0,
            agreed_round: 0,
            silent_ticks: 0,
            has_new_appends: false,
            snapshot_requested: false,
        }
    }

    /// Whether an append with entries may be sent now.
    pub(crate) fn can_send_entries(&self, log: &Log, in_flight_max: usize) -> bool {
        let room = match self.state {
            PeerState::Probe => self.in_flight.is_empty(),
            PeerState::Replicate => self.in_flight.len() < in_flight_max,
            PeerState::Snapshot => false,
        };
        room && self.next <= log.last().index && log.floor().index < self.next
    }

    /// Whether it needs entries that have left memory, and the driver does not know yet.
    pub(crate) fn needs_snapshot(&self, log: &Log) -> bool {
        self.next <= log.floor().index && !self.snapshot_requested
    }

    /// Whether it needs a heartbeat to learn of newer commits.
    pub(crate) fn needs_commit_index(&self, log: &Log) -> bool {
        self.commit_sent < log.committed().min(self.matched) && log.floor().index <= self.matched
    }

    /// An append with entries up to `last` was sent.
    pub(crate) fn sent(&mut self, last: Index) {
        assert!(self.next <= last, "entries are sent in order");
        self.in_flight.push_back(last);
        self.next = last.next();
        self.has_new_appends = true;
    }

    /// Whether it was sent entries since the last call, and has acknowledged all of them. They then
    /// did a heartbeat's work. A follower with a slow disk still needs its heartbeats.
    pub(crate) fn take_answered_appends(&mut self) -> bool {
        std::mem::take(&mut self.has_new_appends)
            && self.state == PeerState::Replicate
            && self.in_flight.is_empty()
    }

    /// It accepted an append: its log matches ours up to `matched`.
    pub(crate) fn accepted(&mut self, matched: Index, log: &Log) {
        self.matched = self.matched.max(matched);
        self.acknowledged = self.acknowledged.max(self.matched);
        self.next = self.next.max(self.matched.next());
        while self.in_flight.pop_front_if(|last| *last <= self.matched).is_some() {}
        let within_reach = log.floor().index < self.next;
        match self.state {
            PeerState::Probe => {
                if self.matched.next() == self.next {
                    self.state = PeerState::Replicate;
                }
            }
            PeerState::Snapshot if within_reach => {
                self.state = PeerState::Replicate;
                self.snapshot_requested = false;
            }
            PeerState::Replicate | PeerState::Snapshot => {}
        }
    }

    /// It rejected `previous`; its log matches ours up to `agreed` at most. A rejection is late,
    /// and ignored, if a later append was accepted since. A follower that rejects in a later round
    /// what it once acknowledged has lost a part of its log. Those entries no longer count, and are
    /// sent again.
    pub(crate) fn rejected(&mut self, previous: Index, round: u64, agreed: Index) {
        let is_late = previous <= self.matched && round <= self.agreed_round;
        if is_late || self.state == PeerState::Snapshot {
            return;
        }
        if agreed < self.matched {
            self.matched = agreed;
            self.commit_sent = Index(0);
        }
        self.next = agreed.next().min(self.next);
        self.probe();
    }

    /// It restarted, and its disk may have lost what it acknowledged before. It does not count
    /// towards a quorum until it has answered a round newer than `round`.
    ///
    /// Later leaders need not know of this. What an earlier life acknowledged counts only in the
    /// term in which it did so, and that term already has its leader.
    pub(crate) fn begin_life(&mut self, life: Life, round: u64) {
        assert!(self.counts_from < round, "the round is a new one");
        self.life = Some(life);
        self.counts_from = round;
        self.matched = Index(0);
        self.commit_sent = Index(0);
        if self.state == PeerState::Replicate {
            self.probe();
        }
    }

    pub(crate) fn release_memory(&mut self) {
        self.in_flight.shrink_to_fit();
    }

    #[cfg(test)]
    pub(crate) fn heap_bytes(&self) -> usize {
        self.in_flight.capacity() * size_of::<Index>()
    }

    /// Searches for the last matching entry again.
    pub(crate) fn probe(&mut self) {
        self.state = PeerState::Probe;
        self.in_flight.clear();
    }

    /// The driver was asked to send a snapshot.
    pub(crate) fn await_snapshot(&mut self) {
        self.state = PeerState::Snapshot;
        self.snapshot_requested = true;
        self.in_flight.clear();
    }

    /// The transfer of the snapshot has ended, successfully or not.
    pub(crate) fn snapshot_ended(&mut self, log: &Log) {
        if self.state == PeerState::Snapshot {
            self.snapshot_requested = false;
            self.next = log.last().index.next();
            self.probe();
        }
    }

    /// Whether it was heard within `ticks`.
    pub(crate) fn is_active(&self, ticks: u32) -> bool {
        self.silent_ticks < ticks
    }
}
