//! Deleted sessions stay deleted on every way back, unless an operator asks for them.

use std::time::Duration;
use std::{fs, thread};

use archive::DeletionTombstone;
use model::ending::NumberedLife;
use model::fork::is_keeper;
use model::ids::SessionId;
use serde_json::json;

use super::{Archive, Ended, backup, create, exported, import_command, seen};
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::server::{Server, starcite};
use crate::harness::session::loose;
use crate::harness::wait::until;

fn chat(server: &Server, id: &str, text: &str) {
    create(server, id);
    server.api().append(id, &loose(text)).expect(201);
}

fn erase(server: &Server, id: &str) {
    server.api().delete(id);
    server.api().await_erased(id);
}

fn check_mistake(archive: &Archive) {
    let mut old = archive.start(&[AT_ONCE]);
    let ids = ["mistake", "private", "living"];
    ids.iter().for_each(|id| chat(&old, id, id));
    archive.await_records(&old, &ids);
    let (wanted, (directory, _)) = (seen(&old, "mistake"), backup(&old, "monday"));
    let export = |flags: &[&str]| Ended::of(starcite().arg("export").arg(&directory).args(flags));
    let (all, one) = (export(&[]).output, export(&["--session", "mistake"]).says(0, "exported 1"));
    export(&["--session", "nothing"]).says(1, "the directory has no session nothing");
    ids[..2].iter().for_each(|id| erase(&old, id));
    old.kill();

    // Either the command or the server knows the archive.
    let (elsewhere, mut new) = (Server::start(), archive.start_opened(&[]));
    for (server, settings) in [(&elsewhere, archive.settings()), (&new, Vec::new())] {
        Ended::of(import_command(server, &[&all]).envs(settings))
            .says(0, "imported=1 already_there=0 differing=0 deleted_or_expired=2");
    }
    archive.restore_some(&new, &["mistake"]).says(0, "it was deleted at");
    archive.restore_some(&new, &["mistake", "--deleted"]).says(1, "use a backup");
    Ended::of(import_command(&new, &[&one.output]).arg("--deleted")).says(0, "imported=1");
    archive.await_records(&new, &["mistake"]);
    let tuesday = exported(&new, "tuesday");
    assert_eq!(tuesday.matches("\"generation\":").count(), 1);
    new.kill();

    let last = archive.start(&[]);
    archive.restore(&last, &[]).says(0, "imported=2 already_there=0 differing=0");
    assert_eq!(seen(&last, "mistake"), wanted);
    last.api().get("/v1/sessions/private").refused(404, "session_not_found");
    Ended::of(import_command(&elsewhere, &[&tuesday]).envs(archive.settings()))
        .says(0, "imported=1 already_there=1");
    assert_eq!(seen(&elsewhere, "mistake"), wanted);
}

#[test]
#[ignore = "slow"]
fn a_session_deleted_by_mistake_returns_to_layout_v1() {
    check_mistake(&Archive::local("v1"));
}

#[test]
#[ignore = "slow"]
fn a_session_deleted_by_mistake_returns_to_a_packed_archive() {
    check_mistake(&Archive::local("packed"));
}

#[test]
#[ignore = "slow"]
fn a_session_deleted_by_mistake_returns_to_postgres() {
    check_mistake(&Archive::postgres("restore_mistake"));
}

#[test]
#[ignore = "slow"]
fn a_copy_of_the_archive_is_never_attached() {
    let archive = Archive::local("packed");
    let mut server = archive.start(&[AT_ONCE]);
    chat(&server, "s", "text");
    archive.await_records(&server, &["s"]);
    archive.await_objects(&["s"]);
    server.kill();
    let copy = archive.copy();
    server.run();
    let wanted = seen(&server, "s");
    erase(&server, "s");
    copy.restore_some(&server, &["s"]).says(0, "deleted_or_expired=1");
    copy.restore_some(&server, &["s", "--take-over"]).says(64, "another archive");
    copy.restore_some(&server, &["s", "--deleted"]).says(0, "are copied").says(0, "imported=1");
    archive.await_records(&server, &["s"]);
    assert_eq!(seen(&server, "s"), wanted);
}

fn check_keepers(archive: &Archive) {
    const SECRET: &str = "a secret of the parent";
    let mut old = archive.start(&[AT_ONCE]);
    chat(&old, "parent", SECRET);
    // Only a fork whose id the server chooses is sure to share events.
    let fork = old.api().post("/v1/sessions", &json!({"fork": {"session": "parent"}})).expect(201);
    let fork = fork["id"].as_str().unwrap();
    archive.await_records(&old, &["parent", fork]);
    erase(&old, "parent");
    let has_keeper = || {
        let page = archive.browser().sessions(None).unwrap();
        page.rows.iter().any(|row| is_keeper(row.id.as_str()))
    };
    until("the keeper is archived", has_keeper);
    archive.restore(&old, &[]).says(0, "already_there=1");
    assert!(has_keeper(), "a cluster keeps its own keepers");
    let wanted = old.api().events(fork);
    old.kill();

    let new = archive.start(&[AT_ONCE]);
    archive.restore(&new, &[]).says(0, "imported=1");
    assert!(!has_keeper() && new.api().events(fork) == wanted);
    let has_secret = || archive.has_text(SECRET);
    // A search can miss text that moves from a pack to an object.
    until("the fork has the text", has_secret);
    erase(&new, fork);
    until("the text is gone", || !has_secret());
}

#[test]
#[ignore = "slow"]
fn a_restore_removes_the_lost_keepers_of_layout_v1() {
    check_keepers(&Archive::local("v1"));
}

#[test]
#[ignore = "slow"]
fn a_restore_removes_the_lost_keepers_of_a_packed_archive() {
    check_keepers(&Archive::local("packed"));
}

#[test]
#[ignore = "slow"]
fn a_restore_removes_the_lost_keepers_of_postgres() {
    check_keepers(&Archive::postgres("restore_keepers"));
}

fn check_expired(archive: &Archive) {
    let mut old = archive.start(&[]);
    chat(&old, "living", "the living text");
    // The archive must have the rule while the session lives, however slow this machine is.
    let mut ttl_seconds = 3;
    let id = loop {
        let id = format!("brief-{ttl_seconds}");
        let api = old.api();
        api.post("/v1/sessions", &json!({"id": id, "ttl_seconds": ttl_seconds})).expect(201);
        let is_gone = || api.get(&format!("/v1/sessions/{id}")).status == 404;
        let is_archived = || {
            let record = archive.browser().record(&SessionId::new(&*id).unwrap()).unwrap();
            record.is_some_and(|(last, _)| last.0 == 1)
        };
        api.append(&id, &loose("the expired text"));
        until("it is archived or gone", || is_archived() || is_gone());
        if is_archived() {
            break id;
        }
        ttl_seconds *= 2;
    };
    archive.await_records(&old, &["living"]);
    old.kill();
    thread::sleep(Duration::from_secs(ttl_seconds));

    let new = archive.start(&[AT_ONCE]);
    archive.restore(&new, &[]).says(0, "expired sessions: this machine's clock may be wrong");
    chat(&new, "later", "the later text");
    archive.await_records(&new, &["later"]);
    archive.restore(&new, &["--run-wait", "3600"]).says(0, "expired sessions: a backup may");
    assert!(archive.has_text("the expired text"));
    archive.restore(&new, &[]).says(0, &format!("session {id} was not restored: it expired"));
    until("the text is gone", || !archive.has_text("the expired text"));
    assert_eq!(new.api().events("living").len(), 1);
}

#[test]
#[ignore = "slow"]
fn a_restore_erases_the_expired_sessions_of_layout_v1() {
    check_expired(&Archive::local("v1"));
}

#[test]
#[ignore = "slow"]
fn a_restore_erases_the_expired_sessions_of_a_packed_archive() {
    check_expired(&Archive::local("packed"));
}

#[test]
#[ignore = "slow"]
fn a_restore_finishes_a_deletion_unless_a_fork_is_damaged() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&[AT_ONCE]);
    chat(&old, "s", "shared");
    old.api().post("/v1/sessions", &json!({"id": "f", "fork": {"session": "s"}})).expect(201);
    old.api().append("s", &loose("the parent alone")).expect(201);
    archive.await_records(&old, &["s", "f"]);
    old.kill();
    // The mark of a cluster that was lost while it copied the shared events.
    let row = archive.browser().session(&SessionId::new("s").unwrap()).unwrap().unwrap();
    let life = NumberedLife::of(&row, 0);
    let key = format!("deletions/v1/cw/{:016}-0-kept.json", row.created_at.0);
    let mark =
        DeletionTombstone { incarnation: life, deleted_at: row.created_at, is_erasable: false };
    fs::create_dir_all(archive.path().join("deletions/v1/cw")).unwrap();
    fs::write(archive.path().join(&key), mark.json()).unwrap();
    let events = archive.path().join("events/v1/Zg/1.ndjson");
    let whole = fs::read(&events).unwrap();
    fs::write(&events, "{").unwrap();

    let new = archive.start(&[]);
    archive.restore(&new, &[]).says(70, "1 sessions were not restored");
    // A restore that names failures opens the cluster too.
    new.api().get("/v1/sessions/f").refused(404, "session_not_found");
    assert!(has_text(&archive.path(), "the parent alone"));
    fs::write(&events, whole).unwrap();
    archive.restore(&new, &[]).says(0, "imported=1");
    assert!(!has_text(&archive.path(), "the parent alone"));
    new.api().get("/v1/sessions/s").refused(404, "session_not_found");
}
