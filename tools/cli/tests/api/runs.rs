//! Runs: who writes an answer, who may stop it, and who follows it.

use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose, numbered, unique};
use crate::harness::sse::Stream;
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

impl Api {
    fn run(&self, session: &str, body: &Value) -> Response {
        self.post(&format!("/v1/sessions/{session}/runs"), body)
    }

    fn change_run(&self, session: &str, run: &Value, what: &str, body: &Value) -> Response {
        let run = run.as_str().map_or_else(|| run.to_string(), str::to_owned);
        self.post(&format!("/v1/sessions/{session}/runs/{run}/{what}"), body)
    }

    /// Appends the next event of a run.
    fn write(&self, session: &str, run: &Value, n: u64) -> Response {
        let mut event = numbered("agent", n);
        event["run"] = run.clone();
        self.append(session, &event)
    }

    fn types(&self, session: &str) -> Vec<String> {
        let events = self.events(session);
        events.iter().map(|event| event["type"].as_str().unwrap().to_owned()).collect()
    }
}

#[test]
fn a_run_is_begun_written_renewed_and_ended() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("run");
    let current = format!("/v1/sessions/{id}/runs/current");
    assert_eq!(api.get(&current).status, 204);
    let begin = json!({"worker": "w1", "idempotency_key": "k", "metadata": {"model": "m"}});
    let begun = api.run(&id, &begin).expect(201);
    let run = &begun["run"];
    assert!(run.as_u64().is_some_and(|run| run < 1 << 53), "{begun}");
    assert_eq!(begun["seq"], 1);
    assert_eq!(api.run(&id, &begin).expect(200)["run"], *run, "a repetition");

    let refused = api.run(&id, &json!({})).expect(409);
    let active = api.get(&current).expect(200);
    assert_eq!((&refused["error"], &refused["active"]), (&json!("run_active"), &active));
    assert_eq!(
        (&active["run"], &active["worker"], &active["stop"]),
        (run, &json!("w1"), &json!(false))
    );
    assert_eq!(api.row(&id)["run"]["run"], *run);

    assert_eq!(api.write(&id, run, 1).expect(201)["seq"], 2);
    // Another client with the same producer id does not disturb the worker.
    api.append(&id, &numbered("agent", 7)).expect(201);
    assert_eq!(api.write(&id, run, 2).expect(201)["seq"], 4);
    let batch = json!({"run": run, "events": [numbered("agent", 3), numbered("agent", 4)]});
    assert_eq!(api.append(&id, &batch).expect(201)["events"][1]["seq"], 6);
    assert!(api.change_run(&id, run, "renew", &json!({})).expect(200)["expires_at"].is_string());

    let done = json!({"status": "done"});
    assert_eq!(api.change_run(&id, run, "end", &done).expect(200)["status"], "done");
    assert_eq!(api.change_run(&id, run, "end", &done).expect(200)["status"], "done");
    api.change_run(&id, run, "end", &json!({"status": "failed"})).refused(409, "run_ended");
    api.change_run(&id, run, "renew", &json!({})).refused(409, "run_ended");
    api.write(&id, run, 5).refused(409, "run_ended");
    assert_eq!(api.write(&id, run, 2).status, 409, "only the latest event is recognized");
    assert_eq!(api.append(&id, &batch).expect(201)["events"][1]["deduped"], true);
    assert_eq!(api.get(&current).status, 204);

    let events = api.events(&id);
    assert_eq!(events[0]["metadata"]["model"], "m");
    for place in [0, 1, 3, 4, 5, 6] {
        assert_eq!(events[place]["metadata"]["starcite_run"], *run, "{}", events[place]);
    }
    assert!(events[2]["metadata"].get("starcite_run").is_none(), "{}", events[2]);
    let payload = json!({"run": run, "worker": "w1", "status": "done", "first_seq": 1});
    assert_eq!(events[6]["payload"], payload);
}

#[test]
fn a_reader_stops_a_run_and_another_worker_takes_over() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("stopped");
    assert_eq!(api.change_run(&id, &json!("current"), "stop", &json!({})).status, 204);
    let first = api.run(&id, &json!({"on_lost": {"type": "error", "errorText": "gone"}}));
    let first = first.expect(201)["run"].clone();
    let stop = json!({"reason": "enough"});
    let stopping = json!({"run": first, "stop": true});
    assert_eq!(api.change_run(&id, &json!("current"), "stop", &stop).expect(200), stopping);
    // A page that is being closed sends no body and no content type.
    let beacon = Request::new("POST", &format!("/v1/sessions/{id}/runs/{first}/stop"));
    assert_eq!(api.call(&beacon).expect(200), stopping);
    assert_eq!(api.write(&id, &first, 1).expect(201)["stop"], true);
    assert_eq!(api.change_run(&id, &first, "renew", &json!({})).expect(200)["stop"], true);

    let second = api.run(&id, &json!({"takeover": true})).expect(201)["run"].clone();
    api.write(&id, &first, 2).refused(409, "run_ended");
    assert!(api.write(&id, &second, 1).expect(201).get("stop").is_none());
    let expected = [
        "run.started",
        "run.stop_requested",
        "content",
        "error",
        "run.ended",
        "run.started",
        "content",
    ];
    assert_eq!(api.types(&id), expected);
    let ended = &api.events(&id)[4]["payload"];
    assert_eq!((&ended["status"], &ended["reason"]), (&json!("lost"), &json!("takeover")));
}

#[test]
fn a_silent_run_is_lost() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("silent");
    let run = api.run(&id, &json!({"ttl_seconds": 1})).expect(201)["run"].clone();
    until("it is lost", || api.types(&id).len() == 2);
    assert_eq!(api.events(&id)[1]["payload"]["status"], "lost");
    api.write(&id, &run, 1).refused(409, "run_ended");
}

/// The payloads of a stream up to its end.
fn payloads(stream: &mut Stream) -> Vec<Value> {
    let lines = stream.rest();
    assert!(!lines.iter().any(|line| line.starts_with("event:")), "{lines:?}");
    let data = lines.iter().filter_map(|line| line.strip_prefix("data: "));
    data.map(|data| serde_json::from_str(data).expect("data is JSON")).collect()
}

#[test]
fn an_answer_is_followed_from_its_beginning_to_its_end() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("followed");
    let target = format!("/v1/sessions/{id}/runs/current/stream");
    assert_eq!(api.get(&target).status, 204);
    assert_eq!(api.get("/v1/sessions/never-there/runs/current/stream").status, 204);
    let first = api.run(&id, &json!({})).expect(201)["run"].clone();
    api.write(&id, &first, 1).expect(201);
    api.append(&id, &loose("a question")).expect(201);
    let mut stream = Stream::open(&server, &target, &[]);
    assert_eq!(stream.event(), (2, json!({"n": 1})));
    api.write(&id, &first, 2).expect(201);
    assert_eq!(stream.event(), (4, json!({"n": 2})));
    let mut resumed = Stream::open(&server, &target, &[("last-event-id", "2")]);
    api.change_run(&id, &first, "end", &json!({"status": "done"})).expect(200);
    assert_eq!(payloads(&mut stream), Vec::<Value>::new());
    assert_eq!(payloads(&mut resumed), [json!({"n": 2})]);

    // A browser comes back after the end, and must not do so again.
    let again = || Request::get(&target).header("accept", "text/event-stream");
    assert_eq!(api.call(&again().header("last-event-id", "4")).status, 204);
    let mut rest = Stream::open(&server, &target, &[("last-event-id", "2")]);
    assert_eq!(payloads(&mut rest), [json!({"n": 2})]);
    // A client that has a page up to some event gets the answers that ended since.
    let second = api.run(&id, &json!({})).expect(201)["run"].clone();
    api.write(&id, &second, 3).expect(201);
    let mut since = Stream::open(&server, &format!("{target}?since=3"), &[]);
    api.change_run(&id, &second, "end", &json!({"status": "done"})).expect(200);
    assert_eq!(payloads(&mut since), [json!({"n": 1}), json!({"n": 2}), json!({"n": 3})]);
    // A connection that breaks in the first of them goes on through all.
    let since = format!("{target}?since=0");
    let mut resumed = Stream::open(&server, &since, &[("last-event-id", "2")]);
    assert_eq!(payloads(&mut resumed), [json!({"n": 2}), json!({"n": 3})]);
    let last = Request::get(&since).header("accept", "text/event-stream");
    assert_eq!(api.call(&last.header("last-event-id", "8")).status, 204);
    assert_eq!(api.get(&format!("{target}?since=99")).status, 204);
    api.get(&format!("{target}?since=soon")).refused(400, "invalid_parameter");
}

#[test]
fn wrong_requests_about_runs_name_their_fault() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("wrong-run");
    for (body, name) in [
        (json!({"ttl_seconds": 0}), "ttl_seconds"),
        (json!({"ttl_seconds": 3_601}), "ttl_seconds"),
        (json!({"worker": 7}), "worker"),
        (json!({"takeover": "perhaps"}), "takeover"),
        (json!({"on_lost": "text"}), "on_lost"),
        (json!({"on_lost": {"text": "x".repeat(70_000)}}), "on_lost"),
    ] {
        let refused = api.run(&id, &body);
        refused.refused(400, "invalid_parameter");
        assert!(refused.text().contains(&format!("`{name}`")), "{}", refused.text());
    }
    api.run("never-there", &json!({})).refused(404, "session_not_found");
    let run = api.run(&id, &json!({})).expect(201)["run"].clone();
    api.change_run(&id, &run, "end", &json!({})).refused(400, "invalid_parameter");
    api.change_run(&id, &json!("current"), "end", &json!({"status": "done"}))
        .refused(404, "not_found");
    api.change_run(&id, &json!("x"), "renew", &json!({})).refused(404, "not_found");
    let mut event = loose("x");
    event["run"] = json!("x");
    api.append(&id, &event).refused(400, "invalid_event");
    // No client can pretend that an event belongs to a run.
    let mut event = loose("x");
    event["metadata"] = json!({"starcite_run": run, "own": 1});
    api.append(&id, &event).expect(201);
    let metadata = &api.events(&id)[1]["metadata"];
    assert_eq!((metadata.get("starcite_run"), &metadata["own"]), (None, &json!(1)));
}

#[test]
fn a_reader_may_be_allowed_to_stop_and_nothing_else() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let token = |scopes: &[&str]| issuer.token("acme", &json!({"scopes": scopes}));
    let agent = token(&["session:create", "session:read", "session:append"]);
    let reader = token(&["session:read", "session:stop"]);
    let id = unique("guarded-run");
    let create = Request::post("/v1/sessions").json(&json!({"id": id}));
    api.call(&with(&agent, create)).expect(201);
    let runs = format!("/v1/sessions/{id}/runs");
    let begin = || Request::post(&runs).json(&json!({}));
    api.call(&with(&reader, begin())).refused(403, "forbidden_scope");
    let run = api.call(&with(&agent, begin())).expect(201)["run"].clone();
    let end = Request::post(&format!("{runs}/{run}/end")).json(&json!({"status": "done"}));
    api.call(&with(&reader, end)).refused(403, "forbidden_scope");
    let stop = |token: &str| Request::post(&format!("{runs}/current/stop?access_token={token}"));
    api.call(&stop("wrong")).refused(401, "unauthorized");
    assert_eq!(api.call(&stop(&reader)).expect(200)["run"], run);
    let read = Request::get(&format!("/v1/sessions/{id}/events"));
    let events = api.call(&with(&reader, read)).expect(200);
    // A key is enough for a retry to be recognized.
    let approval = json!({"type": "approval", "payload": {}, "idempotency_key": "approve:1"});
    for deduped in [false, true] {
        let append = Request::post(&format!("/v1/sessions/{id}/append")).json(&approval);
        assert_eq!(api.call(&with(&agent, append)).expect(201)["deduped"], deduped);
    }
    assert!(
        events["events"][1]["actor"].as_str().is_some_and(|it| !it.starts_with("service:service"))
    );
}
