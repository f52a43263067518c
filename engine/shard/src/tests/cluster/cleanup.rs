//! Groups that leave a node, and come back.

use histories::dice::noise;
use histories::stored_text;
use model::api::Reply;
use model::cluster::{NameTag, replicas};
use model::ids::{Duration, GroupId};
use model::request::Query;
use raft::{Body, EntryId, Index, Message, NodeId, Term};

use crate::cluster::peer::PeerMessage;
use crate::effect::Input;
use crate::shard::{GroupSlot, Options};
use crate::tests::cluster::operators::targets;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeDisk, create, id};

const SECRET: &str = "the words of a user";
/// Some of the events are in chunks, and some in the log alone.
const HOT_BYTES: u64 = 16 * 1024;
const EVENTS: usize = 40;
const PAUSE_MS: u64 = 3_000;

/// A cluster of one group, and a fourth node that takes it over from the first. Returns the first.
fn moved() -> (Net, NodeId) {
    moved_with(HOT_BYTES)
}

fn moved_with(hot_bytes: u64) -> (Net, NodeId) {
    let mut net = Net::new(1, hot_bytes);
    for own in founders().into_iter().chain([node(4, 1)]) {
        let options =
            Options { erase_pause: Duration::from_millis(PAUSE_MS), ..options(own, 1, hot_bytes) };
        net.add(options, FakeDisk::default());
    }
    net.pass(1_500);
    net.call(&create("s"));
    for number in 0..EVENTS {
        net.append("s", &format!("{number} {SECRET} {}", noise(number as u64, 440)));
    }
    net.tell_all(&targets(1, &[2, 3, 4]));
    let left = founders()[0];
    while net.gauges(left).groups_hosted == 1 {
        net.pass(10);
    }
    assert_eq!(net.gauges(left).sessions, 1, "not at once");
    (net, left)
}

fn holds_secret(net: &Net, at: NodeId) -> bool {
    let disk = &net.nodes[&at].disk;
    let mut files = disk.files.values().chain(disk.segments.values());
    files.any(|bytes| stored_text::find(bytes, SECRET).is_some())
}

fn restart(net: &mut Net, at: NodeId, seq: u64, write: &[u32]) {
    net.kill(at);
    net.restart(at);
    net.give(at, Input::Targets(targets(seq, write)));
}

#[test]
fn a_node_drops_and_erases_the_sessions_of_a_group_that_has_left() {
    let (mut net, left) = moved();
    assert!(holds_secret(&net, left));
    net.pass(4 * PAUSE_MS);
    let gauges = net.gauges(left);
    assert_eq!((gauges.sessions, gauges.hot_bytes, gauges.leftovers), (0, 0, 0));
    assert!(!holds_secret(&net, left));
    restart(&mut net, left, 1, &[2, 3, 4]);
    assert_eq!((net.gauges(left).sessions, net.gauges(left).leftovers), (0, 0));
    assert_eq!(net.events(node(4, 1), "s").len(), EVENTS);
}

#[test]
fn an_erasure_that_failed_is_made_up_for_after_a_restart() {
    let (mut net, left) = moved();
    // The log cannot move on to another segment.
    net.nodes.get_mut(&left).unwrap().disk.full = true;
    net.pass(4 * PAUSE_MS);
    assert!(net.gauges(left).leftovers == 1 && holds_secret(&net, left));
    net.nodes.get_mut(&left).unwrap().disk.full = false;
    restart(&mut net, left, 1, &[2, 3, 4]);
    net.pass(5 * PAUSE_MS);
    assert!(!holds_secret(&net, left));
}

#[test]
fn a_dropped_group_comes_back_whole() {
    for restarts in [false, true] {
        let (mut net, left) = moved();
        net.pass(4 * PAUSE_MS);
        // The leader's log still continues that of the node.
        net.append("s", "meanwhile");
        if restarts {
            restart(&mut net, left, 1, &[2, 3, 4]);
        }
        net.tell_all(&targets(2, &[1, 2, 3]));
        net.pass(8_000);
        let mut wanted = replicas(GroupId(0), &[1, 2, 3].map(NameTag), 3);
        wanted.sort_unstable();
        assert_eq!(net.voters(0), wanted);
        restart(&mut net, left, 2, &[1, 2, 3]);
        net.pass(4 * PAUSE_MS);
        assert_eq!(net.events(left, "s").len(), EVENTS + 1);
    }
}

#[test]
fn a_node_that_comes_back_with_old_state_erases_what_was_deleted_meanwhile() {
    // With much memory the node has no checkpoint, so after its restart the session is in its log
    // alone.
    for (hot_bytes, restarts) in
        [HOT_BYTES, 1 << 30].into_iter().flat_map(|it| [(it, false), (it, true)])
    {
        let (mut net, left) = moved_with(hot_bytes);
        net.kill(left);
        net.call(&delete("s"));
        net.pass(4 * PAUSE_MS);
        let Reply::Deletion(receipt) = net.call(&Query::Deletion(id("s"), None)) else {
            panic!("the group has a receipt")
        };
        assert!(receipt.erased_at.is_some() && holds_secret(&net, left));
        net.restart(left);
        net.tell_all(&targets(2, &[1, 2, 3]));
        while net.nodes[&left].shard.as_ref().unwrap().facts().snapshots_installed == 0 {
            net.pass(10);
        }
        if restarts {
            restart(&mut net, left, 2, &[1, 2, 3]);
        }
        net.pass(4 * PAUSE_MS);
        assert!(!holds_secret(&net, left), "{hot_bytes} bytes of memory, restart: {restarts}");
    }
}

#[test]
fn a_node_that_has_dropped_a_group_refuses_candidates_from_before_it_left() {
    let (mut net, left) = moved();
    net.pass(4 * PAUSE_MS);
    net.holds = |message| {
        matches!(
            message,
            PeerMessage::Raft { message: Message { body: Body::VoteReply { .. }, .. }, .. }
        )
    };
    let from = founders()[1];
    let body =
        Body::VoteRequest { last: EntryId { term: Term(1), index: Index(2) }, transferred: true };
    let message = Message { from, to: left, term: Term(1_000), body };
    net.give(left, Input::Peer { from, message: PeerMessage::Raft { group: GroupId(0), message } });
    net.settle();
    let [(_, _, PeerMessage::Raft { message, .. })] = &net.held[..] else { panic!("it answers") };
    assert_eq!(message.body, Body::VoteReply { granted: false });
}

#[test]
fn a_node_erases_a_group_although_all_members_that_it_knows_are_gone() {
    // The members lose their disks one after the other, or leave too.
    for (write, new) in
        [([2, 3, 4], [node(2, 2), node(3, 2)]), ([4, 5, 6], [node(5, 1), node(6, 1)])]
    {
        let options = |own| Options {
            erase_pause: Duration::from_millis(PAUSE_MS),
            ..options(own, 1, HOT_BYTES)
        };
        let mut net = Net::new(1, HOT_BYTES);
        for own in founders().into_iter().chain([node(4, 1)]) {
            net.add(options(own), FakeDisk::default());
        }
        net.pass(1_500);
        net.call(&create("s"));
        for number in 0..EVENTS {
            net.append("s", &format!("{SECRET} {}", noise(number as u64, 440)));
        }
        net.call(&create("other"));
        net.call(&delete("other"));
        let left = founders()[0];
        net.kill(left);
        net.tell_all(&targets(1, &[2, 3, 4]));
        net.pass(8_000);
        net.call(&delete("s"));
        for (old, new) in founders()[1..].iter().zip(new) {
            net.kill(*old);
            net.add(options(new), FakeDisk::default());
            net.tell_all(&targets(2, &write));
            net.pass(8_000);
        }
        assert_eq!(net.voters(0), write.map(NameTag));
        assert!(holds_secret(&net, left));

        net.restart(left);
        net.tell_all(&targets(2, &write));
        net.pass(6 * PAUSE_MS);
        assert!(!holds_secret(&net, left), "{write:?}");
        assert_eq!(net.gauges(left).sessions, 0);
    }
}

#[test]
fn a_learner_that_knows_of_no_commit_erases_the_group_that_has_removed_it() {
    let mut net = Net::new(1, HOT_BYTES);
    let learner = node(4, 1);
    let erase_pause = Duration::from_millis(PAUSE_MS);
    let options = Options { erase_pause, ..options(learner, 1, HOT_BYTES) };
    net.add(options, FakeDisk::default());
    net.pass(1_500);
    net.call(&create("s"));
    net.append("s", SECRET);
    net.holds = |it| matches!(it, PeerMessage::Raft { message, .. } if message.to == node(4, 1));
    net.tell_all(&targets(1, &[2, 3, 4]));
    while net.held.is_empty() {
        net.pass(10);
    }
    net.tell_all(&targets(2, &[1, 2, 3]));
    // The learner gets the log with its addition and its removal, but no commit index.
    for _ in 0..200 {
        for (from, _, mut held) in std::mem::take(&mut net.held) {
            let PeerMessage::Raft { message, .. } = &mut held else { continue };
            match &mut message.body {
                Body::Append { committed, .. } => *committed = Index(0),
                Body::RejoinReply { .. } => {}
                _ => continue,
            }
            net.give(learner, Input::Peer { from, message: held });
        }
        net.pass(10);
    }
    // The next leader does not know the learner.
    founders().into_iter().for_each(|at| restart(&mut net, at, 2, &[1, 2, 3]));
    net.holds = |_| false;
    let raft = &net.nodes[&learner].shard.as_ref().unwrap().groups[GroupSlot(0)].node;
    assert!(raft.is_outside() && raft.status().committed == Index(0), "{:?}", raft.status());
    assert!(holds_secret(&net, learner), "{:?}", raft.status());

    net.pass(10 * PAUSE_MS);
    assert!(!holds_secret(&net, learner));
}
