//! Limits for callers: repeated refused requests, and many requests of one tenant.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::harness::http::{Connection, Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

/// Repeats a request on one connection until the response has another status; returns the number of
/// requests.
fn repeat(server: &Server, request: &Request, status: u16) -> (u32, Response) {
    let mut connection = Connection::open(server.address()).expect("it listens");
    for count in 0..1_000 {
        let answer = connection.call(request).expect("an answer");
        if answer.status != status {
            return (count, answer);
        }
    }
    panic!("{request:?} is answered {status} without end");
}

#[test]
fn repeated_refused_requests_are_throttled() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_CORES", "1")]);
    let api = server.api();
    let (owner, other) = (issuer.token("acme", &json!({})), issuer.token("other", &json!({})));
    for id in ["s", "t"] {
        api.call(&with(&owner, Request::post("/v1/sessions")).json(&json!({"id": id}))).expect(201);
    }
    let expired = issuer.token("acme", &json!({"exp": 5}));
    let row = Request::get("/v1/sessions/s");
    for (token, status) in [(&other, 403), (&expired, 401), (&"a.b.c".to_owned(), 401)] {
        let began = Instant::now();
        let (count, answer) = repeat(&server, &with(token, row.clone()), status);
        // Each second that begins meanwhile allows one more.
        let most = 21 + began.elapsed().as_secs();
        assert!((20..=most).contains(&u64::from(count)), "{count} refusals of status {status}");
        answer.refused(429, "too_many_refusals");
        assert_eq!(answer.header("retry-after"), Some("1"));
    }
    // Other callers are not limited, nor are other requests with the same token.
    api.call(&with(&owner, row.clone())).expect(200);
    api.call(&with(&other, Request::get("/v1/sessions/t"))).refused(403, "forbidden_tenant");
    api.call(&with(&other, Request::get("/v1/sessions"))).expect(200);
    until("one try a second is looked at", || api.call(&with(&other, row.clone())).status == 403);
}

#[test]
fn a_tenants_requests_are_bounded_where_that_is_wanted() {
    /// So low that the client exceeds it on a busy machine too.
    const RATE: u64 = 10;
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_TENANT_REQUESTS_PER_SECOND", &RATE.to_string())]);
    let list = Request::get("/v1/sessions");
    let tokens = ["user:a", "user:b"].map(|sub| issuer.token("acme", &json!({"sub": sub})));
    let (began, mut taken) = (Instant::now(), 0);
    while began.elapsed() < Duration::from_secs(2) {
        for token in &tokens {
            let (count, answer) = repeat(&server, &with(token, list.clone()), 200);
            answer.refused(429, "tenant_rate_limited");
            assert_eq!(answer.header("retry-after"), Some("1"));
            taken += count;
        }
    }
    // The burst is one second, and the reserve another.
    let most = RATE * (began.elapsed().as_secs() + 3);
    assert!((2 * RATE..=most).contains(&u64::from(taken)), "{taken} requests of one tenant");
    server.api().call(&with(&issuer.token("other", &json!({})), list)).expect(200);
}
