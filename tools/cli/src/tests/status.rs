use net::{CoreLoad, NodeReport, NodeRow, Overview};
use server::terminal::size;

use crate::operate::status::{text, time};

fn node(name: &str, report: NodeReport) -> NodeRow {
    NodeRow {
        node: name.to_owned(),
        state: "ready".to_owned(),
        data: true,
        groups: 4,
        leads: 2,
        report: Some(report.into()),
        ..NodeRow::default()
    }
}

fn overview(verdict: &str, nodes: impl Into<Vec<NodeRow>>) -> Overview {
    Overview {
        verdict: verdict.to_owned(),
        nodes: nodes.into(),
        leaders: vec![Some("a".to_owned()); 4],
        ..Overview::default()
    }
}

#[test]
fn the_table_is_aligned_and_lists_the_problems() {
    let report = NodeReport {
        version: Some("0.1.0".to_owned()),
        uptime_seconds: Some(93_784),
        disk_free_bytes: 60 << 30,
        disk_bytes: 100 << 30,
        memory_bytes: 1_610_612_736,
        ..NodeReport::default()
    };
    let silent =
        NodeRow { state: "suspect".to_owned(), report: None, ..node("bb", report.clone()) };
    let overview = Overview {
        problems: vec!["bb gives no sign of life".to_owned()],
        causes: serde_json::from_str(r#"[{"cause": "node_down", "problem": "", "verdict": ""}]"#)
            .unwrap(),
        groups_moving: 2,
        groups_without_leader: 1,
        ..overview("degraded", [node("a", report), silent])
    };
    let expected = "\
NODE  STATE    GROUPS  LEADS  LAG  DISK FREE      MEMORY   VERSION  UPTIME
a     ready    4       2      0    60 GiB (60 %)  1.5 GiB  0.1.0    1d 2h
bb    suspect  4       2      0    -              -        -        -

degraded: 2 nodes, 4 groups, 1 on the move
- bb gives no sign of life
look up in docs/operating/troubleshooting.md: node_down";
    assert_eq!(text(&overview), expected);
}

#[test]
fn nodes_with_old_chunks_show_their_progress() {
    let report =
        |left| NodeReport { chunks_to_repack: left, chunks_repacked: 3, ..NodeReport::default() };
    let overview = overview("healthy", [node("a", report(7)), node("b", report(0))]);
    let expected = "4 groups\nold chunks on a: 7 left, 3 repacked since its start";
    assert!(text(&overview).ends_with(expected));
}

#[test]
fn nodes_with_linked_backups_show_the_shared_bytes() {
    let report = |bytes| NodeReport { backup_shared_bytes: bytes, ..NodeReport::default() };
    let overview = overview("healthy", [node("a", report(0)), node("b", report(12 << 30))]);
    let expected = "4 groups\nshared with backups on b: 12 GiB; keep as much free";
    assert!(text(&overview).ends_with(expected));
}

#[test]
fn a_doubling_is_advised_only_if_it_would_employ_idle_cores() {
    fn loaded(leads: [u64; 2], cores_for_groups: Option<usize>) -> NodeRow {
        let core_loads = leads.map(|leads| CoreLoad { leads, ..CoreLoad::default() }).into();
        node("a", NodeReport { core_loads, cores_for_groups, ..NodeReport::default() })
    }

    let overview = overview("healthy", [loaded([1, 0], Some(2)), loaded([1, 2], Some(2))]);
    let expected = "healthy: 2 nodes, 4 groups
cores that lead no group: 1 of 4; to use them, run `starcite ops groups double --from 4`";
    assert!(text(&overview).ends_with(expected), "{}", text(&overview));

    let changes: [fn(&mut Overview); 9] = [
        |overview| overview.nodes[0] = loaded([1, 1], Some(2)),
        |overview| overview.nodes[0] = loaded([1, 0], Some(1)),
        |overview| overview.nodes[1] = loaded([1, 2], None),
        |overview| overview.nodes[0].data = false,
        |overview| overview.nodes[0].state = "draining".to_owned(),
        |overview| overview.leaders = vec![None; 32],
        |overview| overview.groups_moving = 1,
        |overview| overview.groups_doubling = true,
        |overview| overview.verdict = "degraded".to_owned(),
    ];
    for (index, change) in changes.iter().enumerate() {
        let mut changed = overview.clone();
        change(&mut changed);
        assert!(!text(&changed).contains("lead no group"), "{index}");
    }
}

#[test]
fn sizes_and_times_are_short() {
    let sizes = [0, 1023, 1024, 10 << 20, u64::MAX].map(size);
    assert_eq!(sizes, ["0 B", "1023 B", "1.0 KiB", "10 MiB", "16777215 TiB"]);
    assert_eq!([0, 61, 3_600, 90_000].map(time), ["0s", "1m 1s", "1h 0m", "1d 1h"]);
}

#[test]
fn users_text_adds_no_line_and_controls_no_terminal() {
    let problems = vec!["subscription x\u{1b}[2J\nhealthy".to_owned()];
    let overview = Overview { problems, ..overview("degraded", []) };
    assert!(text(&overview).ends_with("\n- subscription x\\u{1b}[2J\\nhealthy"));
}
