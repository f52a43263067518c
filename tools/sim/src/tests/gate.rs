//! The runs for every change: a fixed set, and some seeds that depend on the commit. They are tests
//! because a separate program would have to be compiled for them.

use std::process::Command;

use crate::options::command::parse;
use crate::runner;

/// Scenarios that are known to be hard.
const PLANS: [&str; 5] =
    ["all-links-of-three", "links-of-five", "power-loop", "replace-each", "long-pause"];
/// Numbers of seeds that depend on the commit: those that choose their features, and those with
/// all.
const OWN_SEEDS: u64 = 6;
const OWN_SEEDS_WITH_ALL: u64 = 6;

/// Runs the simulator with these command line arguments.
fn passes(words: &str) {
    let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    let plan = parse(&words).expect("it can be meant");
    let replays = runner::replays_of_failures(&plan);
    assert!(replays.is_empty(), "these runs failed:\n{}", replays.join("\n"));
}

#[test]
fn what_runs_twice_runs_alike() {
    passes("--seeds 6..11 --twice");
}

#[test]
fn the_hard_plans_pass() {
    PLANS.iter().for_each(|plan| passes(&format!("--seeds 0..1 scenario={plan}")));
}

#[test]
fn the_same_seeds_pass_always() {
    // With the options of the first version, with all options, and with a single node.
    passes("--seeds 500..510 extras=none");
    passes("--seeds 700250..700262");
    passes("--seeds 0..10 nodes=1");
}

#[test]
fn small_scenes_pass() {
    passes("0 scene=all nodes=11 groups=16 sessions=200");
}

#[test]
fn faults_meet_slow_pulses() {
    passes("--seeds 0..2 theme=members pulses=few seconds=10");
}

#[test]
fn seeds_of_this_commit_pass() {
    let mut git = Command::new("git");
    let output = git.args(["rev-parse", "HEAD"]).output().expect("git can be run");
    let hash = String::from_utf8_lossy(&output.stdout);
    let digits = hash.get(..15).expect("git knows the commit");
    let first = u64::from_str_radix(digits, 16).expect("it names it in digits") % 1_000_000_000;
    let (middle, end) = (first + OWN_SEEDS, first + OWN_SEEDS + OWN_SEEDS_WITH_ALL);
    passes(&format!("--seeds {first}..{middle}"));
    passes(&format!("--seeds {middle}..{end} features=all"));
}
