//! A start with less memory than the log has bytes.

use histories::dice::noise;
use model::api::Reply;
use raft::NodeId;

use crate::tests::cluster::Net;
use crate::tests::world::{World, append};

/// The budget of the second start: the log has five times as much, and no reason yet for a
/// checkpoint.
const SMALL: u64 = 48 * 1024;
const EVENTS: u64 = 80;

/// With what stands around it, it fills the block that a batch has at least.
fn text(n: u64) -> String {
    noise(n, 3_600)
}

/// A shard that has all its events in memory and in its log, in four sessions.
fn full() -> World {
    let mut world = World::new(4, 1 << 30);
    for name in ["a", "b", "c", "d"] {
        assert!(matches!(world.create(name), Reply::Session(_)));
    }
    for n in 0..EVENTS {
        let name = ["a", "b", "c", "d"][usize::try_from(n % 4).unwrap()];
        world.append(append(name, Some(("p", n / 4 + 1)), &text(n))).unwrap();
    }
    assert!(5 * SMALL < world.shard.gauges().hot_bytes, "nothing was flushed");
    world
}

fn check(world: &mut World) {
    for (place, name) in (0..).zip(["a", "b", "c", "d"]) {
        let tail = world.tail(name, 0);
        let events = world.drain(tail);
        assert_eq!(events.len() as u64, EVENTS / 4, "{name}");
        for (n, event) in (0..).zip(events) {
            let json = String::from_utf8(event.json.to_vec()).unwrap();
            assert!(json.contains(&text(4 * n + place)), "event {n} of {name}");
        }
    }
}

#[test]
fn a_start_with_a_lower_budget_stays_within_it() {
    let mut world = full();
    world.options.hot_bytes_max = SMALL;
    let mut world = world.restart();
    let peak = world.hot_bytes_peak;
    assert!(peak <= SMALL + SMALL / 4, "{peak} bytes of events were in memory at once");
    assert!(world.shard.log_reads.is_over());
    check(&mut world);
    let retry = world.append(append("a", Some(("p", EVENTS / 4)), &text(EVENTS - 4))).unwrap();
    assert!(retry.deduped, "producers are known");
    let mut world = world.restart();
    check(&mut world);
}

#[test]
fn a_disk_without_room_does_not_keep_a_shard_from_coming_up() {
    let mut world = full();
    world.options.hot_bytes_max = SMALL;
    world.disk.full_for_files = true;
    let mut world = world.restart();
    world.pass(1_000_000);
    assert!(world.shard.log_reads.is_over());
    check(&mut world);
}

#[test]
fn a_log_that_cannot_be_read_again_is_tried_again() {
    let mut world = full();
    world.options.hot_bytes_max = SMALL;
    world.disk.unreadable = true;
    let mut world = world.restart();
    assert!(world.shard.log_read_fails() && !world.shard.is_ready());
    world.disk.unreadable = false;
    world.pass(1_000_000);
    assert!(!world.shard.log_read_fails());
    check(&mut world);
}

#[test]
fn a_cluster_applies_what_is_committed_and_sends_what_others_lack() {
    let mut net = Net::new(2, 1 << 30);
    net.pass(2_000);
    for name in ["a", "b"] {
        assert!(matches!(net.call(&crate::tests::world::create(name)), Reply::Session(_)));
    }
    let nodes: Vec<NodeId> = net.alive().collect();
    let last = nodes[2];
    for n in 0..EVENTS {
        if n == EVENTS / 2 {
            net.kill(last);
            net.pass(2_000);
        }
        net.append(["a", "b"][usize::try_from(n % 2).unwrap()], &text(n));
    }
    for node in &nodes[..2] {
        net.kill(*node);
    }
    for node in &nodes {
        net.nodes.get_mut(node).unwrap().options.hot_bytes_max = SMALL;
        net.restart(*node);
    }
    let is_on_disk =
        |net: &Net, node| !net.nodes[&node].shard.as_ref().unwrap().log_reads.is_over();
    assert!(nodes.iter().all(|node| is_on_disk(&net, *node)), "a part of each log stays on disk");
    net.pass(10_000);
    for node in &nodes {
        assert!(!is_on_disk(&net, *node), "{node:?} has applied all");
        for (place, name) in (0..).zip(["a", "b"]) {
            let events = net.events(*node, name);
            assert_eq!(events.len() as u64, EVENTS / 2, "{name} at {node:?}");
            for (n, event) in (0..).zip(events) {
                assert!(event.contains(&text(2 * n + place)), "event {n} of {name} at {node:?}");
            }
        }
    }
}
