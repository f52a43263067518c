//! A rolling upgrade under load, from the last release to the current one.

use std::path::Path;

use crate::chats::Chats;
use crate::doubling::double;
use crate::fleet::NAMES;
use crate::ground::rest;
use crate::harness::cluster::GROUPS;
use crate::harness::wait::until;
use crate::stage::Stage;
use crate::switch::NODES;

/// How long nodes of both versions run together after each replacement, in milliseconds.
const TOGETHER_MS: u64 = 2_000;

/// The steps of `docs/operating/upgrades.md` for one node, which runs another binary afterwards.
fn replace(stage: &mut Stage, node: usize, binary: Option<&Path>) {
    stage.fleet.drain(node);
    until("it leads nothing", || stage.fleet.led(node) == 0);
    stage.fleet.stop(node);
    stage.fleet.install(node, binary);
    stage.fleet.spawn(node);
    stage.fleet.undrain(node);
    stage.fleet.says(node, &["ops", "wait-ready", "60000"]);
    rest(TOGETHER_MS);
}

/// Upgrades a node. Then the next one crashes, whichever version it has and whatever it leads.
fn upgrade(stage: &mut Stage, node: usize) {
    let phase = format!("{} is upgraded", NAMES[node]);
    stage.phase_and_ready(phase, |stage| replace(stage, node, None));
    let other = (node + 1) % NODES;
    stage.phase_and_ready(format!("{} dies beside it", NAMES[other]), |stage| {
        let at = stage.record.now();
        stage.kill("a node died during the upgrade", &[other]);
        stage.record.await_progress(at);
        stage.fleet.spawn(other);
    });
}

#[test]
fn an_older_cluster_is_upgraded_node_by_node() {
    let Some(old) = services::released_binary() else { return };
    let Some(mut stage) = Stage::of_binary("upgrade", &old) else { return };
    let chats = Chats::start();
    stage.phase("all are old", |_| rest(TOGETHER_MS));
    upgrade(&mut stage, 0);
    upgrade(&mut stage, 1);
    // The new nodes are a quorum now. They must still write only what the release reads.
    double(&mut stage, GROUPS);
    let name = NAMES[0];
    stage.phase_and_ready(format!("{name} goes back"), |stage| replace(stage, 0, Some(&old)));
    upgrade(&mut stage, 2);
    upgrade(&mut stage, 0);
    double(&mut stage, 2 * GROUPS);
    stage.phase_and_ready("all die".to_owned(), |stage| {
        stage.kill("all died after the doubling", &[0, 1, 2]);
        (0..NODES).for_each(|node| stage.fleet.spawn(node));
    });
    stage.phase_and_ready(format!("{name} cannot go back"), |stage| {
        stage.fleet.kill(0);
        std::fs::remove_dir_all(stage.fleet.nodes[0].data()).expect("its data can be removed");
        stage.fleet.install(0, Some(&old));
        stage.fleet.spawn(0);
        until("it is refused", || stage.fleet.nodes[1].log().contains("its version is not next"));
        stage.fleet.kill(0);
        stage.fleet.install(0, None);
        stage.fleet.spawn(0);
    });
    chats.finish();
    stage.finish();
}
