//! Tests the order of warnings in the overview.

use std::time::Duration;

use model::health::Verdict;
use node::NodeLiveness;
use serde_json::{Value, json};

use crate::operator::{absence, judge, says_ready};

fn node(state: &str, report: Value) -> Value {
    json!({"node": "a", "state": state, "report": report})
}

#[test]
fn the_worst_comes_first_and_decides() {
    let disk = |free: u64| json!({"disk_free_bytes": free, "disk_bytes": 1000});
    let full = json!({"no_space": true, "disk_free_bytes": 0, "disk_bytes": 1000});
    let behind = json!({"reason": "raft_sync", "groups_not_ready": 7});
    let start = json!({"step": "applying_log", "percent": 43});
    let starting = json!({"reason": "raft_sync", "groups_not_ready": 7, "start": start});
    let started_on = |what: &str| json!({"started_on": what});
    let divided = json!({"reason": "raft_sync", "divided": true});
    let used = |used: u64, is_by_design: bool, error: Option<&str>| {
        json!({
            "disk_used_bytes": used, "disk_free_bytes": 1000 - used, "disk_bytes": 1050,
            "disk_is_filled_by_design": is_by_design, "archive": {"error": error},
        })
    };
    let shared = |bytes: u64| json!({"disk_free_bytes": 400, "backup_shared_bytes": bytes});
    let sessions = |percent: u64| json!({"session_store_percent": percent});
    let notice = |causes: Value| json!({"notices": ["is ill"], "notice_causes": causes});
    let owned = |ownership: &str| json!({"archive": {"ownership": ownership, "owner": "00ff"}});
    let cases = [
        (vec![node("ready", used(799, false, None))], 0, Verdict::Healthy, None),
        (
            vec![node("ready", used(800, false, None))],
            0,
            Verdict::Healthy,
            Some("20 % of its disk"),
        ),
        (vec![node("ready", used(850, true, None))], 0, Verdict::Healthy, None),
        (vec![node("ready", used(950, true, None))], 0, Verdict::Degraded, Some("of its disk")),
        (vec![node("ready", used(10, true, Some("403")))], 0, Verdict::Degraded, Some("archive")),
        (vec![node("ready", shared(400))], 0, Verdict::Healthy, None),
        (vec![node("ready", shared(401))], 0, Verdict::Healthy, Some("more data with backups")),
        (vec![node("ready", sessions(79))], 0, Verdict::Healthy, None),
        (vec![node("ready", sessions(80))], 0, Verdict::Healthy, Some("80 % of its memory")),
        // Notices with a known cause, without a cause, and with that of a later version.
        (vec![node("", notice(json!(["session_store_full"])))], 0, Verdict::Degraded, Some("ill")),
        (vec![node("", notice(Value::Null))], 0, Verdict::Degraded, Some("a is ill")),
        (vec![node("", notice(json!(["unheard_of"])))], 0, Verdict::Degraded, Some("a is ill")),
        (vec![node("ready", disk(500))], 0, Verdict::Healthy, None),
        (vec![node("draining", disk(500))], 0, Verdict::Healthy, None),
        // A node of an older version reports nothing about itself.
        (vec![node("ready", Value::Null)], 0, Verdict::Healthy, None),
        (vec![node("lost", Value::Null)], 0, Verdict::Degraded, Some("no sign of life")),
        (vec![node("starting", Value::Null)], 0, Verdict::Degraded, Some("sends no report")),
        (vec![node("starting", behind)], 0, Verdict::Degraded, Some("7 groups")),
        (vec![node("starting", starting)], 0, Verdict::Degraded, Some("43 % of its log")),
        (vec![node("", started_on("backup"))], 0, Verdict::Degraded, Some("a started on a backup")),
        (vec![node("", started_on("copy"))], 0, Verdict::Degraded, Some("a started on a copy")),
        (vec![node("elsewhere", Value::Null)], 0, Verdict::Degraded, Some("another cluster")),
        (vec![node("starting", divided)], 0, Verdict::Unavailable, Some("a takes no writes")),
        (vec![node("ready", disk(50))], 0, Verdict::Degraded, Some("5 % of its disk")),
        (vec![node("ready", full)], 0, Verdict::Degraded, Some("no room on its disk")),
        (vec![node("ready", owned("claiming"))], 0, Verdict::Healthy, None),
        (vec![node("ready", owned("rejected"))], 0, Verdict::Degraded, Some("cluster 00ff owns")),
        (vec![node("suspect", Value::Null)], 3, Verdict::Unavailable, Some("3 of 4 groups")),
    ];
    for (nodes, leaderless, verdict, first) in cases {
        let (found, problems) = judge(&nodes, (leaderless, 4));
        assert_eq!(found, verdict, "{nodes:?}");
        match first {
            None => assert!(problems.is_empty(), "{problems:?}"),
            Some(words) => assert!(problems[0].contains(words), "{problems:?}"),
        }
    }
}

#[test]
fn a_broken_link_is_named_once() {
    let end = |name: &str, others: &[&str]| json!({"node": name, "state": "ready", "report": {"broken_links": others}});
    let (verdict, problems) = judge(&[end("b", &["a"]), end("a", &["b"]), end("c", &[])], (0, 4));
    assert_eq!((verdict, problems.len()), (Verdict::Degraded, 1));
    assert!(problems[0].starts_with("the link between a and b is broken"), "{problems:?}");
}

#[test]
fn a_snapshot_that_keeps_failing_is_a_problem() {
    let report = json!({"snapshot_failure": "group 7 after 3 attempts: its cause"});
    let (verdict, problems) =
        judge(&[json!({"node": "a", "state": "ready", "report": report})], (0, 4));
    assert_eq!(verdict, Verdict::Degraded);
    assert_eq!(problems, ["a cannot install a snapshot of group 7 after 3 attempts: its cause"]);
}

#[test]
fn a_node_that_leads_nothing_is_explained_once() {
    let node = |name: &str, report| json!({"node": name, "state": "ready", "report": report});
    for (report, text) in [
        (json!({}), "c gets no leaderships after repeated failures"),
        (json!({"sickness": "has a slow disk"}), "c has a slow disk and leaves leading to others"),
    ] {
        let [a, b] = ["a", "b"].map(|name| node(name, json!({"avoided_nodes": ["c"]})));
        let (verdict, problems) = judge(&[a, b, node("c", report)], (0, 4));
        assert_eq!((verdict, problems.len()), (Verdict::Degraded, 1));
        assert!(problems[0].starts_with(text), "{problems:?}");
    }
}

#[test]
fn a_node_is_ready_if_it_says_so() {
    assert!(says_ready(br#"{"reason":null,"slow":true}"#));
    for report in [&br#"{"reason":"raft_sync"}"#[..], b"{}", b""] {
        assert!(!says_ready(report));
    }
}

#[test]
fn advice_is_given_once_and_leaves_the_cluster_healthy() {
    let advised =
        |name: &str| json!({"node": name, "state": "ready", "report": {"advice": ["set X"]}});
    let (verdict, problems) = judge(&[advised("a"), advised("b")], (0, 8));
    assert_eq!((verdict, problems), (Verdict::Healthy, vec!["warning on a, b: set X".to_owned()]));
}

#[test]
fn a_report_stands_for_a_pulse_only_just_after_a_start() {
    let state = |report, ms| absence(NodeLiveness::Suspect, &report, Duration::from_millis(ms));
    assert_eq!(state(json!({}), 100), None);
    assert_eq!(state(Value::Null, 100), Some("suspect"));
    assert_eq!(state(json!({}), 1_000), Some("suspect"));
}
