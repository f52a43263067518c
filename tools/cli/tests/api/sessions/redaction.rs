//! Redacted events, as the readers of each API see them.

use std::fs;
use std::net::TcpStream;
use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::pages::{backwards, events_of, page};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{Api, loose, numbered, unique};
use crate::harness::sse::Stream;
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

const SECRET: &str = "sk-secret";

fn chat(api: &Api, texts: &[&str]) -> String {
    let id = api.session("redaction");
    let event = |text| json!({"type": "token", "payload": {"text": text}, "metadata": {"m": text}});
    api.append(&id, &json!({"events": texts.iter().map(event).collect::<Value>()})).expect(201);
    id
}

fn fork(api: &Api, session: &str, seq: u64, id: Option<String>) -> String {
    let body = json!({"id": id, "fork": {"session": session, "seq": seq}});
    api.post("/v1/sessions", &body).expect(201)["id"].as_str().unwrap().to_owned()
}

fn shows(api: &Api, id: &str, text: &str) -> bool {
    json!(api.events(id)).to_string().contains(text)
}

fn kept_by(receipt: &Value) -> Vec<&str> {
    let names = receipt["kept_by"].as_array().into_iter().flatten();
    sorted(names.map(|name| name.as_str().unwrap()).collect())
}

fn sorted(mut names: Vec<&str>) -> Vec<&str> {
    names.sort_unstable();
    names
}

#[test]
fn pages_tails_and_channels_show_only_seq_and_time() {
    let server = Server::shared();
    let api = server.api();
    let id = chat(&api, &["a", "b", SECRET, SECRET, "c"]);
    let mut expected = api.events(&id);
    let mut live = api.tail(&id, "cursor=5");
    let receipt = api.redact(&id, 3, 4);
    assert_eq!(receipt["ranges"], json!([{"from": 3, "to": 4}]));
    let notice = live.events(1).remove(0);
    assert_eq!(
        (&notice["type"], &notice["payload"]),
        (&json!("events.redacted"), &receipt["ranges"][0])
    );
    for event in &mut expected[2..4] {
        let (seq, at) = (&event["seq"], &event["inserted_at"]);
        *event = json!({"seq": seq, "type": "redacted", "payload": {}, "inserted_at": at});
    }
    expected.push(notice);
    assert_eq!(api.redact(&id, 3, 4)["redacted_at"], receipt["redacted_at"]);
    assert_eq!(api.events(&id), expected);
    assert_eq!(backwards(&api, &id, 2, ""), expected);
    assert_eq!(api.tail(&id, "cursor=0").events(6), expected);

    let texts =
        |events: &[Value]| Value::from_iter(events.iter().map(|it| it["payload"]["text"].clone()));
    assert_eq!(texts(events_of(&page(&api, &id, "types=token&join=text"))), json!(["ab", "c"]));
    assert_eq!(events_of(&page(&api, &id, "types=redacted"))[..], expected[2..4]);
    let target = format!("/v1/sessions/{id}/tail?cursor=0&join=text&types=token,redacted");
    let mut stream = Stream::open(&server, &target, &[]);
    let events: Vec<Value> = (0..4).map(|_| stream.event().1).collect();
    assert_eq!(texts(&events), json!(["ab", null, null, "c"]));

    // The official client drops events that lack an actor or a producer.
    let (mut socket, topic) = (Phoenix::connect(api.address()), format!("tail:{id}"));
    socket.join("1", &topic, &json!({"cursor": 2, "batch_size": 1}));
    let event = socket.events("1", &topic).remove(0);
    assert_eq!(
        [&event["type"], &event["actor"], &event["producer_id"]],
        ["redacted", "none", "none"]
    );
}

#[test]
fn a_list_shows_the_last_event_and_not_the_notice() {
    let server = Server::start_with(&[]);
    let api = server.api();
    api.redact(&chat(&api, &["a", SECRET]), 2, 2);
    let list = api.get("/v1/sessions?include=last_event").expect(200);
    assert_eq!(list["sessions"][0]["last_event"]["type"], "redacted");
}

#[test]
fn a_wrong_request_redacts_nothing() {
    let server = Server::shared();
    let api = server.api();
    let id = chat(&api, &[SECRET, SECRET]);
    let (copy, target) = (fork(&api, &id, 2, None), format!("/v1/sessions/{id}/redact"));
    for (query, body, named) in [
        ("", json!({}), "from"),
        ("", json!({"from": 1}), "to"),
        ("", json!({"from": 0, "to": 1}), "from"),
        ("", json!({"from": 2, "to": 1}), "to"),
        ("", json!({"from": 1.5, "to": 2}), "from"),
        ("", json!({"from": 1, "to": 3}), "2"),
        ("", json!({"from": 1, "to": 1, "forks": true}), "forks"),
        ("?forks=true", json!({"from": 1, "to": 3}), "to"),
        ("?forks=yes", json!({"from": 1, "to": 1}), "forks"),
    ] {
        let error = api.post(&format!("{target}{query}"), &body).refused(400, "invalid_parameter");
        assert!(error["message"].as_str().unwrap().contains(named), "{body}: {error}");
    }
    let range = json!({"from": 1, "to": 2});
    api.post(&format!("{target}?created_at=2020-01-01T00:00:00Z"), &range)
        .refused(409, "resume_invalidated");
    api.post("/v1/sessions/never-there/redact", &range).refused(404, "session_not_found");
    for id in [id, copy] {
        assert_eq!(api.get(&format!("/v1/redactions/{id}")).expect(200)["ranges"], json!([]));
    }
}

#[test]
fn a_retry_is_recognized_and_a_closed_session_gets_no_notice() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("retry");
    api.append_numbered(&id, "p", 1, 2);
    api.redact(&id, 2, 2);
    let retry = api.append(&id, &numbered("p", 2)).expect(201);
    assert_eq!((&retry["deduped"], &retry["seq"]), (&json!(true), &json!(2)));
    api.call(&Request::post(&format!("/v1/sessions/{id}/close"))).expect(200);
    api.redact(&id, 1, 1);
    let types = Value::from_iter(api.events(&id).iter().map(|event| event["type"].clone()));
    assert_eq!(types, json!(["redacted", "redacted", "events.redacted"]));
}

#[test]
fn forks_keep_the_text_until_a_request_includes_them() {
    let server = Server::start_with(&[AT_ONCE]);
    let api = server.api();
    let id = chat(&api, &["a", SECRET, SECRET]);
    let early = fork(&api, &id, 1, None);
    let (between, copy) = (fork(&api, &id, 2, None), fork(&api, &id, 3, Some(unique("copy"))));
    for id in [&early, &between] {
        api.append(id, &loose("its own")).expect(201);
    }
    let orphan = fork(&api, &between, 3, Some(unique("orphan")));
    api.delete(&between);
    assert_eq!(kept_by(&api.redact(&copy, 3, 3)), [&id]);
    assert_eq!(kept_by(&api.redact(&id, 2, 3)), sorted(vec![&copy, &orphan]));
    let later = [fork(&api, &id, 3, None), fork(&api, &id, 3, Some(unique("later")))];
    assert_eq!(kept_by(&api.await_redacted(&id)), sorted(vec![&copy, &orphan]));
    assert!(shows(&api, &orphan, SECRET) && !later.iter().any(|id| shows(&api, id, SECRET)));

    let url = format!("http://{}", api.address());
    let output = starcite().args(["redact", &id, "2", "3", "--url", &url]).output().unwrap();
    assert_eq!(kept_by(&serde_json::from_slice(&output.stdout).unwrap()), [""; 0], "{output:?}");
    assert!(![&copy, &orphan].iter().any(|id| shows(&api, id, SECRET)));
    assert!([&early, &orphan].iter().all(|id| shows(&api, id, "its own")));
    api.await_erased(&between);
    api.await_redacted(&id);
    assert!(!has_text(server.data(), SECRET));
}

#[test]
fn a_request_that_is_silent_about_forks_is_refused_while_one_shows_the_text() {
    let server = Server::shared();
    let api = server.api();
    let id = chat(&api, &["a", SECRET, "c"]);
    let (early, between) = (fork(&api, &id, 1, None), fork(&api, &id, 2, None));
    let keepers = [fork(&api, &id, 2, None), fork(&api, &between, 2, Some(unique("orphan")))];
    api.delete(&between);
    let target = format!("/v1/sessions/{id}/redact");
    let redact = |seq: u64| api.post(&target, &json!({"from": seq, "to": seq}));

    for (place, keeper) in keepers.iter().enumerate() {
        let message = redact(2).refused(409, "forks_keep_text")["message"].to_string();
        let is_named = |id: &String| message.contains(&format!("`{id}`"));
        assert_eq!(keepers.each_ref().map(is_named), [place == 0, true], "{message}");
        assert!(!is_named(&early) && shows(&api, &id, SECRET), "{message}");
        api.redact(keeper, 2, 2);
    }
    assert_eq!(kept_by(&redact(2).expect(200)), [""; 0]);
    redact(3).expect(200);
}

#[test]
fn a_fork_keeps_its_own_event_that_has_the_time_of_a_redacted_one() {
    let server = Server::start_with(&[]);
    let api = server.api();
    // Later events get the time of an imported event until the clock has passed it.
    let ahead = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 200;
    let event = json!({"type": "token", "payload": {}, "inserted_at": ahead});
    let file = server.directory().join("chats.jsonl");
    fs::write(&file, json!({"id": "origin", "events": [event]}).to_string() + "\n").unwrap();
    assert_eq!(run(&server, &["import", file.to_str().unwrap()]).0, 0);
    let between = fork(&api, "origin", 1, None);
    api.append(&between, &loose("its own")).expect(201);
    api.append("origin", &loose(SECRET)).expect(201);
    let orphan = fork(&api, &between, 2, None);
    api.delete(&between);
    assert_eq!(api.events(&orphan)[1]["inserted_at"], api.events("origin")[1]["inserted_at"]);

    let target = "/v1/sessions/origin/redact?forks=true";
    until("it is redacted", || api.post(target, &json!({"from": 2, "to": 2})).status == 200);
    assert!(shows(&api, &orphan, "its own") && !shows(&api, "origin", SECRET));
}

#[test]
fn rights_decide_about_forks_and_about_deleted_items() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let token = |more: Value| issuer.token("acme", &more);
    let scopes = ["session:create", "session:read", "session:append", "session:delete"];
    let backend = token(json!({"scopes": scopes}));
    let call = |token: &str, request: Request| api.call(&with(token, request));
    let post = |token: &str, target: &str, body| call(token, Request::post(target).json(&body));
    post(&backend, "/v1/sessions", json!({"id": "s"})).expect(201);
    let items = "/openai/v1/conversations/s/items";
    post(
        &backend,
        items,
        json!({"items": [{"id": "a", "text": "first text"}, {"id": "b", "text": SECRET}]}),
    )
    .expect(200);
    post(&backend, "/v1/sessions", json!({"id": "f", "fork": {"session": "s"}})).expect(201);

    let locked = token(json!({"scopes": scopes, "session_id": "s"}));
    post(&locked, "/v1/sessions/s/redact?forks=true", json!({"from": 1, "to": 2}))
        .refused(403, "forbidden_session");
    let refusal = post(&locked, "/v1/sessions/s/redact", json!({"from": 1, "to": 2}));
    assert!(!refusal.refused(409, "forks_keep_text")["message"].to_string().contains("`f`"));
    let delete =
        |token: &str, item| call(token, Request::new("DELETE", &format!("{items}/{item}")));
    let writer = token(json!({"scopes": scopes[..3]}));
    assert_eq!(delete(&writer, "a?forks=false").status, 403);
    assert_eq!(delete(&locked, "a?forks=true").status, 403);
    let refusal = delete(&backend, "a");
    assert!(refusal.status == 409 && refusal.text().contains("`f`"), "{}", refusal.text());
    assert!(call(&backend, Request::get(items)).text().contains("first text"));

    delete(&locked, "a?forks=false").expect(200);
    delete(&backend, "b?forks=true").expect(200);
    for (id, expected) in [("s", [false, false]), ("f", [true, false])] {
        let events = call(&backend, Request::get(&format!("/v1/sessions/{id}/events"))).text();
        assert_eq!(["first text", SECRET].map(|text| events.contains(text)), expected, "{id}");
    }
    let is_logged = |line: &str| line.contains("session.redact") && line.contains("ok");
    until("the audit trail has it", || server.log().lines().any(is_logged));
}

#[test]
fn a_list_of_items_passes_redacted_ones_and_continues_after_them() {
    let server = Server::start_with(&[("STARCITE_CORES", "1")]);
    let api = server.api();
    let id = api.session("items");
    let items = format!("/openai/v1/conversations/{id}/items");
    api.post(&items, &json!({"items": Value::from_iter((1..=4).map(|n| json!({"id": format!("own_{n}"), "n": n})))}))
        .expect(200);
    let first = api.get(&format!("{items}?order=asc&limit=1")).expect(200);
    let last_id = first["last_id"].as_str().unwrap();
    api.call(&Request::new("DELETE", &format!("{items}/own_1"))).expect(200);
    api.redact(&id, 2, 3);
    for after in [last_id, "own_1"] {
        let next = api.get(&format!("{items}?order=asc&limit=1&after={after}")).expect(200);
        assert_eq!((&next["data"][0]["n"], &next["has_more"]), (&json!(4), &json!(false)));
    }
    assert_eq!(api.get(&format!("{items}/{last_id}")).status, 404);
}

#[test]
fn a_stream_omits_redacted_messages_and_changes_its_tag() {
    let server = Server::shared();
    let api = server.api();
    let (id, copy) = (unique("stream"), unique("stream"));
    let request = |method, id: &str| {
        Request::new(method, &format!("/v1/stream/{id}")).header("content-type", "text/plain")
    };
    assert_eq!(api.call(&request("PUT", &id).body("a ")).status, 201);
    assert_eq!(api.call(&request("POST", &id).body(SECRET)).status, 204);
    let offset = format!("{:016}_{:016}", 0, 1);
    let fork = request("PUT", &copy).header("stream-forked-from", &format!("/v1/stream/{id}"));
    let fork = fork.header("stream-fork-offset", &offset).header("stream-fork-sub-offset", "5");
    assert_eq!(api.call(&fork).status, 201);
    assert_eq!(
        api.call(&request("POST", &id).header("stream-closed", "true").body("b")).status,
        204
    );
    let before = api.call(&request("GET", &id));
    assert_eq!(kept_by(&api.redact(&id, 2, 2)), [&copy]);
    let after =
        api.call(&request("GET", &id).header("if-none-match", before.header("etag").unwrap()));
    assert_eq!((after.status, after.text().as_str()), (200, "a b"));
    api.post(&format!("/v1/sessions/{id}/redact?forks=true"), &json!({"from": 2, "to": 2}))
        .expect(200);
    assert_eq!(api.call(&request("GET", &copy)).text(), "a ");
}

#[test]
fn contexts_and_conversations_show_an_empty_message() {
    let server = Server::shared();
    let api = server.api();
    for kind in ["conversations", "contexts"] {
        let id = unique(kind);
        let target = format!("/v1/{kind}/{id}");
        api.call(&Request::new("PUT", &target).json(&json!({"token_budget": 1000}))).expect(200);
        for text in ["a", SECRET, "b"] {
            let message = json!({"role": "user", "parts": [{"type": "text", "text": text}]});
            api.post(&format!("{target}/messages"), &json!({"message": message})).expect(201);
        }
        let mut expected = api.get(&format!("{target}/messages")).expect(200)["messages"].take();
        api.redact(&id, 2, 2);
        expected[1] = json!({
            "seq": 2, "type": "redacted", "role": "redacted", "parts": [], "token_count": 0,
            "metadata": {}, "inserted_at": expected[1]["inserted_at"],
        });
        for read in ["messages", "tail"] {
            assert_eq!(api.get(&format!("{target}/{read}")).expect(200)["messages"], expected);
        }
        if kind == "contexts" {
            let window = api.get(&format!("{target}/context")).expect(200);
            assert_eq!(window["messages"], json!([expected[0], expected[2]]));
            let stream = TcpStream::connect(api.address()).unwrap();
            let target = format!("{target}/stream?cursor=0&include_messages=true");
            let mut socket = Tail::at(stream, &target).unwrap();
            let frames =
                std::iter::repeat_with(|| socket.json()).filter(|it| it["type"] == "message");
            let roles = Value::from_iter(frames.take(3).map(|it| it["message"]["role"].clone()));
            assert_eq!(roles, json!(["user", "redacted", "user"]));
        }
    }
}
