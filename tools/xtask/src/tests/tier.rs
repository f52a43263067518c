use std::fs;

use crate::manifest::Manifest;
use crate::selection::{ignored_for, named};
use crate::tier::{Plan, Tier};
use crate::{root, tree};

#[test]
fn a_tier_refuses_flags_that_it_lacks() {
    assert!(Plan::parse(Tier::Full, &["--install", "--seed", "7", "--jobs", "2", "tail"]).is_ok());
    assert!(Plan::parse(Tier::Full, &["--short"]).is_ok());
    assert!(Plan::parse(Tier::Ci, &["--short"]).is_err());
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
fn the_gate_names_all_that_plain_cargo_test_omits() {
    let files = tree::read(&root().expect("it exists")).expect("it is readable");
    let text = |path: &str| &files.iter().find(|file| file.path == path).expect("it exists").text;
    let (_, rest) = text("Cargo.toml").split_once("default-members = [").expect("it has them");
    let (defaults, _) = rest.split_once(']').expect("the list ends");

    let mut flags = Vec::new();
    for file in &files {
        let Some(folder) = file.path.strip_suffix("/Cargo.toml") else { continue };
        let omitted = |table: &&str| table.lines().any(|line| line == "test = false");
        let has_tests = !file.text.split("\n[").any(|it| it.starts_with("lib]") && omitted(&it));
        if has_tests && !defaults.contains(&format!("\"{folder}\"")) {
            flags.push(format!("-p starcite-{}", Manifest::parse(&file.text).name));
        }
        for table in file.text.split("\n[").filter(omitted) {
            let name = table.strip_prefix("[test]]\nname = \"").and_then(|it| it.split('"').next());
            flags.extend(name.map(|name| format!("--test {name}")));
        }
    }

    assert!(flags.iter().any(|flag| flag == "--test faults"), "{flags:?}");
    let script = fs::read_to_string(root().expect("it exists").join(".ci/run"));
    let script = script.expect("it is readable");
    flags.retain(|flag| !script.contains(flag));
    assert!(flags.is_empty(), ".ci/run lacks {flags:?}");
}
