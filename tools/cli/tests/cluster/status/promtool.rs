//! Evaluates the shipped alert rules with Prometheus' own tool, on scraped series.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::harness::directory::Directory;

const RULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../package/alerts.yaml");
/// How long each of two scrapes lasts: longer than any rule waits.
pub(super) const MINUTES: usize = 70;

/// A node's metrics before a fault and during it; `None` if it does not respond then.
pub(super) type Scrapes<'a> = (&'a str, Option<&'a str>);

/// What Prometheus gets from a target in one minute.
#[derive(Debug, Clone)]
pub(super) enum Scrape {
    Page(String),
    Failed,
    /// Service discovery does not list the target.
    Unlisted,
}

/// The labels of a target, which each of its alerts must keep.
pub(super) fn target(number: usize) -> String {
    format!("job=\"any\",namespace=\"chat\",team=\"ai\",instance=\"node{number}\"")
}

/// Expects the names of the alerts that fire at a minute, among those that match a pattern. They
/// must have the labels of the first target.
pub(super) fn firing(minute: usize, pattern: &str, names: &[&str]) -> Value {
    let alerts = format!("ALERTS{{alertstate='firing',alertname{pattern}}}");
    let sample =
        |name| json!({"labels": format!("{{alertname=\"{name}\",{}}}", target(0)), "value": 1});
    json!({
        "expr": format!("group by (alertname, job, namespace, team, instance) ({alerts})"),
        "eval_time": format!("{minute}m"),
        "exp_samples": names.iter().map(sample).collect::<Vec<Value>>(),
    })
}

/// A case in which each node shows its first scrape for a while, and then its second.
pub(super) fn case(nodes: &[Scrapes<'_>], expected: &[Value]) -> Value {
    let page = |text: &str| Scrape::Page(text.to_owned());
    let scrapes = |(before, during): &Scrapes<'_>| {
        [vec![page(before); MINUTES], vec![during.map_or(Scrape::Failed, page); MINUTES]].concat()
    };
    history(&nodes.iter().map(scrapes).collect::<Vec<_>>(), expected)
}

/// A case with each target's scrapes, one a minute.
pub(super) fn history(targets: &[Vec<Scrape>], expected: &[Value]) -> Value {
    let mut input = Vec::new();
    for (number, scrapes) in targets.iter().enumerate() {
        let mut all: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (minute, scrape) in scrapes.iter().enumerate() {
            let (page, up) = match scrape {
                Scrape::Page(page) => (page.as_str(), "1"),
                Scrape::Failed => ("", "0"),
                Scrape::Unlisted => continue,
            };
            for (series, value) in samples(page).chain([("up", up)]) {
                all.entry(series).or_insert_with(|| vec!["stale"; scrapes.len()])[minute] = value;
            }
        }

        for (series, values) in all {
            let (name, labels) = series.split_once('{').unwrap_or((series, "}"));
            let series = format!("{name}{{{},{labels}", target(number));
            input.push(json!({"series": series, "values": values.join(" ")}));
        }
    }
    json!({"interval": "1m", "input_series": input, "promql_expr_test": expected})
}

/// The series of a scrape with their values.
pub(super) fn samples(page: &str) -> impl Iterator<Item = (&str, &str)> {
    page.lines().filter(|line| !line.starts_with('#')).filter_map(|line| line.rsplit_once(' '))
}

#[track_caller]
pub(super) fn check(cases: &[Value]) {
    let directory = Directory::new();
    let file = directory.path().join("test.json");
    let test = json!({"rule_files": [RULES], "evaluation_interval": "1m", "tests": cases});
    fs::write(&file, test.to_string()).expect("the directory is the test's own");
    let output = Command::new(program()).args(["test", "rules"]).arg(&file).output();
    let output = output.expect("promtool runs");
    let said = [output.stdout, output.stderr].concat();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&said));
}

/// The machine's `promtool`, or else Debian's. That is unpacked, since installing starts a server.
fn program() -> PathBuf {
    if Command::new("promtool").arg("--version").output().is_ok() {
        return "promtool".into();
    }
    let _one_at_a_time = services::lock("promtool");
    let kept = Path::new(env!("CARGO_TARGET_TMPDIR")).join("promtool");
    if !kept.exists() {
        let directory = Directory::new();
        let fetched = services::apt(directory.path(), &["download", "prometheus"], || false);
        fetched.expect("promtool is there, or can be fetched");
        let unpack = ["-c", "dpkg -x prometheus_*.deb ."];
        let unpacked = Command::new("sh").args(unpack).current_dir(directory.path()).status();
        assert!(unpacked.is_ok_and(|status| status.success()), "dpkg unpacks it");
        fs::rename(directory.path().join("usr/bin/promtool"), &kept).expect("the package has it");
    }
    kept
}
