//! The follower: appending what the leader sends.

use crate::message::{Body, Entry, EntryId, Index, NodeId};
use crate::node::Node;
#[cfg(feature = "sabotage")]
use crate::sabotage::Sabotage;

impl Node {
    /// Handles an append of the current leader: entries that continue `previous`.
    pub(crate) fn on_append(
        &mut self,
        previous: EntryId,
        entries: Vec<Entry>,
        leader_commit: Index,
        round: u64,
    ) {
        let leader = self.leader.expect("an append comes from the leader");
        // The leader sends a commit notice in a round that it has used before, for entries that it
        // knows to be here. An answer would tell it nothing, and heartbeats repair a lost notice.
        let is_commit_notice = entries.is_empty()
            && round <= self.heard_round
            && self.log.committed() < leader_commit.min(previous.index);
        self.heard_round = self.heard_round.max(round);
        let floor = self.log.floor().index;
        // Entries below the floor have left memory, but they were committed, so they agree.
        if floor <= previous.index && self.log.term_at(previous.index) != Some(previous.term) {
            self.reject(leader, previous, round);
            return;
        }
        // The exception is a deposed leader whose successor's snapshot was installed here.
        let floor = self.log.floor();
        if entries.iter().any(|entry| entry.index == floor.index && entry.term != floor.term) {
            return;
        }
        let matched = entries.last().map_or(previous.index, |entry| entry.index);
        self.log.merge(entries);
        #[cfg(feature = "sabotage")]
        if self.breaks(Sabotage::CutBehindAppend) {
            let from = matched.max(self.log.committed()).max(self.log.floor().index).next();
            if from <= self.log.last().index {
                self.log.truncate(from);
            }
        }
        assert!(matched <= self.log.last().index, "the entries were appended");
        // Beyond `matched` our log may hold entries that the leader does not have.
        let shared = matched;
        #[cfg(feature = "sabotage")]
        let shared = match self.breaks(Sabotage::CommitBeyondMatched) {
            true => self.log.last().index,
            false => shared,
        };
        self.log.commit(leader_commit.min(shared));
        if self.log.term_at(self.log.committed()) == Some(self.term()) {
            self.failed_elections = 0;
        }
        if !is_commit_notice {
            self.defer_until_log(leader, Body::AppendAccepted { matched, round }, matched);
        }
        self.note_leader_commit(matched, leader_commit);
    }

    /// Rejects an append, with a hint where the leader should continue.
    pub(crate) fn reject(&mut self, from: NodeId, previous: EntryId, round: u64) {
        let known = self.log.last_agreeable(previous);
        // A leader of an older term may ask for an index below our floor. It learns the newer term
        // at least.
        let hint = if known.index <= previous.index { known } else { previous };
        self.defer(from, Body::AppendRejected { previous: previous.index, hint, round });
    }

    /// The leader has nothing to do. A follower whose log is complete quiesces. Any other one
    /// answers, which wakes the leader.
    pub(crate) fn on_quiesce(&mut self, last: EntryId) {
        let has_all = self.log.last() == last && self.log.durable() == last.index;
        if has_all {
            self.log.commit(last.index);
        }
        if has_all && self.rejoin.is_none() && self.pending_reads.is_empty() {
            self.quiesce();
            return;
        }
        self.wake();
        if self.log.last() < last {
            let leader = self.leader.expect("Quiesce comes from the leader");
            self.reject(leader, last, 0);
        }
    }
}
