//! The runs for every change, with fixed seeds. They are tests because a separate program would
//! have to be compiled for them.

use crate::options::command::parse;
use crate::runner;

/// Scenarios that are known to be hard.
const PLANS: [&str; 5] =
    ["all-links-of-three", "links-of-five", "power-loop", "replace-each", "long-pause"];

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
fn seeds_that_choose_their_features_pass() {
    passes("--seeds 695398007..695398013");
}

#[test]
fn seeds_with_all_features_pass() {
    passes("--seeds 695398013..695398019 features=all");
}
