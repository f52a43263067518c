//! Nodes with their archives in a directory or in PostgreSQL, written by `write-chats`. Those of
//! 0.7.0 have chats with the member name that `serde_json` reserves for itself.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use services::Postgres;

use super::{Answer, ONE_SHARD, check_features, parse, repeat_chats, unpacked};
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::server::Server;
use crate::harness::wait::until;
use crate::storage::test_archive::{Archive, Ended};

/// The chats with the reserved name: at the top, further down, and with an escape.
const PRIVATE: [&str; 3] = ["private-1", "private-2", "private-3"];
/// A text in their events.
const SECRET: &str = "hush";

fn attach(server: &mut Server, archive: &Archive) {
    server.add_environment(&archive.with(&[AT_ONCE]));
    server.add_environment(&ONE_SHARD);
}

fn with_directory(layout: &str) -> (Server, Archive) {
    let (server, archive) = (unpacked(&format!("0.7.0-{layout}-chats")), Archive::local(layout));
    let mut copy = Command::new("cp");
    Ended::of(copy.arg("-a").arg(server.directory().join("archive")).arg(archive.path()))
        .says(0, "");
    (server, archive)
}

fn with_dump(version: &str, database: &'static str) -> (Server, Archive) {
    let (server, archive) = (unpacked(&format!("{version}-postgres")), Archive::postgres(database));
    let file = server.directory().join("answers/dump");
    // An older `psql` does not know `\restrict`.
    let dump = fs::read_to_string(&file).unwrap();
    let statements: String =
        dump.split_inclusive('\n').filter(|line| !line.starts_with('\\')).collect();
    fs::write(&file, statements).unwrap();
    Postgres::shared().query(database, &format!("\\i '{}'", file.display()));
    (server, archive)
}

/// Restores the archive, and then runs its node.
fn is_complete_and_usable(server: &mut Server, archive: &Archive, reads: usize) {
    archive.says(&["verify"]);
    let restored = archive.restored();
    for answer in Answer::all_in(server.directory()) {
        let mut expected = parse(&answer.body);
        // The restored server has no archive.
        if let Some(seq) = expected.get_mut("archived_seq") {
            *seq = json!(0);
        }
        assert_eq!(parse(&answer.repeat(&restored)), expected, "{}", answer.target);
    }
    drop(restored);

    attach(server, archive);
    server.run();
    assert_eq!(check_features(server), reads);
    repeat_chats(server);
    let api = server.api();
    api.append("late", &json!({"type": "t", "payload": {"after": "the upgrade"}})).expect(201);
    archive.await_events("late", &api.events("late"));
}

fn private_answers(server: &Server) -> Vec<Answer> {
    let mut answers = Answer::all_in(server.directory());
    answers.retain(|answer| answer.target.contains("private-"));
    assert_eq!(answers.len(), 2 * PRIVATE.len());
    answers
}

/// The events of such a chat, as the release has returned them.
fn released_events(server: &Server, id: &str) -> Vec<Value> {
    let (answers, target) = (private_answers(server), format!("/v1/sessions/{id}/events"));
    let answer = answers.iter().find(|answer| answer.target == target).unwrap();
    assert_eq!(answer.body.matches("serde_json::private::RawValue").count(), 2, "{id}");
    parse(&answer.body)["events"].as_array().unwrap().clone()
}

fn private_chats_are_redacted(server: &Server, archive: &Archive) {
    assert!(archive.has_text(SECRET) && has_text(server.data(), SECRET));
    let api = server.api();
    for id in PRIVATE {
        api.redact(id, 1, 2);
    }
    for id in PRIVATE {
        let redacted = |event: Value| {
            json!({"seq": event["seq"], "type": "redacted", "payload": {},
                "inserted_at": event["inserted_at"]})
        };
        let expected: Vec<Value> = released_events(server, id).into_iter().map(redacted).collect();
        api.await_redacted(id);
        let events = api.events(id);
        assert_eq!(events[..2], expected, "{id}");
        archive.await_events(id, &events);
    }
    assert!(!archive.has_text(SECRET) && !has_text(server.data(), SECRET));
    archive.says(&["verify"]);
}

fn directory_is_usable(layout: &str) {
    let (mut server, archive) = with_directory(layout);
    is_complete_and_usable(&mut server, &archive, 47);
    private_chats_are_redacted(&server, &archive);
}

/// Has today's server archive them, from a node that had no archive.
fn private_chats_are_archived(archive: &Archive) {
    let mut server = unpacked("0.7.0-small-disk");
    attach(&mut server, archive);
    server.run();
    let answers = private_answers(&server);
    for answer in answers.iter().filter(|answer| answer.target.ends_with("/events")) {
        assert_eq!(answer.repeat(&server), answer.body, "the bytes are the same");
    }
    for id in PRIVATE {
        let expected = released_events(&server, id);
        until("the archive has the events", || {
            archive.command(&["cat", id]).output.lines().map(parse).eq(expected.iter().cloned())
        });
        archive.await_row(id);
    }
    let restored = Server::start_with(&ONE_SHARD);
    archive.restore_some(&restored, &PRIVATE).says(0, "imported=3 ");
    answers.iter().for_each(|answer| answer.check(&restored));
}

#[test]
fn an_archive_of_layout_v1_is_restored_continued_and_redacted() {
    directory_is_usable("v1");
}

#[test]
fn a_packed_archive_is_restored_continued_and_redacted() {
    directory_is_usable("packed");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_dump_of_the_third_release_is_restored_and_continued() {
    let (mut server, archive) = with_dump("0.2.0", "dump_of_third_release");
    is_complete_and_usable(&mut server, &archive, 37);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn a_dump_of_the_eighth_release_is_restored_continued_and_redacted() {
    let (mut server, archive) = with_dump("0.7.0", "dump_of_eighth_release");
    is_complete_and_usable(&mut server, &archive, 47);
    private_chats_are_redacted(&server, &archive);
}

#[test]
fn chats_with_the_reserved_name_are_archived_in_both_layouts() {
    for layout in ["v1", "packed"] {
        private_chats_are_archived(&Archive::local(layout));
    }
}

#[test]
#[ignore = "needs PostgreSQL"]
fn chats_with_the_reserved_name_are_archived_in_postgres() {
    private_chats_are_archived(&Archive::postgres("reserved_name"));
}
