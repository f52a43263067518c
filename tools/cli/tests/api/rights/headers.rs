//! Browsers do not run users' bytes, and shared caches do not store what needs credentials.

use serde_json::json;

use super::Deployment;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::tokens::with;

const PAGE: &str = "<script>alert(1)</script>";

#[test]
fn every_response_with_users_bytes_is_sandboxed() {
    let server = Server::start_with(&[]);
    let item = json!({"items": [{"role": "user", "content": PAGE}]});
    let message = json!({"message": {"role": "user", "parts": [{"type": "text", "text": PAGE}]}});
    let requests = [
        Request::new("PUT", "/v1/stream/page").header("content-type", "text/html").body(PAGE),
        Request::get("/v1/stream/page"),
        Request::get("/streams/page?offset=-1&live=long-poll"),
        Request::new("HEAD", "/v1/stream/page"),
        Request::post("/v1/stream/page")
            .header("stream-closed", "true")
            .header("producer-id", PAGE),
        Request::post("/v1/sessions").json(&json!({"id": "s", "title": PAGE})),
        Request::post("/v1/sessions/s").form("_method=PATCH&metadata[a]=b"),
        Request::post("/v1/sessions/s/append").json(&json!({"type": "t", "payload": PAGE})),
        Request::post("/openai/v1/conversations/s/items").json(&item),
        Request::get("/openai/v1/conversations/s/items"),
        Request::post("/v1/sessions/s/close"),
        Request::get("/v1/sessions"),
        Request::get("/v1/sessions/s"),
        Request::get("/v1/sessions/s/events"),
        Request::get("/v1/sessions/s/tail").header("accept", "text/event-stream"),
        Request::get("/v1/sessions?limit=%3Cscript%3E"),
        Request::new("PUT", "/v1/conversations/c").json(&json!({})),
        Request::post("/v1/conversations/c/messages").json(&message),
        Request::get("/v1/conversations/c/tail"),
        Request::get("/ops/events/s"),
    ];
    for request in requests {
        let response = server.api().call(&request);
        let policy = response.header("content-security-policy");
        assert_eq!(policy, Some("sandbox; default-src 'none'"), "{request:?}");
        assert_eq!(response.header("x-content-type-options"), Some("nosniff"), "{request:?}");
    }
    let page = server.api().get("/");
    let policy = page.header("content-security-policy").expect("the page has a policy");
    assert!(policy.contains("script-src 'self';") && !policy.contains("sandbox"), "{policy}");
}

#[test]
fn a_stream_is_public_only_without_credentials() {
    let check = |server: &Server, secret: &str, expected: &str| {
        let call = |request| server.api().call(&with(secret, request));
        assert_eq!(call(Request::new("PUT", "/v1/stream/s").json(&json!([1]))).status, 201);
        let first = call(Request::get("/v1/stream/s?offset=-1"));
        let tag = first.header("etag").expect("a page has a tag");
        let unchanged = call(Request::get("/v1/stream/s?offset=-1").header("if-none-match", tag));
        assert_eq!(unchanged.status, 304);
        let polled = call(Request::get("/v1/stream/s?offset=-1&live=long-poll"));
        for response in [&first, &unchanged, &polled] {
            let control = response.header("cache-control").expect("it says how it is cached");
            assert!(control.starts_with(expected), "{control}");
            assert_eq!(response.header("vary").is_some(), expected == "private");
        }
    };
    check(&Server::start_with(&[]), "unused", "public");
    let key = "k".repeat(32);
    check(&Server::start_with(&[("FASTPACA_API_KEY", &key)]), &key, "private");
    let deployment = Deployment::start(&[]);
    check(&deployment.server, &deployment.backend, "private");
}
