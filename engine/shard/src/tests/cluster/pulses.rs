//! Which nodes get every pulse in a cluster of three nodes with data and many without.

use std::collections::{BTreeMap, BTreeSet};

use model::ids::{GroupId, Placement, ShardId};
use raft::NodeId;

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::{PeerMessage, Pulse};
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
    net.holds = |it| !matches!(it, PeerMessage::Clock(_));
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

fn receivers(shard: u32, shards: u32, placement: Placement) -> Vec<ShardId> {
    let shard = ShardId(shard);
    Pulse { shard, shards, intent: 0, ready: true, draining: false, rounds: 1, vitals: None }
        .receivers(placement)
}

#[test]
fn a_pulse_reaches_each_shard_that_shares_a_group_once() {
    for groups in 1..=12 {
        for (theirs, ours) in (1..=groups).flat_map(|a| (1..=groups).map(move |b| (a, b))) {
            let (there, here) = (Placement::new(groups, theirs), Placement::new(groups, ours));
            for shard in 0..theirs {
                let is_shared = |group: &GroupId| shard == 0 || there.shard(*group).0 == shard;
                let shared = (0..groups).map(GroupId).filter(is_shared);
                let expected: BTreeSet<_> =
                    shared.map(|group| here.shard(group)).chain([ShardId(0)]).collect();
                let mut found = receivers(shard, theirs, here);
                found.sort_unstable();
                assert_eq!(found, Vec::from_iter(expected), "{shard} of {theirs}, {here:?}");
            }
        }
    }
    for (shard, shards) in [(0, 0), (2, 2), (1, 9)] {
        assert_eq!(receivers(shard, shards, Placement::new(8, 2)), []);
    }
}

#[test]
fn deliveries_of_pulses_grow_linearly_with_the_shards() {
    for shards in [1, 2, 16, 128] {
        let placement = Placement::new(256, shards);
        let deliveries = (0..shards).flat_map(|shard| receivers(shard, shards, placement));
        assert_eq!(deliveries.count(), 3 * shards as usize - 2);
    }
}
