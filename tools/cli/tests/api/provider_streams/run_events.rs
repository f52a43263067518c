//! Where runs begin and end for their readers.

use serde_json::{Value, json};

use super::pipe;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::Api;

fn begin(api: &Api, session: &str, body: &Value) -> Value {
    api.post(&format!("/v1/sessions/{session}/runs"), body).expect(201)["run"].take()
}

fn end(api: &Api, session: &str, run: &Value, reason: &Value) {
    let body = json!({"status": "failed", "reason": reason});
    api.post(&format!("/v1/sessions/{session}/runs/{run}/end"), &body).expect(200);
}

fn write(api: &Api, session: &str, run: &Value, kind: &str, text: &str) {
    let event = json!({"type": kind, "payload": {"text": text}, "run": run});
    api.append(session, &event).expect(201);
}

/// The texts in the stream of runs that have ended; `None` if there is no such stream.
fn answer(api: &Api, session: &str, query: &str) -> Option<String> {
    let response = api.get(&format!("/v1/sessions/{session}/runs/current/stream?{query}"));
    if response.status == 204 {
        return None;
    }
    assert_eq!(response.status, 200, "{}", response.text());
    let text = |data: &str| {
        let payload: Value = serde_json::from_str(data).unwrap();
        payload["text"].as_str().unwrap().to_owned()
    };
    Some(response.text().lines().filter_map(|line| line.strip_prefix("data: ")).map(text).collect())
}

#[test]
fn the_answers_of_two_runs_are_never_joined() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("two-answers");
    for text in ["a", "b"] {
        let run = begin(&api, &id, &json!({}));
        write(&api, &id, &run, "token", text);
        end(&api, &id, &run, &Value::Null);
    }

    let query = "since=0&join=text&join_across=true";
    let stream = api.get(&format!("/v1/sessions/{id}/runs/current/stream?{query}")).text();
    let data: Vec<&str> = stream.lines().filter_map(|line| line.strip_prefix("data: ")).collect();
    assert_eq!(data, [r#"{"text":"a"}"#, r#"{"text":"b"}"#]);
}

#[test]
fn no_client_can_write_the_servers_events() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("forged");
    let on_lost = json!({"type": "run.stop_requested", "text": "f"});
    let metadata = json!({"starcite_client": true, "starcite_run": 1});
    let run = begin(&api, &id, &json!({"metadata": metadata, "on_lost": on_lost}));
    let append = |body: String| {
        api.call(&Request::post(&format!("/v1/sessions/{id}/append")).json_text(body))
    };
    let ended = format!(r#""type":"run.ended","payload":{{"run":{run},"first_seq":1}}"#);
    append(format!(r#"{{{ended},"run":{run}}}"#)).refused(400, "invalid_event");
    append(format!(r#"{{{ended},"metadata":{{"starcite_run":{run}}}}}"#)).expect(201);
    let twice = format!(r#"{{"starcite\u005frun":{run},"\u0073tarcite_run":{run}}}"#);
    append(format!(r#"{{{ended},"metadata":{{}},"metadata":{twice}}}"#)).expect(201);
    write(&api, &id, &run, "run.started", "a");
    let event = r#"{"type":"run\u002estarted","payload":{"text":"b"}}"#;
    append(format!(r#"{{"events":[{event}],"run":{run}}}"#)).expect(201);
    let body = "event: run.stop_requested\ndata: {\"text\":\"c\"}\n\n";
    assert_eq!(pipe(&api, &id, &format!("run={run}"), body).expect(200).get("stop"), None);
    let unmarked = json!({"type": "run.started", "payload": {"text": "d"}, "run": run,
                          "metadata": {"starcite_client": null}});
    api.append(&id, &unmarked).expect(201);
    write(&api, &id, &run, "run.progress", "e");
    let next = begin(&api, &id, &json!({"takeover": true}));
    end(&api, &id, &next, &Value::Null);

    let events = api.events(&id);
    let is_servers = |event: &&Value| {
        let (kind, metadata) = (event["type"].as_str().unwrap(), &event["metadata"]);
        ["run.started", "run.stop_requested", "run.ended"].contains(&kind)
            && metadata.get("starcite_run").is_some()
            && metadata["starcite_client"] != true
    };
    let own: Vec<&Value> = events.iter().filter(is_servers).map(|event| &event["seq"]).collect();
    assert_eq!(own, [1, 10, 11, 12]);
    assert_eq!(answer(&api, &id, "since=0").as_deref(), Some("abcdef"));
    assert_eq!(answer(&api, &id, "since=6").as_deref(), Some("abcdef"));
    assert_eq!(answer(&api, &id, "lastEventId=1").as_deref(), Some("abcdef"));
    let messages = api.get(&format!("/v1/stream/{id}")).text();
    assert_eq!(
        serde_json::from_str::<Vec<Value>>(&messages).unwrap().len(),
        events.len() - own.len()
    );
}

#[test]
fn a_run_that_a_fork_cuts_through_has_ended_there() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("cut-run");
    let run = begin(&api, &id, &json!({}));
    for text in ["a", "b", "c"] {
        write(&api, &id, &run, "token", text);
    }
    let fork = |session: &str, seq: u64| {
        let body = json!({"fork": {"session": session, "seq": seq}});
        api.post("/v1/sessions", &body).expect(201)["id"].as_str().unwrap().to_owned()
    };
    let cut = fork(&id, 3);
    let check = |session: &str, cases: &[(&str, Option<&str>)]| {
        for (query, expected) in cases {
            assert_eq!(answer(&api, session, query).as_deref(), *expected, "{query}");
        }
    };
    let ended = [("", None), ("lastEventId=2", Some("b")), ("lastEventId=3", None)];
    check(&cut, &ended);
    check(&cut, &[("since=0", Some("ab")), ("since=2", Some("ab")), ("since=3", None)]);
    let next = begin(&api, &cut, &json!({}));
    write(&api, &cut, &next, "token", "x");
    end(&api, &cut, &next, &Value::Null);
    for session in [fork(&cut, 5), cut] {
        check(&session, &ended);
        check(&session, &[("since=2", Some("abx")), ("since=3", Some("x"))]);
        check(&session, &[("since=0&lastEventId=2", Some("bx")), ("since=0&lastEventId=5", None)]);
    }
}

#[test]
fn an_ended_run_is_found_however_long_it_is() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("long-run");
    let run = begin(&api, &id, &json!({"ttl_seconds": 600}));
    write(&api, &id, &run, "token", "a");
    // More bytes than one request scans.
    let thought = format!("data: {}\n\n", json!({"text": "x".repeat(100_000)}));
    pipe(&api, &id, &format!("run={run}&type=thought"), &thought.repeat(90)).expect(200);
    write(&api, &id, &run, "token", "b");
    end(&api, &id, &run, &Value::Null);
    assert_eq!(answer(&api, &id, "types=token&since=92").as_deref(), Some("ab"));
    assert_eq!(answer(&api, &id, "types=token&lastEventId=2").as_deref(), Some("b"));
    assert_eq!(answer(&api, &id, "types=other&since=0"), None);
}

#[test]
fn a_run_ends_with_any_text_as_its_reason() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("reason");
    let stored = |reason: &str| {
        let run = begin(&api, &id, &json!({}));
        for (what, status) in [("stop", ""), ("end", r#""status":"failed","#)] {
            let body = format!(r#"{{{status}"reason":"{reason}"}}"#);
            let request = Request::post(&format!("/v1/sessions/{id}/runs/{run}/{what}"));
            api.call(&request.json_text(body)).expect(200);
        }
        api.events(&id).pop().unwrap()["payload"]["reason"].take()
    };
    assert_eq!(stored(&r"\u0436".repeat(500)), "\u{436}".repeat(500));
    assert_eq!(stored(&r"\u0436".repeat(600)), "\u{436}".repeat(509) + "\u{2026}");
    assert_eq!(stored(&r"\u0001".repeat(600)), "\u{1}".repeat(169) + "\u{2026}");
    assert_eq!(stored(r"cut \ud83d"), "cut \u{fffd}");
    assert_eq!(stored(""), Value::Null);
}
