//! A backup and an archive that each have what the other lacks.

use serde_json::{Value, json};

use super::{Archive, append_many, backup, create, export, exported, import, seen, stop_archiving};
use crate::harness::archive::{evicted, fill};
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::{loose, numbered};
use crate::harness::wait::until;

#[test]
#[ignore = "slow"]
fn evicted_events_come_from_the_archive() {
    let archive = Archive::local("v1");
    let (old, id, _) = evicted(&archive.settings());
    create(&old, "small");
    let fork = json!({"id": "fork", "fork": {"session": id, "seq": 300}});
    // The copy exceeds its shard's budget, so the shard refuses it beside a mark of the archiver.
    until("the shard has no other proposal", || {
        let response = old.api().post("/v1/sessions", &fork);
        assert!([201, 429].contains(&response.status), "{response:?}");
        response.status == 201
    });
    let (monday, said) = backup(&old, "monday");
    said.says(0, "the copy needs archive");
    fill(&old.api(), &id, 1_201, 1_203);
    archive.await_flushed(&old, &id, 1_203);

    let alone = export(&monday, &[]).says(1, "give `export` the settings of that archive");
    assert!(alone.errors.contains(&format!("session {id} was not exported: events 1 to")));
    let new = Server::start();
    import(&new, &[&alone.output]).says(0, "differing=0");
    assert_eq!(seen(&new, "small"), seen(&old, "small"));
    new.api().get(&format!("/v1/sessions/{id}")).refused(404, "session_not_found");

    let whole = export(&monday, &archive.settings()).says(0, "exported 3 sessions");
    import(&new, &[&whole.output]).says(0, "differing=0");
    assert!(seen(&new, &id) == seen(&old, &id), "with the events after the backup");
    assert!(seen(&new, "fork") == seen(&old, "fork"));
    fill(&new.api(), &id, 1_203, 1_204);
    assert_eq!(new.api().row(&id)["last_seq"], 1_204, "a retry is recognized");

    // The next session with the id is another one.
    old.api().call(&Request::new("DELETE", &format!("/v1/sessions/{id}"))).expect(200);
    until("the id is free", || old.api().post("/v1/sessions", &json!({"id": id})).status == 201);
    append_many(&old, &id, 1_300);
    archive.await_flushed(&old, &id, 1_300);
    let later = export(&monday, &archive.settings()).says(0, "was not exported: it was deleted at");
    assert!(!later.output.contains(&format!("\"id\":\"{id}\"")));
}

fn say(server: &Server, count: usize) {
    let message =
        json!({"role": "user", "parts": [{"type": "text", "text": "x"}], "token_count": 30});
    for _ in 0..count {
        server.api().post("/v1/contexts/c/messages", &json!({"message": message})).expect(201);
    }
}

/// A server with the session `s` and the context `c`.
fn begin(server: &Server) {
    create(server, "s");
    server.api().append_numbered("s", "p", 1, 2);
    append_many(server, "s", 1_200);
    let policy = json!({"strategy": "last_n", "config": {"limit": 2}});
    let put = Request::new("PUT", "/v1/contexts/c");
    server.api().call(&put.json(&json!({"token_budget": 100, "policy": policy}))).expect(200);
    say(server, 2);
}

/// More than one part of further events, and a new title.
fn go_on(server: &Server) {
    append_many(server, "s", 1_200);
    server.api().append_numbered("s", "p", 3, 3);
    server.api().patch("/v1/sessions/s", &json!({"title": "Later"})).expect(200);
    say(server, 3);
}

#[track_caller]
fn assert_same(new: &Server, old: &Server) {
    assert!(seen(new, "s") == seen(old, "s"), "{}", new.api().row("s"));
    let window =
        |server: &Server| -> Value { server.api().get("/v1/contexts/c/context").expect(200) };
    assert_eq!(window(new), window(old));
    assert_eq!(new.api().append("s", &numbered("p", 3)).expect(201)["deduped"], true);
    new.api().append("s", &numbered("p", 4)).expect(201);
    say(new, 1);
}

#[test]
#[ignore = "slow"]
fn the_archive_continues_a_backup() {
    let archive = Archive::local("v1");
    let old = archive.start(&[]);
    begin(&old);
    let (monday, _) = backup(&old, "monday");
    go_on(&old);
    archive.await_flushed(&old, "s", 2_403);
    archive.await_flushed(&old, "c", 5);
    archive.await_row("Later");
    let shorter = export(&monday, &[]).says(0, "exported").output;

    let new = Server::start();
    import(&new, &[&shorter]).says(0, "imported=2 already_there=0");
    archive.restore(&new, &[]).says(0, "imported=2 already_there=0");
    import(&new, &[&shorter]).says(0, "imported=0 already_there=2");
    archive.restore(&new, &[]).says(0, "imported=0 already_there=2");
    assert_same(&new, &old);

    let new = Server::start();
    let longer = export(&monday, &archive.settings()).says(0, "with 2408 events").output;
    import(&new, &[&longer]).says(0, "imported=2");
    assert_same(&new, &old);
}

#[test]
#[ignore = "slow"]
fn a_backup_continues_the_archive() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&[]);
    begin(&old);
    archive.await_flushed(&old, "s", 1_202);
    archive.await_flushed(&old, "c", 2);
    stop_archiving(&mut old);
    go_on(&old);
    let longer = export(&backup(&old, "monday").0, &archive.settings()).says(0, "exported");

    let new = archive.start(&[]);
    archive.restore(&new, &[]).says(0, "imported=2");
    import(&new, &[&longer.output]).says(0, "imported=2 already_there=0 differing=0");
    archive.await_flushed(&new, "s", 2_403);
    assert_same(&new, &old);
}

#[test]
#[ignore = "slow"]
fn the_later_row_wins() {
    let (old, new) = (Server::start(), Server::start());
    for id in ["closed", "renamed"] {
        create(&old, id);
    }
    import(&new, &[&exported(&old, "first")]).says(0, "imported=2");
    old.api().patch("/v1/sessions/closed", &json!({"title": "Old"})).expect(200);
    old.api().post("/v1/sessions/closed/close", &json!({})).expect(200);
    old.api().append("renamed", &loose("more")).expect(201);
    new.api()
        .patch("/v1/sessions/renamed", &json!({"title": "New", "ttl_seconds": 900}))
        .expect(200);
    let expires_at = new.api().row("renamed")["expires_at"].clone();
    import(&new, &[&exported(&old, "second")]).says(0, "imported=2");
    assert_eq!(seen(&new, "closed"), seen(&old, "closed"));
    let (row, events) = seen(&new, "renamed");
    assert_eq!((&row["title"], &row["expires_at"]), (&json!("New"), &expires_at));
    assert_eq!(events, old.api().events("renamed"));
}

#[test]
#[ignore = "slow"]
fn another_tenant_or_history_is_not_continued() {
    let archive = Archive::local("v1");
    let (old, new) = (archive.start(&[]), Server::start());
    for id in ["moved", "parted"] {
        create(&old, id);
    }
    let first = super::values::without_digests(&exported(&old, "first"));
    let moved = |line: &str| {
        let tenant =
            if line.contains("\"moved\"") { "\"tenant_id\":\"x" } else { "\"tenant_id\":\"" };
        line.replace("\"tenant_id\":\"", tenant) + "\n"
    };
    import(&new, &[&first.lines().map(moved).collect::<String>()]).says(0, "imported=2");
    new.api().append("parted", &loose("here")).expect(201);
    for id in ["moved", "parted"] {
        append_many(&old, id, 2);
        archive.await_flushed(&old, id, 2);
    }
    import(&new, &[&exported(&old, "second")])
        .says(1, "differing=2")
        .says(1, "it belongs to another tenant")
        .says(1, "event 1 is another one");
    assert_eq!((new.api().events("moved").len(), new.api().events("parted").len()), (0, 1));
    let own = export(&backup(&new, "own").0, &archive.settings());
    assert!(own.says(0, "it has another event 1").output.contains("here"));
}
