//! The pages of callers and feeds.

use serde_json::json;

use super::{await_none, await_text, check_width, click, element, open};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::server::free_port;
use crate::harness::tokens::{self, with};
use crate::harness::wait::until;

#[test]
#[ignore = "needs Chromium"]
fn an_operator_sees_a_feed_and_suspends_a_caller() {
    let issuer = Issuer::start();
    let server = tokens::start(&issuer, &[("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")]);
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
    // The focus stays with its caller while another one overtakes that.
    let suspend = element("button[title*='user:<b>']", "Suspend");
    page.value(&format!("{suspend}.focus()"));
    let busy = issuer.token("acme", &json!({"sub": "user:busy"}));
    until("the rows have changed places", || {
        assert_eq!(create(&busy), 201);
        page.value("/user:busy.*user:<b>/.test(document.querySelector('#view').textContent)")
            == true
    });
    assert_eq!(page.value(&format!("document.activeElement === {suspend}")), true);
    page.value("document.activeElement.click()");
    until("the user is refused", || create(&user) != 201);
    assert_eq!(create(&backend), 201);
    await_text(page, "td[data-name=Refusals]", "suspended: 1");
    check_width(page, "console-callers");
    click(page, "button", "Resume");
    await_none(page, "button", "Resume");
    until("the user is served", || create(&user) == 201);

    // Nothing listens at this port. The feed has no batch, because it starts now.
    let origin = format!("http://127.0.0.1:{}", free_port());
    let webhook = json!({"url": format!("{origin}/secret")});
    let settings = json!({"type": "feed", "start": "now", "webhook": webhook});
    let request = Request::new("PUT", "/v1/stream/__ds/subscriptions/hook").json(&settings);
    assert_eq!(status(&issuer.token("other", &json!({})), request), 201);
    let code = run(&server, &["ops", "suspend", "--tenant", "other"]).0;
    assert_eq!(code, 0);
    click(page, "nav a", "Feeds");
    let cell = |name: &str| format!("tr:first-child td[data-name={name}]");
    await_text(page, &cell("State"), "What to do: Resume");
    await_text(page, &cell("Lag"), "unknown");
    await_text(page, &cell("Feed"), &origin);
    await_none(page, "main", "secret");
    check_width(page, "console-stopped-feed");
}
