//! What an operator does with a server: commands, the operator's API, and metrics.

use std::fs;
use std::path::Path;

use model::health::Verdict;
use model::ids::GroupId;
use serde_json::Value;

use crate::harness::TIMEOUT;
use crate::harness::cluster::{Cluster, GROUPS, NAMES, default_leader};
use crate::harness::http::{Request, Response};
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;
use crate::harness::wait::{holds_within, until};

/// Runs a command with a server's data directory; returns its status and output.
pub(crate) fn run(server: &Server, words: &[&str]) -> (i32, String) {
    let mut command = starcite();
    command.args(words).env("STARCITE_DATA_DIR", server.data());
    let output = command.output().expect("the binary can be started");
    let text = [output.stdout, output.stderr].concat();
    let text = String::from_utf8(text).expect("it prints text");
    // Whether a command has to wait for a starting server depends on the machine's load.
    let is_wait = |line: &str| line.contains("waiting up to") && line.contains("for the server");
    let text: String = text.split_inclusive('\n').filter(|line| !is_wait(line)).collect();
    (output.status.code().expect("it ends by itself"), text.trim_end().to_owned())
}

#[track_caller]
pub(crate) fn says(server: &Server, words: &[&str], expected: &str) {
    assert_eq!(run(server, words), (0, expected.to_owned()), "{words:?}");
}

/// Lets a new cluster serve clients, whatever its archive has.
#[track_caller]
pub(crate) fn open(server: &Server) {
    let (status, text) = run(server, &["ops", "open"]);
    assert_eq!(status, 0, "{text}");
}

pub(crate) fn json_of(answer: &Response) -> Value {
    serde_json::from_str(&answer.text()).expect("it answers in JSON")
}

pub(crate) fn ready(server: &Server) -> Value {
    json_of(&Api::new(server.address()).get("/health/ready"))
}

/// Repeats a command until it succeeds: groups may be without a leader for a moment.
#[track_caller]
pub(crate) fn insists(server: &Server, words: &[&str], expected: &str) {
    let mut said = (0, String::new());
    until("it is taken", || {
        said = run(server, words);
        said.0 == 0 || !["raft_", "no response"].iter().any(|why| said.1.contains(why))
    });
    assert_eq!(said, (0, expected.to_owned()), "{words:?}");
}

#[track_caller]
pub(crate) fn refuses(server: &Server, words: &[&str], code: &str) {
    let (status, text) = run(server, words);
    assert!(status == 1 && text.contains(code), "{words:?}: {status} {text}");
}

/// Orders a node to lead a group, and waits until it does. Balancing passes over a node that is
/// short of CPU, but an operator's order does not.
#[track_caller]
pub(crate) fn pin_leader(cluster: &Cluster, group: GroupId, node: usize) {
    let words = ["ops", "transfer", &group.0.to_string(), NAMES[node]];
    until("the node takes the group", || run(&cluster.nodes[node], &words).0 == 0);
}

/// Has a node lead one of the groups that it leads by default, and leaves no order behind.
#[track_caller]
pub(crate) fn give_leadership(cluster: &Cluster, node: usize) {
    let group = (0..GROUPS).map(GroupId).find(|group| default_leader(*group) == node);
    let group = group.expect("each data node is the default leader of some");
    pin_leader(cluster, group, node);

    let words = ["ops", "transfer", &group.0.to_string(), "--release"];
    until("the order is removed", || run(&cluster.nodes[node], &words).0 == 0);
}

/// Whether other tests can cause this problem of `status`, by taking the machine's CPU or disk.
/// Such a problem can outlast its cause by minutes.
pub(crate) fn is_from_load(problem: &str) -> bool {
    ["is short of CPU", "has a slow ", "gets no leaderships after repeated failures"]
        .iter()
        .any(|words| problem.contains(words))
}

/// Whether the output of `status --json` is healthy, but for the machine's load.
pub(crate) fn is_healthy(status: &str) -> bool {
    let Ok(overview) = serde_json::from_str::<Value>(status) else { return false };
    let healthy = Verdict::Healthy.name();
    let causes = overview["causes"].as_array().expect("each problem has a cause");
    let faults = Vec::from_iter(causes.iter().filter(|cause| cause["verdict"] != healthy));
    if faults.is_empty() {
        return overview["verdict"] == healthy;
    }
    faults.iter().all(|cause| cause["problem"].as_str().is_some_and(is_from_load))
}

#[track_caller]
pub(crate) fn await_healthy(server: &Server) {
    let mut status = String::new();
    let has_recovered = holds_within(TIMEOUT, || {
        status = run(server, &["status", "--json"]).1;
        is_healthy(&status)
    });
    assert!(has_recovered, "the status stays unhealthy: {status}");
}

/// The response of a node's operator API.
pub(crate) fn ask(server: &Server, target: &str) -> Value {
    let token = std::fs::read_to_string(server.data().join("ops-token")).expect("there is one");
    let request = Request::get(target).header("x-starcite-ops-token", token.trim());
    Api::new(server.address()).call(&request).expect(200)
}

/// A file that a server has written to its data directory for operators.
pub(crate) fn left(server: &Server, name: &str) -> String {
    let text = fs::read_to_string(server.data().join(name)).expect("the server left it");
    text.trim().to_owned()
}

/// A metric, summed over its series.
pub(crate) fn metric(api: &Api, name: &str) -> f64 {
    let text = api.get("/metrics").text();
    let series = text.lines().filter(|line| line.starts_with(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<f64>().unwrap()).sum()
}

/// The export of a stopped server, sorted, so that it does not depend on the layout on disk.
#[track_caller]
pub(crate) fn export(directory: &Path) -> Vec<String> {
    let output =
        starcite().arg("export").arg(directory).output().expect("the binary can be started");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{errors}");
    let text = String::from_utf8(output.stdout).expect("JSON is UTF-8");
    let mut sessions: Vec<String> = Vec::new();
    for line in text.lines() {
        match sessions.last_mut().filter(|_| line.starts_with("{\"seq\":")) {
            Some(session) => session.extend(["\n", line]),
            None => sessions.push(line.to_owned()),
        }
    }
    let last = sessions.len() - 1;
    sessions[1..last].sort();
    sessions
}
