//! `archive cat --since` prints each event of a period once.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};
use services::python_package;

use super::{Archive, Ended, append_many, create, import};
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::wait::until;

const PAGE: &str = include_str!("../../../../../docs/operating/archive.md");
const SINCE: &str = "2020-01-01T00:00:00Z";

/// The lines of a command that succeeds, by session and seq.
fn printed(archive: &Archive, flags: &[&str]) -> Vec<Value> {
    let output = archive.command(&[&["cat"], flags].concat()).says(0, "cat: printed").output;
    let mut lines: Vec<Value> =
        output.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    // This keeps the order within each session.
    lines.sort_by_key(|line| line["session"].to_string());
    lines
}

/// The lines for the events of a session after the first `skipped_count`.
fn lines(server: &Server, id: &str, skipped_count: usize) -> Vec<Value> {
    let (row, mut events) = (server.api().row(id), server.api().events(id));
    for event in &mut events {
        event["session"] = id.into();
        event["session_created_at"] = row["created_at"].clone();
        event["owner"] = row["creator_principal"].clone();
    }
    events.split_off(skipped_count)
}

fn check_period(archive: &Archive) {
    let server = archive.start(&[]);
    let api = server.api();
    let old = |id: &str, times: &[&str]| {
        let event = |at| json!({"type": "old", "payload": {}, "inserted_at": at});
        json!({"id": id, "events": Vec::from_iter(times.iter().map(event))}).to_string() + "\n"
    };
    let before = "2019-12-31T23:59:59.999999Z";
    let chats = old("idle", &[before]) + &old("unordered", &[SINCE, before]);
    import(&server, &[&chats]).says(0, "imported=2");
    for id in ["deleted", "reused", "source"] {
        create(&server, id);
        api.append(id, &loose("gone")).expect(201);
    }
    append_many(&server, "source", 300);
    for (id, source) in [("fork", "source"), ("shared", "source"), ("nested", "fork")] {
        api.post("/v1/sessions", &json!({"id": id, "fork": {"session": source}})).expect(201);
        if id != "shared" {
            api.append(id, &json!({"type": "tool.call", "payload": {}})).expect(201);
        }
    }
    archive.await_records(&server, &["deleted", "reused", "source", "fork", "nested"]);
    api.delete("deleted");
    api.delete("reused");
    create(&server, "reused");
    api.append("reused", &loose("new")).expect(201);
    api.post("/v1/sessions/source/redact?forks=true", &json!({"from": 1, "to": 1})).expect(200);

    let mut unordered = lines(&server, "unordered", 0);
    unordered.pop();
    let expected = [
        lines(&server, "fork", 301),
        lines(&server, "nested", 302),
        lines(&server, "reused", 0),
        lines(&server, "shared", 301),
        lines(&server, "source", 0),
        unordered.clone(),
    ]
    .concat();
    archive.await_records(&server, &["idle", "unordered"]);
    until("the archive has all changes", || {
        let is_quiet = archive.command(&["cat", "--since", SINCE]).status == Some(0);
        is_quiet && printed(archive, &["--since", SINCE]) == expected
    });

    let types = printed(archive, &["--since", SINCE, "--types", "old,tool.*,conten"]);
    assert_eq!(
        Vec::from_iter(types.iter().map(|it| &it["session"])),
        ["fork", "nested", "unordered"]
    );
    let earlier = printed(archive, &["--since", before, "--until", SINCE]);
    assert_eq!(earlier, [lines(&server, "idle", 0), lines(&server, "unordered", 1)].concat());
}

#[test]
#[ignore = "slow"]
fn a_period_of_layout_v1_has_each_event_once() {
    check_period(&Archive::local("v1"));
}

#[test]
#[ignore = "slow"]
fn a_period_of_a_packed_archive_has_each_event_once() {
    check_period(&Archive::local("packed"));
}

#[test]
#[ignore = "slow"]
fn a_period_of_postgres_has_each_event_once() {
    check_period(&Archive::postgres("period"));
}

#[test]
#[ignore = "slow"]
fn a_period_omits_inherited_messages_of_streams_and_reports_damage() {
    let archive = Archive::local("v1");
    let mut server = archive.start(&[]);
    let put = |name: &str| Request::new("PUT", &format!("/v1/stream/{name}"));
    assert_eq!(server.api().call(&put("s").json(&json!([1, 2]))).status, 201);
    let fork = put("t").header("stream-forked-from", "/v1/stream/s");
    assert_eq!(server.api().call(&fork.json(&json!([3]))).status, 201);
    create(&server, "u");
    server.api().append("u", &loose("pay 100")).expect(201);
    archive.await_records(&server, &["s", "t", "u"]);
    server.kill();
    let places = printed(&archive, &["--since", SINCE]);
    let places = places.iter().map(|line| json!([line["session"], line["seq"]]));
    assert_eq!(Value::from_iter(places), json!([["s", 1], ["s", 2], ["t", 3], ["u", 1]]));

    let object = archive.path().join("events/v1/dQ/1.ndjson");
    fs::write(&object, fs::read_to_string(&object).unwrap().replace("100", "900")).unwrap();
    let ended = archive.command(&["cat", "--since", SINCE]).says(1, "session u: ");
    assert_eq!(ended.says(1, "incomplete").output.lines().count(), 3);
    archive.command(&["cat", "--since", SINCE, "--until", SINCE]).says(64, "--until");
    Archive::local("v1").command(&["cat", "--since", SINCE]).says(1, "there is no archive");
}

#[test]
#[ignore = "needs Python"]
fn duckdb_runs_the_query_of_the_manual() {
    let duckdb = python_package("duckdb", "2.0.1");
    let archive = Archive::local("packed");
    let server = archive.start(&[]);
    let api = server.api();
    for (id, name) in [("a", "ann"), ("b", "ann"), ("c", "bob")] {
        api.post("/v1/sessions", &json!({"id": id, "owner": {"type": "user", "id": name}}))
            .expect(201);
        for payload in [
            r#"{"name": "grep", "text": "half of \ud83d, and \u0000"}"#,
            "{\"name\":\n\"grep\", \"text\": [1e400]}",
            r#"{"name": "edit"}"#,
        ] {
            let event = format!(r#"{{"type": "tool.call", "payload": {payload}}}"#);
            let append = Request::post(&format!("/v1/sessions/{id}/append"));
            api.call(&append.json_text(event)).expect(201);
        }
    }
    api.redact("c", 1, 1);
    archive.await_records(&server, &["a", "b", "c"]);
    let week = archive.command(&["cat", "--since", SINCE]).says(0, "10 events of 3 sessions");
    fs::write(server.directory().join("week.ndjson"), week.output).unwrap();

    let (_, rest) = PAGE.split_once("```sql\nSELECT").expect("the page has the query");
    let query = format!("SELECT{}", rest.split_once("```").expect("the block ends").0);
    let mut python = Command::new("python3");
    python.args(["-c", "import duckdb, sys; print(duckdb.sql(sys.argv[1]).fetchall())", &query]);
    python.env("PYTHONPATH", duckdb).current_dir(server.directory());
    let of_ann = "('ann', 'edit', 2, 2), ('ann', 'grep', 4, 2)";
    Ended::of(&mut python)
        .says(0, &format!("[{of_ann}, ('bob', 'edit', 1, 1), ('bob', 'grep', 1, 1)]"));
}
