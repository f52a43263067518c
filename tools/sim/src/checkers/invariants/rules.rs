//! Rules whose violation does harm only in combination with other events. They are checked
//! separately, when a node sends a message.

use histories::verdict::{Findings, Kind};
use model::ids::GroupId;
use raft::{EntryId, Index, NodeId, Term};
use shard::peer::SnapshotStep;

use super::{Group, RaftChecker};

impl RaftChecker {
    /// A node reports a group's commit index.
    pub(crate) fn tells(&mut self, group: u32, index: Index) {
        let (known, _) = self.group(group);
        known.reported = known.reported.max(index);
    }

    /// The leader of a term sends an entry of its own that changes the members. An entry of its
    /// term must have been committed before (thesis, 4.1), and so must the previous change.
    pub(crate) fn changes(&mut self, group: u32, term: Term, place: Index, committed: Index) {
        let (known, findings) = self.group(group);
        let begin = known.begin_of(term, place);
        if begin.is_some_and(|begin| committed < begin) {
            let text = format!("group {group}, term {}, index {}: at once", term.0, place.0);
            findings.add(Kind::ChangedTooSoon, text);
        }
        let earlier = known.memberships.range(..(place, Term(0))).rev();
        let mut earlier = earlier.map(|((index, of), _)| (*index, *of));
        let before = earlier
            .find(|(index, of)| known.term_at(EntryId { term, index: place }, *index) == Some(*of));
        if before.is_some_and(|(before, _)| committed < before) {
            let text = format!("group {group}, term {}, index {}: two", term.0, place.0);
            findings.add(Kind::ChangedTooSoon, text);
        }
    }

    /// A process of a node sends a message about a snapshot.
    pub(crate) fn hands_state(
        &mut self,
        group: GroupId,
        (id, life): (NodeId, u32),
        step: &SnapshotStep,
    ) {
        let number = match step {
            SnapshotStep::Offer { number, last } => {
                self.tells(group.0, last.index);
                *number
            }
            SnapshotStep::FramesEnd { number, head, .. } => {
                self.tells(group.0, head.last.index);
                *number
            }
            _ => return,
        };
        let named = *self.snapshots.entry((group, id, number)).or_insert(life);
        if named != life {
            let text = format!("{id}: {number} in lives {named} and {life}");
            self.findings.add(Kind::SnapshotNamedTwice, text);
        }
    }

    /// How often a node has sent a group's next snapshot from another process.
    pub(crate) fn snapshots_after_restarts(&self) -> u64 {
        let senders = || self.snapshots.iter().map(|((group, id, _), life)| ((group, id), life));
        let pairs = senders().zip(senders().skip(1));
        pairs.filter(|(one, next)| one.0 == next.0 && one.1 != next.1).count() as u64
    }
}

impl Group {
    /// A leader is the first to report an index as committed, so it has counted the replicas
    /// itself, in this term or in an earlier one of its own. The index must then belong to an entry
    /// of one of its own terms (paper, 5.4.2).
    pub(super) fn check_counted(
        &mut self,
        group: u32,
        (term, from): (Term, NodeId),
        committed: Index,
        findings: &mut Findings,
    ) {
        if committed <= self.reported {
            return;
        }
        self.reported = committed;
        let Some(of) = self.term_at(self.leaders[&term].last, committed) else { return };
        let counted = self.leaders.get(&of).is_some_and(|leader| leader.id == from);
        let restored = self.nodes.get(&from).is_some_and(|node| committed <= node.floor_ever);
        if !counted && !restored {
            let text = format!("group {group}, term {}: index {committed:?} of {of:?}", term.0);
            findings.add(Kind::CountedOlder, text);
        }
    }

    /// The index of a term's first entry, as far as it is known from one of the term's entries.
    fn begin_of(&self, term: Term, from: Index) -> Option<Index> {
        let mut at = from;
        loop {
            let (_, before) = self.entries.get(&(at, term))?;
            match *before {
                Some(before) if before == term => at.0 -= 1,
                Some(_) => return Some(at),
                None => return None,
            }
        }
    }
}
