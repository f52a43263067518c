//! Tests of the simulator itself.

mod admin;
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

use crate::base::count::Counters;
use crate::options::command::parse;
use crate::runner::try_run;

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
