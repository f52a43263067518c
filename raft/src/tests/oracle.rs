//! Properties that must hold across all nodes and restarts. They have the names of the paper's
//! figure 3: election safety, leader append-only, log matching, leader completeness, state machine
//! safety. In addition, committed entries must be on a quorum of disks.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::cluster::Member;
use crate::membership::Membership;
use crate::message::{Content, Entry, EntryId, Index, NodeId, Snapshot, Term};
use crate::node::{Node, RoleState};
use crate::quorum;

/// An entry that a leader committed.
#[derive(Debug)]
struct Committed {
    entry: Entry,
    /// The term of that leader. Leaders of later terms must hold the entry.
    term: Term,
}

/// The state of a node when it was last checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Seen {
    term: Term,
    leads: bool,
    last: EntryId,
    floor: Index,
}

/// How often each difficult case occurred. A test that never reaches them proves nothing.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct Reached {
    pub(super) reads: usize,
    pub(super) failed_reads: usize,
    pub(super) restores: usize,
    pub(super) memberships: usize,
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    /// All committed entries.
    ledger: BTreeMap<Index, Committed>,
    /// The memberships among the committed entries.
    members: BTreeMap<Index, Arc<Membership>>,
    /// The leader of each term.
    leaders: BTreeMap<Term, NodeId>,
    /// Commits up to here are unknown: the nodes started with them.
    unknown_until: Index,
    /// Acknowledged entries that a disk has lost.
    lost: BTreeSet<(NodeId, Term, Index)>,
    seen: BTreeMap<NodeId, Seen>,
    pub(super) reached: Reached,
}

impl Oracle {
    pub(super) fn knows_up_to(&mut self, index: Index) {
        self.unknown_until = self.unknown_until.max(index);
    }

    /// The highest index committed by any node.
    pub(super) fn committed(&self) -> Index {
        self.ledger.last_key_value().map_or(self.unknown_until, |(index, _)| *index)
    }

    /// The number of terms that had a leader.
    pub(super) fn terms_led(&self) -> usize {
        self.leaders.len()
    }

    pub(super) fn loses(&mut self, id: NodeId, entries: &[Entry]) {
        self.lost.extend(entries.iter().map(|entry| (id, entry.term, entry.index)));
    }

    /// A node applies an entry.
    pub(super) fn applies(&self, node: &Node, entry: &Entry) {
        assert_eq!(entry.index, node.log.applied().next(), "applied in order");
        if self.unknown_until < entry.index {
            let known = self.ledger.get(&entry.index).expect("applied only what is committed");
            assert_eq!(known.entry, *entry, "state machine safety");
        }
    }

    /// A node installs a snapshot.
    pub(super) fn restores(&mut self, snapshot: &Snapshot) {
        self.reached.restores += 1;
        let EntryId { term, index } = snapshot.last;
        if let Some(known) = self.ledger.get(&index) {
            assert_eq!(known.entry.term, term, "state machine safety of snapshots");
        }
        self.check_members(index, &snapshot.membership);
    }

    /// A leader sends `TimeoutNow`. The transferee must hold all committed entries.
    pub(super) fn hands_over(&self, leader: &Node, transferee: &Member) {
        let committed = leader.log.committed();
        let Some(known) = self.ledger.get(&committed) else { return };
        let lost = (transferee.config.id, known.entry.term, committed);
        let holds = transferee.disk.holds(&known.entry) || self.lost.contains(&lost);
        assert!(holds, "the transferee has all committed entries");
    }

    fn check_members(&self, index: Index, membership: &Arc<Membership>) {
        if let Some((_, known)) = self.members.range(..=index).next_back() {
            assert_eq!(known, membership, "all know the same members");
        }
    }

    /// Checks a node after each call.
    pub(super) fn look_at(&mut self, id: NodeId, members: &BTreeMap<NodeId, Member>) {
        let Some(node) = &members[&id].node else { return };
        let now = Seen {
            term: node.term(),
            leads: matches!(node.state, RoleState::Leader(_)),
            last: node.log.last(),
            floor: node.log.floor().index,
        };
        let before = self.seen.insert(id, now).unwrap_or_default();
        if now.leads {
            let leader = *self.leaders.entry(now.term).or_insert(id);
            assert_eq!(leader, id, "election safety");
            if before.leads && before.term == now.term {
                let kept =
                    node.log.term_at(before.last.index).is_none_or(|term| term == before.last.term);
                assert!(kept && before.last.index <= now.last.index, "leader append-only");
            } else {
                self.check_leader_completeness(node);
            }
        }
        // A leader that was removed stops with the commit that removes it. A single voter has
        // committed everything it finds on its disk.
        if now.leads || (before.leads && before.term == now.term) || node.knows_all() {
            self.note_commits(node, members);
        }
        if self.unknown_until < node.log.committed() {
            assert!(node.log.committed() <= self.committed(), "only leaders find out");
        }
        self.check_members(node.log.applied(), node.log.membership_applied());
        if before != now {
            let others = members.values().filter_map(|member| member.node.as_ref());
            for other in others.filter(|other| other.id != id) {
                check_log_matching(node, other);
            }
        }
    }

    /// No two nodes may commit different entries at the same index.
    fn note_commits(&mut self, node: &Node, members: &BTreeMap<NodeId, Member>) {
        let first = self.committed().max(node.log.floor().index).next();
        for index in (first.0..=node.log.committed().0).map(Index) {
            let entry = node.log.get(index).expect("what was just committed is kept").clone();
            self.check_quorum_holds(node, &entry, members);
            if let Content::Membership(membership) = &entry.content {
                self.reached.memberships += 1;
                self.members.insert(index, Arc::clone(membership));
            }
            self.ledger.insert(index, Committed { entry, term: node.term() });
            let others = members.values().filter_map(|member| member.node.as_ref());
            for leader in others.filter(|other| matches!(other.state, RoleState::Leader(_))) {
                self.check_leader_completeness(leader);
            }
        }
    }

    /// A commit happens under the last membership in the log, but may itself have appended the next
    /// one.
    fn check_quorum_holds(&self, leader: &Node, entry: &Entry, members: &BTreeMap<NodeId, Member>) {
        let holds = |id: NodeId| {
            members.get(&id).is_some_and(|member| member.disk.holds(entry))
                || self.lost.contains(&(id, entry.term, entry.index))
        };
        let log = &leader.log;
        let since = log.membership_since();
        let proven = quorum::agrees(log.membership(), holds)
            || (log.committed() < since
                && since == log.last().index
                && quorum::agrees(log.membership_at(Index(since.0 - 1)), holds));
        assert!(proven, "{entry:?} is committed without a quorum of disks");
    }

    fn check_leader_completeness(&self, leader: &Node) {
        for (index, known) in self.ledger.range(leader.log.floor().index.next()..) {
            if known.term < leader.term() {
                assert_eq!(leader.log.get(*index), Some(&known.entry), "leader completeness");
            }
        }
    }
}

fn check_log_matching(one: &Node, other: &Node) {
    let first = one.log.floor().index.max(other.log.floor().index).0;
    let last = one.log.last().index.min(other.log.last().index).0;
    let mut agrees_above = false;
    for index in (first..=last).rev().map(Index) {
        let agrees = one.log.term_at(index) == other.log.term_at(index);
        assert!(agrees || !agrees_above, "log matching at {index}");
        if agrees && first < index.0 {
            assert_eq!(one.log.get(index), other.log.get(index), "log matching");
        }
        agrees_above = agrees;
    }
}
