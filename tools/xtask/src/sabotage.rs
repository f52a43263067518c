//! Tests of the checkers: with a rule broken on purpose, the simulator must find a violation.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cargo;
use crate::runner::{Lane, Test};

/// The name of [`build`] among the tests.
pub(crate) const BUILD: &str = "build::sabotage";
/// The beginning of these tests' names.
pub(crate) const PREFIX: &str = "sabotage::";
/// The bugs that most seeds reveal. `cargo sabotage all` also looks for the rare ones, which take
/// hundreds of seeds.
const BUGS: [&str; 16] = [
    "VoteBeforeDurable",
    "AcceptBeforeDurable",
    "CountOwnBeforeDurable",
    "VoteTwice",
    "CutBehindAppend",
    "ReadBeforeOwnCommit",
    "SayBeforeDurable",
    "BelieveBeforeDurable",
    "AnswerWithoutRound",
    "ForgetProducers",
    "SkipNewestChunk",
    "KeepEarlierRecords",
    "MergeKeepsOldest",
    "RemoveMergedEarly",
    "SkipLastUnarchived",
    "KeepDeletedObjects",
];
/// A search ends at the first seed that reveals its bug.
const SEEDS: &str = "0..100";

/// A test for each bug. They run after [`build`].
pub(crate) fn tests(root: &Path) -> Vec<Test> {
    let test = |bug: &&str| {
        let mut command = Command::new(place(root).join("debug/starcite-sim"));
        command.args(["--sabotage", bug, "--seeds", SEEDS, "--threads", "1", "load=light"]);
        command.current_dir(root);
        let test = Test::of_command(&format!("{PREFIX}{bug}"), command, Lane::Idle);
        Test { after: Some(BUILD), ..test }
    };
    BUGS.iter().map(test).collect()
}

/// Builds the simulator with the feature `sabotage`.
pub(crate) fn build(root: &Path) -> Test {
    let mut build = cargo::variant_command(root, "starcite-sim", &place(root));
    build.args(["--features", "starcite-sim/sabotage"]);
    Test::of_command(BUILD, build, Lane::Normal)
}

fn place(root: &Path) -> PathBuf {
    cargo::target(root).join("sabotage")
}
