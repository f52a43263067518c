//! A restore that leaves events in a packed archive, and the archive's owner.

use serde_json::json;
use services::{MemoryStore, Rules};

use super::{Archive, append_many, backup, create, export, exported, import, seen, stop_archiving};
use crate::harness::archive::{CRAMPED, fill, marker, prolong_next_claim};
use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::http::Request;
use crate::harness::operator::{ask, await_healthy, left, metric, run};
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

pub(super) fn await_ownership(server: &Server, ownership: &str) {
    until(ownership, || ask(server, "/ops/status")["archive"]["ownership"] == ownership);
}

#[test]
#[ignore = "slow"]
fn events_of_objects_stay_in_the_archive_and_those_of_packs_go_to_the_disks() {
    let archive = Archive::local("packed");
    let mut old = archive.start(&[AT_ONCE]);
    let ids = ["cold", "warm", "long", "empty", "running"];
    create(&old, "cold");
    create(&old, "warm");
    fill(&old.api(), "cold", 1, 3);
    append_many(&old, "warm", 300);
    archive.await_records(&old, &ids[..2]);
    archive.await_objects(&ids[..2]);
    old.kill();
    old.replace_environment(AT_ONCE.0, "1h");
    old.run();
    ids[2..].iter().for_each(|id| create(&old, id));
    old.api().append("warm", &loose("only in a pack")).expect(201);
    // More than one command holds.
    append_many(&old, "long", 2_300);
    let start = json!({"ttl_seconds": 3_600, "on_lost": {"type": "error"}});
    old.api().post("/v1/sessions/running/runs", &start).expect(201);
    archive.await_records(&old, &ids);
    stop_archiving(&mut old);

    let mut cluster = Cluster::stopped(3);
    let settings = archive.settings();
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&settings));
    let cluster = cluster.started();
    let restored = archive.restore(&cluster.nodes[0], &["--run-wait", "0"]);
    // After a change of leader, the command retries and finds sessions that it has just created.
    let counts = |known: usize| format!("imported={} already_there={known} ", ids.len() - known);
    let known = (0..=ids.len()).find(|known| restored.output.contains(&counts(*known)));
    assert!(known.is_some(), "{restored:?}");
    let restored = restored.says(0, "differing=0");
    if known == Some(0) {
        restored.says(0, "1 runs were cut off");
    }
    for new in &cluster.nodes {
        ids[..4].iter().for_each(|id| assert!(seen(new, id) == seen(&old, id), "{id}"));
        // A quorum needs only two of the nodes.
        until("the pack's event is on the disk", || has_text(new.data(), "only in a pack"));
        assert!(!has_text(new.data(), &marker(1)));
    }
    let new = &cluster.nodes[1];
    until("the run ends", || 3 <= new.api().events("running").len());
    let kinds: Vec<_> = new.api().events("running").iter().map(|it| it["type"].clone()).collect();
    assert_eq!(kinds, ["run.started", "error", "run.ended"]);
    fill(&new.api(), "cold", 3, 4);
    archive.await_records(new, &ids);
    archive.restore(new, &[]).says(0, "imported=0 already_there=5 differing=0");
    archive.command(&["verify"]).says(0, "\"faults\":0");
    assert_eq!(metric(&new.api(), "starcite_archive_conflicts"), 0.0);
}

#[test]
#[ignore = "slow"]
fn a_running_owner_keeps_its_archive_until_it_is_taken_over() {
    let archive = Archive::local("packed");
    let old = archive.start(&[]);
    create(&old, "s");
    append_many(&old, "s", 2);
    archive.await_records(&old, &["s"]);
    assert!(run(&old, &["status"]).1.contains("; layout packed"));
    archive.command(&["status"]).says(0, "\"layout\":\"packed\"");

    let drill = Server::start();
    archive.restore(&drill, &["--take-over"]).says(64, "the server has no archive");
    archive.restore(&drill, &[]).says(0, "all events are copied").says(0, "imported=1");
    assert_eq!(seen(&drill, "s"), seen(&old, "s"));

    prolong_next_claim(&old, &archive.settings());
    let new = archive.start(&[]);
    archive.restore(&new, &[]).says(1, "or pass `--take-over`");
    new.api().get("/v1/sessions/s").refused(503, "cluster_not_open");
    let (status, said) = run(&new, &["status"]);
    assert!(status == 1 && said.contains("this cluster's claim was rejected"), "{said}");
    await_ownership(&old, "owner");

    archive.restore(&new, &["--take-over"]).says(0, "attached=1");
    assert_eq!(seen(&new, "s"), seen(&old, "s"));
    await_ownership(&old, "rejected");
    await_healthy(&new);
}

/// A named session costs no request for the others, and a repetition reads no long session again.
fn check_requests(layout: &str) {
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, layout);
    let mut old = archive.start(&[AT_ONCE]);
    let others: Vec<String> = (0..20).map(|number| format!("other{number}")).collect();
    let ids: Vec<&str> = others.iter().map(String::as_str).chain(["long"]).collect();
    ids.iter().for_each(|id| create(&old, id));
    append_many(&old, "long", 2_500);
    archive.await_records(&old, &ids);
    until("the packs are gone", || store.keys("packs/").is_empty());
    old.kill();

    let new = Server::start();
    // `other` and `long` in base64.
    let (other, long) = ("b3RoZX", "/bG9uZw/");
    store.take_requests(other);
    archive.restore_some(&new, &["long"]).says(0, "imported=1");
    assert_eq!(store.take_requests(other), 0);
    // A slow server adopts its own packs, which leaves second copies that each reader compares.
    archive.command(&["ls"]).says(0, "");
    let listing = store.take_requests(long).max(1);
    archive.restore(&new, &[]).says(0, "imported=20 already_there=1");
    // In the layout v1, the newest object tells where the session ends.
    let requests = store.take_requests(long);
    assert!(requests <= 2 * listing, "{requests} requests, and {listing} for a listing");
    archive.restore_some(&new, &["long", "nothing"]).says(1, "the archive has no session nothing");
}

#[test]
#[ignore = "slow"]
fn a_restore_reads_only_what_it_needs_of_layout_v1() {
    check_requests("v1");
}

#[test]
#[ignore = "slow"]
fn a_restore_reads_only_what_it_needs_of_a_packed_archive() {
    check_requests("packed");
}

#[test]
#[ignore = "slow"]
fn an_interrupted_import_or_restore_is_continued() {
    let archive = Archive::local("packed");
    let mut old = archive.start(&[]);
    create(&old, "s");
    append_many(&old, "s", 2_500);
    archive.await_records(&old, &["s"]);
    stop_archiving(&mut old);
    let whole = exported(&old, "monday");
    let cut: Vec<&str> = whole.lines().take(2_200).collect();
    let (imported, restored) = (Server::start(), archive.start_opened(&[]));
    for new in [&imported, &restored] {
        import(new, &[&cut.join("\n")]).says(1, "the export is truncated");
        new.api().append("s", &loose("early")).refused(409, "session_importing");
    }
    import(&imported, &[&whole]).says(0, "imported=1");
    archive.restore(&restored, &[]).says(0, "imported=1");
    for new in [&imported, &restored] {
        assert!(seen(new, "s") == seen(&old, "s"));
        new.api().append("s", &loose("here")).expect(201);
    }
    // The comparison of the last common event finds another history.
    append_many(&old, "s", 1);
    import(&imported, &[&exported(&old, "tuesday")]).says(1, "event 2501 is another one");
}

#[test]
#[ignore = "slow"]
fn a_backup_and_a_packed_archive_work_in_both_orders() {
    let archive = Archive::local("packed");
    let mut old = Server::start_with(&[&archive.settings()[..], &CRAMPED].concat());
    let ids = ["cold", "later", "behind"];
    create(&old, "cold");
    fill(&old.api(), "cold", 1, 700);
    until("events leave the disk", || {
        0.0 < metric(&old.api(), "starcite_archive_evicted_bytes_total")
    });
    create(&old, "behind");
    append_many(&old, "behind", 2);
    let (monday, said) = backup(&old, "monday");
    said.says(0, "the copy needs archive");
    fill(&old.api(), "cold", 701, 702);
    create(&old, "later");
    archive.await_records(&old, &ids);
    let (cold, later) = (seen(&old, "cold"), seen(&old, "later"));
    stop_archiving(&mut old);
    append_many(&old, "behind", 2);
    let (tuesday, _) = backup(&old, "tuesday");
    export(&monday, &[]).says(1, "give `export` the settings of that archive");
    let files = [&monday, &tuesday].map(|it| export(it, &archive.settings()).says(0, "").output);

    for (archive, restores_first) in [(archive.copy(), true), (archive, false)] {
        let new = archive.start(&[]);
        if restores_first {
            archive.restore(&new, &[]).says(0, "attached=3");
        }
        import(&new, &[&files[0], &files[1]]).says(0, "differing=0");
        archive.restore(&new, &[]).says(0, "already_there=3 differing=0");
        assert!(seen(&new, "cold") == cold && seen(&new, "later") == later);
        assert_eq!(seen(&new, "behind"), seen(&old, "behind"));
        archive.await_records(&new, &ids);
        archive.command(&["verify"]).says(0, "\"events\":706,\"faults\":0");
    }
}

#[test]
#[ignore = "slow"]
fn malformed_requests_are_refused() {
    let server = Server::start();
    let post = |route: &str, body: Vec<u8>| {
        let request = Request::post(&format!("/ops/import/{route}")).body(body);
        let request = request.header("x-starcite-ops-token", &left(&server, "ops-token"));
        server.api().call(&request).refused(400, "invalid_parameter")["message"].to_string()
    };
    assert!(post("batch", vec![9, 0, 0, 0, 1]).contains("command 1 of the batch is truncated"));
    assert!(post("batch", vec![2, 0, 0, 0, 99, 0]).contains("format 99"));
    let many = json!(vec![json!({"session": "s"}); 257]).to_string();
    assert!(post("positions", many.into()).contains("at most 256"));
    assert!(post("positions", br#"[{"session":""}]"#.to_vec()).contains("id is empty"));
}
