//! Tests the status, headers and body of responses.

use expect_test::{Expect, expect};
use hyper::HeaderMap;
use hyper::body::Body;
use hyper::header::{ACCESS_CONTROL_REQUEST_HEADERS, HeaderValue};
use model::error::Code;

use crate::headers::takes_json;
use crate::reply::{self, Reply};
use crate::sse;

/// Status, headers ordered by name, body.
fn show(mut reply: Reply) -> String {
    let mut lines: Vec<String> = reply
        .headers()
        .iter()
        .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
        .collect();
    lines.sort();
    let mut body = Vec::new();
    let length = reply.body().size_hint().exact().unwrap();
    let mut cx = std::task::Context::from_waker(std::task::Waker::noop());
    while let std::task::Poll::Ready(Some(Ok(frame))) =
        std::pin::Pin::new(reply.body_mut()).poll_frame(&mut cx)
    {
        body.extend(frame.into_data().unwrap());
    }
    assert_eq!(body.len() as u64, length);
    let body = String::from_utf8(body).unwrap();
    format!("{} {}\n{body}", reply.status().as_u16(), lines.join("; "))
}

fn check(reply: Reply, expected: Expect) {
    expected.assert_eq(&show(reply));
}

#[test]
fn problems_have_the_texts_of_the_contract() {
    check(
        reply::problem(&Code::NotFound.into()),
        expect![[r#"
            404 content-type: application/json; charset=utf-8
            {"error":"not_found","message":"Nothing is served at this path, or not with this method"}"#]],
    );
    check(
        reply::problem(&Code::SessionNotFound.into()),
        expect![[r#"
            404 content-type: application/json; charset=utf-8
            {"error":"session_not_found","message":"Session was not found"}"#]],
    );
    check(
        reply::problem(&Code::RaftTimeout.into()),
        expect![[r#"
            503 content-type: application/json; charset=utf-8; retry-after: 1
            {"error":"raft_timeout","message":"Cluster request timed out"}"#]],
    );
    check(
        reply::problem(&Code::EventStoreBackpressure.into()),
        expect![[r#"
            429 content-type: application/json; charset=utf-8; retry-after: 1
            {"error":"event_store_backpressure","message":"Node is backpressuring writes due to event-store capacity"}"#]],
    );
    check(
        reply::problem(&Code::InvalidJson.into()),
        expect![[r#"
            400 content-type: application/json; charset=utf-8
            {"error":"invalid_json","message":"Request body is not a JSON object"}"#]],
    );
    check(
        reply::problem(&Code::PayloadTooLarge.into()),
        expect![[r#"
            413 connection: close; content-type: application/json; charset=utf-8
            {"error":"payload_too_large","message":"Request is too large"}"#]],
    );
}

#[test]
fn a_browser_reconnects_if_that_helps() {
    for code in Code::ALL {
        let shown = show(sse::problem(&(*code).into()));
        let passes = matches!(code.status(), 429 | 503);
        assert_eq!(shown.starts_with("200 "), passes, "{shown}");
        assert_eq!(shown.ends_with("\nretry: 1000\n\n"), passes, "{shown}");
    }
    let mut reply = sse::problem(&Code::RaftUnavailable.into());
    reply::complete(&mut reply);
    assert_eq!(reply.headers()["cache-control"], "no-store, no-cache, no-transform");
}

#[test]
fn every_code_has_a_response() {
    for code in Code::ALL {
        let reply = reply::problem(&(*code).into());
        assert_eq!(reply.status().as_u16(), code.status());
        let forbids = code.name().starts_with("forbidden")
            || matches!(code, Code::Unauthorized | Code::CallerSuspended);
        assert_eq!(matches!(code.status(), 401 | 403), forbids, "{code:?}");
    }
}

#[test]
fn a_preflight_echoes_the_headers_asked_for() {
    let mut asked = HeaderMap::new();
    let headers = HeaderValue::from_static("authorization, content-type");
    asked.insert(ACCESS_CONTROL_REQUEST_HEADERS, headers);
    let mut reply = reply::preflight(&asked);
    reply::complete(&mut reply);
    check(
        reply,
        expect![[r#"
            204 access-control-allow-headers: authorization, content-type; access-control-allow-methods: GET,POST,PUT,PATCH,DELETE,OPTIONS; access-control-allow-origin: *; access-control-expose-headers: *; access-control-max-age: 86400; cache-control: no-store
        "#]],
    );
}

#[test]
fn accept_need_not_be_sent_but_is_heeded() {
    let takes = |accept: &str| {
        let mut headers = HeaderMap::new();
        headers.insert("accept", HeaderValue::from_str(accept).unwrap());
        takes_json(&headers)
    };
    assert!(takes_json(&HeaderMap::new()));
    for accept in [
        "*/*",
        "application/json",
        "Application/JSON; q=0.5",
        "text/html, application/json;q=0.1",
        "application/*",
        "text/html,*/*;q=0.8",
    ] {
        assert!(takes(accept), "{accept}");
    }
    for accept in ["text/html", "application/jsonx", "text/*", "application/xml"] {
        assert!(!takes(accept), "{accept}");
    }
}
