//! The archive of each release that has one, with its data directory and responses, written by
//! `release/write-archive`.

use std::fs;
use std::process::Command;

use serde_json::Value;

use super::{Archive, append, await_evicted, read};
use crate::harness::archive::CRAMPED;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Runs the cases with the files of each release.
macro_rules! of_releases {
    ($($module:ident $release:literal)*) => {$(
        mod $module {
            crate::storage::layouts::in_both_layouts! {
                it_is_read_continued_and_erased
                its_events_are_redacted
            }

            fn it_is_read_continued_and_erased(layout: &str) {
                super::it_is_read_continued_and_erased($release, layout);
            }

            fn its_events_are_redacted(layout: &str) {
                super::its_events_are_redacted($release, layout);
            }

            #[test]
            #[ignore = "slow"]
            fn it_is_repacked_and_then_erased() {
                super::it_is_repacked_and_then_erased($release);
            }
        }
    )*};
}

of_releases! {
    second "0.1.0-second"
    third "0.2.0"
    fourth "0.3.0"
    fifth "0.4.0"
    sixth "0.5.0"
    seventh "0.6.0"
    eighth "0.7.0"
}

#[test]
#[ignore = "slow"]
fn a_packed_archive_is_read_continued_and_erased() {
    it_is_read_continued_and_erased("0.3.0-packed", "packed");
    it_is_read_continued_and_erased("0.4.0-packed", "packed");
    it_is_read_continued_and_erased("0.5.0-packed", "packed");
    it_is_read_continued_and_erased("0.6.0-packed", "packed");
    it_is_read_continued_and_erased("0.7.0-packed", "packed");
}

#[test]
#[ignore = "slow"]
fn the_events_of_a_packed_archive_are_redacted() {
    its_events_are_redacted("0.3.0-packed", "packed");
    its_events_are_redacted("0.4.0-packed", "packed");
    its_events_are_redacted("0.5.0-packed", "packed");
    its_events_are_redacted("0.6.0-packed", "packed");
    its_events_are_redacted("0.7.0-packed", "packed");
}

/// The sessions that are not deleted. Forks and closed sessions came with 0.2.0.
fn living(old: &Server) -> Vec<&'static str> {
    let is_there = |id: &&str| old.directory().join("answers").join(id).exists();
    ["long", "short", "fork"].into_iter().filter(is_there).collect()
}

/// The archive, and a stopped server whose events were evicted to it.
fn unpacked(release: &str, layout: &str) -> (Archive, Server) {
    let (archive, mut server) = (Archive::local(layout), Server::unstarted());
    let file =
        format!("{}/tests/storage/release/{release}-archive.tar.gz", env!("CARGO_MANIFEST_DIR"));
    let folder = archive.path().parent().unwrap().to_owned();
    for (to, names) in [(&*folder, &["archive"][..]), (server.directory(), &["data", "answers"])] {
        let mut tar = Command::new("tar");
        tar.args(["--no-same-owner", "-xzf", &file, "-C"]).arg(to).args(names);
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
    assert!(short["title"] == "another title", "{short}");
    assert_eq!(short["closed"] == true, ids.contains(&"fork"), "{short}");
    assert_eq!(api.get("/v1/contexts/context/context").expect(200), answer(old, "context"));
}

fn it_is_read_continued_and_erased(release: &str, layout: &str) {
    let (archive, mut server) = unpacked(release, layout);
    archive.says(&["verify"]);
    check(&archive.restored(), &server, &[&living(&server)[..], &["doomed"]].concat());
    server.run();
    let api = server.api();
    await_evicted(&api, "long");
    check(&server, &server, &[&living(&server)[..], &["doomed"]].concat());
    append(&api, "long", 3, "after the upgrade");
    archive.await_events("long", &read(&api, "long"));
    assert!(archive.has_text("of doomed"));
    api.delete("doomed");
    api.await_erased("doomed");
    assert!(!archive.has_text("of doomed"));
    archive.says(&["verify"]);
    let restored = archive.restored();
    check(&restored, &server, &living(&server));
    assert_eq!(restored.api().get("/v1/sessions/doomed").status, 404);
}

fn it_is_repacked_and_then_erased(release: &str) {
    let (archive, mut server) = unpacked(release, "packed");
    server.run();
    until("the server has switched", || archive.says(&["status"]).contains("mixed"));
    for _ in 0..2 {
        archive.says(&["repack"]);
    }
    for folder in ["events", "sessions", "session-states", "context-states"] {
        assert!(!archive.path().join(folder).join("v1").exists(), "{folder}");
    }
    archive.says(&["verify"]);
    let all = [&living(&server)[..], &["doomed"]].concat();
    check(&server, &server, &all);
    check(&archive.restored(), &server, &all);
    let api = server.api();
    append(&api, "long", 3, "after the repack");
    archive.await_events("long", &read(&api, "long"));
    api.delete("doomed");
    api.await_erased("doomed");
    assert!(!archive.has_text("of doomed"));
}

fn its_events_are_redacted(release: &str, layout: &str) {
    let (archive, mut server) = unpacked(release, layout);
    server.run();
    let api = server.api();
    let last = read(&api, "doomed").len() as u64;
    assert!(archive.has_text("text of doomed"));
    api.redact("doomed", 1, last);
    api.await_redacted("doomed");
    assert!(!archive.has_text("text of doomed") && !has_text(server.data(), "text of doomed"));
    if layout == "packed" {
        until("all sessions are repacked", || archive.command(&["repack"]).status == Some(0));
    }
    let events = read(&api, "doomed");
    archive.await_events("doomed", &events);
    archive.says(&["verify"]);
    let restored = archive.restored();
    check(&restored, &server, &living(&server));
    assert!(restored.api().events("doomed") == events);
}
