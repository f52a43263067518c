//! The stages of the gate that run no tests, and the commands that consist of them.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::{cargo, documents, tidy, times, tree};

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
    /// Checks the code rules, and that generated documents are current.
    Tidy,
    /// Generates these documents.
    Documents,
}

const PROGRAMS: Stage = Stage { name: "programs", work: Work::Programs };
const FORMAT: Stage = Stage { name: "format", work: Work::Cargo(&["fmt", "--all", "--check"]) };
const CLIPPY: Stage = Stage {
    name: "clippy",
    work: Work::Cargo(&["clippy", "--workspace", "--all-targets", "--", "-D", "warnings"]),
};
const HOUSE: Stage = Stage { name: "tidy", work: Work::Tidy };
const DOCUMENTS: Stage = Stage { name: "documents", work: Work::Documents };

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
    let mut timings = Vec::new();
    for stage in stages {
        println!("== {}", stage.name);
        times::measure(&mut timings, stage.name, || stage.run(root))
            .map_err(|reason| format!("stage `{}` failed: {reason}", stage.name))?;
    }

    times::print("times", &timings);
    println!("xtask: all {} stages passed", timings.len());
    Ok(())
}

impl Stage {
    fn run(&self, root: &Path) -> Result<(), String> {
        match self.work {
            Work::Programs => programs(),
            Work::Cargo(words) => cargo::run(&mut cargo::command(root, words)),
            Work::Tidy => house(root),
            Work::Documents => documents::write(root),
        }
    }
}

/// The build needs more than Rust. Without these programs it fails late, with an unclear message.
///
/// # Errors
/// The first one that is missing.
fn programs() -> Result<(), String> {
    let needed: [(&[&str], &str); 4] = [
        (&["git"], "git is missing: glommio's build script calls it and panics without"),
        (&["cc"], "a C compiler is missing: the bundled liburing is compiled with it"),
        (&["cargo", "clippy"], "clippy is missing: rustup component add clippy"),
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
