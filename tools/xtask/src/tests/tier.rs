//! Which tests a tier runs, and how it counts them.

use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use services::TempDir;

use crate::record::Record;
use crate::report::Report;
use crate::runner::{Ended, Lane, Outcome, Test};
use crate::slow;
use crate::tier::{Plan, Tier};

const STATE: u64 = 5;

fn ended(name: &str, outcome: Outcome, seconds: u64) -> Ended {
    let time = Duration::from_secs(seconds);
    Ended { name: name.to_owned(), outcome, time, cpu_time: time / 2, output: PathBuf::new() }
}

fn skipped(reasons: &[&str]) -> Outcome {
    Outcome::Skipped(reasons.iter().map(|reason| (*reason).to_owned()).collect())
}

/// The tests that a plan runs after a run of `ci`, and what it has counted before it runs them.
fn selected(tier: Tier, words: &[&str], state: u64) -> (Vec<String>, String) {
    let results = [
        ended("net::quick", Outcome::Passed, 1),
        ended("shard::slow", Outcome::Passed, 9),
        ended("it::storage::kills", Outcome::Failed("lost".to_owned()), 20),
        ended("it::harness::browser", Outcome::Needs("chromium".to_owned()), 0),
        ended("it::storage::disk", skipped(&["no root"]), 2),
    ];
    let (mut record, directory) = (Record::default(), TempDir::in_memory());
    results.iter().for_each(|ended| record.add(ended, &Tier::Ci.run_name(STATE)));
    let file = directory.path().join("times.tsv");
    record.write(&file).expect("it can be written");
    assert_eq!(Record::read(&file), record);
    let names = results.iter().map(|ended| ended.name.as_str()).chain(["sabotage::Bug"]);
    let tests = names.map(|name| Test::of_command(name, Command::new("true"), Lane::Normal));
    let (plan, mut report) = (Plan::parse(tier, words).expect("it is sound"), Report::default());
    let tests = plan.select(tests.collect(), &Record::read(&file), state, &mut report);
    (tests.into_iter().map(|test| test.name).collect(), report.counts())
}

#[test]
fn full_runs_what_ci_has_left_and_keeps_its_failures() {
    let (tests, counts) = selected(Tier::Full, &[], STATE);
    assert_eq!(tests, ["it::harness::browser", "it::storage::disk", "sabotage::Bug"]);
    assert_eq!(counts, "0 passed, 1 failed, 0 skipped");
}

#[test]
fn full_runs_everything_once_a_file_has_changed() {
    assert_eq!(selected(Tier::Full, &[], STATE + 1).0.len(), 6);
}

#[test]
fn ci_runs_the_longest_test_first() {
    let (tests, _) = selected(Tier::Ci, &[], STATE);
    assert_eq!(
        tests,
        [
            "it::storage::kills",
            "shard::slow",
            "it::harness::browser",
            "it::storage::disk",
            "net::quick"
        ]
    );
}

#[test]
fn a_slow_test_runs_only_in_full_or_by_name() {
    let (module, name) = ("it::storage::layouts::", "it::storage::layouts::any");
    for (tier, words, count) in
        [(Tier::Ci, &[][..], 0), (Tier::Ci, &["any"], 1), (Tier::Full, &[], 1)]
    {
        let tests = vec![Test::of_command(name, Command::new("true"), Lane::Normal)];
        let (plan, mut report) = (Plan::parse(tier, words).unwrap(), Report::default());
        assert_eq!(plan.select(tests, &Record::default(), STATE, &mut report).len(), count);
        assert_eq!(report.counts(), format!("0 passed, 0 failed, {} skipped", 1 - count));
    }
    assert!(!slow::unmatched(&[name].into()).contains(&module));
    assert!(slow::unmatched(&["it::renamed"].into()).contains(&module));
}

#[test]
fn check_counts_slow_tests_as_skipped() {
    let (tests, counts) = selected(Tier::Check, &[], STATE);
    assert_eq!(tests, ["net::quick"]);
    assert_eq!(counts, "0 passed, 0 failed, 1 skipped");
}

#[test]
fn named_tests_run_and_an_unknown_name_fails() {
    let (tests, counts) = selected(Tier::Full, &["--seed", "3", "slow", "typo"], STATE);
    assert_eq!(tests, ["shard::slow"]);
    assert_eq!(counts, "0 passed, 1 failed, 0 skipped");
}

#[test]
fn full_accepts_only_the_skips_that_are_named() {
    let counts = |tier: Tier, name: &str, reasons: &[&str]| {
        let mut report = Report::default();
        report.add(&tier.judge(ended(name, skipped(reasons), 0)));
        report.counts()
    };
    let (accepted, refused) = ("0 passed, 0 failed, 1 skipped", "0 passed, 1 failed, 0 skipped");
    let go = "it::ecosystem::openapi::clients::in_go";
    assert_eq!(counts(Tier::Full, go, &["there is no Go"]), accepted);
    assert_eq!(counts(Tier::Full, go, &["there is no Go", "no root"]), refused);
    assert_eq!(counts(Tier::Full, "it::storage::disk", &["there is no Go"]), refused);
    assert_eq!(counts(Tier::Ci, "it::storage::disk", &["no root"]), accepted);
}

#[test]
fn only_full_installs() {
    assert!(Plan::parse(Tier::Full, &["--install"]).is_ok());
    for wrong in [&["--install"][..], &["--seed"], &["--jobs", "0"], &["--quick"]] {
        assert!(Plan::parse(Tier::Ci, wrong).is_err(), "{wrong:?}");
    }
}
