//! Takes seeded sessions of all APIs out of a server, and back in by each way. Reads, receipts,
//! repeated writes and later erasures must then get the responses that the source gives.

mod probes;
mod writer;

use std::fs;
use std::sync::Arc;

use serde_json::json;

use super::{Archive, backup, create, exported, import};
use crate::harness::deletion::AT_ONCE;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::operator::{ask, metric};
use crate::harness::random::announced;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;
use probes::Probes;
use writer::{Size, Writer};

const SETTINGS: [(&str, &str); 3] = [
    ("STARCITE_EVENT_STORE_MAX_SIZE", "512MB"),
    ("STARCITE_SESSION_STORE_MAX_SIZE", "512MB"),
    AT_ONCE,
];

fn by_backup_and_export(size: Size) {
    let source = Server::start_with(&SETTINGS);
    let probes = Writer::write(&source, announced("sessions"), size);

    let imported = Server::start_with(&SETTINGS);
    let export = exported(&source, "exported");
    import(&imported, &[&export]).says(0, "already_there=0 differing=0");
    if size == Size::Large {
        import(&imported, &[&export]).says(0, "imported=0");
    }
    probes.assert_runs_are_lost(&imported);

    let mut copied = Server::stopped(Arc::new(Directory::new()), backup(&source, "started").0);
    copied.set_environment(&SETTINGS);
    copied.run();

    probes.compare(&source, &[("an import", &imported), ("a backup", &copied)]);
}

/// A server without an archive gets a copy of all events. With `attaches`, a further one takes over
/// a copy of the archive, and leaves the events there.
fn by_archive(archive: &Archive, size: Size, attaches: bool) {
    let mut source = archive.start(&SETTINGS);
    let probes = Writer::write(&source, announced("sessions"), size);
    await_archived(archive, &source, &probes);

    let restored = Server::start_with(&SETTINGS);
    archive.restore(&restored, &["--run-wait=0"]).says(0, "already_there=0 differing=0");
    probes.assert_runs_are_lost(&restored);
    if !attaches {
        return probes.compare(&source, &[("a restore", &restored)]);
    }

    source.kill();
    let copy = archive.copy().set("STARCITE_ARCHIVE_LAYOUT", "packed");
    source.run();
    let heir = copy.start(&SETTINGS);
    copy.restore(&heir, &["--run-wait=0", "--take-over"]).says(0, "attached=");
    probes.assert_runs_are_lost(&heir);
    probes.compare(&source, &[("a restore", &restored), ("a takeover", &heir)]);
}

fn await_archived(archive: &Archive, source: &Server, probes: &Probes) {
    let api = source.api();
    probes.await_erasures(&api);
    // The figures below are newer than all writes once the archive has this one.
    create(source, "last");
    api.append("last", &loose("last")).expect(201);
    archive.await_flushed(source, "last", 1);
    until("the archive has all changes", || {
        ask(source, "/ops/status")["archive"]["pending_sessions"] == 0
            && metric(&api, "starcite_archive_pending_rows") == 0.0
    });
}

#[test]
#[ignore = "slow"]
fn by_a_backup_and_an_export() {
    by_backup_and_export(Size::Small);
}

#[test]
#[ignore = "slow"]
fn by_a_packed_archive() {
    by_archive(&Archive::local("packed"), Size::Small, true);
}

#[test]
#[ignore = "slow"]
fn by_the_layout_v1() {
    by_archive(&Archive::local("v1"), Size::Small, false);
}

mod large {
    use super::{Archive, Size, by_archive, by_backup_and_export};

    #[test]
    #[ignore = "slow"]
    fn by_a_backup_and_an_export() {
        by_backup_and_export(Size::Large);
    }

    #[test]
    #[ignore = "slow"]
    fn by_a_packed_archive() {
        by_archive(&Archive::local("packed"), Size::Large, true);
    }

    #[test]
    #[ignore = "slow"]
    fn by_a_v1_archive() {
        by_archive(&Archive::local("v1"), Size::Large, false);
    }

    #[test]
    #[ignore = "needs PostgreSQL"]
    fn by_postgres() {
        by_archive(&Archive::postgres("round_trip"), Size::Large, false);
    }
}

#[test]
#[ignore = "slow"]
fn a_context_returns_from_its_messages_although_a_part_repeats_a_name() {
    let archive = Archive::local("v1");
    let mut source = archive.start(&[]);
    let api = source.api();
    let put = Request::new("PUT", "/v1/contexts/c");
    api.call(&put.json(&json!({"token_budget": 1_000}))).expect(200);
    for part in [r#"{"type":"text"}"#, r#"{"type":"tool","\ud83d":1,"type":"text"}"#] {
        let body = format!(r#"{{"message":{{"role":"user","parts":[{part}],"token_count":1}}}}"#);
        let post = Request::post("/v1/contexts/c/messages");
        api.call(&post.json_text(body)).expect(201);
    }
    archive.await_flushed(&source, "c", 2);
    let messages = |server: &Server| server.api().get("/v1/contexts/c/messages").text();
    let written = messages(&source);
    source.kill();

    fs::remove_dir_all(archive.path().join("records")).unwrap();
    assert_eq!(messages(&archive.restored()), written);
}

/// Releases up to 0.7.0 let each of these texts fill a request, so only an import can write them.
fn import_former_maximum(server: &Server, id: &str, title_bytes: usize, name_bytes: usize) {
    let known = |counter: u64| {
        let (name, digest) = ("n".repeat(name_bytes), "0".repeat(32));
        json!([{"name": name, "producer_seq": counter, "seq": 1, "digest": digest}])
    };
    let members = json!({
        "title": "t".repeat(title_bytes),
        "metadata": {"m": "m".repeat(title_bytes)},
        "producers": known(1),
        "producer_epochs": known(7),
        "idempotency_keys": known(0),
    });
    let export = super::values::by_hand(id, &members, &json!("2023-05-01T10:00:00Z"));
    import(server, &[&export]).says(0, "imported=1");
}

#[test]
#[ignore = "slow"]
fn texts_that_each_filled_a_request_are_imported_in_parts() {
    let server = Server::start_with(&SETTINGS);
    import_former_maximum(&server, "s", 6_000_000, 6_000_000);
    let row = server.api().row("s");
    let lengths = [&row["title"], &row["metadata"]["m"]].map(|text| text.as_str().unwrap().len());
    assert_eq!(lengths, [6_000_000; 2]);
    server.api().append("s", &loose("complete")).expect(201);
}
