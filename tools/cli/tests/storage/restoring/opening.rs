//! A new cluster serves no clients beside an archive that it has not restored.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use serde_json::json;
use services::{MemoryStore, Rules};

use super::attaching::await_ownership;
use super::{Archive, Ended, append_many, create, exported, import, seen};
use crate::harness::archive::prolong_next_claim;
use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::operator::{ask, insists, metric, run, says};
use crate::harness::server::Server;
use crate::harness::session::{UNCONFIRMED, loose};
use crate::harness::wait::{throughout, until};

const CLOSED: &str = "cluster_not_open";
const ADVICE: &str = "check that the right volume is mounted, and that the archive's prefix is";
const UNRESTORED: &str = "has sessions that this cluster has not restored";
const HOLD: Duration = Duration::from_secs(8);

/// A stopped server whose archive has its chat `old`.
fn lost(archive: &Archive) -> Server {
    let mut server = archive.start(&[]);
    create(&server, "old");
    append_many(&server, "old", 5);
    archive.await_records(&server, &["old"]);
    server.kill();
    server
}

/// Checks that a node never serves, and waits until it has the expected finding.
#[track_caller]
fn assert_closed(server: &Server, finding: &str) {
    until(finding, || {
        let response = server.api().try_call(&Request::get("/v1/sessions/old")).unwrap();
        assert_eq!(response.status, 503, "{response:?}");
        response.text().contains(CLOSED) && response.text().contains(finding)
    });
}

/// Puts a file in the place of the archive's directory.
fn make_unreachable(archive: &Archive) {
    drop(fs::rename(archive.path(), archive.path().with_extension("away")));
    fs::write(archive.path(), "no directory").unwrap();
}

fn replace_disk(cluster: &mut Cluster, node: usize) {
    cluster.kill(node);
    fs::remove_dir_all(cluster.nodes[node].data()).unwrap();
    cluster.restart(node);
}

#[test]
#[ignore = "slow"]
fn an_empty_node_refuses_every_api_until_it_has_restored_a_packed_archive() {
    check_restore(&Archive::local("packed"));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_empty_node_refuses_every_api_until_it_has_restored_postgres() {
    check_restore(&Archive::postgres("opening"));
}

fn check_restore(archive: &Archive) {
    drop(lost(archive));
    let mut new = archive.start(&[]);
    let api = new.api();
    let requests = [
        Request::get("/v1/sessions/old/events"),
        Request::get("/v1/sessions"),
        Request::post("/v1/sessions").json(&json!({"id": "old"})),
        Request::post("/v1/sessions/old/append").json(&loose("on the direct path")),
        Request::new("DELETE", "/v1/sessions/old"),
        Request::get("/v1/sessions/old/tail").upgrade(),
        Request::get("/v1/socket/websocket?vsn=2.0.0").upgrade(),
        Request::get("/socket/websocket?vsn=2.0.0").upgrade(),
        Request::get("/v1/contexts/old"),
        Request::get("/v1/conversations/old"),
        Request::get("/openai/v1/conversations/old"),
        Request::new("PUT", "/v1/stream/old").header("content-type", "text/plain"),
        Request::get("/v1/stream/__ds/subscriptions/old"),
        Request::get("/v1/stream/__ds/jwks.json"),
    ];
    for request in &requests {
        let response = api.call(request);
        let text = response.text();
        assert!(response.status == 503 && text.to_lowercase().contains(CLOSED), "{response:?}");
        assert!(text.contains(&format!("no clients yet: {ADVICE}")), "{text}");
        assert_eq!(response.header("retry-after"), Some("1"), "{request:?}");
    }

    assert_closed(&new, UNRESTORED);
    until("`status` names the sessions", || run(&new, &["status"]).1.contains("such as old"));
    let (status, said) = run(&new, &["status"]);
    assert!(status == 1 && said.contains("unavailable") && said.contains(ADVICE), "{said}");
    assert!(!said.contains("discard"), "{said}");
    until("the alert fires", || metric(&api, r#"starcite_problem{cause="not_opened"}"#) == 1.0);
    assert_eq!(ask(&new, "/ops/sessions")["sessions"], json!([]));

    // The cluster then has every session of its archive, but an older source may have supplied it.
    archive.restore_some(&new, &["old"]).says(0, "imported=1");
    new.kill();
    new.run();
    assert_closed(&new, UNRESTORED);

    archive.restore(&new, &[]).says(0, "already_there=1");
    assert_eq!(new.api().events("old").len(), 5);
    assert!(!run(&new, &["status"]).1.contains("no clients"));

    // As on a backup, only the log says that the cluster is open.
    new.kill();
    fs::remove_file(new.data().join("intent")).unwrap();
    new.run();
    assert_eq!(new.api().events("old").len(), 5);
}

#[test]
#[ignore = "slow"]
fn an_archives_restore_opens_no_cluster_that_has_erasures_to_apply() {
    let archive = Archive::local("v1");
    let old = lost(&archive);
    let new = archive.start(&[]);
    Ended::of(new.command().args(["restore", "--more"]).arg(old.data())).says(0, "not finished");

    archive.restore(&new, &[]).says(0, "stays closed; run `starcite restore`");
    assert_closed(&new, UNRESTORED);
    Ended::of(new.command().args(["ops", "open"])).says(0, "a restore is unfinished");
}

#[test]
#[ignore = "slow"]
fn an_unreachable_archive_keeps_a_node_closed_until_it_proves_empty_or_is_dropped() {
    let archive = Archive::local("packed");
    make_unreachable(&archive);
    let mut without = archive.start(&[]);
    assert_closed(&without, "cannot be read");
    without.kill();
    without.set_environment(&[]);
    without.run();
    create(&without, "new");
    until("the cluster is open", || without.log().contains("operator settings applied"));
    without.kill();
    without.set_environment(&archive.settings());
    without.run();
    append_many(&without, "new", 1);
    drop(without);

    let server = archive.start(&[]);
    assert_closed(&server, "cannot be read");
    fs::remove_file(archive.path()).unwrap();
    until("the node opens", || server.api().get("/v1/sessions/old").status == 404);
}

#[test]
#[ignore = "slow"]
fn an_operator_opens_a_node_beside_another_clusters_archive_and_erases_nothing() {
    let archive = Archive::local("packed");
    let owner = archive.start(&[]);
    owner.api().get("/v1/sessions").expect(200);
    prolong_next_claim(&owner, &archive.settings());

    let second = archive.start(&[]);
    assert_closed(&second, "Another cluster or server owns the archive");
    await_ownership(&second, "rejected");
    create(&owner, "old");
    append_many(&owner, "old", 5);
    archive.await_records(&owner, &["old"]);

    second.api().call(&Request::post("/ops/open")).refused(401, "unauthorized");
    says(&second, &["ops", "open"], "opened=true");
    second.api().get("/v1/sessions/old").refused(404, "session_not_found");
    says(&second, &["ops", "open"], "opened=false");
    assert_eq!(archive.events("old"), owner.api().events("old"));
    until("the audit log has it", || second.log().contains("ops.open"));
}

#[test]
#[ignore = "slow"]
fn a_client_and_an_import_wait_for_the_first_look_at_an_empty_archive() {
    let source = Server::start_with(&[]);
    create(&source, "imported");
    let export = exported(&source, "monday");
    let store = MemoryStore::start(Rules::PLAIN);
    store.hold_all();

    let began = Instant::now();
    let server = Archive::bucket(&store, "packed").start(&[]);
    thread::scope(|scope| {
        let client = scope.spawn(|| {
            let create = Request::post("/v1/sessions").json(&json!({}));
            let response = server.api().try_call(&create).unwrap();
            assert!(response.status == 201 || began.elapsed() >= HOLD, "{response:?}");
        });
        let import = scope.spawn(|| import(&server, &[&export]).says(0, "imported=1"));
        throughout(Duration::from_millis(300), "both wait", || {
            !client.is_finished() && !import.is_finished()
        });
        store.release();
    });
    assert_eq!(seen(&server, "imported"), seen(&source, "imported"));
}

#[test]
#[ignore = "slow"]
fn a_router_and_a_replaced_disk_learn_from_the_others_whether_the_cluster_is_open() {
    let (archive, mistyped) = (Archive::local("packed"), Archive::local("packed"));
    drop(lost(&archive));
    // The fourth node is a router without an archive.
    let mut cluster = Cluster::stopped(4);
    for (node, archive) in cluster.nodes.iter_mut().zip([&archive, &archive, &mistyped]) {
        node.add_environment(&archive.settings());
    }
    let mut cluster = cluster.started();
    cluster.nodes[..2].iter().for_each(|node| assert_closed(node, UNRESTORED));
    cluster.nodes[2..].iter().for_each(|node| assert_closed(node, UNCONFIRMED));
    replace_disk(&mut cluster, 0);
    assert_closed(&cluster.nodes[0], UNRESTORED);

    until("the order is recorded", || run(&cluster.nodes[3], &["ops", "open"]).0 == 0);
    let serves = |node: &Server| {
        until("the node serves", || {
            let response = node.api().try_call(&Request::get("/v1/sessions/old")).unwrap();
            assert!(!response.text().contains(CLOSED), "{response:?}");
            response.status == 404
        });
    };
    cluster.nodes.iter().for_each(serves);
    make_unreachable(&archive);
    for node in [1, 3] {
        replace_disk(&mut cluster, node);
        serves(&cluster.nodes[node]);
    }
}

#[test]
#[ignore = "needs the last release"]
fn nodes_of_the_last_release_neither_close_a_cluster_nor_lose_its_opening() {
    let archive = Archive::local("packed");
    drop(lost(&archive));
    // The first node founds the cluster.
    for released in [0, 2] {
        let mut cluster = Cluster::stopped(3);
        cluster.nodes.iter_mut().for_each(|node| node.add_environment(&archive.settings()));
        let current = cluster.nodes[released].binary.clone();
        cluster.nodes[released].binary = services::released_binary();
        let mut cluster = cluster.started();
        if released == 0 {
            insists(&cluster.nodes[1], &["ops", "open"], "opened=false");
        } else {
            assert_closed(&cluster.nodes[1], UNRESTORED);
            until("the order is recorded", || run(&cluster.nodes[1], &["ops", "open"]).0 == 0);
            let cache = cluster.nodes[released].data().join("intent");
            until("the older node has skipped the order", || {
                fs::read_to_string(&cache).is_ok_and(|text| !text.contains("\"seq\":0"))
            });
        }
        insists(&cluster.nodes[released], &["ops", "open"], "opened=false");

        cluster.stop(released);
        cluster.nodes[released].binary = current;
        cluster.restart(released);
        let sessions = cluster.sessions(1);
        cluster.append(&sessions, 1);
        cluster.check(&sessions, 1);
    }
}
