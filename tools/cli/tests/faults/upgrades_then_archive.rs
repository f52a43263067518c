//! A cluster of the last release is upgraded under load. When its last node is new, an archive is
//! configured, and one node goes back to the release, which must follow the new archive's layout.

use std::path::Path;

use crate::fleet::NAMES;
use crate::formats::check_archive;
use crate::stage::Stage;

/// The node that runs the release again.
const OLD: usize = 2;

/// Restarts a node with another program, as `docs/operating/cluster.md` describes.
fn replace(stage: &mut Stage, node: usize, program: Option<&Path>) {
    stage.fleet.drain(node);
    stage.fleet.stop(node);
    stage.fleet.install(node, program);
    stage.fleet.spawn(node);
    stage.fleet.return_to_service(node);
}

#[test]
#[ignore = "needs the last release"]
fn an_upgraded_cluster_is_given_an_archive() {
    let old = services::released_binary();
    let mut stage = Stage::of_binary("upgrade, then archive", &old);
    for (node, name) in NAMES.iter().enumerate() {
        stage.phase_and_ready(format!("{name} is upgraded"), |stage| replace(stage, node, None));
    }
    for (node, name) in NAMES.iter().enumerate() {
        let phase = format!("{name} has an archive");
        stage.fleet.add_archive(node);
        let program = (node == OLD).then_some(old.as_path());
        stage.phase_and_ready(phase, |stage| replace(stage, node, program));
    }
    stage.phase_and_ready("a node dies that archives".to_owned(), |stage| {
        let at = stage.record.now();
        stage.kill("a node died that archives", &[0]);
        stage.record.await_progress(at);
        stage.fleet.spawn(0);
    });
    stage.finish_with(|stage, logs| check_archive(stage, logs, "packed", &old));
}
