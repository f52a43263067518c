//! A cluster whose nodes have different authentication modes.

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::tokens::with;
use crate::harness::wait::until;

#[test]
fn an_open_node_reaches_nothing_through_one_that_requires_tokens() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    // The fourth node holds no data and forwards all requests.
    let mut cluster = Cluster::stopped(4);
    cluster.nodes[..3].iter_mut().for_each(|node| node.add_environment(&all));
    cluster.nodes.iter_mut().for_each(|node| node.spawn());
    let token = issuer.token("acme", &json!({}));
    let create = Request::post("/v1/sessions").json(&json!({"id": "secret"}));
    let create = with(&token, create);
    until("the others serve", || {
        let answer = cluster.nodes[0].api().try_call(&create);
        answer.is_ok_and(|answer| [201, 409].contains(&answer.status))
    });
    let others = |node: usize| {
        let (status, text) = run(&cluster.nodes[node], &["ops", "status"]);
        let status: Option<Value> =
            (status == 0).then(|| serde_json::from_str(&text).ok()).flatten();
        status.map(|status| status["nodes_of_other_auth_mode"].clone())
    };
    until("the others say so", || others(0) == Some(json!(["d"])));
    until("the open node says so", || others(3) == Some(json!(["a", "b", "c"])));
    for request in [
        Request::get("/v1/sessions/secret"),
        Request::get("/v1/sessions/secret/events"),
        Request::post("/v1/sessions/secret/append").json(&json!({"type": "t", "payload": {}})),
    ] {
        assert_eq!(cluster.nodes[3].api().call(&request).status, 503, "{request:?}");
    }
}
