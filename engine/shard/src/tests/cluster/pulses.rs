//! Which nodes get every pulse in a cluster of three nodes with data and many without.

use std::collections::BTreeMap;

use raft::NodeId;

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;
use crate::effect::Input;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::world::FakeDisk;

/// With the two other founders, a node knows 32 others. So one without data gets every fourth
/// pulse.
const ROUTERS: u32 = 30;

fn router(number: u32) -> NodeId {
    node(10 + number, 1)
}

/// A cluster at rest, and the leader of its only group.
fn at_rest() -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 30);
    for number in 0..ROUTERS {
        net.add(options(router(number), 1, 1 << 30), FakeDisk::default());
    }
    net.pass(6_000);
    let leader = net.leaders()[&0];
    (net, leader)
}

/// The rounds that the pulses of a node announce within some time, by receiver.
fn pulses(net: &mut Net, sender: NodeId, millis: u64) -> BTreeMap<NodeId, Vec<u8>> {
    let mut sent: BTreeMap<NodeId, Vec<u8>> = BTreeMap::new();
    net.holds = |_| true;
    for _ in 0..millis / 10 {
        net.pass(10);
        for (from, to, message) in std::mem::take(&mut net.held) {
            let PeerMessage::Pulse(pulse) = message else { panic!("at rest: {message:?}") };
            sent.entry(to).or_default().extend((from == sender).then_some(pulse.rounds));
            net.give(to, Input::Peer { from, message });
        }
    }
    net.holds = |_| false;
    sent
}

fn sees_alive(net: &Net, own: NodeId, other: NodeId) -> bool {
    let neighbours = net.nodes[&own].shard.as_ref().unwrap().neighbours();
    neighbours.iter().any(|status| status.node == other && status.alive)
}

#[test]
fn only_a_leader_and_its_members_get_every_pulse() {
    let (mut net, leader) = at_rest();
    net.pass(3_000);
    let followers: Vec<_> = founders().into_iter().filter(|node| *node != leader).collect();
    let sent = pulses(&mut net, leader, 1_200);
    for node in [followers[0], followers[1]] {
        assert_eq!(sent[&node], [1; 12], "{node}");
    }
    assert_eq!(sent[&router(0)], [4; 3]);
    assert!(sees_alive(&net, router(0), leader));
    let sent = pulses(&mut net, followers[0], 1_200);
    assert_eq!(sent[&leader], [1; 12]);
    assert_eq!(sent[&followers[1]], [4; 3]);
}

#[test]
fn news_reach_all_nodes_with_the_next_pulse() {
    let (mut net, leader) = at_rest();
    let targets = OperatorTargets::of(&net.nodes[&leader].options.cluster);
    for seq in 1..=4 {
        net.give(leader, Input::Targets(OperatorTargets { seq, ..targets.clone() }));
        net.pass(100);
        let seen = net.nodes[&router(0)].shard.as_ref().unwrap().neighbours();
        assert!(seen.iter().any(|status| status.node == leader && status.intent == seq));
    }
}

#[test]
fn members_miss_a_silent_leader_as_soon_as_in_a_small_cluster() {
    let (mut net, leader) = at_rest();
    net.cut.insert(leader);
    net.pass(350);
    assert!(founders().into_iter().all(|member| !sees_alive(&net, member, leader)));
    assert!(sees_alive(&net, router(0), leader));
    net.pass(900);
    assert!(net.leaders().contains_key(&0));
    assert!(!sees_alive(&net, router(0), leader));
}
