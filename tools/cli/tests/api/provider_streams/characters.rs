//! Characters that a writer cuts in two: within a surrogate pair, or within their UTF-8.

use std::io::{BufRead, BufReader};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::{payloads, pipe};
use crate::harness::TIMEOUT;
use crate::harness::http::{Connection, Request};
use crate::harness::server::Server;
use crate::harness::session::{Api, unique};

#[test]
fn the_halves_of_a_pair_are_kept_and_joined() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("halves");
    let parts = ["Done ", r"\ud83d", r"\ude00", "."];
    let body = parts.map(|text| format!("data: {{\"text\":\"{text}\"}}\n\n")).concat();
    for _ in 0..2 {
        assert_eq!(pipe(&api, &id, "producer_id=p", &body).expect(200)["last_seq"], 4);
    }
    for query in ["join=text", "join=text&last=1"] {
        assert_eq!(payloads(&api, &id, query), json!([{"text": "Done \u{1f600}."}]));
    }
}

#[test]
fn every_api_keeps_half_of_a_pair() {
    let server = Server::shared();
    let api = server.api();
    let part = r#"{"type":"text","text":"cut \ud83d","\udc00":1}"#;
    let (id, stream) = (api.session("half"), format!("/v1/stream/{}", unique("half")));
    let conversation = format!("/v1/conversations/{}", unique("half"));
    for target in [&stream, &conversation] {
        assert!(api.call(&Request::new("PUT", target).json_text("{}")).status < 300);
    }
    let (append, events) =
        (format!("/v1/sessions/{id}/append"), format!("/v1/sessions/{id}/events"));
    let items = format!("/openai/v1/conversations/{}/items", api.session("half"));
    let messages = format!("{conversation}/messages");
    for (write, body, read) in [
        (&append, format!(r#"{{"type":"t","payload":{part}}}"#), &events),
        (&items, format!(r#"{{"items":[{part}]}}"#), &items),
        (&stream, format!(r#"[{part},{{"type":"\ud83d"}}]"#), &stream),
        (&messages, format!(r#"{{"message":{{"role":"user","parts":[{part}]}}}}"#), &messages),
    ] {
        let written = api.call(&Request::post(write).json_text(body));
        assert!(written.status < 300, "{write}: {}", written.text());
        let shown = api.get(read).text();
        assert!(shown.contains(r#""text":"cut \ud83d""#), "{read}: {shown}");
    }
}

/// A live reader of a stream of text. It fails on an event that is not UTF-8.
struct Reader(BufReader<TcpStream>);

impl Reader {
    fn open(server: &Server, stream: &str, offset: &str) -> Reader {
        let mut connection = Connection::open(server.address()).unwrap();
        connection.set_timeout(TIMEOUT);
        let request = Request::get(&format!("{stream}?live=sse&offset={offset}"));
        // Without chunks, whose headers would interrupt a long line.
        let request = String::from_utf8(request.bytes()).unwrap().replace("HTTP/1.1", "HTTP/1.0");
        connection.send(request.as_bytes()).unwrap();
        Reader(BufReader::new(connection.into_stream()))
    }

    /// The text up to the next control event, and the data of that event.
    fn next(&mut self) -> (String, Value) {
        let (mut lines, mut is_control) = (Vec::new(), false);
        for line in (&mut self.0).lines() {
            let line = line.unwrap();
            is_control |= line == "event: control";
            let Some(data) = line.strip_prefix("data:") else { continue };
            if is_control {
                return (lines.join("\n"), serde_json::from_str(data).unwrap());
            }
            lines.push(data.strip_prefix(' ').unwrap_or(data).to_owned());
        }
        panic!("the stream has ended")
    }

    /// The next text, and the offset after it.
    fn text(&mut self) -> (String, String) {
        loop {
            let (text, control) = self.next();
            if !text.is_empty() {
                return (text, control["streamNextOffset"].as_str().unwrap().to_owned());
            }
        }
    }
}

fn write(api: &Api, method: &str, stream: &str, bytes: &[u8]) {
    let request = Request::new(method, stream).header("content-type", "text/plain");
    assert!(api.call(&request.body(bytes)).status < 300);
}

#[test]
fn a_live_reader_gets_a_cut_character_whole_and_resumes() {
    let server = Server::shared();
    let api = server.api();
    let (stream, text) = (format!("/v1/stream/{}", unique("cut")), "Gr\u{fc}\u{df}e \u{1f600}");
    let (first, rest) = text.as_bytes().split_at(text.len() - 2);
    write(&api, "PUT", &stream, first);
    let mut reader = Reader::open(&server, &stream, "-1");
    let (shown, control) = reader.next();
    let offset = control["streamNextOffset"].as_str().unwrap();
    write(&api, "POST", &stream, &rest[..1]);
    write(&api, "POST", &stream, &rest[1..]);
    assert_eq!(shown.clone() + &reader.text().0, text);
    assert_eq!(shown.clone() + &Reader::open(&server, &stream, offset).text().0, text);
    assert_eq!(shown + &api.get(&format!("{stream}?offset={offset}")).text(), text);

    write(&api, "POST", &stream, b"a\r");
    assert_eq!(reader.text().0, "a\n");
    write(&api, "POST", &stream, b"\nb");
    assert_eq!(reader.text().0, "b", "both bytes are one line break");
}

#[test]
fn text_does_not_wait_without_a_bound_for_its_last_character() {
    let server = Server::shared();
    let api = server.api();
    // A short text waits for a while, a long one not at all.
    for before in ["x".to_owned(), "x".repeat(100_000)] {
        let stream = format!("/v1/stream/{}", unique("stalled"));
        write(&api, "PUT", &stream, &[before.as_bytes(), b"\xf0\x9f"].concat());
        let mut reader = Reader::open(&server, &stream, "-1");
        let (shown, offset) = reader.text();
        assert_eq!(shown, before);
        write(&api, "POST", &stream, b"\x98");
        let mut late = Reader::open(&server, &stream, "now");
        late.next();
        write(&api, "POST", &stream, b"\x80!");
        for mut reader in [reader, late, Reader::open(&server, &stream, &offset)] {
            assert_eq!(reader.text().0, "\u{1f600}!");
        }
    }
}
