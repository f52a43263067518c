//! Tests what ordinary clients do: browsers with event streams, and clients whose requests differ
//! from those in the documentation.

use std::time::{Duration, Instant};

use serde_json::json;

use super::server::{Client, Response, Server, Special, until};

/// Tails the session `s` as a browser does.
fn browse(server: &Server) -> Client {
    let mut client = server.connect();
    client.send("GET /v1/sessions/s/tail HTTP/1.1\r\nhost: t\r\naccept: text/event-stream\r\n\r\n");
    client
}

#[test]
fn a_page_that_is_closed_makes_room_for_the_next() {
    let server = Server::special(Special { connections_max: 2, ..Special::default() });
    let mut writer = server.connect();
    assert_eq!(writer.ask("POST", "/v1/sessions", r#"{"id":"s"}"#).status, 201);
    let mut page = browse(&server);
    page.until("retry: 1000\n\n");
    let refused = browse(&server).response().unwrap();
    assert_eq!(refused.status, 200, "a browser gives up at any other");
    assert!(refused.body.contains("Too many connections"), "{}", refused.body);
    assert!(
        refused.body.ends_with(
            "retry: 1000

"
        ),
        "{}",
        refused.body
    );
    drop(page);
    let began = Instant::now();
    until("the next page is accepted", || {
        browse(&server).response().is_some_and(|response| response.body.is_empty())
    });
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
}

#[test]
fn a_reader_that_half_closes_keeps_reading() {
    let server = Server::start();
    assert_eq!(server.ask("POST", "/v1/sessions", r#"{"id":"s"}"#).status, 201);
    let mut reader = browse(&server);
    reader.finish();
    // Comments show whether the tail is still open.
    reader.until(": head 0\n\n");
    reader.until(": head 0\n\n");
    let event = r#"{"type":"t","payload":{}}"#;
    assert_eq!(server.ask("POST", "/v1/sessions/s/append", event).status, 201);
    reader.until("id: 1\n");
}

/// Sends a request with additional headers.
fn send(client: &mut Client, line: &str, headers: &str, body: &[u8]) -> Response {
    let length = body.len();
    let head = format!("{line} HTTP/1.1\r\nhost: t\r\n{headers}content-length: {length}\r\n\r\n");
    client.send([head.as_bytes(), body].concat());
    client.response().unwrap()
}

#[test]
fn headers_without_a_value_mean_nothing_and_encodings_are_named() {
    let server = Server::start();
    let mut client = server.connect();
    let empty = "content-type: \r\naccept: \r\ncontent-encoding: \r\n";
    assert_eq!(send(&mut client, "POST /v1/sessions", empty, br#"{"id":"s"}"#).status, 201);
    let gzip = "content-encoding: gzip\r\n";
    let refused = send(&mut client, "POST /v1/sessions/s/append", gzip, b"\x1f\x8b");
    assert_eq!(refused.refusal(), (415, "unsupported_media_type".to_owned()));
    assert!(refused.body.contains("content-encoding `gzip`"), "{}", refused.body);
}

#[test]
fn messages_of_conversations_are_refused_with_the_place_and_at_their_bound() {
    let server = Server::start();
    let mut client = server.connect();
    assert_eq!(client.ask("PUT", "/v1/conversations/c", "").status, 200);
    let mut append = |message: &str| client.ask("POST", "/v1/conversations/c/messages", message);
    let half = append(
        "{\"message\":{\"role\":\"user\",\n\"parts\":[{\"text\":\"text\",\"type\":\"\\ud83d\"}]}}",
    );
    assert_eq!(half.refusal(), (400, "invalid_json".to_owned()));
    let (place, said) = ("`\\ud83d` at line 2 column 33 is half of a surrogate pair", half.json());
    assert!(said["message"].as_str().unwrap().ends_with(place), "{said}");
    let mut of_types = |others: usize| {
        let others = (0..others).map(|n| json!({"type": format!("kind-{n}")}));
        let parts: Vec<_> = others.chain([json!({"type": "text", "text": "x"})]).collect();
        append(&json!({"message": {"role": "user", "parts": parts}}).to_string())
    };
    assert_eq!(of_types(32).status, 201);
    assert_eq!(of_types(33).refusal(), (400, "invalid_message".to_owned()));
}

/// On a slow machine the uploads take some seconds.
const TIMEOUT: Duration = Duration::from_secs(60);

#[test]
fn uploads_that_stand_still_give_their_room_to_others() {
    let server = Server::start();
    let (path, almost) = ("/v1/sessions/none/append", " ".repeat(7_950_000));
    let head = format!("POST {path} HTTP/1.1\r\nhost: t\r\ncontent-length: 8000000\r\n\r\n");
    let upload = || {
        let mut client = server.connect();
        client.send(&head);
        client.send(&almost);
        client
    };
    let text = "x".repeat(1_000_000);
    let body = format!(r#"{{"type":"t","payload":{{"text":"{text}"}}}}"#);
    let mut uploads: Vec<Client> = Vec::new();
    let began = Instant::now();
    let refused = loop {
        // On a busy machine the first ones may have been given up by now.
        if uploads.len() == 12 {
            uploads.remove(0);
        }
        uploads.push(upload());
        // Uploads that make progress keep their memory, however long the others take.
        uploads.iter_mut().for_each(|client| client.send(" "));
        let answer = server.ask("POST", path, &body);
        if answer.status == 429 {
            break answer;
        }
        assert!(began.elapsed() < TIMEOUT, "twelve uploads take all the room there is");
    };
    assert!(refused.body.contains("large bodies from this address"), "{}", refused.body);
    while server.ask("POST", path, &body).status != 404 {
        assert!(began.elapsed() < 2 * TIMEOUT, "uploads that stand still keep their room");
        std::thread::sleep(Duration::from_millis(100));
    }
    drop(uploads);
}
