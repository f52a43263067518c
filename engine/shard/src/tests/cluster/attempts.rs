//! Forwarded commands that are bound to a term.

use model::api::Reply;
use model::error::{Code, Refusal};
use model::ids::GroupId;
use model::request::{Attempt, AttemptState, LeaderTerm, Query, Request};

use crate::tests::cluster::Net;
use crate::tests::state::ending::delete;
use crate::tests::world::{append, blank, create, id};

fn with_session() -> Net {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    net
}

fn next_attempt(net: &mut Net, number: u64) -> Attempt {
    let Reply::Term(bound_to) = net.call(&Query::Term(id("s"))) else { panic!("a node leads") };
    Attempt { bound_to, number: !number }
}

fn bound(request: impl Into<Request>, attempt: Attempt) -> Request {
    Request { attempt: Some(Box::new(attempt)), ..request.into() }
}

fn state(net: &mut Net, session: &str, attempt: Attempt) -> Reply {
    net.call(&Query::Attempt(id(session), Box::new(attempt)))
}

fn replace_leader(net: &mut Net) {
    let leader = net.leaders()[&0];
    net.cut.insert(leader);
    net.pass(2_000);
}

#[test]
fn an_attempt_is_lost_only_after_its_term_and_stays_lost() {
    let mut net = with_session();
    let first = net.leaders()[&0];
    let [committed, unreplicated, delayed] = [1, 2, 3].map(|it| next_attempt(&mut net, it));
    let request = |attempt| bound(append("s", None, "same"), attempt);
    assert!(matches!(net.ask(first, request(committed)), Some(Reply::Appended(_))));
    assert_eq!(state(&mut net, "s", delayed), Reply::Attempt(AttemptState::Open));
    net.cut.insert(first);
    assert_eq!(net.ask(first, request(unreplicated)), None);
    net.pass(2_000);
    assert_eq!(state(&mut net, "s", committed), Reply::Attempt(AttemptState::Committed));
    for attempt in [unreplicated, delayed] {
        assert_eq!(state(&mut net, "s", attempt), Reply::Attempt(AttemptState::Lost));
    }
    net.cut.clear();
    net.pass(60_000);
    assert_eq!(net.leaders()[&0], first);
    assert!(matches!(net.ask(first, request(delayed)), Some(Reply::NotLeader { .. })));
    assert_eq!(net.events(first, "s").len(), 1);
}

#[test]
fn a_leader_proposes_nothing_that_the_search_would_miss() {
    let mut net = with_session();
    let leader = net.leaders()[&0];
    let Attempt { bound_to: right, number } = next_attempt(&mut net, 1);
    for bound_to in [
        LeaderTerm { group: GroupId(1), ..right },
        LeaderTerm { term: right.term + 1, ..right },
        LeaderTerm { committed: right.committed + 1, ..right },
    ] {
        let reply = net.ask(leader, bound(append("s", None, "x"), Attempt { bound_to, number }));
        assert!(matches!(reply, Some(Reply::NotLeader { .. })), "{bound_to:?}: {reply:?}");
    }
}

#[test]
fn an_attempt_that_has_left_the_log_is_not_lost() {
    let mut net = with_session();
    for machine in net.nodes.values_mut() {
        machine.shard.as_mut().unwrap().options.log_kept_bytes = 1_000;
    }
    let attempt = next_attempt(&mut net, 1);
    assert!(matches!(net.call(&bound(append("s", None, "x"), attempt)), Reply::Appended(_)));
    for _ in 0..50 {
        net.append("s", "later");
    }
    replace_leader(&mut net);
    assert_eq!(state(&mut net, "s", attempt), Reply::Attempt(AttemptState::Forgotten));
}

#[test]
fn only_the_attempt_that_has_created_a_session_gets_its_row() {
    let mut net = with_session();
    let create = blank("t");
    let [winner, loser] = [1, 2].map(|it| next_attempt(&mut net, it));
    let created = net.call(&bound(create.clone(), winner));
    assert!(matches!(net.call(&bound(create, loser)), Reply::Refused(_)));
    replace_leader(&mut net);
    assert_eq!(state(&mut net, "t", winner), created);
    assert_eq!(state(&mut net, "t", loser), Reply::Attempt(AttemptState::Committed));
}

#[test]
fn a_resent_change_does_not_reach_the_next_session_of_its_id() {
    let mut net = with_session();
    let first = blank("t");
    let [creation, unnumbered] = [1, 2].map(|it| next_attempt(&mut net, it));
    let Reply::Session(row) = net.call(&bound(first, creation)) else { panic!("the id is free") };
    let numbered = Request::from(append("t", Some(("p", 1)), "x"));
    for request in [numbered.clone(), bound(append("t", None, "y"), unnumbered)] {
        assert!(matches!(net.call(&request), Reply::Appended(_)));
    }
    // The forwarding node has received none of the three responses.
    replace_leader(&mut net);
    assert!(matches!(net.call(&delete("t")), Reply::Deletion(_)));
    assert!(matches!(net.call(&create("t")), Reply::Session(_)));
    for attempt in [creation, unnumbered] {
        assert_eq!(state(&mut net, "t", attempt), Reply::Attempt(AttemptState::Committed));
    }
    let resent = Request { is_retry: true, ..numbered.clone() };
    assert_eq!(net.call(&resent), Refusal::from(Code::RaftTimeout).into());
    let named = resent.of_life(row.created_at);
    assert_eq!(net.call(&named), Refusal::from(Code::SessionNotFound).into());
    // A first attempt finds the new session empty.
    assert!(matches!(net.call(&numbered), Reply::Appended(it) if it.seq.0 == 1 && !it.deduped));
}
