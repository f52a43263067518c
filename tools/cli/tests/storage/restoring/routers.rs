//! Restores and revocations while a router is down.

use serde_json::json;

use super::{Archive, Ended};
use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::tokens::{OWN_TOKENS, backend_token, list_status, revoke, with};
use crate::harness::wait::until;
use crate::storage::test_archive::for_each_layout;

for_each_layout! {
    #[ignore = "slow"]
    a_new_cluster_does_not_wait_for_its_router
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_new_cluster_does_not_wait_for_its_router_with_postgres() {
    restore_without_router(&Archive::postgres("absent_router"));
}

fn a_new_cluster_does_not_wait_for_its_router(layout: &str) {
    restore_without_router(&Archive::local(layout));
}

fn restore_without_router(archive: &Archive) {
    let mut lost = archive.start(&OWN_TOKENS);
    let [leaked, valid] = ["leaked", "valid"].map(|name| backend_token(&lost, name));
    let create = Request::post("/v1/sessions").json(&json!({"id": "chat"}));
    lost.api().call(&with(&valid, create)).expect(201);
    revoke(&lost, "leaked", &[]);
    until("both are archived", || {
        let listed = archive.command(&["ls"]).output;
        listed.contains("\"chat\"") && listed.contains("leaked")
    });
    lost.kill();

    // The fourth node is a router.
    let mut cluster = Cluster::stopped(4);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&archive.with(&OWN_TOKENS)));
    (0..3).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    let first = &cluster.nodes[0];
    Ended::of(first.command().args(["archive", "restore", "--all"])).says(0, "imported=1 ");
    first.api().call(&with(&valid, Request::get("/v1/sessions/chat"))).expect(200);
    assert_eq!(list_status(first, &leaked), 401);
    revoke(first, "later", &[]);

    cluster.restart(3);
    until("the router serves", || list_status(&cluster.nodes[3], &valid) == 200);
    assert_eq!(list_status(&cluster.nodes[3], &leaked), 401);
}
