//! A rolling upgrade under load, from an older version to the current one.

use std::path::{Path, PathBuf};

use crate::doubling::double;
use crate::ground::{rest, skipped, until};
use crate::node::{GROUPS, NAMES};
use crate::stage::Stage;
use crate::switch::NODES;

/// How long nodes of both versions run together after each replacement, in milliseconds.
const TOGETHER_MS: u64 = 2_000;

/// The steps of `docs/operations.md` for one node, which runs another binary afterwards.
fn replace(stage: &mut Stage, node: usize, binary: Option<&Path>) {
    stage.fleet.drain(node);
    until("it leads nothing", || stage.fleet.led(node) == 0);
    assert_eq!(stage.fleet.nodes[node].stop().code(), Some(0), "it stops in order");
    stage.fleet.nodes[node].install(binary);
    stage.fleet.spawn(node);
    stage.fleet.undrain(node);
    stage.fleet.says(node, &["ops", "wait-ready", "60000"]);
    rest(TOGETHER_MS);
}

#[test]
fn an_older_cluster_is_upgraded_node_by_node() {
    let Some(old) = std::env::var_os("DRILL_OLD_BINARY").map(PathBuf::from) else {
        skipped("the upgrade of an older version", "DRILL_OLD_BINARY names none");
        return;
    };
    let Some(mut stage) = Stage::of_binary("upgrade", &old) else { return };
    stage.phase("all are old", |_| rest(TOGETHER_MS));
    let name = NAMES[0];
    stage.phase_and_ready(format!("{name} is upgraded"), |stage| replace(stage, 0, None));
    let (is_doubled, text) = stage.fleet.run(0, &["ops", "groups", "double"]);
    assert!(!is_doubled && text.contains("cluster_upgrading"), "{text}");
    stage.phase_and_ready(format!("{name} goes back"), |stage| replace(stage, 0, Some(&old)));
    for (node, name) in NAMES.iter().enumerate() {
        stage.phase_and_ready(format!("{name} is upgraded"), |stage| replace(stage, node, None));
        // Between two steps another node may crash, whichever version it has and whatever it leads.
        let other = (node + 1) % NODES;
        stage.phase_and_ready(format!("{} dies beside it", NAMES[other]), |stage| {
            let at = stage.record.now();
            stage.kill("a node died among both versions", &[other]);
            stage.record.await_progress(at);
            stage.fleet.spawn(other);
        });
    }
    double(&mut stage, GROUPS);
    stage.phase_and_ready("all die".to_owned(), |stage| {
        stage.kill("all died after the doubling", &[0, 1, 2]);
        (0..NODES).for_each(|node| stage.fleet.spawn(node));
    });
    stage.phase_and_ready(format!("{name} cannot go back"), |stage| {
        stage.fleet.nodes[0].kill();
        std::fs::remove_dir_all(stage.fleet.nodes[0].data()).expect("its data can be removed");
        stage.fleet.nodes[0].install(Some(&old));
        stage.fleet.spawn(0);
        until("it is refused", || stage.fleet.nodes[1].log().contains("its version is not next"));
        stage.fleet.nodes[0].kill();
        stage.fleet.nodes[0].install(None);
        stage.fleet.spawn(0);
    });
    stage.finish();
}
