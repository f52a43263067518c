//! Broken links between nodes that all reach a third one.

use model::api::{TailMessage, TailOpen};
use model::cluster::NameTag;
use model::ids::Seq;
use raft::NodeId;

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;
use crate::cluster::tag;
use crate::effect::{Input, TailId, ToShard};
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::world::{FakeDisk, create, id};

const GROUPS: u32 = 8;
const SESSIONS: u64 = 32;
const HOT_BYTES: u64 = 1 << 30;

/// An idle cluster with sessions in all groups.
fn idle() -> (Net, [NodeId; 3]) {
    let mut net = Net::new(GROUPS, HOT_BYTES);
    net.drain(&[]);
    net.pass(6_000);
    for number in 0..SESSIONS {
        net.call(&create(&format!("s{number}")));
    }
    net.pass(2_000);
    (net, founders().try_into().unwrap())
}

impl Net {
    fn break_link(&mut self, one: NodeId, other: NodeId) {
        self.broken.extend([(one, other), (other, one)]);
    }

    pub(super) fn drain(&mut self, nodes: &[NodeId]) {
        for own in self.alive().collect::<Vec<_>>() {
            let draining = nodes.iter().copied().map(tag).collect();
            let targets = OperatorTargets::of(&self.nodes[&own].options.cluster);
            self.give(own, Input::Targets(OperatorTargets { draining, ..targets }));
        }
    }

    pub(super) fn transfers(&self) -> u64 {
        self.alive().map(|own| self.shard(own).facts().leaderships_given).sum()
    }

    fn tail_all(&mut self, at: NodeId) {
        for number in 0..SESSIONS {
            let session = id(&format!("s{number}"));
            let what = TailOpen { session, cursor: Seq(0), wants_payloads: false }.into();
            self.give(at, Input::Client(ToShard::Open { tail: TailId(number), what }));
        }
        self.pass(2_000);
    }

    /// Appends to every session. Returns how many tails of a node deliver, and how many have ended.
    fn delivered_and_ended(&mut self, at: NodeId) -> (u64, u64) {
        for number in 0..SESSIONS {
            self.append(&format!("s{number}"), "news");
        }
        self.pass(100);
        let (mut delivered, mut ended) = (0, 0);
        for messages in self.nodes[&at].clients.tails.values() {
            delivered += u64::from(matches!(messages.last(), Some(TailMessage::Events { .. })));
            ended += u64::from(matches!(messages.last(), Some(TailMessage::Closed(_))));
        }
        (delivered, ended)
    }
}

#[test]
fn the_voter_that_all_reach_leads_until_the_link_is_back() {
    let (mut net, [a, b, c]) = idle();
    let before = net.leaders();
    net.tail_all(b);
    net.break_link(a, b);
    net.pass(3_000);
    assert_eq!(net.gauges(c).groups_led, u64::from(GROUPS));
    let transfers = net.transfers();
    for _ in 0..100 {
        net.pass(100);
        assert!([a, b, c].iter().all(|own| net.shard(*own).is_ready()));
    }
    assert_eq!(net.transfers(), transfers, "the leaders stay");
    assert_eq!(net.delivered_and_ended(b), (SESSIONS, 0));
    let broken = [a, b, c].map(|own| net.shard(own).broken_links());
    assert_eq!(broken, [vec![tag(b)], vec![tag(a)], vec![]]);
    net.broken.clear();
    net.pass(6_000);
    assert_eq!(net.leaders(), before);
    net.holds = |message| !matches!(message, PeerMessage::Pulse(_) | PeerMessage::Clock(_));
    net.pass(3_000);
    assert_eq!(net.held, [], "an idle cluster sends only pulses and clocks");
}

#[test]
fn a_dead_node_is_no_broken_link() {
    let (mut net, [a, b, c]) = idle();
    net.kill(a);
    for _ in 0..100 {
        net.pass(100);
        assert!([b, c].iter().all(|own| net.shard(*own).broken_links().is_empty()));
    }
}

#[test]
fn without_such_a_voter_a_node_turns_unready_and_ends_its_tails() {
    let (mut net, [a, b, c]) = idle();
    net.drain(&[b, c]);
    net.pass(3_000);
    net.tail_all(b);
    // The quiet node `b` follows `c`, which hands its groups to a node that `b` cannot hear.
    net.drain(&[a, b]);
    net.pass(5_000);
    net.break_link(a, b);
    net.pass(2_000);
    net.holds =
        |message| matches!(message, PeerMessage::Raft { message, .. } if message.to == node(2, 1));
    net.drain(&[b, c]);
    net.pass(2_000);
    net.holds = |_| false;
    net.held.clear();
    assert_eq!(net.gauges(a).groups_led, u64::from(GROUPS));
    // The appends keep `c` from campaigning, so nothing but its answers reaches `b`.
    for _ in 0..80 {
        net.delivered_and_ended(b);
    }
    assert!(!net.shard(b).is_ready());
    assert_eq!(net.delivered_and_ended(b), (0, SESSIONS));
}

#[test]
fn a_follower_that_only_receives_turns_unready_and_ends_its_tails() {
    let (mut net, [a, b, c]) = idle();
    net.tail_all(b);
    net.broken.extend([(b, a), (b, c)]);
    for own in [a, c] {
        net.give(own, Input::Link { node: b, is_connected: false });
    }
    // The appends keep the leaders awake, so their heartbeats still arrive.
    for _ in 0..50 {
        net.pass(100);
        net.delivered_and_ended(b);
    }
    assert!(!net.shard(b).is_ready());
    assert_eq!(net.delivered_and_ended(b), (0, SESSIONS));
}

#[test]
fn a_node_without_a_replica_notices_a_leader_out_of_reach() {
    let (mut net, [a, b, c]) = idle();
    let router = node(9, 1);
    net.add(options(router, GROUPS, HOT_BYTES), FakeDisk::default());
    net.pass(3_000);
    let is_cut_off = |net: &Net| net.shard(router).unreachable_group().is_some();
    net.break_link(router, a);
    net.pass(4_000);
    let group = net.shard(router).unreachable_group().unwrap();
    assert_eq!(net.leaders()[&group.0], a);
    assert_eq!(net.shard(router).broken_links(), [NameTag(1)]);
    net.drain(&[a]);
    net.pass(4_000);
    assert!(!is_cut_off(&net), "the silent node leads nothing");
    net.broken.clear();
    net.drain(&[]);
    net.pass(5_000);
    net.kill(a);
    for _ in 0..60 {
        net.pass(100);
        assert!(!is_cut_off(&net), "other nodes replace a dead leader");
    }
    net.break_link(router, b);
    net.break_link(router, c);
    net.pass(4_000);
    assert!(is_cut_off(&net), "no member can name a leader");
}
