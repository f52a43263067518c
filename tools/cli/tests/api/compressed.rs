//! Answers that are compressed for clients that accept it.

use std::io::Read;

use flate2::read::GzDecoder;
use serde_json::json;

use crate::harness::http::{Connection, Request, Response};
use crate::harness::server::Server;
use crate::harness::session::{loose, unique};
use crate::harness::sse::Stream;

fn accepting(request: Request) -> Request {
    request.header("accept-encoding", "gzip, deflate, br")
}

/// The text of an answer that must be compressed.
fn unpacked(answer: &Response) -> String {
    assert_eq!((answer.status, answer.header("content-encoding")), (200, Some("gzip")));
    assert_eq!(answer.header("vary"), Some("accept-encoding"));
    let mut text = String::new();
    GzDecoder::new(&answer.body[..]).read_to_string(&mut text).expect("it is gzip");
    text
}

#[test]
fn pages_and_lists_say_the_same_compressed() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("compressed");
    for n in 0..4 {
        api.append(&id, &loose(&format!("{n} \u{e4}\"").repeat(10_000))).expect(201);
    }
    let group = unique("group");
    for n in 0..40 {
        let body = json!({"title": "t".repeat(n * 10), "metadata": {"group": group}});
        api.post("/v1/sessions", &body).expect(201);
    }
    let page = format!("/v1/sessions/{id}/events");
    let list = format!("/v1/sessions?metadata.group={group}");
    for target in [&page, &list] {
        let plain = api.get(target);
        assert_eq!((plain.status, plain.header("content-encoding")), (200, None));
        let packed = api.call(&accepting(Request::get(target)));
        assert!(unpacked(&packed) == plain.text(), "{target}");
        assert!(packed.body.len() < plain.body.len() / 2, "{target}");
        // The head is that of the answer as it is.
        let head = api.call(&accepting(Request::new("HEAD", target)));
        assert_eq!(head.header("content-encoding"), None);
        assert_eq!(head.header("content-length"), plain.header("content-length"));
    }
    for (target, status) in [(format!("{page}?cursor=4"), 200), (format!("{page}?limit=x"), 400)] {
        let answer = api.call(&accepting(Request::get(&target)));
        answer.expect(status);
        assert_eq!(answer.header("content-encoding"), None, "{target}");
    }
    let tail = format!("/v1/sessions/{id}/tail");
    let mut stream = Stream::open(&server, &tail, &[("accept-encoding", "gzip")]);
    assert_eq!(stream.event().0, 1, "events of a stream can be read as they come");
}

#[test]
fn compressing_a_page_delays_no_other_client() {
    let server = Server::start_with(&[("STARCITE_CORES", "1")]);
    let (api, id) = (server.api(), "large");
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    api.append(id, &loose(&"y".repeat(7_000_000))).expect(201);
    let page = accepting(Request::get(&format!("/v1/sessions/{id}/events")));
    // Compressed, the page is so short that the end would come with the beginning if the core did
    // nothing else meanwhile. A client that is slow itself may miss the moment between them.
    let is_answered_between = || {
        let mut reader = Connection::open(server.address()).expect("the server listens");
        reader.send(&page.bytes()).expect("the request is taken");
        let mut there = vec![0; 1 << 20];
        reader.peek(&mut there).expect("the answer begins");
        api.get("/health/live").expect(200);
        let count = reader.peek(&mut there).expect("it is still there");
        let is_whole = there[..count].ends_with(b"\r\n0\r\n\r\n");
        let text = unpacked(&reader.receive("GET").expect("the answer ends"));
        assert!(7_000_000 < text.len());
        !is_whole
    };
    assert!((0..20).any(|_| is_answered_between()));
}
