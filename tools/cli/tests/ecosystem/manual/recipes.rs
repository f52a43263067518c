//! The two applications from which the recipes are taken.

use std::fs;
use std::path::PathBuf;
use std::process::Command;

use services::{node_project, python_requirements};

use super::{Program, copy_example, source, with_ports};
use crate::harness::browser::Browser;
use crate::harness::directory::Directory;
use crate::harness::server::free_port;
use crate::harness::sources::{install_client, sources};

pub(super) fn backend_packages() -> PathBuf {
    python_requirements(&source("../../docs/examples/python-backend/requirements.txt"))
}

/// Runs tests that start their own server.
fn check(command: &mut Command) {
    let data = Directory::for_server();
    command.env("STARCITE", env!("CARGO_BIN_EXE_starcite")).env("TMPDIR", data.path());
    assert!(Program::start(command).has_succeeded(), "{command:?}");
}

/// Copies the Next.js application to a folder beside its packages, because Turbopack follows no
/// link that leaves the project.
fn copy_product() -> Directory {
    let example = source("../../docs/examples/product");
    let modules = node_project(&example);
    let app = Directory::below(modules.parent().unwrap());
    let copied = Command::new("cp").arg("-R").arg(example.join(".")).arg(app.path()).status();
    assert!(copied.unwrap().success());

    // Next.js takes the folder of the lock file for the root of the project.
    fs::remove_file(app.path().join("package-lock.json")).unwrap();
    install_client(app.path());

    // A busy machine can keep the server silent for longer than the application waits.
    let clients = app.path().join("lib/starcite.ts");
    let text = fs::read_to_string(&clients).unwrap();
    let (before, after) = text.split_once("silenceMs: 3000").expect("the application has a limit");
    fs::write(&clients, format!("{before}silenceMs: 60_000{after}")).unwrap();
    app
}

#[test]
#[ignore = "needs Chromium and Node.js"]
fn the_product_works_in_a_browser() {
    Browser::install();
    let app = copy_product();
    let script = source("tests/ecosystem/manual/product.mjs");
    check(Command::new("node").arg(script).current_dir(app.path()));
}

#[test]
#[ignore = "needs Node.js"]
fn the_product_passes_its_own_tests() {
    let app = copy_product();
    let tests = app.path().join("test/answer.test.ts");
    let text = fs::read_to_string(&tests).unwrap();
    fs::write(&tests, with_ports(&text, &[("4010", free_port())])).unwrap();

    let mut node = Command::new("node");
    node.arg(tests).current_dir(app.path());
    // A time limit must survive a garbage collection.
    let collecting = "--expose-gc --import=data:text/javascript,setInterval(gc,500).unref()";
    check(node.env("NODE_OPTIONS", collecting));
}

#[test]
#[ignore = "needs Python"]
fn the_python_backend_passes_its_own_tests() {
    let folder = Directory::new();
    copy_example("python-backend", folder.path(), &[("4010", free_port())]);
    let packages = std::env::join_paths([sources("python"), backend_packages()]).unwrap();
    let mut pytest = Command::new("python3");
    pytest.args(["-m", "pytest", "-q"]).env("PYTHONPATH", packages);
    check(pytest.current_dir(folder.path()));
}
