//! Invariants that hold in every node after every step.

use crate::limits::ELECTION_TIMEOUTS_MAX;
use crate::node::{Node, RoleState};

impl Node {
    /// # Panics
    /// If an invariant is broken. Stopping is better than spreading a wrong state.
    pub(crate) fn check(&self) {
        self.check_marks();
        self.check_hard_state();
        self.check_role();
        for deferred in &self.deferred {
            assert!(
                deferred.message.term == self.term(),
                "deferred messages are of the current term"
            );
            assert!(
                deferred.needs <= self.log.last().index,
                "a deferred message refers to existing entries"
            );
        }
        if self.quiet {
            assert!(!matches!(self.state, RoleState::Candidate(_)), "a candidate is not quiet");
            assert!(self.pending_reads.is_empty(), "a node with pending reads is not quiet");
            assert!(self.leader.is_some(), "a quiet node knows its leader");
        }
    }

    /// The same after a step that each entry takes. Only tests and the simulator check there. A
    /// server checks each Ready, before anything is written, sent or applied.
    pub(crate) fn check_step(&self) {
        if cfg!(any(test, debug_assertions)) {
            self.check();
        }
    }

    fn check_marks(&self) {
        let log = &self.log;
        if let Some(first) = log.first_term() {
            assert!(log.floor().term <= first, "terms ascend from the floor");
        }
        assert!(log.floor().index <= log.durable(), "the floor is durable");
        assert!(log.durable() <= log.submitted(), "durable entries were submitted");
        assert!(log.submitted() <= log.last().index, "submitted entries exist");
        assert!(log.floor().index <= log.applied(), "the floor is applied");
        assert!(log.applied() <= log.handed(), "applied entries were handed out");
        assert!(log.handed() <= log.committed(), "entries handed out are committed");
        assert!(log.handed() <= log.submitted(), "entries handed out were submitted");
        assert!(log.handed() <= log.loaded(), "entries handed out are loaded");
        assert!(log.committed() <= log.last().index, "committed entries exist");
        assert!(log.membership_since() <= log.last().index, "the membership entry is in the log");
    }

    fn check_hard_state(&self) {
        let hard = &self.hard;
        assert!(hard.durable.term <= hard.submitted.term, "durable after submitted");
        assert!(hard.submitted.term <= hard.accepted.term, "submitted after accepted");
        assert!(self.log.last().term <= hard.accepted.term, "no entry is newer than the term");
    }

    fn check_role(&self) {
        let hard = &self.hard;
        let log = &self.log;
        let latest = ELECTION_TIMEOUTS_MAX * self.election_ticks;
        assert!(self.timeout <= latest, "the election timeout is bounded");
        match &self.state {
            RoleState::Follower => {
                assert!(self.leader != Some(self.id), "a follower is not the leader")
            }
            RoleState::PreCandidate(_) => {
                assert!(self.leader.is_none(), "a pre-candidate has no leader")
            }
            RoleState::Candidate(_) => {
                assert!(self.leader.is_none(), "a candidate has no leader");
                assert!(hard.accepted.vote == Some(self.id), "a candidate votes for itself");
            }
            RoleState::Leader(leadership) => {
                assert!(self.leader == Some(self.id), "a leader names itself as leader");
                assert!(hard.durable == hard.accepted, "a leader's term and vote are durable");
                assert!(hard.accepted.vote == Some(self.id), "a leader voted for itself");
                assert!(log.last().term == hard.accepted.term, "a leader's log ends in its term");
                assert!(self.restoring.is_none(), "a leader installs no snapshot");
                for peer in &leadership.peers {
                    assert!(peer.matched < peer.next, "acknowledged entries are not sent again");
                    assert!(
                        peer.next <= log.last().index.next(),
                        "the next entry to send is at most one beyond the log"
                    );
                }
            }
        }
    }
}
