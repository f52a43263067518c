use serde_json::json;
use server::terminal::size;

use crate::operate::status::{text, time};

#[test]
fn the_table_is_aligned_and_lists_the_problems() {
    let report = json!({
        "version": "0.1.0", "uptime_seconds": 93_784, "reason": null,
        "disk_free_bytes": 60_u64 << 30, "disk_bytes": 100_u64 << 30, "memory_bytes": 1_610_612_736_u64,
    });
    let node = |name: &str, state: &str, report: &serde_json::Value| json!({"node": name, "state": state, "data": true, "groups": 4, "leads": 2, "lag_entries": 0, "report": report});
    let overview = json!({
        "verdict": "degraded", "problems": ["bb gives no sign of life"],
        "nodes": [node("a", "ready", &report), node("bb", "suspect", &json!(null))],
        "leaders": ["a", "a", "a", null], "groups_moving": 2, "groups_without_leader": 1,
    });
    let expected = "\
NODE  STATE    GROUPS  LEADS  LAG  DISK FREE      MEMORY   VERSION  UPTIME
a     ready    4       2      0    60 GiB (60 %)  1.5 GiB  0.1.0    1d 2h
bb    suspect  4       2      0    -              -        -        -

degraded: 2 nodes, 4 groups, 1 on the move
- bb gives no sign of life";
    assert_eq!(text(&overview), expected);
}

#[test]
fn nodes_with_old_chunks_show_their_progress() {
    let node = |name: &str, left: u64, waits: bool| {
        let report = json!({
            "chunks_to_repack": left, "chunks_repacked": 3, "repacking_awaits_upgrade": waits,
        });
        json!({"node": name, "report": report})
    };
    let nodes = [node("a", 7, false), node("b", 0, false), node("c", 2, true)];
    let expected = "0 groups
old chunks on a: 7 left, 3 repacked since its start
old chunks on c: 2 left, repacking waits until all nodes are upgraded";
    assert!(text(&json!({"nodes": nodes})).ends_with(expected));
}

#[test]
fn nodes_with_linked_backups_show_the_shared_bytes() {
    let node =
        |name: &str, bytes: u64| json!({"node": name, "report": {"backup_shared_bytes": bytes}});
    let nodes = [node("a", 0), node("b", 12 << 30)];
    let expected = "0 groups\nshared with backups on b: 12 GiB; keep as much free";
    assert!(text(&json!({"nodes": nodes})).ends_with(expected));
}

#[test]
fn a_doubling_is_advised_only_if_it_would_employ_idle_cores() {
    let node = |leads: [u32; 2]| {
        let loads = leads.map(|leads| json!({"leads": leads}));
        let report = json!({"cores_for_groups": 2, "core_loads": loads});
        json!({"state": "ready", "data": true, "report": report})
    };
    let overview = json!({
        "verdict": "healthy", "nodes": [node([1, 0]), node([1, 2])], "leaders": vec!["a"; 4],
        "groups_moving": 0, "groups_doubling": false,
    });
    let expected = "healthy: 2 nodes, 4 groups
cores that lead no group: 1 of 4; to use them, run `starcite ops groups double --from 4`";
    assert!(text(&overview).ends_with(expected), "{}", text(&overview));
    for (field, value) in [
        ("/nodes/0/report/core_loads/1/leads", json!(1)),
        ("/nodes/0/report/cores_for_groups", json!(1)),
        ("/nodes/1/report/cores_for_groups", json!(null)),
        ("/nodes/0/data", json!(false)),
        ("/nodes/0/state", json!("draining")),
        ("/leaders", json!(vec!["a"; 32])),
        ("/groups_moving", json!(1)),
        ("/groups_doubling", json!(true)),
        ("/verdict", json!("degraded")),
    ] {
        let mut changed = overview.clone();
        *changed.pointer_mut(field).unwrap() = value;
        assert!(!text(&changed).contains("lead no group"), "{field}");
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
    let overview = json!({"verdict": "degraded", "problems": ["subscription x\u{1b}[2J\nhealthy"]});
    assert!(text(&overview).ends_with("\n- subscription x\\u{1b}[2J\\nhealthy"));
}
