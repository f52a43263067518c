//! A server that requires tokens, and requests that carry one.

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;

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
