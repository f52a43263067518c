//! Long-lived connections end when the token that opened them expires.

use std::time::Duration;

use serde_json::{Value, json};

use crate::harness::SHORT_TIMER;
use crate::harness::http::Request;
use crate::harness::issuer::{Issuer, now};
use crate::harness::phoenix::Phoenix;
use crate::harness::sse::Stream;
use crate::harness::tokens::{start, with};
use crate::harness::wait::{once_within, until};
use crate::harness::ws::Tail;

#[test]
fn every_kind_of_tail_ends_with_its_token() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("SECRET_KEY_BASE", "a secret of more than thirty-two bytes")]);
    let (api, address) = (server.api(), server.address());
    let token = issuer.token("acme", &json!({"scopes": ["session:create", "auth:issue"]}));
    api.call(&with(&token, Request::post("/v1/sessions")).json(&json!({"id": "s"}))).expect(201);

    let mut expired = Vec::new();
    once_within(SHORT_TIMER + Duration::from_secs(2), "the tails end with their tokens", || {
        let of_issuer = issuer.token("acme", &json!({"exp": now() + SHORT_TIMER.as_secs()}));
        let wanted = json!({
            "principal": {"tenant_id": "acme", "id": "a7", "type": "agent"},
            "scopes": ["session:read"], "session_ids": ["s"], "ttl_seconds": SHORT_TIMER.as_secs(),
        });
        let issued =
            api.call(&with(&token, Request::post("/v1/auth/issue")).json(&wanted)).expect(200);
        let own = issued["token"].as_str().expect("a token").to_owned();
        let mut open: Vec<(Tail, Stream, Phoenix)> = Vec::new();
        for token in [&of_issuer, &own] {
            let tail = Tail::open(address, "s", &format!("access_token={token}"));
            let bearer = format!("Bearer {token}");
            let stream =
                Stream::open(&server, "/v1/sessions/s/tail", &[("authorization", &bearer)]);
            let mut phoenix = Phoenix::with(address, &format!("vsn=2.0.0&token={token}"));
            assert_eq!(phoenix.join("1", "tail:s", &json!({}))["status"], "ok");
            open.push((tail.expect("it is opened"), stream, phoenix));
        }
        for (mut tail, mut stream, mut phoenix) in open {
            assert_eq!(tail.closed(), (4001, "token_expired".to_owned()));
            let last =
                std::iter::from_fn(|| stream.line()).find(|line| line.starts_with("event: "));
            assert_eq!(last.as_deref(), Some("event: token_expired"));
            let reason = json!({"reason": "token_expired"});
            assert_eq!(phoenix.hear(), json!(["1", null, "tail:s", "token_expired", reason]));
            assert_eq!(phoenix.hear(), json!(["1", "1", "tail:s", "phx_close", {}]));
            let refused = phoenix.join("2", "tail:s", &json!({}));
            assert_eq!(refused["response"], reason, "joining again needs a new token: {refused}");
        }
        expired = vec![of_issuer, own];
    });

    for token in &expired {
        let read = || api.call(&with(token, Request::get("/v1/sessions/s")));
        until("the leeway for the issuer's clock is over", || read().status != 200);
        let refusal: Value = read().refused(401, "unauthorized");
        assert_eq!(refusal["message"], "The token has expired");
    }
}
