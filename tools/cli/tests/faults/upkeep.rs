//! Maintenance and disk faults under load.

use std::fs;

use crate::fleet::NAMES;
use crate::ground::{rest, size};
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::NODES;
use crate::throttle::Throttle;

/// The writes a second of a slow disk.
const SLOW_WRITES: u32 = 5;
/// How long a disk is slow, in milliseconds.
const SLOW_MS: u64 = 3_000;

/// The runbook's steps for one node.
fn roll(stage: &mut Stage, node: usize) {
    stage.fleet.drain(node);
    until("it leads nothing", || stage.fleet.led(node) == 0);
    stage.fleet.stop(node);
    stage.fleet.spawn(node);
    stage.fleet.return_to_service(node);
}

#[test]
#[ignore = "needs root"]
fn a_rolling_restart_is_invisible_to_clients() {
    let mut stage = Stage::up("rolling restart");
    for _ in 0..size("DRILL_ROUNDS", 1) {
        for (node, name) in NAMES.iter().enumerate() {
            stage.phase_and_ready(format!("restart of {name}"), |stage| roll(stage, node));
        }
    }
    for node in 0..NODES {
        until("all are ready at each", || {
            stage.fleet.run(node, &["ops", "ready-nodes"]).1 == "ready_nodes=a,b,c"
        });
    }
    stage.finish();
}

/// Limits the disk of a node for a while.
fn slow(stage: &Stage, node: usize) {
    let node = &stage.fleet.nodes[node];
    let _throttle =
        Throttle::disk(node.pid(), node.data(), SLOW_WRITES).expect("the machine has cgroups v1");
    rest(SLOW_MS);
}

#[test]
#[ignore = "needs root and cgroups v1"]
fn a_slow_disk_and_an_empty_one_lose_nothing() {
    let mut stage = Stage::up("disks");
    stage.phase("as it should be", |_| rest(SLOW_MS / 2));
    for round in 0..size("DRILL_ROUNDS", 1) {
        let node = usize::try_from(round).expect("small") % NODES;
        let name = NAMES[node];
        stage.phase_and_ready(format!("slow disk at {name}, which leads"), |stage| {
            slow(stage, node);
        });
        stage.phase_and_ready(format!("slow disk at {name}, which follows"), |stage| {
            stage.fleet.drain(node);
            slow(stage, node);
            stage.fleet.undrain(node);
        });
        stage.phase_and_ready(format!("{name} with an empty disk"), |stage| replace(stage, node));
        // Its replicas count from now on.
        let other = (node + 1) % NODES;
        stage.phase_and_ready(format!("{} dies after that", NAMES[other]), |stage| {
            let at = stage.record.now();
            stage.kill("a node died after another was replaced", &[other]);
            stage.record.await_progress(at);
            stage.fleet.spawn(other);
        });
    }
    stage.finish();
}

/// Restarts a node with an empty data directory.
fn replace(stage: &mut Stage, node: usize) {
    stage.fleet.kill(node);
    fs::remove_dir_all(stage.fleet.nodes[node].data()).expect("its data can be removed");
    let at = stage.record.now();
    stage.record.await_progress(at);
    stage.fleet.spawn(node);
    stage.fleet.await_ready();
    stage.await_leaders("it leads what its predecessor led", |fleet| fleet.led(node) > 0);
}
