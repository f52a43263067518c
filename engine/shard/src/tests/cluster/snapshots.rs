//! Snapshots of groups that go on meanwhile, and blocks that cannot be read and come from another
//! replica.

use std::collections::BTreeSet;

use histories::dice::noise;
use model::api::{EventsPage, Reply, TailEnd, TailMessage, TailOpen};
use model::command::{Command, Create, MoveTenant};
use model::ids::{GroupId, Seq};
use model::request::Query;
use raft::{Body, EntryId, Index, NodeId, Term};

use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{Facts, FileName, Input, TailId, ToShard};
use crate::files::chunk;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeDisk, append, blank, create, id};

fn facts(net: &Net, at: NodeId) -> Facts {
    net.nodes[&at].shard.as_ref().unwrap().facts()
}

fn is_bulk(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Snapshot { .. })
}

/// Lets time pass while one part of a snapshot arrives every ten milliseconds.
fn pass_slowly(net: &mut Net, millis: u64) {
    for _ in 0..millis / 10 {
        net.pass(10);
        if !net.held.is_empty() {
            let (from, to, message) = net.held.remove(0);
            net.give(to, Input::Peer { from, message });
        }
    }
}

/// A cluster of one busy group whose third node is lost, and snapshots are held.
fn without_one() -> Net {
    let mut net = Net::new(1, 4 << 20);
    net.pass(1_500);
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    let old = founders().into_iter().find(|id| *id != leader).unwrap();
    net.kill(old);
    net.nodes.remove(&old);
    net.pass(500);
    net.holds = is_bulk;
    net
}

/// A new life of the node that is lost.
fn new_member(net: &Net) -> NodeId {
    let lost = founders().into_iter().find(|id| !net.nodes.contains_key(id));
    NodeId(lost.expect("one is lost").0 + 1)
}

fn is_rejection(message: &PeerMessage) -> bool {
    let PeerMessage::Raft { message, .. } = message else { return false };
    matches!(message.body, Body::AppendRejected { .. })
}

fn is_answer(message: &PeerMessage) -> bool {
    let PeerMessage::Raft { message, .. } = message else { return false };
    matches!(message.body, Body::AppendAccepted { .. } | Body::AppendRejected { .. })
}

fn is_end(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Snapshot { step: SnapshotStep::End { .. }, .. })
}

/// Flips a bit in the middle of every chunk of a node.
fn rot(net: &mut Net, at: NodeId) -> usize {
    let files = &mut net.nodes.get_mut(&at).unwrap().disk.files;
    let chunks = files.iter_mut().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
    chunks.map(|(_, bytes)| bytes[200] ^= 1).count()
}

/// A cluster with a session "s" of `events`, each on disk of all nodes but for the last few.
fn filled(events: usize) -> Net {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    net.call(&create("s"));
    for number in 0..events {
        net.append("s", &format!("{number:0500}"));
    }
    net.pass(500);
    for own in founders() {
        assert!(0 < facts(&net, own).checkpoints, "some of it has left memory");
    }
    net
}

#[test]
fn a_follower_of_a_busy_group_is_brought_up_by_one_snapshot() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    for name in ["a", "b", "c"] {
        net.call(&create(name));
    }
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    net.kill(behind);
    let text = noise(1, 500);
    let mut count = 0;
    while count < 300 {
        net.append("a", &text);
        count += 1;
    }
    net.restart(behind);
    net.holds = is_bulk;
    // More than the log keeps for a follower that is a little behind goes by meanwhile.
    let mut rounds = 0;
    while facts(&net, behind).snapshots_installed == 0 {
        for _ in 0..11 {
            net.append("a", &text);
            count += 1;
        }
        net.append("b", &text);
        pass_slowly(&mut net, 10);
        rounds += 1;
        assert!(rounds < 1_000, "a snapshot comes to its end");
    }
    assert!(32 * 1024 < rounds * 12 * text.len(), "{rounds}");
    for _ in 0..100 {
        net.append("a", &text);
        count += 1;
        pass_slowly(&mut net, 10);
    }
    net.holds = |_| false;
    net.pass(1_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert_eq!(net.gauges(behind).groups_not_ready, 0);
    assert_eq!(net.events(behind, "a").len(), count);
}

#[test]
fn many_sessions_of_a_snapshot_come_in_bounded_turns() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    net.kill(behind);
    for number in 0..200 {
        let metadata = format!(r#"{{"text":"{}"}}"#, "x".repeat(500)).into();
        net.call(&Create { metadata, ..blank(&format!("s{number}")) });
    }
    net.most_new_sessions = 0;
    net.restart(behind);
    net.pass(2_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert!(net.most_new_sessions < 20, "{} sessions in one turn", net.most_new_sessions);
    let digest = |at: NodeId| {
        let node = &net.nodes[&at];
        node.shard.as_ref().unwrap().digest(GroupId(0), &node.disk).unwrap()
    };
    assert_eq!(digest(behind), digest(leader));
    assert_eq!(net.gauges(behind).sessions, 200);
}

/// Replaces a node of a group whose idle sessions are on disk, after `harm` to the leader's files.
/// Returns what the leader has counted.
fn replace_node_of_idle_sessions(sessions: usize, harm: fn(&mut Net, NodeId)) -> Facts {
    let mut net = without_one();
    net.holds = |_| false;
    let names: Vec<String> = (0..sessions).map(|number| format!("s{number}")).collect();
    for name in &names {
        net.call(&create(name));
        net.append(name, &name.repeat(60));
    }
    net.nodes.values_mut().for_each(|node| node.shard.as_mut().unwrap().flush_now());
    net.pass(500);
    let (leader, new) = (net.leaders()[&0], new_member(&net));
    let events: Vec<_> = names.iter().map(|name| net.events(leader, name)).collect();
    let before = facts(&net, leader);
    harm(&mut net, leader);
    net.add(options(new, 1, 4 << 20), FakeDisk::default());
    net.pass(5_000);
    assert_eq!(facts(&net, new).snapshots_installed, 1);
    assert_eq!(Vec::from_iter(names.iter().map(|name| net.events(new, name))), events);
    let after = facts(&net, leader);
    Facts { chunk_reads: after.chunk_reads - before.chunk_reads, ..after }
}

#[test]
fn a_snapshot_reads_the_blocks_of_idle_sessions_together() {
    let facts = replace_node_of_idle_sessions(600, |_, _| {});
    assert!((1..60).contains(&facts.chunk_reads), "{} reads", facts.chunk_reads);
    assert_eq!(facts.chunk_read_failures, 0);
}

#[test]
fn a_snapshot_reports_a_damaged_block_among_its_neighbours_and_gets_it_elsewhere() {
    let facts = replace_node_of_idle_sessions(200, |net, leader| assert!(0 < rot(net, leader)));
    assert!(0 < facts.chunk_read_failures);
}

/// A follower has all frames of a snapshot, and their end is held. Returns the sender, the follower
/// and the snapshot's number.
fn before_the_end_of_frames(net: &mut Net) -> (NodeId, NodeId, u64) {
    let behind = founders().into_iter().find(|id| *id != net.leaders()[&0]).unwrap();
    net.kill(behind);
    for number in 0..300 {
        net.append("s", &format!("{number:0500}"));
    }
    net.holds = is_bulk;
    net.restart(behind);
    for _ in 0..1_000 {
        for (from, _, message) in &net.held {
            if let PeerMessage::Snapshot { step: SnapshotStep::FramesEnd { number, .. }, .. } =
                message
            {
                return (*from, behind, *number);
            }
        }
        for (from, to, message) in std::mem::take(&mut net.held) {
            net.give(to, Input::Peer { from, message });
        }
        net.pass(10);
    }
    panic!("no snapshot is sent");
}

#[test]
fn a_follower_that_restarts_and_takes_a_late_offer_soon_gets_another_snapshot() {
    let mut net = filled(150);
    let (sender, behind, number) = before_the_end_of_frames(&mut net);
    net.kill(behind);
    net.held.clear();
    net.holds = |_| false;
    net.restart(behind);
    let step = SnapshotStep::Offer { number, last: EntryId { term: Term(1), index: Index(400) } };
    let message = PeerMessage::Snapshot { group: GroupId(0), step };
    net.give(behind, Input::Peer { from: sender, message });
    net.pass(2_500);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert_eq!(net.gauges(behind).groups_not_ready, 0);
}

#[test]
fn a_snapshot_that_keeps_failing_is_reported_until_one_succeeds() {
    let mut net = filled(150);
    let (_, behind, _) = before_the_end_of_frames(&mut net);
    net.holds = |message| {
        matches!(message, PeerMessage::Snapshot { step: SnapshotStep::FramesEnd { .. }, .. })
    };
    net.pass(8_000);
    assert_eq!(net.shard(behind).snapshot_failure(), None, "one failure is routine");

    net.pass(22_000);
    let failure = net.shard(behind).snapshot_failure().unwrap();
    assert!(failure.starts_with("group 0 after 3 attempts: the sender does not"), "{failure}");

    net.held.clear();
    net.holds = |_| false;
    net.pass(8_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert_eq!(net.shard(behind).snapshot_failure(), None);
}

#[test]
fn an_offer_that_was_overtaken_ends_no_transfer() {
    let mut net = filled(150);
    let (sender, behind, _) = before_the_end_of_frames(&mut net);
    let step = SnapshotStep::Offer { number: 0, last: EntryId { term: Term(1), index: Index(1) } };
    let message = PeerMessage::Snapshot { group: GroupId(0), step };
    net.give(behind, Input::Peer { from: sender, message });
    pass_slowly(&mut net, 1_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert_eq!(net.gauges(behind).groups_not_ready, 0);
}

#[test]
fn a_snapshot_ends_with_its_own_group_s_head() {
    let mut net = Net::new(2, 64 * 1024);
    net.pass(1_500);
    net.call(&create("s"));
    let behind = founders().into_iter().find(|id| !net.leaders().values().any(|it| it == id));
    let behind = behind.expect("two groups have two leaders at most");
    net.kill(behind);
    for number in 0..300 {
        net.append("s", &format!("{number:0500}"));
    }
    net.holds = is_bulk;
    net.restart(behind);
    let is_end = |(_, _, message): &(NodeId, NodeId, PeerMessage)| {
        matches!(message, PeerMessage::Snapshot { step: SnapshotStep::FramesEnd { .. }, .. })
    };
    let mut rounds = 0;
    while !net.held.iter().any(is_end) {
        for (from, to, message) in std::mem::take(&mut net.held) {
            net.give(to, Input::Peer { from, message });
        }
        net.pass(10);
        rounds += 1;
        assert!(rounds < 1_000, "a snapshot is sent");
    }
    let (sender, _, end) = net.held.iter().find(|held| is_end(held)).expect("it is held").clone();
    // Another shard of the sender has counted as far, and its last message for another group comes
    // again.
    let PeerMessage::Snapshot { group, step: SnapshotStep::FramesEnd { number, offset, mut head } } =
        end
    else {
        panic!("as found")
    };
    head.last = EntryId { term: Term(1), index: Index(100_000) };
    let step = SnapshotStep::FramesEnd { number, offset, head };
    let message = PeerMessage::Snapshot { group: GroupId(1 - group.0), step };
    net.give(behind, Input::Peer { from: sender, message });
    net.holds = |_| false;
    for (from, to, message) in std::mem::take(&mut net.held) {
        net.give(to, Input::Peer { from, message });
    }
    net.pass(2_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    assert_eq!(net.gauges(behind).groups_not_ready, 0);
    assert_eq!(net.events(behind, "s").len(), 300);
}

#[test]
fn a_rejection_overtaken_by_the_end_of_a_snapshot_lets_go_of_nothing() {
    let mut net = filled(150);
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    net.kill(behind);
    for number in 0..300 {
        net.append("s", &format!("{number:0500}"));
    }
    net.holds = |message| is_rejection(message) || is_end(message);
    net.restart(behind);
    net.pass(1_000);
    let leader = net.leaders()[&0];
    let rejection = net.held.iter().rfind(|(_, to, held)| *to == leader && is_rejection(held));
    let rejection = rejection.expect("it lacks what has left the log").2.clone();
    net.give(leader, Input::Peer { from: behind, message: rejection.clone() });
    net.holds = |message| is_end(message) || is_answer(message);
    let end = loop {
        net.pass(10);
        if let Some((.., end)) = net.held.iter().find(|(.., held)| is_end(held)) {
            break end.clone();
        }
    };
    net.holds = |_| false;
    // What it says next does not arrive for a while.
    net.cut.insert(behind);
    for message in [end, rejection] {
        net.give(leader, Input::Peer { from: behind, message });
    }
    // More than is kept for one that is a little behind, and less than while it goes on from a
    // snapshot.
    for number in 0..150 {
        net.append("s", &format!("{number:0500}"));
    }
    net.cut.clear();
    net.pass(1_000);
    assert_eq!(net.gauges(behind).groups_not_ready, 0);
    assert_eq!(facts(&net, behind).snapshots_installed, 1, "it goes on from the first");
}

#[test]
fn a_snapshot_may_say_that_a_session_has_moved() {
    let mut net = Net::new(1, 1 << 20);
    net.pass(1_500);
    net.call(&create("s"));
    net.append("s", "first");
    net.pass(500);
    let leader = net.leaders()[&0];
    let behind = founders().into_iter().find(|id| *id != leader).unwrap();
    let tail = TailId(1 << 40);
    let open = TailOpen { session: id("s"), cursor: Seq(1), wants_payloads: false };
    net.give(behind, Input::Client(ToShard::Open { tail, what: open.into() }));
    net.settle();
    net.cut.insert(behind);
    let to = MoveTenant { session: id("s"), tenant_id: "acme".into(), at: 0 };
    net.call(&Command::MoveTenant(Box::new(to)));
    // More than the log keeps.
    for number in 0..300 {
        net.append("s", &format!("{number:0500}"));
    }
    net.cut.clear();
    net.pass(3_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    let heard = net.nodes.get_mut(&behind).unwrap().clients.tails.remove(&tail).unwrap();
    let expected = [TailMessage::Opened, TailMessage::Closed(TailEnd::Lost)];
    assert_eq!(heard, expected, "the old tenant sees nothing of what came since");
}

#[test]
fn a_group_does_not_wait_for_ever_for_a_learner_that_never_catches_up() {
    let mut net = without_one();
    let text = noise(1, 4_000);
    // Half a minute's worth of parts.
    for number in 0..256 {
        let metadata = format!("{{\"a\":\"{text}\"}}").into();
        net.call(&Create { metadata, ..blank(&format!("large-{number}")) });
    }
    net.add(options(new_member(&net), 1, 4 << 20), FakeDisk::default());
    let (mut taken, mut rounds) = (0, 0);
    // Ten minutes in which each word about a snapshot takes two seconds.
    while rounds < 250 {
        let leader = net.leaders()[&0];
        for _ in 0..12 {
            let reply = net.ask(leader, Command::Append(append("s", None, &text)));
            taken += usize::from(matches!(reply, Some(Reply::Appended(_))));
        }
        net.pass(2_400);
        for (from, to, message) in std::mem::take(&mut net.held) {
            net.give(to, Input::Peer { from, message });
        }
        rounds += 1;
    }
    let waits = facts(&net, net.leaders()[&0]).learner_waits;
    assert!((2..6).contains(&waits), "{waits} in ten minutes");
    assert!(rounds * 12 * 3 < taken * 4, "{taken} taken in {rounds} rounds");
}

#[test]
fn a_busy_group_waits_for_a_learner_that_it_outruns() {
    let mut net = without_one();
    let new = new_member(&net);
    let text = noise(1, 4_000);
    let (mut count, mut rounds) = (0, 0);
    let votes = |net: &Net| {
        let shard = net.nodes[&net.leaders()[&0]].shard.as_ref().unwrap();
        let members = shard.memberships().next().unwrap();
        members.is_voter(new) && !members.is_joint()
    };
    while !votes(&net) {
        let leader = net.leaders()[&0];
        // More than is kept while a snapshot is sent goes by before it has been taken over.
        for _ in 0..12 {
            let reply = net.ask(leader, Command::Append(append("s", None, &text)));
            count += usize::from(matches!(reply, Some(Reply::Appended(_))));
        }
        pass_slowly(&mut net, 10);
        if rounds == 20 {
            net.add(options(new, 1, 4 << 20), FakeDisk::default());
        }
        rounds += 1;
        assert!(rounds < 2_000, "a learner comes to vote");
    }
    assert!(3 <= facts(&net, new).snapshots_installed, "it was outrun");
    let leader = net.leaders()[&0];
    assert!(0 < facts(&net, leader).backpressure, "its group has waited");
    assert!(12 * rounds < 2 * count, "and not for long: {count} in {rounds} rounds");
    net.holds = |_| false;
    net.pass(1_000);
    assert_eq!(net.events(new, "s").len(), count);
}

#[test]
fn a_busy_group_waits_for_a_voter_only_while_a_node_awaits_its_replacement() {
    let mut net = Net::new(1, 4 << 20);
    // The group moves to its preferred leader.
    net.pass(15_000);
    net.call(&create("s"));
    let leader = net.leaders()[&0];
    let slow = founders().into_iter().find(|id| *id != leader).unwrap();
    let text = noise(1, 4_000);
    let write = |net: &mut Net| {
        assert_eq!(net.leaders()[&0], leader);
        for _ in 0..12 {
            net.ask(leader, Command::Append(append("s", None, &text)));
        }
        pass_slowly(net, 10);
    };
    net.holds = is_bulk;
    net.cut.insert(slow);
    (0..20).for_each(|_| write(&mut net));
    net.cut.clear();
    let mut rounds = 0;
    while facts(&net, slow).snapshots_installed < 5 {
        write(&mut net);
        rounds += 1;
        assert!(rounds < 2_000, "the log outruns each snapshot");
    }
    assert_eq!(facts(&net, leader).learner_waits, 0);

    let last = |net: &Net, node| net.nodes[&node].shard.as_ref().unwrap().status(GroupId(0)).last;
    while last(&net, slow) < last(&net, leader) {
        net.give(leader, Input::Verify(1));
        write(&mut net);
        rounds += 1;
        assert!(rounds < 4_000, "the voter catches up");
    }
    assert_eq!(facts(&net, leader).learner_waits, 1);
}

#[test]
fn a_block_that_rots_comes_from_another_replica() {
    let mut net = filled(150);
    let whole = net.events(founders()[0], "s");
    let rotten = founders()[1];
    let blocks = rot(&mut net, rotten);
    assert!(0 < blocks);
    assert!(net.events(rotten, "s") == whole, "a tail does not notice");
    net.pass(200);
    let repaired = facts(&net, rotten).chunk_blocks_repaired;
    assert_eq!(repaired, facts(&net, rotten).chunk_read_failures);
    // From now on it needs no other node, also after a checkpoint and a restart.
    for number in 0..150 {
        net.append("s", &format!("{number:0500}"));
    }
    net.pass(500);
    net.kill(rotten);
    net.restart(rotten);
    net.pass(1_000);
    assert!(net.events(rotten, "s")[..150] == whole);
    assert_eq!(facts(&net, rotten).chunk_read_failures, 0);
}

#[test]
fn a_page_waits_for_the_block_of_another_replica() {
    let mut net = filled(150);
    let leader = net.leaders()[&0];
    rot(&mut net, leader);
    let page = Query::Events(EventsPage { session: id("s"), cursor: Seq(0), limit: 1_000 });
    let Some(Reply::Events { events, .. }) = net.ask(leader, page) else { panic!("a page") };
    assert_eq!(events.len(), 150);
    assert!(0 < facts(&net, leader).chunk_read_failures);
}

#[test]
fn a_block_that_no_replica_has_ends_the_tail() {
    let mut net = filled(150);
    for own in founders() {
        rot(&mut net, own);
    }
    let at = founders()[2];
    let (tail, cursor) = (TailId(1 << 40), Seq(0));
    let open = model::api::TailOpen { session: id("s"), cursor, wants_payloads: false };
    net.give(at, Input::Client(ToShard::Open { tail, what: open.into() }));
    net.settle();
    let messages = net.nodes.get_mut(&at).unwrap().clients.tails.remove(&tail).unwrap();
    assert_eq!(messages.last(), Some(&TailMessage::Closed(TailEnd::Unreadable)));
    assert_eq!(facts(&net, at).chunk_blocks_repaired, 0);
    // What can be read is still served.
    net.append("s", "after");
}

#[test]
fn a_leader_with_a_rotten_block_brings_up_a_node_that_lost_its_disk() {
    let mut net = filled(300);
    net.pass(4_000);
    let leader = net.leaders()[&0];
    let whole = net.events(leader, "s");
    let lost = founders().into_iter().find(|id| *id != leader).unwrap();
    net.kill(lost);
    net.nodes.remove(&lost);
    rot(&mut net, leader);
    let name = (1..=3).find(|name| node(*name, 1) == lost).unwrap();
    let new = node(name, 2);
    net.add(options(new, 1, 64 * 1024), FakeDisk::default());
    net.pass(10_000);
    assert!(net.events(new, "s") == whole);
    let others: BTreeSet<NodeId> = founders().into_iter().filter(|id| *id != lost).collect();
    for own in others {
        assert_eq!(net.gauges(own).groups_not_ready, 0);
    }
    assert!(0 < facts(&net, leader).chunk_blocks_repaired, "the leader mends itself");
}

#[test]
fn many_small_blocks_come_together() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    let names: Vec<String> = (0..200).map(|number| format!("s{number}")).collect();
    for name in &names {
        net.call(&create(name));
        net.append(name, "one");
    }
    let behind = founders()[2];
    net.kill(behind);
    let text = noise(1, 700);
    for name in &names {
        net.append(name, &text);
    }
    net.restart(behind);
    net.holds = is_bulk;
    // A part each ten milliseconds: one by one, 200 blocks would take four seconds.
    pass_slowly(&mut net, 1_500);
    assert!(0 < facts(&net, behind).snapshots_installed);
    net.holds = |_| false;
    net.pass(500);
    for name in &names {
        assert_eq!(net.events(behind, name).len(), 2);
    }
}

#[test]
fn a_snapshot_does_not_take_zeros_for_erased_events() {
    let mut net = filled(150);
    let leader = net.leaders()[&0];
    let others: Vec<NodeId> = founders().into_iter().filter(|id| *id != leader).collect();
    let (intact, behind) = (others[0], others[1]);
    net.kill(behind);
    for number in 0..400 {
        net.append("s", &format!("{number:0500}"));
    }
    net.pass(500);
    let whole = net.events(leader, "s");
    net.kill(intact);
    net.kill(leader);
    let files = &mut net.nodes.get_mut(&leader).unwrap().disk.files;
    let mut chunks = files.iter_mut().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
    let bytes = chunks.next_back().unwrap().1;
    let trailer = chunk::read_trailer(&bytes[bytes.len() - chunk::TRAILER_BYTES..]).unwrap();
    let place = |offset: u64| usize::try_from(offset).unwrap();
    let directory = &bytes[place(trailer.offset)..place(trailer.offset + trailer.bytes)];
    for entry in chunk::read_directory(directory, trailer, 0).unwrap() {
        bytes[place(entry.extent.offset)..][..entry.extent.bytes as usize].fill(0);
    }
    net.restart(leader);
    net.restart(behind);
    net.pass(5_000);
    net.restart(intact);
    net.pass(20_000);
    assert!(net.events(behind, "s") == whole);
}

#[test]
fn a_snapshot_survives_late_and_repeated_responses_with_many_blocks() {
    let mut net = without_one();
    for name in (0..200).map(|number| format!("s{number}")) {
        net.call(&create(&name));
        net.append(&name, &noise(1, 500));
    }
    let (leader, new) = (net.leaders()[&0], new_member(&net));
    net.holds = |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Events { .. }, .. });
    net.add(options(new, 1, 4 << 20), FakeDisk::default());
    for _ in 0..30 {
        // The receiver asks another member meanwhile. Each response is repeated in later rounds.
        net.pass(700);
        for (from, to, message) in net.held.clone().into_iter().filter(|it| it.0 == leader) {
            net.give(to, Input::Peer { from, message });
        }
    }
    assert_eq!(facts(&net, new).snapshots_installed, 1);
    assert!(net.most_new_sessions <= 16, "{} sessions in one turn", net.most_new_sessions);
    let [copy, original] = [new, leader].map(|at| {
        let node = &net.nodes[&at];
        node.shard.as_ref().unwrap().digest(GroupId(0), &node.disk).unwrap()
    });
    assert_eq!(copy, original);
}

#[test]
fn a_second_snapshot_keeps_the_chunk_of_the_first() {
    let mut net = Net::new(1, 4 << 20);
    net.pass(1_500);
    net.call(&create("s"));
    let behind = net.follower();
    for _ in 0..2 {
        net.cut.insert(behind);
        net.pass(1_000);
        (0..40).for_each(|number| _ = net.append("s", &noise(number, 3_600)));
        net.cut.clear();
        net.pass(2_000);
    }
    let Facts { snapshots_installed, checkpoints, .. } = facts(&net, behind);
    assert_eq!((snapshots_installed, checkpoints), (2, 0));
    net.kill(behind);
    net.restart(behind);
    net.pass(1_000);
    assert_eq!(net.events(behind, "s").len(), 80);
    assert_eq!(facts(&net, behind).chunk_read_failures, 0);
}

#[test]
fn a_deletion_during_a_snapshot_waits_for_no_archive() {
    let mut net = Net::new(1, 4 << 20);
    net.pass(1_500);
    net.call(&create("s"));
    let (leader, behind) = (net.leaders()[&0], net.follower());
    net.kill(behind);
    net.pass(1_000);
    (0..40).for_each(|number| _ = net.append("s", &noise(number, 3_600)));
    net.holds =
        |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::PullEvents { .. }, .. });
    net.restart(behind);
    net.pass(500);
    assert!(!net.held.is_empty(), "the receiver has the session, and lacks its events");
    net.call(&delete("s"));
    // The receiver's own record of the deletion decides once that node leads.
    net.holds = |it| matches!(it, PeerMessage::Erased { .. });
    pass_slowly(&mut net, 10);
    net.pass(2_000);
    assert_eq!(facts(&net, behind).snapshots_installed, 1);
    let deletions = &net.shard(behind).machine.deletions;
    let (_, key) = deletions.pending_of(GroupId(0), Index(0)).next().unwrap();
    assert!(deletions.get(key).unwrap().archives.is_empty());
    net.holds = |_| false;
    net.pass(3_000);
    assert_eq!(net.gauges(leader).deletions_pending, 0);
}
