//! Tests the direct path: which requests take it, and that clients cannot tell it from hyper.

mod clients;
mod comparison;

use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::Duration;

use http::connection::direct::BODY_BYTES_MAX;
use http::{Connection, DirectReply, DirectRequest, Handler, Reply, Request};
use hyper::Method;
use model::ids::SessionId;

use super::server::{Client, Server, Special};
use crate::router::Router;

const EVENT: &str = r#"{"type":"t","payload":{}}"#;
const READ: &str = "GET /v1/sessions/s HTTP/1.1\r\nhost: test\r\n\r\n";

/// What a test decides and sees of its server's direct path.
#[derive(Debug, Default)]
pub(super) struct Paths {
    is_hyper_only: bool,
    direct_requests: AtomicUsize,
    /// Whether the core begins to stop during its next direct request.
    stops: AtomicBool,
}

impl Paths {
    /// The number of requests that have taken the direct path.
    pub(super) fn direct(&self) -> usize {
        self.direct_requests.load(Ordering::SeqCst)
    }
}

/// The handler of the tests' servers.
pub(super) struct WatchedRouter {
    pub(super) router: Router,
    pub(super) paths: Arc<Paths>,
}

impl Handler for WatchedRouter {
    type DirectRoute = <Router as Handler>::DirectRoute;

    fn server(&self) -> &Rc<http::server::Server> {
        self.router.server()
    }

    fn respond(
        &self,
        connection: &Connection,
        request: Box<Request>,
    ) -> impl Future<Output = Reply> {
        self.router.respond(connection, request)
    }

    fn direct_route(&self, connection: &Connection, path: &str) -> Option<Self::DirectRoute> {
        self.router.direct_route(connection, path).filter(|_| !self.paths.is_hyper_only)
    }

    fn respond_directly(
        &self,
        connection: &Connection,
        route: Self::DirectRoute,
        request: DirectRequest,
    ) -> impl Future<Output = DirectReply> {
        self.paths.direct_requests.fetch_add(1, Ordering::SeqCst);
        if self.paths.stops.load(Ordering::SeqCst) {
            connection.server.draining.set(true);
        }
        self.router.respond_directly(connection, route, request)
    }

    fn hot_session(method: &Method, path: &str) -> Option<SessionId> {
        Router::hot_session(method, path)
    }
}

/// A server with the session `s`.
fn start(special: Special) -> Server {
    let server = Server::special(special);
    assert_eq!(server.ask("POST", "/v1/sessions", r#"{"id":"s"}"#).status, 201);
    server
}

/// An append to `s`. Each of the further headers ends its line.
fn append(headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "POST /v1/sessions/s/append HTTP/1.1\r\nhost: test\r\n{headers}\
         content-length: {length}\r\n\r\n{body}"
    )
}

fn event_of_length(bytes: usize) -> String {
    let around = r#"{"type":"t","payload":{"x":""}}"#.len();
    format!(r#"{{"type":"t","payload":{{"x":"{}"}}}}"#, "x".repeat(bytes - around))
}

/// Returns when the server's one core has read what other connections have sent.
fn let_read(other: &mut Client) {
    assert_eq!(other.ask("OPTIONS", "/", "").status, 204);
}

/// Whether an attempt takes the direct path. A sweep between a head and its body gives the request
/// to hyper, so on a slow machine only some attempts do.
fn is_direct(server: &Server, attempt: impl FnOnce()) -> bool {
    let before = server.paths.direct();
    attempt();
    before < server.paths.direct()
}

#[test]
fn only_the_listed_shapes_are_direct() {
    let server = start(Special::default());
    let with = |headers| append(headers, EVENT);
    let changed = |from, to| with("").replace(from, to);
    let direct = [
        with(""),
        with("Connection: Keep-Alive\r\nACCEPT: application/json\r\nx-forwarded-for: ::1\r\n"),
        with("content-type: application/json; charset=utf-8\r\n"),
        with("origin: http://localhost:3000\r\n"),
        with("x-request-id: 7\r\ntraceparent: 00-1-2-00\r\n"),
        append("", ""),
        append("", &event_of_length(BODY_BYTES_MAX)),
        changed("/s/", "/a%20b:c@d/"),
    ];
    let others = [
        with("content-length: 25\r\n"),
        with("transfer-encoding: chunked\r\n"),
        with("expect: 100-continue\r\n"),
        with("upgrade: h2c\r\n"),
        with("connection: close\r\n"),
        with("host: other\r\n"),
        with("authorization: Bearer a\r\nauthorization: Bearer b\r\n"),
        with("content-encoding: gzip\r\n"),
        with("content-type: application/x-ndjson\r\n"),
        with("accept: text/event-stream\r\n"),
        with("if-match: *\r\n"),
        with("idempotency-key: k\r\n"),
        append("", &event_of_length(BODY_BYTES_MAX + 1)),
        changed("append", "append?type=t"),
        changed("append", "append#x"),
        changed("append", "close"),
        changed("/s/", "/%zz/"),
        changed("HTTP/1.1", "HTTP/1.0"),
        changed("host: test\r\n", ""),
        changed("length: 25", "length: +25"),
    ];
    for (requests, expected) in [(&direct[..], true), (&others[..], false)] {
        for request in requests {
            let attempt = || {
                let mut client = server.connect();
                client.send(request);
                client.response().expect("a response");
            };
            let is_any_direct = (0..5).any(|_| is_direct(&server, attempt));
            assert_eq!(is_any_direct, expected, "{request:.200}");
        }
    }
}

#[test]
fn the_operators_listener_takes_no_append() {
    let server = start(Special { has_ops_listener: true, ..Special::default() });
    let mut client = Client::connect(server.ops_address.unwrap());
    client.send(append("", EVENT));
    assert_eq!((client.response().unwrap().status, server.paths.direct()), (404, 0));
}

#[test]
fn hyper_returns_the_connection_after_each_kind_of_request() {
    let server = start(Special::default());
    let (mut client, mut other) = (server.connect(), server.connect());
    let upload = "POST /v1/sessions/s/append?type=t HTTP/1.1\r\nhost: test\r\n\
                  content-type: application/x-ndjson\r\ntransfer-encoding: chunked\r\n\r\n\
                  3\r\n{}\n\r\n0\r\n\r\n";
    let creation = "POST /v1/sessions HTTP/1.1\r\nhost: test\r\ncontent-length: 2\r\n\r\n";
    let long = append("", &event_of_length(100_000));
    let cases: [&[&str]; 8] = [
        &[READ],
        &[&READ[..9], &READ[9..]],
        &[&READ.replace("GET", "PUT")],
        &[&format!("{creation}{{}}")],
        &[creation, "{", "}"],
        &[upload],
        &[&long],
        &["GET /v1/sessions/s/events HTTP/1.1\r\nhost: test\r\n\r\n"],
    ];
    for parts in cases {
        for part in parts {
            client.send(part);
            let_read(&mut other);
        }
        client.response().expect("a response");
        let before = server.paths.direct();
        assert_eq!(client.ask("POST", "/v1/sessions/s/append", EVENT).status, 201);
        assert_eq!(server.paths.direct(), before + 1, "after {:.80}", parts[0]);
    }
}

#[test]
fn a_body_that_looks_like_an_append_is_never_one() {
    let server = start(Special::default());
    let (mut client, mut other) = (server.connect(), server.connect());
    let hidden = append("", EVENT);
    let rest = format!("host: test\r\ncontent-length: {}\r\n\r\n", hidden.len() + 2);
    let outer = format!("POST /v1/sessions HTTP/1.1\r\n{rest}\n\n");
    let cases = [vec![outer.clone()], vec![format!("\r\n{outer}")], vec![format!("{READ}{outer}")]];
    let cut = |at: usize| vec![outer[..at].to_owned(), outer[at..].to_owned()];
    for parts in cases.into_iter().chain((1..outer.len()).map(cut)) {
        for part in parts.iter().chain([&hidden]) {
            client.send(part);
            let_read(&mut other);
        }
        let refusal = std::iter::from_fn(|| client.response()).find(|it| it.status != 200);
        assert_eq!(refusal.unwrap().refusal(), (400, "invalid_json".into()), "{parts:?}");
    }
    assert_eq!(client.ask("GET", "/v1/sessions/s", "").json()["last_seq"], 0);
}

#[test]
fn the_rest_of_a_head_that_hyper_has_begun_is_never_an_append() {
    let server = start(Special::default());
    let (mut client, mut other) = (server.connect(), server.connect());
    let creation = "POST /v1/sessions HTTP/1.1\r\nhost: test\r\ncontent-length: 2\r\n\r\n{}";
    for request in [READ, creation] {
        for at in 0..request.len() {
            // The last byte makes the next method `XPOST`.
            for part in [&request[..at], &format!("{}X", &request[at..])] {
                client.send(part);
                let_read(&mut other);
            }
            assert!(client.response().unwrap().status < 300);
            client.send(append("", EVENT));
            assert_eq!(client.response().unwrap().status, 404, "{request:?} cut at {at}");
        }
    }
}

#[test]
fn hyper_gets_a_request_whose_body_is_late() {
    let server = start(Special::default());
    let (mut late, mut foreign) = (server.connect(), server.connect());
    let request = append("", EVENT);
    let (begin, rest) = request.split_at(request.len() - 5);
    late.send(begin);
    let_read(&mut foreign);
    // Only hyper refuses a request without its body, so both requests have gone there by then.
    foreign.send(append("origin: https://page.example\r\n", EVENT).replace(EVENT, ""));
    assert_eq!(foreign.response().unwrap().refusal(), (403, "forbidden_origin".into()));
    late.send(rest);
    assert_eq!((late.response().unwrap().status, server.paths.direct()), (201, 0));
}

#[test]
fn an_idle_connection_ends_after_a_direct_request() {
    let server = start(Special { idle: Duration::from_secs(3), ..Special::default() });
    let mut client = server.connect();
    assert_eq!(client.ask("POST", "/v1/sessions/s/append", EVENT).status, 201);
    assert_eq!((client.response(), server.paths.direct()), (None, 1));
}

#[test]
fn a_client_that_reads_late_gets_all_responses_in_order() {
    const REQUESTS: usize = 24;
    const EVENTS: usize = 600;
    let server = start(Special::default());
    let mut client = server.connect();
    let batch = format!(r#"{{"events":[{}]}}"#, [EVENT; EVENTS].join(","));
    let mut writer = client.writer();
    thread::scope(|scope| {
        scope.spawn(|| writer.send(append("", &batch).repeat(REQUESTS)));
        for request in 1..=REQUESTS {
            let receipt = client.response().unwrap().body;
            let last = format!(r#"{{"seq":{},"#, request * EVENTS);
            assert!(receipt[receipt.rfind('{').unwrap()..].starts_with(&last), "{request}");
        }
    });
}

#[test]
fn a_stop_closes_connections_after_their_responses() {
    let server = start(Special::default());
    let request = append("", EVENT);
    let (mut idle, mut waiting, mut busy) = (server.connect(), server.connect(), server.connect());
    waiting.send(&request[..request.len() - 5]);
    assert_eq!(idle.ask("POST", "/v1/sessions/s/append", EVENT).status, 201);

    server.paths.stops.store(true, Ordering::SeqCst);
    busy.send(request.repeat(2));
    let receipt = busy.response().unwrap();
    assert_eq!((receipt.status, receipt.header("connection")), (201, Some("close")));
    assert_eq!((busy.rest(), server.paths.direct()), (Vec::new(), 2));
    server.stopper.begin();
    assert_eq!(idle.response(), None);

    waiting.send(&request[request.len() - 5..]);
    let receipt = waiting.response().unwrap();
    assert_eq!((receipt.status, receipt.header("connection")), (201, Some("close")));
    assert_eq!(receipt.json()["seq"], 3, "nothing is stored without a response");
    assert_eq!(waiting.rest(), b"");
    drop(idle);
    server.stop();
}
