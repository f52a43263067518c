//! The two applications from which the recipes are taken.

use std::path::PathBuf;
use std::process::Command;

use services::python_requirements;

use super::{Program, Reader, source, write_programs};
use crate::harness::browser::Browser;
use crate::harness::directory::Directory;
use crate::harness::server::free_port;
use crate::harness::sources::sources;

pub(super) fn backend_packages() -> PathBuf {
    python_requirements(&source("../../docs/examples/python-backend/requirements.txt"))
}

/// Runs tests that start their own server.
fn check(command: &mut Command) {
    let data = Directory::for_server();
    command.env("STARCITE", env!("CARGO_BIN_EXE_starcite")).env("TMPDIR", data.path());
    assert!(Program::start(command).has_succeeded(), "{command:?}");
}

#[test]
#[ignore = "needs Chromium and Node.js"]
fn the_product_works_in_a_browser() {
    Browser::install();
    let reader = Reader::new("product", &[]);
    check(&mut reader.command(source("tests/ecosystem/manual/product.mjs").to_str().unwrap()));
}

#[test]
#[ignore = "needs Node.js"]
fn the_product_passes_its_own_tests() {
    let reader = Reader::new("product", &[("4010", free_port())]);
    // A time limit must survive a garbage collection.
    let collecting = "--expose-gc --import=data:text/javascript,setInterval(gc,500).unref()";
    check(reader.command("chat.test.ts").env("NODE_OPTIONS", collecting));
}

#[test]
#[ignore = "needs Python"]
fn the_python_backend_passes_its_own_tests() {
    let folder = Directory::new();
    write_programs("python-backend", folder.path(), &[("4010", free_port())]);
    let packages = std::env::join_paths([sources("python"), backend_packages()]).unwrap();
    let mut pytest = Command::new("python3");
    pytest.args(["-m", "pytest", "-q"]).env("PYTHONPATH", packages);
    check(pytest.current_dir(folder.path()));
}
