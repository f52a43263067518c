//! The text leaves every replica, and no replica brings it back.

use model::api::Reply;
use model::ending::Holder;
use model::ids::Duration;
use model::redaction::Receipt;
use model::request::Query;
use raft::NodeId;

use super::{command, on_disk, text};
use crate::effect::{FileName, Input};
use crate::shard::Options;
use crate::tests::cluster::operators::targets;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::world::{FakeDisk, create, id};

const HOT_BYTES: u64 = 16 * 1024;
const PAUSE_MS: u64 = 3_000;
const PROBES: [u64; 4] = [4, 5, 30, 31];
const NEIGHBOURS: [u64; 2] = [4, 31];

/// Three members and a spare node, with most events of the session `s` in chunks.
fn cluster() -> Net {
    let mut net = Net::new(1, HOT_BYTES);
    for own in founders().into_iter().chain([node(4, 1)]) {
        let options =
            Options { erase_pause: Duration::from_millis(PAUSE_MS), ..options(own, 1, HOT_BYTES) };
        net.add(options, FakeDisk::default());
    }
    net.pass(1_500);
    net.tell_all(&targets(1, &[1, 2, 3]));
    net.call(&create("s"));
    for seq in 1..=100 {
        net.append("s", &format!("{}{}", text(seq), histories::dice::noise(seq, 300)));
    }
    net
}

fn receipt(net: &mut Net) -> Receipt {
    net.pass(4 * PAUSE_MS);
    let Reply::Redactions(receipt) = net.call(&Query::Redactions(id("s"))) else { panic!() };
    *receipt
}

fn assert_is_clean(net: &mut Net, at: NodeId) {
    assert_eq!(on_disk(&net.nodes[&at].disk, &PROBES), NEIGHBOURS);
    let events = net.events(at, "s");
    assert_eq!(events.iter().filter(|event| event.contains("<event")).count(), 100 - 26);
}

#[test]
fn the_receipt_waits_for_a_member_that_is_down() {
    let mut net = cluster();
    let down = founders()[0];
    net.kill(down);
    net.pass(2_000);
    net.call(&command("s", 5, 30));
    assert_eq!(receipt(&mut net).waiting_for, [Holder::Node(model::cluster::MemberId(down.0))]);
    net.restart(down);
    net.give(down, Input::Targets(targets(1, &[1, 2, 3])));
    assert!(receipt(&mut net).erased_at.is_some());
    founders().into_iter().for_each(|at| assert_is_clean(&mut net, at));
}

#[test]
fn a_node_that_comes_back_with_old_blocks_erases_what_was_redacted_meanwhile() {
    for restarts in [false, true] {
        let (mut net, left) = (cluster(), founders()[0]);
        net.kill(left);
        net.tell_all(&targets(2, &[2, 3, 4]));
        net.pass(8_000);
        net.call(&command("s", 5, 30));
        assert!(receipt(&mut net).erased_at.is_some());
        assert_eq!(on_disk(&net.nodes[&left].disk, &PROBES), PROBES);
        net.restart(left);
        net.tell_all(&targets(3, &[1, 2, 3]));
        while net.nodes[&left].shard.as_ref().unwrap().facts().snapshots_installed == 0 {
            net.pass(10);
        }
        if restarts {
            net.kill(left);
            net.restart(left);
            net.give(left, Input::Targets(targets(3, &[1, 2, 3])));
        }
        net.pass(4 * PAUSE_MS);
        assert_is_clean(&mut net, left);
    }
}

#[test]
fn a_damaged_block_is_replaced_without_the_text_that_other_members_still_have() {
    let mut net = cluster();
    let [rotten, others @ ..] = &founders()[..] else { unreachable!() };
    let files = &mut net.nodes.get_mut(rotten).unwrap().disk.files;
    let (_, oldest) = files.iter_mut().find(|it| matches!(it.0, FileName::Chunk(_))).unwrap();
    // The byte is in the first block, after the header of the chunk.
    oldest[100] ^= 1;
    let set_full = |net: &mut Net, is_full| {
        others.iter().for_each(|it| net.nodes.get_mut(it).unwrap().disk.full_for_files = is_full);
    };
    set_full(&mut net, true);
    net.call(&command("s", 5, 30));
    assert_eq!(receipt(&mut net).waiting_for.len(), 2);
    assert!(0 < net.nodes[rotten].shard.as_ref().unwrap().facts().chunk_read_failures);
    assert_is_clean(&mut net, *rotten);
    set_full(&mut net, false);
    assert!(receipt(&mut net).erased_at.is_some());
}
