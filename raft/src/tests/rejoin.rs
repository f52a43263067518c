//! A rejoining node, and how others handle its requests.

use super::{
    ELECTION_TICKS, GRANTED, HEARTBEAT_TICKS, accepted, config, from, ids, leader, node, place,
    restored, said, settle, stand, vote_request, voters,
};
use crate::limits::REJOIN_CONTACT_TIMEOUTS;
use crate::message::{Body, Index, Life, Message, NodeId, Term};
use crate::node::{Node, Restored};

/// The answer of a node without data to a life of node 1.
fn answer(life: Life) -> Body {
    let (last, voters) = (place(1, 1), ids(1..=3));
    Body::RejoinReply { life, remembered: Index(0), last, voters }
}

#[test]
fn a_rejoining_node_does_not_vote_twice() {
    // It may have voted for node 2 in term 5, and lost that vote.
    let mut node =
        Node::new(config(1), Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) });
    settle(&mut node);
    let reply = answer(Life(7));
    node.step(from(3, 4, reply.clone()));
    node.step(from(3, 5, vote_request(place(1, 1))));
    node.step(from(2, 5, reply));
    node.step(from(3, 5, vote_request(place(1, 1))));
    assert!(!node.is_rejoining());
    assert!(!said(&mut node).contains(&GRANTED));
    node.step(from(3, 6, vote_request(place(1, 1))));
    assert_eq!(said(&mut node), [GRANTED], "a new term");
}

#[test]
fn answers_to_an_earlier_life_are_ignored() {
    let mut node =
        Node::new(config(1), Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) });
    settle(&mut node);
    for (life, is_rejoining) in [(Life(6), true), (Life(7), false)] {
        for other in [2, 3] {
            node.step(from(other, 4, answer(life)));
        }
        assert_eq!(node.is_rejoining(), is_rejoining, "answers to life {life}");
    }
}

#[test]
fn an_old_copy_waits_for_all_others() {
    for is_copy in [false, true] {
        let doubtful = Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) };
        let mut node = Node::new(config(1), doubtful);
        if is_copy {
            node.await_all_answers();
        }
        node.step(from(3, 4, answer(Life(7))));
        // Only node 2 may know what the copy lacks, and it is down.
        (0..20 * ELECTION_TICKS).for_each(|_| node.tick());
        assert_eq!(node.is_rejoining(), is_copy);
        let asked = said(&mut node).into_iter();
        let is_campaign = |body: Body| matches!(body, Body::PreVoteRequest { .. });
        assert_eq!(asked.filter(|body| is_campaign(body.clone())).count() == 0, is_copy);
        node.step(from(2, 4, answer(Life(7))));
        assert!(!node.is_rejoining(), "all others have answered");
    }
}

/// An acknowledgement up to an index, in a round.
fn accepted_in(round: u64, matched: u64) -> Body {
    Body::AppendAccepted { matched: Index(matched), round }
}

/// What `node` answers that it saw `asker` acknowledge.
fn remembers(node: &mut Node, asker: u64, life: Life) -> Index {
    node.step(from(asker, 0, Body::Rejoin { life, last: place(0, 0) }));
    let said = settle(node).0.into_iter();
    let answers = said.filter(|message| message.to == NodeId(asker));
    let mut remembered = answers.filter_map(|message| match message.body {
        Body::RejoinReply { remembered, .. } => Some(remembered),
        _ => None,
    });
    remembered.next().expect("an answer")
}

#[test]
fn acknowledgements_of_an_earlier_life_do_not_count() {
    let mut node = leader(3, 0, &[]);
    node.propose(b"x"[..].into()).unwrap();
    settle(&mut node);
    assert_eq!(remembers(&mut node, 2, Life(7)), Index(0));
    // In flight since before its disk lost it; the node did have it.
    node.step(from(2, 1, accepted(2)));
    assert_eq!(node.status().committed, Index(0));
    assert_eq!(remembers(&mut node, 2, Life(7)), Index(2));
    // It has acknowledged it again in this life.
    (0..HEARTBEAT_TICKS).for_each(|_| node.tick());
    settle(&mut node);
    node.step(from(2, 1, accepted_in(1, 1)));
    assert_eq!(node.status().committed, Index(1));
    node.step(from(2, 1, accepted_in(2, 2)));
    assert_eq!(node.status().committed, Index(2));
}

#[test]
fn acknowledgements_before_a_rejoin_commit_nothing() {
    let mut node = node(3, 0, &[]);
    stand(&mut node);
    settle(&mut node);
    node.step(from(2, 1, GRANTED));
    // Its own disk does not have it yet.
    let own = node.ready().receipt.unwrap();
    node.step(from(2, 1, accepted(1)));
    assert_eq!(remembers(&mut node, 2, Life(7)), Index(1), "it was there");
    node.persisted(own);
    settle(&mut node);
    assert_eq!(node.status().committed, Index(0));
    node.step(from(3, 1, accepted(1)));
    assert_eq!(node.status().committed, Index(1));
    // Not even from its last leadership.
    node.step_down();
    assert_eq!(remembers(&mut node, 2, Life(8)), Index(1));
}

#[test]
fn acknowledgements_before_a_removal_do_not_count() {
    let mut node = leader(3, 0, &[]);
    node.step(from(2, 1, accepted(1)));
    node.change(ids([1, 2]), Vec::new()).unwrap();
    settle(&mut node);
    for index in [2, 3] {
        node.step(from(2, 1, accepted(index)));
        settle(&mut node);
    }
    assert_eq!(**node.membership(), *voters(2));
    for _ in 0..ELECTION_TICKS {
        node.step(from(2, 1, accepted(3)));
        node.tick();
    }
    assert_eq!(node.progress().count(), 1, "it is forgotten");
    node.change(ids([1, 2]), ids([3])).unwrap();
    settle(&mut node);
    node.step(from(3, 1, accepted(3)));
    let matched = |node: &Node| node.progress().find(|peer| peer.id == NodeId(3)).unwrap().matched;
    assert_eq!(matched(&node), Index(0));
    (0..HEARTBEAT_TICKS).for_each(|_| node.tick());
    let asked = settle(&mut node).0.into_iter().rev().find_map(|message| match message.body {
        Body::Append { round, .. } => Some(round),
        _ => None,
    });
    node.step(from(3, 1, accepted_in(asked.unwrap(), 4)));
    assert_eq!(matched(&node), Index(4));
}

#[test]
fn an_answer_with_too_many_voters_is_ignored() {
    let mut node =
        Node::new(config(1), Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) });
    settle(&mut node);
    let mut absurd = answer(Life(7));
    if let Body::RejoinReply { voters, .. } = &mut absurd {
        *voters = ids(1..100);
    }
    node.step(from(2, 4, absurd));
    node.step(from(3, 4, answer(Life(7))));
    assert!(node.is_rejoining());
    node.step(from(2, 4, answer(Life(7))));
    assert!(!node.is_rejoining());
}

#[test]
fn the_log_of_a_node_that_cannot_be_elected_is_ignored() {
    let mut node =
        Node::new(config(1), Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) });
    settle(&mut node);
    node.step(from(3, 4, answer(Life(7))));
    let (last, voters) = (place(1, 5), ids([1, 3, 4]));
    let left = Body::RejoinReply { life: Life(7), remembered: Index(0), last, voters };
    node.step(from(2, 4, left));
    assert!(node.is_rejoining(), "another votes");
    let (last, voters) = (place(1, 1), ids([1, 3, 4]));
    let votes = Body::RejoinReply { life: Life(7), remembered: Index(0), last, voters };
    node.step(from(4, 4, votes));
    assert!(!node.is_rejoining());
}

/// How many requests a node sends in so many election timeouts, if each is answered with a longer
/// log.
fn requests_in(node: &mut Node, timeouts: u32) -> usize {
    let mut requests = 0;
    for _ in 0..timeouts * ELECTION_TICKS {
        node.tick();
        for message in settle(node).0 {
            if let Body::Rejoin { life, .. } = message.body {
                requests += 1;
                let (last, voters) = (place(4, 9), ids(1..=3));
                let body = Body::RejoinReply { life, remembered: Index(0), last, voters };
                node.step(Message { from: message.to, to: message.from, term: Term(4), body });
            }
        }
    }
    requests
}

#[test]
fn a_node_that_is_no_member_asks_only_while_it_is_needed() {
    let doubtful = Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[]) };
    let mut node = Node::new(config(4), doubtful);
    assert_eq!(requests_in(&mut node, 20), 0);
    // The entry that made it a voter may be lost.
    let is_granted = |node: &mut Node| {
        let body = Body::PreVoteRequest { last: place(4, 9) };
        node.step(Message { from: NodeId(2), to: NodeId(4), term: Term(5), body });
        said(node).contains(&Body::PreVoteReply { granted: true })
    };
    assert!(!is_granted(&mut node), "it has not asked yet");
    assert!(0 < requests_in(&mut node, 1));
    assert!(is_granted(&mut node));
    requests_in(&mut node, REJOIN_CONTACT_TIMEOUTS);
    assert!(node.is_rejoining() && !node.asks_to_rejoin());
    assert_eq!(requests_in(&mut node, 20), 0);
}

/// A rejoining node that has an append and an answer of its leader, but none of the third voter.
fn with_withheld_acknowledgement() -> Node {
    let mut node =
        Node::new(config(1), Restored { tail_uncertain: Some(Life(7)), ..restored(3, 4, &[1]) });
    node.step(from(2, 4, answer(Life(7))));
    let (previous, committed) = (place(1, 1), Index(0));
    node.step(from(2, 4, Body::Append { previous, entries: Vec::new(), committed, round: 1 }));
    assert!(!acknowledges(&mut node));
    node
}

fn acknowledges(node: &mut Node) -> bool {
    said(node).iter().any(|body| matches!(body, Body::AppendAccepted { .. }))
}

#[test]
fn a_rejoining_node_does_not_confirm_a_leader_that_its_lost_vote_has_deposed() {
    for (term, is_current) in [(4, true), (5, false)] {
        let mut node = with_withheld_acknowledgement();
        node.step(from(3, term, answer(Life(7))));
        assert_eq!(acknowledges(&mut node), is_current);
    }
}

#[test]
fn a_silent_voter_delays_acknowledgements_for_two_election_timeouts() {
    let mut node = with_withheld_acknowledgement();
    for tick in 1..=2 * ELECTION_TICKS {
        node.tick();
        assert_eq!(acknowledges(&mut node), tick == 2 * ELECTION_TICKS);
    }
}
