use std::fs;

use crate::selection::{ignored_for, named};
use crate::tier::{Plan, Tier};
use crate::{root, tree};

#[test]
fn a_tier_refuses_flags_that_it_lacks() {
    assert!(Plan::parse(Tier::Full, &["--install", "--seed", "7", "--jobs", "2", "tail"]).is_ok());
    assert!(Plan::parse(Tier::Full, &["--no-sabotage"]).is_ok());
    assert!(Plan::parse(Tier::Ci, &["--no-sabotage"]).is_err());
    for wrong in [&["--install"][..], &["--seed"], &["--jobs", "0"], &["--old", "/bin/sh"]] {
        assert!(Plan::parse(Tier::Ci, wrong).is_err(), "{wrong:?}");
    }
}

#[test]
fn each_name_must_match_a_test() {
    let tests = || vec!["kills::all".to_owned(), "zones::one".to_owned()];
    assert_eq!(named(tests(), &[]), Ok(tests()));
    assert_eq!(named(tests(), &["zones"]), Ok(vec!["zones::one".to_owned()]));
    let refusal = "no test has `kils` in its name".to_owned();
    assert_eq!(named(tests(), &["zones", "kils"]), Err(refusal));
}

#[test]
fn tests_are_found_by_their_whole_reason() {
    let files = tree::read(&root().expect("it exists")).expect("it is readable");
    assert_eq!(ignored_for(&files, "needs Go"), ["in_go"]);
    assert!(ignored_for(&files, "needs").is_empty());
    let upgrades = ignored_for(&files, "needs the last release");
    assert!(upgrades.contains(&"an_older_cluster_is_upgraded_node_by_node"), "{upgrades:?}");
}

#[test]
fn plain_cargo_test_covers_every_crate() {
    let manifest = fs::read_to_string(root().expect("it exists").join("Cargo.toml"));
    assert!(!manifest.expect("it is readable").contains("default-members"));
}
