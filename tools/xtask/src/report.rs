//! What a tier prints: slow tests as they end, then all skips and failures, and the counts last.

use std::collections::BTreeMap;
use std::fs;
use std::time::{Duration, Instant};

use crate::runner::{Ended, Outcome};

/// A test that passes in less time gets no line.
const SLOW: Duration = Duration::from_secs(2);
/// How much of a failed test's output is shown.
const LINES_MAX: usize = 120;
const LINE_CHARACTERS_MAX: usize = 1_000;

#[derive(Debug, Default)]
pub(crate) struct Report {
    passed: usize,
    /// Tests and stages, each with the cause.
    failed: Vec<(String, String)>,
    /// The tests that cannot run on this machine, each with the reason.
    skipped: Vec<(String, String)>,
    /// The number of tests that are left to a larger tier, for each reason.
    left: BTreeMap<String, usize>,
    stages: Vec<(&'static str, Duration)>,
}

impl Report {
    /// Runs a stage and notes its time. A failed stage counts as one failure.
    pub(crate) fn stage<T>(
        &mut self,
        name: &'static str,
        work: impl FnOnce(&mut Report) -> Result<T, String>,
    ) -> Option<T> {
        println!("== {name}");
        let began = Instant::now();
        let result = work(self);
        self.stages.push((name, began.elapsed()));
        result.map_err(|cause| self.fail(&format!("stage `{name}`"), &cause)).ok()
    }

    pub(crate) fn fail(&mut self, name: &str, cause: &str) {
        println!("FAILED {name}: {cause}");
        self.failed.push((name.to_owned(), cause.to_owned()));
    }

    /// Counts a test that is left to a larger tier.
    pub(crate) fn leave(&mut self, reason: String) {
        *self.left.entry(reason).or_default() += 1;
    }

    pub(crate) fn add(&mut self, ended: &Ended) {
        let (name, seconds) = (&ended.name, ended.time.as_secs_f64());
        match &ended.outcome {
            Outcome::Passed => {
                self.passed += 1;
                if SLOW <= ended.time {
                    let cpu_seconds = ended.cpu_time.as_secs_f64();
                    println!("ok {seconds:7.1} s, CPU {cpu_seconds:5.1} s  {name}");
                }
            }
            Outcome::Failed(cause) => {
                let output = fs::read(&ended.output).unwrap_or_default();
                println!("---- {name}\n{}", shortened(&String::from_utf8_lossy(&output)));
                let file = ended.output.display();
                self.fail(name, &format!("{cause}, after {seconds:.1} s; output in {file}"));
            }
            Outcome::Skipped(reasons) => self.skipped.push((name.clone(), reasons.join("; "))),
            Outcome::Needs(what) => {
                self.leave(format!("`cargo xtask full` runs them, with {what}"))
            }
        }
    }

    pub(crate) fn has_failed(&self) -> bool {
        !self.failed.is_empty()
    }

    /// Prints the summary. `repeat` is the command that runs a test again, without its name.
    pub(crate) fn print(&self, repeat: &str) {
        println!("== summary");
        for (name, time) in &self.stages {
            println!("{name:>10} {:7.1} s", time.as_secs_f64());
        }
        for (reason, count) in &self.left {
            println!("skipped {count}: {reason}");
        }
        for (name, reason) in &self.skipped {
            println!("skipped {name}: {reason}");
        }
        for (name, cause) in &self.failed {
            println!("FAILED {name}: {cause}");
        }
        if self.has_failed() {
            println!("To run a test with the same seed: {repeat} NAME");
        }
        println!("{}", self.counts());
    }

    pub(crate) fn counts(&self) -> String {
        let skipped = self.skipped.len() + self.left.values().sum::<usize>();
        format!("{} passed, {} failed, {skipped} skipped", self.passed, self.failed.len())
    }
}

/// The beginning and the end of a long output: a panic comes first, and the servers' logs last.
fn shortened(output: &str) -> String {
    let cut = |line: &str| line.chars().take(LINE_CHARACTERS_MAX).collect();
    let mut lines: Vec<String> = output.lines().map(cut).collect();
    if LINES_MAX < lines.len() {
        let middle = LINES_MAX / 2..lines.len() - LINES_MAX / 2;
        let gap = format!("... {} more lines ...", middle.len());
        lines.splice(middle, [gap]);
    }
    lines.join("\n")
}
