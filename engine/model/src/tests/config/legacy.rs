//! Older names. What each line of `docs/operating/migration.md` says is tried with the binary.

use crate::config::{DATA_DIR_DEFAULT, Environment, translate};

/// The environment that comes of one, where these directories hold data, and how many notices.
#[track_caller]
fn becomes(before: &[(&str, &str)], data: &[&str], after: &[(&str, &str)], notices: usize) {
    let map = |pairs: &[(&str, &str)]| -> Environment {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let mut environment = map(before);
    let said = translate(&mut environment, |dir| data.contains(&dir)).expect("it is taken");
    assert_eq!((environment, said.len()), (map(after), notices), "{before:?}: {said:?}");
}

#[test]
fn older_names_mean_what_they_meant() {
    let (dir, name) = (("FASTPACA_RAFT_DATA_DIR", "/data"), ("FASTPACA_NODE_NAME", "a"));
    let (new_dir, new_name) = (("STARCITE_DATA_DIR", "/data"), ("NODE_NAME", "a"));
    becomes(&[dir, name], &[], &[new_dir, new_name], 2);
    becomes(&[dir, ("STARCITE_RAFT_DATA_DIR", "/b")], &[], &[("STARCITE_RAFT_DATA_DIR", "/b")], 0);
    becomes(&[name, ("NODE_NAME", "b")], &[], &[("NODE_NAME", "b")], 0);
    becomes(&[("FASTPACA_RAFT_DATA_DIR", " ")], &[], &[], 0);
    // Data that version 0.1.0 left elsewhere is found again, under the name it has there.
    becomes(&[dir, name], &[DATA_DIR_DEFAULT], &[], 1);
    becomes(&[dir, name], &[DATA_DIR_DEFAULT, "/data"], &[new_dir, new_name], 2);
}

#[test]
fn names_in_between_are_known_too() {
    let interval = ("FLEETLM_ARCHIVE_FLUSH_INTERVAL_MS", "9");
    becomes(&[interval], &[], &[("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "9")], 1);
    let newer = ("FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS", "7");
    becomes(&[interval, newer], &[], &[newer], 0);
    let dirs = [("FASTPACA_RAFT_DATA_DIR", "/a"), ("FLEETLM_RAFT_DATA_DIR", "/b")];
    becomes(&dirs, &[], &[("STARCITE_DATA_DIR", "/a")], 1);
}

#[test]
fn a_seed_finds_the_nodes() {
    let (name, seed) = (("FASTPACA_NODE_NAME", "a"), "FASTPACA_CLUSTER_SEED");
    let query = ("DNS_CLUSTER_QUERY", "fastpaca.internal");
    becomes(&[(seed, "fastpaca.internal:4000"), name], &[], &[query], 2);
    becomes(&[(seed, "fastpaca.internal")], &[], &[query], 1);
    let nodes = [("CLUSTER_NODES", "a@a,b@b"), ("NODE_NAME", "a")];
    becomes(&[(seed, "a:4000, b:4000,"), name], &[], &nodes, 2);
    becomes(&[(seed, "c:4000"), nodes[0], nodes[1]], &[], &nodes, 0);
    let mut nowhere = Environment::from([(seed.to_owned(), ",".to_owned())]);
    translate(&mut nowhere, |_| false).expect_err("each node would be a server of its own");
}
