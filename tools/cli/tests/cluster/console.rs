//! The console in Chromium, as an operator uses it. `status` tests it during failures.

mod callers;
mod sessions;
mod sources;

use serde_json::json;

use crate::harness::browser::Browser;
use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::operator::left;
use crate::harness::server::Server;
use crate::harness::session::numbered;

fn open(server: &Server) -> Browser {
    let address = format!("{}/#{}", left(server, "ops-address"), left(server, "ops-token"));
    let mut page = Browser::open(&address);
    await_text(&mut page, "#node", "Served by");
    page.value("window.confirm = () => true");
    page
}

/// An expression for the first element that matches a selector and contains a text.
fn element(selector: &str, text: &str) -> String {
    let all = format!("[...document.querySelectorAll({})]", json!(selector));
    format!("{all}.find(it => it.textContent.includes({}))", json!(text))
}

fn await_text(page: &mut Browser, selector: &str, text: &str) {
    page.await_true(&format!("Boolean({})", element(selector, text)));
}

fn await_none(page: &mut Browser, selector: &str, text: &str) {
    page.await_true(&format!("!{}", element(selector, text)));
}

fn click(page: &mut Browser, selector: &str, text: &str) {
    page.await_true(&format!("({}.click(), true)", element(selector, text)));
}

/// Types into an input, and submits its form.
fn submit(page: &mut Browser, selector: &str, text: &str) {
    let input = element(selector, "");
    page.await_true(&format!("({input}.value = {text:?}, {input}.form.requestSubmit(), true)"));
}

/// The window is narrow.
fn check_width(page: &mut Browser, name: &str) {
    page.await_true("document.documentElement.scrollWidth <= innerWidth");
    page.picture(name);
}

#[test]
#[ignore = "needs Chromium"]
fn an_operator_signs_in_sees_the_load_and_drains_a_node() {
    let mut cluster = Cluster::start();
    for session in cluster.sessions(3) {
        let append = Request::post(&format!("/v1/sessions/{session}/append"));
        cluster.nodes[2].api().call_retrying(&append.json(&numbered("writer", 1))).expect(201);
    }
    let node = &cluster.nodes[0];
    let page = &mut open(node);
    assert_eq!(page.value("location.hash"), "#/", "the token has left the address");
    click(page, "button", "Sign out");
    submit(page, "#token", "wrong \u{20ac}");
    await_text(page, "#login:not([hidden])", "does not accept this token");
    submit(page, "#token", &left(node, "ops-token"));

    click(page, "nav a", "Nodes");
    await_text(page, "td[data-name=CPU]", "%");
    check_width(page, "console-nodes");
    click(page, "#nodes tr:last-child button", "Drain");
    await_text(page, "#nodes tr:last-child", "draining");
    click(page, "#nodes button", "Undrain");
    await_none(page, "#nodes", "draining");

    click(page, "nav a", "Overview");
    await_text(page, ".tiles", "3 / 3");
    await_text(page, ".chart .u-value", "/s");
    await_text(page, ".tiles", "Open tails0");
    check_width(page, "console-overview");

    import(page, "format");
    assert_eq!(page.value("[0.25, 1000, 2500].map(latency)"), json!(["0.25 ms", "1 s", "2.5 s"]));
    dead_nodes_keep_their_past_or_are_named(&mut cluster, page);
}

/// Makes the exports of one of the page's modules global.
fn import(page: &mut Browser, module: &str) {
    let assign = format!("it => Object.assign(window, it, {{ imported: '{module}' }})");
    page.value(&format!("import('/console/{module}.js').then({assign})"));
    page.await_true(&format!("window.imported === '{module}'"));
}

fn dead_nodes_keep_their_past_or_are_named(cluster: &mut Cluster, page: &mut Browser) {
    const CHART_HAS_C: &str =
        "recall([{ node: 'c' }], 'ten_seconds').points.flat().some(([events]) => events > 0)";
    import(page, "history");
    page.await_true(CHART_HAS_C);
    cluster.kill(1);
    cluster.kill(2);
    await_text(page, ".tiles", "Groups with a leader0 /");
    await_text(page, "#nodes tr:last-child [data-name='Groups led']", "\u{2013}");
    assert_eq!(page.value(CHART_HAS_C), true);

    page.reload();
    await_text(page, ".notice", "The charts lack node c, which sends no report.");
    check_width(page, "console-dead-nodes");
}
