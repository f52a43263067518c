//! A backend token of 0.4.0, and a feed and a webhook that have both delivered one event and owe
//! another, written by `write-subscriptions`.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::net::TcpListener;

use serde_json::{Value, json};

use super::unpacked;
use crate::harness::TIMEOUT;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, list_status, revoke, with};
use crate::harness::wait::until;

/// The webhook's URL is stored, so it has a loopback address of its own.
const WEBHOOK: (&str, u16) = ("127.0.40.1", 24040);
const FEED: &str = "/v1/stream/__ds/subscriptions/billing";

/// The signature and the body of the webhook's next call.
fn next_call(listener: &TcpListener) -> (String, Value) {
    let mut accepted = None;
    until("the webhook is called", || {
        accepted = listener.accept().ok();
        accepted.is_some()
    });
    let (stream, _) = accepted.unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    let mut request = BufReader::new(stream);
    let lines = request.by_ref().lines().map(Result::unwrap);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let header = |name: &str| head.iter().find_map(|line| line.strip_prefix(name)).unwrap().trim();
    let mut body = vec![0; header("content-length:").parse().unwrap()];
    request.read_exact(&mut body).unwrap();
    (header("webhook-signature:").to_owned(), serde_json::from_slice(&body).unwrap())
}

fn key_id(signature: &str) -> &str {
    signature.split(',').find(|part| part.starts_with("kid=")).expect("it names its key")
}

/// The seqs of the events in the feed's next batch.
fn claim(server: &Server, token: &str) -> Vec<Value> {
    let body = json!({"worker": "w", "wait_ms": 200});
    let request = with(token, Request::post(&format!("{FEED}/claim")).json(&body));
    let mut response = None;
    until("the feed has a batch", || {
        response = Some(server.api().call_retrying(&request)).filter(|it| it.status != 204);
        response.is_some()
    });
    let batch = response.unwrap().expect(200);
    batch["changes"].as_array().unwrap().iter().map(|it| it["event"]["seq"].clone()).collect()
}

#[test]
fn a_token_a_feed_and_a_webhook_of_the_fifth_release_continue() {
    let mut server = unpacked("0.4.0-subscriptions");
    let _address = services::lock("released-webhook");
    let listener = TcpListener::bind(WEBHOOK).expect("no other test has this address");
    listener.set_nonblocking(true).unwrap();
    server.add_environment(&OWN_TOKENS);
    server.add_environment(&[("STARCITE_WEBHOOK_ALLOW", WEBHOOK.0)]);
    server.run();
    let released = |name: &str| fs::read_to_string(server.directory().join("answers").join(name));

    let (signature, call) = next_call(&listener);
    assert_eq!(key_id(&signature), key_id(&released("call").unwrap()));
    for (name, seq) in [("acked_offset", 1), ("tail_offset", 2)] {
        let offset = call["streams"][0][name].as_str();
        assert!(offset.is_some_and(|it| it.ends_with(&format!("_{seq:016}"))), "{call}");
    }

    let token = released("token").unwrap();
    assert_eq!(claim(&server, token.trim()), [2]);
    revoke(&server, "backend", &[]);
    until("the token is refused", || list_status(&server, token.trim()) == 401);
}
