//! Clusters whose node `c` was killed while it had files that exist only for a moment, written by
//! `write-recovery`.

use std::fs;

use super::{ONE_SHARD, check_features, cluster_in, parse, unpack};
use crate::harness::operator::insists;
use crate::harness::server::starcite;
use crate::storage::test_archive::Ended;

fn is_complete_and_usable(state: &str, reads: usize) {
    let directory = unpack(&format!("0.7.0-{state}"));
    // Without its peers, the node cannot make up for what it fails to read.
    let exported = Ended::of(starcite().arg("export").arg(directory.path().join("c")));
    let released = fs::read_to_string(directory.path().join("answers/export")).unwrap();
    let lines = |text: &str| text.lines().map(parse).collect::<Vec<_>>();
    assert_eq!(lines(&exported.says(0, "exported").output), lines(&released));

    let mut cluster = cluster_in(&directory, 3);
    for node in &mut cluster.nodes {
        node.add_environment(&ONE_SHARD);
        node.add_environment(&[("STARCITE_NUM_GROUPS", "1")]);
    }
    let mut cluster = cluster.started();
    insists(&cluster.nodes[2], &["ops", "transfer", "0", "c"], "group 0 led by c");
    // Each write now needs `c`.
    cluster.kill(0);
    let sessions = cluster.sessions(1);
    cluster.append(&sessions, 1);
    cluster.check(&sessions, 1);
    let node = &cluster.nodes[2];
    assert_eq!(check_features(node), reads);
    assert!(!node.data().join("replaced").exists(), "it has given up its files");
}

#[test]
fn a_node_amid_a_snapshot_is_complete_and_usable() {
    is_complete_and_usable("replacing", 40);
}

#[test]
fn a_node_with_superseded_records_is_complete_and_usable() {
    is_complete_and_usable("superseded", 22);
}

#[test]
fn a_node_with_rewritten_entries_is_complete_and_usable() {
    is_complete_and_usable("rewritten", 20);
}

#[test]
fn a_node_with_a_commit_record_is_complete_and_usable() {
    is_complete_and_usable("committed", 37);
}
