//! The operator lists the subscriptions of all tenants, and a suspension pauses their webhooks.

use serde_json::json;

use super::{Webhook, allowed, is_refused, path, put, report};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::{ask, metric, run, says};
use crate::harness::server::Server;
use crate::harness::tokens::{start, with};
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
    assert!(feeds[2]["lag_seconds"].is_u64() && feeds[1]["type"] == "webhook", "{feeds}");
    assert!(run(&server, &["ops", "feeds"]).1.contains("acme    service:new  feed"));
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
