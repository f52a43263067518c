//! Streams as models and gateways really send them, and as browsers and apps really read them.

mod characters;
mod run_events;

use serde_json::{Value, json};

use crate::harness::http::{Request, Response};
use crate::harness::server::Server;
use crate::harness::session::Api;
use crate::harness::sse::Stream;

/// Pipes server-sent events into a session.
fn pipe(api: &Api, session: &str, query: &str, body: &str) -> Response {
    let request = Request::post(&format!("/v1/sessions/{session}/append?{query}"));
    api.call(&request.header("content-type", "text/event-stream").body(body))
}

fn payloads(api: &Api, session: &str, query: &str) -> Value {
    let page = api.get(&format!("/v1/sessions/{session}/events?view=payload&{query}"));
    page.expect(200)["events"].take()
}

#[test]
fn a_providers_error_is_refused_with_its_text_and_does_not_close() {
    let server = Server::shared();
    let api = server.api();
    let error = json!({"error": {"message": "Quota exceeded", "code": 429}});
    for failure in [
        error.to_string(),
        format!("{error:#}\n"),
        format!("{:#}", json!([error])),
        format!("error: {error}\n\ndata: [DONE]\n\n"),
        format!("data: [{error}]\n\n"),
        "event: error\ndata: Quota exceeded\n\n".to_owned(),
        "data: Quota exceeded\n\n".to_owned(),
    ] {
        let id = api.session("provider-error");
        let body = format!("data: {{\"text\":\"Blue\"}}\n\n{failure}");
        let refused = pipe(&api, &id, "type=token&close=true", &body).expect(400);
        assert!(refused["message"].as_str().unwrap().contains("Quota exceeded"), "{refused}");
        assert_eq!((&refused["events"], &refused["line"]), (&json!(1), &json!(2)), "{refused}");
        assert_ne!(api.row(&id)["closed"], true);
    }
}

#[test]
fn keep_alives_are_skipped_and_data_after_the_end_is_reported() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("keep-alive");
    let body = "\u{feff}data: : keepalive\n\ndata: null\n\nevent: ping\ndata: alive\n\n\
                data: {\"type\":\"ping\"}\n\ndata: {\"text\":\"Blue\"}\n\n\
                data: [DONE]\n\ndata: [DONE]\n\ndata: {\"cost\":1}\n\n";
    let taken = json!({"first_seq": 1, "last_seq": 2, "events": 2, "after_done": "{\"cost\":1}"});
    assert_eq!(pipe(&api, &id, "", body).expect(200), taken);
    assert_eq!(payloads(&api, &id, ""), json!([{"type": "ping"}, {"text": "Blue"}]));
}

#[test]
fn the_chunks_of_each_provider_are_joined_in_both_directions() {
    type Chunk = fn(usize, &str) -> Value;
    let providers: [(&str, Chunk); 8] = [
        ("join=choices.0.delta.content", |n, text| {
            json!({"id": "c", "created": n / 9, "obfuscation": "x".repeat(n % 7), "usage": null,
                   "choices": [{"index": 0, "delta": {"content": text}, "finish_reason": null}]})
        }),
        ("join=delta", |n, text| {
            json!({"type": "response.output_text.delta", "sequence_number": n, "item_id": "m",
                   "delta": text, "logprobs": [], "obfuscation": format!("x{n}")})
        }),
        ("join=delta.text", |_, text| {
            json!({"type": "content_block_delta", "index": 0,
                   "delta": {"type": "text_delta", "text": text}})
        }),
        // Mistral.
        ("join=choices.0.delta.content", |n, text| {
            json!({"id": "c", "object": "chat.completion.chunk", "p": "x".repeat(n % 7),
                   "choices": [{"index": 0, "delta": {"content": text}, "finish_reason": null}]})
        }),
        // Bedrock.
        (
            "join=delta.text",
            |n, text| json!({"contentBlockIndex": 0, "delta": {"text": text}, "p": "x".repeat(n % 7)}),
        ),
        ("join=message.content", |n, text| {
            json!({"model": "m", "created_at": format!("2026-01-01T00:00:{n:02}Z"),
                   "message": {"role": "assistant", "content": text}, "done": false})
        }),
        ("join=candidates.0.content.parts.0.text", |n, text| {
            json!({"candidates": [{"content": {"parts": [{"text": text}], "role": "model"}}],
                   "usageMetadata": {"totalTokenCount": n}, "responseId": "r"})
        }),
        (
            "join=text&join_ignore=n,trace.at",
            |n, text| json!({"n": n, "text": text, "trace": {"id": "t", "at": n}}),
        ),
    ];
    let server = Server::shared();
    let api = server.api();
    for (query, chunk) in providers {
        let id = api.session("provider");
        let line = |n: usize| {
            // Anthropic pads its chunks with spaces before the last brace.
            let json = chunk(n, &format!("{n} ")).to_string();
            format!("data: {}{}}}\n\n", &json[..json.len() - 1], " ".repeat(n % 5))
        };
        pipe(&api, &id, "type=token", &(0..50).map(line).collect::<String>()).expect(200);
        let joined = chunk(49, &((0..50).map(|n| n.to_string() + " ").collect::<String>()));
        assert_eq!(payloads(&api, &id, query), json!([joined]), "{query}");
        assert_eq!(payloads(&api, &id, &format!("{query}&last=1")), json!([joined]), "{query}");
        let target = format!("/v1/sessions/{id}/tail?view=payload&{query}");
        assert_eq!(Stream::open(&server, &target, &[]).event(), (50, joined), "{query}");
    }
}

#[test]
fn the_last_event_id_may_be_in_the_query() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("polyfill");
    let run = api.post(&format!("/v1/sessions/{id}/runs"), &json!({})).expect(201)["run"].take();
    pipe(&api, &id, &format!("run={run}"), &"data: {}\n\n".repeat(4)).expect(200);
    for path in
        ["tail?cursor=1", "tail?last=4", "runs/current/stream?", "runs/current/stream?since=0"]
    {
        let first = |id_in_query: &str, headers: &[(&str, &str)]| {
            let target = format!("/v1/sessions/{id}/{path}&lastEventId={id_in_query}");
            Stream::open(&server, &target, headers).event().0
        };
        assert_eq!(first("", &[]), 2, "{path}");
        assert_eq!(first("3", &[]), 4, "{path}");
        assert_eq!(first("3", &[("last-event-id", "4")]), 5, "{path}");
    }
    let wrong = api.get(&format!("/v1/sessions/{id}/runs/current/stream?lastEventId=x"));
    wrong.refused(400, "invalid_cursor");
}
