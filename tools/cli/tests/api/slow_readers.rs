//! Readers that take large responses slowly, or not at all, and the budget that bounds them.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use model::limits::shares::Bound;
use serde_json::{Value, json};
use socket2::{Domain, Socket, Type};

use crate::harness::TIMEOUT;
use crate::harness::http::socket::retry_interrupted;
use crate::harness::http::{Request, Response};
use crate::harness::operator::metric;
use crate::harness::phoenix::Phoenix;
use crate::harness::random::noise;
use crate::harness::server::{Server, starcite};
use crate::harness::session::{Api, loose};
use crate::harness::wait::until;

const CHARGED: &str = "starcite_memory_layout_response_bytes";
const MIB: u64 = 1024 * 1024;

/// Each core has a budget of its own.
fn start() -> Server {
    Server::start_with(&[("STARCITE_CORES", "1"), ("STARCITE_SHARDS", "1")])
}

/// A client with a small buffer, which has read the status of its response.
struct Reader {
    stream: TcpStream,
    status: u16,
    received: Vec<u8>,
}

impl Reader {
    fn open(server: &Server, request: &Request) -> Reader {
        let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        socket.set_recv_buffer_size(16 * 1024).unwrap();
        socket.connect(&server.address().into()).unwrap();
        let mut stream = TcpStream::from(socket);
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(&request.clone().header("connection", "close").bytes()).unwrap();
        let mut line = *b"HTTP/1.1 200";
        stream.read_exact(&mut line).unwrap();
        let status = str::from_utf8(&line[9..]).unwrap().parse().unwrap();
        Reader { stream, status, received: Vec::new() }
    }

    /// Takes what has arrived. Ten calls in a second exceed the server's minimum rate.
    fn read_some(&mut self) {
        let mut buffer = [0; 12 * 1024];
        let count = retry_interrupted(|| self.stream.read(&mut buffer)).unwrap();
        self.received.extend_from_slice(&buffer[..count]);
    }

    /// The JSON of the whole body.
    fn finish(mut self) -> Value {
        self.stream.read_to_end(&mut self.received).unwrap();
        let head = memchr::memmem::find(&self.received, b"\r\n\r\n").unwrap();
        serde_json::from_slice(&self.received[head..]).expect("the body is complete")
    }
}

/// Has the readers read slowly while `work` runs.
fn while_reading(readers: &mut [Reader], work: impl FnOnce()) {
    struct Done<'a>(&'a AtomicBool);
    impl Drop for Done<'_> {
        fn drop(&mut self) {
            self.0.store(true, Ordering::Relaxed);
        }
    }

    let is_done = AtomicBool::new(false);
    thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                readers.iter_mut().for_each(Reader::read_some);
                thread::sleep(Duration::from_millis(100));
            }
        });
        let _done = Done(&is_done);
        work();
    });
}

fn events(target: &str) -> Request {
    Request::get(target).header("accept", "text/event-stream")
}

/// A session with one event of so many bytes.
fn session_with(api: &Api, bytes: usize) -> String {
    let id = api.session("large");
    api.append(&id, &loose(&"x".repeat(bytes))).expect(201);
    id
}

#[test]
fn stalled_readers_of_a_page_are_refused_or_dropped_and_a_slow_one_finishes() {
    let server = start();
    let api = server.api();
    let id = api.session("agent");
    for batch in 0..10 {
        let events: Vec<Value> = (0..10).map(|n| loose(&noise(10 * batch + n, 80_000))).collect();
        api.append(&id, &json!({"events": events})).expect(201);
    }
    let page = Request::get(&format!("/v1/sessions/{id}/events"));
    let before = server.resident_bytes();

    let mut slow = [Reader::open(&server, &page)];
    while_reading(&mut slow, || {
        let stalled: Vec<Reader> = (0..250).map(|_| Reader::open(&server, &page)).collect();
        let grown = server.resident_bytes().saturating_sub(before);
        assert!(grown < 300 * MIB, "the server grew by {} MiB", grown / MIB);
        assert!(stalled.iter().all(|reader| matches!(reader.status, 200 | 429)));
        assert!(stalled.iter().any(|reader| reader.status == 429));
        until("stalled readers are dropped", || api.call(&page).status == 200);
    });
    let [slow] = slow;
    assert_eq!(slow.finish()["events"].as_array().map(Vec::len), Some(100));
    until("all memory is released", || metric(&api, CHARGED) == 0.0);
}

#[test]
fn stalled_tails_share_a_large_event() {
    const EVENT_BYTES: usize = 7_000_000;
    let server = start();
    let api = server.api();
    let id = session_with(&api, EVENT_BYTES);
    assert_eq!(api.call(&Request::post(&format!("/v1/sessions/{id}/close"))).status, 200);
    let tail = events(&format!("/v1/sessions/{id}/tail?cursor=0"));
    let before = server.resident_bytes();

    let mut stalled: Vec<Reader> = (0..60).map(|_| Reader::open(&server, &tail)).collect();
    for reader in &mut stalled {
        until("the event begins", || {
            reader.read_some();
            reader.received.len() > 2_000
        });
    }
    let grown = server.resident_bytes().saturating_sub(before);
    assert!(grown < 100 * MIB, "the server grew by {} MiB", grown / MIB);

    let text = api.call(&tail).text();
    let (data, rest) = text.split_once("data: ").unwrap().1.split_once('\n').unwrap();
    let event: Value = serde_json::from_str(data).unwrap();
    assert_eq!(event["payload"]["text"].as_str().map(str::len), Some(EVENT_BYTES));
    assert!(rest.starts_with("id: 1\n\n"), "{rest}");
}

#[test]
fn a_full_budget_refuses_the_large_reads_of_every_api_and_nothing_else() {
    /// These readers leave less of the budget than any other large response needs.
    const READERS: u64 = 13;
    const LEFT_BYTES: u64 = 100_000;
    let text = "y".repeat(300_000);
    let server = start();
    let api = server.api();
    let succeeds = |request: Request| {
        let response = api.call(&request);
        assert!((200..300).contains(&response.status), "{}", response.text());
        response
    };

    let id = session_with(&api, text.len());
    let session = format!("/v1/sessions/{id}");
    let metadata = json!({"text": text});
    succeeds(Request::post("/v1/sessions").json(&json!({"id": "wide", "metadata": metadata})));
    succeeds(Request::new("PUT", "/v1/stream/s").header("content-type", "text/plain").body(&*text));
    succeeds(Request::new("PUT", "/v1/contexts/c").json(&json!({"token_budget": 1_000})));
    let parts = json!([{"type": "text", "text": text}]);
    let message = json!({"message": {"role": "user", "parts": parts, "token_count": 1}});
    succeeds(Request::post("/v1/contexts/c/messages").json(&message));
    let items = json!({"items": [{"role": "user", "content": text}]});
    let conversation = succeeds(Request::post("/openai/v1/conversations").json(&items)).expect(200);
    let items_path =
        format!("/openai/v1/conversations/{}/items", conversation["id"].as_str().unwrap());
    let large_reads = [
        Request::get(&format!("{session}/events")),
        Request::get(&format!("{session}/events?last=1")).header("accept-encoding", "gzip"),
        Request::get(&format!("{session}/events?exclude_types=other")),
        Request::get("/v1/sessions/wide"),
        Request::get("/v1/sessions"),
        Request::get("/v1/stream/s?offset=-1"),
        Request::get("/v1/contexts/c/messages"),
        Request::get("/v1/contexts/c/tail"),
        Request::get("/v1/contexts/c/context"),
        Request::get(&items_path),
    ];
    let has_event = |response: Response| response.body.len() > text.len();
    let small = session_with(&api, 1_000);

    let bytes = usize::try_from((Bound::RESPONSES.common - LEFT_BYTES) / READERS).unwrap();
    let page = Request::get(&format!("/v1/sessions/{}/events", session_with(&api, bytes)));
    let mut readers: Vec<Reader> = (0..READERS).map(|_| Reader::open(&server, &page)).collect();
    assert!(readers.iter().all(|reader| reader.status == 200));
    let mut list = None;
    while_reading(&mut readers, || {
        for request in &large_reads {
            let response = api.call(request);
            assert_eq!(response.status, 429, "{request:?}");
            assert!(response.text().contains("large responses"), "{}", response.text());
            assert!(response.header("retry-after").is_some(), "{request:?}");
        }

        api.call(&large_reads[0]).refused(429, "event_store_backpressure");

        // Tails end before the event, in the way that makes their clients resume.
        assert!(!has_event(succeeds(events(&format!("{session}/tail?cursor=0")))));
        assert!(!has_event(api.get("/v1/stream/s?offset=-1&live=sse")));
        // The end of a stream of payloads would say that it is whole.
        let live = api.session("live");
        let target = format!("/v1/sessions/{live}/tail?cursor=0&view=payload");
        let mut payloads = Reader::open(&server, &events(&target));
        api.append(&live, &loose(&text)).expect(201);
        payloads.stream.read_to_end(&mut payloads.received).unwrap();
        assert!(!payloads.received.ends_with(b"\r\n0\r\n\r\n"), "the response has ended cleanly");
        assert_eq!(api.tail(&id, "cursor=0").closed(), (1013, "tail_too_slow".to_owned()));
        let mut socket = Phoenix::connect(server.address());
        assert_eq!(socket.join("1", &format!("tail:{id}"), &json!({}))["status"], "ok");
        assert_eq!(socket.hear()[3], "phx_error");

        assert_eq!(api.events(&small).len(), 1);
        assert_eq!(api.tail(&small, "cursor=0").seqs(1), [1]);
        api.append(&id, &loose(&text)).expect(201);
        assert!(has_event(succeeds(Request::post(&items_path).json(&items))));
        assert!(has_event(api.patch("/v1/sessions/wide", &json!({"title": "Wide"}))));

        let refusals = || metric(&api, "starcite_queue_refusals_total");
        until("the refusals are counted", || refusals() >= large_reads.len() as f64);
        let mut command = starcite();
        command.args(["list", "--url", &format!("http://{}", server.address())]);
        list = Some(thread::spawn(move || command.output().unwrap()));
        let before = metric(&api, "starcite_edge_http_total{method=\"GET\",status_class=\"4xx\"}");
        until("the command is refused", || {
            metric(&api, "starcite_edge_http_total{method=\"GET\",status_class=\"4xx\"}") > before
        });
    });

    drop(readers);
    until("all memory is released", || metric(&api, CHARGED) == 0.0);
    large_reads.into_iter().for_each(|request| drop(succeeds(request)));
    assert_eq!(api.tail(&id, "cursor=0").seqs(2), [1, 2]);
    let list = list.unwrap().join().unwrap();
    assert!(list.status.success(), "{}", String::from_utf8_lossy(&list.stderr));
}
