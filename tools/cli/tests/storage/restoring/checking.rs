//! The commands that show, check and convert an archive.

use std::fs;
use std::path::PathBuf;

use serde_json::Value;

use super::{Archive, append_many, create, seen};
use crate::harness::deletion::AT_ONCE;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

const IDS: [&str; 2] = ["s", "t"];

/// A server with a session of two objects in the layout v1, and a short one.
fn filled(archive: &Archive) -> Server {
    let server = archive.start(&[AT_ONCE]);
    for id in IDS {
        create(&server, id);
        server.api().append(id, &loose("pay 100")).expect(201);
    }
    append_many(&server, "s", 300);
    archive.await_records(&server, &IDS);
    server
}

#[test]
fn a_directory_without_an_archive_is_no_empty_archive() {
    let archive = Archive::local("packed");
    fs::create_dir_all(archive.path()).unwrap();
    for words in [&["ls"][..], &["verify"], &["repack"], &["restore", "--all"]] {
        archive.command(words).says(1, "there is no archive in local, ");
    }

    let _server = archive.start(&[]);
    until("the server has created it", || archive.command(&["verify"]).status == Some(0));
}

#[track_caller]
fn assert_shows(archive: &Archive, events: &[Value]) {
    let printed = archive.command(&["cat", "s"]).says(0, "").output;
    let printed = printed.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    assert!(printed.eq(events.iter().cloned()));
    assert_eq!(archive.command(&["ls"]).says(0, "").output.lines().count(), 2);
    archive.command(&["verify"]).says(0, "\"events\":302,\"faults\":0,\"sessions\":2");
}

/// Changes one bit of each object in turn.
fn check_damage(archive: &Archive, objects: &[PathBuf]) {
    assert!(!objects.is_empty());
    for path in objects {
        let whole = fs::read(path).unwrap();
        let mut changed = whole.clone();
        let digit = whole.windows(7).position(|text| text == b"pay 100").map(|at| at + 4);
        changed[digit.unwrap_or(whole.len() / 2)] ^= 8;
        fs::write(path, changed).unwrap();
        let found = archive.command(&["verify"]).says(1, "faults");
        let name = path.file_name().unwrap().to_str().unwrap();
        assert!(found.output.contains(name), "{name}: {}", found.output);
        fs::write(path, whole).unwrap();
    }
}

#[test]
#[ignore = "slow"]
fn verify_finds_a_changed_bit_in_layout_v1() {
    let archive = Archive::local("v1");
    let mut server = filled(&archive);
    let events = server.api().events("s");
    server.kill();
    assert_shows(&archive, &events);
    let keys = ["events/v1/cw/1.ndjson", "events/v1/dA/1.ndjson", "records/v1/cw.json"];
    check_damage(&archive, &keys.map(|key| archive.path().join(key)));
}

#[test]
#[ignore = "slow"]
fn verify_finds_a_changed_bit_in_a_packed_archive() {
    let archive = Archive::local("packed");
    let mut server = filled(&archive);
    archive.await_objects(&IDS);
    let events = server.api().events("s");
    server.kill();
    assert_shows(&archive, &events);
    let objects = fs::read_dir(archive.path().join("events/v2/cw")).unwrap();
    check_damage(&archive, &objects.map(|entry| entry.unwrap().path()).collect::<Vec<_>>());
}

#[test]
#[ignore = "slow"]
fn verify_and_restore_report_an_object_with_a_malformed_name() {
    let archive = Archive::local("packed");
    let mut server = filled(&archive);
    archive.await_objects(&IDS);
    server.kill();
    fs::write(archive.path().join("events/v2/cw/.DS_Store"), "").unwrap();
    archive.command(&["verify"]).says(0, "\"faults\":0");
    // One key is beside a session's objects, and the other is alone in its folder.
    let keys = ["events/v2/cw/renamed.ndjson.zst", "events/v2/dQ/renamed.ndjson.zst"];
    fs::create_dir(archive.path().join("events/v2/dQ")).unwrap();
    keys.iter().for_each(|key| fs::write(archive.path().join(key), "").unwrap());
    let found = archive.command(&["verify"]).says(1, "\"faults\":2,\"sessions\":2").output;
    assert!(keys.iter().all(|key| found.contains(key)), "{found}");
    archive.restore(&Server::start_with(&[]), &[]).says(70, "imported=2").says(70, keys[0]);
}

#[test]
#[ignore = "slow"]
fn verify_reports_what_restore_refuses() {
    let archive = Archive::local("v1");
    filled(&archive).kill();
    // As in an archive of 0.2.0, no checksum covers the event.
    fs::remove_file(archive.path().join("records/v1/dA.json")).unwrap();
    let object = archive.path().join("events/v1/dA/1.ndjson");
    let event = fs::read_to_string(&object).unwrap();
    fs::write(&object, event.replace("\"inserted_at\":\"2", "\"inserted_at\":\"x")).unwrap();
    archive.restore(&Server::start_with(&[]), &[]).says(70, "session t: event 1: ");
    let found = archive.command(&["verify"]).says(1, "\"faults\":1").output;
    assert!(found.contains("event 1: "), "{found}");
}

#[test]
#[ignore = "slow"]
fn repack_converts_an_archive_beside_its_server() {
    let archive = Archive::local("v1");
    let mut old = filled(&archive);
    let events = old.api().events("s");
    archive.command(&["repack"]).says(1, "STARCITE_ARCHIVE_LAYOUT");
    old.kill();
    old.add_environment(&[("STARCITE_ARCHIVE_LAYOUT", "packed")]);
    old.run();
    until("the layout changes", || archive.command(&["status"]).output.contains("mixed"));
    assert_shows(&archive, &events);

    let object = archive.path().join("events/v1/dA/1.ndjson");
    let whole = fs::read(&object).unwrap();
    fs::write(&object, "{").unwrap();
    archive.command(&["repack"]).says(1, "\"faults\":1,\"layout\":\"mixed\",\"sessions\":1");
    fs::write(&object, whole).unwrap();
    archive.command(&["repack"]).says(0, "\"faults\":0,\"layout\":\"packed\",\"sessions\":1");
    assert!(!object.exists());
    assert_shows(&archive, &events);

    let wanted = IDS.map(|id| seen(&old, id));
    old.kill();
    let new = archive.start(&[]);
    archive.restore(&new, &[]).says(0, "attached=2");
    assert!(IDS.map(|id| seen(&new, id)) == wanted);
}
