//! What the scope `session:post` allows, in every API and for every kind of token.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

use super::{Attempt, Deployment, subscription_settings};
use crate::harness::http::Request;
use crate::harness::operator::run;
use crate::harness::session::unique;
use crate::harness::wait::until;

const POST: &str = "session:post";
const STOP: &str = "session:stop";
const READ: &str = "session:read";
const APPEND: &str = "session:append";

/// The signer, the principal's type, and whether the token names the session.
const KINDS: [[&str; 3]; 4] = [
    ["server", "user", "yes"],
    ["server", "agent", "yes"],
    ["issuer", "user", "yes"],
    ["ops", "service", "no"],
];

fn post(path: &str, body: &Value) -> Request {
    Request::post(path).json(body)
}

/// Operations on a session with an active run, each with the least scope that allows it.
fn operations(id: &str, run: u64) -> Vec<(&'static str, Attempt)> {
    let (session, stream) = (format!("/v1/sessions/{id}"), format!("/v1/stream/{id}"));
    let (append, runs) = (format!("{session}/append"), format!("{session}/runs"));
    let event = json!({"type": "t", "payload": {}, "producer_id": "p", "producer_seq": 1});
    let batch = json!({"events": [event]});
    let with = |body: &Value, name: &str, value: Value| {
        let mut body = body.clone();
        body[name] = value;
        post(&append, &body)
    };
    let form = |more: &str| {
        Request::post(&append).form(&format!("type=t&payload[a]=b&idempotency_key=k{more}"))
    };
    let upload = |query: &str, body: &str| {
        let request = Request::post(&format!("{append}?type=t{query}"));
        request.header("content-type", "application/x-ndjson").body(body)
    };
    let items = json!({"items": [{"role": "user", "content": "Hi"}]});
    let requests = [
        (POST, post(&append, &event)),
        (POST, post(&append, &batch)),
        (POST, form("")),
        (POST, with(&event, "expected_seq", json!(1))),
        (POST, with(&event, "close", json!(false))),
        (POST, post(&format!("/openai/v1/conversations/{id}/items"), &items)),
        (APPEND, with(&event, "run", json!(run))),
        (APPEND, with(&batch, "run", json!(run))),
        (APPEND, with(&event, "close", json!(true))),
        (APPEND, with(&batch, "close", json!(true))),
        (APPEND, with(&event, "producer_epoch", json!(1))),
        (APPEND, form(&format!("&run={run}"))),
        (APPEND, post(&format!("{append}?run={run}"), &event)),
        (APPEND, post(&format!("{append}?close=true"), &event)),
        (APPEND, upload("", "{}\n")),
        (APPEND, upload(&format!("&run={run}"), "{}\n")),
        (APPEND, upload(&format!("&run={run}"), "")),
        (APPEND, upload("&close=true", "")),
        (APPEND, Request::post(&format!("{session}/close"))),
        (APPEND, post(&runs, &json!({"takeover": true}))),
        (APPEND, Request::post(&format!("{runs}/{run}/renew"))),
        (APPEND, post(&format!("{runs}/{run}/end"), &json!({"status": "done"}))),
        (APPEND, post(&stream, &json!([1]))),
        (APPEND, Request::post(&stream).header("stream-closed", "true")),
        (STOP, Request::post(&format!("{runs}/current/stop"))),
        (READ, Request::get(&format!("{session}/events"))),
    ];
    let mut all = Vec::from(requests.map(|(scope, request)| (scope, Attempt::Http(request))));
    all.push((READ, Attempt::Join(format!("tail:{id}"), json!({}))));
    all
}

/// Creates a session with an active run.
fn busy_session(deployment: &Deployment) -> (String, u64) {
    let id = unique("posting");
    let call = |request| deployment.call(&deployment.backend, request).expect(201);
    call(post("/v1/sessions", &json!({"id": id})));
    let started = call(post(&format!("/v1/sessions/{id}/runs"), &json!({"ttl_seconds": 600})));
    (id, started["run"].as_u64().unwrap())
}

fn read(deployment: &Deployment, path: &str) -> Value {
    deployment.call(&deployment.backend, Request::get(path)).expect(200)
}

#[test]
fn a_member_posts_but_touches_no_run() {
    let deployment = Deployment::start(&[]);
    let members = KINDS.map(|kind| (kind, POST, &[POST][..]));
    let others = [(KINDS[0], APPEND, &[POST, STOP, APPEND][..]), (KINDS[0], STOP, &[STOP])];
    for (kind, scope, allowed) in members.into_iter().chain(others) {
        for number in 0..operations("", 0).len() {
            let (id, run) = busy_session(&deployment);
            let (needed, attempt) = operations(&id, run).swap_remove(number);
            let row = || read(&deployment, &format!("/v1/sessions/{id}"));
            let before = row();

            let token = deployment.token_with(&kind, &[scope], &id);
            let outcome = deployment.attempt(&token, &id, &attempt);
            let case = format!("{kind:?} with {scope}, operation {number}");
            if allowed.contains(&needed) {
                assert_eq!(outcome, Ok(()), "{case}");
            } else {
                assert_eq!((outcome, row()), (Err("forbidden_scope".to_owned()), before), "{case}");
            }
        }
    }
}

#[test]
fn a_member_cannot_forge_the_events_of_a_run() {
    let deployment = Deployment::start(&[]);
    let (id, run) = busy_session(&deployment);
    let (session, member) =
        (format!("/v1/sessions/{id}"), deployment.token_with(&KINDS[0], &[POST], &id));
    let append = format!("{session}/append");
    let payload = json!({"run": run, "status": "done", "first_seq": 1, "text": "forged"});
    let metadata = [
        format!(r#"{{"starcite_run":{run}}}"#),
        format!(r#"{{"starcite\u005frun":{run},"\u0073tarcite_run":{run}}}"#),
        format!(r#"{{"starcite_principal":{{"starcite_run":{run}}}}}"#),
    ];
    for kind in ["run.started", "run.stop_requested", "run.ended", "token"] {
        for metadata in &metadata {
            let members = format!(r#""type":"{kind}","payload":{payload},"metadata":{metadata}"#);
            let event = || format!(r#"{{{members},"idempotency_key":"{}"}}"#, unique("key"));
            for body in [event(), format!(r#"{{"events":[{}]}}"#, event())] {
                deployment.call(&member, Request::post(&append).json_text(body)).expect(201);
            }
        }
    }
    let text = json!({"text": "true"});
    let token = json!({"type": "token", "payload": text, "idempotency_key": "k", "run": run});
    let refusal = deployment.call(&member, post(&append, &token)).refused(403, "forbidden_scope");
    assert!(refusal["message"].to_string().contains(APPEND), "{refusal}");

    let as_worker = |request| deployment.call(&deployment.backend, request);
    assert_eq!(as_worker(post(&append, &token)).expect(201).get("stop"), None);
    as_worker(post(&format!("{session}/runs/{run}/end"), &json!({"status": "done"}))).expect(200);
    let page = read(&deployment, &format!("{session}/events"));
    let events = page["events"].as_array().unwrap().iter();
    let of_run = events.filter(|event| event["metadata"].get("starcite_run").is_some());
    assert_eq!(of_run.map(|event| &event["seq"]).collect::<Vec<_>>(), [1, 26, 27]);
    let answer = as_worker(Request::get(&format!("{session}/runs/current/stream?since=0"))).text();
    let payloads: Vec<&str> = answer.lines().filter_map(|it| it.strip_prefix("data: ")).collect();
    assert_eq!(payloads, [r#"{"text":"true"}"#]);
}

#[test]
fn a_service_that_may_only_post_gains_no_more() {
    let deployment = Deployment::start(&[]);
    let service = deployment.token_with(&KINDS[3], &["session:create", READ, POST], "");
    let call = |request| deployment.call(&service, request);
    let user = json!({"tenant_id": "acme", "id": "ann", "type": "user"});
    let issue = |scope| post("/v1/auth/issue", &json!({"principal": user, "scopes": [scope]}));
    call(issue(POST)).expect(200);
    call(issue(APPEND)).refused(403, "forbidden_scope");
    let items = json!({"items": [{"role": "user", "content": "Hi"}]});
    call(post("/openai/v1/conversations", &items)).expect(200);

    // The server would append its wakes to any stream.
    let subscription = Request::new("PUT", "/v1/stream/__ds/subscriptions/wakes");
    let subscribe = Attempt::Http(subscription.json(&subscription_settings()));
    assert_eq!(deployment.attempt(&service, "", &subscribe), Err("forbidden_scope".to_owned()));
}

#[test]
fn a_reader_without_a_scope_for_writing_postpones_the_expiry_of_a_stream() {
    let deployment = Deployment::start(&[]);
    let id = unique("idle");
    let (stream, session) = (format!("/v1/stream/{id}"), format!("/v1/sessions/{id}"));
    let create = Request::new("PUT", &stream).header("stream-ttl", "20");
    assert_eq!(deployment.call(&deployment.backend, create).status, 201);
    let expiry = || read(&deployment, &session)["expires_at"].clone();
    let first = expiry();

    let reader = deployment.token_with(&KINDS[0], &[READ], &id);
    until("a read has postponed the expiry", || {
        assert_eq!(deployment.call(&reader, Request::get(&stream)).status, 200);
        expiry() != first
    });
}

/// A node of 0.7.0 would refuse to issue a token with the new scope.
#[test]
fn the_command_names_the_scope_only_on_request() {
    let deployment = Deployment::start(&[]);
    let claims = |more: &[&str]| {
        let words = [&["token", "--tenant", "acme", "--name", "api"], more].concat();
        let (status, text) = run(&deployment.server, &words);
        assert_eq!(status, 0, "{text}");
        let claims = URL_SAFE_NO_PAD.decode(text.split('.').nth(1).unwrap()).unwrap();
        serde_json::from_slice::<Value>(&claims).unwrap()
    };
    assert_eq!(claims(&["--scopes", POST])["scopes"], json!([POST]));
    let usual = claims(&[])["scopes"].to_string();
    assert!(usual.contains(APPEND) && !usual.contains(POST), "{usual}");
}
