//! Tests of the simulator itself.

mod admin;
mod ailments;
mod archive;
mod disk;
mod enumerate;
mod erasure;
mod features;
mod gate;
mod pieces;
mod plans;
mod raft;
mod regressions;
mod world;

// It only enables features, so Cargo would call it unused.
use ::features as _;

use crate::base::count::{Counters, Reached};
use crate::options::command::parse;
use crate::runner::try_run;

/// The seeds within which [`reaches`] must reach its states.
const SEEDS_MAX: u64 = 100;

/// Runs the seeds of a command line, each of which must pass. Returns the sum of their counts.
fn counts_of(line: &str) -> Counters {
    let words: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
    let (plan, mut counters) = (parse(&words).expect("a plan"), Counters::new());
    for seed in plan.first..plan.end {
        let replay = format!("cargo sim {seed} {}", plan.changes.join(" "));
        let report = try_run(plan.options(seed).expect("options"), false);
        let report = report.unwrap_or_else(|what| panic!("{replay}: {what}"));
        assert!(report.findings.is_empty(), "{replay}: {report}");
        counters.add(&report.counters);
    }
    counters
}

/// Runs one seed after the other, until each state has occurred. Any change to the shard changes
/// what a seed does, so no test relies on one seed. The options should make the states likely.
fn reaches(options: &str, states: &[Reached]) {
    let mut missing = states.to_vec();
    let is_complete = finds(options, |run| {
        missing.retain(|state| run.reached(*state) == 0);
        missing.is_empty()
    });
    assert!(is_complete, "cargo sim --seeds 0..{SEEDS_MAX} {options} never reaches {missing:?}");
}

/// Whether the counts of some seed meet a condition. All runs until then must pass.
#[must_use]
fn finds(options: &str, mut is_wanted: impl FnMut(&Counters) -> bool) -> bool {
    (0..SEEDS_MAX).any(|seed| {
        println!("cargo sim {seed} {options}");
        is_wanted(&counts_of(&format!("{seed} {options}")))
    })
}
