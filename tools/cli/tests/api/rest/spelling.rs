//! The server ignores unknown names, and warns of those that look misspelled.

use serde_json::json;

use crate::harness::http::Request;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::wait::until;

#[test]
fn a_misspelled_name_is_ignored_with_one_warning() {
    let server = Server::start_with(&[("STARCITE_LOG_LEVEL", "warn")]);
    let api = server.api();
    api.post("/v1/sessions", &json!({"id": "s", "ttlSeconds": 60, "colour": 1})).expect(201);
    for _ in 0..3 {
        // The names within a payload are the client's own.
        let event = json!({"type": "a", "payload": {"producerId": 1}, "expectedSeq": 99});
        api.append("s", &event).expect(201);
    }
    let events = json!({"events": [{"type": "a", "payload": {}, "Idempotency_Key": "k"}]});
    api.append("s", &events).expect(201);
    api.post("/v1/sessions", &json!({"fork": {"session": "s", "Seq": 1}})).expect(201);
    api.call(&Request::new("PUT", "/v1/contexts/c").json(&json!({"tokenBudget": 1}))).expect(400);
    let feed = json!({"type": "pull-wake", "pattern": "a", "wake_stream": "w", "leaseTtlMs": 1});
    api.call(&Request::new("PUT", "/v1/stream/__ds/subscriptions/a").json(&feed));
    Phoenix::connect(server.address()).join("1", "tail:s", &json!({"batchSize": 5}));
    api.get("/v1/sessions/s/events?maxbytes=1&lastEventId=1&limit=1").expect(200);

    until("the last warning is written", || server.log().contains("maxbytes"));
    let log = server.log();
    let warnings: Vec<&str> = log.lines().filter(|line| line.contains("misspelled")).collect();
    let expected = [
        ("ttlSeconds", "ttl_seconds"),
        ("expectedSeq", "expected_seq"),
        ("Idempotency_Key", "idempotency_key"),
        ("Seq", "seq"),
        ("tokenBudget", "token_budget"),
        ("leaseTtlMs", "lease_ttl_ms"),
        ("batchSize", "batch_size"),
        ("maxbytes", "max_bytes"),
    ];
    assert_eq!(warnings.len(), expected.len(), "{log}");
    for (line, (ignored, known)) in warnings.iter().zip(expected) {
        assert!(line.contains(ignored) && line.contains(known), "{line}");
    }
}

#[test]
fn a_refusal_names_the_right_request() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("advice");
    let message = |body: serde_json::Value| body["message"].as_str().unwrap().to_owned();

    let tail = api.get(&format!("/v1/sessions/{id}/tail"));
    assert!(message(tail.refused(400, "invalid_websocket_upgrade")).contains("text/event-stream"));
    let append = api.post(&format!("/v1/sessions/{id}/events"), &json!({}));
    assert!(message(append.refused(404, "not_found")).contains("POST /v1/sessions/{id}/append"));
    let read = api.get(&format!("/v1/sessions/{id}/append"));
    assert!(message(read.refused(404, "not_found")).contains("GET /v1/sessions/{id}/events"));
}
