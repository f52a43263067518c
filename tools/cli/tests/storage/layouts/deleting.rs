//! No deleted session stays in an archive, or returns from one.

use rustix::process::Signal;
use serde_json::{Value, json};
use services::{MemoryStore, Rules};

use super::{Archive, COLD, append, create, evicted, in_both_layouts};
use crate::harness::archive::CRAMPED;
use crate::harness::cluster::Cluster;
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{insists, says};
use crate::harness::wait::until;

in_both_layouts! {
    a_restore_takes_the_living_session_and_none_that_has_ended
    an_earlier_archive_is_emptied_when_it_is_set_again
    what_a_removed_node_writes_late_is_erased
}

fn a_restore_takes_the_living_session_and_none_that_has_ended(layout: &str) {
    let archive = Archive::local(layout);
    let mut server = archive.start(&[("STARCITE_SHARDS", "1"), ("STARCITE_CORES", "1")]);
    let api = server.api();
    // After this erasure, the next pass is an hour away.
    create(&api, "earlier");
    api.delete("earlier");
    until("the node has erased it", || !api.receipt("earlier").to_string().contains("\"node"));
    for id in ["reused", "deleted", "expired"] {
        create(&api, id);
        append(&api, id, 3, "has ended");
        archive.await_events(id, &api.events(id));
    }
    api.patch("/v1/sessions/expired", &json!({"ttl_seconds": 1})).expect(200);
    api.delete("deleted");
    api.delete("reused");
    create(&api, "reused");
    append(&api, "reused", 2, "is living");
    let living = api.events("reused");
    archive.await_events("reused", &living);
    until("the archive knows of the deletion", || archive.events("deleted").is_empty());
    until("the archive knows of the expiry", || archive.has_text("\"ttl_seconds\":1"));
    until("the session expires", || api.get("/v1/sessions/expired").status == 404);
    assert!(api.receipt("deleted").get("erased_at").is_none(), "no pass has helped");
    server.kill();

    let restored = archive.restored();
    let api = restored.api();
    assert_eq!(api.events("reused"), living);
    for id in ["earlier", "deleted", "expired"] {
        assert_eq!(api.get(&format!("/v1/sessions/{id}")).status, 404, "{id}");
    }
}

fn an_earlier_archive_is_emptied_when_it_is_set_again(layout: &str) {
    let (first, second) = (Archive::local(layout), Archive::local(layout));
    let (mut server, _) = evicted(&first, &[AT_ONCE]);
    let settings = [&CRAMPED[..], &[AT_ONCE]].concat();
    assert!(server.terminate().success());
    server.set_environment(&second.with(&settings));
    server.run();
    append(&server.api(), "cold", 300, "in the second archive");
    until("the second archive gets events", || second.has_text("in the second archive"));
    server.api().delete("cold");
    until("the second archive is emptied", || !second.has_text("in the second archive"));
    let status: Value = serde_json::from_str(&first.says(&["status"])).unwrap();
    let waiting = json!([format!("archive {}", status["id"].as_str().unwrap())]);
    until("the receipt waits for the first", || {
        server.api().receipt("cold")["waiting_for"] == waiting
    });
    assert!(first.has_text(COLD));

    assert!(server.terminate().success());
    server.set_environment(&first.with(&settings));
    server.run();
    server.api().await_erased("cold");
    assert!(!first.has_text(COLD) && !second.has_text(COLD));
}

fn what_a_removed_node_writes_late_is_erased(layout: &str) {
    const TITLE: &str = "My diagnosis";
    let store = MemoryStore::start(Rules::PLAIN);
    let archive = Archive::bucket(&store, layout);
    let mut cluster = Cluster::stopped(4);
    for node in &mut cluster.nodes {
        node.add_environment(&[("STARCITE_CORES", "1")]);
        node.add_environment(&archive.with(&[AT_ONCE, ("STARCITE_WRITE_NODE_IDS", "a,b,c,d")]));
        node.add_environment(&[("STARCITE_NUM_GROUPS", "1"), ("STARCITE_SHARDS", "1")]);
    }
    cluster.nodes[0].add_environment(&[("STARCITE_S3_ACCESS_KEY_ID", "late")]);
    let mut cluster = cluster.started();
    let (hung, other) = (&cluster.nodes[0], &cluster.nodes[1]);
    insists(other, &["ops", "transfer", "0", "a"], "group 0 led by a");
    let api = other.api();
    create(&api, "first");
    append(&api, "first", 1, "the archive works");
    archive.await_events("first", &api.events("first"));

    store.hold_writes("late", |body| histories::stored_text::find(body, TITLE).is_some());
    let ids = ["chat-1", "chat-2", "chat-3"];
    for id in ids {
        api.post("/v1/sessions", &json!({"id": id, "title": TITLE})).expect(201);
        append(&api, id, 1, TITLE);
    }
    until("the node hangs in a write", || {
        let is_held = 0 < store.held();
        if !is_held {
            // Another node may have led for a while, and archived all the events.
            append(&api, ids[0], 1, TITLE);
        }
        is_held
    });
    hung.signal(Signal::STOP);
    insists(other, &["ops", "members", "remove", "a"], "node a removed from the data nodes");
    says(other, &["ops", "members", "wait", "60000"], "settled=true");
    for id in ids {
        api.delete(id);
        api.await_erased(id);
    }
    assert!(!archive.has_text(TITLE));

    // The writes arrive while their node still hangs, so it cannot undo them.
    store.release();
    until("a sweep removes the late objects", || !archive.has_text(TITLE));
    hung.signal(Signal::CONT);
    until("the node learns of its removal", || cluster.sum(0, "starcite_groups_hosted") == 0);
    cluster.kill(0);
    until("nothing is left of its last writes", || !archive.has_text(TITLE));
    create(&api, ids[0]);
    append(&api, ids[0], 2, "a new chat");
    archive.await_events(ids[0], &api.events(ids[0]));
}
