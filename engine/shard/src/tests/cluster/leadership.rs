//! When leaderships are handed over: by a node whose disk is full, by one that operators drain, and
//! to whom.

use histories::dice::noise;
use model::api::Reply;
use model::cluster::{NameTag, replicas};
use model::command::Command;
use model::error::Code;
use model::ids::GroupId;
use raft::{Body, NodeId};

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;
use crate::cluster::tag;
use crate::effect::{Input, Lack};
use crate::tests::cluster::{Net, founders, node};
use crate::tests::state::ending::delete;
use crate::tests::world::{append, create};

const GROUPS: u32 = 8;
const HOT_BYTES: u64 = 1 << 30;
/// Each way. The node counts as slow, and still hears a quorum within an election timeout.
const SLOW_MICROS: u64 = 130_000;

fn targets(seq: u64, write: &[u32], draining: &[u32]) -> OperatorTargets {
    let write = write.iter().map(|name| NameTag(*name).into()).collect();
    let draining = draining.iter().copied().map(NameTag).collect();
    OperatorTargets {
        number: seq,
        seq,
        complete: true,
        write,
        draining,
        ..OperatorTargets::default()
    }
}

impl Net {
    fn want(&mut self, targets: &OperatorTargets) {
        for own in self.alive().collect::<Vec<_>>() {
            self.give(own, Input::Targets(targets.clone()));
        }
    }

    fn given(&self) -> u64 {
        let facts = self.alive().map(|own| self.nodes[&own].shard.as_ref().unwrap().facts());
        facts.map(|facts| facts.leaderships_given).sum()
    }

    fn led(&self, own: NodeId) -> u64 {
        self.gauges(own).groups_led
    }

    /// Appends to every session once; how many were refused for lack of room.
    fn append_all(&mut self, text: &str) -> usize {
        let mut refused = 0;
        for number in 0..GROUPS * 4 {
            let request = Command::Append(append(&format!("s{number}"), None, text));
            match self.call(&request) {
                Reply::Appended(_) => {}
                Reply::Refused(refusal) if refusal.code == Code::EventStoreBackpressure => {
                    refused += 1;
                }
                other => panic!("{other:?}"),
            }
        }
        refused
    }

    /// Time passes, in which some nodes stall for nine tenths of it.
    fn stall(&mut self, nodes: &[NodeId], millis: u64) {
        for _ in 0..millis / 100 {
            self.pass_without(nodes, 90);
            self.pass(10);
        }
    }

    fn set_full(&mut self, own: NodeId, full: bool) {
        self.nodes.get_mut(&own).unwrap().disk.full = full;
    }
}

fn spread() -> Net {
    let mut net = Net::new(GROUPS, HOT_BYTES);
    net.pass(6_000);
    for number in 0..GROUPS * 4 {
        net.call(&create(&format!("s{number}")));
    }
    net
}

#[test]
fn a_node_without_room_for_its_log_hands_over_what_it_leads() {
    let mut net = spread();
    let text = noise(1, 700);
    let full = founders().into_iter().find(|own| 0 < net.led(*own)).unwrap();
    let led = net.led(full);
    net.set_full(full, true);
    // What is left of its log takes some more.
    let mut rounds = 0;
    while net.append_all(&text) == 0 {
        rounds += 1;
        assert!(rounds < 20, "it is refused in the end");
    }
    net.pass(3_000);
    assert_eq!(net.led(full), 0, "others lead its groups");
    let shard = net.nodes[&full].shard.as_ref().unwrap();
    assert!(!shard.is_ready() && matches!(shard.failing(), Some((_, Lack::Room))));
    assert_eq!(net.gauges(full).groups_not_ready, u64::from(GROUPS));
    // They keep them, also when nothing at all can be written there any more.
    let given = net.given();
    for _ in 0..10 {
        assert_eq!(net.append_all(&text), 0, "nothing is refused");
        net.pass(500);
    }
    assert_eq!((net.given(), net.led(full)), (given, 0), "no leader hands it a group");
    for own in founders().into_iter().filter(|own| *own != full) {
        let neighbours = net.nodes[&own].shard.as_ref().unwrap().neighbours();
        let seen = neighbours.iter().find(|other| other.node == full).unwrap();
        assert!(seen.alive && seen.draining && !seen.ready, "{seen:?}");
    }
    net.set_full(full, false);
    net.pass(6_000);
    assert_eq!((net.gauges(full).groups_not_ready, net.led(full)), (0, led), "it is back");
    assert_eq!(net.append_all(&text), 0);
}

#[test]
fn a_full_node_gives_its_groups_to_a_slow_node() {
    let mut net = spread();
    let [slow, full, drained] = [1, 2, 3].map(|name| node(name, 1));
    net.drain(&[drained]);
    net.delays.insert(slow, SLOW_MICROS);
    net.pass(6_000);
    assert_eq!(net.led(full), u64::from(GROUPS));

    let text = noise(1, 700);
    net.set_full(full, true);
    assert!((0..20).any(|_| 0 < net.append_all(&text)), "it is refused in the end");
    net.pass(6_000);
    assert_eq!(net.led(slow), u64::from(GROUPS));
    let given = net.given();
    net.pass(10_000);
    assert_eq!(net.given(), given, "the slow node keeps them");

    net.set_full(full, false);
    net.pass(10_000);
    assert_eq!(net.led(slow), 0);
}

#[test]
fn a_drained_or_stopping_node_gives_its_groups_to_a_slow_node() {
    for is_stopping in [false, true] {
        let mut net = spread();
        let [slow, leaving, drained] = [1, 2, 3].map(|name| node(name, 1));
        net.drain(&[drained]);
        net.delays.insert(slow, SLOW_MICROS);
        net.pass(6_000);
        let given = net.given();

        let both = targets(0, &[1, 2, 3], &[2, 3]);
        if is_stopping {
            net.give(leaving, Input::Targets(both));
        } else {
            net.want(&both);
        }
        assert_eq!(net.gauges(leaving).groups_to_give, u64::from(GROUPS), "it is not drained yet");
        net.pass(10_000);
        assert_eq!(net.led(slow), u64::from(GROUPS));
        assert_eq!(net.given() - given, u64::from(GROUPS), "no transfer fails");
    }
}

#[test]
fn nodes_that_all_stop_do_not_pass_their_groups_around() {
    let mut net = spread();
    let given = net.given();
    // Only each node itself knows why it accepts no leaderships.
    for name in 1..=3 {
        net.give(node(name, 1), Input::Targets(targets(0, &[1, 2, 3], &[name])));
    }
    net.pass(4_000);
    for own in founders() {
        assert_eq!(net.gauges(own).groups_to_give, 0, "{own} may stop");
    }

    net.pass(20_000);
    let transfers = net.given() - given;
    assert!(transfers <= 3 * u64::from(GROUPS), "{transfers} transfers");
    assert_eq!(net.append_all("after"), 0);
}

#[test]
fn a_leader_with_room_refuses_what_only_full_members_could_commit() {
    let mut net = spread();
    net.want(&targets(2, &[1, 2, 3], &[]));
    let (text, full) = (noise(1, 700), [node(1, 1), node(2, 1)]);
    full.into_iter().for_each(|own| net.set_full(own, true));
    let mut rounds = 0;
    while net.led(node(3, 1)) < u64::from(GROUPS) || net.append_all(&text) < GROUPS as usize * 4 {
        net.append_all(&text);
        net.pass(1_000);
        rounds += 1;
        assert!(rounds < 20, "all is refused in the end");
    }
    assert!(!net.gauges(node(3, 1)).no_space);
    assert!(matches!(net.call(&delete("s0")), Reply::Deletion(_)));
    net.set_full(full[0], false);
    net.pass(6_000);
    assert!(matches!(net.call(&Command::Append(append("s1", None, &text))), Reply::Appended(_)));
}

#[test]
fn nodes_that_are_all_full_keep_what_they_lead() {
    let mut net = spread();
    let text = noise(1, 700);
    founders().into_iter().for_each(|own| net.set_full(own, true));
    let mut rounds = 0;
    while net.append_all(&text) < GROUPS as usize * 4 {
        rounds += 1;
        assert!(rounds < 20, "all is refused in the end");
    }
    net.pass(2_000);
    let given = net.given();
    net.pass(5_000);
    assert_eq!((net.given(), net.leaders().len()), (given, GROUPS as usize));
    founders().into_iter().for_each(|own| net.set_full(own, false));
    net.pass(6_000);
    assert_eq!(net.append_all(&text), 0);
    assert!(founders().into_iter().all(|own| net.gauges(own).groups_not_ready == 0));
}

#[test]
fn who_does_not_take_a_group_is_not_handed_it_at_every_look() {
    let mut net = spread();
    net.holds = |message| match message {
        PeerMessage::Raft { message, .. } => matches!(message.body, Body::TimeoutNow),
        _ => false,
    };
    let group = GroupId(2);
    let last = replicas(group, &[NameTag(1), NameTag(2), NameTag(3)], 3)[2];
    let wanted = OperatorTargets { preferred: vec![(group, last)], ..targets(2, &[1, 2, 3], &[]) };
    let before = net.given();
    net.want(&wanted);
    net.pass(12_000);
    let tried = net.given() - before;
    assert!((2..=4).contains(&tried), "{tried} times in twelve seconds");
    net.holds = |_| false;
    net.pass(6_000);
    assert_eq!(tag(net.leaders()[&group.0]), last, "it is asked again");
}

#[test]
fn a_transfer_that_only_deposes_the_leader_is_not_repeated_at_once() {
    let mut net = spread();
    let group = GroupId(2);
    let last = replicas(group, &[NameTag(1), NameTag(2), NameTag(3)], 3)[2];
    // The transferee syncs its new term slowly, so its messages arrive after the transfer's end.
    net.holds = |message| match message {
        PeerMessage::Raft { message, .. } => matches!(
            message.body,
            Body::VoteRequest { .. } | Body::PreVoteRequest { .. } | Body::AppendRejected { .. }
        ),
        _ => false,
    };
    let wanted = OperatorTargets { preferred: vec![(group, last)], ..targets(2, &[1, 2, 3], &[]) };
    net.want(&wanted);
    net.pass(1_500);
    assert_eq!(net.append_all("the transferee lacks this"), 0);
    net.holds = |_| false;
    let late = std::mem::take(&mut net.held);
    assert!(!late.is_empty(), "the transferee has campaigned");
    for (from, to, message) in late {
        net.give(to, Input::Peer { from, message });
    }
    net.pass(2_500);
    assert_ne!(tag(net.leaders()[&group.0]), last);
    net.pass(6_000);
    assert_eq!(tag(net.leaders()[&group.0]), last, "it is offered the group again");
}

/// The leader of group 2, another node, and targets that prefer the other node.
fn order(net: &Net) -> (NodeId, NodeId, OperatorTargets) {
    let from = net.leaders()[&2];
    let to = founders().into_iter().find(|own| *own != from).unwrap();
    let preferred = vec![(GroupId(2), tag(to))];
    (from, to, OperatorTargets { preferred, ..targets(2, &[1, 2, 3], &[]) })
}

#[test]
fn an_operators_transfer_wins_over_stalls_on_either_node() {
    // After the shorter time a node is slow, and after the longer time it is starved.
    for millis in [1_000, 3_000] {
        for stalling in [0..1, 1..2, 0..2] {
            let mut net = spread();
            let (from, to, order) = order(&net);
            let stalling = &[from, to][stalling];
            net.stall(stalling, millis);
            net.want(&order);
            net.pass(500);
            for _ in 0..50 {
                assert_eq!(net.leaders()[&2], to, "{stalling:?} stalled for {millis} ms");
                net.stall(stalling, 100);
            }
            if stalling == [to] {
                assert_eq!(net.led(to), 1, "it gives up its other groups");
            }
        }
    }
}

#[test]
fn a_preferred_node_that_is_stopping_does_not_get_its_group_back() {
    let mut net = spread();
    let (_, to, order) = order(&net);
    net.want(&order);
    net.pass(1_000);
    assert_eq!(net.leaders()[&2], to);
    let (given, led) = (net.given(), net.led(to));
    // Only the node itself knows why it accepts no leaderships.
    net.give(to, Input::Targets(OperatorTargets { draining: vec![tag(to)], ..order.clone() }));
    net.pass(12_000);
    assert_eq!((net.given() - given, net.led(to)), (led, 0));
    net.kill(to);
    net.restart(to);
    net.want(&order);
    net.stall(&[to], 5_000);
    assert_eq!(net.leaders()[&2], to, "after its restart it is only short of CPU");
}

#[test]
fn a_draining_node_hands_over_to_another_voter() {
    let mut net = spread();
    let draining = node(1, 1);
    // Two that should hold its groups are not there, so its groups cannot move.
    net.want(&targets(2, &[1, 4, 5], &[]));
    net.pass(3_000);
    let led = net.led(draining);
    assert!(0 < led);
    net.want(&targets(3, &[1, 4, 5], &[1]));
    net.pass(3_000);
    let gauges = net.gauges(draining);
    assert_eq!((gauges.groups_led, gauges.groups_to_give), (0, 0));
    assert_eq!(net.leaders().len(), GROUPS as usize);
    assert_eq!(net.append_all("after"), 0);
}

#[test]
fn a_draining_node_hands_over_a_quarter_at_each_look() {
    let groups = 300;
    let mut net = Net::new(groups, HOT_BYTES);
    net.pass(20_000);
    let own = founders().into_iter().max_by_key(|own| net.led(*own)).unwrap();
    let (led, given) = (net.led(own), net.given());
    net.want(&targets(2, &[1, 2, 3], &[tag(own).0]));
    net.pass(500);
    assert_eq!(net.given() - given, led.div_ceil(4), "of {led}");
    assert!(64 < led, "more than the usual number at a time");
    net.pass(10_000);
    assert_eq!(net.led(own), 0);
}

#[test]
fn nodes_that_are_all_slow_keep_what_they_lead() {
    let mut net = spread();
    let (given, led) = (net.given(), net.leaders());
    for round in 0..100 {
        // None is slow from the same moment on.
        let others = founders().into_iter().enumerate().filter(|(place, _)| round < 6 * place);
        let still: Vec<_> = founders();
        let moving: Vec<_> = others.map(|(_, own)| own).collect();
        let still: Vec<_> = still.into_iter().filter(|own| !moving.contains(own)).collect();
        net.pass_without(&still, 90);
        net.pass(10);
    }
    assert_eq!((net.given(), net.leaders()), (given, led), "it would help no group");
    for own in founders() {
        let neighbours = net.nodes[&own].shard.as_ref().unwrap().neighbours();
        assert!(neighbours.iter().all(|other| other.ready && !other.draining), "{neighbours:?}");
        assert!(!net.shard(own).is_slow());
    }
}

#[test]
fn a_node_stays_ready_while_leaderships_move() {
    let mut net = spread();
    for (seq, draining) in (2..).zip([1, 2, 3, 1]) {
        net.want(&targets(seq, &[1, 2, 3], &[draining]));
        for _ in 0..300 {
            net.pass(10);
            for own in founders() {
                let shard = net.nodes[&own].shard.as_ref().unwrap();
                assert!(shard.is_ready(), "{:?}", shard.failing());
            }
        }
    }
}

#[test]
fn a_follower_reports_each_change_of_its_leader_once() {
    let mut net = Net::new(1, HOT_BYTES);
    net.pass(6_000);
    let (leader, follower) = (net.leaders()[&0], net.follower());
    let changes = |net: &mut Net, own: NodeId| {
        let mut changes = Vec::new();
        let shard = net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap();
        shard.take_leader_changes(|leader, _| changes.push(leader));
        changes
    };
    assert_eq!(changes(&mut net, follower), [Some(tag(leader))]);
    assert_eq!(changes(&mut net, leader), [Some(tag(leader))]);
    net.call(&create("s"));
    assert_eq!(changes(&mut net, follower), []);
    net.kill(leader);
    net.settle();
    assert_eq!(changes(&mut net, follower), [None], "no command goes to a dead leader");
}

#[test]
fn a_node_that_cannot_read_a_table_gives_away_what_it_wins() {
    let mut net = Net::new(1, HOT_BYTES);
    net.pass(1_500);
    net.call(&create("idle"));
    net.call(&create("intact"));
    net.pass(500);
    let damaged = net.follower();
    net.nodes.get_mut(&damaged).unwrap().shard.as_mut().unwrap().flush_now();
    net.pass(500);
    net.kill(damaged);
    net.disk(damaged).unreadable_tables = true;
    net.restart(damaged);
    net.pass(1_500);
    net.append("idle", "an entry that one node cannot apply");
    net.pass(500);
    assert!(net.shard(damaged).damaged_table().is_some());
    let leads = |net: &Net, own| net.shard(own).status(GroupId(0)).role.leads();
    let has_won = (0..50).any(|_| {
        let leader = net.alive().find(|own| leads(&net, *own));
        (0..200).any(|_| {
            net.pass_without(leader.as_slice(), 10);
            leads(&net, damaged)
        }) || {
            net.pass(3_000);
            false
        }
    });
    assert!(has_won, "the damaged node never wins an election");
    net.pass(3_000);
    assert!(!leads(&net, damaged));
    net.append("intact", "the others serve");
}
