//! Checks Raft's guarantees from outside, under the names of the paper: by the messages that nodes
//! send and the data that reaches their disks. Messages and writes of a node's earlier processes
//! count, whether the node remembers them or not.
//!
//! Index and term of an entry determine the whole log before it (Log Matching). So one map of
//! entries, each with the term of the one before, describes the log of every node.

mod children;
mod rules;

use std::collections::BTreeMap;
use std::sync::Arc;

use histories::verdict::{Findings, Kind};
use model::ids::GroupId;
use raft::{EntryId, Index, Membership, NodeId, Term};

use crate::machines::node::FoundLog;

/// An entry, reduced to what the checker needs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Seen {
    pub(crate) term: Term,
    pub(crate) index: Index,
    /// The digest of its content, or [`UNKNOWN`].
    pub(crate) digest: u64,
}

impl Seen {
    pub(crate) fn id(&self) -> EntryId {
        EntryId { term: self.term, index: self.index }
    }
}

/// The digest of an entry whose content was not read.
pub(crate) const UNKNOWN: u64 = 0;

/// The checker, with the state of all groups.
#[derive(Debug, Default)]
pub(crate) struct RaftChecker {
    /// The first members of each group.
    first: Vec<Arc<Membership>>,
    /// For each group that a split has made, the entry of its parent that did so, and the
    /// members at that entry.
    children: BTreeMap<u32, (EntryId, Arc<Membership>)>,
    groups: BTreeMap<u32, Group>,
    /// The process (by its count) in which a node used this number for a snapshot.
    snapshots: BTreeMap<(GroupId, NodeId, u64), u32>,
    /// How often an entry was replaced on a disk.
    pub(crate) replaced: u64,
    pub(crate) findings: Findings,
}

#[derive(Debug, Default)]
struct Group {
    /// The leader of each term, and the last known entry of its log.
    leaders: BTreeMap<Term, Leader>,
    /// Every entry ever seen, with the term of the entry before it.
    entries: BTreeMap<(Index, Term), (u64, Option<Term>)>,
    /// By index from 1: the entry's term, and the term of the leader that reported it as committed.
    committed: Vec<(Term, Term)>,
    /// The highest index that any node has reported as committed.
    reported: Index,
    nodes: BTreeMap<NodeId, Node>,
    /// Every membership ever seen, by index and term of its entry.
    memberships: BTreeMap<(Index, Term), Arc<Membership>>,
    /// The nodes whose disks have ever held an entry.
    held: BTreeMap<(Index, Term), Vec<NodeId>>,
}

#[derive(Debug, Clone, Copy)]
struct Leader {
    id: NodeId,
    last: EntryId,
}

/// One member, over all its processes.
#[derive(Debug, Default)]
struct Node {
    votes: BTreeMap<Term, NodeId>,
    /// The term below which it must never fall back.
    term: Term,
    /// The highest term in which it was a candidate, as far as it may remember that.
    stood: Term,
    /// The term of each entry on its disk.
    log: BTreeMap<Index, Term>,
    /// Index of the last entry that is covered by a checkpoint.
    floor: Index,
    /// The term of that entry.
    floor_term: Term,
    /// The highest floor that any member under this node name ever had.
    floor_ever: Index,
    /// Term and vote on its disk.
    hard: (Term, Option<NodeId>),
    /// The last index that it acknowledged to the newest leader that it answered, with that
    /// leader's term.
    acknowledged: EntryId,
}

impl RaftChecker {
    /// Starts without any messages. `first` are the first members of each group.
    pub(crate) fn new(first: Vec<Arc<Membership>>) -> RaftChecker {
        RaftChecker { first, ..RaftChecker::default() }
    }

    fn group(&mut self, group: u32) -> (&mut Group, &mut Findings) {
        (self.groups.entry(group).or_default(), &mut self.findings)
    }

    /// A node sends a message as the leader of a term.
    pub(crate) fn leads(&mut self, group: u32, term: Term, id: NodeId) {
        let (known, findings) = self.group(group);
        let last = EntryId::default();
        let leader = known.leaders.entry(term).or_insert(Leader { id, last });
        if leader.id != id {
            let text = format!("group {group}, term {}: {} and {id}", term.0, leader.id);
            findings.add(Kind::ElectionSafety, text);
        }
    }

    /// A leader sends entries that continue `previous`, and its commit index.
    pub(crate) fn append(
        &mut self,
        group: u32,
        (term, from): (Term, NodeId),
        previous: EntryId,
        (entries, committed): (&[Seen], Index),
    ) {
        self.leads(group, term, from);
        let (known, findings) = self.group(group);
        let mut last = previous;
        for entry in entries {
            if entry.index.0 != last.index.0 + 1 {
                findings.add(Kind::LogMatching, format!("group {group}: a hole in an append"));
            }
            known.see(group, entry, Some(last.term), findings);
            last = entry.id();
        }
        known.check_complete(group, term, previous, findings);
        for entry in entries {
            known.check_complete(group, term, entry.id(), findings);
        }
        let leader = known.leaders.get_mut(&term).expect("it was just noted");
        if leader.last.index < last.index {
            leader.last = last;
        }
        let before = known.committed.len();
        known.check_counted(group, (term, from), committed, findings);
        known.commit(group, term, committed, findings);
        if before < known.committed.len() {
            self.check_held(group, term);
        }
    }

    /// Checks that what a leader reports as committed is on the disks of a majority of the voters;
    /// during a membership change, of the old and of the new ones.
    fn check_held(&mut self, group: u32, term: Term) {
        let Some(known) = self.groups.get(&group) else { return };
        let Some((of, _)) = known.committed.last() else { return };
        let index = Index(known.committed.len() as u64);
        let held = known.held.get(&(index, *of));
        let holds = |id: &NodeId| {
            held.is_some_and(|held| held.contains(id))
                || known.nodes.get(id).is_some_and(|node| index <= node.floor_ever)
        };
        let majority = |voters: &[NodeId]| {
            voters.is_empty() || voters.len() < 2 * voters.iter().filter(|id| holds(id)).count()
        };
        let is_committed = |members: &Arc<Membership>| {
            let mut all = known.memberships.iter();
            all.any(|(place, other)| Arc::ptr_eq(other, members) && known.is_committed(place))
        };
        // A leader finishes a change as soon as its first step is committed, before other nodes
        // learn that.
        let agree = |members: &Arc<Membership>| {
            let outgoing = || majority(&members.outgoing) || is_committed(members);
            majority(&members.voters) && outgoing()
        };
        if !self.candidates(group).any(agree) {
            let holders: Vec<&NodeId> = known.nodes.keys().filter(|id| holds(id)).collect();
            let (term, of) = (term.0, of.0);
            let text = format!("group {group}, term {term}, index {index:?} of {of}: {holders:?}");
            self.findings.add(Kind::CommittedTooSoon, text);
        }
    }

    /// The memberships that may be in effect now, and the one before them.
    fn candidates(&self, group: u32) -> impl Iterator<Item = &Arc<Membership>> {
        let known = self.groups.get(&group);
        let all: Vec<_> = known.iter().flat_map(|known| &known.memberships).collect();
        let newest =
            all.iter().rposition(|(place, _)| known.is_some_and(|k| k.is_committed(place)));
        // The checker learns late what is committed, so the one before may have been in effect.
        let from = newest.unwrap_or(0).saturating_sub(1);
        let first = newest.is_none_or(|newest| newest == 0).then(|| self.first_members(group));
        first.into_iter().chain(all.into_iter().skip(from).map(|(_, members)| members))
    }

    /// Every set of voters that may decide in a group now.
    pub(crate) fn electorates(&self, group: u32) -> impl Iterator<Item = &[NodeId]> {
        let sets = self.candidates(group).flat_map(|members| [&members.voters, &members.outgoing]);
        sets.map(Vec::as_slice).filter(|voters| !voters.is_empty())
    }

    /// The members of a group by the newest change that is known to be committed.
    pub(crate) fn members(&self, group: u32) -> &Membership {
        let known = self.groups.get(&group);
        let newest = known.and_then(|known| {
            let mut all = known.memberships.iter().rev();
            all.find(|(place, _)| known.is_committed(place)).map(|(_, members)| members)
        });
        newest.unwrap_or(self.first_members(group))
    }

    /// The members before the change at this position of a group's log.
    pub(crate) fn members_before(&self, group: u32, place: EntryId) -> Option<&Membership> {
        let known = self.groups.get(&group)?;
        let earlier = known.memberships.range(..(place.index, Term(0))).rev();
        let mut earlier =
            earlier.filter(|((index, of), _)| known.term_at(place, *index) == Some(*of));
        earlier.next().map(|(_, members)| &**members)
    }

    /// The leader of a term asks another node to start an election. That node must have everything
    /// that was committed by then, or it cannot win. An old leader does not know what later leaders
    /// have committed.
    pub(crate) fn hands_over(&mut self, group: u32, term: Term, to: NodeId) {
        let committed = self.groups.get(&group).map_or(&[][..], |known| &known.committed);
        let known = committed.iter().rposition(|(_, by)| *by <= term);
        let index = Index(known.map_or(0, |place| place as u64 + 1));
        if !self.has_held(group, to, index) {
            let text = format!("group {group}: {to} lacks index {}", index.0);
            self.findings.add(Kind::HandedToLagging, text);
        }
    }

    /// Whether a node's disk has ever held a group's committed entries up to `index`.
    fn has_held(&self, group: u32, id: NodeId, index: Index) -> bool {
        let Some(known) = self.groups.get(&group) else { return index == Index(0) };
        let slot = usize::try_from(index.0).ok().and_then(|index| index.checked_sub(1));
        let Some((term, _)) = slot.and_then(|slot| known.committed.get(slot)) else { return true };
        known.held.get(&(index, *term)).is_some_and(|held| held.contains(&id))
            || known.nodes.get(&id).is_some_and(|node| index <= node.floor_ever)
    }

    /// A node grants its vote, or requests votes for itself.
    pub(crate) fn votes(&mut self, group: u32, term: Term, voter: NodeId, candidate: NodeId) {
        let (known, findings) = self.group(group);
        let node = known.nodes.entry(voter).or_default();
        let vote = *node.votes.entry(term).or_insert(candidate);
        if vote != candidate {
            let text =
                format!("group {group}, term {}: {voter} for {vote} and {candidate}", term.0);
            findings.add(Kind::VotedTwice, text);
        }
        if node.hard.0 < term || (node.hard.0 == term && node.hard.1 != Some(candidate)) {
            let text = format!("group {group}, term {}: the vote of {voter}", term.0);
            findings.add(Kind::SaidTooSoon, text);
        }
    }

    /// A node sends a message that binds it to a term.
    pub(crate) fn promises(&mut self, group: u32, term: Term, id: NodeId) {
        let node = self.speaks(group, term, id);
        node.term = node.term.max(term);
    }

    /// A node requests votes, and votes for itself.
    pub(crate) fn stands(&mut self, group: u32, term: Term, id: NodeId) {
        let node = self.speaks(group, term, id);
        node.stood = node.stood.max(term);
        self.votes(group, term, id, id);
    }

    fn speaks(&mut self, group: u32, term: Term, id: NodeId) -> &mut Node {
        let (known, findings) = self.group(group);
        let node = known.nodes.entry(id).or_default();
        let newest = node.term.max(node.stood);
        if term < newest {
            let text = format!("group {group}: {id} from term {} to {}", newest.0, term.0);
            findings.add(Kind::TermBackward, text);
        }
        node
    }

    /// A node acknowledges to the leader of a term that its disk holds that leader's log up to
    /// `matched`.
    pub(crate) fn accepts(&mut self, group: u32, term: Term, id: NodeId, matched: Index) {
        let (known, findings) = self.group(group);
        let last = known.leaders.get(&term).map(|leader| leader.last);
        let expected = last.and_then(|last| known.term_at(last, matched));
        let node = known.nodes.entry(id).or_default();
        node.acknowledged = node.acknowledged.max(EntryId { term, index: matched });
        // The acknowledgement is of a term that the node has left. One batch may hold both the
        // entries that it accepted and those that replaced them; for the leader of that term it is
        // merely a delayed message.
        if matched <= node.floor || term < node.hard.0 {
            return;
        }
        let held = node.log.get(&matched);
        if held.is_none()
            || expected.is_some_and(|expected| held != Some(&expected))
            || node.hard.0 < term
        {
            let text = format!("group {group}, term {}: {id} has not {}", term.0, matched.0);
            findings.add(Kind::SaidTooSoon, text);
        }
    }

    /// A term and a vote are durable on a node's disk.
    pub(crate) fn hard_state(&mut self, group: u32, id: NodeId, hard: (Term, Option<NodeId>)) {
        let (known, findings) = self.group(group);
        let node = known.nodes.entry(id).or_default();
        if hard.0 < node.hard.0 {
            let text =
                format!("group {group}: {id} wrote term {} behind {}", hard.0.0, node.hard.0.0);
            findings.add(Kind::TermBackward, text);
        }
        node.hard = hard;
    }

    /// An entry is durable on a node's disk. It replaces all entries from its index on.
    pub(crate) fn wrote(&mut self, group: u32, id: NodeId, entry: &Seen) {
        let found = self.groups.get(&group).and_then(|known| known.nodes.get(&id));
        let before = found.and_then(|node| node.log.get(&entry.index).copied());
        let before = before.filter(|before| *before != entry.term);
        self.replaced += u64::from(before.is_some());
        let (known, findings) = self.group(group);
        if let Some(before) = before {
            known.check_replaced(group, id, before, entry, findings);
        }
        let node = known.nodes.entry(id).or_default();
        let _replaced = node.log.split_off(&entry.index);
        let previous = node.term_before(entry.index);
        node.log.insert(entry.index, entry.term);
        known.held.entry((entry.index, entry.term)).or_default().push(id);
        known.see(group, entry, previous, findings);
    }

    /// A node has installed a snapshot. Its log continues after `place`, with the entries that it
    /// has there if its entry at `place` is the same.
    pub(crate) fn restart(&mut self, group: u32, id: NodeId, place: EntryId) {
        let (known, _) = self.group(group);
        let node = known.nodes.entry(id).or_default();
        let continues = node.log.get(&place.index) == Some(&place.term);
        node.log = node.log.split_off(&Index(place.index.0 + 1));
        if !continues {
            node.log.clear();
        }
        if node.floor < place.index {
            node.floor = place.index;
            node.floor_term = place.term;
        }
        node.floor_ever = node.floor_ever.max(node.floor);
    }

    /// A node has dropped a group that has left it, and with it the entries behind the last one
    /// that it applied.
    pub(crate) fn dropped(&mut self, group: u32, id: NodeId, applied: Index) {
        let (known, _) = self.group(group);
        let _dropped = known.nodes.entry(id).or_default().log.split_off(&applied.next());
    }

    /// The groups in which a node has spoken or written.
    pub(crate) fn groups_of(&self, id: NodeId) -> impl Iterator<Item = u32> {
        self.groups.iter().filter(move |(_, it)| it.nodes.contains_key(&id)).map(|(id, _)| *id)
    }

    /// Checks what a new process finds on its disk. A disk without faults keeps what it reported as
    /// durable.
    pub(crate) fn reopened(&mut self, group: u32, id: NodeId, found: FoundLog, honest: bool) {
        let (known, findings) = self.group(group);
        let FoundLog { floor, floor_term, log, hard } = found;
        // A checkpoint also names the groups that its node has never heard of.
        if hard == (Term(0), None) && floor == Index(0) && !known.nodes.contains_key(&id) {
            return;
        }
        let node = known.nodes.entry(id).or_default();
        if honest && hard.0 < node.hard.0 {
            let text = format!("group {group}: {id} lost term {}", node.hard.0.0);
            findings.add(Kind::Forgotten, text);
        }
        node.hard = hard;
        if !honest {
            node.forget_standing(id, &known.leaders);
        }
        (node.floor, node.floor_term) = (floor, floor_term);
        node.floor_ever = node.floor_ever.max(floor);
        let before = std::mem::replace(&mut node.log, log);
        // A batch in flight may have replaced some of the log, or restarted it after a snapshot of
        // another history. Nothing else shortens the log.
        let replaced = before.iter().any(|(index, term)| {
            let found = node.log.get(index).or((*index == floor).then_some(&floor_term));
            found.is_some_and(|found| found != term)
        });
        let last = before.last_key_value().filter(|(index, _)| floor < **index);
        if let Some((index, term)) = last
            && honest
            && !replaced
            && !node.log.contains_key(index)
        {
            let text = format!("group {group}: {id} lost index {} of term {}", index.0, term.0);
            findings.add(Kind::Forgotten, text);
        }
        // Entries that were written but never reported as durable may exist, too.
        let there = node.log.iter().map(|(index, term)| (*index, *term, node.term_before(*index)));
        let there: Vec<(Index, Term, Option<Term>)> = there.collect();
        for (index, term, previous) in there {
            known.held.entry((index, term)).or_default().push(id);
            known.see(group, &Seen { term, index, digest: UNKNOWN }, previous, findings);
        }
    }

    /// Records an entry that changes the members of a group.
    pub(crate) fn membership(&mut self, group: u32, place: (Index, Term), to: &Arc<Membership>) {
        let (known, _) = self.group(group);
        known.memberships.entry(place).or_insert_with(|| Arc::clone(to));
    }

    /// Whether a node is a voter after the newest committed and finished membership change of a
    /// group; `None` if the members were never changed.
    pub(crate) fn is_voter(&self, group: u32, id: NodeId) -> Option<bool> {
        let known = self.groups.get(&group)?;
        let mut all = known.memberships.iter().rev();
        let (_, membership) = all.find(|(place, _)| known.is_committed(place))?;
        Some(membership.is_voter(id) && !membership.is_joint())
    }

    /// Whether a node's disk holds a group's committed entries up to `index`.
    pub(crate) fn holds(&self, group: u32, id: NodeId, index: Index) -> bool {
        let slot = usize::try_from(index.0).ok().and_then(|index| index.checked_sub(1));
        let Some(slot) = slot else { return true };
        let Some(known) = self.groups.get(&group) else { return false };
        let term = known.committed.get(slot).map(|(term, _)| term);
        known.nodes.get(&id).is_some_and(|node| index <= node.floor || node.log.get(&index) == term)
    }

    /// Whether a node's disk holds as much of a group's log as the node acknowledged to the newest
    /// leader. If not, it may still be counted for entries that are not committed yet: that leader
    /// may not have processed the acknowledgement.
    pub(crate) fn holds_what_it_acknowledged(&self, group: u32, id: NodeId) -> bool {
        let Some(known) = self.groups.get(&group) else { return true };
        let newest = known.leaders.last_key_value().map(|(term, _)| *term);
        known.nodes.get(&id).is_none_or(|node| {
            let EntryId { term, index } = node.acknowledged;
            Some(term) < newest || index <= node.floor || node.log.contains_key(&index)
        })
    }

    /// The known commit index of a group.
    pub(crate) fn committed(&self, group: u32) -> Index {
        Index(self.groups.get(&group).map_or(0, |group| group.committed.len() as u64))
    }

    /// Number of terms with a leader, over all groups.
    pub(crate) fn terms_led(&self) -> u64 {
        self.groups.values().map(|group| group.leaders.len() as u64).sum()
    }
}

impl Node {
    /// The term of the entry before an index of its log, if it is known.
    fn term_before(&self, index: Index) -> Option<Term> {
        let before = Index(index.0.checked_sub(1)?);
        let behind_floor = (before == self.floor).then_some(self.floor_term);
        self.log.get(&before).copied().or(behind_floor)
    }

    /// A node has forgotten that it was a candidate. Unless it has won already, it cannot win with
    /// its own vote any more: it may vote for another node, and perhaps no node received its
    /// request.
    fn forget_standing(&mut self, id: NodeId, leaders: &BTreeMap<Term, Leader>) {
        let found = self.hard.0;
        let led = |term: &Term| leaders.get(term).is_some_and(|leader| leader.id == id);
        self.votes.retain(|term, vote| *term <= found || *vote != id || led(term));
        if found < self.stood && !led(&self.stood) {
            self.stood = found;
        }
    }
}

impl Group {
    fn is_committed(&self, place: &(Index, Term)) -> bool {
        let slot = usize::try_from(place.0.0).ok().and_then(|index| index.checked_sub(1));
        let term = slot.and_then(|slot| self.committed.get(slot)).map(|(term, _)| *term);
        term == Some(place.1)
    }

    /// Records an entry. An entry with the same index and term must be the same everywhere.
    fn see(&mut self, group: u32, entry: &Seen, previous: Option<Term>, findings: &mut Findings) {
        let Seen { term, index, digest } = *entry;
        let known = self.entries.entry((index, term)).or_insert((digest, previous));
        let same = digest == UNKNOWN || known.0 == UNKNOWN || known.0 == digest;
        let follows = previous.is_none() || known.1.is_none() || known.1 == previous;
        if !same || !follows {
            let text = format!("group {group}, index {}, term {}", index.0, term.0);
            findings.add(Kind::LogMatching, text);
        }
        if known.0 == UNKNOWN {
            known.0 = digest;
        }
        known.1 = known.1.or(previous);
    }

    /// The term at `index` in the log that ends in `last`, if all entries in between are known.
    fn term_at(&self, last: EntryId, index: Index) -> Option<Term> {
        let EntryId { mut term, index: mut at } = last;
        while index < at {
            term = self.entries.get(&(at, term))?.1?;
            at.0 -= 1;
        }
        (at == index).then_some(term)
    }

    /// Checks that the leader of a term has every entry that was committed by then.
    fn check_complete(&self, group: u32, term: Term, place: EntryId, findings: &mut Findings) {
        let slot = usize::try_from(place.index.0).ok().and_then(|index| index.checked_sub(1));
        let Some(&(there, by)) = slot.and_then(|slot| self.committed.get(slot)) else { return };
        if by < term && there != place.term {
            let text = format!(
                "group {group}, term {}: index {} has term {}, not {}",
                term.0, place.index.0, place.term.0, there.0
            );
            findings.add(Kind::LeaderCompleteness, text);
        }
    }

    /// The leader of a term reports `index` as committed.
    fn commit(&mut self, group: u32, term: Term, index: Index, findings: &mut Findings) {
        let known = self.committed.len() as u64;
        let leader = self.leaders[&term];
        if index.0 <= known || leader.last.index < index {
            return;
        }
        let Some(mut at_term) = self.term_at(leader.last, index) else { return };
        let mut terms = Vec::new();
        let mut at = index;
        while known < at.0 {
            terms.push((at_term, term));
            let Some((_, Some(before))) = self.entries.get(&(at, at_term)) else { break };
            at_term = *before;
            at.0 -= 1;
        }
        if at.0 != known {
            return;
        }
        if self.committed.last().is_some_and(|(there, _)| *there != at_term) {
            let text = format!("group {group}, index {known}: committed by term {}", term.0);
            findings.add(Kind::StateMachineSafety, text);
        }
        self.committed.extend(terms.into_iter().rev());
    }

    /// Checks an entry that a node replaced on its disk: it must neither be committed nor be the
    /// node's own entry of this term.
    fn check_replaced(
        &self,
        group: u32,
        id: NodeId,
        before: Term,
        entry: &Seen,
        findings: &mut Findings,
    ) {
        let index = entry.index;
        let slot = usize::try_from(index.0).expect("an index in memory") - 1;
        // A slow disk may write an older leader's entry after a newer leader has committed another
        // one without this node.
        let is_bad = |(there, by): &(Term, Term)| *there == before && *by <= entry.term;
        if self.committed.get(slot).is_some_and(is_bad) {
            let text =
                format!("group {group}: {id} replaced index {} of term {}", index.0, before.0);
            findings.add(Kind::CommitBackward, text);
        }
        let leads = self.leaders.get(&entry.term).is_some_and(|leader| leader.id == id);
        if leads && self.nodes.get(&id).is_some_and(|node| node.hard.0 == entry.term) {
            let text = format!("group {group}, term {}: {id}, index {}", entry.term.0, index.0);
            findings.add(Kind::LeaderAppendOnly, text);
        }
    }
}
