//! A node whose log begins after an entry of another group.

use std::sync::Arc;

use super::{
    GRANTED, REFUSED, accepted, append, config, entry, from, node, place, said, settle,
    vote_request, voters,
};
use crate::membership::Membership;
use crate::message::{Index, Snapshot, Term};
use crate::node::{Node, Restored};

/// Node 1 before it has applied the entry that makes its group.
fn empty() -> Node {
    Node::new(config(1), Restored::fresh(Arc::new(Membership::new(Vec::new(), Vec::new()))))
}

fn start() -> Snapshot {
    Snapshot { last: place(3, 7), membership: voters(3) }
}

#[test]
fn a_node_without_members_never_campaigns() {
    let mut node = empty();
    node.campaign();
    (0..100).for_each(|_| node.tick());
    assert_eq!(said(&mut node), []);
}

#[test]
fn the_log_goes_on_after_the_parents_entry() {
    let mut node = empty();
    node.inherit(&start());
    assert_eq!((node.status().term, node.status().committed), (Term(3), Index(7)));
    node.step(from(2, 4, vote_request(place(3, 6))));
    assert_eq!(said(&mut node), [REFUSED], "the candidate lacks the parent's entry");
    node.step(from(3, 4, append(place(3, 7), vec![entry(4, 8)], 7)));
    assert_eq!(said(&mut node), [accepted(8)]);
}

#[test]
fn a_vote_from_before_the_log_began_holds() {
    let mut node = empty();
    node.step(from(2, 4, vote_request(place(3, 7))));
    assert_eq!(said(&mut node), [GRANTED]);
    node.inherit(&start());
    node.step(from(3, 4, vote_request(place(3, 7))));
    assert_eq!(said(&mut node), [REFUSED]);
}

#[test]
fn only_the_entry_that_is_known_is_committed() {
    let mut node = node(3, 2, &[1, 2, 2]);
    assert!(!node.commit_known(place(3, 2)) && !node.commit_known(place(2, 4)));
    assert_eq!(settle(&mut node).1, []);
    assert!(node.commit_known(place(2, 2)));
    assert_eq!(settle(&mut node).1, [entry(1, 1), entry(2, 2)]);
}
