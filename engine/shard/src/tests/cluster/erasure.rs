//! The order of checkpoints and erasure on a node of a cluster.

use std::collections::BTreeMap;

use histories::dice::noise;
use histories::stored_text;
use model::command::Command;
use model::ids::{Duration, GroupId, Seq};
use model::redaction::Redact;
use raft::NodeId;

use crate::effect::{FileName, SegmentNumber};
use crate::shard::Shard;
use crate::tests::cluster::{Net, founders};
use crate::tests::state::ending::delete;
use crate::tests::world::{append, create, id};

const PAUSE_MS: u64 = 3_000;

/// Creates a session whose event is in a chunk of its own.
fn add_stored(net: &mut Net, name: &str, text: &str) {
    net.call(&create(name));
    net.append(name, text);
    net.nodes.values_mut().filter_map(|node| node.shard.as_mut()).for_each(Shard::flush_now);
    net.pass(100);
}

/// A cluster whose next pass is due after a pause, and covers the deleted id `s`.
fn with_deleted_id() -> Net {
    let mut net = Net::new(1, 1 << 20);
    for own in founders() {
        net.kill(own);
        net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_millis(PAUSE_MS);
        net.restart(own);
    }
    net.pass(2_000);
    // The pass for this deletion delays the next one.
    add_stored(&mut net, "earlier", "text");
    net.call(&delete("earlier"));
    net.pass(500);
    add_stored(&mut net, "s", "<first life>");
    net.call(&delete("s"));
    net
}

/// Deletes `s` while a node holds its erasures back, and then lets them through one by one.
fn check_that_second_life_outlasts_checkpoint(mut net: Net, at: NodeId) {
    let on_disk = |net: &Net| {
        let files = &net.nodes[&at].disk.files;
        let checkpoint = files.keys().find(|it| matches!(it, FileName::Checkpoint(_))).copied();
        let mut chunks = files.iter().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
        (checkpoint, chunks.any(|(_, bytes)| stored_text::find(bytes, "<second life>").is_some()))
    };
    let (before, has_text) = on_disk(&net);
    assert!(has_text);
    net.call(&delete("s"));
    for _ in 0..100 {
        net.nodes.get_mut(&at).unwrap().disk.release();
        net.pass(100);
        let (checkpoint, has_text) = on_disk(&net);
        assert!(has_text || before < checkpoint, "the checkpoint still needs the block");
    }
    assert!(!on_disk(&net).1);
}

#[test]
fn a_life_that_ends_during_a_pass_keeps_its_blocks_until_a_checkpoint() {
    let mut net = with_deleted_id();
    add_stored(&mut net, "s", "<second life>");
    let leader = net.leaders()[&0];
    net.nodes.get_mut(&leader).unwrap().disk.hold_erasures = true;
    net.pass(PAUSE_MS);
    check_that_second_life_outlasts_checkpoint(net, leader);
}

#[test]
fn a_life_that_begins_and_ends_during_a_pass_keeps_its_blocks_until_a_checkpoint() {
    let mut net = with_deleted_id();
    let leader = net.leaders()[&0];
    let disk = &mut net.nodes.get_mut(&leader).unwrap().disk;
    (disk.hold_files, disk.hold_erasures) = (true, true);
    add_stored(&mut net, "redacted", "text");
    // The pass waits for a flush of this event, and that flush also writes the second life.
    net.append("redacted", "secret");
    net.call(&Redact { session: id("redacted"), from: Seq(2), to: Seq(2), notice: None, at: 0 });
    net.pass(PAUSE_MS);
    net.call(&create("s"));
    net.append("s", "<second life>");
    let disk = &mut net.nodes.get_mut(&leader).unwrap().disk;
    disk.hold_files = false;
    disk.release();
    net.pass(500);
    check_that_second_life_outlasts_checkpoint(net, leader);
}

#[test]
fn a_node_that_erased_on_a_full_disk_sends_a_snapshot_without_a_quorum() {
    let mut net = Net::new(1, 1 << 20);
    net.pass(2_000);
    let full = net.leaders()[&0];
    let others: Vec<_> = founders().into_iter().filter(|node| *node != full).collect();
    let (behind, lost) = (others[0], others[1]);
    net.kill(behind);
    add_stored(&mut net, "kept", "text");
    add_stored(&mut net, "s", "<deleted>");
    net.nodes.get_mut(&full).unwrap().disk.full_for_files = true;
    net.call(&delete("s"));
    net.pass(10_000);
    let mut files = net.nodes[&full].disk.files.values();
    assert!(files.all(|bytes| stored_text::find(bytes, "<deleted>").is_none()));
    net.kill(lost);
    net.kill(full);
    net.nodes.get_mut(&full).unwrap().disk.full_for_files = false;
    net.restart(full);
    net.restart(behind);
    net.pass(10_000);
    assert_eq!(net.append("kept", "more").seq.0, 2);
    net.pass(500);
    assert_eq!(net.events(behind, "kept").len(), 2);
}

#[test]
fn a_log_without_room_for_a_commit_record_stops_no_erasure() {
    let count = |segments: &BTreeMap<SegmentNumber, Vec<u8>>| -> usize {
        let found = |bytes: &Vec<u8>| bytes.windows(6).filter(|it| *it == b"doomed").count();
        segments.values().map(found).sum()
    };
    // Each append takes one block of the log. In the last round, the deletion takes the last one.
    for appends in 0.. {
        let mut net = Net::new(1, 1 << 20);
        net.pass(2_000);
        let leader = net.leaders()[&0];
        let full = founders().into_iter().find(|node| *node != leader).unwrap();
        add_stored(&mut net, "kept", "text");
        add_stored(&mut net, "doomed", "<deleted>");
        net.nodes.get_mut(&full).unwrap().disk.full = true;
        (0..appends).for_each(|_| _ = net.append("kept", "more"));
        let before = count(&net.nodes[&full].disk.segments);
        net.call(&delete("doomed"));
        if count(&net.nodes[&full].disk.segments) == before {
            return assert!(16 < appends, "the log is full");
        }
        net.pass(10_000);
        let mut files = net.nodes[&full].disk.files.values();
        assert!(files.all(|bytes| stored_text::find(bytes, "<deleted>").is_none()), "{appends}");
    }
}

#[test]
fn an_uncommitted_entry_delays_no_erasure() {
    let mut net = with_deleted_id();
    net.call(&create("other"));
    let own = net.leaders()[&0];
    net.cut.insert(own);
    assert_eq!(net.ask(own, Command::Append(append("other", None, "uncommitted"))), None);
    assert!(net.disk(own).has_text("<first life>"));
    net.pass(4 * PAUSE_MS);
    let status = net.shard(own).status(GroupId(0));
    assert!(status.applied < status.last);
    assert!(!net.disk(own).has_text("<first life>"));
}

#[test]
fn events_that_a_slow_disk_writes_during_the_pass_are_erased() {
    let mut net = Net::new(1, 1 << 20);
    net.pass(2_000);
    net.call(&create("s"));
    // The followers are a quorum, so the leader applies what its own disk lacks.
    let slow = net.leaders()[&0];
    net.disk(slow).hold_log = true;
    // These need segments that do not exist when the pass begins.
    for number in 0..6 {
        net.append("s", &format!("<deleted>{}", noise(number, 30_000)));
    }
    net.call(&delete("s"));
    net.pass(100);
    assert_eq!(net.gauges(slow).deletions_pending, 1);
    net.disk(slow).hold_log = false;
    net.disk(slow).release();
    net.pass(3_000);
    assert_eq!(net.gauges(slow).deletions_pending, 0);
    assert!(!net.disk(slow).has_text("<deleted>"));
}
