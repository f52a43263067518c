//! The pages of callers and feeds.

use serde_json::json;

use super::{await_none, await_text, check_width, click, open};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::tokens::{self, with};
use crate::harness::wait::until;

#[test]
#[ignore = "needs Chromium"]
fn an_operator_sees_a_feed_and_suspends_a_caller() {
    let issuer = Issuer::start();
    let server = tokens::start(&issuer, &[]);
    let backend = issuer.token("acme", &json!({}));
    let user = issuer.token("acme", &json!({"sub": "user:<b>a&b"}));
    let status = |token: &str, request: Request| server.api().call(&with(token, request)).status;
    let create = |token: &str| status(token, Request::post("/v1/sessions").json(&json!({})));
    assert_eq!(create(&user), 201);
    let request = Request::new("PUT", "/v1/stream/__ds/subscriptions/search");
    assert_eq!(status(&backend, request.json(&json!({"type": "feed"}))), 201);

    let page = &mut open(&server);
    click(page, "nav a", "Feeds");
    await_text(page, "td[data-name=Feed]", "search");
    page.await_true("/^[0-9]/.test(document.querySelector('td[data-name=Lag]').textContent)");
    check_width(page, "console-feeds");

    click(page, "nav a", "Callers");
    await_text(page, "td", "user:<b>a&b");
    click(page, "button[title*='user:']", "Suspend");
    until("the user is refused", || create(&user) != 201);
    assert_eq!(create(&backend), 201);
    await_text(page, "td[data-name=Refusals]", "suspended: 1");
    check_width(page, "console-callers");
    click(page, "button", "Resume");
    await_none(page, "button", "Resume");
    until("the user is served", || create(&user) == 201);
}
