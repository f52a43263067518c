//! Which web pages can use a server.

use serde_json::json;

use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::tokens::{OWN_TOKENS, backend_token, with};

const FOREIGN: &str = "https://news.example";

/// What a page would send to each API, and the status of success. `diary` is a session.
fn requests() -> [(Request, u16); 9] {
    [
        (Request::get("/v1/sessions"), 200),
        (Request::get("/v1/sessions/diary/events"), 200),
        (Request::get("/v1/sessions/diary/tail").upgrade(), 101),
        (Request::get("/v1/socket/websocket?vsn=2.0.0").upgrade(), 101),
        (
            Request::post("/v1/sessions/diary/append").json(&json!({"type": "t", "payload": {}})),
            201,
        ),
        (Request::new("PUT", "/v1/contexts/c").json(&json!({"token_budget": 1000})), 200),
        (Request::post("/openai/v1/conversations").json(&json!({})), 200),
        (Request::get("/metrics"), 200),
        (Request::get("/"), 200),
    ]
}

#[test]
fn a_server_without_tokens_refuses_the_pages_of_other_sites() {
    let server = Server::start_with(&[("STARCITE_ALLOWED_ORIGINS", "https://chat.intranet")]);
    let api = server.api();
    api.post("/v1/sessions", &json!({"id": "diary"})).expect(201);
    let deletion = Request::new("DELETE", "/v1/sessions/diary");
    for origin in [FOREIGN, "null"] {
        for request in requests().map(|(request, _)| request).into_iter().chain([deletion.clone()])
        {
            let response = api.call(&request.clone().header("origin", origin));
            response.refused(403, "forbidden_origin");
            assert!(response.text().contains("STARCITE_ALLOWED_ORIGINS"), "{request:?}");
        }
    }
    assert_eq!(api.events("diary").len(), 0);

    for origin in ["http://localhost:3000", "https://chat.intranet"] {
        for (request, status) in requests() {
            let response = server.api().call(&request.clone().header("origin", origin));
            assert_eq!(response.status, status, "{origin}: {request:?}");
        }
    }
}

#[test]
fn a_server_with_tokens_accepts_every_origin() {
    let server = Server::start_with(&OWN_TOKENS);
    let token = backend_token(&server, "api");
    let request = Request::get("/v1/sessions").header("origin", FOREIGN);
    let response = server.api().call(&with(&token, request));
    response.expect(200);
    response.is_readable_from_any_origin();
}
