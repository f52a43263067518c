//! Server-sent events, read as `curl -N` and a browser's `EventSource` do.

use std::collections::BTreeMap;

use rustix::process::Signal;
use serde_json::json;
use serde_json::value::RawValue;

use crate::harness::deletion::AT_ONCE;
use crate::harness::http::{Connection, Request};
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::session::numbered;
use crate::harness::sse::Stream;
use crate::harness::tokens::{self, start, with};
use crate::harness::wait::until;

#[test]
fn events_are_replayed_and_followed_and_resumed() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("stream");
    let body = "{\"type\":\"t\",\"payload\":{\n\"text\":\r\n\"a\\nb\"}}";
    api.call(&Request::post(&format!("/v1/sessions/{id}/append")).json_text(body)).expect(201);
    api.append_numbered(&id, "p", 1, 2);
    let target = format!("/v1/sessions/{id}/tail");
    // An offer of HTTP/2, as Java's client sends it, is ignored.
    let offer = [("connection", "Upgrade, HTTP2-Settings"), ("upgrade", "h2c")];
    let mut stream = Stream::open(&server, &target, &offer);
    let (first, event) = stream.event();
    assert_eq!((first, event["payload"]["text"].as_str()), (1, Some("a\nb")));
    assert_eq!([stream.event().0, stream.event().0], [2, 3]);
    api.append(&id, &numbered("p", 3)).expect(201);
    assert_eq!(stream.event().0, 4);
    // The last event received has priority over the initial cursor.
    let target = format!("{target}?cursor=1");
    assert_eq!(Stream::open(&server, &target, &[]).event().0, 2);
    assert_eq!(Stream::open(&server, &target, &[("last-event-id", "3")]).event().0, 4);
    let refused = |target: &str, code: &str, status: u16| {
        server
            .api()
            .call(&Request::get(target).header("accept", "text/event-stream"))
            .refused(status, code);
    };
    refused(&format!("/v1/sessions/{id}/tail?cursor=x"), "invalid_cursor", 400);
    refused("/v1/sessions/none/tail", "session_not_found", 404);
}

#[test]
fn a_gap_is_reported_and_ends_the_stream() {
    let server = Server::shared();
    let id = server.api().session("stream");
    server.api().append_numbered(&id, "p", 1, 2);
    let mut stream = Stream::open(&server, &format!("/v1/sessions/{id}/tail?cursor=3"), &[]);
    let lines = stream.rest();
    let has = |line: &str| lines.iter().any(|other| other == line);
    assert!(has("event: resume_invalidated") && has("id: 2"), "{lines:?}");
}

#[test]
fn a_stop_ends_the_stream() {
    let server = Server::start();
    let id = server.api().session("stream");
    server.api().append(&id, &numbered("p", 1)).expect(201);
    let mut stream = Stream::open(&server, &format!("/v1/sessions/{id}/tail"), &[]);
    assert_eq!(stream.event().0, 1);
    server.signal(Signal::TERM);
    while stream.line().is_some() {}
}

/// `EventSource` cannot send headers of its own, but for the event that it has last.
#[test]
fn a_browser_puts_its_token_into_the_address_and_no_log_shows_it() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_LOG_LEVEL", "trace")]);
    let (api, token) = (server.api(), issuer.token("acme", &json!({})));
    let create = Request::post("/v1/sessions").json(&json!({"id": "s"}));
    api.call(&with(&token, create)).expect(201);
    for n in [1, 2] {
        let append = Request::post("/v1/sessions/s/append").json(&tokens::event(n));
        api.call(&with(&token, append)).expect(201);
    }
    let target = |token: &str| format!("/v1/sessions/s/tail?access_token={token}");
    assert_eq!(Stream::open(&server, &target(&token), &[]).event().0, 1);
    let last = [("last-event-id", "1")];
    assert_eq!(Stream::open(&server, &target(&token), &last).event().0, 2);

    let ask = |target: &str| Request::get(target).header("accept", "text/event-stream");
    let expired = issuer.token("acme", &json!({"exp": 5}));
    let foreign = issuer.token("other", &json!({}));
    api.call(&ask(&target(&expired))).refused(401, "unauthorized");
    api.call(&ask(&target(&foreign))).refused(403, "forbidden_tenant");
    api.call(&with(&token, ask(&target(&token)))).refused(401, "unauthorized");
    api.call(&ask(&format!("{}&cursor=x", target(&token)))).refused(400, "invalid_cursor");
    // What cannot be read as a request is worth a line, also with a token in it.
    let mut broken = Connection::open(server.address()).expect("the server listens");
    let request = format!("GET {} HTTP/1.1\r\nno header\r\n\r\n", target(&token));
    broken.send(request.as_bytes()).expect("the request is taken");
    until("the log says so", || server.log().contains("a connection broke"));
    let log = server.log();
    for secret in [&token, &expired, &foreign] {
        // Tokens of one key begin alike.
        let signature = secret.rsplit('.').next().expect("a token has parts");
        assert!(!log.contains(signature) && !log.contains("access_token"), "{log}");
    }
}

#[test]
fn large_live_batches_pass_a_view_whole() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("stream");
    let target = format!("/v1/sessions/{id}/tail?types=shown&view=payload");
    let mut stream = Stream::open(&server, &target, &[]);
    // Whole slices are hidden. Together, the batches exceed the tail's window.
    let is_shown = |seq: &u64| (seq / 120).is_multiple_of(2);
    for seqs in (0..6).map(|batch| 500 * batch + 1..=500 * (batch + 1)) {
        let event = |seq| json!({"type": if is_shown(&seq) { "shown" } else { "hidden" }, "payload": {"n": seq}});
        api.append(&id, &json!({"events": seqs.clone().map(event).collect::<Vec<_>>()}))
            .expect(201);
        seqs.filter(is_shown).for_each(|seq| assert_eq!(stream.event(), (seq, json!({"n": seq}))));
    }
}

/// The ids and the exact data of a stream's first events.
fn replay(server: &Server, target: &str, count: usize) -> Vec<(u64, String)> {
    let mut stream = Stream::open(server, target, &[]);
    (0..count).map(|_| stream.event_text()).collect()
}

#[test]
fn a_replay_of_payloads_has_the_bytes_of_the_whole_events() {
    let server = Server::start_with(&[AT_ONCE, ("STARCITE_SHARDS", "1")]);
    let api = server.api();
    let append = |id: &str, batch: usize| {
        let event = |n: usize| {
            let text = [" a", "", r#"\"}"#, r"\ud83d", r"\ude00"][n % 5];
            let space = if batch == 1 { "\r\n" } else { "" };
            let actor = if batch == 2 { n % 3 } else { 0 };
            format!(
                r#"{{"type":"t","payload":{{"n":{n},{space}"text":"{text}"}},"actor":"a{actor}","producer_id":"p{batch}","producer_seq":{n}}}"#
            )
        };
        let events: Vec<String> = (1..=400).map(event).collect();
        let body = format!(r#"{{"events":[{}]}}"#, events.join(","));
        api.call(&Request::post(&format!("/v1/sessions/{id}/append")).json_text(body)).expect(201);
    };
    let check = |id: &str, count: usize| {
        let target = format!("/v1/sessions/{id}/tail?cursor=0");
        let payload = |(seq, event): (u64, String)| {
            let members: BTreeMap<String, Box<RawValue>> = serde_json::from_str(&event).unwrap();
            (seq, members["payload"].get().to_owned())
        };
        let expected: Vec<_> = replay(&server, &target, count).into_iter().map(payload).collect();
        assert!(expected.iter().map(|(seq, _)| *seq).eq(1..=count as u64));
        assert_eq!(replay(&server, &format!("{target}&view=payload"), count), expected);
        expected
    };

    // Both sessions exceed a tail's window. The fork begins within a pack of its source.
    let source = api.session("source");
    (0..4).for_each(|batch| append(&source, batch));
    let body = json!({"fork": {"session": source, "seq": 1_333}});
    let fork = api.post("/v1/sessions", &body).expect(201)["id"].as_str().unwrap().to_owned();
    append(&fork, 4);
    let original = check(&source, 1_600);
    check(&fork, 1_733);

    api.flush();
    assert_eq!(check(&source, 1_600), original);
    assert_eq!(check(&fork, 1_733)[..1_333], original[..1_333]);

    api.redact(&source, 1_400, 1_420);
    api.redact(&fork, 150, 160);
    assert_ne!(check(&source, 1_600)[1_409], original[1_409]);
    assert_ne!(check(&fork, 1_733)[154], original[154]);
}
