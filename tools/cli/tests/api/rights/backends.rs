//! Backend tokens: who issues them, and when they stop working.

use std::fs;

use serde_json::json;

use super::{BACKENDS, Deployment, SECRET};
use crate::harness::http::{Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::operator::{left, refuses, run};
use crate::harness::server::Server;
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

const COMMAND: [&str; 5] = ["token", "--tenant", "acme", "--name", "api"];

/// Requests a token as the operator.
pub(super) fn request(server: &Server, query: &str) -> Response {
    let request = Request::post(&format!("/ops/tokens?{query}"));
    server.ops_api().call(&request.header("x-starcite-ops-token", &left(server, "ops-token")))
}

fn token(server: &Server, more: &[&str]) -> String {
    let (status, text) = run(server, &[&COMMAND, more].concat());
    assert_eq!(status, 0, "{text}");
    text.lines().next().unwrap().to_owned()
}

fn signed_with_secret(server: &Server, more: &str) -> String {
    let file = server.directory().join("settings.env");
    fs::write(&file, format!("{}={}\n{}=true\n{more}", SECRET.0, SECRET.1, BACKENDS.0)).unwrap();
    token(server, &["--env-file", file.to_str().unwrap()])
}

fn list(server: &Server, token: &str) -> Response {
    server.api().call(&with(token, Request::get("/v1/sessions")))
}

#[test]
fn a_backend_works_beside_a_hosted_issuer_of_users() {
    let deployment = Deployment::start(&[("STARCITE_AUTH_JWT_PRINCIPAL", "user")]);
    let (server, backend) = (&deployment.server, token(&deployment.server, &[]));
    let feed =
        Request::new("PUT", "/v1/stream/__ds/subscriptions/f").json(&json!({"type": "feed"}));
    assert_eq!(deployment.call(&deployment.backend, feed.clone()).status, 401);
    deployment.call(&backend, feed).expect(201);
    let issue = |kind: &str| {
        let principal = json!({"tenant_id": "acme", "id": "ann", "type": kind});
        let body = json!({"principal": principal, "scopes": ["session:read"]});
        deployment.call(&backend, Request::post("/v1/auth/issue").json(&body))
    };
    let user = issue("user").expect(200)["token"].as_str().unwrap().to_owned();
    list(server, &user).expect(200);

    issue("service").refused(400, "invalid_issue_request");
    list(server, &user.replace("scp1.", "scb1.")).refused(401, "unauthorized");
    let renewal = Request::post("/ops/tokens?tenant=acme&name=a&scopes=auth:issue&ttl_seconds=9");
    deployment.call(&backend, renewal).refused(401, "unauthorized");
}

#[test]
fn a_token_holds_within_its_scopes_until_it_expires_or_is_revoked() {
    let leeway = ("STARCITE_AUTH_JWT_LEEWAY_SECONDS", "0");
    let server = Server::start_with(&[("STARCITE_AUTH_MODE", "jwt"), SECRET, BACKENDS, leeway]);
    let brief = token(&server, &["--expires-in", "1s"]);
    list(&server, &signed_with_secret(&server, "")).expect(200);
    let salted = signed_with_secret(&server, "STARCITE_AUTH_PRINCIPAL_TOKEN_SALT=other");
    for refused in [&salted, "a.b.c", "scb1."] {
        list(&server, refused).refused(401, "unauthorized");
    }
    list(&server, &token(&server, &["--scopes", "session:append"])).refused(403, "forbidden_scope");
    for (query, field) in [
        ("name=a", "`tenant`"),
        ("tenant=t&name=a&scopes=all", "`scopes`"),
        ("tenant=t&name=a&scopes=auth:issue&ttl_seconds=18446744073709551615", "`ttl_seconds`"),
    ] {
        let refusal = request(&server, query).refused(400, "invalid_issue_request");
        assert!(refusal.to_string().contains(field), "{refusal}");
    }
    until("the token expires", || list(&server, &brief).text().contains("has expired"));
    for field in [r#""issued_to":"service:api""#, r#""credential":"backend_token""#] {
        until(field, || server.log().contains(field));
    }
    assert!(!server.log().contains("scb1."));

    let revoked = token(&server, &[]);
    list(&server, &revoked).expect(200);
    let suspend = ["ops", "suspend", "--tenant", "acme", "--principal", "service:api"];
    until("the name is suspended", || run(&server, &suspend).0 == 0);
    until("its token is revoked", || list(&server, &revoked).text().contains("caller_suspended"));
}

#[test]
fn a_server_without_the_setting_neither_issues_nor_accepts_them() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[SECRET]);
    refuses(&server, &COMMAND, BACKENDS.0);
    list(&server, &signed_with_secret(&server, "")).refused(401, "unauthorized");
}
