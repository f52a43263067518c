//! The stages of the gate, in order. The first failure ends it.

use std::path::Path;
use std::process::{Command, Stdio};
use std::thread::{self, ScopedJoinHandle};
use std::time::{Duration, Instant};

use crate::cargo::{cargo, cargo_aside, cargo_heard};
use crate::{documents, tidy, tree, unsteady};

#[derive(Debug)]
pub(crate) struct Stage {
    name: &'static str,
    work: Work,
}

/// The task of a stage.
#[derive(Debug)]
enum Work {
    /// Checks that the programs needed by the build are installed.
    Programs,
    /// Runs cargo with these arguments.
    Cargo(&'static [&'static str]),
    /// Runs the black-box tests, and at the same time everything that does not need a core of its
    /// own.
    Tests,
    /// Checks the code rules, and that generated documents are current.
    Tidy,
    /// Generates these documents.
    Documents,
}

const PROGRAMS: Stage = Stage { name: "programs", work: Work::Programs };
const FORMAT: Stage = Stage { name: "format", work: Work::Cargo(&["fmt", "--all", "--check"]) };
/// For the commit hook: it checks what the full gate builds.
const CLIPPY: Stage = Stage {
    name: "clippy",
    work: Work::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
};
const HOUSE: Stage = Stage { name: "tidy", work: Work::Tidy };
/// Clippy replaces the compiler here (see `cargo`), so the code is analysed only once.
const BUILD: Stage = Stage { name: "build", work: Work::Cargo(&["test", "--no-run", "--quiet"]) };
const TESTS: Stage = Stage { name: "tests", work: Work::Tests };
const DOCUMENTS: Stage = Stage { name: "documents", work: Work::Documents };

/// The checks that every change must pass.
pub(crate) const FULL: &[Stage] = &[PROGRAMS, FORMAT, HOUSE, BUILD, TESTS];
/// The checks that are fast enough for a commit hook.
pub(crate) const FAST: &[Stage] = &[PROGRAMS, FORMAT, CLIPPY, HOUSE];
/// Only the code rules.
pub(crate) const TIDY: &[Stage] = &[HOUSE];
/// Only the generated documents.
pub(crate) const DOCS: &[Stage] = &[DOCUMENTS];
/// Automatic fixes.
pub(crate) const FIX: &[Stage] = &[
    Stage {
        name: "clippy",
        work: Work::Cargo(&[
            "clippy",
            "--fix",
            "--workspace",
            "--all-targets",
            "--allow-dirty",
            "--allow-staged",
        ]),
    },
    Stage { name: "format", work: Work::Cargo(&["fmt", "--all"]) },
    DOCUMENTS,
];

/// Runs stages in order and prints their times.
///
/// # Errors
/// The failed stage; later ones do not run.
pub(crate) fn run(root: &Path, stages: &[Stage]) -> Result<(), String> {
    let mut times: Vec<(&str, Duration)> = Vec::new();
    for stage in stages {
        println!("== {}", stage.name);
        let start = Instant::now();
        let result = stage.run(root);
        times.push((stage.name, start.elapsed()));
        if let Err(reason) = result {
            print_times(&times);
            return Err(format!("stage `{}` failed: {reason}", stage.name));
        }
    }
    print_times(&times);
    println!("xtask: all {} stages passed", times.len());
    Ok(())
}

fn print_times(times: &[(&str, Duration)]) {
    for (name, time) in times {
        println!("{name:>10} {:7.1} s", time.as_secs_f64());
    }
}

impl Stage {
    fn run(&self, root: &Path) -> Result<(), String> {
        match self.work {
            Work::Programs => programs(),
            Work::Cargo(words) => cargo(root, words),
            Work::Tests => tests(root),
            Work::Tidy => house(root),
            Work::Documents => documents::write(root),
        }
    }
}

/// The build needs more than Rust. Without these programs it fails late, with an unclear message.
fn programs() -> Result<(), String> {
    let needed: [(&[&str], &str); 5] = [
        (&["git"], "git is missing: glommio's build script calls it and panics without"),
        (&["cc"], "a C compiler is missing: the bundled liburing is compiled with it"),
        (&["cargo", "clippy"], "clippy is missing: rustup component add clippy"),
        (
            &["clippy-driver"],
            "clippy-driver is not on the PATH: it is in the directory of cargo-clippy",
        ),
        (&["cargo", "fmt"], "rustfmt is missing: rustup component add rustfmt"),
    ];
    for (words, complaint) in needed {
        let mut command = Command::new(words[0]);
        command.args(&words[1..]).arg("--version");
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        if !command.status().is_ok_and(|status| status.success()) {
            return Err(complaint.to_owned());
        }
    }
    Ok(())
}

fn joined(thread: ScopedJoinHandle<'_, Result<(), String>>) -> Result<(), String> {
    thread.join().map_err(|_| "a thread of this program panicked".to_owned()).flatten()
}

/// Runs the black-box tests with visible output. They wait for servers most of the time, so the
/// other tests run at the same time, and CPU-bound ones at the lowest priority. Their output is
/// shown when they have ended.
fn tests(root: &Path) -> Result<(), String> {
    let aside = |words: &[&str]| cargo_aside(root, words, false);
    let others = || {
        // The drills run one at a time and mostly wait, so they do not come last.
        unsteady::run(aside, &["test", "--no-fail-fast", "--test", "faults", "--test", "stores"])?;
        unsteady::run(
            aside,
            &["test", "--no-fail-fast", "--lib", "--bins", "--exclude", "starcite-sim"],
        )
    };
    let computations = || {
        cargo_aside(root, &["test", "--doc"], true)?.result?;
        cargo_aside(root, &["test", "--bin", "starcite-sim"], true)?.result
    };
    thread::scope(|scope| {
        let beside = [scope.spawn(others), scope.spawn(computations)];
        let result = unsteady::run(|words| cargo_heard(root, words), &["test", "--test", "it"]);
        beside.into_iter().fold(result, |result, thread| result.and(joined(thread)))
    })
}

fn house(root: &Path) -> Result<(), String> {
    let files = tree::read(root)?;
    let mut findings = tidy::check(&files);
    findings.extend(tidy::documents(&files, &documents::all()));
    for finding in &findings {
        println!("{finding}");
    }
    match findings.len() {
        0 => Ok(()),
        count => Err(format!("{count} finding(s)")),
    }
}
