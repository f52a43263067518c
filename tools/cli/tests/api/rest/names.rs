//! The sessions API refuses a name that it would not obey.

use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose, unique};

const LINES: &str = "application/x-ndjson";

#[track_caller]
fn check_refusal(response: &Response, name: &str) {
    let body = response.expect(400);
    assert_eq!(body["error"], "invalid_parameter", "{name}: {body}");
    assert!(body["message"].as_str().unwrap().contains(&format!("`{name}`")), "{name}: {body}");
}

/// A session with one event and an active run.
fn busy_session(api: &Api) -> (String, Value) {
    let id = api.session("names");
    api.append(&id, &loose("first")).expect(201);
    let run = api.post(&format!("/v1/sessions/{id}/runs"), &json!({"ttl_seconds": 3600}));
    (id, run.expect(201)["run"].clone())
}

/// A body with which the operation would succeed.
fn valid_body(operation: &str) -> Value {
    match operation {
        "AppendEvents" | "AppendStream" => loose("late"),
        "ChangeSession" => json!({"title": "changed"}),
        "RedactEvents" => json!({"from": 1, "to": 1}),
        "StartRun" => json!({"takeover": true}),
        "EndRun" => json!({"status": "done"}),
        _ => json!({}),
    }
}

#[test]
fn every_route_refuses_an_unknown_name_before_any_effect() {
    let server = Server::start();
    let api = server.api();
    let (id, run) = busy_session(&api);
    let state = || (api.get("/v1/sessions?archived=all").expect(200), api.events(&id));
    let before = state();

    let document = api.get("/openapi.json").expect(200);
    let mut count = 0;
    for (path, methods) in document["paths"].as_object().unwrap() {
        for (method, operation) in methods.as_object().unwrap() {
            if !path.starts_with("/v1/") {
                continue;
            }
            let operation = operation["operationId"].as_str().unwrap();
            let target = path.replace("{id}", &id).replace("{run}", &run.to_string());
            let request = |query: &str, body: &Value| {
                let kind = if operation == "AppendStream" { LINES } else { "application/json" };
                let request = Request::new(&method.to_uppercase(), &format!("{target}{query}"));
                request.header("content-type", kind).body(body.to_string())
            };
            let body = valid_body(operation);
            println!("{operation}");

            // No request has the first name. Responses and other requests have the others.
            for name in ["dry_run", "seq", "tenant_id"] {
                check_refusal(&api.call(&request(&format!("?{name}=1"), &body)), name);
                let mut wider = body.clone();
                wider[name] = json!(1);
                check_refusal(&api.call(&request("", &wider)), name);
            }
            for header in ["If-Match", "Idempotency-Key"] {
                check_refusal(&api.call(&request("", &body).header(header, "\"1\"")), header);
            }
            count += 1;
        }
    }
    assert_eq!(count, 24, "the routes of the sessions API");
    assert_eq!(state(), before);
}

#[test]
fn a_name_is_refused_where_it_has_no_effect() {
    let server = Server::shared();
    let api = server.api();
    let (id, run) = busy_session(&api);
    let before = (api.row(&id), api.events(&id));
    let at = |rest: &str| format!("/v1/sessions/{id}{rest}");
    let post = |rest: &str, body: Value| Request::post(&at(rest)).json(&body);
    let create = |body: Value| Request::post("/v1/sessions").json(&body);
    let stream = Request::post(&at("/append?expected_seq=1")).header("content-type", LINES);
    let event = loose("late");
    let long = json!({"type": "a", "payload": {"text": "a".repeat(4096)}, "expectedSeq": 9});

    for (name, request) in [
        ("created_at", post("/append?created_at=2020-01-01T00:00:00Z", event.clone())),
        ("events", post("/append", json!({"type": "a", "payload": {}, "events": [event]}))),
        ("idempotency_key", post("/append", json!({"events": [event], "idempotency_key": "k"}))),
        ("actor", post("/append?actor=agent:a", json!({"events": [event]}))),
        ("expectedSeq", post("/append", json!({"events": [event, long]}))),
        ("expectedSeq", Request::post(&at("/append")).json_text(r#"{"expected\u0053eq": 1}"#)),
        ("expectedSeq", Request::post(&at("/append")).form("type=a&payload[a]=b&expectedSeq=1")),
        ("expected_seq", stream.body(event.to_string())),
        ("_method", Request::post(&at("/close")).form("_method=DELETE")),
        ("expected_seq", post("/close", json!({"expected_seq": 1}))),
        ("If-None-Match", post("/close", json!({})).header("if-none-match", "*")),
        ("expected_seq", post("/runs", json!({"takeover": true, "expected_seq": 1}))),
        ("takeover", post("/runs?takeover=true", json!({}))),
        ("metadata", post(&format!("/runs/{run}/end"), json!({"status": "done", "metadata": {}}))),
        ("forks", post("/redact", json!({"from": 1, "to": 1, "forks": true}))),
        ("from", Request::new("DELETE", &at("?from=2&to=2"))),
        ("forks", Request::new("DELETE", &at("")).json(&json!({"forks": true}))),
        ("expectedVersion", Request::post(&at("")).form("_method=PATCH&title=a&expectedVersion=9")),
        ("last", create(json!({"fork": {"session": id, "last": 1}}))),
        ("last", Request::post(&format!("/v1/sessions?fork[session]={id}&fork[last]=1"))),
        ("tenant", create(json!({"owner": {"type": "user", "id": "ann", "tenant": "acme"}}))),
        ("owner", Request::get("/v1/changes?owner=user:ann")),
        ("meta.user", Request::get("/v1/sessions?meta.user=ann")),
        ("filter[user]", Request::get("/v1/sessions?filter%5Buser%5D=ann")),
        ("types", Request::get(&at("/events?types=a&types=b"))),
        ("types", Request::get(&at("/tail?types=message")).upgrade()),
        ("cursor", Request::get(&at("/runs/current/stream?cursor=1"))),
    ] {
        check_refusal(&api.call(&request), name);
    }
    let principal = json!({"tenant_id": "acme", "type": "user", "id": "ann", "role": "guest"});
    check_refusal(&api.post("/v1/auth/issue", &json!({"principal": principal})), "role");

    for member in ["close", "producer_epoch"] {
        let batch = json!({"events": [{"type": "a", "payload": {}, member: 1}]});
        let refusal = api.append(&id, &batch).refused(400, "invalid_event");
        assert!(refusal["message"].as_str().unwrap().contains(member), "{refusal}");
    }
    assert_eq!((api.row(&id), api.events(&id)), before);
}

#[test]
fn what_other_clients_add_is_accepted() {
    let server = Server::shared();
    let api = server.api();
    let (id, run) = busy_session(&api);
    let at = |rest: &str| format!("/v1/sessions/{id}{rest}");

    let creator = json!({"tenant_id": "acme", "type": "user", "id": "ann", "name": "Ann"});
    api.post("/v1/sessions", &json!({"id": unique("names"), "creator_principal": creator}))
        .expect(201);
    let own = json!({"expectedSeq": 1});
    api.append(&id, &json!({"type": "a", "payload": own, "metadata": own, "refs": own}))
        .expect(201);
    api.call(&Request::get(&at("?access_token=a")).header("if-none-match", "\"a\"")).expect(200);
    api.call(&Request::get(&at("/events?limit=1&limit=1")).json(&json!({}))).expect(200);
    Phoenix::connect(server.address()).join(
        "1",
        &format!("tail:{id}"),
        &json!({"live_only": true}),
    );
    api.post(&at("/runs/current/stop"), &json!({"runId": "a", "threadId": "b"})).expect(200);

    // With these gone, a stream that is accepted ends at once.
    api.post(&at(&format!("/runs/{run}/end")), &json!({"status": "stopped"})).expect(200);
    let last_seq = api.post(&at("/close"), &json!({})).expect(200)["last_seq"].clone();
    for rest in [
        format!("/tail?lastEventId={last_seq}&r=1&evs_preamble&evs_buffer_size_limit=1"),
        "/runs/current/stream?offset=-1&runId=a".to_owned(),
    ] {
        let request = Request::get(&at(&rest)).header("accept", "text/event-stream");
        assert_eq!(api.call(&request).status, 204, "{rest}");
    }
}

#[test]
fn a_refusal_names_the_right_request() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("advice");
    let message = |body: Value| body["message"].as_str().unwrap().to_owned();

    let tail = api.get(&format!("/v1/sessions/{id}/tail"));
    assert!(message(tail.refused(400, "invalid_websocket_upgrade")).contains("text/event-stream"));
    let append = api.post(&format!("/v1/sessions/{id}/events"), &json!({}));
    assert!(message(append.refused(404, "not_found")).contains("POST /v1/sessions/{id}/append"));
    let read = api.get(&format!("/v1/sessions/{id}/append"));
    assert!(message(read.refused(404, "not_found")).contains("GET /v1/sessions/{id}/events"));
}
