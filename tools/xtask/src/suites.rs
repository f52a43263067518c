//! Builds the test binaries, and lists their tests.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cargo;
use crate::runner::{Lane, Test};

/// The test of the documentation's examples and links.
pub(crate) const DOCUMENTATION: &str = "doc::examples_and_links";
/// All test binaries but those of the bench and the drills. Excluding a package instead would give
/// the dependencies other features, and `full` would compile them again.
pub(crate) const CI_TARGETS: &[&str] = &[
    "--lib",
    "--bin=starcite",
    "--bin=starcite-sim",
    "--bin=starcite-xtask",
    "--test=it",
    "--test=stores",
];

/// A test binary.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    /// The first part of its tests' names: `it`, `faults`, `stores`, or a crate such as `shard`.
    pub(crate) name: String,
    pub(crate) binary: PathBuf,
    /// The directory of its package, in which cargo would run it.
    pub(crate) package: PathBuf,
}

/// Builds and lints these targets of cargo, or all if none is named; returns their tests.
///
/// # Errors
/// If the build fails.
pub(crate) fn tests(root: &Path, targets: &[&str]) -> Result<Vec<Test>, String> {
    let mut tests = Vec::new();
    for suite in build(root, targets)? {
        let lane = if suite.name == "sim" { Lane::Idle } else { Lane::Normal };
        tests.extend(suite.names()?.iter().map(|name| suite.test(name, lane)));
    }
    let mut documentation = cargo::test_command(root, &["--doc"]);
    documentation.env("RUSTDOC", root.join("tools/xtask/rustdoc"));
    documentation.env("DOC_DIR", cargo::target(root).join("doc"));
    tests.push(Test::of_command(DOCUMENTATION, documentation, Lane::Idle));
    Ok(tests)
}

fn build(root: &Path, targets: &[&str]) -> Result<Vec<Suite>, String> {
    let directory = cargo::target(root).join("gate");
    let path = directory.join("build.json");
    let explain = |error: std::io::Error| format!("{}: {error}", path.display());
    let messages = fs::create_dir_all(directory).and_then(|()| File::create(&path));
    let words = ["--no-run", "--quiet", "--message-format=json-render-diagnostics"];
    let mut command = cargo::test_command(root, &words);
    cargo::run(command.args(targets).stdout(messages.map_err(explain)?))?;
    let messages = fs::read_to_string(&path).map_err(explain)?;
    let suites: Vec<Suite> = messages.lines().filter_map(Suite::of_message).collect();
    if suites.is_empty() {
        return Err(format!("{} names no test binary", path.display()));
    }
    Ok(suites)
}

impl Suite {
    /// The test binary that a line of cargo's JSON output announces, if any.
    pub(crate) fn of_message(line: &str) -> Option<Suite> {
        let profile = line.split_once(r#""profile":{"#)?.1.split_once('}')?.0;
        if !profile.contains(r#""test":true"#) {
            return None;
        }
        let name = match text(line.split_once(r#""target":{"#)?.1, "name")? {
            "starcite" => "cli",
            name => name.trim_start_matches("starcite").trim_start_matches(['-', '_']),
        };
        Some(Suite {
            name: name.to_owned(),
            binary: text(line, "executable")?.into(),
            package: Path::new(text(line, "manifest_path")?).parent()?.to_owned(),
        })
    }

    /// The names of its tests.
    ///
    /// # Errors
    /// If the binary does not list them.
    pub(crate) fn names(&self) -> Result<Vec<String>, String> {
        let output = Command::new(&self.binary).args(["--list", "--format=terse"]).output();
        let output = output.ok().filter(|output| output.status.success());
        let output = output.ok_or_else(|| format!("{} lists no tests", self.binary.display()))?;
        let list = String::from_utf8_lossy(&output.stdout);
        Ok(list.lines().filter_map(|line| line.strip_suffix(": test")).map(str::to_owned).collect())
    }

    /// One of its tests, in a process of its own.
    pub(crate) fn test(&self, name: &str, lane: Lane) -> Test {
        let mut command = Command::new(&self.binary);
        // With one thread the harness would leave its line open for the test's first one.
        command.args(["--exact", name, "--nocapture", "--test-threads=2"]);
        command.current_dir(&self.package).env("CARGO_MANIFEST_DIR", &self.package);
        Test {
            name: format!("{}::{name}", self.name),
            command,
            lane,
            has_harness: true,
            after: None,
        }
    }
}

/// The first text member with this key. Names and paths have no characters that JSON escapes.
fn text<'a>(json: &'a str, key: &str) -> Option<&'a str> {
    Some(json.split_once(&format!(r#""{key}":""#))?.1.split_once('"')?.0)
}
