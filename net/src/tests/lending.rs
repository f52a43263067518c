//! Tests connections whose socket hyper lends to an upload or to events, and then gets back.

use super::server::{Client, Server};

const PIPE: &str = "POST /v1/sessions/s/append?type=t HTTP/1.1\r\nhost: test\r\n\
                    content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n";
const CHUNK: &str = "8\r\n{\"n\":1}\n\r\n";
const READ: &str = "GET /v1/sessions/s HTTP/1.1\r\nhost: test\r\n\r\n";

fn start() -> Server {
    let server = Server::start();
    assert_eq!(server.ask("POST", "/v1/sessions", r#"{"id":"s"}"#).status, 201);
    server
}

fn follow(server: &Server, version: &str) -> Client {
    let mut reader = server.connect();
    reader.send(format!(
        "GET /v1/sessions/s/tail?cursor=0&view=payload HTTP/{version}\r\nhost: test\r\n\
         accept: text/event-stream\r\n\r\n"
    ));
    reader.until("retry: 1000\n\n");
    reader
}

#[test]
fn requests_follow_an_upload_wherever_its_bytes_are_divided() {
    let server = start();
    let (mut client, mut other) = (server.connect(), server.connect());
    let upload = format!("{PIPE}\r\n{CHUNK}3;e\r\n{{}}\n\r\n0\r\na: b\r\n\r\n");
    // hyper reads the last upload together with the request before it, and decodes it itself.
    let bytes = format!("{upload}{upload}{READ}{upload}");
    for (round, at) in (PIPE.len() - 3..upload.len() + 3).enumerate() {
        client.send(&bytes[..at]);
        // The server has one core, which reads the first part meanwhile.
        assert_eq!(other.ask("GET", "/health/live", "").status, 200);
        client.send(&bytes[at..]);
        for seq in [2, 4, 4, 6] {
            assert_eq!(client.response().unwrap().json()["last_seq"], 6 * round + seq, "{at}");
        }
    }
}

#[test]
fn a_framing_error_keeps_earlier_events_and_closes_the_connection() {
    let server = start();
    for wrong in ["x\r\n", "\r\n", "1\n", "1\r\nab", "1;\n", "0\r\nno colon\r\n\r\n"] {
        let refusals = ["", READ].map(|before| {
            let mut client = server.connect();
            client.send(format!("{before}{PIPE}\r\n{CHUNK}{wrong}0\r\n\r\n{READ}"));
            let refusal = std::iter::from_fn(|| client.response()).last().unwrap();
            assert_eq!(refusal.refusal(), (400, "malformed_request".into()), "{wrong:?}");
            assert_eq!(refusal.header("connection"), Some("close"));
            assert_eq!(refusal.json()["events"], 1);
            refusal.json()["message"].clone()
        });
        assert_eq!(refusals[0], refusals[1], "both decoders refuse in the same words");
    }
}

#[test]
fn a_truncated_upload_is_not_complete() {
    let server = start();
    let mut client = server.connect();
    client.send(format!("{PIPE}\r\n{CHUNK}0\r\n"));
    client.finish();
    assert_eq!(client.response().unwrap().refusal(), (400, "malformed_request".into()));
    assert_eq!(client.response(), None);
}

#[test]
fn only_an_upload_that_is_read_gets_100_continue() {
    let server = start();
    let mut client = server.connect();
    let head = format!("{PIPE}expect: 100-continue\r\n\r\n");
    client.send(&head);
    assert_eq!(client.response().unwrap().status, 100);
    client.send(format!("{CHUNK}0\r\n\r\n"));
    assert_eq!(client.response().unwrap().json()["events"], 1);
    client.send(head.replace("/append", "/nothing"));
    assert_eq!(client.response().unwrap().status, 404);
    assert_eq!(client.response(), None);
}

#[test]
fn an_unread_body_is_never_taken_for_a_request() {
    let server = start();
    let head = PIPE.replace("/append", "/nothing");
    let cases = [("0\r\n\r\n", &[404, 200][..]), ("fff\r\n", &[404]), ("", &[404])];
    for (end, expected) in cases {
        let mut client = server.connect();
        client.send(format!("{head}\r\n{CHUNK}{end}{READ}"));
        client.finish();
        let statuses = std::iter::from_fn(|| client.response()).map(|it| it.status);
        assert_eq!(statuses.collect::<Vec<_>>(), expected, "{end:?}");
    }
}

#[test]
fn a_request_follows_short_and_long_events() {
    let server = start();
    let mut reader = follow(&server, "1.1");
    reader.send(READ);
    for (seq, bytes) in (1..).zip([1, 5_000, 2, 60_000, 3]) {
        let payload = format!(r#"{{"x":"{}"}}"#, "x".repeat(bytes));
        let event = format!(r#"{{"type":"t","payload":{payload}}}"#);
        assert_eq!(server.ask("POST", "/v1/sessions/s/append", &event).status, 201);
        let part = format!("data: {payload}\nid: {seq}\n\n");
        reader.until(&format!("\r\n{:X}\r\n{part}", part.len()));
    }
    // A large event takes several chunks.
    let event = format!(r#"{{"type":"t","payload":{{"x":"{}"}}}}"#, "x".repeat(100_000));
    assert_eq!(server.ask("POST", "/v1/sessions/s/append", &event).status, 201);
    reader.until("x\"}\nid: 6\n\n");
    assert_eq!(server.ask("POST", "/v1/sessions/s/close", "").status, 200);
    reader.until("\r\n0\r\n\r\n");
    assert_eq!(reader.response().unwrap().json()["last_seq"], 6);
}

#[test]
fn a_stop_ends_an_upload_and_its_readers() {
    let server = start();
    let (mut reader, mut old_reader) = (follow(&server, "1.1"), follow(&server, "1.0"));
    let mut writer = server.connect();
    writer.send(format!("{PIPE}\r\n{CHUNK}"));
    for reader in [&mut reader, &mut old_reader] {
        reader.until("data: {\"n\":1}\nid: 1\n\n");
    }
    server.stopper.begin();
    assert_eq!(writer.response().unwrap().refusal(), (503, "raft_unavailable".into()));
    assert_eq!(writer.rest(), b"");
    assert!(reader.rest().ends_with(b"\r\n0\r\n\r\n"));
    assert!(!old_reader.rest().contains(&b'\r'), "HTTP/1.0 has no chunks");
}

#[test]
fn a_reader_of_payloads_gets_the_messages_of_a_stream_without_their_encoding() {
    let server = start();
    let mut reader = follow(&server, "1.1");
    for count in [1, 9] {
        let body = format!("[{}]", vec![r#"7,{"n":1}"#; count].join(","));
        let mut writer = server.connect();
        writer.send(format!(
            "POST /v1/stream/s HTTP/1.1\r\nhost: test\r\ncontent-type: application/json\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        ));
        assert_eq!(writer.response().unwrap().status, 204);
        for _ in 0..count {
            reader.until("data: {\"value\":7}\n");
            reader.until("data: {\"n\":1}\n");
        }
    }
}
