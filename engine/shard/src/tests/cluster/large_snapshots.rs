//! A group that is larger than the cache passes from node to node through their disks.

use model::api::Reply;
use model::ids::GroupId;
use raft::NodeId;

use crate::effect::FileName;
use crate::files::file_set::locks::Lock;
use crate::tests::cluster::{Net, founders};
use crate::tests::state::ending::delete;
use crate::tests::world::create;

const CHATS: usize = 600;
const CACHE_BYTES: u64 = 40_000;

fn chat(number: usize) -> String {
    format!("chat-{number:03}")
}

/// A cluster with one group, and a member that has missed most chats and some deletions.
fn with_one_behind() -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 20);
    for node in founders() {
        net.kill(node);
        let options = &mut net.nodes.get_mut(&node).unwrap().options;
        (options.session_cache_bytes, options.scrub_interval) = (Some(CACHE_BYTES), None);
        options.log_kept_bytes = 1_000;
        net.restart(node);
    }
    net.pass(1_500);
    let behind = founders()[0];
    for number in 0..CHATS {
        if number == CHATS / 4 {
            net.kill(behind);
            net.pass(1_500);
        }
        assert!(matches!(net.call(&create(&chat(number))), Reply::Session(_)));
        net.append(&chat(number), "text");
        if number % 10 == 0 {
            net.pass(100);
        }
    }
    (0..CHATS).step_by(50).for_each(|number| drop(net.call(&delete(&chat(number)))));
    net.pass(1_000);
    (net, behind)
}

impl Net {
    fn check_same(&mut self, own: NodeId) {
        self.pass(8_000);
        let digest = |at| self.shard(at).digest(GroupId(0), &self.nodes[&at].disk).unwrap();
        assert_eq!(digest(own), digest(founders()[1]));
        assert_eq!(self.gauges(own).sessions, (CHATS - CHATS / 50) as u64);
    }

    fn is_paused(&self, own: NodeId) -> bool {
        self.shard(own).files.locks.is_held(Lock::Paused)
    }
}

#[test]
fn neither_sender_nor_receiver_holds_the_group_in_memory() {
    let (mut net, behind) = with_one_behind();
    net.restart(behind);
    net.resident_peak = 0;
    net.check_same(behind);
    assert_eq!(net.shard(behind).facts().snapshots_installed, 1);
    assert!(net.resident_peak < CHATS as u64 / 2, "{}", net.resident_peak);
    let files = &net.disk(behind).files;
    assert!(!files.keys().any(|file| matches!(file, FileName::Snapshot(_))), "{:?}", files.keys());
}

/// Has the receiver stop with a durable checkpoint from the middle of its replacement.
fn with_half_replaced() -> (Net, NodeId) {
    let (mut net, behind) = with_one_behind();
    net.restart(behind);
    net.disk(behind).hold_files = true;
    let mut checkpoints = None;
    for _ in 0..2_000 {
        net.disk(behind).release();
        net.pass(10);
        let now = net.shard(behind).facts().checkpoints;
        if net.is_paused(behind) && *checkpoints.get_or_insert(now) + 1 < now {
            net.disk(behind).hold_files = false;
            return (net, behind);
        }
    }
    panic!("the replacement pauses for checkpoints");
}

#[test]
fn a_start_completes_a_replacement_that_a_checkpoint_has_cut_through() {
    let (mut net, behind) = with_half_replaced();
    net.kill(behind);
    net.restart(behind);
    net.check_same(behind);
    assert_eq!(net.shard(behind).facts().snapshots_installed, 0);
}

#[test]
fn damage_during_a_replacement_supersedes_the_group() {
    let (mut net, behind) = with_half_replaced();
    let disk = net.disk(behind);
    disk.unreadable_tables = true;
    disk.release();
    net.pass(1_000);
    assert_eq!(net.shard(behind).facts().snapshots_installed, 1);
    net.disk(behind).unreadable_tables = false;
    net.check_same(behind);
    net.kill(behind);
    net.restart(behind);
    net.check_same(behind);
}
