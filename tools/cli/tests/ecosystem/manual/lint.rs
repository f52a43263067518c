//! The linters and type checkers of `docs/examples`.

use std::process::Command;

use services::{node_packages, node_project, python_requirements};

use super::recipes::backend_packages;
use super::{provider_packages, source};
use crate::ecosystem::clients::mypy_cache;
use crate::harness::directory::Directory;
use crate::harness::sources::sources;

#[test]
#[ignore = "needs Node.js and Python"]
fn the_examples_pass_their_linters_and_type_checkers() {
    let folder = Directory::new();
    let tools = python_requirements(&sources("python").join("requirements-dev.txt"));
    let (cache, _lock) = mypy_cache();
    let output = Command::new("sh")
        .arg(source("tests/ecosystem/manual/lint.sh"))
        .env("REPOSITORY", source("../.."))
        .env("PROVIDER_MODULES", provider_packages())
        .env("CLIENT_MODULES", node_project(&sources("typescript")))
        .env("LINTER_MODULES", node_packages(&["oxlint@1.101.0"]))
        .env("PYTHONPATH", std::env::join_paths([tools, backend_packages()]).unwrap())
        .env("MYPY_CACHE_DIR", cache)
        .current_dir(folder.path())
        .output()
        .expect("there is a shell");
    let findings = String::from_utf8_lossy(&output.stdout);
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{findings}\n{errors}");
}
