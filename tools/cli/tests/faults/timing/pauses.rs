//! Processes stop and later continue, as after a long swap or the migration of a virtual machine.
//! A paused leader still believes that it leads, and its sockets still accept requests.

use histories::dice::{Dice, Salt};
use rustix::process::Signal;

use crate::fleet::{Fleet, NAMES};
use crate::ground::{rest, seed, size};
use crate::harness::wait::until;
use crate::judge;
use crate::stage::Stage;
use crate::switch::NODES;

/// The short pauses of one phase.
const STUTTERS: u32 = 6;
/// The bounds of a short pause in milliseconds: from below the election timeout to above it.
const STUTTER_MS: (u64, u64) = (100, 800);

/// Gives all nodes one archive, so that a pause can also interrupt a write to it.
fn add_archive(fleet: &mut Fleet) {
    (0..NODES).for_each(|node| fleet.add_archive(node));
}

fn paused(stage: &mut Stage, nodes: &[usize], meanwhile: impl FnOnce(&mut Stage)) {
    nodes.iter().for_each(|node| stage.fleet.nodes[*node].signal(Signal::STOP));
    meanwhile(stage);
    nodes.iter().for_each(|node| stage.fleet.nodes[*node].signal(Signal::CONT));
}

/// The first node from `first` on that leads a group. On a busy machine, slow nodes keep giving
/// their groups away, so a drill cannot wait for a balance.
fn find_leader(fleet: &Fleet, first: usize) -> usize {
    let mut leader = None;
    until("a node leads", || {
        leader = (first..first + NODES).map(|node| node % NODES).find(|node| fleet.led(*node) > 0);
        leader.is_some()
    });
    leader.expect("the wait has ended")
}

/// Pauses a leader until the others have replaced it, and have closed their connections to it.
fn pause_long(stage: &mut Stage, node: usize) {
    let at = stage.record.now();
    paused(stage, &[node], |stage| {
        rest(1_000 * size("DRILL_SECONDS", 5));
        stage.record.await_progress(at);
    });
    stage.hit("a leader was paused", at);
}

/// Pauses a node until it lags. When it continues, the only quorum includes it.
fn pause_and_kill(stage: &mut Stage, node: usize) {
    let other = (node + 1) % NODES;
    paused(stage, &[node], |stage| {
        stage.record.await_progress(stage.record.now());
        stage.kill("a node died while another was paused", &[other]);
    });
    stage.record.await_progress(stage.record.now());
    stage.fleet.spawn(other);
}

#[test]
#[ignore = "needs root"]
fn paused_nodes_lose_and_repeat_nothing() {
    let mut stage = Stage::prepared("pauses", add_archive);
    let mut dice = Dice::new(seed(), Salt(17));
    for _ in 0..size("DRILL_ROUNDS", 1) {
        let node = find_leader(&stage.fleet, dice.index(NODES));
        stage.phase_and_ready(format!("a long pause of {}", NAMES[node]), |stage| {
            pause_long(stage, node);
        });
        stage.phase_and_ready("short pauses of one node to three".to_owned(), |stage| {
            for _ in 0..STUTTERS {
                let first = dice.index(NODES);
                let nodes = (first..first + dice.pick(&[1, 1, 2, 3])).map(|node| node % NODES);
                let pause_ms = dice.between(STUTTER_MS.0, STUTTER_MS.1);
                paused(stage, &nodes.collect::<Vec<usize>>(), |_| rest(pause_ms));
                rest(dice.between(0, 300));
            }
        });
        let node = dice.index(NODES);
        stage.phase_and_ready(format!("a pause of {}, and a kill", NAMES[node]), |stage| {
            pause_and_kill(stage, node);
        });
    }
    stage.finish_with(|stage, logs| judge::archive(&stage.fleet, &stage.record, logs));
}
