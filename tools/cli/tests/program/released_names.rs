//! The names that the last release shows to users. `released_names/names.txt` lists them, and each
//! must still work.

use std::fs;
use std::process::Command;

use model::config::{self, Environment};
use model::error::Code;
use model::metric::{Metric, OLDER_NAMES};
use serde_json::json;
use services::{node_project, python_requirements};

use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::sources::{copy_package, sources};

const NAMES: &str = include_str!("released_names/names.txt");
const KINDS: [&str; 8] =
    ["command", "variable", "metric", "code", "route", "javascript", "typescript", "python"];

/// The words of the lines of one kind, without the first.
fn released(kind: &str) -> Vec<Vec<&'static str>> {
    let lines = NAMES.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut found = Vec::new();
    for line in lines {
        let words: Vec<&str> = line.split(' ').collect();
        assert!(KINDS.contains(&words[0]), "an unknown kind: {line}");
        if words[0] == kind {
            found.push(words[1..].to_vec());
        }
    }
    assert!(!found.is_empty(), "no line names a {kind}");
    found
}

/// Fails with all lines of a kind that the product no longer has.
#[track_caller]
fn check(kind: &str, is_there: impl Fn(&[&str]) -> bool) {
    let mut lost = released(kind);
    lost.retain(|words| !is_there(words));
    assert!(lost.is_empty(), "released, and gone: {kind} {lost:?}");
}

#[test]
fn commands_and_flags() {
    check("command", |words| {
        let (flags, command): (Vec<&str>, Vec<&str>) =
            words.iter().partition(|word| word.starts_with('-'));
        // `help` refuses an unknown command, which `--help` could take for an argument.
        let output = starcite().arg("help").args(command).output().expect("the binary runs");
        let help = String::from_utf8_lossy(&output.stdout);
        let heads = help.lines().map(str::trim_start).filter(|line| line.starts_with('-'));
        let listed: Vec<&str> =
            heads.flat_map(|line| line.split([' ', ',', '[']).take(3)).collect();
        output.status.success() && flags.iter().all(|flag| listed.contains(flag))
    });
}

#[test]
fn variables() {
    check("variable", |words| {
        let name = words[0];
        // An older name is replaced by today's, or its value is refused.
        let mut environment = Environment::from([(name.to_owned(), "1".to_owned())]);
        let is_refused = config::translate(&mut environment, |_| false).is_err();
        config::variables().chain([&config::TOKEN]).any(|variable| variable.name == name)
            || is_refused
            || !environment.contains_key(name)
    });
}

#[test]
fn metrics_and_their_labels() {
    let names = Metric::ALL.iter().map(|metric| (*metric, metric.name()));
    let names: Vec<(Metric, &str)> = names.chain(OLDER_NAMES.iter().copied()).collect();
    check("metric", |words| {
        let found = names.iter().find(|(_, name)| *name == words[0]);
        found.is_some_and(|(metric, _)| words[1..].iter().all(|it| metric.labels().contains(it)))
    });
}

#[test]
fn error_codes_and_their_statuses() {
    check("code", |words| {
        Code::ALL
            .iter()
            .any(|code| code.name() == words[0] && code.status().to_string() == words[1])
    });
}

#[test]
fn routes() {
    let server = Server::start_with(&[]);
    // `has_route` lacks the APIs with a prefix of their own, so a server must recognize the route.
    let is_served = |method: &str, path: &str| {
        let path = path.replace(['{', '}'], "");
        net::has_route(method, &path) || {
            let response = server.api().call(&Request::new(method, &path).json(&json!({})));
            response.status != 405 && !response.text().to_lowercase().contains(r#""not_found""#)
        }
    };
    check("route", |words| is_served(words[0], words[1]));
    for path in [
        "/v1/contexts/id/other",
        "/openai/v1/conversations/id/other",
        "/v1/stream/__ds/subscriptions/id/other",
    ] {
        assert!(!is_served("POST", path), "a lost route such as {path} would be noticed");
    }
}

#[test]
fn types_of_the_javascript_client() {
    check("typescript", |words| {
        let folder = if words[0] == "options.d.ts" { "src/core" } else { "types" };
        let file = sources("typescript").join(folder).join(words[0]);
        let text = fs::read_to_string(file).unwrap_or_default();
        let exports = text.lines().filter_map(|line| line.strip_prefix("export "));
        let names: Vec<&str> = exports.filter_map(|it| it.split([' ', '<']).nth(1)).collect();
        words[1..].iter().all(|name| names.contains(name))
    });
}

/// Runs a script that gets the lines of a kind as JSON, and prints the names that are missing.
fn check_exports(kind: &str, script: &mut Command) {
    let output = script.arg(json!(released(kind)).to_string()).output().expect("it can be run");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert_eq!(String::from_utf8_lossy(&output.stdout), "", "released, and gone");
}

#[test]
#[ignore = "needs Node.js"]
fn exports_of_the_javascript_client() {
    // A copy imports itself by its package's name, and finds the peer dependencies beside it.
    let (modules, folder) = (node_project(&sources("typescript")), Directory::new());
    std::os::unix::fs::symlink(modules, folder.path().join("node_modules")).unwrap();
    copy_package(folder.path());
    let script = "
        for (const [module, name, ...methods] of JSON.parse(process.argv[2])) {
          const value = (await import(module))[name]
          if (!value) console.log(module, name)
          for (const method of methods) if (!value?.prototype[method]) console.log(name, method)
        }";
    fs::write(folder.path().join("names.mjs"), script).unwrap();
    check_exports("javascript", Command::new("node").arg("names.mjs").current_dir(folder.path()));
}

#[test]
#[ignore = "needs Python"]
fn exports_of_the_python_client() {
    let client = sources("python");
    let packages = python_requirements(&client.join("requirements-dev.txt"));
    let script = "
import importlib, json, sys
for module, name, *members in json.loads(sys.argv[1]):
    value = getattr(importlib.import_module(module), name, None)
    if value is None: print(module, name)
    for member in members:
        if not hasattr(value, member): print(name, member)";
    let mut python = Command::new("python3");
    python.env("PYTHONPATH", std::env::join_paths([client, packages]).unwrap());
    check_exports("python", python.args(["-B", "-c", script]));
}
