//! OpenAI's conversations at `/openai/v1`: a view of sessions for OpenAI's clients and its Agents
//! SDK. A conversation is a session, an item an event of the type `item`.

pub(crate) mod conversation;
mod index;
mod item;
mod items;
pub(crate) mod openapi;
pub(crate) mod routes;

use bytes::Bytes;
use http::{Problem, Reply, reply};
use hyper::Method;
use hyper::header::HeaderValue;
use model::error::CarriedOut;
use serde_json::json;

pub(crate) use index::ItemIndexes;

/// Whether a path belongs to this API.
pub(crate) fn is_path(path: &str) -> bool {
    path.strip_prefix("/openai/v1").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A problem in the form that OpenAI's clients read.
pub(crate) fn refusal(problem: &Problem, method: &Method) -> Reply {
    let (code, refusal) = (problem.code(), problem.refusal());
    let kind = match code.status() {
        429 => "rate_limit_error",
        500.. => "server_error",
        _ => "invalid_request_error",
    };
    let error =
        json!({"message": refusal.message, "type": kind, "param": null, "code": code.name()});
    let mut reply = reply::problem(problem);
    *reply.body_mut() = Bytes::from(json!({"error": error}).to_string()).into();
    // OpenAI's clients retry these by themselves. A retry does not resolve a conflict, and could
    // append items twice.
    let may_double = *method == Method::POST && code.carried_out() == CarriedOut::Unknown;
    if code.status() == 409 || may_double {
        reply.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
    }
    reply
}
