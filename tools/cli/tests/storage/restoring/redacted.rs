//! Redacted text stays away on every way back.

use std::fs;

use model::ids::SessionId;
use serde_json::{Value, json};

use super::{Archive, Ended, backup, create, export, exported, import, import_command};
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;
use crate::harness::wait::until;

const SECRET: &str = "the key that was pasted";

/// A session and a context, whose second events hold the secret. The window has a copy of it.
fn fill(server: &Server) {
    let api = server.api();
    create(server, "s");
    api.call(&Request::new("PUT", "/v1/contexts/c").json(&json!({"token_budget": 999})))
        .expect(200);
    for (text, key) in [("before", "1"), (SECRET, "2"), ("after", "3")] {
        let event = json!({"type": "t", "payload": {"text": text}, "idempotency_key": key});
        api.append("s", &event).expect(201);
        let message = json!({"role": "user", "parts": [{"type": "text", "text": text}]});
        api.post("/v1/contexts/c/messages", &json!({"message": message})).expect(201);
    }
    let window = api.get("/v1/contexts/c/context").expect(200)["messages"].take();
    api.post("/v1/contexts/c/compact", &json!({"replacement": window})).expect(200);
}

fn redact(server: &Server) {
    for id in ["s", "c"] {
        server.api().redact(id, 2, 2);
        server.api().await_redacted(id);
    }
}

fn shown(server: &Server) -> String {
    let targets = ["sessions/s/events", "contexts/c/messages", "contexts/c/context"];
    targets
        .map(|target| server.api().get(&format!("/v1/{target}")).expect(200).to_string())
        .concat()
}

#[track_caller]
fn assert_redacted(server: &Server) {
    let text = shown(server);
    assert!(!text.contains(SECRET) && text.matches("after").count() == 3, "{text}");
    assert!(!has_text(server.data(), SECRET));
}

fn check_older_backup(archive: &Archive, has_secret: impl Fn() -> bool) {
    let mut old = archive.start(&[AT_ONCE]);
    fill(&old);
    archive.await_records(&old, &["s"]);
    until("the window is archived", || {
        let context = archive.browser().context(&SessionId::new("c").unwrap());
        context.is_ok_and(|it| it.is_some_and(|it| it.json().contains(SECRET)))
    });
    let ((monday, _), before) = (backup(&old, "monday"), exported(&old, "before"));
    // A search can miss text that moves from a pack to an object.
    until("the archive has the secret", &has_secret);
    assert!(before.contains(SECRET));
    redact(&old);
    assert!(!has_secret());
    assert_redacted(&old);
    archive.await_records(&old, &["s"]);
    old.kill();
    archive.command(&["verify"]).says(0, "\"faults\":0");

    // The restore keeps the state that recognizes a retry.
    let restored = Server::start();
    archive.restore(&restored, &[]).says(0, "imported=2");
    assert_redacted(&restored);
    let retry = json!({"type": "t", "payload": {}, "idempotency_key": "2"});
    assert_eq!(restored.api().append("s", &retry).expect(201)["deduped"], true);
    import(&restored, &[&before]).says(0, "already_there=2");

    // Either `export`, `import` or the server knows the archive.
    assert!(!export(&monday, &archive.settings()).says(0, "exported 2").output.contains(SECRET));
    let (elsewhere, mut new) = (Server::start(), archive.start_opened(&[AT_ONCE]));
    for (server, settings) in [(&elsewhere, archive.settings()), (&new, Vec::new())] {
        Ended::of(import_command(server, &[&before]).envs(settings)).says(0, "imported=2");
        assert_redacted(server);
    }
    new.kill();

    old.set_data(monday);
    old.run();
    for id in ["s", "c"] {
        old.api().await_redacted(id);
    }
    assert_redacted(&old);
    assert!(!has_secret());
}

#[test]
#[ignore = "slow"]
fn an_older_backup_brings_no_text_back_to_layout_v1() {
    let archive = Archive::local("v1");
    check_older_backup(&archive, || archive.has_text(SECRET));
}

#[test]
#[ignore = "slow"]
fn an_older_backup_brings_no_text_back_to_a_packed_archive() {
    let archive = Archive::local("packed");
    check_older_backup(&archive, || archive.has_text(SECRET));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn an_older_backup_brings_no_text_back_to_postgres() {
    let archive = Archive::postgres("restore_redacted");
    let rows = "select e::text from events e union all select s::text from sessions s";
    let has_secret =
        || services::Postgres::shared().query("restore_redacted", rows).contains(SECRET);
    check_older_backup(&archive, has_secret);
}

#[test]
#[ignore = "slow"]
fn an_export_hides_text_before_its_erasure_and_a_list_repeats_redactions() {
    let mut server = Server::start_with(&[]);
    fill(&server);
    let (monday, _) = backup(&server, "monday");
    server.api().append("s", &loose(SECRET)).expect(201);
    for (id, from, to) in [("s", 2, 2), ("s", 4, 4), ("c", 2, 2)] {
        server.api().redact(id, from, to);
    }
    let (text, copy) = (exported(&server, "tuesday"), Server::start());
    import(&copy, &[&text]).says(0, "imported=2");
    assert!(!text.contains(SECRET) && shown(&copy) == shown(&server));

    server.kill();
    let list = Ended::of(starcite().arg("redactions").arg(server.data())).says(0, "ranges").output;
    let file = server.directory().join("redactions.jsonl");
    fs::write(&file, list).unwrap();
    server.set_data(monday);
    server.add_environment(&[AT_ONCE]);
    server.run();
    assert!(shown(&server).contains(SECRET));
    let url = format!("http://{}", server.address());
    let repeated = Ended::of(starcite().args(["redact", "--url", &url, "--file"]).arg(file));
    for line in repeated.says(0, "ranges").output.lines() {
        let receipt: Value = serde_json::from_str(line).unwrap();
        assert_eq!(receipt["ranges"], json!([{"from": 2, "to": 2}]));
        server.api().await_redacted(receipt["id"].as_str().unwrap());
    }
    assert_redacted(&server);
}
