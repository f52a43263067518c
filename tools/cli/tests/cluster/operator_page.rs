//! The operator's page, as an operator uses it.

use serde_json::json;

use crate::harness::browser::Browser;
use crate::harness::cluster::Cluster;
use crate::harness::operator::left;
use crate::harness::wait::until;

#[test]
fn an_operator_finds_reads_and_drains() {
    let cluster = Cluster::start();
    let (node, api) = (&cluster.nodes[0], cluster.nodes[0].api());
    for (id, title) in [("ses_sky", "The sky"), ("ses_sea", "The sea")] {
        api.post("/v1/sessions", &json!({"id": id, "title": title})).expect(201);
    }
    let said = |text: &str| json!({"type": "token", "payload": {"text": text}});
    let path = "/v1/sessions/ses_sky/append";
    api.post(path, &json!({"events": [said("Blue "), said("light")]})).expect(201);

    let mut page =
        Browser::open(&format!("{}/#{}", left(node, "ops-address"), left(node, "ops-token")));
    page.await_true("document.querySelector('#verdict').textContent === 'healthy'");
    // The newest activity is first.
    let first = "document.querySelector('#sessions button')";
    page.await_true(&format!("{first}?.textContent === 'ses_sky'"));
    page.value(&format!("{first}.click()"));
    // The parts of an answer are read as one text.
    page.await_true("document.querySelector('#events li')?.textContent.endsWith('Blue light')");
    page.picture("operator");
    page.value("document.querySelector('#session').value = 'sea'");
    page.value("document.querySelector('#session').dispatchEvent(new Event('input'))");
    page.await_true(&format!("{first}?.textContent === 'ses_sea'"));

    page.value("window.confirm = () => true");
    page.value("[...document.querySelectorAll('#nodes button')].at(-1).click()");
    page.await_true(
        "[...document.querySelectorAll('#nodes button')].at(-1).textContent === 'Undrain'",
    );
    page.value("[...document.querySelectorAll('#nodes button')].at(-1).click()");
    until("no node is drained", || {
        page.value("[...document.querySelectorAll('#nodes button')].every(it => it.textContent === 'Drain')")
            == json!(true)
    });
}
