//! Nodes behind a slow network, and nodes that fail to take over groups.

use model::ids::{Duration, GroupId};
use raft::{Body, NodeId};

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;
use crate::cluster::sickness::Sickness;
use crate::cluster::tag;
use crate::effect::Input;
use crate::tests::cluster::{Net, founders};

const GROUPS: u32 = 16;
/// Each way, in microseconds.
const SLOW: u64 = 200_000;

/// A balanced cluster, its nodes, and the number of groups that the last one leads.
pub(super) fn balanced() -> (Net, [NodeId; 3], u64) {
    let mut net = Net::new(GROUPS, 1 << 30);
    net.pass(10_000);
    let mut nodes: [NodeId; 3] = founders().try_into().unwrap();
    nodes.sort_by_key(|node| net.gauges(*node).groups_led);
    let share = net.gauges(nodes[2]).groups_led;
    (net, nodes, share)
}

#[test]
fn a_node_behind_a_slow_network_leads_nothing_until_it_has_passed_a_trial() {
    let (mut net, [a, b, c], share) = balanced();
    net.delays.insert(c, SLOW);
    net.pass(4_000);
    assert_eq!(net.gauges(c).groups_led, 0);
    let sicknesses = [a, b, c].map(|node| net.shard(node).sickness());
    assert_eq!(
        sicknesses,
        [None, None, Some(Sickness::SlowNetwork { round_trip: Duration::from_micros(2 * SLOW) })]
    );
    let transfers = net.transfers();
    net.pass(20_000);
    assert_eq!(net.transfers(), transfers);
    net.delays.clear();
    let first = (0..1_200).find_map(|_| {
        net.pass(10);
        Some(net.gauges(c).groups_led).filter(|led| 0 < *led)
    });
    assert!(matches!(first, Some(1..=2)), "one group from each other node: {first:?}");
    net.pass(2_000);
    assert_eq!(net.gauges(c).groups_led, share);
}

#[test]
fn a_slow_node_gets_no_group_while_it_has_yet_to_notice() {
    let (mut net, [a, b, c], _) = balanced();
    net.drain(&[c]);
    net.pass(3_000);
    net.delays.insert(c, 150_000);
    net.pass(500);
    let before = net.transfers();
    net.drain(&[]);
    for _ in 0..30 {
        net.pass(100);
        // New targets make a shard look for transfers at once.
        net.drain(&[]);
    }
    assert_eq!(net.transfers(), before);
    assert_eq!(net.gauges(a).groups_led + net.gauges(b).groups_led, u64::from(GROUPS));
}

#[test]
fn a_distant_zone_gets_its_share() {
    let (mut net, [_, _, c], share) = balanced();
    net.delays.insert(c, 100_000);
    net.drain(&[c]);
    net.pass(3_000);
    assert_eq!(net.gauges(c).groups_led, 0);
    net.drain(&[]);
    net.pass(5_000);
    assert_eq!((net.gauges(c).groups_led, net.shard(c).sickness()), (share, None));
}

#[test]
fn a_network_that_is_slow_everywhere_moves_no_leader() {
    let (mut net, nodes, _) = balanced();
    let before = (net.leaders(), net.transfers());
    for delay in [SLOW / 2, SLOW] {
        net.delays.extend(nodes.map(|node| (node, delay)));
        net.pass(4_000);
    }
    assert_eq!(nodes.map(|node| net.shard(node).sickness()), [None; 3]);
    assert_eq!((net.leaders(), net.transfers()), before);
}

#[test]
fn a_sick_node_leads_on_an_operators_order_and_where_no_other_can() {
    let (mut net, [a, b, c], _) = balanced();
    net.delays.insert(c, 130_000);
    net.pass(4_000);
    assert_eq!(net.gauges(c).groups_led, 0);
    for node in [a, b, c] {
        let targets = OperatorTargets::of(&net.nodes[&node].options.cluster);
        let preferred = vec![(GroupId(2), tag(c))];
        net.give(node, Input::Targets(OperatorTargets { seq: 1, preferred, ..targets }));
    }
    net.pass(4_000);
    assert_eq!((net.gauges(c).groups_led, net.leaders()[&2]), (1, c));
    net.broken.extend([(a, b), (b, a)]);
    net.pass(8_000);
    assert_eq!(net.gauges(c).groups_led, u64::from(GROUPS));
}

#[test]
fn each_failed_trial_lengthens_the_wait() {
    let (mut net, [a, b, c], share) = balanced();
    net.drain(&[c]);
    net.pass(2_000);
    net.holds = |message| match message {
        PeerMessage::Raft { message, .. } => matches!(message.body, Body::TimeoutNow),
        _ => false,
    };
    let before = net.transfers();
    net.drain(&[]);
    net.pass(28_000);
    let trials = net.transfers() - before;
    assert!((4..=8).contains(&trials), "{trials} trials; each node waits for 2, 4, 8 and 16 s");
    assert!([a, b].iter().any(|node| net.shard(*node).avoided_nodes() == [tag(c)]));
    net.holds = |_| false;
    net.pass(8_000);
    assert_eq!(net.gauges(c).groups_led, share);
    assert!([a, b].iter().all(|node| net.shard(*node).avoided_nodes().is_empty()));
}

#[test]
fn each_timeout_of_a_link_lengthens_the_wait_and_a_restart_ends_it() {
    let (mut net, [a, b, c], share) = balanced();
    // The waits are 2, 4, 8 and 16 s.
    for is_back_in_time in [true, true, true, false] {
        net.pass(10_000);
        net.cut.insert(c);
        net.pass(4_000);
        for is_connected in [false, true] {
            for node in [a, b] {
                net.give(node, Input::Link { node: c, is_connected });
            }
        }
        net.cut.clear();
        net.pass(11_000);
        assert_eq!(net.gauges(c).groups_led, if is_back_in_time { share } else { 0 });
    }
    assert_eq!(net.shard(a).avoided_nodes(), [tag(c)]);
    net.kill(c);
    net.restart(c);
    net.pass(4_500);
    assert_eq!(net.gauges(c).groups_led, share);
}
