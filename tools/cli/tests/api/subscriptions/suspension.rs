//! The operator lists the subscriptions of all tenants, and a suspension pauses their webhooks.

use serde_json::json;

use super::{Webhook, allowed, path, put};
use crate::harness::issuer::Issuer;
use crate::harness::operator::{ask, metric, run, says};
use crate::harness::server::Server;
use crate::harness::tokens::with;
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
