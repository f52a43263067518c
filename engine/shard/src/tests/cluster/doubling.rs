//! Groups that split: on a node that is alone, in a cluster, and with members that miss the
//! moment.

use histories::stored_text;
use model::api::{List, Reply, SentAppend, TailMessage};
use model::cluster::{NameTag, replicas};
use model::command::{Append, Command};
use model::doubling::Doublings;
use model::ids::{GroupId, Placement, Seq};
use model::request::Query;
use raft::Body;

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::PeerMessage;
use crate::effect::Input;
use crate::tests::cluster::operators::targets;
use crate::tests::cluster::{Net, node, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeDisk, World, append, create, id};

/// A session that the one founding group has, and `group` after one doubling.
fn session_of(group: u32, nth: usize) -> String {
    let names = (0..).map(|number| format!("s{number}"));
    names.filter(|name| Placement::new(1, 1).group_after(name, 1).0 == group).nth(nth).unwrap()
}

/// One session that stays, and one that moves.
fn two_sessions() -> [String; 2] {
    [session_of(0, 0), session_of(1, 0)]
}

fn running(ordered: u8) -> Doublings {
    Doublings { ordered, complete: ordered - 1 }
}

impl World {
    /// Orders a doubling, without waiting for it.
    fn order_doubling(&mut self, ordered: u8) {
        let alone = OperatorTargets::of(&self.options.cluster);
        let targets = OperatorTargets { doublings: running(ordered), ..alone };
        self.shard.step(Input::Targets(targets), self.now);
        for _ in 0..2 {
            self.now.monotonic = self.now.monotonic + self.options.cluster.timing.tick;
            self.shard.step(Input::Tick, self.now);
        }
    }

    fn count_events(&mut self, name: &str) -> usize {
        let tail = self.tail(name, 0);
        let first = self.clients.tails.get(&tail).and_then(|messages| messages.first());
        assert_eq!(first, Some(&TailMessage::Opened), "{name}");
        self.drain(tail).len()
    }
}

impl Net {
    pub(super) fn double(&mut self) {
        self.tell_all(&OperatorTargets { doublings: running(1), ..targets(1, &[1, 2, 3]) });
        self.pass(100);
    }
}

/// A cluster of one group with two sessions, each with one event.
fn cluster(hot_bytes_max: u64) -> Net {
    let mut net = Net::new(1, hot_bytes_max);
    net.pass(1_500);
    for name in two_sessions() {
        net.call(&create(&name));
        net.append(&name, "before");
    }
    net
}

#[test]
fn commands_behind_a_split_are_carried_out_once_and_in_order() {
    let mut world = World::new(1, 1 << 20);
    let names = two_sessions();
    for name in &names {
        world.create(name);
        world.append(append(name, Some(("p", 1)), "before")).unwrap();
    }
    let tails = names.clone().map(|name| world.tail(&name, 0));
    world.order_doubling(1);
    let appends = (2..=5).flat_map(|seq| names.iter().map(move |name| (name, seq)));
    let ask = |(name, seq): (&String, u64)| {
        (world.ask(Command::Append(append(name, Some(("p", seq)), "during"))), seq)
    };
    let tickets: Vec<_> = appends.map(ask).collect();
    world.run();
    assert_eq!(world.shard.gauges().groups_led, 2);
    for (ticket, seq) in tickets {
        let reply = &world.clients.replies[&ticket];
        assert!(matches!(reply, Reply::Appended(it) if it.seq == Seq(seq)), "{reply:?}");
    }
    for (name, tail) in names.iter().zip(tails) {
        assert_eq!(world.drain(tail).len(), 5, "{name}");
        assert!(world.append(append(name, Some(("p", 5)), "during")).unwrap().deduped);
    }
}

#[test]
fn a_crash_at_any_step_of_two_doublings_keeps_what_was_acknowledged() {
    let names: Vec<String> = (0..8).map(|number| format!("s{number}")).collect();
    for steps in 0.. {
        // So little memory that checkpoints are written meanwhile.
        let mut world = World::new(1, 16 * 1024);
        names.iter().for_each(|name| drop(world.create(name)));
        let (mut tickets, mut is_done) = (Vec::new(), true);
        for doubling in 1..=2 {
            world.order_doubling(doubling);
            for name in &names {
                let ticket = world.ask(Command::Append(append(name, None, &"x".repeat(700))));
                tickets.push((name, ticket));
            }
            is_done = world.run_some(if doubling == 1 { 1_000 } else { steps });
        }
        let replies = std::mem::take(&mut world.clients.replies);
        let mut world = world.restart();
        // A group that begins while the log is replayed may wait for an election timeout.
        let timing = world.options.cluster.timing;
        (0..3 * timing.election_ticks).for_each(|_| world.pass(timing.tick.as_micros()));
        for (name, ticket) in tickets {
            if let Some(Reply::Appended(appended)) = replies.get(&ticket) {
                assert!(appended.seq.0 <= world.count_events(name) as u64, "after {steps} steps");
            }
        }
        world.order_doubling(2);
        world.run();
        assert_eq!(world.restart().shard.gauges().groups_led, 4, "after {steps} steps");
        if is_done {
            assert!(3 < steps, "crashes came in the middle");
            return;
        }
    }
}

#[test]
fn a_watch_from_before_a_split_sees_both_halves() {
    let mut world = World::new(1, 1 << 20);
    let before = world.watch(1);
    world.order_doubling(1);
    world.run();
    let after = world.watch(2);
    let names = two_sessions();
    names.iter().for_each(|name| drop(world.create(name)));
    let expected =
        ["opened".to_owned(), format!("created {}", names[0]), format!("created {}", names[1])];
    assert_eq!(world.received(before), expected);
    let refusal = &world.clients.tails[&after];
    assert!(matches!(refusal[..], [TailMessage::Refused(_)]), "its node must ask for each half");
}

#[test]
fn a_list_shows_each_session_once_while_its_group_splits() {
    for steps in 0..8 {
        let mut world = World::new(1, 1 << 20);
        two_sessions().iter().for_each(|name| drop(world.create(name)));
        world.order_doubling(1);
        world.run_some(steps);
        let Reply::Sessions { rows, groups, .. } = world.answer(Query::List(List::default()))
        else {
            panic!("a list is answered")
        };
        // A node asks again for the groups that an answer leaves out.
        assert!(!rows.is_empty(), "after {steps} steps");
        let placement = world.options.placement;
        for name in two_sessions() {
            let is_covered = |range: &_| placement.contains(*range, placement.hash_slot(&name));
            let listed = rows.iter().filter(|row| row.id.as_str() == name).count();
            assert_eq!(listed, groups.iter().filter(is_covered).count(), "after {steps} steps");
        }
    }
}

#[test]
fn a_deletion_goes_along_with_its_id() {
    let mut world = World::new(1, 1 << 20);
    let name = session_of(1, 0);
    world.create(&name);
    world.append(append(&name, None, "secret")).unwrap();
    world.answer(delete(&name));
    world.order_doubling(1);
    world.run();
    (0..4).for_each(|_| world.pass(2 * world.options.erase_pause.as_micros()));
    let Reply::Deletion(deletion) = world.answer(Query::Deletion(id(&name), None)) else {
        panic!("the child has the receipt")
    };
    assert_eq!(deletion.waiting_for, []);
    let mut files = world.disk.files.values().chain(world.disk.segments.values());
    assert!(!files.any(|bytes| stored_text::find(bytes, "secret").is_some()));
}

#[test]
fn the_childs_next_leader_knows_what_became_of_an_append_to_the_parent() {
    let mut net = cluster(1 << 30);
    let sent = Append { fingerprint: [1; 16], ..append(&session_of(1, 0), None, "unanswered") };
    net.call(&Command::Append(sent.clone()));
    net.double();
    net.kill(net.leaders()[&1]);
    let Append { session, dedupe, fingerprint, .. } = sent;
    let reply =
        net.call(&Query::AppendOutcome(Box::new(SentAppend { session, dedupe, fingerprint })));
    assert!(matches!(reply, Reply::Appended(it) if it.seq == Seq(2)), "{reply:?}");
}

#[test]
fn members_that_missed_the_split_cannot_begin_the_child() {
    let mut net = cluster(1 << 30);
    let (leader, behind) = (net.leaders()[&0], net.follower());
    net.cut.insert(behind);
    net.double();
    let moved = session_of(1, 0);
    net.append(&moved, "after");
    // Of the two that are left, one knows nothing of the child.
    net.kill(leader);
    net.cut.clear();
    assert_eq!(net.append(&moved, "last").seq, Seq(3));
    net.pass(1_000);
    assert_eq!(net.events(behind, &moved).len(), 3);
}

#[test]
fn a_member_far_behind_gets_both_halves_by_snapshots() {
    let mut net = cluster(64 * 1024);
    let behind = net.follower();
    net.kill(behind);
    net.double();
    for number in 0..200 {
        for name in two_sessions() {
            net.append(&name, &format!("{number:0500}"));
        }
    }
    net.restart(behind);
    net.pass(3_000);
    assert_eq!(net.nodes[&behind].shard.as_ref().unwrap().facts().snapshots_installed, 2);
    net.kill(behind);
    net.restart(behind);
    net.pass(3_000);
    for name in two_sessions() {
        assert_eq!(net.events(behind, &name).len(), 201);
    }
}

#[test]
fn a_snapshot_that_skips_a_split_erases_the_unapplied_text_of_the_child() {
    let mut net = cluster(64 * 1024);
    let behind = net.follower();
    net.append(&session_of(1, 0), "<of the child>");
    net.kill(behind);
    net.double();
    for number in 0..200 {
        net.append(&session_of(0, 0), &histories::dice::noise(number, 900));
    }
    assert!(net.disk(behind).has_text("<of the child>"));
    net.holds = |it| matches!(it, PeerMessage::Snapshot { group: GroupId(1), .. });
    net.restart(behind);
    net.pass(10_000);
    assert!(!net.disk(behind).has_text("<of the child>"));
}

#[test]
fn a_leader_with_a_gap_brings_up_the_member_that_its_quorum_needs() {
    let mut net = cluster(64 * 1024);
    let (leader, behind, stays) = (net.leaders()[&0], net.follower(), session_of(0, 0));
    net.kill(behind);
    let heir = net.alive().find(|node| *node != leader).unwrap();
    (0..200).for_each(|number| _ = net.append(&stays, &format!("{number:0500}")));
    // The heir stores the split, but never hears that it is committed.
    net.holds = |message| match message {
        PeerMessage::Raft { group: GroupId(0), message } => match &message.body {
            Body::Append { entries, .. } => entries.is_empty(),
            body => !matches!(body, Body::AppendAccepted { .. }),
        },
        _ => false,
    };
    net.double();
    net.pass(8_000);
    assert!(!net.shard(heir).machine.splits.is_whole(GroupId(0)));
    net.kill(leader);
    net.holds = |_| false;
    net.restart(behind);
    net.pass(8_000);
    assert_eq!(net.append(&stays, "after").seq, Seq(202));
}

#[test]
fn copies_move_only_when_all_groups_have_split() {
    const GROUPS: u32 = 8;
    let mut net = Net::new(GROUPS, 1 << 30);
    net.add(options(node(4, 1), GROUPS, 1 << 30), FakeDisk::default());
    let names = [1, 2, 3, 4];
    net.tell_all(&targets(1, &names));
    net.pass(20_000);
    let placed = |group| {
        let mut tags = replicas(GroupId(group), &names.map(NameTag), 3);
        tags.sort_unstable();
        tags
    };
    net.tell_all(&OperatorTargets { doublings: running(1), ..targets(2, &names) });
    net.pass(5_000);
    for child in GROUPS..2 * GROUPS {
        assert_eq!(net.voters(child), placed(child - GROUPS), "group {child}");
    }
    let doublings = Doublings { ordered: 1, complete: 1 };
    net.tell_all(&OperatorTargets { doublings, ..targets(3, &names) });
    net.pass(20_000);
    for group in 0..2 * GROUPS {
        assert_eq!(net.voters(group), placed(group), "group {group}");
    }
}

#[test]
fn a_pass_erases_a_session_of_a_child_that_the_node_lacks() {
    let mut net = cluster(64 * 1024);
    let (behind, [stays, moves]) = (net.follower(), two_sessions());
    net.kill(behind);
    net.double();
    (0..200).for_each(|number| _ = net.append(&stays, &format!("{number:0500}")));
    net.holds = |message| matches!(message, PeerMessage::Snapshot { group: GroupId(1), .. });
    net.restart(behind);
    net.pass(3_000);
    let shard = net.nodes.get_mut(&behind).unwrap().shard.as_mut().unwrap();
    assert_eq!(shard.facts().snapshots_installed, 1);
    assert!(!shard.machine.splits.exists(GroupId(1)));
    shard.machine.unerased.add(id(&moves));
    net.now.monotonic = net.now.monotonic + shard.options.erase_pause;
    net.pass(5_000);
    assert!(net.shard(behind).machine.unerased.is_empty());
}
