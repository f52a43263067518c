//! A connection remembers its last token. Its requests must get the same responses as without that.

use std::io::Write;
use std::thread;

use serde_json::json;

use crate::harness::http::{Connection, Request};
use crate::harness::issuer::{Issuer, Serve, now};
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

fn list(token: &str) -> Request {
    with(token, Request::get("/v1/sessions"))
}

#[test]
fn a_remembered_token_serves_no_other_request() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let (token, foreign) = (issuer.token("acme", &json!({})), issuer.token("other", &json!({})));
    let create = with(&token, Request::post("/v1/sessions")).json(&json!({"id": "s"}));
    server.api().call(&create).expect(201);
    let tail = Request::get(&format!("/v1/sessions/s/tail?access_token={token}"));
    let cases = [
        (Request::get("/v1/sessions"), 401),
        (list(&token[..token.len() - 4]), 401),
        (list(&format!("{}AAAAAAAA", &token[..token.len() - 8])), 401),
        (with(&token, list(&token)), 401),
        (with(&token, tail.upgrade()), 401),
        (with(&token, Request::get("/v1/socket//websocket/").upgrade()), 403),
        (with(&foreign, Request::get("/v1/sessions/s")), 403),
        (with(&token, Request::get("/v1/sessions/s")), 200),
    ];
    for (request, status) in cases {
        let mut connection = Connection::open(server.address()).unwrap();
        connection.call(&list(&token)).unwrap().expect(200);
        assert_eq!(connection.call(&request).unwrap().status, status, "{request:?}");
    }
}

#[test]
fn a_remembered_token_ends_with_its_expiry_and_with_its_key() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_AUTH_JWKS_REFRESH_MS", "300")]);
    let mut connection = Connection::open(server.address()).unwrap();
    let mut status = |token: &str| connection.call(&list(token)).unwrap().status;
    let mut brief = String::new();
    until("a token is used in time", || {
        brief = issuer.token("acme", &json!({"exp": now() + 1}));
        status(&brief) == 200
    });
    until("the token has expired", || status(&brief) == 401);

    let lasting = issuer.token("acme", &json!({}));
    until("the token is accepted", || status(&lasting) == 200);
    issuer.serve(Serve::Document(issuer.document(&[1])));
    until("its key is withdrawn", || status(&lasting) == 401);
}

#[test]
fn a_pipe_that_never_pauses_ends_with_its_token() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let create = with(&issuer.token("acme", &json!({})), Request::post("/v1/sessions"));
    server.api().call(&create.json(&json!({"id": "s"}))).expect(201);
    let token = issuer.token("acme", &json!({"exp": now() + 1}));
    let head = format!(
        "POST /v1/sessions/s/append?type=t HTTP/1.1\r\nhost: x\r\nauthorization: Bearer {token}\r\n\
         content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n"
    );
    let mut connection = Connection::open(server.address()).unwrap();
    connection.send(head.as_bytes()).unwrap();
    let mut upload = connection.stream().try_clone().unwrap();
    let lines = format!("{{\"text\":\"{}\"}}\n", "a".repeat(100)).repeat(100);
    let chunk = format!("{:x}\r\n{lines}\r\n", lines.len());
    thread::spawn(move || while upload.write_all(chunk.as_bytes()).is_ok() {});
    assert_eq!(connection.receive("POST").unwrap().status, 401);
}
