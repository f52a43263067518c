//! A node or its archive goes back in time, or the archive loses its identity.

mod changed;
mod moved;

use std::fs;
use std::path::PathBuf;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};
use services::{MemoryStore, Rules};

use super::{Archive, append, create, evicted, read};
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{ask, run, says};
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

const SECRET: &str = "a secret that was erased";
const ONE_SHARD: (&str, &str) = ("STARCITE_SHARDS", "1");
const HELD: &str = "archive_read_unavailable";

/// Creates a test of each case for each layout and each kind of store.
macro_rules! in_all_stores {
    ($($case:ident)*) => {$(
        mod $case {
            use super::Archive;

            #[test]
            #[ignore = "slow"]
            fn directory_v1() {
                super::$case(&Archive::local("v1"));
            }

            #[test]
            #[ignore = "slow"]
            fn directory_packed() {
                super::$case(&Archive::local("packed"));
            }

            #[test]
            #[ignore = "needs an S3 server"]
            fn s3() {
                super::$case(&Archive::s3_server(&stringify!($case).replace('_', "-"), "packed"));
            }

            #[test]
            #[ignore = "needs PostgreSQL"]
            fn postgres() {
                super::$case(&Archive::postgres(stringify!($case)));
            }
        }
    )*};
}
use in_all_stores;

in_all_stores! {
    an_older_archive_is_repaired
    a_lost_identity_is_written_again
    lost_events_degrade_until_accepted
    a_restored_node_waits_for_newer_events
}

fn problems(server: &Server) -> String {
    ask(server, "/ops/overview")["problems"].to_string()
}

#[track_caller]
fn await_problem(server: &Server, text: &str) {
    until(text, || problems(server).contains(text));
    assert_ne!(run(server, &["status"]).0, 0);
}

/// A busy machine may give a node other problems.
#[track_caller]
fn await_agreement(server: &Server) {
    let is_of_archive = |text: &str| text.contains("archive") && !text.contains("disk bound");
    until("node and archive agree", || !problems(server).split("\",\"").any(is_of_archive));
}

fn memory(server: &Server) -> Value {
    let text = fs::read(server.data().join("archive-counter")).unwrap_or_default();
    serde_json::from_slice::<Value>(&text).unwrap_or_default()["content"].take()
}

/// Has a server raise its counter above any that it has written so far.
fn raise_counter(server: &Server, id: &str) {
    let before = memory(server)["attempted"].as_u64().unwrap_or(0);
    let mut title = 0;
    until("the counter has risen", || {
        title += 1;
        server.api().patch(&format!("/v1/sessions/{id}"), &json!({"title": title.to_string()}));
        Some(before) < memory(server)["confirmed"].as_u64()
    });
}

/// Only a checkpoint makes an eviction outlast a restart.
fn durably_evicted(archive: &Archive) -> (Server, Vec<Value>) {
    let (server, events) = evicted(archive, &[AT_ONCE, ONE_SHARD]);
    server.api().flush();
    (server, events)
}

fn backup(server: &Server) -> PathBuf {
    let path = server.directory().join("monday");
    assert_eq!(run(server, &["backup", path.to_str().unwrap()]).0, 0);
    path
}

fn monday(archive: &Archive) -> Server {
    let server = archive.start(&[AT_ONCE]);
    let api = server.api();
    for (id, text) in
        [("busy", "monday"), ("idle", "monday"), ("deleted", SECRET), ("redacted", SECRET)]
    {
        create(&api, id);
        append(&api, id, 2, text);
        archive.await_events(id, &read(&api, id));
    }
    server
}

/// Changes the sessions of [`monday`], and returns the events of those that have changed.
fn tuesday(archive: &Archive, server: &Server) -> [(&'static str, Vec<Value>); 4] {
    let api = server.api();
    append(&api, "busy", 300, "tuesday");
    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "busy"}})).expect(201);
    create(&api, "later");
    append(&api, "later", 1, "tuesday");
    api.delete("deleted");
    api.redact("redacted", 1, 2);
    api.patch("/v1/sessions/redacted", &json!({"title": "renamed"})).expect(200);
    api.await_erased("deleted");
    api.await_redacted("redacted");
    let chats = ["busy", "fork", "later", "redacted"].map(|id| (id, read(&api, id)));
    chats.iter().for_each(|(id, events)| archive.await_events(id, events));
    until("the title is archived", || archive.has_text("renamed"));
    raise_counter(server, "later");
    chats
}

/// The node is `degraded` until the archive has its erasures and its archived events again.
fn an_older_archive_is_repaired(archive: &Archive) {
    let mut server = monday(archive);
    server.kill();
    let older = archive.snapshot();
    server.run();
    let mut chats = tuesday(archive, &server);
    server.kill();
    archive.put_back(&older);
    assert!(archive.has_text(SECRET) && archive.events("busy").len() == 2);

    server.run();
    // New events leave a hole in the archive.
    append(&server.api(), "busy", 300, "wednesday");
    chats[0].1 = read(&server.api(), "busy");
    until("the rollback is reported", || server.log().contains("went back in time"));
    await_agreement(&server);
    assert!(!archive.has_text(SECRET));
    chats.iter().for_each(|(id, events)| archive.await_events(id, events));
    server.kill();
    archive.says(&["verify"]);
    let restored = archive.restored();
    chats.iter().for_each(|(id, events)| assert!(read(&restored.api(), id) == *events, "{id}"));
    assert_eq!(restored.api().row("redacted")["title"], "renamed");
    restored.api().get("/v1/sessions/deleted").refused(404, "session_not_found");
}

fn a_lost_identity_is_written_again(archive: &Archive) {
    let (mut server, events) = durably_evicted(archive);
    raise_counter(&server, "cold");
    let identity = archive.says(&["status"]);
    server.kill();
    let is_identity = |key: &str| key.ends_with("/archive.json") || key == "starcite_archive";
    archive.remove(is_identity);
    assert_ne!(archive.says(&["status"]), identity);
    assert!(archive.events("cold") == events, "commands need no identity");
    server.run();
    assert!(read(&server.api(), "cold") == events);
    assert_eq!(archive.says(&["status"]), identity);
    until("all is compared", || server.log().contains("all sessions were compared"));
    await_agreement(&server);

    // Without a counter, the evicted events prove which archive this is.
    server.kill();
    archive.remove(|key| is_identity(key) || key.contains("counters"));
    server.run();
    assert!(read(&server.api(), "cold") == events);
    await_agreement(&server);
}

fn lost_events_degrade_until_accepted(archive: &Archive) {
    let (mut server, _) = durably_evicted(archive);
    raise_counter(&server, "cold");
    says(&server, &["ops", "archive", "accept-loss"], "loss_accepted=false");
    server.kill();
    archive.remove(|key| key == "events" || key.contains(".ndjson") || key.contains("counters"));
    for _ in 0..2 {
        server.kill();
        server.run();
        await_problem(&server, "cannot read evicted events of 1 session: cold (seq 1 to ");
    }
    says(&server, &["ops", "archive", "accept-loss"], "loss_accepted=true");
    server.kill();
    server.run();
    let api = server.api();
    api.get("/v1/sessions/cold/events?cursor=0").refused(503, HELD);
    until("new events are archived", || {
        let response = api.append("cold", &loose("new"));
        response.status == 201 && Some(516) < response.expect(201)["committed_cursor"].as_u64()
    });
    await_agreement(&server);
}

/// A single node on a detected copy must not give an archived seq to another event.
fn a_restored_node_waits_for_newer_events(archive: &Archive) {
    let mut server = monday(archive);
    let older = backup(&server);
    let chats = tuesday(archive, &server);
    server.set_data(older);
    // A restart does not end the hold.
    for _ in 0..2 {
        server.kill();
        server.run();
        let api = server.api();
        api.get("/v1/sessions/deleted").refused(404, "session_not_found");
        assert!(!json!(api.events("redacted")).to_string().contains(SECRET));
        api.append("busy", &loose("another third")).refused(503, HELD);
        api.post("/v1/sessions", &json!({"id": "later"})).refused(503, HELD);
        append(&api, "idle", 1, "wednesday");
    }
    await_problem(
        &server,
        "4 sessions: busy, fork, later, redacted; run `starcite archive restore",
    );
    archive.says(&["restore", "--all", "--data-dir", server.data().to_str().unwrap()]);
    let api = server.api();
    chats.iter().for_each(|(id, events)| assert!(read(&api, id) == *events, "{id}"));
    assert_eq!(api.row("redacted")["title"], "renamed");
    assert_eq!(api.append("busy", &loose("wednesday")).expect(201)["seq"], 303);
    await_agreement(&server);
}

#[test]
#[ignore = "slow"]
fn a_copy_serves_nothing_without_its_archive_until_an_operator_waives_that() {
    let archive = Archive::local("v1");
    let mut server = monday(&archive);
    let older = backup(&server);
    server.kill();
    fs::remove_dir_all(archive.path()).unwrap();
    fs::write(archive.path(), "no directory").unwrap();
    server.set_data(older);
    server.spawn();
    until("it says why", || run(&server, &["status"]).1.contains("serves no session until"));
    let api = server.api();
    assert_eq!(api.get("/health/ready").status, 503);
    for target in ["/v1/sessions", "/v1/sessions/busy", "/v1/sessions/busy/events"] {
        api.get(target).refused(503, HELD);
    }
    api.append("busy", &loose("held")).refused(503, HELD);
    says(&server, &["ops", "archive", "skip-comparison"], "comparison_skipped=true");
    append(&api, "busy", 1, "waived");
    server.kill();
    server.run();
    assert_eq!(read(&server.api(), "busy").len(), 3);
}

#[test]
#[ignore = "slow"]
fn an_undetected_snapshot_is_reported_and_deletes_nothing() {
    let archive = Archive::local("packed");
    let mut server = monday(&archive);
    raise_counter(&server, "busy");
    let older = backup(&server);
    fs::remove_file(older.join("backup")).unwrap();
    fs::copy(server.data().join("archive-counter"), older.join("archive-counter")).unwrap();
    tuesday(&archive, &server);
    create(&server.api(), "deleted");
    append(&server.api(), "deleted", 1, "reused");
    archive.await_events("deleted", &read(&server.api(), "deleted"));
    server.kill();
    server.set_data(older);
    server.run();
    await_problem(&server, "the deletion of 1 session: deleted;");
    server.api().append("busy", &loose("another third")).refused(503, HELD);
    assert_eq!(read(&server.api(), "deleted").len(), 2);
    server.api().delete("deleted");
    await_problem(&server, "sessions: busy, deleted, ");
}

#[test]
#[ignore = "slow"]
fn a_wrong_place_degrades_until_the_right_one_is_back() {
    let (archive, wrong) = (Archive::local("packed"), Archive::local("packed"));
    let (mut server, events) = durably_evicted(&archive);
    server.kill();
    server.set_environment(&wrong.with(&[ONE_SHARD]));
    server.run();
    await_problem(&server, "1 session: cold (in archive ");
    create(&server.api(), "new");
    append(&server.api(), "new", 1, "elsewhere");
    wrong.await_events("new", &read(&server.api(), "new"));
    server.kill();
    server.set_environment(&[ONE_SHARD]);
    server.run();
    await_problem(&server, "in an archive that is not configured");
    server.kill();
    server.set_environment(&archive.with(&[ONE_SHARD]));
    server.run();
    assert!(read(&server.api(), "cold") == events);
    archive.await_events("new", &read(&server.api(), "new"));
    await_agreement(&server);
}

#[test]
#[ignore = "slow"]
fn a_start_on_an_archive_that_agrees_compares_no_session() {
    let store = MemoryStore::start(Rules::GOOGLE);
    let archive = Archive::bucket(&store, "packed");
    let mut server = archive.start(&[]);
    create(&server.api(), "busy");
    raise_counter(&server, "busy");
    server.kill();
    server.run();
    raise_counter(&server, "busy");
    assert_eq!(memory(&server)["doubt"], "none");
    assert!(!server.log().contains("were compared"));
}

#[test]
#[ignore = "slow"]
fn a_fork_loses_only_the_events_of_its_sources_lost_object() {
    let archive = Archive::local("v1");
    let (mut server, _) = durably_evicted(&archive);
    let api = server.api();
    let fork = api.post("/v1/sessions", &json!({"fork": {"session": "cold"}})).expect(201);
    let id = fork["id"].as_str().unwrap();
    archive.await_events(id, &read(&api, id));
    raise_counter(&server, id);
    server.kill();
    let [source, fork] = ["cold", id].map(|id| format!("/{}/", URL_SAFE_NO_PAD.encode(id)));
    let lost = format!("{source}1.ndjson");
    archive.remove(|key| key.ends_with(&lost) || key.contains(&fork) || key.contains("counters"));
    server.run();
    await_problem(&server, &format!("{id} (seq 1 to 256)"));
    let repaired = format!("{fork}257.ndjson");
    assert!(archive.snapshot().keys().any(|key| key.ends_with(&repaired)));
}
