//! One or all nodes are killed at random moments. In `power`, their disks lose power too.

mod power;

use histories::dice::{Dice, Salt};

use crate::fleet::NAMES;
use crate::ground::{rest, seed, size};
use crate::stage::Stage;
use crate::switch::NODES;

/// Kills a node under load and starts it again.
fn kill_one(stage: &mut Stage, node: usize, dice: &mut Dice) {
    rest(dice.between(0, 300));
    let what = if 0 < stage.fleet.led(node) { "a leader died" } else { "a follower died" };
    let at = stage.record.now();
    stage.kill(what, &[node]);
    stage.record.await_progress(at);
    rest(dice.between(0, 300));
    stage.fleet.spawn(node);
}

/// Kills a node that leads no group.
fn kill_follower(stage: &mut Stage, node: usize, dice: &mut Dice) {
    stage.fleet.drain(node);
    kill_one(stage, node, dice);
    stage.fleet.undrain(node);
}

#[test]
#[ignore = "needs root"]
fn killed_nodes_lose_and_repeat_nothing() {
    kill_in_turn(Stage::up("kills"), size("DRILL_KILLS", 3));
}

#[test]
#[ignore = "needs root"]
fn killed_nodes_with_many_cores_lose_and_repeat_nothing() {
    // Each shard writes 128 MiB of log segments, so the short form has fewer shards than cores.
    let shards = size("DRILL_SHARDS", 4).to_string();
    let settings =
        [("STARCITE_CORES", "16"), ("STARCITE_SHARDS", &shards), ("STARCITE_PIN", "off")];
    let stage = Stage::prepared("kills with 16 cores", |fleet| {
        (0..NODES).for_each(|node| fleet.configure(node, &settings));
    });
    kill_in_turn(stage, size("DRILL_KILLS", 1));
}

/// Kills single nodes so many times, then all nodes, and checks the history.
fn kill_in_turn(mut stage: Stage, kills: u64) {
    let mut dice = Dice::new(seed(), Salt(13));
    for kill in 0..kills {
        let node = dice.index(NODES);
        let is_follower = kill % 3 == 2;
        let what = if is_follower { "follower" } else { "node" };
        stage.phase_and_ready(format!("kill {kill}: {what} {}", NAMES[node]), |stage| {
            if is_follower {
                kill_follower(stage, node, &mut dice);
            } else {
                kill_one(stage, node, &mut dice);
            }
        });
    }
    for kill in 0..size("DRILL_ALL", 1) {
        stage.phase_and_ready(format!("kill of all {kill}"), |stage| {
            rest(dice.between(100, 700));
            stage.kill("all died", &[0, 1, 2]);
            (0..NODES).for_each(|node| stage.fleet.spawn(node));
        });
    }
    stage.finish();
}
