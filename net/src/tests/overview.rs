//! Tests the order of warnings in the overview.

use serde_json::{Value, json};

use crate::operator::{Verdict, judge, says_ready};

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
    let cases = [
        (vec![node("ready", disk(500))], 0, Verdict::Healthy, None),
        (vec![node("draining", disk(500))], 0, Verdict::Healthy, None),
        // A node of an older version reports nothing about itself.
        (vec![node("ready", Value::Null)], 0, Verdict::Healthy, None),
        (vec![node("lost", Value::Null)], 0, Verdict::Degraded, Some("no sign of life")),
        (vec![node("starting", behind)], 0, Verdict::Degraded, Some("7 groups")),
        (vec![node("starting", starting)], 0, Verdict::Degraded, Some("43 % of its log")),
        (vec![node("", started_on("backup"))], 0, Verdict::Degraded, Some("a started on a backup")),
        (vec![node("", started_on("copy"))], 0, Verdict::Degraded, Some("a started on a copy")),
        (vec![node("elsewhere", Value::Null)], 0, Verdict::Degraded, Some("another cluster")),
        (vec![node("starting", divided)], 0, Verdict::Unavailable, Some("a takes no writes")),
        (vec![node("ready", disk(50))], 0, Verdict::Degraded, Some("5 % of its disk")),
        (vec![node("ready", full)], 0, Verdict::Degraded, Some("no room on its disk")),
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
