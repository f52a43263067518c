//! The three tiers of the gate: `check`, `ci` and `full`. No tier runs a test twice.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, thread};

use crate::record::Record;
use crate::released::{self, Profile};
use crate::report::Report;
use crate::runner::{Ended, Lane, Limits, Outcome, Runner, Test};
use crate::{cargo, drill, gate, sabotage, slow, suites, tree};

/// The suites that `check` leaves out, except for the tests in [`CHECKED`].
const UNCHECKED: [&str; 4] = ["it::", "stores::", "sim::", "doc::"];
const CHECKED: [&str; 6] = [
    "it::api::rest::",
    "it::api::tail::",
    "it::api::runs::",
    "it::storage::release::",
    "it::program::released_names::",
    "stores::events::local::",
];
/// `check` skips a test that has taken longer.
const CHECK_TIME_MAX: Duration = Duration::from_secs(5);

/// The skips that `full` accepts: a part of the test's name, and a part of its reason.
const SKIPS_ALLOWED: [(&str, &str); 4] = [
    ("it::ecosystem::openapi::clients::in_go", "there is no Go"),
    // Only a clone without the commit has no such server. A failed build is a failure.
    ("upgrade", "names no released server"),
    // Most distributions have control groups of version 2 alone.
    ("faults::sick::", "of version 1"),
    ("faults::upkeep::a_slow_disk", "of version 1"),
];

/// The name of the released server's build among the tests.
const RELEASED_BUILD: &str = "build::released";

/// The default seed of drills and property tests. It is fixed, so that only a change of the code
/// changes a result.
const SEED: u64 = 1;

/// The time limits of a test in the normal and the idle lane.
const TIME_MAX: Duration = Duration::from_secs(20 * 60);
const IDLE_TIME_MAX: Duration = Duration::from_secs(40 * 60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    Check,
    Ci,
    Full,
}

/// A run of a tier, as the command line describes it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan {
    tier: Tier,
    /// Parts of the names of the tests to run; none for the whole tier.
    names: Vec<String>,
    seed: u64,
    jobs: Option<NonZeroUsize>,
    may_install: bool,
    /// The released server, if it need not be built.
    old: Option<PathBuf>,
}

/// Runs a tier and prints its report. Returns whether nothing has failed.
///
/// # Errors
/// If the arguments are wrong, or the working tree cannot be read.
pub(crate) fn run(root: &Path, tier: Tier, words: &[&str]) -> Result<bool, String> {
    let plan = Plan::parse(tier, words)?;
    let state = state(root)?;
    let mut report = Report::default();
    plan.run(root, state, &mut report);
    report.print(&format!("cargo xtask {} --seed {}", tier.name(), plan.seed));
    Ok(!report.has_failed())
}

impl Tier {
    fn name(self) -> &'static str {
        match self {
            Tier::Check => "check",
            Tier::Ci => "ci",
            Tier::Full => "full",
        }
    }

    /// The name of a run of this tier in the record.
    pub(crate) fn run_name(self, state: u64) -> String {
        format!("{}-{state:016x}", self.name())
    }

    /// In `full` a skip is a failure, unless it is allowed.
    pub(crate) fn judge(self, ended: Ended) -> Ended {
        let is_allowed = |reason: &&String| {
            SKIPS_ALLOWED
                .iter()
                .any(|(test, why)| ended.name.contains(test) && reason.contains(why))
        };
        let refused = match &ended.outcome {
            Outcome::Skipped(reasons) => reasons.iter().find(|reason| !is_allowed(reason)),
            Outcome::Needs(what) => Some(what),
            Outcome::Passed | Outcome::Failed(_) => None,
        };
        let Some(reason) = refused.filter(|_| self == Tier::Full) else { return ended };
        let outcome = Outcome::Failed(format!("`full` does not allow this skip: {reason}"));
        Ended { outcome, ..ended }
    }
}

impl Plan {
    /// # Errors
    /// If a flag is unknown in this tier, or lacks its value.
    pub(crate) fn parse(tier: Tier, words: &[&str]) -> Result<Plan, String> {
        let (old, words) =
            if tier == Tier::Full { drill::old_binary(words)? } else { (None, words.to_vec()) };
        let mut plan =
            Plan { tier, names: Vec::new(), seed: SEED, jobs: None, may_install: false, old };
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().unwrap_or_default();
            let no_number = |_| format!("`{word}` needs a number");
            match word {
                "--seed" => plan.seed = value().parse().map_err(no_number)?,
                "--jobs" => plan.jobs = Some(value().parse().map_err(no_number)?),
                "--install" if tier == Tier::Full => plan.may_install = true,
                _ if word.starts_with('-') => {
                    return Err(format!("`{}` has no flag `{word}`", tier.name()));
                }
                _ => plan.names.push(word.to_owned()),
            }
        }
        Ok(plan)
    }

    /// Runs the stages. Only a failure that leaves no tests to run ends them early.
    fn run(&self, root: &Path, state: u64, report: &mut Report) {
        let Some(()) = report.stage("programs", |_| gate::programs()) else { return };
        if self.tier != Tier::Full && self.names.is_empty() {
            for stage in gate::STYLE {
                report.stage(stage.name, |_| stage.run(root));
            }
        }
        let builds_all = self.tier == Tier::Full || !self.names.is_empty();
        let targets = if builds_all { &[] } else { suites::CI_TARGETS };
        let Some(mut tests) = report.stage("build", |_| suites::tests(root, targets)) else {
            return;
        };
        tests.extend(sabotage::tests(root));
        let file = cargo::target(root).join("gate/times.tsv");
        let mut record = Record::read(&file);
        if self.tier == Tier::Full {
            let existing: BTreeSet<&str> = tests.iter().map(|test| test.name.as_str()).collect();
            record.retain(|name| existing.contains(name));
            for prefix in slow::unmatched(&existing) {
                report.fail(prefix, "tools/xtask/src/slow.rs lists it, but no test begins with it");
            }
        }
        let mut tests = self.select(tests, &record, state, report);
        let mut runner = self.runner(root);
        if self.tier == Tier::Full {
            self.add_builds(root, &mut tests, &mut runner, report);
        }
        report.stage("tests", |report| {
            println!(
                "{} tests with the seed {}; times go to {}",
                tests.len(),
                self.seed,
                file.display()
            );
            runner.run(tests, |ended| {
                let ended = self.tier.judge(ended);
                record.add(&ended, &self.tier.run_name(state));
                report.add(&ended);
            })?;
            record.write(&file)
        });
    }

    /// The tests to run, the longest first.
    pub(crate) fn select(
        &self,
        mut tests: Vec<Test>,
        record: &Record,
        state: u64,
        report: &mut Report,
    ) -> Vec<Test> {
        if self.tier != Tier::Full {
            tests.retain(|test| !test.name.starts_with(sabotage::PREFIX));
        }
        for name in &self.names {
            if !tests.iter().any(|test| test.name.contains(name)) {
                report.fail(name, "no test of this tier has that in its name");
            }
        }
        let all = tests.len();
        tests.retain(|test| self.includes(&test.name, record, state, report));
        if self.tier == Tier::Full && self.names.is_empty() {
            println!("`ci` has run {} of {all} tests on these files already", all - tests.len());
        }
        let time = |name: &str| record.time(name).unwrap_or_else(|| slow::estimate(name));
        tests.sort_by_key(|test| Reverse(time(&test.name)));
        tests
    }

    /// Whether a test is run. Reports one that counts although it is not run.
    fn includes(&self, test: &str, record: &Record, state: u64, report: &mut Report) -> bool {
        if !self.names.is_empty() {
            return self.names.iter().any(|name| test.contains(name));
        }
        let is_in = |prefixes: &[&str]| prefixes.iter().any(|prefix| test.starts_with(prefix));
        match self.tier {
            Tier::Check if is_in(&UNCHECKED) && !is_in(&CHECKED) => false,
            Tier::Check | Tier::Ci if slow::is_left_to_full(test) => {
                report.leave("they are slow; `cargo xtask full` runs them".to_owned());
                false
            }
            Tier::Check if record.time(test).is_some_and(|time| CHECK_TIME_MAX < time) => {
                let seconds = CHECK_TIME_MAX.as_secs();
                report.leave(format!("they took over {seconds} s; `cargo xtask ci` runs them"));
                false
            }
            Tier::Check | Tier::Ci => true,
            Tier::Full => {
                let has_passed = record.has_passed(test, &Tier::Ci.run_name(state));
                if has_passed == Some(false) {
                    report.fail(test, "it has failed in `ci`, and is not repeated");
                }
                has_passed.is_none()
            }
        }
    }

    /// Adds the builds of the released server and the sabotaged simulator, if the tests need them.
    /// Other tests run meanwhile, since a build cannot keep all cores busy.
    fn add_builds(
        &self,
        root: &Path,
        tests: &mut Vec<Test>,
        runner: &mut Runner,
        report: &mut Report,
    ) {
        if tests.iter().any(|test| test.after == Some(sabotage::BUILD)) {
            // Cargo runs one build at a time, and drills in series wait for the other one.
            tests.insert(0, Test { after: Some(RELEASED_BUILD), ..sabotage::build(root) });
        }
        let is_upgrade = |test: &Test| test.has_harness && test.name.contains("upgrade");
        let mut old = self.old.clone();
        if old.is_none()
            && tests.iter().any(is_upgrade)
            && let Some(Some(released)) =
                report.stage("released", |_| released::prepare(root, Profile::Debug))
        {
            old = Some(released.binary);
            if let Some(build) = released.build {
                tests.insert(0, Test::of_command(RELEASED_BUILD, build, Lane::Normal));
            }
        }
        runner.variables.extend(old.map(|old| ("DRILL_OLD_BINARY", old.display().to_string())));
        for test in tests {
            if is_upgrade(test) {
                test.after = Some(RELEASED_BUILD);
            } else if test.name == suites::DOCUMENTATION {
                // It needs cargo too, and must not hold cargo's lock at the lowest priority.
                test.after = Some(sabotage::BUILD);
            }
        }
    }

    fn runner(&self, root: &Path) -> Runner {
        let seeds = ["IT_SEED", "DRILL_SEED", "PROPTEST_RNG_SEED"];
        let mut variables = seeds.map(|name| (name, self.seed.to_string())).to_vec();
        variables.push(("TEST_TIER", self.tier.name().to_owned()));
        if self.may_install {
            variables.push(("TEST_INSTALL", "1".to_owned()));
        }
        let cores = thread::available_parallelism().map_or(1, NonZeroUsize::get);
        // Tests wait for their servers much of the time. With more, they miss their deadlines.
        let (at_once, extra) = self.jobs.map_or((cores + 2, cores), |jobs| (jobs.get(), 0));
        let target = cargo::target(root);
        Runner {
            directory: target.join("gate").join(self.tier.name()),
            scratch: vec!["/dev/shm".into(), env::temp_dir(), target.join("tmp")],
            variables,
            hides_programs: self.tier != Tier::Full,
            normal: Limits { at_once, extra, time: TIME_MAX },
            idle: Limits { at_once: cores, extra: 0, time: IDLE_TIME_MAX },
        }
    }
}

/// A hash of all files of the working tree. Tests read documents and clients too, not only code.
fn state(root: &Path) -> Result<u64, String> {
    let mut hasher = DefaultHasher::new();
    for file in tree::read(root)? {
        (file.path, file.bytes, file.text).hash(&mut hasher);
    }
    Ok(hasher.finish())
}
