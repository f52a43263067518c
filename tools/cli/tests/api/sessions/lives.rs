//! Readers and writers of an id that is used again, and creations that are repeated.

use std::thread;
use std::time::Instant;

use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::cluster::Cluster;
use crate::harness::http::{Connection, Request};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, unique};
use crate::harness::sse::Stream;
use crate::harness::wait::until;

const SESSIONS: &str = "/v1/sessions";

fn path(id: &str) -> String {
    format!("{SESSIONS}/{id}")
}

fn created_at(api: &Api, id: &str) -> String {
    api.row(id)["created_at"].as_str().unwrap().to_owned()
}

/// Deletes a session, and creates another one with its id.
fn clear(api: &Api, id: &str) {
    api.call(&Request::new("DELETE", &path(id))).expect(200);
    api.post(SESSIONS, &json!({"id": id})).expect(201);
}

fn fill(api: &Api, id: &str, text: &str, thousands: usize) {
    let events = vec![json!({"type": "t", "payload": {"text": text}}); 1000];
    for _ in 0..thousands {
        api.append(id, &json!({"events": events})).expect(201);
    }
}

#[test]
fn every_reader_of_another_incarnation_is_notified() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("life");
    api.append_numbered(&id, "old", 1, 3);
    let old = created_at(&api, &id);
    let page = api.get(&format!("{}/events", path(&id)));
    assert_eq!(page.header("starcite-created-at"), Some(&*old));
    clear(&api, &id);
    api.append_numbered(&id, "new", 1, 5);
    let new = created_at(&api, &id);
    let events = |route: &str| Request::get(route).header("accept", "text/event-stream");
    for query in ["cursor=3", "last=2", "last=2&types=content"] {
        let target =
            |route: &str, life: &str| format!("{}/{route}?{query}&created_at={life}", path(&id));
        api.get(&target("events", &old)).refused(409, "resume_invalidated");
        api.call(&events(&target("tail", &old))).refused(409, "resume_invalidated");
        if !query.contains("types") {
            let socket = Request::get(&target("tail", &old)).upgrade();
            api.call(&socket).refused(409, "resume_invalidated");
        }
        api.get(&target("events", &new)).expect(200);
    }
    let run = format!("{}/runs/current/stream?created_at={old}", path(&id));
    api.call(&events(&run)).refused(409, "resume_invalidated");
    assert_eq!(api.tail(&id, &format!("cursor=3&created_at={new}")).seqs(2), [4, 5]);
    let target = format!("{}/tail?cursor=3&created_at={new}", path(&id));
    assert_eq!(Stream::open(&server, &target, &[]).event().0, 4);
    api.get(&format!("{}/events?created_at=yesterday", path(&id)))
        .refused(400, "invalid_parameter");
    let (mut socket, topic) = (Phoenix::connect(server.address()), format!("tail:{id}"));
    let refused = socket.join("1", &topic, &json!({"cursor": 3, "created_at": old}));
    assert_eq!(refused["response"]["reason"], "resume_invalidated", "{refused}");
    assert_eq!(socket.join("2", &topic, &json!({"cursor": 3, "created_at": new}))["status"], "ok");
}

#[test]
fn the_offset_of_a_stream_names_its_life_on_every_node() {
    let cluster = Cluster::start();
    let api = Api::by_turns(cluster.nodes.iter().map(Server::address).collect());
    let offset =
        |request: Request| api.call(&request).header("stream-next-offset").unwrap().to_owned();
    let stream = "/v1/stream/life";
    api.call(&Request::new("PUT", stream).json(&json!([1, 2])));
    let mut old = String::new();
    for _ in 0..3 {
        old = offset(Request::post(stream).json(&json!(3)));
        assert_eq!(offset(Request::get(stream)), old);
        assert_eq!(offset(Request::new("HEAD", stream)), old);
        assert_eq!(api.get(&format!("{stream}?offset={old}")).text(), "[]");
    }
    assert_eq!(api.call(&Request::new("DELETE", stream)).status, 204);
    let new = offset(Request::new("PUT", stream).json(&json!([1, 2, 3, 4, 5, 6])));
    assert!(old < new && old[..16] != new[..16], "{old} {new}");
    for live in ["", "&live=long-poll", "&live=sse"] {
        api.get(&format!("{stream}?offset={old}{live}")).refused(409, "resume_invalidated");
    }
    let fork = Request::new("PUT", "/v1/stream/fork").header("stream-forked-from", stream);
    api.call(&fork.header("stream-fork-offset", &old)).refused(409, "resume_invalidated");
    let fork = Request::new("PUT", "/v1/stream/fork").header("stream-forked-from", stream);
    assert_eq!(api.call(&fork.json(&json!([7]))).status, 201);
    assert_eq!(api.get(&format!("/v1/stream/fork?offset={new}")).text(), "[7]");
    let lifeless = format!("{stream}?offset={:016}_{:016}", 0, 5);
    assert_eq!(api.get(&lifeless).text(), "[6]");
}

#[test]
fn an_upload_ends_with_its_session() {
    let cluster = Cluster::start();
    let api = cluster.nodes[0].api();
    // At least two of these nodes forward the upload to the leader.
    let id = api.session("piped");
    for node in &cluster.nodes {
        let mut upload = Connection::open(node.address()).unwrap();
        let head = format!(
            "POST {}/append?type=token HTTP/1.1\r\nhost: x\r\n\
             content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n",
            path(&id)
        );
        upload.send(format!("{head}3\r\n{{}}\n\r\n").as_bytes()).unwrap();
        until("the first line is stored", || api.row(&id)["last_seq"] == 1);
        let repeated =
            format!("{}/append?type=token&created_at={}", path(&id), created_at(&api, &id));
        clear(&api, &id);
        let repeated = Request::post(&repeated).header("content-type", "application/x-ndjson");
        assert_eq!(
            node.api().call(&repeated.body("{}\n")).expect(404)["error"],
            "session_not_found"
        );
        upload.send(b"3\r\n{}\n\r\n").unwrap();
        assert_eq!(upload.receive("POST").unwrap().expect(404)["error"], "session_not_found");
        assert_eq!(api.row(&id)["last_seq"], 0);
    }
}

/// Sends the request for a copied fork, and returns once its first events are stored. No list shows
/// the fork then, but the cursor of a page passes its id.
fn begin_copy(server: &Server, source: &str) -> (Connection, String, Value) {
    let (api, id) = (server.api(), unique("fork"));
    let request = json!({"id": id, "fork": {"session": source}});
    let mut connection = Connection::open(server.address()).unwrap();
    connection.send(&Request::post(SESSIONS).json(&request).bytes()).unwrap();
    // The id without its last digit sorts just before it, and before few other forks.
    let (began, first) = (Instant::now(), &id[..id.len() - 1]);
    let mut cursor = first.to_owned();
    loop {
        let page = api.get(&format!("{SESSIONS}?limit=1&cursor={cursor}")).expect(200);
        cursor = page["next_cursor"].as_str().unwrap_or(first).to_owned();
        if cursor == id {
            return (connection, id, request);
        }
        assert!(began.elapsed() < TIMEOUT, "the copy does not begin");
    }
}

/// A server with a session of many events. Its id sorts after those of forks.
fn with_long_source() -> (Server, String) {
    let server = Server::start_with(&[("STARCITE_EVENT_STORE_MAX_SIZE", "256MB")]);
    let source = server.api().session("source");
    fill(&server.api(), &source, "old", 30);
    (server, source)
}

/// Kills a server while it copies a fork. A copy that was quicker must be whole.
fn crash_in_copy(server: &mut Server, source: &str) -> (String, Value) {
    for _ in 0..10 {
        let (_connection, id, request) = begin_copy(server, source);
        server.kill();
        server.run();
        // The first part may have been lost with the process, too.
        let found = server.api().get(&path(&id));
        if found.status == 404 {
            return (id, request);
        }
        assert_eq!(found.expect(200)["last_seq"], 30_000);
    }
    panic!("each copy was complete before the server was killed");
}

#[test]
fn a_copied_fork_is_whole_or_absent_after_a_crash() {
    let (mut server, source) = with_long_source();
    let (continued, request) = crash_in_copy(&mut server, &source);
    let (replaced, _) = crash_in_copy(&mut server, &source);
    let api = server.api();
    let listed = api.get(&format!("{SESSIONS}?archived=all")).expect(200);
    for id in [&continued, &replaced] {
        assert!(listed["sessions"].as_array().unwrap().iter().all(|row| row["id"] != **id));
        api.get(&format!("{}/events", path(id))).refused(404, "session_not_found");
        api.append(id, &json!({"type": "t", "payload": {}})).refused(404, "session_not_found");
        api.patch(&path(id), &json!({"ttl_seconds": null})).refused(404, "session_not_found");
    }
    let fork = api.post(SESSIONS, &request).expect(201);
    assert_eq!((&fork["last_seq"], &fork["expires_at"]), (&json!(30_000), &Value::Null));
    assert!(api.events(&continued) == api.events(&source));
    assert_eq!(api.post(SESSIONS, &json!({"id": replaced})).expect(201)["last_seq"], 0);
}

#[test]
fn a_retry_completes_no_copy_with_redacted_text() {
    let (mut server, source) = with_long_source();
    let (id, mut request) = crash_in_copy(&mut server, &source);
    let api = server.api();
    let target = format!("{}/redact?forks=true", path(&source));
    until("it is redacted", || api.post(&target, &json!({"from": 1, "to": 1})).status == 200);
    // The notice of the redaction has become the last event of the source.
    request["fork"]["seq"] = 30_000.into();
    api.post(SESSIONS, &request).expect(201);
    let page = api.get(&format!("{}/events?limit=1", path(&id))).expect(200);
    assert_eq!(page["events"][0]["type"], "redacted");
}

#[test]
fn a_copied_fork_has_the_events_of_one_life() {
    let (server, source) = with_long_source();
    let api = server.api();
    let (mut forking, id, request) = begin_copy(&server, &source);
    clear(&api, &source);
    fill(&api, &source, "new", 30);
    let mut response = forking.receive("POST").unwrap();
    let mut text = "old";
    if response.status != 201 {
        response.refused(404, "session_not_found");
        api.get(&path(&id)).refused(404, "session_not_found");
        (response, text) = (api.post(SESSIONS, &request), "new");
    }
    assert_eq!(response.expect(201)["last_seq"], 30_000);
    assert!(api.events(&id).iter().all(|event| event["payload"]["text"] == text));
}

#[test]
fn two_requests_for_one_copy_store_it_once() {
    let server = Server::shared();
    let api = server.api();
    let (source, id) = (api.session("source"), unique("twice"));
    fill(&api, &source, "a", 5);
    let request = json!({"id": id, "fork": {"session": source}});
    let fork = || server.api().post(SESSIONS, &request).status;
    let mut statuses =
        thread::scope(|scope| [scope.spawn(fork), scope.spawn(fork)].map(|it| it.join().unwrap()));
    statuses.sort_unstable();
    assert!(matches!(statuses, [201, 201 | 409]), "{statuses:?}");
    assert!(api.events(&id) == api.events(&source));
}

#[test]
fn a_key_creates_one_session_for_each_creator() {
    let server = Server::shared();
    let api = server.api();
    let (source, key) = (api.session("source"), unique("key"));
    api.append_numbered(&source, "writer", 1, 3);
    let plain = json!({"idempotency_key": key, "title": "first"});
    let first = api.post(SESSIONS, &plain).expect(201);
    assert_eq!(api.post(SESSIONS, &plain).expect(200), first);
    let other = json!({"tenant_id": "acme", "id": "alice", "type": "user"});
    let of_other = api.post(SESSIONS, &json!({"idempotency_key": key, "creator_principal": other}));
    assert_ne!(of_other.expect(201)["id"], first["id"]);
    api.post(SESSIONS, &json!({"idempotency_key": 7})).refused(400, "invalid_parameter");

    let from = json!({"session": source, "share": true});
    let request = json!({"id": key, "idempotency_key": key, "fork": from});
    let fork = api.post(SESSIONS, &request).expect(201);
    assert_ne!(fork["id"], key);
    api.append_numbered(&source, "writer", 4, 4);
    assert_eq!(api.post(SESSIONS, &request).expect(200), fork);
    let elsewhere = json!({"idempotency_key": key, "fork": {"session": source, "seq": 1}});
    api.post(SESSIONS, &elsewhere).refused(409, "idempotency_conflict");
    api.call(&Request::new("DELETE", &path(&source))).expect(200);
    assert_eq!(api.post(SESSIONS, &request).expect(200)["id"], fork["id"]);
}
