//! `redact --actor` erases one person from a shared session. The TypeScript client's tests have the
//! chats of `useChat`.

use std::fs;

use serde_json::{Value, json};

use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::tokens::{OWN_TOKENS, backend_token, with};
use crate::storage::test_archive::{Archive, Ended};

const ADDRESS: &str = "my home address";
const BOB: [&str; 2] = ["--actor", "user:bob"];

fn command(server: &Server, token: &str, words: &[&str]) -> Ended {
    let url = format!("http://{}", server.address());
    Ended::of(starcite().args(words).env("STARCITE_URL", url).env("STARCITE_TOKEN", token))
}

fn redact_bob(server: &Server, id: &str, flags: &[&str]) -> Ended {
    command(server, "", &[&["redact", id], &BOB[..], flags].concat())
}

fn event(name: &str, text: &str) -> Value {
    json!({"type": "message", "actor": format!("user:{name}"), "payload": {"text": text}})
}

fn create(server: &Server, id: &str, source: Option<&str>, events: &[Value]) {
    let fork = source.map(|session| json!({"session": session}));
    server.api().post("/v1/sessions", &json!({"id": id, "fork": fork})).expect(201);
    for batch in events.chunks(1000) {
        server.api().append(id, &json!({"events": batch})).expect(201);
    }
}

fn texts(server: &Server, id: &str) -> Vec<String> {
    let events = server.api().events(id);
    events.iter().filter_map(|it| it["payload"]["text"].as_str().map(str::to_owned)).collect()
}

#[test]
fn an_actor_leaves_a_session_its_forks_and_all_files() {
    let archive = Archive::local("v1");
    let server = archive.start(&[AT_ONCE]);
    let api = server.api();
    create(&server, "chat", None, &[event("bob", "in a deleted session")]);
    create(&server, "unrelated", Some("chat"), &[]);
    api.delete("chat");
    let turns = [event("ann", "1"), event("bob", ADDRESS), event("bobby", "2")];
    create(&server, "chat", None, &[&turns[..], &turns[1..2]].concat());
    create(&server, "fork", Some("chat"), &[event("bob", "only here")]);
    create(&server, "middle", Some("chat"), &[]);
    create(&server, "orphan", Some("middle"), &[]);
    api.delete("middle");
    archive.await_events("fork", &api.events("fork"));
    assert!(has_text(server.data(), ADDRESS) && archive.has_text(ADDRESS));

    redact_bob(&server, "chat", &["--forks=false"]).says(0, "is kept by: [\"fork\",\"orphan\"]");
    assert_eq!(texts(&server, "fork"), ["1", ADDRESS, "2", ADDRESS, "only here"]);
    let ended = redact_bob(&server, "chat", &[])
        .says(0, r#""ranges":[{"from":2,"to":2},{"from":4,"to":4}]"#)
        .says(0, "other writers' quotations of user:bob remain")
        .says(0, "`starcite redact fork --actor user:bob` erases them");
    assert!(!ended.errors.contains("is kept by"), "{}", ended.errors);
    assert_eq!([texts(&server, "chat"), texts(&server, "orphan")], [["1", "2"]; 2]);
    assert_eq!(texts(&server, "fork"), ["1", "2", "only here"]);
    assert_eq!(texts(&server, "unrelated"), ["in a deleted session"]);
    for id in ["chat", "fork", "orphan"] {
        assert_eq!(api.await_redacted(id)["kept_by"], Value::Null);
    }
    api.await_erased("middle");
    assert!(!has_text(server.data(), ADDRESS) && !archive.has_text(ADDRESS));

    redact_bob(&server, "chat", &[]).says(0, "chat has no event of user:bob");
    redact_bob(&server, "missing", &[]).says(1, "session_not_found");
    let receipts = server.directory().join("receipts");
    fs::write(&receipts, &ended.output).unwrap();
    let repeated = command(&server, "", &["redact", "--file", receipts.to_str().unwrap()]);
    assert_eq!(repeated.says(0, "").output.lines().count(), 3);
}

#[test]
fn a_fork_loses_an_actor_and_names_its_source() {
    let server = Server::start_with(&[]);
    // No page has room for both.
    create(&server, "source", None, &[event("ann", &"a".repeat(7_000_000))]);
    server.api().append("source", &event("bob", &"b".repeat(7_000_000))).expect(201);
    create(&server, "fork", Some("source"), &[event("bob", ADDRESS)]);
    redact_bob(&server, "fork", &[]).says(0, r#"is kept by: ["source"]"#).says(0, r#""to":3}]"#);
    assert_eq!(["source", "fork"].map(|id| texts(&server, id).len()), [2, 1]);
}

fn chat_message(id: &str, author: &str, text: &str) -> Value {
    let payload = json!({"position": 0, "author": author, "message": {"id": id, "text": text}});
    json!({"type": "ai.message", "payload": payload})
}

#[test]
fn a_fork_loses_its_copy_of_an_edit_of_another_persons_message() {
    let server = Server::start_with(&[]);
    let edit = chat_message("question", "user:bob", ADDRESS);
    create(&server, "chat", None, &[chat_message("question", "user:ann", "hers"), edit.clone()]);
    let mut copy = edit;
    copy["payload"]["time"] = server.api().events("chat")[1]["inserted_at"].clone();
    create(&server, "fork", Some("chat"), &[copy]);

    redact_bob(&server, "chat", &[]).says(0, "");
    let events = Value::from(server.api().events("fork")).to_string();
    assert!(events.contains("hers") && !events.contains(ADDRESS), "{events}");
}

#[test]
fn a_repeated_command_finds_the_updates_of_a_message_that_it_has_redacted() {
    let server = Server::start_with(&OWN_TOKENS);
    let backend = backend_token(&server, "app");
    let post = |path: &str, body: Value| {
        server.api().call(&with(&backend, Request::post(path).json(&body)))
    };
    let update = json!({"type": "ai.metadata", "payload": {"id": "question", "note": ADDRESS}});
    post("/v1/sessions", json!({"id": "chat"})).expect(201);
    for (key, mut event) in [("1", chat_message("question", "user:bob", "")), ("2", update)] {
        event["idempotency_key"] = key.into();
        post("/v1/sessions/chat/append", event).expect(201);
    }
    post("/v1/sessions", json!({"id": "fork", "fork": {"session": "chat"}})).expect(201);
    let grant = json!({
        "principal": {"tenant_id": "acme", "type": "user", "id": "ann"}, "session_ids": ["chat"],
        "scopes": ["session:read", "session:delete"],
    });
    let issued = post("/v1/auth/issue", grant).expect(200);

    // This token does not reach the fork, so the command fails after its first redactions.
    let words = [&["redact", "chat"], &BOB[..]].concat();
    command(&server, issued["token"].as_str().unwrap(), &words).says(1, "forbidden");
    command(&server, &backend, &words).says(0, "");
    for id in ["chat", "fork"] {
        let read = Request::get(&format!("/v1/sessions/{id}/events"));
        let page = server.api().call(&with(&backend, read)).expect(200).to_string();
        assert!(!page.contains(ADDRESS), "{page}");
    }
}

#[test]
fn nothing_is_redacted_if_the_ranges_exceed_the_limit() {
    let server = Server::start_with(&[]);
    let turns = [event("bob", ADDRESS), event("ann", "")];
    create(&server, "chat", None, &Vec::from_iter(turns.into_iter().cycle().take(2 * 4_097)));
    redact_bob(&server, "chat", &[]).says(1, "4097 ranges of user:bob").says(1, "limit of 4096");
    assert_eq!(server.api().get("/v1/redactions/chat").expect(200)["ranges"], json!([]));
}

#[test]
fn deleting_a_user_names_the_command_that_erases_them_from_shared_sessions() {
    let server = Server::start_with(&OWN_TOKENS);
    let backend = backend_token(&server, "app");
    let post = |token: &str, path: &str, body: Value| {
        server.api().call(&with(token, Request::post(path).json(&body)))
    };
    for name in ["ann", "bob"] {
        let session = json!({"id": name, "owner": {"type": "user", "id": name}});
        post(&backend, "/v1/sessions", session).expect(201);
    }
    let grant = json!({
        "principal": {"tenant_id": "acme", "type": "user", "id": "bob"}, "session_ids": ["ann"],
        "scopes": ["session:read", "session:append", "session:delete"],
    });
    let issued = post(&backend, "/v1/auth/issue", grant).expect(200);
    let bob = issued["token"].as_str().unwrap();
    let message = json!({"type": "message", "payload": {"text": ADDRESS}, "idempotency_key": "1"});
    post(bob, "/v1/sessions/ann/append", message).expect(201);
    let has_address = || {
        let page = server.api().call(&with(&backend, Request::get("/v1/sessions/ann/events")));
        page.expect(200).to_string().contains(ADDRESS)
    };

    command(&server, &backend, &["delete", "--owner", "user:bob", "--yes"])
        .says(0, "other owners' sessions remains; `starcite redact SESSION --actor user:bob`");
    let words = [&["redact", "ann"], &BOB[..]].concat();
    let run =
        post(bob, "/v1/sessions/ann/runs", json!({"ttl_seconds": 600})).expect(201)["run"].take();
    command(&server, bob, &words).says(1, "a run of user:bob is active in ann");
    assert!(has_address());

    post(bob, &format!("/v1/sessions/ann/runs/{run}/end"), json!({"status": "done"})).expect(200);
    // With his own token, the notice of each redaction is a further event of his.
    command(&server, bob, &words).says(0, r#""ranges":[{"from":1,"to":3}]"#);
    assert!(!has_address());
}
