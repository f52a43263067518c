//! Mistakes that must not harm an archive: a server on a copy of a running node's directory, and a
//! start on an empty directory.

use std::fs;

use serde_json::{Value, json};

use super::{Archive, append, read};
use crate::harness::archive::prolong_next_claim;
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{ask, run};
use crate::harness::server::Server;
use crate::harness::wait::until;

fn await_ownership(server: &Server, ownership: &str) {
    until(ownership, || ask(server, "/ops/status")["archive"]["ownership"] == ownership);
}

fn await_status(server: &Server, words: &str) {
    until(words, || run(server, &["status"]).1.contains(words));
}

/// Creates a session, and returns its `created_at` and its events.
fn chat(server: &Server, id: &str, count: usize) -> (String, Vec<Value>) {
    let session = server.api().post("/v1/sessions", &json!({"id": id})).expect(201);
    append(&server.api(), id, count, "text");
    (session["created_at"].as_str().unwrap().to_owned(), read(&server.api(), id))
}

/// Runs `starcite archive` for a server; returns whether it has succeeded, and its output.
fn command(archive: &Archive, server: Option<&Server>, words: &[&str]) -> (bool, String) {
    let flag = server.iter().flat_map(|server| ["--data-dir", server.data().to_str().unwrap()]);
    let ended = archive.command(&words.iter().copied().chain(flag).collect::<Vec<_>>());
    (ended.status == Some(0), ended.output + &ended.errors)
}

/// Without its mark, a backup looks like the original, as a volume snapshot does.
fn a_copy_changes_nothing(archive: &Archive, is_marked: bool) {
    let mut original = archive.start(&[AT_ONCE]);
    let chats = ["deleted", "redacted"].map(|id| (id, chat(&original, id, 3).1));
    chats.iter().for_each(|(id, events)| archive.await_events(id, events));
    let mut copy = Server::unstarted();
    assert_eq!(run(&original, &["backup", copy.data().to_str().unwrap()]).0, 0);
    if !is_marked {
        fs::remove_file(copy.data().join("backup")).unwrap();
    }
    prolong_next_claim(&original, &archive.with(&[]));
    copy.set_environment(&archive.with(&[AT_ONCE]));
    copy.run();
    copy.api().delete("deleted");
    copy.api().redact("redacted", 1, 3);
    let (_, of_copy) = chat(&copy, "of-copy", 1);
    await_status(&copy, "its data directory is a copy");

    archive.await_events("later", &chat(&original, "later", 1).1);
    chats.iter().for_each(|(id, events)| assert_eq!(read(&original.api(), id), *events));
    original.kill();
    copy.kill();
    copy.run();
    await_status(&copy, "run `starcite archive take-over`");
    chats.iter().for_each(|(id, events)| assert_eq!(archive.events(id), *events));
    assert!(archive.events("of-copy").is_empty());

    let (is_done, said) = command(archive, Some(&copy), &["take-over"]);
    assert!(is_done, "{said}");
    archive.await_events("of-copy", &of_copy);
}

#[test]
#[ignore = "slow"]
fn a_backup_changes_nothing_in_a_directory() {
    a_copy_changes_nothing(&Archive::local("packed"), true);
}

#[test]
#[ignore = "slow"]
fn a_snapshot_changes_nothing_in_a_bucket() {
    a_copy_changes_nothing(&Archive::s3_server("copied", "v1"), false);
}

#[test]
#[ignore = "slow"]
fn a_backup_changes_nothing_in_a_database() {
    a_copy_changes_nothing(&Archive::postgres("copied"), true);
}

#[test]
#[ignore = "slow"]
fn status_advises_no_restore_right_after_one() {
    let archive = Archive::local("v1");
    let mut lost = archive.start(&[]);
    archive.await_events("ada", &chat(&lost, "ada", 1).1);
    lost.kill();
    // The node checks again after a flush interval.
    let new = archive.start(&[("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "3000")]);
    await_status(&new, "has not restored, such as ada;");

    let (is_done, said) = command(&archive, Some(&new), &["restore", "--all"]);
    assert!(is_done, "{said}");
    let (_, status) = run(&new, &["status"]);
    assert!(!status.contains("has not restored"), "{status}");
}

/// Only the layout `packed`, which the stray may switch to, can store both sessions of an id.
fn an_empty_start_hides_nothing(archive: &Archive, stray_layout: &str) {
    let mut real = archive.start(&[]);
    let (real_at, events) = chat(&real, "ada", 5);
    archive.await_events("ada", &events);
    real.kill();
    let mut stray = archive.start_opened(&[("STARCITE_ARCHIVE_LAYOUT", stray_layout)]);
    await_status(&stray, "has not restored, such as ada;");
    let (stray_at, _) = chat(&stray, "ada", 1);
    let names_both = |said: &str| said.contains(&real_at) && said.contains(&stray_at);
    until("`verify` names both sessions", || {
        let (is_sound, said) = command(archive, None, &["verify"]);
        !is_sound && names_both(&said)
    });
    stray.kill();
    real.run();

    let new = Server::start_with(&[]);
    for which in ["--all", "ada"] {
        let (is_done, said) = command(archive, Some(&new), &["restore", which]);
        assert!(is_done == (stray_layout == "v1") && names_both(&said), "{said}");
    }
    let (is_done, said) =
        command(archive, Some(&new), &["restore", "ada", "--created-at", &real_at]);
    assert!(is_done, "{said}");
    assert_eq!(read(&new.api(), "ada"), events);

    await_ownership(&real, "owner");
    if stray_layout == "packed" {
        await_status(&real, "has not restored, such as ada;");
    }
    let discard =
        |at: &str| command(archive, Some(&real), &["discard", "ada", "--created-at", at]).1;
    assert!(discard(&real_at).contains("the server has this session"));
    assert!(discard("2020-01-01T00:00:00Z").contains("the archive has no session ada"));
    assert_eq!(discard(&stray_at), format!("session ada of {stray_at} was discarded\n"));
    archive.says(&["verify"]);
    assert_eq!(archive.events("ada"), events);
    until("the warning ends", || !run(&real, &["status"]).1.contains("has not restored"));
}

#[test]
#[ignore = "slow"]
fn an_empty_start_hides_nothing_in_a_directory() {
    an_empty_start_hides_nothing(&Archive::local("v1"), "v1");
}

#[test]
#[ignore = "slow"]
fn an_empty_start_that_switches_the_layout_hides_nothing() {
    an_empty_start_hides_nothing(&Archive::local("v1"), "packed");
}

#[test]
#[ignore = "slow"]
fn an_empty_start_hides_nothing_in_a_bucket() {
    an_empty_start_hides_nothing(&Archive::s3_server("stray", "packed"), "packed");
}

#[test]
#[ignore = "slow"]
fn an_empty_start_hides_nothing_in_a_database() {
    an_empty_start_hides_nothing(&Archive::postgres("stray"), "v1");
}
