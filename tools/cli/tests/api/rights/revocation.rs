//! What `token revoke` ends, what it spares, and what `status` says about backend tokens.

use std::fs;
use std::process::Command;

use serde_json::json;

use super::backends::request;
use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::operator::{metric, refuses, run, says};
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::sse::Stream;
use crate::harness::tokens::{OWN_TOKENS, backend_token, list_status, revoke, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// A token of `service:api` in the form of 0.4.0, without an issue time. It expires in 2100.
const UNDATED: &str = "scb1.eyJ0ZW5hbnRfaWQiOiJhY21lIiwic3ViIjoiYXBpIiwic2NvcGVzIjpbInNlc3Npb\
    246cmVhZCJdLCJleHAiOjQxMDI0NDQ4MDB9.peEqJzHbLhdbT7P_Ehhg8xrTFVm-Tml-WnAEMnEzDwM";

/// The same with an issue time in 2099.
const POSTDATED: &str = "scb1.eyJ0ZW5hbnRfaWQiOiJhY21lIiwic3ViIjoiYXBpIiwic2NvcGVzIjpbInNlc3N\
    pb246cmVhZCJdLCJpYXRfdXMiOjQwNzA5MDg4MDAwMDAwMDAsImV4cCI6NDEwMjQ0NDgwMH0.YcHQ87ZA9sN5LkTBh\
    jDffzsXStSp3tdOPXsYwUDW0nk";

fn user_token(server: &Server, backend: &str) -> String {
    let user = json!({"tenant_id": "acme", "id": "ann", "type": "user"});
    let grant = json!({"principal": user, "scopes": ["session:read"], "session_ids": ["s"]});
    let issued = server.api().call(&with(backend, Request::post("/v1/auth/issue").json(&grant)));
    issued.expect(200)["token"].as_str().unwrap().to_owned()
}

#[test]
fn a_revocation_spares_later_tokens_and_outlasts_resume_and_restart() {
    let mut server = Server::start_with(&OWN_TOKENS);
    let (old, other) = (backend_token(&server, "api"), backend_token(&server, "other"));
    let query = "tenant=acme&name=api&scopes=auth:issue,session:read&ttl_seconds=3600";
    let issued = request(&server, query).expect(200);
    let [new, since] = ["token", "issued_at"].map(|field| issued[field].as_str().unwrap());
    // Both are later than the replacement, so only their origin tells them apart.
    let (of_old, of_new) = (user_token(&server, &old), user_token(&server, new));
    let tokens: [&str; 6] = [UNDATED, &old, &of_old, new, &of_new, &other];
    let statuses = |server: &Server| tokens.map(|token| list_status(server, token));
    let future = "--before=2100-01-01T00:00:00Z";
    refuses(&server, &["token", "revoke", "--tenant=acme", "--name=api", future], "`before`");
    assert_eq!(statuses(&server), [200; 6]);

    revoke(&server, "api", &["--before", since]);
    assert_eq!(statuses(&server), [401, 401, 401, 200, 200, 200]);
    until("it is audited", || server.log().contains(&format!(r#""before":"{since}""#)));
    revoke(&server, "api", &["--before", "2020-01-01T00:00:00Z"]);
    let resume = ["ops", "resume", "--tenant=acme", "--principal=service:api"];
    says(&server, &resume, "no caller is suspended");
    server.kill();
    server.run();
    assert_eq!(statuses(&server), [401, 401, 401, 200, 200, 200]);
    let line = format!("revoked: tokens of service:api of tenant acme before {since}");
    assert!(run(&server, &["ops", "callers"]).1.contains(&line));

    let file = server.directory().join("settings.env");
    fs::write(&file, format!("STARCITE_DATA_DIR={}\n", server.data().display())).unwrap();
    revoke(&server, "api", &["--env-file", file.to_str().unwrap()]);
    assert_eq!(statuses(&server), [401, 401, 401, 401, 401, 200]);
    assert_eq!(list_status(&server, &backend_token(&server, "api")), 200);
}

#[test]
fn live_readers_are_told_to_renew_a_revoked_token() {
    let server = Server::start_with(&OWN_TOKENS);
    let (api, backend) = (server.api(), backend_token(&server, "api"));
    api.call(&with(&backend, Request::post("/v1/sessions").json(&json!({"id": "s"})))).expect(201);
    let user = user_token(&server, &backend);
    let mut tail = Tail::open(server.address(), "s", &format!("access_token={user}")).unwrap();
    let mut stream =
        Stream::open(&server, &format!("/v1/sessions/s/tail?access_token={user}"), &[]);
    let mut phoenix = Phoenix::with(server.address(), &format!("vsn=2.0.0&token={user}"));
    assert_eq!(phoenix.join("1", "tail:s", &json!({}))["status"], "ok");

    revoke(&server, "api", &[]);
    assert_eq!(tail.closed(), (4001, "token_expired".to_owned()));
    let last = std::iter::from_fn(|| stream.line()).find(|line| line.starts_with("event: "));
    assert_eq!(last.as_deref(), Some("event: token_expired"));
    assert_eq!(phoenix.hear()[3], "token_expired");
    assert_eq!(phoenix.hear()[3], "phx_close");
    assert_eq!(phoenix.join("2", "tail:s", &json!({}))["response"]["reason"], "token_expired");

    let read = |token: &str| api.call(&with(token, Request::get("/v1/sessions/s")));
    assert_eq!(read(&user).refused(401, "unauthorized")["message"], "The token was revoked");
    read(&user_token(&server, &backend_token(&server, "api"))).expect(200);
}

#[test]
#[ignore = "needs Node.js"]
fn a_page_renews_its_token_and_continues() {
    let server = Server::start_with(&OWN_TOKENS);
    let mut page = Command::new("node");
    page.arg(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/api/rights/revocation.mjs"));
    page.arg(&server.binary).arg(format!("http://{}", server.address()));
    let output = page.env("STARCITE_DATA_DIR", server.data()).output().expect("there is Node.js");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn revoking_an_unseen_name_warns() {
    let server = Server::start_with(&OWN_TOKENS);
    assert_eq!(list_status(&server, &backend_token(&server, "api")), 200);
    until("it is counted", || run(&server, &["ops", "callers"]).1.contains("service:api"));
    for (name, warns) in [("api", false), ("apj", true)] {
        let (status, text) = run(&server, &["token", "revoke", "--tenant=acme", "--name", name]);
        assert_eq!((status, text.contains("check the spelling")), (0, warns), "{text}");
    }
}

#[test]
fn status_names_a_backend_with_an_expired_token_until_that_is_revoked() {
    let server = Server::start_with(&OWN_TOKENS);
    let query = "tenant=acme&name=billing&scopes=session:read&ttl_seconds=1";
    let issued = request(&server, query).expect(200);
    let is_named =
        || run(&server, &["status"]).1.contains("service:billing of tenant acme (expired");
    until("it expires", || list_status(&server, issued["token"].as_str().unwrap()) == 401);
    until("status names it", is_named);
    revoke(&server, "billing", &[]);
    until("status forgets it", || !is_named());
}

#[test]
fn a_token_from_the_future_is_refused_and_named_despite_a_revocation() {
    let server = Server::start_with(&OWN_TOKENS);
    revoke(&server, "api", &[]);
    let response = server.api().call(&with(POSTDATED, Request::get("/v1/sessions")));
    assert!(response.text().contains("issued in the future, at 2099-01-01T"), "{response:?}");
    response.refused(401, "unauthorized");
    assert_eq!(list_status(&server, &backend_token(&server, "api")), 200);

    let series = r#"starcite_problem{cause="backend_token_future"}"#;
    until(series, || metric(&server.api(), series) == 1.0);
    let (status, text) = run(&server, &["status"]);
    assert_eq!(status, 1, "{text}");
    assert!(text.contains("service:api of tenant acme (issued at 2099-01-01T"), "{text}");
    assert!(text.contains("revoke again after that time"), "{text}");
}

/// That release revokes nothing until it has recorded the protocol, which no other node does.
#[test]
#[ignore = "needs the last release"]
fn a_node_that_returns_to_the_last_release_keeps_and_takes_revocations() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&OWN_TOKENS));
    let mut cluster = cluster.started();
    let [before, after] = ["before", "after"].map(|name| backend_token(&cluster.nodes[0], name));
    revoke(&cluster.nodes[0], "before", &[]);

    cluster.stop(2);
    cluster.nodes[2].binary = services::released_binary();
    cluster.restart(2);
    assert_eq!(list_status(&cluster.nodes[2], &before), 401);
    revoke(&cluster.nodes[2], "after", &[]);
    for node in &cluster.nodes {
        until("it refuses the token", || list_status(node, &after) == 401);
    }
}

#[test]
#[ignore = "slow"]
fn a_node_needs_the_orders_and_the_clusters_key() {
    let mut cluster = Cluster::stopped(3);
    cluster.nodes.iter_mut().for_each(|node| node.add_environment(&OWN_TOKENS));
    let mut cluster = cluster.started();
    let leaked = backend_token(&cluster.nodes[0], "api");
    revoke(&cluster.nodes[0], "api", &[]);
    (0..3).for_each(|node| cluster.kill(node));
    let list = with(&leaked, Request::get("/v1/sessions"));
    let await_refusal = |node: &Server, text: &str| {
        until(text, || node.api().try_call(&list).is_ok_and(|it| it.text().contains(text)));
    };
    cluster.spawn(0);
    await_refusal(&cluster.nodes[0], "was revoked");
    cluster.kill(0);
    fs::remove_file(cluster.nodes[0].data().join("intent")).unwrap();
    cluster.spawn(0);
    await_refusal(&cluster.nodes[0], "has not read the cluster's revocations");
    assert_eq!(list_status(&cluster.nodes[0], &leaked), 503);

    cluster.nodes[2].add_environment(&[("STARCITE_AUTH_PRINCIPAL_TOKEN_SALT", "other")]);
    (1..3).for_each(|node| cluster.spawn(node));
    cluster.await_ready();
    assert_eq!(list_status(&cluster.nodes[0], &leaked), 401);
    let text = "different keys (one on a, b; another on c)";
    until(text, || run(&cluster.nodes[0], &["status"]).1.contains(text));
    let series = r#"starcite_problem{cause="signing_keys_differ"}"#;
    until(series, || metric(&cluster.nodes[2].api(), series) == 1.0);
}
