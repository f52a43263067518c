//! Archived events are evicted from a node's disk. Clients notice nothing while the archive is
//! readable.

use std::time::Duration;

use serde_json::{Value, json};

use super::test_archive::{Archive, for_each_layout};
use crate::harness::archive::{CRAMPED, evicted, fill, replay};
use crate::harness::authority::Authority;
use crate::harness::deletion::AT_ONCE;
use crate::harness::http::Request;
use crate::harness::operator::{metric, run};
use crate::harness::random::noise;
use crate::harness::server::{Server, starcite};
use crate::harness::session::Api;
use crate::harness::wait::{throughout, until, until_after};

for_each_layout! {
    #[ignore = "slow"]
    a_session_replays_from_a_directory_through_a_crash
    #[ignore = "needs an S3 server"]
    a_bucket_behind_tls_is_read_if_its_authority_is_trusted
    #[ignore = "needs an S3 server"]
    a_session_replays_from_a_bucket_that_was_unavailable
    #[ignore = "slow"]
    another_archive_than_the_one_with_the_events_is_said
    #[ignore = "slow"]
    two_clusters_with_one_session_id_keep_their_own_events
    #[ignore = "slow"]
    a_new_cluster_gets_its_sessions_back_from_an_archive
    #[ignore = "slow"]
    a_damaged_session_keeps_no_other_from_being_restored
    #[ignore = "slow"]
    a_context_larger_than_its_disk_is_whole_after_a_crash
}

fn a_session_replays_from_a_directory_through_a_crash(layout: &str) {
    let archive = Archive::local(layout);
    let (mut server, id, mut events) = evicted(&archive.settings());
    replay(&server, &id, &events);
    until("it was read from the archive", || {
        0.0 < metric(&server.api(), "starcite_archive_reads_total")
    });
    server.kill();
    server.run();
    replay(&server, &id, &events);
    // The data that identifies retries stays on the node.
    let api = server.api();
    fill(&api, &id, 1_200, 1_201);
    events = api.events(&id);
    assert_eq!(events.len(), 1_201);
    // A live tail that stalls for a while gets events that were evicted meanwhile.
    let mut later = api.tail(&id, "cursor=1201");
    let evicted = || metric(&api, "starcite_archive_evicted_bytes_total");
    let before = evicted();
    fill(&api, &id, 1_202, 2_400);
    until("what was there leaves, and some of the new", || before + 3_500_000.0 < evicted());
    assert!(later.events(1_199) == api.events(&id)[1_201..]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_session_replays_from_a_database_that_was_unavailable() {
    let mut postgres = services::Postgres::start();
    let url = postgres.database("evicting");
    let (server, id, events) = evicted(&Archive::at_database(&url).settings());
    replay(&server, &id, &events);
    postgres.kill();
    without_archive(&server, &id, &events);
    postgres.run();
    let api = server.api();
    // Each page may hit a broken connection while the archive counts as unavailable.
    until("it can be read again", || {
        let page = |cursor| format!("/v1/sessions/{id}/events?cursor={cursor}&limit=100");
        (0..events.len()).step_by(100).all(|cursor| api.get(&page(cursor)).status == 200)
    });
    assert!(api.events(&id)[..events.len()] == events);
}

fn a_bucket_behind_tls_is_read_if_its_authority_is_trusted(layout: &str) {
    let [ours, other] = ["ours", "another"].map(Authority::new);
    let [certificate, key, trusted] = ours.issue("127.0.0.1");
    let store = services::Seaweed::start_with_tls(&certificate, &key);
    let bucket = store.bucket("secure");
    let trusts = ("SSL_CERT_FILE", trusted.to_str().unwrap());
    let (mut server, id, events) = evicted(&Archive::at_bucket(&bucket, layout).with(&[trusts]));
    replay(&server, &id, &events);
    server.kill();
    server.replace_environment("SSL_CERT_FILE", other.issue("127.0.0.1")[2].to_str().unwrap());
    server.run();
    without_archive(&server, &id, &events);
    assert_eq!(evicted_bytes(&server), 0.0, "nothing has left since the start");
}

fn a_session_replays_from_a_bucket_that_was_unavailable(layout: &str) {
    let mut store = services::Seaweed::start();
    let bucket = store.bucket("evicting");
    let (mut server, id, events) = evicted(&Archive::at_bucket(&bucket, layout).settings());
    replay(&server, &id, &events);
    store.kill();
    without_archive(&server, &id, &events);
    store.run();
    // Invalid keys have the same effect as an unavailable archive.
    server.kill();
    let right = server.replace_environment("STARCITE_S3_SECRET_ACCESS_KEY", "wrong");
    server.run();
    without_archive(&server, &id, &events);
    assert_eq!(evicted_bytes(&server), 0.0, "nothing has left since the start");
    server.kill();
    server.replace_environment("STARCITE_S3_SECRET_ACCESS_KEY", &right);
    server.run();
    let api = server.api();
    // Each page may hit a broken connection while the archive counts as unavailable.
    until("it can be read again", || {
        let page = |cursor| format!("/v1/sessions/{id}/events?cursor={cursor}&limit=100");
        (0..events.len()).step_by(100).all(|cursor| api.get(&page(cursor)).status == 200)
    });
    assert!(api.events(&id)[..events.len()] == events);
}

/// Reads of events that only the archive has are refused, with its id. Everything else works, and
/// nothing more is evicted.
fn without_archive(server: &Server, id: &str, events: &[Value]) {
    let api = server.api();
    // A cursor far ahead: the first events may still be in the read cache.
    let cold = format!("/v1/sessions/{id}/events?cursor=300&limit=1000");
    until("it is noticed", || api.get(&cold).status == 503);
    api.get(&cold).refused(503, "archive_read_unavailable");
    // Lists need no archive.
    let listed = api.get("/v1/sessions").expect(200);
    let is_it = |session: &Value| session["id"] == id && session["last_seq"] == events.len();
    assert!(listed["sessions"].as_array().unwrap().iter().any(is_it), "{listed}");
    let last = events.len() - 10;
    let page = api.get(&format!("/v1/sessions/{id}/events?cursor={last}&limit=10")).expect(200);
    assert_eq!(page["events"].as_array().unwrap()[..], events[last..]);
    let other = api.session("meanwhile");
    fill(&api, &other, 1, 600);
    // Events that the archive confirmed just before it failed have left by now.
    let evicted = evicted_bytes(server);
    throughout(Duration::from_secs(3), "nothing leaves", || evicted_bytes(server) == evicted);
    assert_eq!(api.events(&other).len(), 600);
}

fn evicted_bytes(server: &Server) -> f64 {
    metric(&server.api(), "starcite_archive_evicted_bytes_total")
}

/// Takes half a minute: a node gives eviction that long before it reports the cause.
#[test]
#[ignore = "slow"]
fn a_node_that_stays_above_its_bound_is_degraded_and_says_why() {
    let server = Server::start_with(&[("STARCITE_DISK_MAX_SIZE", "1MB")]);
    let api = server.api();
    fill(&api, &api.session("large"), 1, 300);
    let cause = "above its disk bound (STARCITE_DISK_MAX_SIZE)";
    let mut said = (0, String::new());
    until_after(Duration::from_secs(30), "the status names the bound", || {
        // The log costs less to poll than a command.
        if server.log().contains(cause) {
            said = run(&server, &["status"]);
        }
        said.1.contains(cause)
    });
    let (status, text) = said;
    assert!(status == 1 && text.contains("degraded: 1 node"), "{text}");
    assert!(text.contains("cannot evict enough: it has no archive to evict events to"), "{text}");
    until("the metric names the cause", || {
        metric(&api, "starcite_problem{cause=\"disk_over_bound\"}") == 1.0
    });
}

fn another_archive_than_the_one_with_the_events_is_said(layout: &str) {
    let archive = Archive::local(layout);
    let (mut server, id, events) = evicted(&archive.settings());
    server.kill();
    let other = archive.path().with_file_name("other");
    server.replace_environment("STARCITE_ARCHIVE_DIR", other.to_str().unwrap());
    server.run();
    let api = server.api();
    let cold = api.get(&format!("/v1/sessions/{id}/events?cursor=0&limit=10"));
    cold.refused(503, "archive_read_unavailable");
    until("it is logged", || server.log().contains("cannot read evicted events of 1 session"));
    // The new archive gets the events that are still on the node.
    fill(&api, &id, 1_201, 1_210);
    until("it starts again", || other.join("events").exists());
    // With the first archive all events are readable again.
    server.kill();
    let first = archive.path();
    server.replace_environment("STARCITE_ARCHIVE_DIR", first.to_str().unwrap());
    server.run();
    assert!(server.api().events(&id)[..events.len()] == events);
}

fn two_clusters_with_one_session_id_keep_their_own_events(layout: &str) {
    let archive = Archive::local(layout);
    let mut theirs = archive.start(&CRAMPED);
    let id = "ses_demo";
    theirs.api().post("/v1/sessions", &json!({"id": id})).expect(201);
    fill(&theirs.api(), id, 1, 600);
    until("theirs leave", || 0.0 < metric(&theirs.api(), "starcite_archive_evicted_bytes_total"));
    // Only the archive of a cluster that has stopped is taken over.
    theirs.kill();
    let ours = archive.start_opened(&CRAMPED);
    let api = ours.api();
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    fill(&api, id, 1, 700);
    let events = api.events(id);
    if layout == "v1" {
        until("the conflict is reported", || 0.0 < metric(&api, "starcite_archive_conflicts"));
        throughout(Duration::from_secs(3), "nothing leaves", || evicted_bytes(&ours) == 0.0);
    } else {
        // Each life of an id has objects of its own.
        until("ours leave too", || 0.0 < evicted_bytes(&ours));
    }
    assert!(api.events(id) == events);
    theirs.run();
    assert_eq!(theirs.api().events(id).len(), 600);
}

fn a_new_cluster_gets_its_sessions_back_from_an_archive(layout: &str) {
    let archive = Archive::local(layout);
    let (mut server, id, events) = evicted(&archive.settings());
    let api = server.api();
    api.patch(&format!("/v1/sessions/{id}"), &json!({"title": "Kept"})).expect(200);
    let row = api.row(&id);
    archive.await_row("Kept");
    until("all is archived", || metric(&api, "starcite_archive_pending_rows") == 0.0);
    server.kill();
    let exported = starcite().arg("export").arg(server.data()).output().unwrap();
    assert!(String::from_utf8_lossy(&exported.stderr).contains("are only in archive"));

    let new = Server::start();
    let missing = archive.restore_some(&new, &["nothing-of-this-name"]);
    assert!(missing.status != Some(0) && missing.errors.contains("no session"), "{missing:?}");
    archive.restore(&new, &[]).says(0, "imported=1 already_there=0");
    archive.restore_some(&new, &[&id]).says(0, "imported=0 already_there=1");
    let api = new.api();
    assert!(api.events(&id) == events);
    assert_eq!(api.row(&id), row);
    fill(&api, &id, 1_200, 1_201);
    assert_eq!(api.events(&id).len(), 1_201, "a retry is recognized");
}

fn a_damaged_session_keeps_no_other_from_being_restored(layout: &str) {
    let archive = Archive::local(layout);
    let mut server = archive.start(&[AT_ONCE]);
    let api = server.api();
    for id in ["a", "b"] {
        api.post("/v1/sessions", &json!({"id": id})).expect(201);
        fill(&api, id, 1, 3);
        archive.await_flushed(&server, id, 3);
    }
    until("no pack has a copy", || !archive.snapshot().keys().any(|key| key.contains("/packs/")));
    let intact = api.events("b");
    server.kill();
    // The archive names sessions in Base64.
    for key in archive.snapshot().keys().filter(|it| it.contains("/events/") && it.contains("/YQ/"))
    {
        std::fs::write(key, "{").expect("it can be damaged");
    }
    let new = Server::start();
    archive.restore(&new, &[]).says(70, "session a: ").says(70, "1 sessions were not restored");
    assert_eq!(new.api().events("b"), intact);
}

/// On a busy machine a read of the archive may time out, and is repeated.
fn read(api: &Api, target: &str) -> Value {
    api.call_retrying(&Request::get(target)).expect(200)
}

/// All messages of a context.
fn messages(api: &Api, target: &str) -> Vec<Value> {
    let (mut all, mut cursor) = (Vec::new(), 0);
    loop {
        let page = read(api, &format!("{target}/messages?cursor={cursor}&limit=500"));
        let some = page["messages"].as_array().expect("a page is a list");
        let Some(last) = some.last() else { return all };
        cursor = last["seq"].as_u64().expect("a message has a seq");
        all.extend(some.iter().cloned());
    }
}

fn a_context_larger_than_its_disk_is_whole_after_a_crash(layout: &str) {
    let archive = Archive::local(layout);
    let mut server = archive.start(&CRAMPED);
    let (api, target) = (server.api(), "/v1/contexts/long");
    let policy = json!({"strategy": "last_n", "config": {"limit": 400}});
    let settings = json!({"token_budget": 10_000, "policy": policy});
    api.call(&Request::new("PUT", target).json(&settings)).expect(200);
    for n in 1..=1_200 {
        let part = json!({"type": "text", "text": noise(n, 4_000)});
        let message = json!({"role": "user", "parts": [part], "token_count": 10});
        until("a flush has made room", || {
            let response = api.post(&format!("{target}/messages"), &json!({"message": message}));
            assert!([201, 429].contains(&response.status), "{response:?}");
            response.status == 201
        });
    }
    let log = messages(&api, target);
    assert!(log.iter().map(|it| it["seq"].as_u64()).eq((1..=1_200).map(Some)));
    until("messages leave the disk", || {
        2_000_000.0 < metric(&api, "starcite_archive_evicted_bytes_total")
    });
    let window = read(&api, &format!("{target}/context"));
    let shown = window["messages"].as_array().expect("a window is a list").len();
    assert!(400 <= shown && log.ends_with(&window["messages"].as_array().unwrap()[..]), "{shown}");
    server.kill();
    server.run();
    let api = server.api();
    assert_eq!(read(&api, &format!("{target}/context")), window);
    // Events evicted last may be on the disk again, because no checkpoint recorded their eviction.
    until("some of it is read from the archive", || {
        assert!(messages(&api, target) == log, "the log is whole");
        0.0 < metric(&api, "starcite_archive_reads_total")
    });
    let part = json!({"type": "text", "text": "on"});
    let message = json!({"message": {"role": "user", "parts": [part]}});
    let next = api.post(&format!("{target}/messages"), &message).expect(201);
    assert_eq!((&next["seq"], &next["version"]), (&json!(1_201), &json!(1_201)));
}
