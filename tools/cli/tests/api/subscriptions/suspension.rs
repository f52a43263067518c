//! The operator lists the subscriptions of all tenants, and a suspension pauses their webhooks.

use serde_json::json;

use super::{Webhook, allowed, is_refused, path, put, report};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::{ask, metric, run, says};
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, backend_token, revoke, start, with};
use crate::harness::wait::until;

#[test]
fn webhooks_pause_during_a_suspension_and_lose_nothing() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let settings = environment.iter().map(|(name, value)| (*name, value.as_str()));
    let server = Server::start_with(&settings.chain(allowed()).collect::<Vec<_>>());
    let api = server.api();
    let token = |name: &str| issuer.token("acme", &json!({"sub": format!("svc:{name}")}));
    let subscribe = |(id, kind, creator)| {
        let webhook = Webhook::start(&[(200, json!({"done": true}))]);
        let settings = json!({"type": kind, "pattern": "*", "webhook": {"url": webhook.url}});
        api.call(&with(&token(creator), put(&path(id, ""), &settings))).expect(201);
        webhook
    };
    let [paused @ .., active] =
        [("a", "feed", "old"), ("b", "webhook", "old"), ("c", "feed", "new")].map(subscribe);
    until("all are driven", || metric(&api, "starcite_subscriptions") == 3.0);

    let order = |verb| ["ops", verb, "--tenant", "acme", "--principal", "service:old"];
    says(&server, &order("suspend"), "suspended: service:old of tenant acme");
    until("one is driven", || metric(&api, "starcite_subscriptions") == 1.0);
    assert_eq!(api.call(&with(&token("new"), put("/v1/stream/s", &json!([1])))).status, 201);
    active.next();
    let feeds = &ask(&server, "/ops/feeds")["feeds"];
    assert_eq!([0, 1, 2].map(|n| feeds[n]["suspended"].clone()), [true, true, false]);
    assert_eq!(feeds[0]["failure"], "service:old of tenant acme is suspended");
    assert!(feeds[2]["lag_seconds"].is_u64() && feeds[1]["type"] == "webhook", "{feeds}");
    assert!(run(&server, &["ops", "feeds"]).1.contains("acme    service:new  feed"));
    let (code, status) = run(&server, &["status"]);
    assert!(code == 1 && status.contains("of suspended callers (2), such as \"a\""), "{status}");
    assert!(paused.iter().all(|webhook| webhook.calls.try_recv().is_err()));

    says(&server, &order("resume"), "no caller is suspended");
    assert_eq!(paused[0].next().1["changes"][0]["session_id"], "s");
    assert_eq!(paused[1].next().1["streams"][0]["path"], "s");
}

#[test]
fn a_suspended_worker_loses_its_lease_and_its_successor_gets_the_feed() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let call = |name: &str, request| {
        api.call(&with(&issuer.token("acme", &json!({"sub": format!("svc:{name}")})), request))
    };
    let claim = |name| {
        let request =
            Request::post(&path("f", "/claim")).json(&json!({"worker": name, "wait_ms": 500}));
        let response = call(name, request);
        (response.status == 200).then(|| response.expect(200))
    };
    let create = |id| call("new", Request::post("/v1/sessions").json(&json!({"id": id})));
    create("before").expect(201);
    call("old", put(&path("f", ""), &json!({"type": "feed", "lease_ttl_ms": 1_000}))).expect(201);
    let mut lease = None;
    until("the first worker has a batch", || {
        lease = claim("old");
        lease.is_some()
    });
    let order = ["ops", "suspend", "--tenant", "acme", "--principal", "service:old"];
    until("it is suspended", || run(&server, &order).0 == 0);
    let done = json!({"done": true});
    let refusal = server.api().call(&report("f", "/ack", &lease.unwrap(), &done));
    is_refused(&refusal, 403, "CALLER_SUSPENDED");

    create("afterwards").expect(201);
    until("the successor gets new changes", || {
        claim("new").is_some_and(|lease| {
            api.call(&report("f", "/ack", &lease, &done));
            lease["changes"].to_string().contains("afterwards")
        })
    });
}

#[test]
fn a_stopped_webhook_continues_once_a_valid_token_puts_it_again() {
    let server = Server::start_with(&[&OWN_TOKENS[..], &allowed()].concat());
    let call = |token: &str, request| server.api().call(&with(token, request));
    let hooks = [(); 3].map(|()| Webhook::start(&[(200, json!({"done": true}))]));
    let subscribe = |token: &str, n: usize| {
        let kind = if n == 0 { "feed" } else { "webhook" };
        let settings = json!({"type": kind, "pattern": "*", "webhook": {"url": hooks[n].url}});
        call(token, put(&path(&n.to_string(), ""), &settings))
    };
    let await_driven = |count: f64| {
        until("the driver follows", || metric(&server.api(), "starcite_subscriptions") == count);
    };
    let old = backend_token(&server, "api");
    assert_eq!([0, 1, 2].map(|n| subscribe(&old, n).status), [201; 3]);
    await_driven(3.0);
    let since = call(&old, Request::get(&path("2", ""))).expect(200)["created_at"].take();
    let new = backend_token(&server, "api");
    assert_eq!([&new, &old].map(|token| subscribe(token, 2).status), [200; 2]);

    revoke(&server, "api", &["--before", since.as_str().unwrap()]);
    await_driven(1.0);
    assert_eq!(call(&new, put("/v1/stream/s", &json!([1]))).status, 201);
    let (_, wake) = hooks[2].next();
    let shown = call(&new, Request::get(&path("0", ""))).expect(200);
    assert!(shown["status"] == "failed" && shown["failure"].to_string().contains("was revoked"));
    assert!(run(&server, &["status"]).1.contains("webhooks of revoked tokens (2)"));
    assert_eq!(subscribe(&old, 0).status, 401);
    assert!(hooks[..2].iter().all(|webhook| webhook.calls.try_recv().is_err()));

    assert_eq!(subscribe(&new, 0).expect(200)["status"], "active");
    assert_eq!(hooks[0].next().1["changes"][0]["session_id"], "s");
    subscribe(&backend_token(&server, "successor"), 1).expect(200);
    assert_eq!(hooks[1].next().1["streams"][0]["path"], "s");

    revoke(&server, "api", &[]);
    let refusal = server.api().call(&report("2", "/callback", &wake, &json!({"done": true})));
    is_refused(&refusal, 401, "UNAUTHORIZED");
}
