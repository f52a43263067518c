//! A client that uses the features of the last release beside plain appends: runs, piped uploads,
//! forks, deletions, and reads that filter and join. Each must work whichever versions the nodes
//! have.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{self, JoinHandle};

use serde_json::{Value, json};

use crate::client::{CallResult, Client};
use crate::fleet::client_address;
use crate::ground::rest;
use crate::harness::TIMEOUT;
use crate::harness::wait::until;
use crate::switch::NODES;

/// The tokens of an answer: enough for a pack to store them in sections of their own.
const TOKENS: u64 = 40;
/// The pause after a chat, in milliseconds.
const PAUSE_MS: u64 = 200;
const JSON: &str = "application/json";

/// The running client.
#[derive(Debug)]
pub(crate) struct Chats {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<Written>>,
}

/// What the cluster has acknowledged.
#[derive(Debug, Default)]
struct Written {
    /// The sessions that hold an answer, each with the id of the chat that got it.
    kept: Vec<(String, String)>,
    deleted: Vec<String>,
}

/// Sends each request to the next node.
#[derive(Debug)]
pub(crate) struct Caller {
    client: Client,
    node: usize,
}

impl Chats {
    /// Starts the client in the network of this thread.
    pub(crate) fn start() -> Chats {
        let stop = Arc::new(AtomicBool::new(false));
        let is_stopped = Arc::clone(&stop);
        let thread = thread::spawn(move || {
            let (mut caller, mut written) = (Caller::new(), Written::default());
            for number in (0..).take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                caller.chat(number, &mut written);
                rest(PAUSE_MS);
            }
            written
        });
        Chats { stop, thread: Some(thread) }
    }

    /// Stops the client, and compares what it was told with what each node serves.
    pub(crate) fn finish(mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let thread = self.thread.take().expect("it runs");
        let Written { kept, deleted } = thread.join().expect("every request of a chat succeeds");
        assert!(!kept.is_empty() && !deleted.is_empty(), "there were chats");
        let mut caller = Caller::new();
        for _ in 0..NODES {
            let node = caller.node;
            let mut read = |id: &str, status| {
                caller.node = node;
                caller.call("GET", &format!("/v1/sessions/{id}/events"), JSON, "", &[status]).1
            };
            for (id, chat) in &kept {
                let page = read(id, 200);
                let events = page["events"].as_array().expect("a page has events");
                let [started, tokens @ .., ended] = &events[..] else { panic!("{id}: {page}") };
                let payloads: Vec<Value> = tokens.iter().map(|it| it["payload"].clone()).collect();
                assert_eq!(payloads, answer(chat), "{id}");
                assert_eq!(started["type"], "run.started", "{id}");
                assert_eq!(ended["payload"]["status"], "done", "{id}");
            }
            for id in &deleted {
                assert_eq!(read(id, 404)["error"], "session_not_found", "{id}");
            }
            caller.node = (node + 1) % NODES;
        }
        kept.iter().for_each(|(id, chat)| caller.check_joined(id, chat));
        println!("chats: {} sessions kept, {} deleted", kept.len(), deleted.len());
    }
}

impl Drop for Chats {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
    }
}

impl Caller {
    pub(crate) fn new() -> Caller {
        Caller { client: Client::with_timeout(TIMEOUT / 6), node: 0 }
    }

    /// Writes an answer in a run, forks the chat in both ways, and deletes every second chat.
    fn chat(&mut self, number: u64, written: &mut Written) {
        let id = format!("chat-{number}");
        let path = format!("/v1/sessions/{id}");
        self.post("/v1/sessions", &json!({"id": id}), &[201, 409]);
        let start = json!({"idempotency_key": "answer", "ttl_seconds": 3600});
        let run = self.post(&format!("{path}/runs"), &start, &[200, 201]).1["run"].clone();
        let lines: Vec<String> = answer(&id).iter().map(Value::to_string).collect();
        let pipe = format!("{path}/append?type=token&producer_id=pipe&run={run}");
        self.call("POST", &pipe, "application/x-ndjson", &lines.join("\n"), &[200, 201]);
        self.post(&format!("{path}/runs/{run}/end"), &json!({"status": "done"}), &[200]);
        (0..NODES).for_each(|_| self.check_joined(&id, &id));
        let shared = json!({"fork": {"session": id}});
        let copied = json!({"id": format!("{id}-copy"), "fork": {"session": id}});
        for fork in [shared, copied] {
            // After 409 an earlier attempt has begun the copy, and nothing is promised of it.
            if let (201, session) = self.post("/v1/sessions", &fork, &[201, 409]) {
                let fork = session["id"].as_str().expect("a session has an id");
                written.kept.push((fork.to_owned(), id.clone()));
            }
        }
        if number.is_multiple_of(2) {
            self.call("DELETE", &path, JSON, "", &[200]);
            written.deleted.push(id);
        } else {
            written.kept.push((id.clone(), id));
        }
    }

    /// Reads a chat's answer as one event, from a session that holds it.
    fn check_joined(&mut self, id: &str, chat: &str) {
        let target = format!("/v1/sessions/{id}/events?last=5&types=token&join=text");
        let page = self.get(&target);
        let events = page["events"].as_array().expect("a page has events");
        let [joined] = &events[..] else { panic!("{id}: {page}") };
        let text: String = answer(chat).iter().filter_map(|it| it["text"].as_str()).collect();
        assert_eq!(joined["payload"]["text"], text, "{id}");
    }

    pub(crate) fn get(&mut self, target: &str) -> Value {
        self.call("GET", target, JSON, "", &[200]).1
    }

    pub(crate) fn post(&mut self, target: &str, body: &Value, expected: &[u16]) -> (u16, Value) {
        self.call("POST", target, JSON, &body.to_string(), expected)
    }

    /// Retries a request until its outcome is known; returns its status and body.
    fn call(
        &mut self,
        method: &str,
        target: &str,
        kind: &str,
        body: &str,
        expected: &[u16],
    ) -> (u16, Value) {
        let request = format!(
            "{method} {target} HTTP/1.1\r\nhost: starcite\r\ncontent-type: {kind}\r\n\
             content-length: {}\r\n\r\n{body}",
            body.len()
        );
        let mut known = None;
        until(&format!("{method} {target}"), || {
            let address = client_address(self.node);
            self.node = (self.node + 1) % NODES;
            let CallResult::Answer(reply) = self.client.ask(address, request.as_bytes()) else {
                return false;
            };
            let body: Value = serde_json::from_slice(&reply.body).expect("a response is JSON");
            assert_ne!(body["error"], "cluster_upgrading", "{method} {target}");
            if reply.status == 429 || 500 <= reply.status {
                return false;
            }
            assert!(expected.contains(&reply.status), "{method} {target} at {address}: {body}");
            known = Some((reply.status, body));
            true
        });
        known.expect("there was a response")
    }
}

/// The payloads of a chat's answer.
fn answer(chat: &str) -> Vec<Value> {
    (1..=TOKENS).map(|token| json!({"text": format!("{chat} says {token}")})).collect()
}
