//! The checker accepts a correct run of a group of three, and reports each violation of Raft's
//! guarantees.

use std::collections::BTreeMap;
use std::sync::Arc;

use histories::verdict::Kind;
use model::ids::GroupId;
use raft::{EntryId, Index, Membership, NodeId, Term};
use shard::peer::SnapshotStep;

use crate::base::dice::{Concern, Dice};
use crate::checkers::invariants::{RaftChecker, Seen};
use crate::machines::node::FoundLog;

const FORGERIES: u64 = 1_000;

fn nodes() -> [NodeId; 3] {
    [NodeId(1), NodeId(2), NodeId(3)]
}

/// A correct run over several terms, in each of which all nodes replicate the leader's log, and the
/// state from which the last leader continues.
struct Run {
    checker: RaftChecker,
    log: Vec<Seen>,
    term: Term,
    leader: NodeId,
}

fn run(dice: &mut Dice) -> Run {
    let members = Membership::new(nodes().to_vec(), Vec::new());
    let checker = RaftChecker::new(vec![Arc::new(members)]);
    let mut run = Run { checker, log: Vec::new(), term: Term(0), leader: NodeId(1) };
    for term in 1..=dice.between(2, 5) {
        run.elect(Term(term), nodes()[dice.index(3)]);
        for _ in 0..dice.between(1, 6) {
            run.extend(dice.bits());
        }
    }
    run
}

impl Run {
    fn elect(&mut self, term: Term, leader: NodeId) {
        (self.term, self.leader) = (term, leader);
        for node in nodes() {
            self.checker.hard_state(0, node, (term, Some(leader)));
            self.checker.promises(0, term, node);
            self.checker.votes(0, term, node, leader);
        }
        self.checker.leads(0, term, leader);
    }

    fn last(&self) -> EntryId {
        self.log.last().map_or(EntryId::default(), Seen::id)
    }

    fn next(&self, digest: u64) -> Seen {
        Seen { term: self.term, index: Index(self.last().index.0 + 1), digest }
    }

    /// The leader sends an entry that continues its log, and reports no new commit.
    fn hand_out(&mut self, digest: u64) -> Seen {
        let (previous, entry, committed) =
            (self.last(), self.next(digest), self.checker.committed(0));
        self.checker.append(0, (self.term, self.leader), previous, (&[entry], committed));
        self.log.push(entry);
        entry
    }

    /// The leader sends a membership change, and its commit index.
    fn change(&mut self, committed: Index) {
        let entry = self.hand_out(0);
        nodes().iter().for_each(|node| self.checker.wrote(0, *node, &entry));
        let Seen { term, index, .. } = entry;
        let members = Arc::new(Membership::new(nodes().to_vec(), vec![NodeId(4)]));
        self.checker.membership(0, (index, term), &members);
        self.checker.changes(0, term, index, committed);
    }

    fn another(&self) -> NodeId {
        nodes().into_iter().find(|node| *node != self.leader).unwrap()
    }

    /// The leader appends an entry, all nodes write it, and it is committed.
    fn extend(&mut self, digest: u64) {
        let (previous, entry) = (self.last(), self.next(digest));
        let by = (self.term, self.leader);
        self.checker.append(0, by, previous, (&[entry], previous.index));
        for node in nodes() {
            self.checker.wrote(0, node, &entry);
            self.checker.accepts(0, self.term, node, entry.index);
        }
        self.log.push(entry);
        self.checker.append(0, by, self.last(), (&[], entry.index));
    }
}

type Forgery = fn(&mut Dice, &mut Run);

const FORGERIES_OF_RAFT: [(Kind, Forgery); 17] = [
    (Kind::ElectionSafety, |dice, run| {
        let other = nodes().into_iter().find(|node| *node != run.leader).unwrap();
        let term = Term(dice.between(run.term.0, run.term.0));
        run.checker.leads(0, term, other);
    }),
    (Kind::LogMatching, |dice, run| {
        let mut entry = run.log[dice.index(run.log.len())];
        entry.digest ^= 1 << dice.below(64);
        run.checker.wrote(0, NodeId(9), &entry);
    }),
    (Kind::LeaderAppendOnly, |dice, run| {
        run.elect(Term(run.term.0 + 1), run.leader);
        let before = run.term;
        let old = Seen { term: Term(before.0 - 1), index: Index(1_000), digest: dice.bits() };
        run.checker.wrote(0, run.leader, &old);
        run.checker.wrote(0, run.leader, &Seen { term: before, ..old });
    }),
    (Kind::LeaderCompleteness, |dice, run| {
        let place = dice.index(run.log.len());
        let leader = nodes()[dice.index(3)];
        run.elect(Term(run.term.0 + 1), leader);
        let previous = EntryId { term: Term(run.term.0 + 7), index: run.log[place].index };
        run.checker.append(0, (run.term, leader), previous, (&[], Index(0)));
    }),
    (Kind::StateMachineSafety, |dice, run| {
        // A leader of the same term that commits an entry after a different log.
        let last = run.last();
        let odd = Term(last.term.0 + 5);
        let entry = run.next(dice.bits());
        run.checker.append(
            0,
            (run.term, run.leader),
            EntryId { term: odd, ..last },
            (&[entry], entry.index),
        );
    }),
    (Kind::VotedTwice, |dice, run| {
        let other = nodes().into_iter().find(|node| *node != run.leader).unwrap();
        run.checker.votes(0, run.term, nodes()[dice.index(3)], other);
    }),
    (Kind::VotedTwice, |_, run| {
        // A leader forgets that it was elected.
        let (next, other) = (Term(run.term.0 + 1), run.another());
        run.elect(next, run.leader);
        let found = FoundLog::of(BTreeMap::new(), (Term(next.0 - 1), None));
        run.checker.reopened(0, run.leader, found, false);
        run.checker.hard_state(0, run.leader, (next, Some(other)));
        run.checker.votes(0, next, run.leader, other);
    }),
    (Kind::TermBackward, |_, run| {
        // A candidate's disk has no faults, so it must remember the candidacy.
        let (next, node) = (Term(run.term.0 + 1), run.another());
        run.checker.hard_state(0, node, (next, Some(node)));
        run.checker.stands(0, next, node);
        run.checker.promises(0, run.term, node);
    }),
    (Kind::TermBackward, |dice, run| {
        let term = Term(dice.below(run.term.0));
        run.checker.promises(0, term, nodes()[dice.index(3)]);
    }),
    (Kind::SaidTooSoon, |dice, run| {
        let node = nodes()[dice.index(3)];
        let term = Term(run.term.0 + 1);
        match dice.below(3) {
            0 => run.checker.votes(0, term, node, node),
            1 => run.checker.accepts(0, run.term, node, run.next(0).index),
            _ => {
                let last = run.last();
                let log = BTreeMap::from([(last.index, Term(last.term.0 - 1))]);
                let found = FoundLog::of(log, (Term(0), None));
                run.checker.reopened(0, node, found, false);
                run.checker.accepts(0, run.term, node, last.index);
            }
        }
    }),
    (Kind::CommitBackward, |dice, run| {
        let entry = run.log[dice.index(run.log.len())];
        let term = Term(run.term.0 + 1);
        run.checker.wrote(0, nodes()[dice.index(3)], &Seen { term, ..entry });
    }),
    (Kind::Forgotten, |dice, run| {
        let node = nodes()[dice.index(3)];
        let kept = dice.index(run.log.len());
        let log = run.log[..kept].iter().map(|entry| (entry.index, entry.term)).collect();
        let hard = (run.term, Some(run.leader));
        run.checker.reopened(0, node, FoundLog::of(log, hard), true);
    }),
    (Kind::TermBackward, |dice, run| {
        let node = nodes()[dice.index(3)];
        run.checker.hard_state(0, node, (Term(run.term.0 - 1), None));
    }),
    (Kind::CountedOlder, |dice, run| {
        // The next leader reports the last leader's entry as committed before it has committed one
        // of its own term.
        let previous = run.last();
        let entry = run.hand_out(dice.bits());
        nodes().iter().for_each(|node| run.checker.wrote(0, *node, &entry));
        run.elect(Term(run.term.0 + 1), run.another());
        run.checker.append(0, (run.term, run.leader), previous, (&[entry], entry.index));
    }),
    (Kind::ChangedTooSoon, |dice, run| {
        let committed = run.last().index;
        run.elect(Term(run.term.0 + 1), nodes()[dice.index(3)]);
        run.hand_out(dice.bits());
        run.change(committed);
    }),
    (Kind::ChangedTooSoon, |_, run| {
        let committed = run.last().index;
        run.change(committed);
        run.change(committed);
    }),
    (Kind::SnapshotNamedTwice, |dice, run| {
        let (node, last) = (nodes()[dice.index(3)], run.last());
        let (number, life) = (dice.below(100), u32::try_from(dice.below(9)).unwrap());
        let offer = SnapshotStep::Offer { number, last };
        run.checker.hands_state(GroupId(0), (node, life), &offer);
        run.checker.hands_state(GroupId(0), (node, life + 1), &offer);
    }),
];

/// Runs that look like violations and are correct.
const TRUTHS_OF_RAFT: [Forgery; 9] = [
    |dice, run| {
        // One batch has an entry and its replacement, and the first acknowledgement follows it.
        let (term, node) = (run.term, run.another());
        let replaced = run.hand_out(dice.bits());
        run.log.pop();
        run.elect(Term(term.0 + 1), run.leader);
        run.extend(dice.bits());
        run.checker.accepts(0, term, node, replaced.index);
    },
    |dice, run| {
        // A paused leader transfers to a node that lacks only what a later leader has committed.
        let (term, lagging) = (run.term, run.another());
        let third = nodes().into_iter().find(|id| ![run.leader, lagging].contains(id)).unwrap();
        let holders = [run.leader, third];
        run.elect(Term(term.0 + 1), third);
        let entry = run.hand_out(dice.bits());
        holders.iter().for_each(|node| run.checker.wrote(0, *node, &entry));
        run.checker.append(0, (run.term, third), run.last(), (&[], entry.index));
        assert_eq!(run.checker.committed(0), entry.index);
        run.checker.hands_over(0, term, lagging);
    },
    |dice, run| {
        // A process dies while a snapshot of another history replaces its durable entries.
        let (node, next) = (run.another(), Term(run.term.0 + 1));
        let entries = [run.hand_out(dice.bits()), run.hand_out(dice.bits())];
        entries.iter().for_each(|entry| run.checker.wrote(0, node, entry));
        let empty = FoundLog::of(BTreeMap::new(), (next, None));
        let found = FoundLog { floor: entries[0].index, floor_term: next, ..empty };
        run.checker.reopened(0, node, found, true);
    },
    |dice, run| {
        // The next leader commits the last leader's entry together with one of its own.
        let previous = run.last();
        let old = run.hand_out(dice.bits());
        run.elect(Term(run.term.0 + 1), run.another());
        let own = run.next(dice.bits());
        for entry in [old, own] {
            nodes().iter().for_each(|node| run.checker.wrote(0, *node, &entry));
        }
        run.checker.append(0, (run.term, run.leader), previous, (&[old, own], own.index));
        assert_eq!(run.checker.committed(0), own.index);
    },
    |dice, run| {
        // A node becomes a candidate, and its disk forgets that before any node has received its
        // request, except in a delayed message. Then it votes for another node in that term.
        let (found, other) = (run.term, run.another());
        let node = nodes()[dice.index(3)];
        let candidate = if node == other { run.leader } else { other };
        let next = Term(found.0 + 1);
        run.checker.hard_state(0, node, (next, Some(node)));
        run.checker.stands(0, next, node);
        let log = run.log.iter().map(|entry| (entry.index, entry.term)).collect();
        run.checker.reopened(0, node, FoundLog::of(log, (found, None)), false);
        run.checker.promises(0, found, node);
        run.elect(next, candidate);
        run.extend(dice.bits());
    },
    |dice, run| {
        // Two successive membership changes, and a snapshot that is offered twice.
        run.change(run.last().index);
        run.extend(dice.bits());
        run.change(run.last().index);
        let offer = SnapshotStep::Offer { number: dice.below(100), last: run.last() };
        run.checker.hands_state(GroupId(0), (run.leader, 1), &offer);
        run.checker.hands_state(GroupId(0), (run.leader, 1), &offer);
    },
    |dice, run| {
        // A slow disk replaces an entry for the leader of a past term, after the next leader has
        // committed that entry without this node.
        let (previous, first, slow) = (run.last(), run.leader, run.another());
        let entry = run.hand_out(dice.bits());
        run.checker.wrote(0, slow, &entry);
        run.elect(Term(run.term.0 + 1), run.another());
        let late = Seen { term: run.term, ..entry };
        run.checker.append(0, (run.term, run.leader), previous, (&[late], previous.index));
        run.elect(Term(run.term.0 + 1), first);
        let own = run.next(dice.bits());
        for node in nodes().into_iter().filter(|node| *node != slow) {
            run.checker.wrote(0, node, &entry);
            run.checker.wrote(0, node, &own);
        }
        run.checker.append(0, (run.term, run.leader), entry.id(), (&[own], own.index));
        assert_eq!(run.checker.committed(0), own.index);
        run.checker.wrote(0, slow, &late);
    },
    |dice, run| {
        // A single voter sends its entries to no other node, and the checker did not see the write
        // that was in flight when it was killed. The first node that joins receives only the newest
        // entry.
        run.checker =
            RaftChecker::new(vec![Arc::new(Membership::new(vec![run.leader], Vec::new()))]);
        run.elect(run.term, run.leader);
        let cut = dice.index(run.log.len());
        run.log[..cut].iter().for_each(|entry| run.checker.wrote(0, run.leader, entry));
        let found = run.log.iter().map(|entry| (entry.index, entry.term)).collect();
        run.checker.reopened(
            0,
            run.leader,
            FoundLog::of(found, (run.term, Some(run.leader))),
            true,
        );
        run.checker.append(0, (run.term, run.leader), run.last(), (&[], run.last().index));
        assert_eq!(run.checker.committed(0), run.last().index);
    },
    |dice, run| {
        // The same, but the newest process found the older entries in a checkpoint.
        run.checker =
            RaftChecker::new(vec![Arc::new(Membership::new(vec![run.leader], Vec::new()))]);
        run.elect(run.term, run.leader);
        let cut = 1 + dice.index(run.log.len());
        let all = run.log.iter().map(|entry| (entry.index, entry.term));
        let old = FoundLog::of(all.clone().take(cut).collect(), (run.term, Some(run.leader)));
        run.checker.reopened(0, run.leader, old.clone(), true);
        let (floor, log) = (run.log[cut - 1], all.skip(cut).collect());
        let found = FoundLog { floor: floor.index, floor_term: floor.term, log, ..old };
        run.checker.reopened(0, run.leader, found, true);
        run.checker.append(0, (run.term, run.leader), run.last(), (&[], run.last().index));
        assert_eq!(run.checker.committed(0), run.last().index);
    },
];

#[test]
fn true_runs_are_accepted() {
    for seed in 0..FORGERIES {
        let run = run(&mut Dice::new(seed, Concern::Forgery));
        assert!(run.checker.findings.is_empty(), "seed {seed}: {:?}", run.checker.findings);
        assert_eq!(run.checker.committed(0), run.last().index);
        assert_eq!(run.checker.terms_led(), run.term.0);
    }
}

#[test]
fn what_only_looks_like_a_breach_is_accepted() {
    for (place, truth) in TRUTHS_OF_RAFT.into_iter().enumerate() {
        for seed in 0..FORGERIES {
            let mut dice = Dice::new(seed, Concern::Forgery);
            let mut run = run(&mut dice);
            truth(&mut dice, &mut run);
            let findings = &run.checker.findings;
            assert!(findings.is_empty(), "truth {place}, seed {seed}: {findings:?}");
        }
    }
}

#[test]
fn every_broken_promise_is_noticed() {
    for (kind, forgery) in FORGERIES_OF_RAFT {
        for seed in 0..FORGERIES {
            let mut dice = Dice::new(seed, Concern::Forgery);
            let mut run = run(&mut dice);
            forgery(&mut dice, &mut run);
            let findings = &run.checker.findings;
            assert!(findings.has(kind), "seed {seed}, {kind:?} in {findings:?}");
        }
    }
}

/// The leader may still count the acknowledgement, so no other disk may be damaged yet.
#[test]
fn a_disk_that_has_lost_an_uncommitted_entry_is_not_intact() {
    let mut run = run(&mut Dice::new(0, Concern::Forgery));
    let committed = run.log.iter().map(|entry| (entry.index, entry.term)).collect();
    let (node, entry) = (run.another(), run.hand_out(1));
    run.checker.wrote(0, node, &entry);
    run.checker.accepts(0, run.term, node, entry.index);
    assert!(run.checker.holds_what_it_acknowledged(0, node));
    run.checker.reopened(0, node, FoundLog::of(committed, (run.term, Some(run.leader))), false);
    assert!(run.checker.holds(0, node, run.checker.committed(0)));
    assert!(!run.checker.holds_what_it_acknowledged(0, node));
}
