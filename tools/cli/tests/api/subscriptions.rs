//! Subscriptions of the Durable Streams protocol: workers that claim, webhooks that fail, and nodes
//! that die.

mod feed;
mod feed_progress;
mod suspension;
mod worker;

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::cluster::Cluster;
use crate::harness::http::{Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::{Api, unique};
use crate::harness::tokens::with;
use crate::harness::wait::{beat_timer, until};

/// What a webhook does with a call.
type Answer = (u16, Value);

/// A server at 127.0.0.1 whose URL is a webhook. It gives the answers in turn, and the last one
/// again and again.
struct Webhook {
    url: String,
    calls: Receiver<(Instant, Value)>,
}

impl Webhook {
    fn start(answers: &[Answer]) -> Webhook {
        let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
        let url = format!("http://{}/hook", listener.local_addr().expect("it listens"));
        let (sender, calls) = channel();
        let answers = answers.to_vec();
        thread::spawn(move || {
            for place in 0.. {
                let Ok((stream, _)) = listener.accept() else { return };
                let answer = &answers[place.min(answers.len() - 1)];
                if serve(stream, answer, &sender).is_none() {
                    return;
                }
            }
        });
        Webhook { url, calls }
    }

    fn next(&self) -> (Instant, Value) {
        self.calls.recv_timeout(TIMEOUT).expect("the webhook is called")
    }

    fn has_rest(&self, time: Duration) {
        assert!(self.calls.recv_timeout(time).is_err(), "the webhook is not called");
    }
}

/// Answers one call; `None` if the test has ended.
fn serve(
    mut stream: TcpStream,
    (status, body): &Answer,
    calls: &Sender<(Instant, Value)>,
) -> Option<()> {
    let (mut request, mut part) = (Vec::new(), [0; 4096]);
    let sent = loop {
        // A server that is killed may have sent a part.
        let Some(count) = stream.read(&mut part).ok().filter(|count| 0 < *count) else {
            return Some(());
        };
        request.extend_from_slice(&part[..count]);
        let text = String::from_utf8_lossy(&request).into_owned();
        let Some((head, sent)) = text.split_once("\r\n\r\n") else { continue };
        assert!(head.to_lowercase().contains("webhook-signature: t="), "{head}");
        if let Ok(sent) = serde_json::from_str(sent) {
            break sent;
        }
    };
    calls.send((Instant::now(), sent)).ok()?;
    let body = body.to_string();
    let head = format!(
        "HTTP/1.1 {status} Answer\r\nconnection: close\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let _ = stream.write_all((head + &body).as_bytes());
    Some(())
}

fn allowed() -> [(&'static str, &'static str); 1] {
    [("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")]
}

fn path(id: &str, action: &str) -> String {
    format!("/v1/stream/__ds/subscriptions/{id}{action}")
}

fn put(path: &str, body: &Value) -> Request {
    Request::new("PUT", path).json(body)
}

/// Makes a stream with one message.
fn stream(api: &Api, stream: &str) {
    let made = api.call(&put(&format!("/v1/stream/{stream}"), &json!([{"n": 1}])));
    assert_eq!(made.status, 201, "{}", made.text());
}

fn append(api: &Api, stream: &str) {
    let answer = api.post(&format!("/v1/stream/{stream}"), &json!({"n": 2}));
    assert_eq!(answer.status, 204, "{}", answer.text());
}

/// A subscription to all streams in a folder, with a webhook.
fn subscribe(api: &Api, folder: &str, webhook: &Webhook, lease_ms: u64) -> String {
    let id = unique("sub");
    let settings = json!({
        "type": "webhook",
        "pattern": format!("{folder}/*"),
        "webhook": {"url": webhook.url},
        "lease_ttl_ms": lease_ms,
    });
    api.call(&put(&path(&id, ""), &settings)).expect(201);
    id
}

/// A subscription whose workers claim, and the stream that tells them to.
fn subscribe_workers(api: &Api, folder: &str, lease_ms: u64) -> (String, String) {
    let (id, wakes) = (unique("sub"), unique("wakes"));
    let made = api.call(&put(&format!("/v1/stream/{wakes}"), &json!([])));
    assert_eq!(made.status, 201);
    let settings = json!({
        "type": "pull-wake",
        "pattern": format!("{folder}/*"),
        "wake_stream": wakes,
        "lease_ttl_ms": lease_ms,
    });
    api.call(&put(&path(&id, ""), &settings)).expect(201);
    (id, wakes)
}

fn wakes(api: &Api, stream: &str) -> Vec<Value> {
    let answer = api.get(&format!("/v1/stream/{stream}"));
    serde_json::from_slice(&answer.body).unwrap_or_default()
}

fn claim(api: &Api, id: &str, worker: &str) -> Response {
    api.post(&path(id, "/claim"), &json!({"worker": worker}))
}

/// What a worker says about the wake that it has.
fn report(id: &str, action: &str, wake: &Value, more: &Value) -> Request {
    let token = wake["token"].as_str().or(wake["callback_token"].as_str()).expect("it has a token");
    let mut body = json!({"wake_id": wake["wake_id"], "generation": wake["generation"]});
    let members = body.as_object_mut().expect("an object");
    members.extend(more.as_object().cloned().unwrap_or_default());
    Request::post(&path(id, action)).header("authorization", &format!("Bearer {token}")).json(&body)
}

/// The acknowledgement of all that a wake is about.
fn all_done(wake: &Value) -> Value {
    let streams = wake["streams"].as_array().expect("it has streams");
    let ack = |stream: &Value| json!({"stream": stream["path"], "offset": stream["tail_offset"]});
    json!({"acks": streams.iter().map(ack).collect::<Vec<Value>>(), "done": true})
}

fn is_refused(answer: &Response, status: u16, code: &str) {
    assert_eq!(answer.expect(status)["error"]["code"], code, "{}", answer.text());
}

#[test]
fn a_failing_webhook_is_retried() {
    let server = Server::start_with(&allowed());
    let api = server.api();
    let webhook =
        Webhook::start(&[(500, json!({})), (302, json!({})), (200, json!({"done": true}))]);
    let id = subscribe(&api, "jobs", &webhook, 5_000);
    stream(&api, "jobs/1");
    let (first_at, first) = webhook.next();
    until("the failure is shown", || api.get(&path(&id, "")).expect(200)["status"] == "failed");
    let shown = api.get(&path(&id, "")).expect(200);
    assert!(shown["failure"].as_str().is_some_and(|why| why.contains("500")), "{shown}");
    let (second_at, second) = webhook.next();
    let (third_at, third) = webhook.next();
    assert_eq!((&first["wake_id"], &first["generation"]), (&third["wake_id"], &json!(1)));
    assert_eq!(second["wake_id"], first["wake_id"]);
    assert!(Duration::from_millis(800) <= second_at - first_at, "it is given some time");
    assert!(Duration::from_millis(1_600) <= third_at - second_at, "and then more");
    until("the messages are acknowledged", || {
        let shown = api.get(&path(&id, "")).expect(200);
        shown["status"] == "active"
            && shown["streams"][0]["acked_offset"] == first["streams"][0]["tail_offset"]
    });
    webhook.has_rest(Duration::from_secs(1));
    let metrics = api.get("/metrics").text();
    assert!(metrics.contains("starcite_webhooks_total{outcome=\"failed\"} 2"), "{metrics}");
}

#[test]
fn operators_learn_of_unreachable_workers() {
    let server = Server::start_with(&allowed());
    let api = server.api();
    let webhook = Webhook::start(&[(503, json!({}))]);
    let id = subscribe(&api, "jobs", &webhook, 5_000);
    stream(&api, "jobs/1");
    let said = || run(&server, &["status"]).1;
    until("the failures are reported", || said().contains(&format!("{id}: it answers 503")));
    let (id, wakes_of) = subscribe_workers(&api, "tasks", 5_000);
    assert_eq!(api.call(&Request::new("DELETE", &format!("/v1/stream/{wakes_of}"))).status, 204);
    stream(&api, "tasks/1");
    until("both are counted", || said().contains("the workers of 2 subscriptions"));
    // Once the stream is there, the worker is told.
    assert_eq!(api.call(&put(&format!("/v1/stream/{wakes_of}"), &json!([]))).status, 201);
    until("the workers are told", || !wakes(&api, &wakes_of).is_empty());
    claim(&api, &id, "x").expect(200);
}

#[test]
fn a_wake_ends_with_its_lease() {
    beat_timer(Duration::from_secs(3), outlast_lease);
}

/// Returns `None` if a callback fails after the test has let the lease run out.
fn outlast_lease(lease: Duration) -> Option<()> {
    let server = Server::start_with(&allowed());
    let api = server.api();
    let webhook = Webhook::start(&[(200, json!({}))]);
    let id = subscribe(&api, "jobs", &webhook, lease.as_millis().try_into().unwrap());
    stream(&api, "jobs/1");
    let (_, first) = webhook.next();
    let (mut renewed_at, second) = webhook.next();
    assert_eq!((&first["generation"], &second["generation"]), (&json!(1), &json!(2)));
    is_refused(&api.call(&report(&id, "/callback", &first, &all_done(&first))), 409, "FENCED");
    let mut call_back = |body: &Value| {
        let previous = std::mem::replace(&mut renewed_at, Instant::now());
        let response = api.call(&report(&id, "/callback", &second, body));
        (response.status == 200 || previous.elapsed() < lease / 2).then(|| response.expect(200))
    };
    // The worker is slow, and says so.
    for _ in 0..12 {
        thread::sleep(lease * 2 / 15);
        assert_eq!(call_back(&json!({}))?, json!({"ok": true, "next_wake": false}));
    }
    append(&api, "jobs/1");
    assert_eq!(call_back(&all_done(&second))?, json!({"ok": true, "next_wake": true}));
    let (_, third) = webhook.next();
    assert_eq!(third["generation"], 3);
    assert_eq!(third["streams"][0]["acked_offset"], second["streams"][0]["tail_offset"]);
    Some(())
}

#[test]
fn a_restart_forgets_no_wake() {
    let mut server = Server::start_with(&allowed());
    let api = server.api();
    let webhook = Webhook::start(&[(200, json!({}))]);
    let id = subscribe(&api, "jobs", &webhook, 60_000);
    let (claimed, wakes_of) = subscribe_workers(&api, "tasks", 60_000);
    stream(&api, "jobs/1");
    stream(&api, "tasks/1");
    let (_, first) = webhook.next();
    until("the workers are told", || !wakes(&api, &wakes_of).is_empty());
    let work = claim(&api, &claimed, "x").expect(200);
    let keys = api.get("/v1/stream/__ds/jwks.json").text();
    server.kill();
    server.run();
    let api = server.api();
    assert_eq!(api.get("/v1/stream/__ds/jwks.json").text(), keys, "the key is the same");
    // The webhook may or may not have received it.
    let (_, again) = webhook.next();
    assert_eq!((&again["wake_id"], &again["generation"]), (&first["wake_id"], &json!(1)));
    api.call(&report(&id, "/callback", &first, &all_done(&first))).expect(200);
    is_refused(&claim(&api, &claimed, "y"), 409, "ALREADY_CLAIMED");
    api.call(&report(&claimed, "/ack", &work, &all_done(&work))).expect(200);
    is_refused(&claim(&api, &claimed, "y"), 409, "NO_PENDING_WORK");
    assert_eq!(wakes(&api, &wakes_of).len(), 1, "the stream tells of a wake once");
    // What was appended just before is not lost either.
    append(&api, "jobs/1");
    stream(&api, "jobs/2");
    server.kill();
    server.run();
    let mut told = std::collections::BTreeSet::new();
    while told.len() < 2 {
        let (_, wake) = webhook.next();
        let streams = wake["streams"].as_array().expect("a list");
        told.extend(streams.iter().map(|stream| stream["path"].to_string()));
        server.api().call(&report(&id, "/callback", &wake, &all_done(&wake)));
    }
}

#[test]
fn one_of_many_workers_gets_the_work() {
    let server = Server::start();
    let api = server.api();
    let (id, wakes_of) = subscribe_workers(&api, "tasks", 60_000);
    is_refused(&claim(&api, &id, "early"), 409, "NO_PENDING_WORK");
    stream(&api, "tasks/1");
    until("the workers are told", || !wakes(&api, &wakes_of).is_empty());
    let told = &wakes(&api, &wakes_of)[0];
    assert_eq!(
        (&told["type"], &told["stream"], &told["generation"]),
        (&json!("wake"), &json!("tasks/1"), &json!(1))
    );
    let workers: Vec<_> = (0..8)
        .map(|worker| {
            let (address, id) = (server.address(), id.clone());
            thread::spawn(move || claim(&Api::new(address), &id, &format!("worker-{worker}")))
        })
        .collect();
    let answers: Vec<Response> =
        workers.into_iter().map(|it| it.join().expect("it ends")).collect();
    let (won, lost): (Vec<&Response>, Vec<&Response>) =
        answers.iter().partition(|answer| answer.status == 200);
    assert_eq!((won.len(), lost.len()), (1, 7));
    lost.iter().for_each(|answer| is_refused(answer, 409, "ALREADY_CLAIMED"));
    let work = won[0].expect(200);
    // Given back, it is there for the next worker, who is told.
    assert_eq!(api.call(&report(&id, "/release", &work, &json!({}))).status, 204);
    until("the workers are told again", || wakes(&api, &wakes_of).len() == 2);
    let next = claim(&api, &id, "next").expect(200);
    assert_eq!((&next["generation"], &next["streams"]), (&json!(2), &work["streams"]));
    is_refused(&api.call(&report(&id, "/ack", &work, &all_done(&work))), 409, "FENCED");
    let mut forged = next.clone();
    forged["token"] = json!(next["token"].as_str().expect("a text").replace("2.", "3."));
    is_refused(&api.call(&report(&id, "/ack", &forged, &all_done(&next))), 401, "TOKEN_INVALID");
    let answer = api.call(&report(&id, "/ack", &next, &all_done(&next))).expect(200);
    assert_eq!(answer, json!({"ok": true, "next_wake": false}));
}

#[test]
fn a_recreated_subscription_starts_afresh() {
    let server = Server::start();
    let api = server.api();
    let (id, wakes_of) = subscribe_workers(&api, "tasks", 60_000);
    let settings = api.get(&path(&id, "")).expect(200);
    for n in 0..3 {
        stream(&api, &format!("tasks/{n}"));
        until("the workers are told", || wakes(&api, &wakes_of).len() == n + 1);
        let work = claim(&api, &id, "x").expect(200);
        api.call(&report(&id, "/ack", &work, &all_done(&work))).expect(200);
    }
    api.call(&put(&path(&id, ""), &settings)).expect(200);
    let mut other = settings.clone();
    other["lease_ttl_ms"] = json!(2_000);
    is_refused(&api.call(&put(&path(&id, ""), &other)), 409, "SUBSCRIPTION_ALREADY_EXISTS");
    for _ in 0..2 {
        assert_eq!(api.call(&Request::new("DELETE", &path(&id, ""))).status, 204);
    }
    is_refused(&api.get(&path(&id, "")), 404, "SUBSCRIPTION_NOT_FOUND");
    api.call(&put(&path(&id, ""), &other)).expect(201);
    append(&api, "tasks/0");
    until("the workers are told", || wakes(&api, &wakes_of).len() == 4);
    assert_eq!(wakes(&api, &wakes_of)[3]["generation"], 1);
    // A worker that dies leaves its work to others.
    claim(&api, &id, "x").expect(200);
    until("the workers are told", || wakes(&api, &wakes_of).len() == 5);
    let work = claim(&api, &id, "y").expect(200);
    assert_eq!((&work["generation"], &work["streams"][0]["path"]), (&json!(2), &json!("tasks/0")));
}

#[test]
fn earlier_messages_wake_no_worker() {
    let server = Server::start();
    let api = server.api();
    (0..3).for_each(|n| stream(&api, &format!("tasks/{n}")));
    let (id, wakes_of) = subscribe_workers(&api, "tasks", 60_000);
    is_refused(&claim(&api, &id, "x"), 409, "NO_PENDING_WORK");
    append(&api, "tasks/1");
    until("the workers are told", || !wakes(&api, &wakes_of).is_empty());
    let work = claim(&api, &id, "x").expect(200);
    assert_eq!(work["streams"].as_array().map(Vec::len), Some(1), "{work}");
    let read = api.get("/v1/stream/tasks/1");
    let (life, _) = read.header("stream-next-offset").unwrap().split_once('_').unwrap();
    assert_eq!(work["streams"][0]["acked_offset"], format!("{life}_0000000000000001"));
    assert_eq!(work["streams"][0]["tail_offset"], format!("{life}_0000000000000002"));
}

#[test]
fn no_client_sees_where_subscriptions_are_kept() {
    let server = Server::start();
    let api = server.api();
    let (id, _) = subscribe_workers(&api, "tasks", 1_000);
    let listed = api.get("/v1/sessions?archived=all&limit=1000").expect(200);
    assert!(!listed.to_string().contains("__ds"), "{listed}");
    for session in [format!("__ds%2Fsubscriptions%2F{id}"), "__ds%2Fsigning-key".to_owned()] {
        let target = format!("/v1/sessions/{session}");
        api.get(&target).refused(400, "invalid_session_id");
        api.get(&format!("{target}/events")).refused(400, "invalid_session_id");
        api.patch(&target, &json!({"title": "mine"})).refused(400, "invalid_session_id");
        let name = session.replace("%2F", "/");
        let fork = json!({"fork": {"session": name}});
        api.post("/v1/sessions", &fork).refused(400, "invalid_parameter");
        api.post("/v1/sessions", &json!({"id": name})).refused(400, "invalid_session_id");
    }
}

#[test]
fn a_subscription_belongs_to_a_tenant() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    let server = Server::start_with(&all);
    let api = server.api();
    let scopes =
        json!({"scopes": ["session:create", "session:read", "session:append", "session:delete"]});
    let [acme, other] = ["acme", "other"].map(|tenant| issuer.token(tenant, &scopes));
    let as_acme = |request| api.call(&with(&acme, request));
    let as_other = |request| api.call(&with(&other, request));
    let settings = json!({"type": "pull-wake", "pattern": "tasks/*", "wake_stream": "wakes"});
    is_refused(&api.call(&put(&path("s", ""), &settings)), 401, "UNAUTHORIZED");
    assert_eq!(as_acme(put("/v1/stream/wakes", &json!([]))).status, 201);
    as_acme(put(&path("s", ""), &settings)).expect(201);
    is_refused(&as_other(Request::get(&path("s", ""))), 404, "SUBSCRIPTION_NOT_FOUND");
    is_refused(&as_other(put(&path("s", ""), &settings)), 409, "SUBSCRIPTION_ALREADY_EXISTS");
    let claim = Request::post(&path("s", "/claim")).json(&json!({"worker": "x"}));
    is_refused(&as_other(claim.clone()), 404, "SUBSCRIPTION_NOT_FOUND");
    let reader = issuer.token("acme", &json!({"scopes": ["session:read"]}));
    is_refused(&api.call(&with(&reader, put(&path("t", ""), &settings))), 401, "FORBIDDEN_SCOPE");
    let only = issuer.token("acme", &json!({"session_id": "tasks/1"}));
    is_refused(&api.call(&with(&only, put(&path("t", ""), &settings))), 401, "FORBIDDEN");
    // The other tenant's streams must not show up.
    assert_eq!(as_other(put("/v1/stream/tasks/theirs", &json!([1]))).status, 201);
    assert_eq!(as_acme(put("/v1/stream/tasks/own", &json!([1]))).status, 201);
    until("the workers are told", || {
        as_acme(Request::get("/v1/stream/wakes")).text().contains("tasks/own")
    });
    let work = as_acme(claim).expect(200);
    assert_eq!(work["streams"].as_array().map(Vec::len), Some(1), "{work}");
    // The token of the wake is enough here.
    api.call(&report("s", "/ack", &work, &all_done(&work))).expect(200);
    assert_eq!(as_other(Request::new("DELETE", &path("s", ""))).status, 404);
    assert_eq!(as_acme(Request::new("DELETE", &path("s", ""))).status, 204);
    is_refused(&api.call(&report("s", "/ack", &work, &json!({}))), 404, "SUBSCRIPTION_NOT_FOUND");
}

#[test]
fn webhooks_stay_on_the_internet() {
    let server = Server::start();
    let api = server.api();
    // If the server accepted one of these, it would reach only this test.
    let listener = TcpListener::bind(("127.0.0.1", 0)).expect("a port is free");
    let port = listener.local_addr().expect("it listens").port();
    for origin in ["http://127.0.0.1", "https://127.0.0.1", "https://localhost", "ftp://127.0.0.1"]
    {
        let url = format!("{origin}:{port}/");
        let settings = json!({"type": "webhook", "pattern": "a/*", "webhook": {"url": url}});
        is_refused(&api.call(&put(&path("w", ""), &settings)), 400, "WEBHOOK_URL_REJECTED");
    }
}

/// Wakes go on while each node of the cluster dies in turn.
#[test]
fn wakes_outlive_the_node_that_drives_them() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&allowed()));
    let mut cluster = cluster.started();
    let webhook = Webhook::start(&[(200, json!({"done": true}))]);
    let api = Api::new(cluster.nodes[0].address());
    subscribe(&api, "jobs", &webhook, 2_000);
    let told = |name: &str| {
        let until = Instant::now() + TIMEOUT;
        while Instant::now() < until {
            let (_, wake) = webhook.next();
            if wake["streams"].to_string().contains(name) {
                return;
            }
        }
        panic!("no worker was notified of {name}");
    };
    stream(&api, "jobs/first");
    told("jobs/first");
    for node in 0..3 {
        cluster.kill(node);
        let other = Api::new(cluster.nodes[(node + 1) % 3].address());
        let name = format!("jobs/without-{node}");
        until("a stream can be made", || {
            let made = other.try_call(&put(&format!("/v1/stream/{name}"), &json!([1])));
            made.is_ok_and(|made| made.status < 300)
        });
        told(&name);
        cluster.restart(node);
    }
}
