//! A server that requires tokens, and requests that carry one.

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// The settings of a server that signs all its tokens.
pub(crate) const OWN_TOKENS: [(&str, &str); 3] = [
    ("STARCITE_AUTH_MODE", "jwt"),
    ("STARCITE_AUTH_BACKEND_TOKENS", "true"),
    ("SECRET_KEY_BASE", "a secret of more than thirty-two bytes"),
];

pub(crate) fn start(issuer: &Issuer, more: &[(&str, &str)]) -> Server {
    let environment = issuer.environment();
    let mut all: Vec<(&str, &str)> = environment.iter().map(|(k, v)| (*k, v.as_str())).collect();
    all.extend_from_slice(more);
    Server::start_as_wanted(&all)
}

pub(crate) fn with(token: &str, request: Request) -> Request {
    request.header("authorization", &format!("Bearer {token}"))
}

pub(crate) fn event(n: u64) -> Value {
    json!({"type": "content", "payload": {"n": n}, "producer_id": "p", "producer_seq": n})
}

/// A new token for a backend of the tenant `acme`.
pub(crate) fn backend_token(server: &Server, name: &str) -> String {
    let (status, text) = run(server, &["token", "--tenant", "acme", "--name", name]);
    assert_eq!(status, 0, "{text}");
    text.lines().next().expect("the token comes first").to_owned()
}

/// Revokes such tokens. Retries while the cluster is unavailable.
pub(crate) fn revoke(server: &Server, name: &str, more: &[&str]) {
    let words = [&["token", "revoke", "--tenant", "acme", "--name", name], more].concat();
    until("the revocation is recorded", || {
        let (status, text) = run(server, &words);
        assert!(status == 0 || text.contains("status 503"), "{text}");
        status == 0
    });
}

/// The status with which one node responds to a token's list.
pub(crate) fn list_status(server: &Server, token: &str) -> u16 {
    Api::new(server.address()).call(&with(token, Request::get("/v1/sessions"))).status
}
