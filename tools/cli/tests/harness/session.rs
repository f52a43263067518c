//! A client that keeps its connection open, and helpers that most tests need.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::{Value, json};

use crate::harness::http::{Connection, Request, Response, is_closed};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

/// An id that no other test of this run uses.
pub(crate) fn unique(name: &str) -> String {
    static COUNT: AtomicU64 = AtomicU64::new(0);
    format!("{name}-{}", COUNT.fetch_add(1, Ordering::Relaxed))
}

/// Why a new cluster refuses clients before it knows what its archive has.
pub(crate) const UNCONFIRMED: &str = "have not confirmed that the archive is empty";

/// A client of one server, or of a cluster's nodes in turn.
#[derive(Debug)]
pub(crate) struct Api {
    addresses: Vec<SocketAddr>,
    /// The number of requests so far.
    asked: Cell<usize>,
    connections: RefCell<BTreeMap<SocketAddr, Connection>>,
}

impl Api {
    pub(crate) fn new(address: SocketAddr) -> Api {
        Api::by_turns(vec![address])
    }

    /// A client that sends its requests to these nodes in turn.
    pub(crate) fn by_turns(addresses: Vec<SocketAddr>) -> Api {
        assert!(!addresses.is_empty(), "there is a server");
        Api { addresses, asked: Cell::new(0), connections: RefCell::default() }
    }

    /// The next node.
    pub(crate) fn address(&self) -> SocketAddr {
        let asked = self.asked.replace(self.asked.get() + 1);
        self.addresses[asked % self.addresses.len()]
    }

    /// Sends a request once; reuses the connection if the server keeps it open.
    pub(crate) fn try_call(&self, request: &Request) -> io::Result<Response> {
        self.ask(self.address(), request)
    }

    fn ask(&self, address: SocketAddr, request: &Request) -> io::Result<Response> {
        let kept = self.connections.borrow_mut().remove(&address);
        let mut connection = kept.map_or_else(|| Connection::open(address), Ok)?;
        let response = connection.call(request)?;
        if response.header("connection") != Some("close") {
            self.connections.borrow_mut().insert(address, connection);
        }
        Ok(response)
    }

    /// Sends a request. A new cluster holds it only briefly for its first look at the archive, and
    /// a busy machine can starve the archiver for longer, so that refusal is retried.
    pub(crate) fn call(&self, request: &Request) -> Response {
        let address = self.address();
        let mut response = None;
        until("the new cluster has looked at its archive", || {
            let latest = response.insert(self.call_reconnecting(address, request));
            latest.status != 503 || !latest.text().contains(UNCONFIRMED)
        });
        response.expect("it was sent")
    }

    /// Retries if the server had closed the idle connection.
    fn call_reconnecting(&self, address: SocketAddr, request: &Request) -> Response {
        let kept = self.connections.borrow().contains_key(&address);
        match self.ask(address, request) {
            Err(error) if kept && is_closed(&error) => self.ask(address, request),
            result => result,
        }
        .unwrap_or_else(|error| panic!("{error} after {request:?}"))
    }

    /// Sends a request until the response is not 503. A cluster responds with that while a leader
    /// pauses. The request must be idempotent.
    #[track_caller]
    pub(crate) fn call_retrying(&self, request: &Request) -> Response {
        let mut response = self.call(request);
        until("the cluster is available", || {
            if response.status == 503 {
                response = self.call(request);
            }
            response.status != 503
        });
        response
    }

    pub(crate) fn get(&self, target: &str) -> Response {
        self.call(&Request::get(target))
    }

    pub(crate) fn post(&self, target: &str, body: &Value) -> Response {
        self.call(&Request::post(target).json(body))
    }

    pub(crate) fn patch(&self, target: &str, body: &Value) -> Response {
        self.call(&Request::new("PATCH", target).json(body))
    }

    /// Creates a session with a unique id and returns the id.
    pub(crate) fn session(&self, name: &str) -> String {
        let id = unique(name);
        self.post("/v1/sessions", &json!({"id": id})).expect(201);
        id
    }

    /// Appends a body to a session whose id needs no encoding.
    pub(crate) fn append(&self, session: &str, body: &Value) -> Response {
        self.post(&format!("/v1/sessions/{session}/append"), body)
    }

    /// Appends events `{"n": first}` to `{"n": last}` of one producer, with the same numbers.
    pub(crate) fn append_numbered(&self, session: &str, producer: &str, first: u64, last: u64) {
        for n in first..=last {
            self.append(session, &numbered(producer, n)).expect(201);
        }
    }

    /// A page of events. On a busy machine a read of the archive may time out, and is repeated.
    pub(crate) fn events_page(&self, session: &str, query: &str) -> Value {
        let mut page = None;
        until("the archive can be read", || {
            let response = self.get(&format!("/v1/sessions/{session}/events?{query}"));
            // A store that has just started can also be slow.
            let is_waiting =
                ["archive_read_unavailable", "raft_timeout"].map(|it| response.text().contains(it));
            if response.status != 503 || !is_waiting.contains(&true) {
                page = Some(response.expect(200));
            }
            page.is_some()
        });
        page.expect("it was read")
    }

    /// All events of a session, read page by page.
    pub(crate) fn events(&self, session: &str) -> Vec<Value> {
        let mut events: Vec<Value> = Vec::new();
        loop {
            let cursor = events.len();
            let mut page = self.events_page(session, &format!("cursor={cursor}&limit=1000"));
            let last_seq = page["last_seq"].as_u64().expect("a page names the head");
            let Value::Array(found) = page["events"].take() else {
                panic!("a page holds a list of events");
            };
            let done = found.is_empty();
            events.extend(found);
            if done || last_seq == u64::try_from(events.len()).expect("it fits") {
                return events;
            }
        }
    }

    /// The current row of a session.
    pub(crate) fn row(&self, session: &str) -> Value {
        self.get(&format!("/v1/sessions/{session}")).expect(200)
    }

    pub(crate) fn tail(&self, session: &str, query: &str) -> Tail {
        Tail::open(self.address(), session, query).expect("the tail opens")
    }
}

/// The `n`th event of a producer.
pub(crate) fn numbered(producer: &str, n: u64) -> Value {
    json!({
        "type": "content",
        "payload": {"n": n},
        "producer_id": producer,
        "producer_seq": n,
    })
}

/// An event without a producer.
pub(crate) fn loose(text: &str) -> Value {
    json!({"type": "content", "payload": {"text": text}})
}

/// Whether a text is an ISO 8601 time in UTC, with or without a fraction of a second.
pub(crate) fn is_timestamp(value: &Value) -> bool {
    let Some(text) = value.as_str().and_then(|text| text.strip_suffix('Z')) else {
        return false;
    };
    let (whole, fraction) = text.split_once('.').unwrap_or((text, "0"));
    let shape = b"0000-00-00T00:00:00";
    let fits = |(&found, &shape): (&u8, &u8)| match shape {
        b'0' => found.is_ascii_digit(),
        _ => found == shape,
    };
    whole.len() == shape.len()
        && whole.as_bytes().iter().zip(shape).all(fits)
        && (1..=6).contains(&fraction.len())
        && fraction.bytes().all(|byte| byte.is_ascii_digit())
}
