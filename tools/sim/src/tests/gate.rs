//! The runs for every change, with fixed seeds. They are tests because a separate program would
//! have to be compiled for them.

use crate::options::command::{Plan, parse};
use crate::runner;

/// Scenarios that are known to be hard.
const PLANS: [&str; 5] =
    ["all-links-of-three", "links-of-five", "power-loop", "replace-each", "long-pause"];

/// Runs the simulator with these command line arguments.
fn passes(words: &str) {
    let words: Vec<String> = words.split_whitespace().map(str::to_owned).collect();
    let plan = Plan { threads: 1, ..parse(&words).expect("valid arguments") };
    let replays = runner::replays_of_failures(&plan);
    assert!(replays.is_empty(), "these runs failed:\n{}", replays.join("\n"));
}

#[test]
fn a_seed_gives_the_same_run_twice() {
    passes("--seeds 4..5 --twice");
    passes("0 features=all load=light seconds=3 --twice");
}

#[test]
fn a_few_seeds_pass() {
    passes("--seeds 0..4");
    passes("--seeds 0..4 nodes=1");
}

#[test]
fn an_archive_switches_its_layout_under_all_features() {
    passes("0 features=all switch=600 load=light seconds=3 damage=none");
}

#[test]
fn faults_meet_slow_pulses() {
    passes("--seeds 0..2 theme=members load=light pulses=few");
}

#[test]
#[ignore = "slow"]
fn many_seeds_pass() {
    passes("--seeds 5..19");
    passes("--seeds 40..70 features=none load=light");
    passes("--seeds 70..74 features=all load=light");
    passes("--seeds 76..80 features=none");
    passes("--seeds 4..10 nodes=1");
}

#[test]
#[ignore = "slow"]
fn the_hard_plans_pass() {
    PLANS.iter().for_each(|plan| passes(&format!("0 extras=none think=200 scenario={plan}")));
}

#[test]
fn small_scenes_pass() {
    passes("0 scene=all nodes=11 groups=16 sessions=200");
}

#[test]
#[ignore = "slow"]
fn one_sick_node_does_not_harm_the_others() {
    passes("0 scene=sick groups=12 sessions=200");
}

#[test]
fn the_cluster_adapts_to_lasting_cuts() {
    let cuts = "scenario=lasting-cuts load=light clients=6";
    passes(&format!("0 extras=none nodes=3 {cuts}"));
    // Such slow clients leave the groups idle.
    passes(&format!("1 extras=none nodes=3 {cuts} think=3000"));
    passes(&format!("2 extras=none nodes=3 {cuts} think=3000"));
}
