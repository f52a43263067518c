//! An archive of the last release with its data directory and responses, written by
//! `release/write-archive`. The release before wrote the same objects with fewer members.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::{Archive, append, await_evicted, in_both_layouts, read};
use crate::harness::archive::CRAMPED;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::server::Server;
use crate::harness::wait::until;

in_both_layouts! {
    it_is_read_continued_and_erased
    its_events_are_redacted
}

const LIVING: [&str; 3] = ["long", "short", "fork"];

/// The archive, and a stopped server whose events were evicted to it.
fn unpacked(layout: &str) -> (Archive, Server) {
    let (archive, mut server) = (Archive::local(layout), Server::unstarted());
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/storage/release/0.2.0-archive.tar.gz");
    let folder = archive.path().parent().unwrap().to_owned();
    for (to, names) in [(&*folder, &["archive"][..]), (server.directory(), &["data", "answers"])] {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf", file, "-C"]).arg(to).args(names);
        assert!(tar.status().unwrap().success(), "{file} can be unpacked");
    }
    server.set_environment(&archive.with(&[AT_ONCE, ("STARCITE_NUM_GROUPS", "8")]));
    server.add_environment(&CRAMPED);
    (archive, server)
}

fn answer(old: &Server, name: &str) -> Value {
    serde_json::from_slice(&fs::read(old.directory().join("answers").join(name)).unwrap()).unwrap()
}

/// Compares the responses of a server with those that the release gave.
#[track_caller]
fn check(server: &Server, old: &Server, ids: &[&str]) {
    let api = server.api();
    for id in ids {
        let before = answer(old, id);
        let before = before["events"].as_array().unwrap();
        assert!(!before.is_empty() && read(&api, id).starts_with(before), "{id}");
    }
    let short = api.row("short");
    assert!(short["title"] == "another title" && short["closed"] == true, "{short}");
    assert_eq!(api.get("/v1/contexts/context/context").expect(200), answer(old, "context"));
}

fn it_is_read_continued_and_erased(layout: &str) {
    let (archive, mut server) = unpacked(layout);
    archive.says(&["verify"]);
    check(&archive.restored(), &server, &[&LIVING[..], &["doomed"]].concat());
    server.run();
    let api = server.api();
    await_evicted(&api, "long");
    check(&server, &server, &[&LIVING[..], &["doomed"]].concat());
    append(&api, "long", 3, "after the upgrade");
    archive.await_events("long", &read(&api, "long"));
    assert!(archive.has_text("of doomed"));
    api.delete("doomed");
    api.await_erased("doomed");
    assert!(!archive.has_text("of doomed"));
    archive.says(&["verify"]);
    let restored = archive.restored();
    check(&restored, &server, &LIVING);
    assert_eq!(restored.api().get("/v1/sessions/doomed").status, 404);
}

#[test]
fn it_is_repacked_and_then_erased() {
    let (archive, mut server) = unpacked("packed");
    server.run();
    until("the server has switched", || archive.says(&["status"]).contains("mixed"));
    for _ in 0..2 {
        archive.says(&["repack"]);
    }
    for folder in ["events", "sessions", "session-states", "context-states"] {
        assert!(!archive.path().join(folder).join("v1").exists(), "{folder}");
    }
    archive.says(&["verify"]);
    let all = [&LIVING[..], &["doomed"]].concat();
    check(&server, &server, &all);
    check(&archive.restored(), &server, &all);
    let api = server.api();
    append(&api, "long", 3, "after the repack");
    archive.await_events("long", &read(&api, "long"));
    api.delete("doomed");
    api.await_erased("doomed");
    assert!(!archive.has_text("of doomed"));
}

fn its_events_are_redacted(layout: &str) {
    let (archive, mut server) = unpacked(layout);
    server.run();
    let api = server.api();
    let last = read(&api, "doomed").len() as u64;
    assert!(archive.has_text("text of doomed"));
    api.redact("doomed", 1, last);
    api.await_redacted("doomed");
    assert!(!archive.has_text("text of doomed") && !has_text(server.data(), "text of doomed"));
    if layout == "packed" {
        until("all sessions are repacked", || archive.command(&["repack"]).status.success());
    }
    let events = read(&api, "doomed");
    archive.await_events("doomed", &events);
    archive.says(&["verify"]);
    let restored = archive.restored();
    check(&restored, &server, &LIVING);
    assert!(restored.api().events("doomed") == events);
}
