//! The three tiers of the gate: `check` and `ci` run the quick tests, and `full` the ignored ones.

use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::thread;

use crate::released::{self, Profile};
use crate::{cargo, drill, gate, nextest, sabotage, selection, times, tree};

/// The default seed of drills and property tests. It is fixed, so that only a change of the code
/// changes a result.
const SEED: u64 = 1;
const SEED_VARIABLES: [&str; 3] = ["IT_SEED", "DRILL_SEED", "PROPTEST_RNG_SEED"];

const NEEDS_RELEASE: &str = "needs the last release";
/// The tests that `--short` leaves out, as filters of nextest. Those of the product are slow
/// variants of other tests, or count the messages that a request costs.
const LONG_TESTS: [&str; 22] = [
    "test(/^storage::space::.*_records_exceed_the_reserve$/)",
    "(package(starcite-bench) - test(/_the_checks_of_the_client$/))",
    "test(/^storage::io_paths::black_box_tests_/)",
    "test(/_cancellation_on_the_newest_python$/)",
    "test(/^upgrades_then_archive::/)",
    "(binary(slow) & test(/::s3$|^storage::(evicting|archive_faults)::v1::/))",
    "test(/^storage::layouts::reconciling::.*::postgres$/)",
    "test(/::very_large_events$/)",
    "test(/^kills::killed_nodes_with_many_cores_/)",
    "test(/^storage::disasters::all_nodes_with_backups_and_/)",
    "test(/_far_behind_recovers_(after_deletions_|once_)/)",
    "test(/^ecosystem::openapi::clients::in_(java|python)$/)",
    "test(/^storage::restoring::.*(layout_v1|postgres)$/)",
    "test(/^storage::restoring::round_trip::large::/)",
    "test(/^storage::layouts::threads::(v1::|.*_in_postgres$)/)",
    "test(/^storage::memory::a_start_after_a_kill_/)",
    "test(/^tests::ailments::no_(ailment_in_any_role|two_ailments)_/)",
    "test(/^sick::a_sick_node_/)",
    "test(/^overload::three_nodes_/)",
    "test(/^cluster::cores::/)",
    "test(/::the_api_server_accepts_each_upgrade$/)",
    "(test(/^cluster::read_rounds::/) - test(/_rights_and_life$|_replays_a_long_answer$/))",
];
/// How many tests `full` lists with their times.
const SLOWEST_TESTS: usize = 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    Check,
    Ci,
    Full,
}

/// A run of a tier, as the command line describes it.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Plan<'a> {
    /// Parts of the names of the tests to run, ignored or not; none for the whole tier.
    names: Vec<&'a str>,
    seed: u64,
    jobs: Option<NonZeroUsize>,
    may_install: bool,
    /// Whether to leave out [`LONG_TESTS`], and the search for deliberate bugs, which takes a
    /// second build of the simulator.
    is_short: bool,
    /// The released server, if it need not be built.
    old: Option<PathBuf>,
}

/// # Errors
/// If the arguments are wrong, or a check fails.
pub(crate) fn run(root: &Path, tier: Tier, words: &[&str]) -> Result<(), String> {
    let plan = Plan::parse(tier, words)?;
    match tier {
        Tier::Check if plan.names.is_empty() => plan.test(root, &["test", "--workspace", "--lib"]),
        Tier::Check | Tier::Ci => plan.test(root, &test_all()),
        Tier::Full => plan.test_ignored(root),
    }
}

impl<'a> Plan<'a> {
    /// # Errors
    /// If a flag is unknown in this tier, or lacks its value.
    pub(crate) fn parse(tier: Tier, words: &[&'a str]) -> Result<Plan<'a>, String> {
        let (old, words) =
            if tier == Tier::Full { drill::old_binary(words)? } else { (None, words.to_vec()) };
        let mut plan = Plan {
            names: Vec::new(),
            seed: SEED,
            jobs: None,
            may_install: false,
            is_short: false,
            old,
        };
        let mut words = words.into_iter();
        while let Some(word) = words.next() {
            let mut value = || words.next().unwrap_or_default();
            let no_number = |_| format!("`{word}` needs a number");
            match word {
                "--seed" => plan.seed = value().parse().map_err(no_number)?,
                "--jobs" => plan.jobs = Some(value().parse().map_err(no_number)?),
                "--install" if tier == Tier::Full => plan.may_install = true,
                "--short" if tier == Tier::Full => plan.is_short = true,
                _ if word.starts_with('-') => return Err(format!("unknown flag `{word}`")),
                _ => plan.names.push(word),
            }
        }
        Ok(plan)
    }

    fn test(&self, root: &Path, words: &[&str]) -> Result<(), String> {
        let mut command = cargo::command(root, words);
        command.args(["--no-fail-fast", "--"]);
        if self.names.is_empty() {
            gate::run(root, gate::FAST)?;
        } else {
            selection::named(selection::list(root, words)?, &self.names)?;
            command.arg("--include-ignored");
        }
        self.start(command)
    }

    fn test_ignored(&self, root: &Path) -> Result<(), String> {
        let mut stages = Vec::new();
        let mut command =
            times::measure(&mut stages, "build", || nextest::command(root, self.may_install))?;
        let mut all = selection::list(root, &test_all())?;
        if !self.is_short {
            all.push(sabotage::NAME.to_owned());
        }
        let named = selection::named(all, &self.names)?.into_iter();
        let (searches, tests): (Vec<_>, Vec<_>) = named.partition(|it| it == sabotage::NAME);

        let files = tree::read(root)?;
        let is_run = |function: &&str| tests.iter().any(|test| test.ends_with(function));
        let mut old = self.old.clone();
        if old.is_none() && selection::ignored_for(&files, NEEDS_RELEASE).iter().any(is_run) {
            let build = || released::build(root, Profile::Debug);
            old = times::measure(&mut stages, "build of the last release", build)?;
        }
        command.envs(old.iter().map(|old| ("DRILL_OLD_BINARY", old)));
        if self.names.is_empty() {
            let mut filter = runnable(&files, old.as_deref());
            if self.is_short {
                let long = LONG_TESTS.join(" - ");
                println!(
                    "left out, as --short says: {}, {}",
                    sabotage::NAME,
                    LONG_TESTS.join(", ")
                );
                filter += &format!(" - {long}");
            }
            command.args(["--run-ignored=only", "--filterset", &filter]);
        } else {
            command.arg("--run-ignored=all");
        }

        // Tests wait much of their time, so the further builds run beside them.
        let mut side_stages = Vec::new();
        let results = thread::scope(|scope| {
            let run_tests = || {
                let result = times::measure(&mut stages, "tests", || self.start(command));
                result.map_err(|error| [nextest::panics(root), vec![error]].concat().join("\n\n"))
            };
            let tests = (!tests.is_empty()).then(|| scope.spawn(run_tests));

            let mut results = Vec::new();
            if !searches.is_empty() {
                let name = "search for deliberate bugs, beside the tests";
                results.push(times::measure(&mut side_stages, name, || sabotage::search(root)));
            }
            if self.names.is_empty() {
                let name = "documentation, beside the tests";
                results.push(times::measure(&mut side_stages, name, || document(root)));
            }
            if let Some(tests) = tests {
                results.insert(0, tests.join().expect("the thread only runs a command"));
            }
            results
        });
        let failures: Vec<String> = results.into_iter().filter_map(Result::err).collect();
        // The output of a failed run ends with the failure, and so has no times.
        if !failures.is_empty() {
            return Err(failures.join("\n"));
        }

        if !tests.is_empty() {
            let mut slowest = nextest::timings(root)?;
            slowest.truncate(SLOWEST_TESTS);
            times::print("the slowest tests", &slowest);
        }
        stages.append(&mut side_stages);
        times::print("the stages of `full`", &stages);
        Ok(())
    }

    fn start(&self, mut command: Command) -> Result<(), String> {
        println!("the tests run with --seed {}", self.seed);
        command.envs(SEED_VARIABLES.map(|name| (name, self.seed.to_string())));
        command.envs(self.may_install.then_some(("TEST_INSTALL", "1")));
        command.args(self.jobs.map(|jobs| format!("--test-threads={jobs}")));
        cargo::run(command.args(&self.names))
    }
}

fn test_all() -> Vec<&'static str> {
    [&["test"][..], &cargo::ALL_TESTS].concat()
}

/// A filter of nextest that leaves out the tests whose prerequisite a machine may lack, and prints
/// their names. All other tests fail without theirs.
fn runnable(files: &[tree::File], released: Option<&Path>) -> String {
    let optional = [
        ("needs Go", cargo::succeeds(Command::new("go").arg("version"))),
        // Most distributions have version 2 alone.
        ("needs root and cgroups v1", Path::new("/sys/fs/cgroup/blkio").is_dir()),
        // Only a clone without the commit lacks it. A failed build is a failure.
        (NEEDS_RELEASE, released.is_some()),
    ];
    let mut filter = "all()".to_owned();
    for (reason, _) in optional.iter().filter(|(_, is_present)| !is_present) {
        for function in selection::ignored_for(files, reason) {
            println!("left out: {function} {reason}");
            filter += &format!(" - test(/::{function}$/)");
        }
    }
    filter
}

/// Tests the examples and the links of the code's documentation.
fn document(root: &Path) -> Result<(), String> {
    let mut command = cargo::command(root, &["test", "--workspace", "--doc", "--quiet"]);
    command.env("RUSTDOC", root.join("tools/xtask/rustdoc"));
    cargo::output(command.env("DOC_DIR", cargo::target(root).join("doc"))).map(drop)
}
