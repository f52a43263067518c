//! Tests the verdict on the reports of nodes, and the reading of reports.

mod deletions;
mod full_disk;

use std::time::{Duration, Instant};

use model::api::GroupRow;
use model::cluster::{MemberId, NodeName};
use model::health::Verdict;
use model::ids::GroupId;
use node::NodeLiveness;
use serde_json::{Value, json};

use crate::operator::groups::{GroupCounts, NodesByTag};
use crate::operator::stalled_changes::ChangeProgress;
use crate::operator::{
    ArchiveOwnership, ArchiveReport, NodeReport, NodeRow, Overview, ReceivedReport, StartReport,
    absence, judge, says_ready,
};

/// The output of `status --json` of 0.7.0, for a cluster that loses its archive and two nodes.
const RELEASED: &str = include_str!("overview/0.7.0.jsonl");

/// A node that sends no report.
fn silent(state: &str) -> NodeRow {
    NodeRow { node: "a".to_owned(), state: state.to_owned(), ..NodeRow::default() }
}

/// A node whose report is written and read as between two nodes.
fn node(state: &str, change: impl FnOnce(&mut NodeReport)) -> NodeRow {
    let mut report = NodeReport::default();
    change(&mut report);
    NodeRow { report: Some(report.into()), ..silent(state) }
}

fn ready(change: impl FnOnce(&mut NodeReport)) -> NodeRow {
    node("ready", change)
}

fn named(name: &str, change: impl FnOnce(&mut NodeReport)) -> NodeRow {
    NodeRow { node: name.to_owned(), ..ready(change) }
}

fn with_archive(change: impl FnOnce(&mut ArchiveReport)) -> NodeRow {
    let mut archive = ArchiveReport::default();
    change(&mut archive);
    ready(|report| report.archive = Some(Some(archive)))
}

fn sending(json: &str) -> NodeRow {
    NodeRow { report: Some(ReceivedReport::parse(json.as_bytes())), ..silent("ready") }
}

fn text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

fn by_tag(nodes: &[NodeRow]) -> NodesByTag<'_> {
    nodes.iter().map(|node| (NodeName::new(node.node.as_str()).unwrap().tag(), node)).collect()
}

/// The members with these one-letter names.
fn members(names: &str) -> Vec<MemberId> {
    let tag = |name: char| NodeName::new(name.to_string()).unwrap().tag();
    names.chars().map(|name| MemberId::new(tag(name), 1)).collect()
}

/// A group whose first voter leads.
fn group(number: u32, voters: &str) -> GroupRow {
    let voters = members(voters);
    GroupRow {
        group: GroupId(number),
        leader: voters[0],
        term: 1,
        last: 5,
        voters,
        outgoing: Vec::new(),
        learners: Vec::new(),
        matched: Vec::new(),
    }
}

fn verdict_of(nodes: &[NodeRow]) -> (Verdict, Vec<String>) {
    judge(nodes, GroupCounts::default())
}

/// Checks the verdict on one node, and the words of its worst problem.
#[track_caller]
fn check(node: NodeRow, verdict: Verdict, words: Option<&str>) {
    let (found, problems) = verdict_of(&[node]);
    assert_eq!(found, verdict, "{problems:?}");
    match words {
        None => assert!(problems.is_empty(), "{problems:?}"),
        Some(words) => assert!(problems[0].contains(words), "{problems:?}"),
    }
}

#[track_caller]
fn is_degraded(node: NodeRow, words: &str) {
    check(node, Verdict::Degraded, Some(words));
}

#[test]
fn a_disk_is_judged_by_what_is_left() {
    let used = |used: u64, is_by_design: bool| {
        ready(|report| {
            report.disk_used_bytes = used;
            report.disk_free_bytes = 1000 - used;
            report.disk_bytes = 1050;
            report.disk_is_filled_by_design = is_by_design;
        })
    };
    check(used(799, false), Verdict::Healthy, None);
    check(used(800, false), Verdict::Healthy, Some("20 % of its disk"));
    check(used(850, true), Verdict::Healthy, None);
    is_degraded(used(950, true), "4 % of its disk");

    let shared = |bytes: u64| {
        ready(|report| {
            report.disk_free_bytes = 400;
            report.backup_shared_bytes = bytes;
        })
    };
    check(shared(400), Verdict::Healthy, None);
    check(shared(401), Verdict::Healthy, Some("more data with backups"));
}

#[test]
fn a_node_is_judged_by_its_state() {
    let drained = || node("draining", |_| {});
    assert_eq!(verdict_of(&[drained(), named("b", |_| {})]), (Verdict::Healthy, Vec::new()));
    is_degraded(drained(), "no node is ready: end the drain of a with");
    check(silent("ready"), Verdict::Healthy, None);
    is_degraded(silent("lost"), "no sign of life");
    is_degraded(silent("starting"), "sends no report");
    is_degraded(silent("elsewhere"), "another cluster");
    is_degraded(node("starting", |report| report.groups_not_ready = 7), "7 groups");

    let start = StartReport { percent: 43, step: "applying_log".to_owned() };
    is_degraded(node("starting", |report| report.start = Some(start)), "43 % of its log");
    let divided = node("starting", |report| report.divided = true);
    check(divided, Verdict::Unavailable, Some("a takes no writes"));
}

#[test]
fn each_fault_in_a_report_is_a_problem() {
    is_degraded(ready(|report| report.started_on = text("backup")), "a started on a backup");
    is_degraded(ready(|report| report.started_on = text("copy")), "a started on a copy");
    is_degraded(ready(|report| report.slow = true), "a is short of CPU");
    is_degraded(ready(|report| report.snapshot_failure = text("group 7")), "snapshot of group 7");
    is_degraded(ready(|report| report.erasure_obstacle = text("why")), "deleted sessions: why");
    is_degraded(ready(|report| report.damaged_table = text("page 3")), "unreadable: page 3");
    is_degraded(ready(|report| report.damaged_chunk = text("chunk-1")), "the damaged chunk-1");
    is_degraded(ready(|report| report.unrepaired_session = text("s")), "the session \"s\"");
    let unhealable = ready(|report| {
        report.damaged_table = text("page 3");
        report.unhealable_group = Some(5);
    });
    is_degraded(unhealable, "no running node has group 5 intact");

    let sessions = |percent: u64| ready(|report| report.session_store_percent = percent);
    check(sessions(79), Verdict::Healthy, None);
    check(sessions(80), Verdict::Healthy, Some("80 % of its memory"));
}

#[test]
fn each_fault_of_an_archive_is_a_problem() {
    is_degraded(with_archive(|archive| archive.error = text("403")), "new events wait: 403");
    is_degraded(with_archive(|archive| archive.refused_sessions = 2), "not archive 2 sessions");
    let unrestored = with_archive(|archive| archive.unrestored = vec!["s".to_owned()]);
    check(unrestored, Verdict::Healthy, Some("has not restored, such as s"));

    let owned = |ownership| {
        with_archive(|archive| {
            archive.ownership = ownership;
            archive.owner = text("00ff");
        })
    };
    check(owned(ArchiveOwnership::Claiming), Verdict::Healthy, None);
    is_degraded(owned(ArchiveOwnership::Rejected), "cluster 00ff owns");
}

#[test]
fn a_notice_counts_with_a_known_cause_without_one_and_with_a_later_one() {
    for cause in [text("session_store_full"), None, text("unheard_of")] {
        let node = ready(|report| {
            report.notices = vec!["is ill".to_owned()];
            report.notice_causes.extend(cause);
        });
        is_degraded(node, "a is ill");
    }
}

#[test]
fn the_worst_comes_first_and_decides() {
    let filling = named("b", |report| report.session_store_percent = 80);
    let groups = GroupCounts { all: 4, leaderless: 3, ..GroupCounts::default() };
    let (verdict, problems) = judge(&[filling, silent("suspect")], groups);
    assert_eq!(verdict, Verdict::Unavailable);
    let starts = ["3 of 4 groups have no leader", "a gives no sign", "warning on b"];
    assert_eq!(problems.len(), starts.len(), "{problems:?}");
    assert!(problems.iter().zip(starts).all(|(text, start)| text.starts_with(start)));
}

#[test]
fn a_broken_link_is_named_once() {
    let end = |name, other: &str| named(name, |report| report.broken_links = vec![other.into()]);
    let (verdict, problems) = verdict_of(&[end("b", "a"), end("a", "b"), named("c", |_| {})]);
    assert_eq!((verdict, problems.len()), (Verdict::Degraded, 1));
    assert!(problems[0].starts_with("the link between a and b is broken"), "{problems:?}");
}

#[test]
fn a_node_that_leads_nothing_is_explained_once() {
    for (sickness, start) in [
        (None, "c gets no leaderships after repeated failures"),
        (text("has a slow disk"), "c has a slow disk and leaves leading to others"),
    ] {
        let avoiding = |name| named(name, |report| report.avoided_nodes = vec!["c".to_owned()]);
        let avoided = named("c", |report| report.sickness = sickness);
        let (verdict, problems) = verdict_of(&[avoiding("a"), avoiding("b"), avoided]);
        assert_eq!((verdict, problems.len()), (Verdict::Degraded, 1));
        assert!(problems[0].starts_with(start), "{problems:?}");
    }
}

#[test]
fn only_a_node_itself_says_that_it_keeps_crashing() {
    let accuser = named("a", |report| {
        report.restarting_nodes = vec!["b".to_owned()];
        report.avoided_nodes = vec!["b".to_owned()];
    });
    let leader = NodeRow { leads: 5, ..named("b", |_| {}) };
    let crashing = named("c", |report| report.crashes = 3);
    let (verdict, problems) = verdict_of(&[accuser, leader, crashing.clone()]);
    assert_eq!((verdict, problems.len()), (Verdict::Degraded, 1));
    assert!(problems[0].starts_with("c keeps crashing (3 times in a row)"), "{problems:?}");

    check(crashing, Verdict::Healthy, Some("warning on c: it keeps crashing"));
}

#[test]
fn a_group_is_unavailable_under_a_leader_with_a_wrong_clock() {
    let nodes = [named("a", |_| {}), named("b", |report| report.clock_error_seconds = Some(60))];
    for (voters, expected) in [("ab", Verdict::Degraded), ("ba", Verdict::Unavailable)] {
        let groups = GroupCounts::of(&[Some(group(0, voters))], &by_tag(&nodes));
        assert_eq!(judge(&nodes, groups).0, expected);
    }
}

#[test]
fn a_node_is_ready_if_it_says_so() {
    assert!(says_ready(br#"{"reason":null,"slow":true}"#));
    for report in [&br#"{"reason":"raft_sync"}"#[..], br#"{"reason":1}"#, b"{}", b""] {
        assert!(!says_ready(report));
    }
}

#[test]
fn only_a_node_that_reports_no_archive_differs_from_one_with_an_archive() {
    let verdict = |other: &str| {
        let nodes = [with_archive(|archive| archive.id = text("01")), sending(other)];
        verdict_of(&nodes.map(|node| NodeRow { data: true, ..node })).0
    };
    assert_eq!(verdict(r#"{"archive":null}"#), Verdict::Degraded);
    assert_eq!(verdict("{}"), Verdict::Healthy);
}

#[test]
fn an_unreadable_field_is_a_problem_and_hides_no_other() {
    let (verdict, problems) = verdict_of(&[sending(r#"{"divided":true,"slow":"very"}"#)]);
    assert_eq!(verdict, Verdict::Unavailable);
    assert_eq!(problems[1], "a sends a report in which this version cannot read `slow`");

    for report in ["", "[]", "{"] {
        is_degraded(sending(report), "cannot read any key");
    }
}

#[test]
fn the_keys_of_a_newer_version_pass_through() {
    let nested = format!("{}{}", "[".repeat(100_000), "]".repeat(100_000));
    let json = format!(r#"{{"archive":{{"later":1}},"later":{nested},"minutes":{nested}}}"#);
    let node = sending(&json);
    assert!(serde_json::to_string(&node).unwrap().contains(&json));
    check(node, Verdict::Healthy, None);
}

#[test]
fn released_reports_get_the_released_verdicts() {
    for line in RELEASED.lines() {
        let overview: Overview = serde_json::from_str(line).unwrap();
        let leaderless = overview.groups_without_leader;
        let groups =
            GroupCounts { all: overview.leaders.len(), leaderless, ..GroupCounts::default() };
        let (verdict, problems) = judge(&overview.nodes, groups);
        assert_eq!((verdict.name(), &problems), (&*overview.verdict, &overview.problems));
        assert_eq!(serde_json::to_string(&overview).unwrap(), line);
    }
}

#[test]
fn a_report_keeps_the_released_keys_and_their_order() {
    for line in RELEASED.lines() {
        let overview: Overview = serde_json::from_str(line).unwrap();
        let node = &overview.nodes[0];
        let written = serde_json::to_string(node.report()).unwrap();
        let sorted: Value = serde_json::from_str(&written).unwrap();
        assert_eq!(written, sorted.to_string());

        for (key, value) in json!(node.report).as_object().unwrap() {
            let expected = (key != "repacking_awaits_upgrade").then_some(value);
            assert_eq!(sorted.get(key), expected, "{key}");
        }
    }
}

#[test]
fn advice_is_given_once_and_leaves_the_cluster_healthy() {
    let advised = |name| named(name, |report| report.advice = vec!["set X".to_owned()]);
    let (verdict, problems) = verdict_of(&[advised("a"), advised("b")]);
    assert_eq!((verdict, problems), (Verdict::Healthy, vec!["warning on a, b: set X".to_owned()]));
}

#[test]
fn a_change_without_progress_is_a_warning_after_an_hour() {
    let began = Instant::now();
    let mut progress = ChangeProgress::default();
    // The minute, the steps that are left, and whether the change has stalled.
    for (minute, steps, has_stalled) in [
        (0, 0, false),
        (100, 5, false),
        (159, 4, false),
        (218, 6, false),
        (219, 6, true),
        (220, 5, false),
        (300, 0, false),
        (400, 0, false),
    ] {
        let now = began + Duration::from_secs(60 * minute);
        assert_eq!(progress.update(steps, now), has_stalled, "minute {minute}");
    }

    let stalled = ready(|report| report.stalled_changes = vec!["a drain".to_owned()]);
    check(stalled, Verdict::Healthy, Some("warning on a: a drain"));
}

#[test]
fn a_report_stands_for_a_pulse_only_just_after_a_start() {
    let state =
        |has_reported, ms| absence(NodeLiveness::Suspect, has_reported, Duration::from_millis(ms));
    assert_eq!(state(true, 100), None);
    assert_eq!(state(false, 100), Some("suspect"));
    assert_eq!(state(true, 1_000), Some("suspect"));
}
