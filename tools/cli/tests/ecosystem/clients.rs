//! The clients' own tests, linters and type checkers, as their developers run them.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use services::{conda_package, lock, node_project, python_requirements};

use crate::harness::browser::Browser;
use crate::harness::directory::Directory;
use crate::harness::sources::sources;

/// The Python client's tests of the stores for agent frameworks.
const FRAMEWORK_TESTS: [&str; 3] =
    ["tests/test_claude_agent_sdk.py", "tests/test_langgraph.py", "tests/test_pydantic_ai.py"];

/// The newest Python, beside the machine's own, which is the oldest that the client supports.
const NEWEST_PYTHON: &str = "3.15";

/// The Python client's tests of cancellation, which differs between versions of Python.
const CANCELLATION_TESTS: [&str; 2] =
    ["tests/test_cancellation.py", "tests/test_random_cancellation.py"];

/// A copy of a client's sources: what its tools write stays out of them.
fn copied(client: &str) -> (Directory, PathBuf) {
    let (folder, sources) = (Directory::new(), sources(client));
    let place = folder.path().join(client);
    let status = Command::new("cp").arg("-r").arg(sources).arg(&place).status();
    assert!(status.expect("there is cp").success());
    (folder, place)
}

/// Runs a command in a client's folder, with the server that it is to test.
fn check(folder: &Path, words: &[&str], packages: Option<&Path>) {
    let mut command = Command::new(words[0]);
    command.args(&words[1..]).current_dir(folder).env("STARCITE", env!("CARGO_BIN_EXE_starcite"));
    // The clients' tests keep their servers' data there.
    let temporary = Directory::for_server();
    command.env("TMPDIR", temporary.path());
    if let Some(packages) = packages {
        command.env("PYTHONPATH", packages);
    }
    // The output is not collected, so that a test that is killed still shows how far it came.
    let status = command.status().expect("there are Node and Python");
    assert!(status.success(), "{words:?} has ended with {status}");
}

/// Runs a script of the JavaScript client's package.
fn check_javascript(script: &str) {
    let modules = node_project(&sources("typescript"));
    let (_directory, folder) = copied("typescript");
    // A developer's own modules may be there already.
    let _ = std::fs::remove_dir_all(folder.join("node_modules"));
    std::os::unix::fs::symlink(modules, folder.join("node_modules")).expect("there is none");
    check(&folder, &["npm", "run", script], None);
}

#[test]
#[ignore = "needs Node.js"]
fn the_client_for_javascript_passes_its_linter_formatter_and_type_checker() {
    check_javascript("lint");
}

#[test]
#[ignore = "needs Node.js"]
fn the_client_for_javascript_passes_its_tests() {
    check_javascript("test:node");
}

#[test]
#[ignore = "needs Chromium and Node.js"]
fn the_client_for_javascript_passes_its_tests_in_a_browser() {
    Browser::install();
    check_javascript("test:browser");
}

#[test]
#[ignore = "needs the last release"]
fn the_client_for_javascript_works_with_a_server_before_its_upgrade() {
    assert!(services::released_binary().is_file());
    check_javascript("test:released");
}

/// Runs modules of Python in the client's folder. The checks are several tests, because together
/// they come close to the gate's time limit for one test.
fn check_python(commands: &[&[&str]]) {
    let packages = python_requirements(&sources("python").join("requirements-dev.txt"));
    let (_directory, folder) = copied("python");
    for &words in commands {
        check(&folder, &[&["python3", "-m"][..], words].concat(), Some(&packages));
    }
}

/// The folder of mypy's cache, and a lock for it. Most of mypy's time goes to the frameworks, which
/// are the same for the client and the manual, and do not change between runs.
pub(super) fn mypy_cache() -> (&'static str, File) {
    (concat!(env!("CARGO_TARGET_TMPDIR"), "/mypy"), lock("mypy"))
}

#[test]
#[ignore = "needs Python"]
fn the_client_for_python_passes_its_linter_and_type_checker() {
    let (cache, _lock) = mypy_cache();
    let mypy = ["mypy", "--cache-dir", cache, "."];
    check_python(&[&["ruff", "check", "."], &["ruff", "format", "--check", "."], &mypy]);
}

#[test]
#[ignore = "needs Python"]
fn the_client_for_python_passes_its_tests() {
    let others = FRAMEWORK_TESTS.iter().chain(&CANCELLATION_TESTS);
    let ignored: Vec<String> = others.map(|file| format!("--ignore={file}")).collect();
    let ignored: Vec<&str> = ignored.iter().map(String::as_str).collect();
    check_python(&[&[["pytest", "-q"].as_slice(), ignored.as_slice()].concat()]);
}

#[test]
#[ignore = "needs Python"]
fn the_client_for_python_passes_its_tests_with_frameworks() {
    check_python(&[&[["pytest", "-q"].as_slice(), FRAMEWORK_TESTS.as_slice()].concat()]);
}

#[test]
#[ignore = "needs Python"]
fn the_client_for_python_survives_cancellation() {
    check_python(&[&[["pytest", "-q"].as_slice(), CANCELLATION_TESTS.as_slice()].concat()]);
}

#[test]
#[ignore = "needs Python"]
fn the_client_for_python_survives_cancellation_on_the_newest_python() {
    let python = conda_package("python", NEWEST_PYTHON).join("bin/python");
    let python = python.to_str().expect("the path is UTF-8");
    let (_directory, folder) = copied("python");

    // The machine's packages are compiled for its own Python. Pip skips those that this one has.
    let pip = [python, "-m", "pip", "install", "--quiet", "--constraint=requirements-dev.txt"];
    let packages = ["cryptography", "fastapi", "httptools", "httpx", "PyJWT", "pytest", "uvicorn"];
    check(&folder, &[pip.as_slice(), packages.as_slice()].concat(), None);

    let pytest = [python, "-m", "pytest", "-q"];
    check(&folder, &[pytest.as_slice(), CANCELLATION_TESTS.as_slice()].concat(), None);
}
