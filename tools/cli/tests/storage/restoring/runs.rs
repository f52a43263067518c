//! Histories that end in the middle of a run.

use serde_json::{Value, json};

use super::{Archive, Ended, create, exported, import, import_command, seen, stop_archiving};
use crate::harness::http::Request;
use crate::harness::operator::metric;
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Creates the session `s` with a run that has written one event.
fn begin(server: &Server) -> Value {
    server.api().post("/v1/sessions", &json!({"id": "s", "ttl_seconds": 86_400})).expect(201);
    let start = json!({"ttl_seconds": 3_600, "worker": "w", "on_lost": {"type": "error"}});
    let run = server.api().post("/v1/sessions/s/runs", &start).expect(201)["run"].clone();
    write(server, &run, "token");
    run
}

fn write(server: &Server, run: &Value, kind: &str) {
    server.api().append("s", &json!({"type": kind, "payload": {}, "run": run})).expect(201);
}

fn finish(server: &Server, run: &Value) {
    write(server, run, "token");
    let target = format!("/v1/sessions/s/runs/{run}/end");
    server.api().post(&target, &json!({"status": "done"})).expect(200);
}

fn kinds(server: &Server, id: &str) -> String {
    let events = server.api().events(id);
    let kinds: Vec<&str> = events.iter().map(|event| event["type"].as_str().unwrap()).collect();
    kinds.join(" ")
}

#[test]
#[ignore = "slow"]
fn an_import_ends_a_cut_run_once() {
    let (old, new) = (Server::start(), Server::start());
    let run = begin(&old);
    // A client's own events begin and end nothing.
    write(&old, &run, "run.started");
    old.api().append("s", &json!({"type": "run.ended", "payload": {"run": run}})).expect(201);
    let fork = json!({"id": "fork", "fork": {"session": "s", "seq": 2}});
    old.api().post("/v1/sessions", &fork).expect(201);
    let monday = exported(&old, "monday");
    import(&new, &[&monday]).says(0, "1 runs were cut off");
    import(&new, &[&monday]).says(0, "already_there=2");
    assert_eq!(kinds(&new, "s"), "run.started token run.started run.ended error run.ended");
    let (row, events) = seen(&new, "s");
    let end = json!({"run": run, "worker": "w", "status": "lost", "first_seq": 1});
    assert_eq!(events[5]["payload"], end);
    assert_eq!(row["expires_at"], old.api().row("s")["expires_at"]);
    assert_eq!(kinds(&new, "fork"), "run.started token");
    new.api().post("/v1/sessions/s/runs", &json!({})).expect(201);

    import(&old, &[&monday]).says(0, "already_there=2");
    finish(&old, &run);
    import(&old, &[&monday]).says(0, "already_there=2");
    assert_eq!(kinds(&old, "s"), "run.started token run.started run.ended token run.ended");
}

#[test]
#[ignore = "slow"]
fn a_later_file_continues_a_run() {
    let old = Server::start();
    let run = begin(&old);
    let shorter = exported(&old, "shorter");
    finish(&old, &run);
    let longer = exported(&old, "longer");
    for files in [[&*shorter, &*longer], [&*longer, &*shorter]] {
        let new = Server::start();
        import(&new, &files).says(0, "differing=0");
        assert_eq!(seen(&new, "s"), seen(&old, "s"));
    }
    // After its end, the session can only be replaced.
    let new = Server::start();
    import(&new, &[&shorter]).says(0, "ended as lost");
    import(&new, &[&longer]).says(1, "use `import --deleted`");
    new.api().call(&Request::new("DELETE", "/v1/sessions/s")).expect(200);
    Ended::of(import_command(&new, &[&longer]).arg("--deleted")).says(0, "imported=1");
    assert_eq!(seen(&new, "s"), seen(&old, "s"));
}

#[test]
#[ignore = "slow"]
fn an_import_leaves_a_run_to_an_archive_with_later_events() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&[]);
    let run = begin(&old);
    let monday = exported(&old, "monday");
    finish(&old, &run);
    archive.await_flushed(&old, "s", 4);
    let wanted = seen(&old, "s");
    old.kill();
    // Either the server or the command knows the archive.
    for (new, settings) in
        [(archive.start_opened(&[]), Vec::new()), (Server::start(), archive.settings())]
    {
        let imported = Ended::of(import_command(&new, &[&monday]).envs(settings));
        imported.says(0, "the archive has later events");
        assert_eq!(kinds(&new, "s"), "run.started token");
        archive.restore(&new, &[]).says(0, "imported=1");
        assert_eq!(seen(&new, "s"), wanted);
        assert_eq!(metric(&new.api(), "starcite_archive_conflicts"), 0.0);
    }
}

#[test]
#[ignore = "slow"]
fn a_restore_ends_a_cut_run_unless_a_backup_continues_it() {
    let archive = Archive::local("v1");
    let mut old = archive.start(&[]);
    create(&old, "other");
    let run = begin(&old);
    let expires_at = old.api().row("s")["expires_at"].clone();
    archive.await_records(&old, &["s", "other"]);
    stop_archiving(&mut old);
    finish(&old, &run);

    let new = Server::start();
    archive.restore(&new, &["--run-wait", "1"]).says(0, "1 runs were cut off");
    until("the run ends", || kinds(&new, "s") == "run.started token error run.ended");
    let (row, events) = seen(&new, "s");
    assert_eq!(
        (&events[3]["payload"]["status"], &row["expires_at"]),
        (&json!("lost"), &expires_at)
    );

    let mut new = Server::start();
    archive.restore(&new, &["--run-wait", "3600"]).says(0, "1 runs were cut off");
    new.kill();
    new.run();
    let late = json!({"type": "token", "payload": {}, "run": run});
    new.api().append("s", &late).refused(409, "run_ended");
    new.api().post("/v1/sessions/s/runs", &json!({})).expect(201);
    assert_eq!(kinds(&new, "s"), "run.started token error run.ended run.started");

    let new = archive.start(&[]);
    archive.restore(&new, &["--run-wait", "3600"]).says(0, "1 runs were cut off");
    import(&new, &[&exported(&old, "monday")]).says(0, "differing=0");
    assert_eq!(seen(&new, "s"), seen(&old, "s"));
    archive.await_flushed(&new, "s", 4);
}
