//! Tokens share a round while earlier ones await their quorum.

use model::api::Reply;
use model::command::Command;
use model::limits::{AWAITED_TOKENS_MIN, HELD_TOKEN_BYTES_MAX, HELD_TOKENS_MAX, TOKEN_HOLD_MICROS};
use model::run::{AppendWith, Appends, Line, Lines};
use raft::NodeId;

use crate::tests::cluster::Net;
use crate::tests::world::{append, create, id};

const SENT: u64 = AWAITED_TOKENS_MIN as u64;

fn token(text: &str) -> Command {
    let line = Line { fragment: append("s", None, text).fragment, fingerprint: [0; 16] };
    let lines = Lines {
        session: id("s"),
        producer: None,
        first: 1,
        lines: vec![line],
        number: [0; 16],
        at: 0,
    };
    let events = Appends::Lines(lines);
    Command::AppendWith(Box::new(AppendWith { events, run: None, closes: false, epoch: 0 }))
}

/// A cluster whose leader has sent some tokens, and gets no response yet.
fn awaiting_quorum() -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 30);
    net.pass(4_000);
    net.call(&create("s"));
    let leader = net.leaders()[&0];

    net.holds = |_| true;
    for sent in 1..=SENT {
        assert_eq!(net.ask(leader, token("<first>")), None);
        assert_eq!(uncommitted(&net, leader), sent, "a lightly loaded shard holds nothing");
    }
    (net, leader)
}

fn uncommitted(net: &Net, leader: NodeId) -> u64 {
    let status = net.shard(leader).groups[0].node.status();
    status.last.0 - status.committed.0
}

fn deliver(net: &mut Net) {
    net.holds = |_| false;
    net.wire.extend(std::mem::take(&mut net.held));
    net.settle();
}

#[test]
fn held_tokens_share_one_sync_on_each_node() {
    let (mut net, leader) = awaiting_quorum();
    let follower = net.follower();
    let before = [leader, follower].map(|node| net.disk(node).log_writes);
    for _ in 0..10 {
        assert_eq!(net.ask(leader, token("held")), None);
    }
    assert_eq!(uncommitted(&net, leader), SENT);

    deliver(&mut net);
    assert_eq!(net.nodes[&leader].clients.replies.len(), AWAITED_TOKENS_MIN + 10);
    assert_eq!(net.disk(leader).log_writes, before[0] + 1);
    assert_eq!(net.disk(follower).log_writes, before[1] + 2);
    assert_eq!(net.shard(leader).turn_due_at(), None);
    assert!(matches!(net.ask(leader, token("alone")), Some(Reply::Lines(_))));
}

#[test]
fn the_first_held_token_sets_the_deadline() {
    let (mut net, leader) = awaiting_quorum();
    let due_at = net.now.monotonic + TOKEN_HOLD_MICROS;
    net.ask(leader, token("early"));
    net.now.monotonic = due_at - 1;
    net.ask(leader, token("late"));
    assert_eq!(net.shard(leader).turn_due_at(), Some(due_at));
    assert_eq!(uncommitted(&net, leader), SENT);

    net.now.monotonic = due_at;
    net.settle();
    assert_eq!(uncommitted(&net, leader), SENT + 2);
    assert!(net.nodes[&leader].clients.replies.is_empty(), "no quorum has them");
}

#[test]
fn another_command_follows_the_held_tokens_at_once() {
    let long = token(&format!("<last>{:HELD_TOKEN_BYTES_MAX$}", ""));
    for last in [Command::Append(append("s", None, "<last>")), long] {
        let (mut net, leader) = awaiting_quorum();
        net.ask(leader, token("<second>"));
        net.ask(leader, token("<third>"));
        net.ask(leader, last);
        assert_eq!(uncommitted(&net, leader), SENT + 3);

        deliver(&mut net);
        let events = net.events(leader, "s");
        for (place, text) in ["<first>", "<second>", "<third>", "<last>"].into_iter().enumerate() {
            assert!(events[AWAITED_TOKENS_MIN - 1 + place].contains(text), "{events:?}");
        }
    }
}

#[test]
fn a_full_round_begins_at_once() {
    let (mut net, leader) = awaiting_quorum();
    for _ in 0..HELD_TOKENS_MAX {
        assert_eq!(uncommitted(&net, leader), SENT);
        net.ask(leader, token("held"));
    }
    assert_eq!(uncommitted(&net, leader), SENT + HELD_TOKENS_MAX as u64);
}
