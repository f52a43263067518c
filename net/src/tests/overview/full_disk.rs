//! Tests the verdict and the texts for full disks.

use model::api::GroupRow;
use model::health::Verdict;

use super::{by_tag, group, members, named, silent, text, verdict_of};
use crate::operator::groups::GroupCounts;
use crate::operator::{NodeReport, NodeRow, StartReport, hindrance, judge};

const MEBIBYTE: u64 = 1024 * 1024;

fn fill(report: &mut NodeReport) {
    report.no_space = true;
    report.disk_is_full = true;
    report.disk_free_bytes = 3 * MEBIBYTE;
    report.disk_free_inodes = Some(5_000);
}

/// The nodes `a`, `b` and so on, each in the state that a word names.
fn cluster(states: &str) -> Vec<NodeRow> {
    let node = |(state, name)| match state {
        "well" => named(name, |_| {}),
        "full" => named(name, fill),
        "copying" => named(name, |report| report.no_space = true),
        _ => NodeRow { node: name.to_owned(), ..silent(state) },
    };
    states.split(' ').zip(["a", "b", "c", "d"]).map(node).collect()
}

#[test]
fn a_group_is_unavailable_without_a_majority_that_can_write() {
    for (states, voters, outgoing, verdict) in [
        ("full", "a", "", Verdict::Unavailable),
        ("well well full", "abc", "", Verdict::Degraded),
        ("well well suspect", "abc", "", Verdict::Degraded),
        ("well full full", "abc", "", Verdict::Unavailable),
        ("well full suspect", "abc", "", Verdict::Unavailable),
        ("well full copying", "abc", "", Verdict::Degraded),
        ("well well full full", "abc", "", Verdict::Degraded),
        ("well well full full", "abc", "acd", Verdict::Unavailable),
    ] {
        let nodes = cluster(states);
        let row = GroupRow { outgoing: members(outgoing), ..group(0, voters) };
        let groups = GroupCounts::of(&[Some(row)], &by_tag(&nodes));
        let (found, problems) = judge(&nodes, groups);

        assert_eq!(found, verdict, "{states}: {problems:?}");
        let is_named = problems[0].starts_with("1 of 1 groups have no majority with disk space");
        assert_eq!(is_named, verdict == Verdict::Unavailable, "{states}: {problems:?}");
    }
}

#[test]
fn a_full_node_says_what_it_lacks_and_what_backups_take() {
    type Change = fn(&mut NodeReport);
    let cases: [(Change, &str); 5] = [
        (|_| {}, "a is full: its disk has 3 MiB free"),
        (|report| report.disk_free_inodes = Some(0), "has 3 MiB and 0 inodes free"),
        (|report| report.disk_is_full = false, "copy a group: its disk has 3 MiB free"),
        (|report| report.backup_exclusive_bytes = 70 * MEBIBYTE, "disk would free 70 MiB"),
        (|report| report.backup_shared_bytes = 1, "keep the files that the node has replaced"),
    ];
    for (change, end) in cases {
        let node = named("a", |report| {
            fill(report);
            change(report);
        });
        let (_, problems) = verdict_of(&[node]);
        assert!(problems.len() == 1 && problems[0].ends_with(end), "{problems:?}");
    }
}

#[test]
fn a_node_is_called_full_unless_it_is_unready_for_another_reason() {
    type Change = fn(&mut NodeReport);
    let cases: [(Change, &str); 6] = [
        (|_| {}, "full"),
        (|report| report.reason = Some(None), "full"),
        (|report| report.reason = Some(text("issuer_keys")), "starting"),
        (|report| report.divided = true, "starting"),
        (|report| report.disk_is_full = false, "starting"),
        (|report| report.start = Some(StartReport { percent: 1, step: String::new() }), "starting"),
    ];
    for (index, (change, state)) in cases.into_iter().enumerate() {
        let mut report = NodeReport { reason: Some(text("raft_sync")), ..NodeReport::default() };
        fill(&mut report);
        change(&mut report);
        assert_eq!(hindrance(&report), Some(state), "{index}");
    }
}
