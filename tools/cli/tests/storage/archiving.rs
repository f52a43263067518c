//! Committed events are archived while appends continue, through crashes and restarts.

mod directory;
mod encoding;
mod shared_database;

use std::fs;
use std::path::Path;

use serde_json::{Value, json};

use super::test_archive::{Archive, for_each_layout};
use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::wait::until;

for_each_layout! {
    events_are_archived_through_a_crash_once_and_in_order
    contexts_and_conversations_come_back_as_they_were
    restored_sessions_are_closed_and_expire_as_they_did
}

/// Appends an event, and retries the append until its response shows that the archive has it.
/// Returns its seq.
fn await_archived(api: &Api, id: &str, producer: &str) -> u64 {
    let body = json!({"type": "probe", "payload": {}, "producer_id": producer, "producer_seq": 1});
    let append = || api.append(id, &body).expect(201);
    let seq = append()["seq"].as_u64().unwrap();
    until("the archive has the last event", || append()["committed_cursor"] == seq);
    seq
}

/// All archived events below a directory, by seq.
fn archived(directory: &Path, texts: &mut Vec<Value>) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            archived(&entry.path(), texts);
        } else if entry.path().extension().is_some_and(|it| it == "ndjson") {
            let text = fs::read_to_string(entry.path()).unwrap();
            texts.extend(text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap()));
        }
    }
    texts.sort_by_key(|event| event["seq"].as_u64());
}

fn events_are_archived_through_a_crash_once_and_in_order(layout: &str) {
    let archive = Archive::local(layout);
    let mut server = archive.start(&[]);
    let id = server.api().session("archived");
    server.api().append_numbered(&id, "p", 1, 700);
    await_archived(&server.api(), &id, "first");
    server.api().append_numbered(&id, "p", 701, 1_000);
    server.kill();
    server.run();
    let last = await_archived(&server.api(), &id, "second");
    let events = archive.events(&id);
    if layout == "v1" {
        let mut in_files = Vec::new();
        archived(&archive.path(), &mut in_files);
        assert!(in_files == events, "other programs read these objects");
    }
    let seqs: Vec<u64> = events.iter().map(|event| event["seq"].as_u64().unwrap()).collect();
    assert!(seqs.iter().copied().eq(1..=*seqs.last().unwrap()), "once, in order: {seqs:?}");
    assert_eq!(seqs.last(), Some(&last));
    let page = server.api().get(&format!("/v1/sessions/{id}/events?limit=1000")).expect(200);
    for (archived, served) in events.iter().zip(page["events"].as_array().unwrap()) {
        assert_eq!(archived, served, "the same event");
    }
}

#[test]
#[ignore = "needs PostgreSQL and an S3 server"]
fn events_reach_a_database_and_a_bucket() {
    let archives = [
        Archive::postgres("archiving"),
        Archive::s3_server("archiving-v1", "v1"),
        Archive::s3_server("archiving-packed", "packed"),
    ];
    let mut ids = Vec::new();
    for archive in archives {
        let server = archive.start(&[]);
        let id = server.api().session("stored");
        server.api().append_numbered(&id, "p", 1, 600);
        await_archived(&server.api(), &id, "probe");
        assert!(archive.events(&id) == server.api().events(&id));
        ids.push(id);
    }
    let count =
        format!("SELECT count(*) FROM events WHERE session_id = '{}' AND seq <= 600", ids[0]);
    assert_eq!(services::Postgres::shared().query("archiving", &count).trim(), "600");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn messages_of_the_older_apis_have_a_table_of_their_own() {
    let postgres = services::Postgres::shared();
    let archive = Archive::postgres("messages");
    // A table of an earlier version.
    let earlier = "create table messages (conversation_id text, seq bigint, role text, \
                   parts jsonb, metadata jsonb, token_count integer, inserted_at timestamp(0))";
    postgres.query("messages", earlier);
    let mut server = archive.start(&[]);
    let rename = "alter table messages rename to messages_before";
    until("status says what to do", || run(&server, &["status"]).1.contains(rename));
    server.kill();
    postgres.query("messages", rename);
    server.run();
    let api = server.api();
    let session = api.session("message");
    let event = json!({"type": "message", "payload": {"role": "user", "parts": []}});
    api.append(&session, &event).expect(201);
    api.call(&Request::new("PUT", "/v1/contexts/c").json(&json!({"token_budget": 1000})))
        .expect(200);
    for text in ["one", "two"] {
        let parts = json!([{"type": "text", "text": text}]);
        let message = json!({"role": "user", "parts": parts, "token_count": 7});
        api.post("/v1/contexts/c/messages", &json!({"message": message})).expect(201);
    }
    let select = "select context_id, seq, role, parts->0->>'text', token_count from messages \
                  order by seq";
    let is_there = "select to_regclass('messages') is not null";
    until("the archive has its tables", || postgres.query("messages", is_there) == "t");
    let expected = "c|1|user|one|7\nc|2|user|two|7";
    until("messages are archived", || postgres.query("messages", select) == expected);
    let events = format!("select count(*) from events where session_id = '{session}'");
    until("so is the session", || postgres.query("messages", &events) == "1");
    assert_eq!(postgres.query("messages", select), expected);
}

/// A message of 30 tokens.
fn message(kind: &str, text: &str) -> Value {
    let part = json!({"type": kind, "text": text});
    json!({"message": {"role": "user", "parts": [part], "token_count": 30}})
}

/// Restores a whole archive to a server without one, twice.
fn restore(archive: &Archive, sessions: usize) -> Server {
    let to = Server::start();
    for (imported, known) in [(sessions, 0), (0, sessions)] {
        archive.restore(&to, &[]).says(0, &format!("imported={imported} already_there={known}"));
    }
    to
}

fn contexts_and_conversations_come_back_as_they_were(layout: &str) {
    let archive = Archive::local(layout);
    let mut from = archive.start(&[]);
    let api = from.api();
    let put = |target: &str, body: &Value| {
        api.call(&Request::new("PUT", target).json(body)).expect(200);
    };
    let metadata = json!({"for": "a test"});
    for (id, strategy) in [("newest", "last_n"), ("skips", "skip_parts"), ("idle", "manual")] {
        let policy = json!({"strategy": strategy, "config": {"limit": 3}});
        let settings = json!({"token_budget": 200, "policy": policy, "metadata": metadata});
        put(&format!("/v1/contexts/{id}"), &settings);
    }
    put("/v1/conversations/talk", &json!({"metadata": metadata}));
    let contexts = ["/v1/contexts/newest", "/v1/contexts/skips", "/v1/contexts/idle"];
    let logs = [contexts[0], contexts[1], "/v1/conversations/talk"];
    let send = |first: usize, last: usize| {
        for n in first..=last {
            let kind = ["text", "tool_call", "text", "image"][n % 4];
            for target in logs {
                let sent = api.post(&format!("{target}/messages"), &message(kind, &n.to_string()));
                sent.expect(201);
            }
        }
    };
    let has_all = |messages| has_events(&archive, messages);
    send(1, 270);
    let summary = json!({"role": "system", "parts": [{"type": "text", "text": "all of it"}]});
    api.post("/v1/contexts/newest/compact", &json!({"replacement": [summary]})).expect(200);
    assert_eq!(api.call(&Request::new("DELETE", "/v1/contexts/idle")).status, 204);
    until("both changes are archived", || {
        has_all(810) && archive.has_text("all of it") && archive.has_text("\"tombstoned\":true")
    });
    // The archived state of the contexts is older than these messages, which must be replayed.
    send(271, 275);
    until("all is archived", || has_all(825));
    let record = |api: &Api, target: &str| {
        let mut record = api.get(target).expect(200);
        // The other server has no archive.
        record.as_object_mut().unwrap().remove("archived_seq");
        record
    };
    let shown = |api: &Api| -> Vec<Value> {
        let windows =
            contexts.iter().map(|target| api.get(&format!("{target}/context")).expect(200));
        let records = contexts.iter().chain(&logs[2..]).map(|it| record(api, it));
        let logs = logs.iter().map(|it| api.get(&format!("{it}/messages?limit=1000")).expect(200));
        windows.chain(logs).chain(records).collect()
    };
    let before = shown(&api);
    from.kill();
    let to = restore(&archive, 4);
    for (before, after) in before.iter().zip(shown(&to.api())) {
        assert_eq!(*before, after);
    }
    let next = message("text", "on");
    let refused = to.api().post("/v1/contexts/idle/messages", &next).expect(409);
    assert_eq!(refused["error"], "context_tombstoned");
    for target in logs {
        let appended = to.api().post(&format!("{target}/messages"), &next).expect(201);
        assert_eq!(appended["seq"], 276, "{target}");
    }

    if layout != "v1" {
        return;
    }
    // Earlier versions archived only messages. These determine the window until a budget is set
    // again.
    fs::remove_dir_all(archive.path().join("context-states")).unwrap();
    let to = restore(&archive, 4);
    let window = to.api().get("/v1/contexts/skips/context").expect(200);
    for member in ["messages", "version", "used_tokens"] {
        assert_eq!(window[member], before[1][member]);
    }
}

/// Whether all sessions in the archive have so many events together.
fn has_events(archive: &Archive, count: usize) -> bool {
    let verified = serde_json::from_str::<Value>(&archive.command(&["verify"]).output);
    verified.is_ok_and(|it| it["events"] == count)
}

/// What a session has beside title, metadata and events comes back with it.
fn restored_sessions_are_closed_and_expire_as_they_did(layout: &str) {
    let archive = Archive::local(layout);
    let mut from = archive.start(&[]);
    let api = from.api();
    api.post("/v1/sessions", &json!({"id": "idle", "ttl_seconds": 5000})).expect(201);
    api.post("/v1/sessions", &json!({"id": "until", "expires_at": "2100-01-01T00:00:00Z"}))
        .expect(201);
    let event = json!({"type": "t", "payload": {}, "close": true});
    api.post("/v1/sessions/idle/append", &event).expect(201);
    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "idle"}})).expect(201);
    let stream = Request::new("PUT", "/v1/stream/text").header("content-type", "text/plain");
    assert_eq!(api.call(&stream.body("Hello")).status, 201);
    let ids = ["idle", "until", "fork", "text"];
    let rows = |api: &Api| {
        let mut rows = ids.map(|id| api.get(&format!("/v1/sessions/{id}")).expect(200));
        // A silence counts anew from the restore on.
        assert!(rows[0].as_object_mut().unwrap().remove("expires_at").is_some());
        rows
    };
    let before = rows(&api);
    archive.await_records(&from, &ids);
    assert!(from.terminate().success());
    let to = restore(&archive, 4);
    assert_eq!(rows(&to.api()), before);
    assert_eq!(to.api().get("/v1/stream/text").text(), "Hello");
}
