//! Streams that are piped into a session: each event is there as soon as it was sent.

use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::SHORT_TIMER;
use crate::harness::http::{Connection, Request, Response};
use crate::harness::issuer::Issuer;
use crate::harness::server::Server;
use crate::harness::session::{Api, loose, unique};
use crate::harness::tokens::{start, with};
use crate::harness::wait::until;

/// A request whose body goes on.
struct Pipe {
    connection: Connection,
}

impl Pipe {
    fn open(server: &Server, target: &str, content_type: &str) -> Pipe {
        let mut connection = Connection::open(server.address()).expect("the server listens");
        let head = format!(
            "POST {target} HTTP/1.1\r\nhost: x\r\ncontent-type: {content_type}\r\n\
             transfer-encoding: chunked\r\n\r\n"
        );
        connection.send(head.as_bytes()).expect("the head is taken");
        Pipe { connection }
    }

    fn send(&mut self, text: &str) {
        let chunk = format!("{:x}\r\n{text}\r\n", text.len());
        self.connection.send(chunk.as_bytes()).expect("the part is taken");
    }

    /// The answer, which may come before the end of the body.
    fn answer(&mut self) -> Response {
        self.connection.receive("POST").expect("an answer comes")
    }

    fn end(mut self) -> Response {
        self.connection.send(b"0\r\n\r\n").expect("the end is taken");
        self.answer()
    }
}

impl Api {
    /// Sends a whole stream.
    fn pipe(&self, target: &str, content_type: &str, body: &str) -> Response {
        self.call(&Request::post(target).header("content-type", content_type).body(body))
    }

    fn last_seq(&self, session: &str) -> u64 {
        self.row(session)["last_seq"].as_u64().unwrap()
    }
}

fn target(session: &str, query: &str) -> String {
    format!("/v1/sessions/{session}/append{query}")
}

const LINES: &str = "application/x-ndjson";
const EVENTS: &str = "text/event-stream";

#[test]
fn each_line_is_there_before_the_next_is_sent() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("piped");
    let mut tail = api.tail(&id, "cursor=0");
    let mut pipe = Pipe::open(&server, &target(&id, "?type=token&source=model"), LINES);
    for n in 1..=3 {
        // A line may come in parts.
        pipe.send("{\"text\":");
        pipe.send(&format!("\"{n}\"}}\n"));
        assert_eq!(tail.seqs(1), [n]);
    }
    pipe.send("{\"text\":\"4\"}\n\n{\"text\":\"5\"}\n{\"text\":\"6\"}");
    let answer = pipe.end().expect(200);
    assert_eq!(answer, json!({"first_seq": 1, "last_seq": 6, "events": 6}));
    let events = api.events(&id);
    assert_eq!(events[5]["payload"]["text"], "6");
    assert_eq!((&events[0]["type"], &events[0]["source"]), (&json!("token"), &json!("model")));
    // Without a type each line is an event.
    let event = json!({"type": "message", "payload": {"a": 1}, "actor": "user:7"});
    api.pipe(&target(&id, ""), LINES, &event.to_string()).expect(200);
    assert_eq!(api.events(&id)[6]["actor"], "user:7");
}

#[test]
fn parts_that_arrive_together_keep_their_order() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("together");
    let mut pipe = Pipe::open(&server, &target(&id, "?type=token"), LINES);
    let part = |number: usize| {
        let line = format!("{{\"number\":{number}}}\n");
        format!("{:x}\r\n{line}\r\n", line.len())
    };
    let parts: String = (1..=3000).map(part).collect();
    pipe.connection.send(parts.as_bytes()).expect("the parts are taken");
    let answer = pipe.end().expect(200);
    assert_eq!(answer, json!({"first_seq": 1, "last_seq": 3000, "events": 3000}));
    for event in api.events(&id) {
        assert_eq!(event["payload"]["number"], event["seq"]);
    }
}

#[test]
fn many_answers_at_once_reach_their_readers_whole() {
    const TOKENS: u64 = 60;
    let server = Server::shared();
    let api = server.api();
    let answer = |_| {
        let id = api.session("crowd");
        let tail = api.tail(&id, "cursor=0");
        (Pipe::open(&server, &target(&id, "?type=token&producer_id=model"), LINES), tail)
    };
    // More uploads than a core admits at once, and more bytes than a tail credits at once.
    let mut answers: Vec<_> = (0..150).map(answer).collect();
    for token in 1..=TOKENS {
        answers.iter_mut().for_each(|(pipe, _)| pipe.send(&format!("{{\"text\":{token}}}\n")));
    }
    for (pipe, mut tail) in answers {
        assert!(tail.seqs(60).into_iter().eq(1..=TOKENS), "each arrives before the upload ends");
        assert_eq!(pipe.end().expect(200)["events"], TOKENS);
    }
}

#[test]
fn an_event_beyond_the_window_follows_a_token_that_was_not_credited() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("uncredited");
    let mut tail = api.tail(&id, "cursor=0");
    api.append(&id, &loose("token")).expect(201);
    assert_eq!(tail.seqs(1), [1]);
    api.append(&id, &loose(&"long ".repeat(100_000))).expect(201);
    assert_eq!(tail.seqs(1), [2]);
}

#[test]
fn a_models_stream_is_kept_as_it_comes() {
    let server = Server::shared();
    let api = server.api();
    // The shapes of three public APIs.
    let chat = ": ping\n\ndata: {\"choices\":[{\"delta\":{\"content\":\"Hi\"}}]}\n\n\
                data: {\"choices\":[],\ndata: \"usage\":{\"total\":3}}\n\ndata: [DONE]\n\n";
    let id = api.session("openai");
    assert_eq!(api.pipe(&target(&id, "?type=chunk"), EVENTS, chat).expect(200)["events"], 2);
    assert_eq!(api.events(&id)[1]["payload"]["usage"]["total"], 3);
    let messages = "event: message_start\r\ndata: {\"type\":\"message_start\"}\r\n\r\n\
                    event: ping\r\ndata: {\"type\": \"ping\"}\r\n\r\n\
                    event: error\r\ndata: {\"type\":\"error\",\"error\":{\"type\":\"overloaded_error\"}}\r\n\r\n";
    let id = api.session("anthropic");
    api.pipe(&target(&id, ""), EVENTS, messages).expect(200);
    let types: Vec<Value> =
        api.events(&id).into_iter().map(|mut event| event["type"].take()).collect();
    assert_eq!(types, ["message_start", "ping", "error"]);
    let candidates = "data: {\"candidates\":[{\"content\":{\"parts\":[{\"text\":\"a\"}]}}]}\r\n\r\n\
                      event: named\ndata: {\"candidates\":[]}";
    let id = api.session("gemini");
    api.pipe(&target(&id, ""), EVENTS, candidates).expect(200);
    assert_eq!(api.events(&id)[0]["type"], "message");
    assert_eq!(api.events(&id)[1]["type"], "named");
}

#[test]
fn a_retried_stream_is_stored_once() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("again");
    let target = target(&id, "?type=token&producer_id=answer-1");
    let lines = |count: u64| (1..=count).map(|n| format!("{{\"n\":{n}}}\n")).collect::<String>();
    let mut pipe = Pipe::open(&server, &target, LINES);
    pipe.send(&lines(5));
    until("five are there", || api.last_seq(&id) == 5);
    drop(pipe);
    api.append(&id, &loose("between")).expect(201);
    let whole = json!({"first_seq": 1, "last_seq": 9, "events": 8});
    assert_eq!(api.pipe(&target, LINES, &lines(8)).expect(200), whole);
    assert_eq!(api.pipe(&target, LINES, &lines(8)).expect(200), whole);
    assert_eq!(api.last_seq(&id), 9);
    // Less than there is, or something else, takes nothing.
    for other in [lines(3), lines(7) + "{\"n\":0}\n", "{}\n".repeat(9), String::new()] {
        let refused = api.pipe(&target, LINES, &other).expect(409);
        assert_eq!(refused["error"], "producer_replay_conflict", "{other}");
    }
    assert_eq!(api.last_seq(&id), 9);
}

#[test]
fn uploads_and_batches_continue_one_producer() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("continued");
    let upload = |first: u64, text: &str| {
        let query = format!("?type=token&producer_id=p&producer_seq={first}");
        let lines: String = text.chars().map(|it| format!("{{\"text\":\"{it}\"}}\n")).collect();
        api.pipe(&target(&id, &query), LINES, &lines)
    };
    assert_eq!(upload(1, "ab").expect(200)["first_seq"], 1);
    let event =
        json!({"type": "token", "payload": {"text": "c"}, "producer_id": "p", "producer_seq": 3});
    api.append(&id, &json!({"events": [event]})).expect(201);
    // A retry may be longer than the first attempt.
    for text in ["de", "de", "def"] {
        let stored = upload(4, text).expect(200);
        assert_eq!(stored["events"], text.len());
        assert_eq!(stored["last_seq"], 3 + text.len());
        assert_eq!((&stored["producer_seq"], stored.get("first_seq")), (&json!(4), None));
    }
    for (first, text, code) in [
        (4, "dxf", "producer_replay_conflict"),
        (1, "ab", "producer_replay_conflict"),
        (8, "h", "producer_seq_conflict"),
    ] {
        let refused = upload(first, text).expect(409);
        assert_eq!((&refused["error"], &refused["producer_seq"]), (&json!(code), &json!(first)));
    }
    upload(7, "g").expect(200);
    assert!(api.events(&id).iter().all(|event| event["producer_seq"] == event["seq"]));
    let joined = api.get(&format!("/v1/sessions/{id}/events?join=text")).expect(200);
    assert_eq!(joined["events"][0]["payload"]["text"], "abcdefg");
}

#[test]
fn a_response_shows_whether_the_body_was_streamed() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("probed");
    let target = target(&id, "?type=t&producer_id=p&producer_seq=1");
    let buffered = json!({"events": 0, "producer_seq": 1, "streamed_ms": 0});
    // A loaded machine may take a millisecond between the first byte and the last.
    until("it takes no time", || api.pipe(&target, LINES, "\n\n").expect(200) == buffered);
    assert_eq!(api.last_seq(&id), 0);
    let mut pipe = Pipe::open(&server, &target, LINES);
    pipe.send("{}\n");
    until("the first line has arrived", || api.last_seq(&id) == 1);
    std::thread::sleep(Duration::from_millis(100));
    pipe.send("\n");
    assert!(50 <= pipe.end().expect(200)["streamed_ms"].as_u64().unwrap());
}

#[test]
fn a_wrong_event_ends_the_stream_and_names_its_place() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("wrong-line");
    let wrong = [
        ("{\"a\":1}\n{\"a\":\n", "?type=t", "invalid_json", 2),
        ("{\"type\":\"t\",\"payload\":{}}\n{\"payload\":{}}\n{}\n", "", "invalid_event", 2),
        ("{\"type\":\"t\",\"payload\":{},\"producer_seq\":1}\n", "", "invalid_event", 1),
        ("[1]\n", "?type=t", "invalid_json", 1),
    ];
    for (body, query, code, line) in wrong {
        let refused = api.pipe(&target(&id, query), LINES, body).expect(400);
        assert_eq!(
            (&refused["error"], &refused["line"]),
            (&json!(code), &json!(line)),
            "{refused}"
        );
        assert_eq!(refused["events"], line - 1);
    }
    assert_eq!(api.last_seq(&id), 2);
    let none = api.pipe("/v1/sessions/never-there/append?type=t", LINES, "{}\n").expect(404);
    assert_eq!(none["error"], "session_not_found");
    for query in [
        "?run=x",
        "?close=perhaps",
        "?producer_id=",
        "?producer_seq=2",
        "?producer_id=p&producer_seq=0",
    ] {
        api.pipe(&target(&id, query), LINES, "{}\n").refused(400, "invalid_parameter");
    }
}

#[test]
fn a_worker_that_waits_for_its_model_learns_that_it_must_stop() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("piped-run");
    let runs = format!("/v1/sessions/{id}/runs");
    let options = json!({"ttl_seconds": SHORT_TIMER.as_secs()});
    let begin = || api.post(&runs, &options).expect(201)["run"].clone();
    let run = begin();
    let mut pipe = Pipe::open(&server, &target(&id, &format!("?run={run}")), EVENTS);
    pipe.send("data: {\"type\":\"token\",\"text\":\"a\"}\n\n");
    // Comments keep the run alive.
    let begun = Instant::now();
    while begun.elapsed() < SHORT_TIMER + Duration::from_secs(2) {
        pipe.send(": thinking\n\n");
        std::thread::sleep(Duration::from_millis(500));
    }
    assert_eq!(api.get(&format!("{runs}/current")).expect(200)["run"], run);
    api.post(&format!("{runs}/current/stop"), &json!({})).expect(200);
    let answer = pipe.answer();
    assert_eq!(answer.header("connection"), Some("close"));
    assert_eq!(answer.expect(200)["stop"], true);
    api.post(&format!("{runs}/{run}/end"), &json!({"status": "stopped"})).expect(200);
    let refused = api.pipe(&target(&id, &format!("?run={run}&type=t")), LINES, "{}\n").expect(409);
    assert_eq!(refused["error"], "run_ended");
    // The last event of the last answer may close the session.
    let run = begin();
    let last = target(&id, &format!("?run={run}&type=t&close=true"));
    assert_eq!(api.pipe(&last, LINES, "{}\n{}\n").expect(200)["events"], 2);
    assert_eq!(api.row(&id)["closed"], true);
    let events = api.events(&id);
    assert_eq!(events.last().unwrap()["payload"]["status"], "done");
}

#[test]
fn a_token_is_enough_to_pipe() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[]);
    let api = server.api();
    let token = issuer
        .token("acme", &json!({"scopes": ["session:create", "session:append", "session:read"]}));
    let id = unique("piped-with-token");
    api.call(&with(&token, Request::post("/v1/sessions").json(&json!({"id": id})))).expect(201);
    let lines =
        || Request::post(&target(&id, "?type=t")).header("content-type", LINES).body("{}\n{}");
    api.call(&lines()).refused(401, "unauthorized");
    assert_eq!(api.call(&with(&token, lines())).expect(200)["events"], 2);
}
