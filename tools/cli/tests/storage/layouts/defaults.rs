//! The layout of an archive for which no setting names one.

use std::fs;

use services::{MemoryStore, Rules};

use super::{Archive, append, create};
use crate::harness::operator::ask;
use crate::harness::server::Server;
use crate::harness::wait::until;
use crate::storage::test_archive::{await_degraded, await_no_archive_problem};

const LAYOUT: &str = "STARCITE_ARCHIVE_LAYOUT";

/// Archives a short chat, and returns the layout that the server then uses.
fn layout_after_chat(archive: &Archive, server: &Server, id: &str) -> String {
    let api = server.api();
    create(&api, id);
    append(&api, id, 3, "hello");
    archive.await_events(id, &api.events(id));
    ask(server, "/ops/status")["archive"]["layout"].as_str().unwrap().to_owned()
}

#[test]
fn a_new_archive_has_short_chats_on_a_store_without_conditions() {
    let archive = Archive::bucket(&MemoryStore::start(Rules::BACKBLAZE), "v1").unset(LAYOUT);
    archive.command(&["status"]).says(0, r#""id":null,"layout":"packed""#);
    let server = archive.start(&[]);
    assert_eq!(layout_after_chat(&archive, &server, "short"), "packed");
    await_no_archive_problem(&server);
    assert_eq!(archive.restored().api().events("short"), server.api().events("short"));
}

#[test]
fn an_existing_archive_keeps_its_layout() {
    for (first, later) in [("v1", None), ("packed", Some("v1"))] {
        let archive = Archive::local(first);
        let mut server = archive.start(&[]);
        // It has no session yet, so only its label tells its layout.
        until("it is claimed", || ask(&server, "/ops/status")["archive"]["ownership"] == "owner");
        server.kill();
        let archive = archive.unset(LAYOUT);
        server.set_environment(&archive.with(later.map(|layout| (LAYOUT, layout)).as_slice()));
        server.run();
        assert_eq!(layout_after_chat(&archive, &server, "chat"), first);
    }
}

#[test]
fn the_archive_of_a_predecessor_stays_v1() {
    let session = r#"{"id":"old","metadata":{},"created_at":"2026-01-01T00:00:00Z"}"#;
    let event = r#"{"seq":1,"type":"t","payload":{},"inserted_at":"2026-01-01T00:00:00Z"}"#;
    for (name, text) in [("sessions/v1/b2xk.json", session), ("events/v1/b2xk/1.ndjson", event)] {
        let archive = Archive::local("v1").unset(LAYOUT);
        let file = archive.path().join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
        assert_eq!(layout_after_chat(&archive, &archive.start_opened(&[]), "new"), "v1", "{name}");
    }
}

#[test]
fn v1_on_a_store_without_conditions_is_degraded_until_its_switch() {
    let archive = Archive::bucket(&MemoryStore::start(Rules::BACKBLAZE), "v1");
    let mut server = archive.start(&[]);
    create(&server.api(), "short");
    append(&server.api(), "short", 3, "hello");
    let events = server.api().events("short");
    assert!(await_degraded(&server, "starcite archive repack").contains("conditional writes"));

    server.kill();
    server.replace_environment(LAYOUT, "packed");
    server.run();
    archive.await_events("short", &events);
    archive.says(&["repack"]);
    await_no_archive_problem(&server);
    assert_eq!(archive.events("short"), events);
}
