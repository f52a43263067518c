//! Moving sessions to another tenant: the operator's commands, and who has access afterwards.

use std::sync::Arc;

use serde_json::{Value, json};

use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::{run, says};
use crate::harness::server::{Server, free_port};
use crate::harness::session::Api;
use crate::harness::tokens::{event, with};
use crate::harness::ws::Tail;

#[test]
fn a_move_holds_on_every_node_at_once() {
    let issuer = Issuer::start();
    let cluster = issuer.cluster();
    let nodes: Vec<Api> = cluster.nodes.iter().map(Server::api).collect();
    let tokens = ["old", "new"].map(|tenant| issuer.token(tenant, &json!({})));
    let create = Request::post("/v1/sessions").json(&json!({"id": "s"}));
    nodes[0].call(&with(&tokens[0], create)).expect(201);
    let row = Request::get("/v1/sessions/s");
    for round in 0..6 {
        let (owner, other) = (&tokens[round % 2], &tokens[(round + 1) % 2]);
        let mut tails: Vec<Tail> = nodes
            .iter()
            .map(|node| {
                node.call(&with(owner, row.clone())).expect(200);
                node.call(&with(other, row.clone())).refused(403, "forbidden_tenant");
                let query = format!("cursor={round}&access_token={owner}");
                Tail::open(node.address(), "s", &query).expect("it is opened")
            })
            .collect();
        let to = ["new", "old"][round % 2];
        let words = ["ops", "move-sessions", "--session", "s", "--to", to];
        says(&cluster.nodes[round % 3], &words, &format!("1 sessions moved to {to}"));
        let append = Request::post("/v1/sessions/s/append").json(&event(round as u64 + 1));
        for node in &nodes {
            node.call(&with(owner, append.clone())).refused(403, "forbidden_tenant");
            node.call(&with(owner, row.clone())).refused(403, "forbidden_tenant");
            node.call(&with(other, row.clone())).expect(200);
        }
        nodes[round % 3].call(&with(other, append)).expect(201);
        for tail in &mut tails {
            assert_ne!(tail.closed().0, 1000, "the old tenant's tails end without the new event");
        }
    }
}

#[test]
fn sessions_created_without_tokens_are_given_to_a_tenant() {
    let issuer = Issuer::start();
    let mut server = Server::start();
    let api = server.api();
    for n in 0..70 {
        let id = format!("s{n:02}");
        api.post("/v1/sessions", &json!({"id": id})).expect(201);
        if n % 7 == 0 {
            api.post(&format!("/v1/sessions/{id}/archive"), &json!({})).expect(200);
        }
    }
    let theirs = json!({"id": "theirs", "creator_principal": {"tenant_id": "other", "id": "x", "type": "user"}});
    api.post("/v1/sessions", &theirs).expect(201);
    assert_eq!(server.terminate().code(), Some(0));
    let environment = issuer.environment();
    let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    server.add_environment(&all);
    server.run();
    let api = server.api();
    let list = with(
        &issuer.token("acme", &json!({})),
        Request::get("/v1/sessions?archived=all&limit=1000"),
    );
    let count = || api.call(&list).expect(200)["sessions"].as_array().map(Vec::len);
    assert_eq!(count(), Some(0));
    let words = ["ops", "move-sessions", "--from", "service", "--to", "acme"];
    says(&server, &words, "70 sessions moved to acme");
    says(&server, &words, "0 sessions moved to acme");
    assert_eq!(count(), Some(70));
    let foreign = with(&issuer.token("other", &json!({})), Request::get("/v1/sessions/theirs"));
    api.call(&foreign).expect(200);
    let (status, why) = run(&server, &["ops", "move-sessions", "--session", "none", "--to", "a"]);
    assert!(status == 1 && why.contains("session_not_found"), "{why}");
    api.call(&Request::post("/ops/sessions/move?from=acme&to=b")).refused(401, "unauthorized");
}

#[test]
fn metrics_name_tenants_at_the_operators_port_alone() {
    let issuer = Issuer::start();
    let environment = issuer.environment();
    let all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    let port = free_port().to_string();
    let directory = Arc::new(Directory::new());
    let data = directory.path().join("data");
    let mut apart = Server::stopped(directory, data);
    apart.add_environment(&[&all[..], &[("STARCITE_OPS_PORT", &port)]].concat());
    apart.set_ops_port(port.parse().expect("it is one"));
    apart.run();
    let together = Server::start_with(&all);
    for server in [&apart, &together] {
        for (tenant, events) in [("acme", 2), ("umbrella", 3)] {
            let (token, id) = (issuer.token(tenant, &json!({})), format!("of-{tenant}"));
            let call = |path: &str, body: &Value| {
                server.api().call(&with(&token, Request::post(path)).json(body)).expect(201)
            };
            call("/v1/sessions", &json!({"id": id}));
            for n in 1..=events {
                call(&format!("/v1/sessions/{id}/append"), &event(n));
            }
        }
    }
    let count = |server: &Server, tenant: &str| -> Option<u64> {
        let text = server.ops_api().get("/metrics").text();
        let series = format!("starcite_events_append_total{{tenant_id=\"{tenant}\"}} ");
        text.lines().find_map(|line| line.strip_prefix(&series)?.parse().ok())
    };
    assert_eq!((count(&apart, "acme"), count(&apart, "umbrella")), (Some(2), Some(3)));
    assert_eq!((count(&together, "service"), count(&together, "acme")), (Some(5), None));
}
