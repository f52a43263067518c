//! The thesis (Ongaro, "Consensus: Bridging Theory and Practice") where it goes beyond the paper,
//! and interactions of its rules that a single node shows. Tests about a section carry its number.

use std::collections::VecDeque;
use std::sync::Arc;

use super::{
    ELECTION_TICKS, GRANTED, HEARTBEAT_TICKS, WOULD, accepted, append, config, entry, from, ids,
    leader, leader_of, node, place, rejected, restored, said, settle, stand, vote_request, voters,
};
use crate::leader::Leadership;
use crate::limits::{ELECTION_TIMEOUTS_MAX, READS_MAX};
use crate::membership::Membership;
use crate::message::{Body, Content, EntryId, Index, Life, Message, NodeId, Snapshot, Term};
use crate::node::{Config, Node, Restored, RoleState};
use crate::progress::{PeerState, Progress};
use crate::ready::{DeferredMessage, Read};
use crate::status::{ChangeRefused, Role, TransferRefused};

fn snapshot(term: u64, index: u64) -> Snapshot {
    Snapshot { last: place(term, index), membership: voters(3) }
}

fn pre_vote(last: EntryId) -> Body {
    Body::PreVoteRequest { last }
}

fn would_not() -> Body {
    Body::PreVoteReply { granted: false }
}

#[test]
fn thesis_3_10_only_the_leader_can_transfer_leadership() {
    let mut node = node(3, 1, &[]);
    node.step(from(2, 1, Body::TimeoutNow));
    assert_eq!(node.status().role, Role::Follower, "no node is the leader");
    node.step(from(2, 1, append(place(0, 0), Vec::new(), 0)));
    node.step(from(3, 1, Body::TimeoutNow));
    assert_eq!(node.status().role, Role::Follower, "another leads");
    node.step(from(2, 1, Body::TimeoutNow));
    assert_eq!(node.status().role, Role::Candidate);
    assert_eq!(node.status().term, Term(2));
}

#[test]
fn thesis_4_2_2_a_leader_that_leaves_does_not_count_itself() {
    let mut node = leader(3, 0, &[]);
    node.step(from(2, 1, accepted(1)));
    settle(&mut node);
    node.change(ids([2, 3]), Vec::new()).unwrap();
    settle(&mut node);
    node.step(from(2, 1, accepted(2)));
    assert_eq!(node.status().committed, Index(1), "of the new voters it has one of two");
    node.step(from(3, 1, accepted(2)));
    settle(&mut node);
    assert!(!node.membership().is_joint());
    node.step(from(2, 1, accepted(3)));
    assert_eq!((node.status().role, node.status().committed), (Role::Leader, Index(2)));
    node.step(from(3, 1, accepted(3)));
    assert_eq!((node.status().role, node.status().committed), (Role::Follower, Index(3)));
}

#[test]
fn thesis_4_2_3_a_node_that_hears_a_leader_ignores_vote_requests() {
    for mut node in [leader(3, 0, &[]), {
        let mut follower = node(3, 1, &[]);
        follower.step(from(3, 1, append(place(0, 0), Vec::new(), 0)));
        follower
    }] {
        settle(&mut node);
        let before = node.status();
        node.step(from(2, 9, vote_request(place(8, 8))));
        assert_eq!(node.status(), before);
        assert_eq!(said(&mut node), []);
        node.step(from(2, 9, pre_vote(place(8, 8))));
        assert_eq!(node.status(), before);
        assert_eq!(said(&mut node), [would_not()]);
    }
}

#[test]
fn thesis_4_3_a_change_waits_for_the_one_before() {
    let mut node = leader(3, 0, &[]);
    assert_eq!(node.change(ids([1, 2]), Vec::new()), Err(ChangeRefused::Busy), "no own commit");
    node.step(from(2, 1, accepted(1)));
    assert_eq!(node.change(ids([]), Vec::new()), Err(ChangeRefused::Pointless));
    assert_eq!(node.change(ids([1, 2]), ids([2])), Err(ChangeRefused::Pointless));
    assert_eq!(node.change(ids([3, 2, 1, 1]), Vec::new()), Err(ChangeRefused::Pointless));
    assert_eq!(node.change(ids([1, 2, 3]), ids([4])), Ok(place(1, 2)));
    assert_eq!(node.change(ids([1, 2]), Vec::new()), Err(ChangeRefused::Busy), "not committed");
}

#[test]
fn a_voter_that_becomes_a_learner_votes_until_the_change_is_over() {
    let mut node = leader(3, 0, &[]);
    node.step(from(2, 1, accepted(1)));
    node.change(ids([1, 2]), ids([3])).unwrap();
    assert!(node.membership().is_voter(NodeId(3)));
    assert_eq!(node.membership().members().count(), 3, "each once");
    settle(&mut node);
    node.step(from(2, 1, accepted(2)));
    settle(&mut node);
    assert_eq!(**node.membership(), Membership::new(ids([1, 2]), ids([3])));
}

#[test]
fn truncation_restores_the_previous_members() {
    let mut node = node(3, 1, &[1]);
    let change = Content::Membership(Arc::new(Membership {
        voters: ids([1, 2, 3, 4]),
        outgoing: ids([1, 2, 3]),
        learners: Vec::new(),
    }));
    let joint = crate::Entry { content: change, ..entry(1, 2) };
    node.step(from(2, 1, append(place(1, 1), vec![joint], 0)));
    assert!(node.membership().is_joint());
    node.step(from(3, 2, append(place(1, 1), vec![entry(2, 2)], 0)));
    assert_eq!(node.membership(), &voters(3));
}

#[test]
fn thesis_6_4_reads_beyond_the_bound_fail() {
    let mut node = leader(3, 0, &[]);
    let asked = READS_MAX as u64 + 5;
    (0..asked).for_each(|context| node.read(context));
    let reads = node.ready().reads;
    assert_eq!(reads.len(), 5);
    assert!(reads.iter().all(|read| read.index.is_none()));
}

#[test]
fn thesis_6_4_a_lone_leader_answers_at_once_but_not_before_its_first_commit() {
    let mut node = node(1, 0, &[]);
    node.campaign();
    let vote = node.ready().receipt.unwrap();
    node.persisted(vote);
    node.read(7);
    let ready = node.ready();
    assert_eq!(ready.reads, [], "nothing of its term is durable");
    node.persisted(ready.receipt.unwrap());
    assert_eq!(node.ready().reads, [Read { context: 7, index: Some(Index(1)) }]);
}

#[test]
fn thesis_9_6_a_pre_vote_changes_nothing_and_is_repeated() {
    let mut node = node(3, 4, &[1]);
    for _ in 0..5 {
        node.campaign();
        assert_eq!(said(&mut node), [pre_vote(place(1, 1)), pre_vote(place(1, 1))]);
        assert_eq!((node.status().term, node.hard_state().vote), (Term(4), None));
        node.step(from(2, 4, would_not()));
        node.step(from(2, 4, WOULD));
        assert_eq!(node.status().term, Term(4), "granted for another term");
    }
    node.step(from(3, 9, would_not()));
    assert_eq!((node.status().role, node.status().term), (Role::Follower, Term(9)));
}

#[test]
fn a_candidate_that_installs_a_snapshot_becomes_a_follower() {
    let mut node = node(3, 1, &[1]);
    stand(&mut node);
    settle(&mut node);
    assert!(node.restore(snapshot(1, 5)));
    assert_eq!(node.status().role, Role::Follower);
    node.step(from(2, 2, GRANTED));
    assert_eq!(node.status().role, Role::Follower, "its log is not what was voted for");
}

#[test]
fn a_receipt_of_an_older_snapshot_does_not_cover_a_newer_one() {
    let mut node = node(3, 1, &[]);
    node.step(from(2, 1, append(place(0, 0), Vec::new(), 0)));
    settle(&mut node);
    assert!(node.restore(snapshot(1, 5)));
    let first = node.ready().receipt.unwrap();
    assert!(node.restore(snapshot(1, 9)));
    let second = node.ready();
    assert_eq!(second.snapshot, Some(snapshot(1, 9)));
    node.persisted(first);
    node.step(from(2, 1, append(place(1, 9), Vec::new(), 9)));
    assert!(!node.has_ready(), "what it would say is not on disk");
    node.persisted(second.receipt.unwrap());
    assert_eq!(said(&mut node), [accepted(9)]);
}

#[test]
fn a_deposed_leader_appends_nothing_after_its_successors_snapshot() {
    let mut node = node(5, 2, &[1]);
    node.step(from(2, 2, append(place(1, 1), vec![entry(2, 2)], 0)));
    settle(&mut node);
    assert!(node.restore(Snapshot { last: place(1, 2), membership: voters(5) }));
    settle(&mut node);
    node.step(from(2, 2, append(place(1, 1), vec![entry(2, 2), entry(2, 3)], 0)));
    assert_eq!(said(&mut node), []);
    assert_eq!(node.status().last, Index(2));
}

#[test]
fn a_snapshot_without_members_is_not_installed() {
    let mut node = node(3, 1, &[]);
    let no_members = Arc::new(Membership::default());
    assert!(!node.restore(Snapshot { last: place(1, 5), membership: no_members }));
    assert_eq!(node.membership(), &voters(3));
}

#[test]
fn the_end_of_an_unknown_snapshot_transfer_is_ignored() {
    let mut node = leader(3, 1, &[1, 1]);
    node.step(from(2, 2, accepted(3)));
    settle(&mut node);
    node.compact(Index(3));
    node.snapshot_ended(NodeId(3));
    node.snapshot_ended(NodeId(9));
    assert_eq!(said(&mut node), [append(place(2, 3), Vec::new(), 3)]);
}

#[test]
fn a_snapshot_is_requested_once_for_each_follower() {
    let mut node = leader(3, 1, &[1, 1]);
    node.step(from(2, 2, accepted(3)));
    settle(&mut node);
    node.compact(Index(3));
    for round in 0..3 {
        node.step(from(3, 2, rejected(2, place(0, 0))));
        let expected = if round == 0 { ids([3]) } else { Vec::new() };
        assert_eq!(node.ready().snapshots, expected);
    }
    let peer = node.progress().find(|peer| peer.id == NodeId(3)).unwrap();
    assert_eq!(peer.state, PeerState::Snapshot);
}

#[test]
fn two_survivors_that_campaign_at_once_need_one_election() {
    let mut nodes = [1, 2].map(|id| Node::new(config(id), restored(3, 1, &[1])));
    nodes.iter_mut().for_each(Node::campaign);
    // Pre-votes and votes take one round trip each.
    for _ in 0..4 {
        let sent: Vec<Message> = nodes.iter_mut().flat_map(|node| settle(node).0).collect();
        for message in sent {
            if let Some(node) = nodes.iter_mut().find(|node| node.id == message.to) {
                node.step(message);
            }
        }
    }
    assert_eq!(nodes.map(|node| node.status().role), [Role::Follower, Role::Leader]);
}

#[test]
fn a_pre_candidate_yields_only_once() {
    let mut node = node(3, 1, &[]);
    for role in [Role::Follower, Role::Candidate] {
        node.campaign();
        node.step(from(2, 2, pre_vote(place(0, 0))));
        assert_eq!(node.status().role, role);
    }
}

#[test]
fn repeated_suspicion_delays_no_election() {
    let mut node = node(3, 1, &[]);
    node.step(from(2, 1, append(place(0, 0), Vec::new(), 0)));
    settle(&mut node);
    for _ in 0..ELECTION_TICKS {
        node.suspect_leader();
        node.tick();
    }
    assert!(said(&mut node).contains(&pre_vote(place(0, 0))));
}

#[test]
fn a_leader_that_steps_down_does_not_campaign_at_once() {
    let mut node = leader(3, 0, &[]);
    node.step_down();
    assert_eq!(node.status().role, Role::Follower);
    (1..2 * ELECTION_TICKS).for_each(|_| node.tick());
    assert_eq!(said(&mut node), []);
    node.step(from(2, 2, vote_request(place(1, 1))));
    assert_eq!(said(&mut node), [GRANTED]);
}

#[test]
fn a_leader_that_steps_down_after_failed_elections_campaigns_in_time() {
    let election_timeouts = |count: u32| count * ELECTION_TICKS;
    let mut waits = Vec::new();
    for seed in 0..200 {
        let mut node = leader_of(Node::new(Config { seed, ..config(1) }, restored(3, 0, &[])));
        node.failed_elections = 20;
        node.step_down();
        waits.push(node.timeout);
    }
    let (shortest, longest) = (waits.iter().min().unwrap(), waits.iter().max().unwrap());
    assert!(election_timeouts(2) <= *shortest, "it gives others time: {shortest}");
    assert_eq!(*longest, election_timeouts(ELECTION_TIMEOUTS_MAX), "it would have been longer");
}

#[test]
fn a_membership_query_wakes_only_the_leader() {
    let resting = Config { quiet_ticks: 1, ..config(1) };
    let mut follower = Node::new(resting.clone(), restored(3, 1, &[1]));
    follower.step(from(2, 1, append(place(1, 1), Vec::new(), 1)));
    settle(&mut follower);
    follower.step(from(2, 1, Body::Quiesce { last: place(1, 1) }));
    follower.step(from(9, 7, pre_vote(place(0, 0))));
    assert!(follower.is_quiet());
    assert!(said(&mut follower).contains(&Body::MembershipQuery { node: NodeId(9) }), "passed on");
    follower.step(from(3, 7, Body::MembershipQuery { node: NodeId(9) }));
    assert_eq!(said(&mut follower), [], "only once");
    let mut node = leader_of(Node::new(resting, restored(3, 0, &[])));
    for voter in [2, 3] {
        node.step(from(voter, 1, accepted(1)));
    }
    settle(&mut node);
    node.tick();
    assert!(node.is_quiet());
    node.step(from(9, 7, Body::Rejoin { life: Life(1), last: place(0, 0) }));
    node.step(from(2, 1, accepted(1)));
    assert!(node.is_quiet());
    node.step(from(9, 7, pre_vote(place(0, 0))));
    assert!(!node.is_quiet(), "it received the leader's message");
    assert_eq!(node.status().term, Term(1));
}

#[test]
fn a_membership_query_of_a_member_wakes_no_node() {
    let resting = Config { quiet_ticks: 1, ..config(1) };
    let mut node = leader_of(Node::new(resting.clone(), restored(3, 0, &[])));
    node.step(from(2, 1, Body::MembershipQuery { node: NodeId(2) }));
    assert_eq!(said(&mut node), [], "an active leader sends heartbeats anyway");
    for voter in [2, 3] {
        node.step(from(voter, 1, accepted(1)));
    }
    settle(&mut node);
    node.tick();
    assert!(node.is_quiet());
    said(&mut node);
    node.ask_whether_member();
    assert_eq!(said(&mut node), [], "a leader knows");
    node.step(from(2, 1, Body::MembershipQuery { node: NodeId(2) }));
    assert!(node.is_quiet());
    let rest = Body::Quiesce { last: place(1, 1) };
    assert_eq!(said(&mut node), std::slice::from_ref(&rest), "what it may have lost");
    node.step(from(2, 1, rejected(1, place(0, 0))));
    assert!(!node.is_quiet(), "it had lost more");

    let mut follower = Node::new(resting, restored(3, 1, &[1]));
    follower.step(from(2, 1, append(place(1, 1), Vec::new(), 1)));
    settle(&mut follower);
    follower.step(from(2, 1, rest.clone()));
    follower.step(from(3, 1, Body::MembershipQuery { node: NodeId(3) }));
    assert_eq!(said(&mut follower), []);
    follower.ask_whether_member();
    let asks = Body::MembershipQuery { node: NodeId(1) };
    assert_eq!(said(&mut follower), [asks.clone(), asks]);
    follower.step(from(2, 1, rest));
    assert!(follower.is_quiet() && follower.status().leader == Some(NodeId(2)));
}

#[test]
fn a_quiet_leader_learns_of_a_newer_term_from_a_follower() {
    let resting = Config { quiet_ticks: 1, ..config(1) };
    let mut node = leader_of(Node::new(resting, restored(3, 0, &[])));
    for voter in [2, 3] {
        node.step(from(voter, 1, accepted(1)));
    }
    settle(&mut node);
    node.tick();
    said(&mut node);
    node.ask_for_newer_term();
    let asks = Body::MembershipQuery { node: NodeId(1) };
    assert_eq!(said(&mut node), [asks.clone(), asks]);
    assert!(node.is_quiet());
    node.step(from(2, 2, Body::PreVoteReply { granted: false }));
    assert!(!node.is_quiet() && node.status().leader.is_none());
}

#[test]
fn a_leader_tracks_few_removed_nodes_and_only_those_that_answer() {
    let restored = Restored { snapshot: snapshot(1, 1), ..restored(3, 1, &[]) };
    let mut node = leader_of(Node::new(config(1), restored));
    for outsider in 10..30 {
        node.step(from(outsider, 7, pre_vote(place(0, 0))));
        node.step(from(2, 2, Body::MembershipQuery { node: NodeId(outsider) }));
    }
    assert_eq!(node.progress().count(), 2 + 8);
    for _ in 0..ELECTION_TICKS - 1 {
        node.tick();
        node.step(from(2, 2, accepted(1)));
    }
    node.step(from(11, 2, rejected(2, place(0, 0))));
    node.tick();
    let looked_after: Vec<NodeId> = node.progress().map(|peer| peer.id).collect();
    assert_eq!(looked_after, ids([2, 3, 11]));
    // Its acknowledgements commit nothing, and it cannot be the transferee.
    node.step(from(11, 2, accepted(2)));
    assert_eq!(node.status().committed, Index(1));
    assert_eq!(node.transfer(NodeId(11)), Err(TransferRefused::InvalidTransferee));
}

/// Ticks until two of three nodes that have lost their leader have another one that has committed
/// an entry, when a message takes `delay` ticks.
fn ticks_to_replace_a_leader(seed: u64, delay: u64) -> u64 {
    let mut nodes: Vec<Node> =
        (1..=2).map(|id| Node::new(Config { seed, ..config(id) }, restored(3, 1, &[1]))).collect();
    let mut network: VecDeque<(u64, Message)> = VecDeque::new();
    for now in 0..1_000 {
        for node in &mut nodes {
            node.tick();
        }
        while let Some((_, message)) = network.pop_front_if(|(at, _)| *at <= now) {
            let to = nodes.iter_mut().find(|node| node.id == message.to);
            to.into_iter().for_each(|node| node.step(message.clone()));
        }
        for node in &mut nodes {
            let said = settle(node).0.into_iter().map(|message| (now + delay, message));
            network.extend(said);
        }
        let proven =
            |node: &Node| node.status().role == Role::Leader && Index(1) < node.status().committed;
        if nodes.iter().any(proven) {
            return now;
        }
    }
    panic!("seed {seed}: no leader when messages take {delay} ticks");
}

#[test]
fn a_leader_is_found_where_a_round_trip_takes_longer_than_a_timeout() {
    let timeout = u64::from(ELECTION_TICKS);
    for seed in 0..100 {
        for delay in [2 * timeout / 3, timeout] {
            ticks_to_replace_a_leader(seed, delay);
        }
        // Without a delay the backoff makes nothing slower: at most two elections fail.
        let ticks = ticks_to_replace_a_leader(seed, 1);
        assert!(ticks <= 12 * timeout, "{ticks}");
    }
}

#[test]
fn a_returning_node_shortens_the_backoff() {
    let mut node = node(3, 1, &[1]);
    for _ in 0..40 * ELECTION_TICKS {
        node.tick();
    }
    settle(&mut node);
    assert_eq!(node.width(), 8);
    let signs: [fn(&mut Node); 3] = [
        |node| node.step(from(2, 2, pre_vote(place(0, 0)))),
        |node| node.step(from(2, 2, Body::Rejoin { life: Life(1), last: place(0, 0) })),
        Node::peer_is_back,
    ];
    for sign in signs {
        node.restart_timer();
        while node.timeout <= 3 * ELECTION_TICKS {
            node.restart_timer();
        }
        sign(&mut node);
        let soon = node.timeout;
        assert!((ELECTION_TICKS + 1..=2 * ELECTION_TICKS).contains(&soon), "{soon}");
        sign(&mut node);
        assert_eq!(node.timeout, soon, "once");
    }
    node.step(from(2, 2, append(place(1, 1), vec![entry(2, 2)], 1)));
    assert_eq!(node.width(), 8, "a leader that may not last");
    node.step(from(2, 2, append(place(2, 2), Vec::new(), 2)));
    assert_eq!(node.width(), 1, "one that leads");
}

#[test]
fn deferred_messages_are_bounded() {
    let mut node = node(3, 1, &[]);
    for index in 1..3_000 {
        let previous = place(u64::from(1 < index), index - 1);
        node.step(from(2, 1, append(previous, vec![entry(1, index)], 0)));
    }
    assert_eq!(node.deferred.len(), 1024);
    assert_eq!(node.status().last, Index(2_999));
}

#[test]
fn a_quiet_node_is_small() {
    let resting = Config { quiet_ticks: 1, ..config(1) };
    let mut node = leader_of(Node::new(resting, restored(3, 0, &[])));
    for _ in 0..100 {
        node.propose(b"x"[..].into()).unwrap();
    }
    settle(&mut node);
    for voter in [2, 3] {
        node.step(from(voter, 1, accepted(101)));
    }
    settle(&mut node);
    node.compact(Index(101));
    let at_work = node.heap_bytes();
    node.tick();
    assert!(node.is_quiet());
    said(&mut node);
    let (fixed, heap) = (size_of::<Node>(), node.heap_bytes());
    assert!(heap < at_work, "what it does not need goes back");
    assert!(fixed + heap <= 1_200, "a leader of three: {fixed} and {heap} bytes");

    let mut node = Node::new(config(1), restored(3, 1, &[]));
    node.step(from(2, 1, append(place(0, 0), vec![entry(1, 1)], 1)));
    settle(&mut node);
    node.compact(Index(1));
    node.step(from(2, 1, Body::Quiesce { last: place(1, 1) }));
    assert!(node.is_quiet());
    said(&mut node);
    let (fixed, heap) = (size_of::<Node>(), node.heap_bytes());
    assert!(fixed + heap <= 800, "a follower: {fixed} and {heap} bytes");
}

impl Node {
    /// Heap memory without the members, which groups may share.
    fn heap_bytes(&self) -> usize {
        let leading = match &self.state {
            RoleState::Leader(leadership) => {
                let peers = leadership.peers.capacity() * size_of::<Progress>();
                let in_flight: usize = leadership.peers.iter().map(Progress::heap_bytes).sum();
                size_of::<Leadership>() + peers + in_flight + leadership.rounds.heap_bytes()
            }
            _ => 0,
        };
        let messages = self.messages.capacity() * size_of::<Message>();
        let promises = self.deferred.capacity() * size_of::<DeferredMessage>();
        leading + messages + promises + self.log.heap_bytes()
    }
}

#[test]
fn a_follower_answers_heartbeats_but_no_commit_notice() {
    let mut follower = node(3, 1, &[1, 1, 1]);
    let mut answers = |committed, round| {
        let (previous, committed) = (place(1, 3), Index(committed));
        follower.step(from(2, 1, Body::Append { previous, entries: Vec::new(), committed, round }));
        assert_eq!(follower.status().committed, committed);
        said(&mut follower)
    };
    assert_eq!(answers(1, 5), [accepted(3)]);
    assert_eq!(answers(2, 5), []);
    assert_eq!(answers(3, 6), [accepted(3)], "a read may wait for the new round");
}

#[test]
fn an_answered_append_replaces_one_heartbeat_but_none_for_a_read() {
    let heartbeats = |node: &mut Node| {
        settle(node);
        (0..HEARTBEAT_TICKS).for_each(|_| node.tick());
        settle(node).0.into_iter().map(|message| message.to.0).collect::<Vec<_>>()
    };
    let mut node = leader(3, 0, &[]);
    node.step(from(2, 1, accepted(1)));
    assert_eq!(heartbeats(&mut node), [3], "only the follower that has not answered");
    assert_eq!(heartbeats(&mut node), [2, 3]);
    node.propose(b"next".as_slice().into()).unwrap();
    node.read(7);
    settle(&mut node);
    node.step(from(2, 1, accepted(2)));
    assert_eq!(heartbeats(&mut node), [2, 3], "the read's round may be lost");
}
