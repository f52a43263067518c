//! `delete --metadata` erases contexts and conversations, which no list has.

use serde_json::{Value, json};

use super::SECRET;
use crate::harness::cluster::Cluster;
use crate::harness::deletion::{AT_ONCE, has_text};
use crate::harness::http::Request;
use crate::harness::server::{Server, starcite};
use crate::harness::tokens::{OWN_TOKENS, backend_token, with};
use crate::harness::wait::until;
use crate::storage::test_archive::Ended;

const KEY: (&str, &str) = ("FASTPACA_API_KEY", "the-key");

fn status(server: &Server, request: Request) -> u16 {
    server.api().call(&with(KEY.1, request)).status
}

/// Creates a context or a conversation with one message.
fn create(server: &Server, path: &str, user: &Value, text: &str) {
    let settings = json!({"token_budget": 100, "metadata": {"user": user}});
    assert_eq!(status(server, Request::new("PUT", path).json(&settings)), 200);
    let message = json!({"message": {"role": "user", "parts": [{"type": "text", "text": text}]}});
    assert_eq!(status(server, Request::post(&format!("{path}/messages")).json(&message)), 201);
}

fn delete(server: &Server, pair: &str, environment: &[(&str, &str)]) -> Ended {
    let url = format!("http://{}", server.address());
    let words = ["delete", "--metadata", pair, "--yes", "--url", &url];
    Ended::of(starcite().args(words).envs(environment.iter().copied()))
}

#[test]
fn the_command_finds_them_on_disk_among_many_sessions() {
    let mut server = Server::start_with(&[AT_ONCE, ("STARCITE_NUM_GROUPS", "2")]);
    let paths: Vec<String> = (0..100)
        .map(|n| format!("/v1/{}/{n}", if n % 2 == 0 { "contexts" } else { "conversations" }))
        .collect();
    for path in &paths {
        create(&server, path, &json!("ann"), SECRET);
        server.api().session("between");
    }
    create(&server, "/v1/contexts/number", &json!(7), "seven");
    create(&server, "/v1/contexts/other", &json!("bob"), "his own");
    assert_eq!(status(&server, Request::new("DELETE", &paths[1])), 204);
    server.api().flush();
    server.kill();
    server.run();

    assert_eq!(delete(&server, "user=ann", &[]).says(0, "deleted_at").output.lines().count(), 100);
    delete(&server, "user=7", &[]).says(0, "number");
    for path in paths.iter().map(String::as_str).chain(["/v1/contexts/number"]) {
        assert_eq!(status(&server, Request::get(path)), 404, "{path}");
    }
    assert_eq!(status(&server, Request::get("/v1/contexts/other")), 200);
    (0..100).for_each(|id| drop(server.api().await_erased(&id.to_string())));
    assert!(!has_text(server.data(), SECRET));
}

#[test]
fn beside_tokens_the_api_key_erases_them_and_no_session() {
    let server = Server::start_with(&[&OWN_TOKENS[..], &[AT_ONCE, KEY]].concat());
    let (api, backend) = (server.api(), backend_token(&server, "app"));
    for (id, user) in [("chat", "ann"), ("stays", "bob")] {
        let session = json!({"id": id, "metadata": {"user": user}});
        api.call(&with(&backend, Request::post("/v1/sessions").json(&session))).expect(201);
    }
    create(&server, "/v1/conversations/old", &json!("ann"), SECRET);
    let token = ("STARCITE_TOKEN", backend.as_str());
    delete(&server, "user=ann", &[token]).says(1, "set FASTPACA_API_KEY").says(1, "\"chat\"");

    let erase = |path: &str| status(&server, Request::post(&format!("/v1/{path}")));
    for path in [
        "contexts/stays/erase",
        "contexts/chat/erase",
        "contexts/old/erase",
        "conversations/old/erase?created_at=2020-01-01T00:00:00Z",
    ] {
        assert_eq!(erase(path), 404, "{path}");
    }
    assert_eq!(erase("conversations/old/erase?dry_run=true"), 400);
    let request = || Request::post("/v1/conversations/old/erase");
    assert_eq!(status(&server, request().json(&json!({"dry_run": true}))), 400);
    assert_eq!(status(&server, request().header("if-match", "\"9\"")), 400);
    api.call(&with(&backend, Request::get("/v1/sessions/stays"))).expect(200);

    delete(&server, "user=ann", &[token, KEY]).says(0, "\"old\"");
    let again = with(KEY.1, Request::post("/v1/conversations/old/erase"));
    until("it is erased", || api.call(&again).expect(200)["erased_at"].is_string());
    assert!(!has_text(server.data(), SECRET));
}

#[test]
fn a_token_finds_none_where_no_key_opens_them() {
    let server = Server::start_with(&OWN_TOKENS);
    let token = backend_token(&server, "app");
    delete(&server, "user=ann", &[("STARCITE_TOKEN", &token)]).says(0, "no session has");
}

#[test]
#[ignore = "slow"]
fn a_node_searches_the_groups_of_which_it_has_no_replica() {
    let cluster = Cluster::stopped(4).started();
    let paths: Vec<String> = (0..40).map(|n| format!("/v1/contexts/{n}")).collect();
    paths.iter().for_each(|path| create(&cluster.nodes[0], path, &json!("ann"), SECRET));
    // A replica declines a search while it is behind or busy.
    let mut receipts = String::new();
    until("the command succeeds", || {
        let Ended { status, output, errors } = delete(&cluster.nodes[3], "user=ann", &[]);
        assert!(status == Some(0) || errors.contains("status 503"), "{errors}");
        receipts += &output;
        status == Some(0)
    });
    assert!(receipts.contains("deleted_at"), "{receipts}");
    for path in &paths {
        assert_eq!(status(&cluster.nodes[1], Request::get(path)), 404, "{path}");
    }
}
