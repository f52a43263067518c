//! Starts cargo-nextest, which runs each test in its own process. `.config/nextest.toml` has its
//! settings.

use std::cmp::Reverse;
use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::cargo;
use crate::times::Timing;

const INSTALL: [&str; 3] = ["install", "--locked", "cargo-nextest@0.9.143"];
/// The report of the last run.
const REPORT: &str = "target/nextest/default/junit.xml";
/// The lines of each panic that the end of a failed run repeats.
const PANIC_LINES: usize = 6;

/// Builds the tests, and returns the command that runs them. That command needs no lock of cargo,
/// so other builds can run beside it.
///
/// # Errors
/// If cargo-nextest is missing and may not be installed, or the build fails.
pub(crate) fn command(root: &Path, may_install: bool) -> Result<Command, String> {
    if !cargo::succeeds(&mut cargo::command(root, &["nextest", "--version"])) {
        if !may_install {
            return Err(format!("cargo-nextest is missing: cargo {}", INSTALL.join(" ")));
        }
        cargo::run(&mut cargo::command(root, &INSTALL))?;
    }
    let list = ["nextest", "list", "--list-type=binaries-only", "--message-format=json"];
    let binaries = cargo::output(cargo::command(root, &list).args(cargo::ALL_TESTS))?;
    let file = cargo::target(root).join("test-binaries.json");
    fs::write(&file, binaries).map_err(|error| format!("{}: {error}", file.display()))?;
    let mut command = cargo::command(root, &["nextest", "run", "--binaries-metadata"]);
    command.arg(file).arg(r#"--config=target."cfg(unix)".runner="tools/xtask/isolate""#);
    Ok(command)
}

/// The tests of the last run, the slowest first.
///
/// # Errors
/// If its report cannot be read.
pub(crate) fn timings(root: &Path) -> Result<Vec<Timing>, String> {
    let report = fs::read_to_string(root.join(REPORT));
    let report = report.map_err(|error| format!("{REPORT}: {error}"))?;
    parse_report(&report).ok_or_else(|| format!("{REPORT}: a test lacks its name or its time"))
}

/// Where and why each test of the last run has panicked. Its output has that too, but behind the
/// logs of its servers.
pub(crate) fn panics(root: &Path) -> Vec<String> {
    parse_panics(&fs::read_to_string(root.join(REPORT)).unwrap_or_default())
}

pub(crate) fn parse_panics(junit: &str) -> Vec<String> {
    let panic = |failure: &str| {
        let (text, _) = failure.split_once('>')?.1.split_once("</failure>")?;
        let lines = text.lines().take_while(|line| !line.starts_with("stack backtrace"));
        let text = lines.take(PANIC_LINES).collect::<Vec<_>>().join("\n");
        let entities = [("lt", "<"), ("gt", ">"), ("apos", "'"), ("quot", "\""), ("amp", "&")];
        Some(
            entities
                .iter()
                .fold(text, |text, (name, sign)| text.replace(&format!("&{name};"), sign)),
        )
    };
    junit.split("<failure").skip(1).filter_map(panic).collect()
}

pub(crate) fn parse_report(junit: &str) -> Option<Vec<Timing>> {
    let mut timings = Vec::new();
    for case in junit.split("<testcase").skip(1) {
        let (tag, _) = case.split_once('>')?;
        let attribute = |name: &str| tag.split_once(&format!(" {name}=\""))?.1.split('"').next();

        let name = format!("{} {}", attribute("classname")?, attribute("name")?);
        let elapsed = Duration::try_from_secs_f64(attribute("time")?.parse().ok()?).ok()?;
        timings.push(Timing { name, elapsed });
    }

    timings.sort_by_key(|timing| Reverse(timing.elapsed));
    Some(timings)
}
