//! Members with the names that `serde_json` reserves for itself are members like all others.

use std::sync::atomic::Ordering;

use serde_json::json;
use tungstenite::Message;

use super::odd::values::nested_texts;
use super::odd::{Webhook, assert_lives, unsigned};
use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::unique;
use crate::harness::tokens::{self, with};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// So many texts overflow a core's stack, and fit into 64 KiB.
const TEXTS: usize = 56;

#[test]
fn a_token_and_a_request_for_one_are_refused() {
    let issuer = Issuer::start();
    let server = tokens::start(&issuer, &[("SECRET_KEY_BASE", &"secret".repeat(8))]);
    let token = unsigned(&nested_texts(TEXTS));
    server.api().call(&with(&token, Request::get("/v1/sessions"))).refused(401, "unauthorized");

    let token = issuer.token("acme", &json!({}));
    let request = Request::post("/v1/auth/issue").json_text(nested_texts(TEXTS));
    server.api().call(&with(&token, request)).refused(400, "invalid_json");
    assert_lives(&server);
}

#[test]
fn a_join_ignores_them() {
    let server = Server::shared();
    let id = server.api().session("private-names");
    let stream = std::net::TcpStream::connect(server.address()).unwrap();
    let mut socket = Tail::at(stream, "/v1/socket/websocket?vsn=2.0.0").unwrap();
    for topic in ["lifecycle".to_owned(), format!("tail:{id}")] {
        let join = format!(r#"["1","1","{topic}","phx_join",{}]"#, nested_texts(TEXTS));
        socket.send(Message::text(join)).unwrap();
        // The shared server reports the changes of other tests meanwhile.
        let reply = std::iter::repeat_with(|| socket.json()).find(|it| it[3] == "phx_reply");
        assert_eq!(reply.unwrap()[4]["status"], "ok");
    }
}

#[test]
fn a_subscription_and_its_webhook_may_have_them() {
    let server = Server::start_with(&[("STARCITE_WEBHOOK_ALLOW", "127.0.0.1")]);
    let api = server.api();
    let webhook = Webhook::start(|| nested_texts(TEXTS).replacen('{', r#"{"done":true,"#, 1));
    let own = format!(r#"{{"type":"webhook","pattern":"*","webhook":{{"url":"{}"}},"#, webhook.url);
    let target = "/v1/stream/__ds/subscriptions/mails";
    let request = Request::new("PUT", target).json_text(nested_texts(TEXTS).replacen('{', &own, 1));
    assert_eq!(api.call(&request).status, 201);

    let created = api.call(&Request::new("PUT", "/v1/stream/mail").json(&json!([1])));
    let end = created.header("stream-next-offset").unwrap();
    until("the response acknowledges the message", || {
        webhook.calls.load(Ordering::Relaxed) > 0 && api.get(target).text().contains(end)
    });
    assert_lives(&server);
}

#[test]
fn a_parameter_may_have_them() {
    let server = Server::shared();
    let target = format!("/v1/contexts/{}", unique("private-names"));
    server.api().call(&Request::new("PUT", &target).json(&json!({"token_budget": 9}))).expect(200);
    let message = json!({"message": {"role": "user", "parts": [{"type": "text", "text": "a"}]}});
    for name in ["Number", "RawValue"] {
        let target = format!("{target}/messages?a[$serde_json::private::{name}]=x");
        server.api().post(&target, &message).expect(201);
    }
}

#[test]
fn inspect_shows_them_in_metadata() {
    let mut server = Server::start_with(&[("STARCITE_SHARDS", "1"), ("STARCITE_CORES", "1")]);
    let metadata = json!({"a": {"$serde_json::private::Number": "x"}});
    let body = json!({"id": "inspected", "metadata": metadata});
    assert_eq!(server.api().post("/v1/sessions", &body).status, 201);
    server.api().flush();
    server.terminate();
    let (status, text) = run(&server, &["inspect", "session", "inspected"]);
    assert!(status == 0 && text.contains(&format!("\"metadata\":{metadata}")), "{text}");
}
