//! A `created_at` that has passed through a JavaScript `Date`, and has lost its microseconds.

use serde_json::json;

use super::repeating::repeat;
use super::values::by_hand;
use super::{Archive, Ended, import};
use crate::harness::http::Request;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::{Server, starcite};
use crate::harness::sse::Stream;

const EXACT: &str = "2023-05-01T10:00:00.123456Z";
const KEPT: &str = "2023-05-01T10:00:00.123Z";
const OTHER: &str = "2023-05-01T10:00:00.124Z";

/// A session with one event.
fn create_at(server: &Server, id: &str, created_at: &str) {
    let times = json!({"created_at": created_at, "updated_at": OTHER, "last_event_at": OTHER});
    import(server, &[&by_hand(id, &times, &json!(OTHER))]).says(0, "imported=1");
}

fn delete(id: &str, query: &str) -> Request {
    Request::new("DELETE", &format!("/v1/sessions/{id}?{query}"))
}

#[test]
#[ignore = "slow"]
fn it_names_its_session_in_every_request() {
    let server = Server::start();
    let api = server.api();
    create_at(&server, "s", EXACT);
    let target = |route: &str, at: &str| format!("/v1/sessions/s/{route}?created_at={at}");

    let page = api.get(&target("events", KEPT));
    assert_eq!((page.status, page.header("starcite-created-at")), (200, Some(EXACT)));
    api.get(&target("events", OTHER)).refused(409, "resume_invalidated");
    assert_eq!(Stream::open(&server, &target("tail", KEPT), &[]).event().0, 1);
    assert_eq!(api.tail("s", &format!("created_at={KEPT}")).seqs(1), [1]);
    assert_eq!(api.get(&target("runs/current/stream", KEPT)).status, 204);
    let mut socket = Phoenix::connect(server.address());
    assert_eq!(socket.join("1", "tail:s", &json!({"created_at": KEPT}))["status"], "ok");
    let lines =
        Request::post(&target("append", KEPT)).header("content-type", "application/x-ndjson");
    assert_eq!(api.call(&lines.body("{\"type\":\"t\",\"payload\":{}}\n")).status, 200);
    let receipt = api.post(&target("redact", KEPT), &json!({"from": 1, "to": 1})).expect(200);
    assert_eq!(receipt["created_at"], EXACT);

    api.post("/v1/sessions", &json!({"id": "fork", "fork": {"session": "s"}})).expect(201);
    api.call(&delete("s", &format!("created_at={OTHER}"))).refused(404, "session_not_found");
    let deleted = api.call(&delete("s", &format!("created_at={KEPT}"))).expect(200);
    api.post("/v1/sessions", &json!({"id": "s"})).expect(201);
    // A repetition reaches the forks of the deleted session, and spares its successor.
    assert_eq!(
        api.call(&delete("s", &format!("created_at={KEPT}&forks=all"))).expect(200),
        deleted
    );
    api.get("/v1/sessions/fork").refused(404, "session_not_found");
    api.get(&target("events", KEPT)).refused(409, "resume_invalidated");

    let put = api.call(&Request::new("PUT", "/v1/conversations/c").json(&json!({}))).expect(200);
    let kept = &put["created_at"].as_str().unwrap()[..KEPT.len() - 1];
    api.call(&Request::post(&format!("/v1/conversations/c/erase?created_at={kept}Z"))).expect(200);
    assert_eq!(api.get("/v1/conversations/c").status, 404);
}

#[test]
#[ignore = "slow"]
fn it_names_its_session_in_every_command() {
    let archive = Archive::local("packed");
    let server = archive.start(&[]);
    create_at(&server, "s", EXACT);
    archive.await_flushed(&server, "s", 1);
    archive.command(&["cat", "s", "--created-at", KEPT]).says(0, "\"seq\":1");
    archive.command(&["cat", "s", "--created-at", OTHER]).says(1, "has no session s");

    server.api().call(&Request::post("/v1/sessions/s/close")).expect(200);
    let url = format!("http://{}", server.address());
    Ended::of(starcite().args(["tail", "s", "--created-at", KEPT]).env("STARCITE_URL", url))
        .says(0, "\"seq\":1");

    let line = json!({"id": "s", "created_at": KEPT, "ranges": [{"from": 1, "to": 1}]});
    repeat(&server, "--redactions", &[line]).says(0, "redacted=1");
    let line = json!({"id": "s", "created_at": KEPT});
    repeat(&server, "--deletions", &[line]).says(0, "deleted=1");
    server.api().get("/v1/sessions/s").refused(404, "session_not_found");
}

#[test]
#[ignore = "slow"]
fn it_is_refused_if_two_sessions_share_the_millisecond() {
    let server = Server::start();
    let api = server.api();
    create_at(&server, "s", EXACT);
    api.delete("s");
    create_at(&server, "s", "2023-05-01T10:00:00.123789Z");

    api.call(&delete("s", &format!("created_at={KEPT}"))).refused(400, "invalid_parameter");
    let line = json!({"id": "s", "created_at": KEPT});
    repeat(&server, "--deletions", &[line]).says(1, "two sessions");
    api.call(&delete("s", &format!("created_at={EXACT}"))).expect(200);
    api.get("/v1/sessions/s").expect(200);
}
