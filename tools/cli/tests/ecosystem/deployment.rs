//! The files of `tools/package` that run a server in a container or behind a proxy.
//!
//! In reading order: `image` stands in for a container engine, `release` renders the Helm chart,
//! `kubernetes` runs its pods, `load` sends requests to them, and `operator` enters the manual's
//! commands. The other modules are tests.

mod chart;
mod compose;
mod containers;
mod disasters;
mod image;
mod kubernetes;
mod load;
mod operator;
mod pods;
mod proxies;
mod release;
mod upgrades;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;
use services::Namespace;

/// A path from the top of the source tree.
fn source(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn shipped(name: &str) -> String {
    fs::read_to_string(source("tools/package").join(name)).expect("the file is shipped")
}

/// Runs a command. Returns its output, or all that it printed if it fails.
fn output(command: &mut Command) -> Result<String, String> {
    let output = command.output().map_err(|error| format!("{command:?}: {error}"))?;
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    if output.status.success() {
        return Ok(text);
    }
    Err(format!("{}: {text}{}", output.status, String::from_utf8_lossy(&output.stderr)))
}

/// Configures the network of this thread.
fn ip(arguments: &str) {
    output(Command::new("ip").args(arguments.split(' '))).expect(arguments);
}

/// Runs a test in a network of its own, in which the shipped port numbers are free.
fn in_own_network(test: impl FnOnce() + Send) {
    let namespace = Namespace::new().expect("the machine allows network namespaces");
    let test = || {
        ip("link set lo up");
        test();
    };
    namespace.inside(test).expect("the namespace can be entered");
}

/// Python with kubernetes-validate and its parser for YAML.
fn python() -> Command {
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", services::python_package("kubernetes-validate", "1.37.0"));
    python
}

/// The documents of a YAML file.
fn documents(file: &Path) -> Vec<Value> {
    let program = "import json, sys, yaml; \
                   print(json.dumps([it for it in yaml.safe_load_all(open(sys.argv[1])) if it]))";
    let json = output(python().args(["-c", program]).arg(file)).expect("the file is YAML");
    serde_json::from_str(&json).expect("Python prints JSON")
}

/// The elements of a list that may be absent.
fn list(value: &Value) -> &[Value] {
    assert!(value.is_array() || value.is_null(), "{value} is no list");
    value.as_array().map_or(&[], Vec::as_slice)
}

/// The strings of a list that may be absent.
fn words(value: &Value) -> Vec<&str> {
    list(value).iter().map(text).collect()
}

#[track_caller]
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_else(|| panic!("{value} is no string"))
}

#[track_caller]
fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is no number"))
}
