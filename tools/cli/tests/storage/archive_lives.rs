//! The archive when sessions end and their ids are used again.

use std::fs;

use serde_json::{Value, json};

use super::test_archive::{Archive, for_each_layout};
use crate::harness::archive::{evicted, fill};
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{await_healthy, export, metric, run};
use crate::harness::server::Server;
use crate::harness::wait::until;

for_each_layout! {
    #[ignore = "slow"]
    a_restored_backup_shows_no_events_of_a_later_session
    #[ignore = "slow"]
    a_deleted_session_is_archived_again_after_an_import
}

fn say(server: &Server, id: &str, text: &str) {
    server.api().append(id, &json!({"type": "message", "payload": {"text": text}})).expect(201);
}

fn create(server: &Server, body: &Value) {
    server.api().post("/v1/sessions", body).expect(201);
}

fn sessions_in(archive: &Archive) -> usize {
    fs::read_dir(archive.path().join("sessions/v1")).map_or(0, Iterator::count)
}

/// Whether an archived event of a session has a text.
fn is_archived(archive: &Archive, id: &str, text: &str) -> bool {
    archive.command(&["cat", id]).output.contains(text)
}

fn erase(server: &Server, id: &str) {
    server.api().delete(id);
    server.api().await_erased(id);
}

fn await_conflicts(server: &Server, count: f64) {
    until("the status follows", || {
        (metric(&server.api(), "starcite_archive_conflicts") - count).abs() < 0.5
    });
}

fn a_restored_backup_shows_no_events_of_a_later_session(layout: &str) {
    let archive = Archive::local(layout);
    let (mut server, id, _) = evicted(&archive.with(&[AT_ONCE]));
    let backup = server.directory().join("backup");
    let (status, said) = run(&server, &["backup", backup.to_str().unwrap()]);
    assert_eq!(status, 0, "{said}");
    erase(&server, &id);
    create(&server, &json!({"id": id}));
    say(&server, &id, "of the later chat");
    fill(&server.api(), &id, 1, 3);
    until("it is archived", || is_archived(&archive, &id, "of the later chat"));
    server.kill();
    // Without this file, the node takes the backup for its own directory.
    fs::remove_file(backup.join("backup")).unwrap();
    server.set_data(backup);
    server.run();
    let page = server.api().get(&format!("/v1/sessions/{id}/events?cursor=0&limit=1"));
    page.refused(503, "archive_read_unavailable");
    await_conflicts(&server, 1.0);
    erase(&server, &id);
    await_conflicts(&server, 0.0);
    assert!(is_archived(&archive, &id, "of the later chat"), "a deletion takes only its own life");
}

fn a_deleted_session_is_archived_again_after_an_import(layout: &str) {
    let archive = Archive::local(layout);
    let mut server = archive.start(&[AT_ONCE]);
    create(&server, &json!({"id": "chat"}));
    say(&server, "chat", "twice archived");
    assert!(server.terminate().success());
    let lines = export(server.data());
    server.run();
    let file = server.directory().join("history.ndjson");
    fs::write(&file, lines.join("\n") + "\n").unwrap();
    until("it is archived", || is_archived(&archive, "chat", "twice archived"));
    erase(&server, "chat");
    assert!(!archive.has_text("twice archived"));
    let (status, said) = run(&server, &["import", "--deleted", file.to_str().unwrap()]);
    assert_eq!(status, 0, "{said}");
    until("it is archived again", || is_archived(&archive, "chat", "twice archived"));
}

/// In the layout `packed`, two lives of an id do not conflict.
#[test]
#[ignore = "slow"]
fn a_session_that_has_ended_leaves_no_conflict_and_no_backlog() {
    let archive = Archive::local("v1");
    let ids = ["deleted", "expired"];
    let mut other = archive.start(&[]);
    ids.iter().for_each(|id| create(&other, &json!({"id": id})));
    until("another cluster has the ids in the archive", || sessions_in(&archive) == 2);
    // Only the archive of a cluster that has stopped is taken over.
    other.kill();
    let server = archive.start_opened(&[]);
    for id in ids {
        create(&server, &json!({"id": id}));
        say(&server, id, "never archived");
    }
    await_conflicts(&server, 2.0);
    assert_ne!(run(&server, &["status"]).0, 0);
    server.api().delete("deleted");
    await_conflicts(&server, 1.0);
    server.api().patch("/v1/sessions/expired", &json!({"ttl_seconds": 1})).expect(200);
    await_conflicts(&server, 0.0);
    until("nothing waits", || {
        let pending = ["starcite_archive_pending_rows", "starcite_archive_pending_sessions"];
        pending.iter().all(|name| metric(&server.api(), name) < 0.5)
    });
    await_healthy(&server);
}

#[test]
#[ignore = "slow"]
fn commands_show_half_a_surrogate_pair() {
    let archive = Archive::local("v1");
    let half = r#"{"text":"a\ud83d"}"#;
    let session = format!(r#"{{"id":"s","metadata":{half},"created_at":"2026-01-01T00:00:00Z"}}"#);
    let event =
        format!(r#"{{"seq":1,"type":"t","payload":{half},"inserted_at":"2026-01-01T00:00:00Z"}}"#);
    for (name, text) in [("sessions/v1/cw.json", &session), ("events/v1/cw/1.ndjson", &event)] {
        let path = archive.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    assert_eq!(archive.command(&["cat", "s"]).says(0, "").output.trim_end(), event);
    assert!(archive.command(&["ls"]).says(0, "").output.contains(half));
    // A restore takes it in a payload, but not in a session's metadata.
    let row = archive.path().join("sessions/v1/cw.json");
    fs::write(row, session.replace(half, "{}")).unwrap();
    let verified: Value =
        serde_json::from_str(&archive.command(&["verify"]).says(0, "").output).unwrap();
    assert_eq!(verified, json!({"sessions": 1, "events": 1, "faults": 0}));
}
